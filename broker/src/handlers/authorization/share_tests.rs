//! Tests of who may use share groups: the feature level, then the ACLs.

use controller::records::AccessControlEntry;
use protocol::ErrorCode::{
    ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::{
    DescribeShareGroupOffsetsRequest, ShareFetchRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest,
};
use security::Principal;
use security::acl::Operation::{All, Alter, ClusterAction, Delete, Describe, Read};
use security::acl::ResourceType::{Cluster, Group, Topic};
use security::acl::{Acl, Permission};

use super::tests::{ANONYMOUS, broker_with, is_denial, with_topics};
use super::*;
use crate::core::internal_topics::GROUP_TOPIC;
use crate::handlers::test_requests::{codes, exchange, request};
use crate::handlers::testing::{TestBroker, share_version};

/// The APIs of clients, with the operations that they need on the group and on each topic.
const CLIENT_APIS: [(ApiKey, Operation, Option<Operation>); 7] = [
    (ApiKey::ShareGroupHeartbeat, Read, Some(Describe)),
    (ApiKey::ShareGroupDescribe, Describe, None),
    // `share_fetch/tests` covers the topics of these two, which need a session.
    (ApiKey::ShareFetch, Read, None),
    (ApiKey::ShareAcknowledge, Read, None),
    (ApiKey::DescribeShareGroupOffsets, Describe, Some(Describe)),
    (ApiKey::AlterShareGroupOffsets, Read, Some(Read)),
    (ApiKey::DeleteShareGroupOffsets, Delete, Some(Read)),
];
const STATE_APIS: [ApiKey; 5] = [
    ApiKey::InitializeShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::DeleteShareGroupState,
    ApiKey::ReadShareGroupStateSummary,
];

/// A broker that coordinates groups and their state, with these ACLs.
fn coordinator(acls: &[Acl]) -> TestBroker {
    let broker = with_topics(broker_with(acls));
    broker.add_topic(GROUP_TOPIC, 7, &[(1, &[1])]);
    broker.add_share_state_topic(9, &[(1, &[1])]);
    broker.set_config(32, "g0", "share.assignment.interval.ms", "0");
    for _ in 0..3 {
        broker.core.on_tick();
    }
    broker
}

fn heartbeat(member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g0".into(),
        member_id: "m".into(),
        member_epoch,
        subscribed_topic_names: Some(vec!["t0".into(), "t1".into()]),
        ..Default::default()
    }
}

fn error_codes(broker: &TestBroker, api: ApiKey) -> Vec<(Vec<String>, i16)> {
    let version = *api.served_versions().end();
    codes(&exchange(broker, version, &request(api, version, false)).0)
}

/// The distinct authorization errors in the response to a generated request.
fn denials(acls: &[Acl], api: ApiKey) -> Vec<ErrorCode> {
    // The group must exist, because its own error would hide those of its topics.
    let admin = [Group, Topic].map(|kind| Acl::allow("User:admin", Read, kind, "*"));
    let broker = coordinator(&[acls, &admin].concat());
    for join_then_leave in [0, -1] {
        broker.send_as(Principal::user("admin"), 1, heartbeat(join_then_leave).into());
    }
    let codes = error_codes(&broker, api).into_iter().map(|(_, code)| code);
    let mut denials: Vec<_> = codes.filter(|code| is_denial(*code)).collect();
    denials.dedup();
    denials.into_iter().map(ErrorCode::from_code).collect()
}

/// Allows every operation on all resources of a type, except one.
fn all_but(operation: Operation, kind: ResourceType) -> [Acl; 2] {
    let deny = Acl { permission: Permission::Deny, ..Acl::allow(ANONYMOUS, operation, kind, "*") };
    [Acl::allow(ANONYMOUS, All, kind, "*"), deny]
}

#[test]
fn each_api_needs_exactly_its_operations() {
    for (api, on_group, on_topic) in CLIENT_APIS {
        let group = Acl::allow(ANONYMOUS, on_group, Group, "*");
        let topic = on_topic.map(|operation| Acl::allow(ANONYMOUS, operation, Topic, "*"));
        let needed: Vec<Acl> = topic.into_iter().chain([group.clone()]).collect();
        assert_eq!(denials(&needed, api), [], "{api}");
        assert_eq!(denials(&all_but(on_group, Group), api), [GroupAuthorizationFailed], "{api}");
        if let Some(operation) = on_topic {
            let acls = [&all_but(operation, Topic)[..], &[group]].concat();
            assert_eq!(denials(&acls, api), [TopicAuthorizationFailed], "{api}");
        }
    }
    for api in STATE_APIS {
        let on_cluster = |operation| [Acl::allow(ANONYMOUS, operation, Cluster, CLUSTER_NAME)];
        assert_eq!(denials(&on_cluster(ClusterAction), api), [], "{api}");
        assert_eq!(denials(&on_cluster(Alter), api), [ClusterAuthorizationFailed], "{api}");
    }
}

#[test]
fn only_the_allowed_topics_get_new_offsets() {
    let acls = [Acl::allow(ANONYMOUS, Read, Group, "g0"), Acl::allow(ANONYMOUS, Read, Topic, "t0")];
    let broker = coordinator(&acls);
    for (path, code) in error_codes(&broker, ApiKey::AlterShareGroupOffsets) {
        assert_eq!(is_denial(code), path.first().is_some_and(|topic| topic == "t1"), "{path:?}");
    }
    let states = broker.core.share_states();
    let image = &broker.core.metadata().image;
    let topics = states.iter().map(|(key, _)| &**image.topic_name(key.topic_id).unwrap());
    assert_eq!(topics.collect::<Vec<_>>(), ["t0", "t0"]);
}

#[test]
fn descriptions_hide_the_topics_that_the_client_may_not_describe() {
    let second = Acl::allow(ANONYMOUS, Describe, Topic, "t1");
    let first = Acl::allow(ANONYMOUS, Describe, Topic, "t0");
    let broker = coordinator(&[Acl::allow(ANONYMOUS, Read, Group, "g0"), first, second.clone()]);
    broker.call(1, heartbeat(broker.call(1, heartbeat(0)).member_epoch));
    let describe = || {
        let request = ShareGroupDescribeRequest {
            group_ids: vec!["g0".into()],
            include_authorized_operations: true,
            ..Default::default()
        };
        let group = broker.call(1, request).groups.remove(0);
        (ErrorCode::from_code(group.error_code), group.members.len(), group.authorized_operations)
    };
    let topics_with_offsets = || {
        let group_id = "g0".into();
        let all =
            DescribeShareGroupOffsetsRequestGroup { group_id, topics: None, ..Default::default() };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![all], ..Default::default() };
        let topics = broker.call(1, request).groups.remove(0).topics;
        topics.into_iter().map(|topic| topic.topic_name).collect::<Vec<_>>()
    };
    let read_and_describe = 1 << 3 | 1 << 8;
    assert_eq!(describe(), (ErrorCode::None, 1, read_and_describe));
    assert_eq!(topics_with_offsets(), ["t0", "t1"]);
    broker.apply(&[AccessControlEntry::removing(&second).into()]);
    assert_eq!(describe(), (TopicAuthorizationFailed, 0, i32::MIN));
    assert_eq!(topics_with_offsets(), ["t0"]);
}

#[test]
fn a_fetch_without_a_group_is_invalid_for_everyone() {
    let request = ShareFetchRequest { member_id: Some("m".into()), ..Default::default() };
    assert_eq!(coordinator(&[]).call(2, request).error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn share_version_0_rejects_clients_before_their_acls_are_checked() {
    let broker = coordinator(&[Acl::allow(ANONYMOUS, ClusterAction, Cluster, CLUSTER_NAME)]);
    broker.apply(&[share_version(0)]);
    let is_unsupported = |(_, code): &(_, i16)| *code == ErrorCode::UnsupportedVersion.code();
    for (api, ..) in CLIENT_APIS {
        let codes = error_codes(&broker, api);
        assert!(!codes.is_empty() && codes.iter().all(is_unsupported), "{api}: {codes:?}");
    }
    for api in STATE_APIS {
        assert!(!error_codes(&broker, api).iter().any(is_unsupported), "{api}");
    }
}
