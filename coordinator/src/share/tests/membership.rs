//! Tests for heartbeats, initialization and the other group APIs.

use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, ListGroupsRequest, ListGroupsResponse,
    OffsetCommitRequest, OffsetCommitResponse,
};

use super::*;

fn error(response: &ShareGroupHeartbeatResponse) -> ErrorCode {
    ErrorCode::from_code(response.error_code)
}

#[test]
fn partitions_are_assigned_only_after_they_are_initialized() {
    let mut host = Host::new();
    let joined = host.heartbeat("a", 0, &["t"]);
    assert_eq!((joined.member_epoch, host.assigned(&joined)), (2, Some(String::new())));
    let ordered_by = usize::try_from(host.operations[0].seen.0).unwrap();
    assert!(matches!(host.log[ordered_by], Some(ShareRecord::StatePartitionMetadata(..))));
    assert_eq!(host.heartbeat("a", 2, &[]).assignment, None);
    assert_eq!(host.operations.len(), 1);
    host.complete(None);
    let assigned = host.heartbeat("a", 2, &[]);
    assert_eq!((assigned.member_epoch, host.assigned(&assigned)), (3, Some("t0 t1".into())));
    let end = host.log.len();
    assert_eq!(host.heartbeat("a", 3, &[]).assignment, None);
    assert_eq!((host.log.len(), host.starts("t")), (end, vec![-1, -1]));
}

#[test]
fn a_retry_repeats_the_first_attempt_even_after_a_failover() {
    let mut host = Host::new();
    host.heartbeat("a", 0, &["t"]);
    let first = host.complete(Some(("t", 1)));
    assert_eq!(host.heartbeat("a", 2, &[]).assignment, None);
    assert_eq!(host.operations.front(), Some(&first));
    host.heartbeat("b", 0, &["t"]);
    host.reload(true);
    host.heartbeat("a", 2, &[]);
    assert_eq!(host.operations, [first]);
}

#[test]
fn state_from_a_lost_part_of_the_log_is_used_as_it_is() {
    let mut host = Host::new();
    host.store.0.insert((host.id("u"), 0), (1000, 7));
    let joined = host.join("a", &["u"]);
    assert_eq!((host.assigned(&joined), host.starts("u")), (Some("u0".into()), vec![7]));
}

#[test]
fn added_partitions_start_at_zero_and_new_topics_at_the_reset_offset() {
    let mut host = Host::new();
    host.join("a", &["t", "v"]);
    host.heartbeat("a", 3, &[]);
    host.cluster.put("t", 3);
    host.cluster.put("v", 1);
    let grown = host.heartbeat("a", 3, &[]);
    assert_eq!((grown.member_epoch, &grown.assignment), (4, &None));
    host.complete(None);
    assert_eq!((host.starts("t"), host.starts("v")), (vec![-1, -1, 0], vec![-1]));
    let assigned = host.heartbeat("a", 4, &[]);
    assert_eq!(host.assigned(&assigned).unwrap(), "t0 t1 t2 v0");
    host.delete_topic("t");
    assert_eq!(host.group().unwrap().state.topics(), [host.id("v")].into());
    let shrunk = host.heartbeat("a", 5, &[]);
    assert_eq!(host.assigned(&shrunk).unwrap(), "v0");
}

#[test]
fn only_the_current_and_the_previous_epoch_are_accepted() {
    let mut host = Host::new();
    assert_eq!(error(&host.heartbeat("a", 1, &[])), ErrorCode::GroupIdNotFound);
    assert_eq!(host.join("a", &["t"]).member_epoch, 3);
    let errors = [1, 2, 3, 4].map(|epoch| error(&host.heartbeat("a", epoch, &[])));
    let fenced = ErrorCode::FencedMemberEpoch;
    assert_eq!(errors, [fenced, ErrorCode::None, ErrorCode::None, fenced]);
    for epoch in [3, -1] {
        assert_eq!(error(&host.heartbeat("b", epoch, &[])), ErrorCode::UnknownMemberId);
    }
}

/// A heartbeat that timed out can arrive after its successors and take a change that nobody reads.
#[test]
fn a_member_with_the_previous_epoch_is_sent_the_assignment_that_it_missed() {
    let mut host = Host::new();
    let epoch = host.join("a", &["t"]).member_epoch;
    host.join("b", &["t"]);
    let lost = host.heartbeat("a", epoch, &[]);
    assert!(lost.assignment.is_some());
    let next = host.heartbeat("a", epoch, &[]);
    assert_eq!(next, lost);
    assert_eq!(host.heartbeat("a", next.member_epoch, &[]).assignment, None);
}

#[test]
fn invalid_heartbeats_create_no_group() {
    let mut host = Host::new();
    let long = "x".repeat(37);
    for (member, epoch, topics) in [
        ("", 0, &["t"][..]),
        (" ", 0, &["t"]),
        (&long, 0, &["t"]),
        ("a", 0, &[]),
        ("a", -2, &["t"]),
    ] {
        assert_eq!(error(&host.heartbeat(member, epoch, topics)), ErrorCode::InvalidRequest);
    }
    assert!(host.group().is_none());
}

#[test]
fn a_full_group_accepts_only_its_members() {
    let mut host = Host::new();
    for member in ["a", "b", "c"] {
        let joined = host.join(member, &["u"]);
        assert_eq!(host.assigned(&joined).unwrap(), "u0");
    }
    assert_eq!(error(&host.heartbeat("d", 0, &["u"])), ErrorCode::GroupMaxSizeReached);
    assert_eq!(error(&host.heartbeat("c", 0, &["u"])), ErrorCode::None);
    assert_eq!(host.heartbeat("c", -1, &[]).member_epoch, -1);
    assert_eq!(error(&host.heartbeat("d", 0, &["u"])), ErrorCode::None);
}

#[test]
fn sessions_expire_and_the_empty_group_does_not() {
    let mut host = Host::new();
    host.cluster.configs.insert("share.session.timeout.ms".into(), "50000".into());
    host.join("a", &["t"]);
    host.join("b", &["t"]);
    host.reload(false);
    host.advance(Duration::from_millis(49_999));
    assert_eq!(host.shard.sessions(GROUP).len(), 2);
    host.advance(Duration::from_millis(2));
    let group = host.group().unwrap();
    assert_eq!((group.state_name(), group.epoch, group.assignment_epoch), ("Empty", 6, 6));
    host.advance(Duration::from_secs(8 * 24 * 3600));
    assert!(host.group().is_some());
}

#[test]
fn a_member_whose_removal_fails_keeps_its_session() {
    let mut host = Host::new();
    host.join("a", &["t"]);
    host.fail_next = true;
    assert_eq!(error(&host.heartbeat("a", -1, &[])), ErrorCode::CoordinatorNotAvailable);
    host.advance(host.config.session_timeout);
    assert_eq!(host.shard.sessions(GROUP), []);
}

#[test]
fn group_configs_set_the_intervals() {
    let mut host = Host::new();
    host.join("a", &["t", "u"]);
    host.cluster.configs.insert("share.heartbeat.interval.ms".into(), "99000".into());
    host.cluster.configs.insert("share.assignment.interval.ms".into(), "2000".into());
    let early = host.heartbeat("a", 3, &["u"]);
    assert_eq!((early.member_epoch, early.heartbeat_interval_ms), (3, 15_000));
    // The member loses the topic that it left before the target changes.
    assert_eq!(host.assigned(&early).unwrap(), "u0");
    host.advance(Duration::from_secs(2));
    assert_eq!(host.heartbeat("a", 3, &[]).member_epoch, 4);
}

#[test]
fn a_group_id_has_one_type_until_the_group_is_deleted() {
    let mut host = Host::new();
    host.join("a", &["t"]);
    host.heartbeat("a", -1, &[]);
    let listed: ListGroupsResponse = host.call(5, ListGroupsRequest::default());
    let listed = &listed.groups[0];
    assert_eq!([&listed.group_type, &listed.protocol_type], ["share", "share"]);
    let join =
        JoinGroupRequest { group_id: GROUP.into(), session_timeout_ms: 9000, ..Default::default() };
    let joined: JoinGroupResponse = host.call(9, join);
    assert_eq!(joined.error_code, ErrorCode::InconsistentGroupProtocol.code());

    let commit = |host: &mut Host| {
        let partitions = vec![OffsetCommitRequestPartition::default()];
        let topics =
            vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: GROUP.into(), topics, ..Default::default() };
        let response: OffsetCommitResponse = host.call(8, request);
        ErrorCode::from_code(response.topics[0].partitions[0].error_code)
    };
    assert_eq!(commit(&mut host), ErrorCode::GroupIdNotFound);
    let _: ResponseBody = host.call(2, delete_group());
    assert_eq!(commit(&mut host), ErrorCode::None);
    assert_eq!(error(&host.heartbeat("a", 0, &["t"])), ErrorCode::GroupIdNotFound);
}
