//! Tests that no API escapes authorization, and the cases that depend on state or timing.
//! `cli/tests/compare` checks the exact responses against Kafka's.

use std::collections::BTreeSet;

use controller::records::AccessControlEntry;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse, FindCoordinatorRequest, MetadataRequest};
use protocol::records::ProducerStamp;
use security::Principal;
use security::acl::Operation::{All, ClusterAction, Read, Write};
use security::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};
use security::acl::{Acl, STANDARD_AUTHORIZER};

use super::*;
use crate::handlers::test_requests::{codes, every_version, exchange, request};
use crate::handlers::testing::{NOW_MS, TestBroker, batch, log_end, produce, response_of};

pub(super) const ANONYMOUS: &str = "User:ANONYMOUS";
const DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();

pub(super) fn broker_with(acls: &[Acl]) -> TestBroker {
    let broker = TestBroker::with_configs(&[("authorizer.class.name", STANDARD_AUTHORIZER)]);
    acls.iter().for_each(|acl| broker.apply(&[AccessControlEntry::adding(acl).into()]));
    broker
}

/// Adds topics `t0` and `t1`, which another broker leads, so that no request changes them.
pub(super) fn with_topics(broker: TestBroker) -> TestBroker {
    broker.add_topic("t0", 1, &[(2, &[2]), (2, &[2])]);
    broker.add_topic("t1", 2, &[(2, &[2]), (2, &[2])]);
    broker
}

pub(super) fn is_denial(code: i16) -> bool {
    [Topic, Group, Cluster, TransactionalId].iter().any(|kind| kind.error().code() == code)
}

#[test]
fn every_served_api_has_a_rule() {
    for (api, version) in every_version() {
        let request = request(api, version, false);
        let rules = rules::of(&request, version).unwrap_or_default();
        assert!(!rules.is_empty(), "add {api} to authorization/rules.rs");
        let is_forwarded =
            controller::state::is_served(api) || controller::node::is_handled_by_node(api);
        assert_eq!(rules.contains(&Rule::Controller), is_forwarded, "{api}");
    }
}

#[test]
fn a_client_without_acls_is_denied_by_every_api() {
    use ApiKey::*;
    let broker = with_topics(broker_with(&[]));
    let mut not_denied = BTreeSet::new();
    for (api, version) in every_version() {
        let request = request(api, version, false);
        if rules::of(&request, version).unwrap().contains(&Rule::Controller) {
            broker.send(version, request);
            let client = broker.one_call().client.expect("forwarded for the client");
            assert_eq!(&*client.user, "ANONYMOUS", "{api}");
            continue;
        }
        let (response, _) = exchange(&broker, version, &request);
        let codes = codes(&response);
        let denied: Vec<_> = codes.iter().filter(|(_, code)| is_denial(*code)).collect();
        if denied.is_empty() {
            not_denied.insert(api);
            continue;
        }
        for (path, code) in &codes {
            let leads_to_denial = denied.iter().any(|(below, _)| below.starts_with(path));
            assert!(is_denial(*code) || (*code == 0 && leads_to_denial), "{api}: {response}");
        }
    }
    // DescribeLogDirs has no error field before v3. The others are open or filter their results.
    let expected = [
        ApiVersions,
        DescribeCluster,
        DescribeLogDirs,
        ListGroups,
        ListTransactions,
        SaslAuthenticate,
        SaslHandshake,
    ];
    assert_eq!(not_denied, expected.into());
}

#[test]
fn a_client_with_every_acl_gets_the_responses_of_a_broker_without_an_authorizer() {
    let all = [Topic, Group, TransactionalId].map(|kind| Acl::allow(ANONYMOUS, All, kind, "*"));
    let cluster = Acl::allow(ANONYMOUS, All, Cluster, CLUSTER_NAME);
    let secured = with_topics(broker_with(&[&all[..], &[cluster]].concat()));
    let open = with_topics(TestBroker::new());
    for (api, version) in every_version().filter(|(api, _)| *api != ApiKey::DescribeAcls) {
        let mut request = request(api, version, false);
        if let RequestBody::InitProducerId(request) = &mut request {
            // Without an id, the response would wait for a block of producer ids.
            request.transactional_id = Some("x".into());
        }
        let [secured, open] = [&secured, &open].map(|on| codes(&exchange(on, version, &request).0));
        assert_eq!(secured, open, "{api} v{version}");
    }
}

#[test]
fn a_denial_does_not_reveal_whether_a_topic_exists() {
    let groups = [Group, TransactionalId].map(|kind| Acl::allow(ANONYMOUS, All, kind, "*"));
    let (present, absent) = (with_topics(broker_with(&groups)), broker_with(&groups));
    for (api, version) in every_version() {
        let request = request(api, version, false);
        // Like Kafka, report an unknown id as such: ids cannot be guessed.
        let text = request.to_json(version).to_string();
        if text.contains("\"t0\"") && !text.contains("topicId") {
            let [present, absent] = [&present, &absent].map(|on| exchange(on, version, &request).0);
            assert_eq!(present, absent, "{api} v{version}");
        }
    }
}

#[test]
fn produce_appends_only_to_allowed_topics_and_acks_0_closes_the_connection() {
    let broker = broker_with(&[Acl::allow(ANONYMOUS, Write, Topic, "open")]);
    broker.add_topic("open", 1, &[(1, &[1])]);
    broker.add_topic("closed", 2, &[(1, &[1])]);
    let records = [(0, batch(&[NOW_MS], ProducerStamp::NONE))];
    let mut request = produce(0, "closed", &records);
    request.topic_data.extend(produce(0, "open", &records).topic_data);
    assert!(matches!(broker.send(9, request).take(), Some(Outcome::Close)));
    assert_eq!([log_end(&broker, "open", 0), log_end(&broker, "closed", 0)], [1, 0]);
    assert!(matches!(
        broker.send(9, produce(0, "open", &records)).take(),
        Some(Outcome::NoResponse)
    ));
}

#[test]
fn only_an_authorized_request_creates_a_topic() {
    let broker = broker_with(&[Acl::allow(ANONYMOUS, Read, Topic, "*")]);
    let RequestBody::Metadata(named) = request(ApiKey::Metadata, 9, false) else { panic!() };
    let named = MetadataRequest { allow_auto_topic_creation: true, ..named };
    assert_eq!(broker.call(9, named).topics[0].error_code, DENIED);
    let find = || broker.call(3, FindCoordinatorRequest { key: "g".into(), ..Default::default() });
    find();
    assert!(broker.calls().is_empty());
    broker.apply(&[AccessControlEntry::adding(&Acl::allow(ANONYMOUS, Read, Group, "g")).into()]);
    find();
    assert_eq!(broker.one_call().client, None, "the broker creates internal topics itself");
}

/// Fetches `t` in full if `epoch` is 0, and otherwise continues the session.
fn fetch(broker: &TestBroker, user: &str, replica_id: i32, session: (i32, i32)) -> FetchResponse {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t".into(), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest {
        replica_id,
        session_id: session.0,
        session_epoch: session.1,
        topics: if session.1 == 0 { vec![topic] } else { Vec::new() },
        ..Default::default()
    };
    response_of::<FetchRequest>(&broker.send_as(Principal::user(user), 12, request.into()), 12)
}

fn errors(response: &FetchResponse) -> Vec<i16> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).collect()
}

#[test]
fn acl_changes_reach_the_idle_partitions_of_a_session() {
    let consumer = (Acl::allow("User:alice", Read, Topic, "t"), -1);
    let follower = (Acl::allow("User:alice", ClusterAction, Cluster, CLUSTER_NAME), 2);
    for (acl, replica_id) in [consumer, follower] {
        let broker = broker_with(std::slice::from_ref(&acl));
        broker.add_topic("t", 1, &[(1, &[1, 2])]);
        let id = fetch(&broker, "alice", replica_id, (0, 0)).session_id;
        let next = |epoch| errors(&fetch(&broker, "alice", replica_id, (id, epoch)));
        assert_eq!([next(1), next(2)], [[0; 0]; 2], "the partition is idle");
        broker.apply(&[AccessControlEntry::removing(&acl).into()]);
        assert_eq!([next(3), next(4)], [[DENIED]; 2], "{acl:?}");
        broker.apply(&[AccessControlEntry::adding(&acl).into()]);
        assert_eq!(next(5), [0]);
    }
}

#[test]
fn a_session_does_not_exist_for_another_principal() {
    let broker = broker_with(&[Acl::allow("User:*", Read, Topic, "t")]);
    broker.add_topic("t", 1, &[(1, &[1])]);
    let id = fetch(&broker, "alice", -1, (0, 0)).session_id;
    let not_found = ErrorCode::FetchSessionIdNotFound.code();
    assert_eq!(fetch(&broker, "bob", -1, (id, 1)).error_code, not_found);
    // These would close the session of their own sender.
    fetch(&broker, "bob", -1, (id, 0));
    fetch(&broker, "bob", -1, (id, -1));
    assert_eq!(fetch(&broker, "alice", -1, (id, 1)).error_code, 0);
}

#[test]
fn a_consumer_cannot_fetch_as_a_follower() {
    let broker = broker_with(&[Acl::allow("User:*", All, Topic, "t")]);
    broker.add_topic("t", 1, &[(1, &[1, 2])]);
    broker.call(9, produce(1, "t", &[(0, batch(&[NOW_MS], ProducerStamp::NONE))]));
    let response = fetch(&broker, "alice", 2, (0, 0));
    assert_eq!(errors(&response), [DENIED]);
    let records = response.responses[0].partitions[0].records.as_ref();
    assert!(records.is_none_or(|records| records.is_empty()));
}
