//! Failed appends must not expose unwritten state to clients.

use coordinator::fail_response;
use protocol::messages::{
    JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, OffsetFetchResponse,
};
use protocol::{ErrorCode, ResponseBody};

use super::{G, Steps, joining, joining_static, syncing};
use crate::common::harness;
use crate::error_codes::{COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, UNKNOWN_MEMBER_ID};

#[test]
fn failed_creation_write_removes_the_group() {
    let mut harness = harness();
    harness.failures.push_back(Some(ErrorCode::NotEnoughReplicas));
    let token = harness.send(3, joining(""));
    let response = harness.take::<JoinGroupRequest>(3, token).expect("an error response");
    assert_eq!(response.error_code, COORDINATOR_NOT_AVAILABLE);
    assert!(harness.call(5, ListGroupsRequest::default()).groups.is_empty());
    harness.advance_ms(20_000);
    assert!(harness.responses.is_empty());
    // A dynamic member still gets an id, and discovers the failure on its next request.
    harness.failures.push_back(Some(ErrorCode::NotEnoughReplicas));
    let id = harness.new_id();
    assert_eq!(harness.call(9, joining(&id)).error_code, UNKNOWN_MEMBER_ID);
}

#[test]
fn failed_assignment_write_restarts_the_rebalance() {
    let mut harness = harness();
    let (one, two) = (harness.new_id(), harness.new_id());
    let joined = harness.join_all(&[&one, &two]);
    let leader = joined[0].leader.clone();
    let follower = if leader == one { two } else { one };
    let waiting = harness.send(5, syncing(1, &follower, &[]));
    harness.failures.push_back(Some(ErrorCode::NotLeaderOrFollower));
    let own = harness.call(5, syncing(1, &leader, &[(&leader, "A"), (&follower, "B")]));
    assert_eq!((own.error_code, own.assignment.len()), (NOT_COORDINATOR, 0));
    assert_eq!(harness.synced(waiting).expect("a response").error_code, NOT_COORDINATOR);
    assert_eq!(harness.state(), "PreparingRebalance");
    assert!(harness.describe().2.iter().all(|(_, assignment)| assignment.is_empty()));
    let joined = harness.join_all(&[&leader, &follower]);
    assert_eq!(joined[0].generation_id, 2);
    harness.sync_all(2, &joined);
}

#[test]
fn failed_static_replacement_restores_the_old_id() {
    let mut harness = harness();
    let token = harness.send(9, joining_static("", "i1"));
    harness.advance_ms(300);
    let joined = harness.joined(token).expect("joined");
    let old = joined.member_id.clone();
    harness.sync_all(1, &[joined]);
    harness.failures.push_back(Some(ErrorCode::NotEnoughReplicas));
    let back = harness.call(9, joining_static("", "i1"));
    assert_eq!((back.error_code, back.member_id.as_str()), (COORDINATOR_NOT_AVAILABLE, ""));
    assert_eq!(harness.describe().2, [(old.clone(), old.to_uppercase())]);
    assert_eq!(harness.heartbeat(1, &old), 0);
    harness.advance_ms(20_000);
    assert_eq!(harness.state(), "Empty", "the old id's session must still expire");
}

#[test]
fn group_becomes_empty_even_if_the_write_fails() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    harness.failures.push_back(Some(ErrorCode::NotEnoughReplicas));
    let request =
        LeaveGroupRequest { group_id: G.into(), member_id: id.clone(), ..Default::default() };
    assert_eq!(harness.call(2, request).error_code, COORDINATOR_NOT_AVAILABLE);
    assert_eq!(harness.state(), "Empty");
    // The log still contains the member, so a new coordinator keeps it until its session expires.
    harness.reload();
    assert_eq!(harness.state(), "Stable");
    harness.advance_ms(10_000);
    assert_eq!(harness.state(), "Empty");
}

#[test]
fn delayed_responses_can_be_converted_to_errors() {
    let error = ErrorCode::NotCoordinator;
    for version in 1..10 {
        let response = ResponseBody::OffsetFetch(OffsetFetchResponse::default());
        let failed = fail_response(version, response, error);
        assert!(failed.to_bytes(version).is_ok(), "version {version}");
    }
    let mut harness = harness();
    let ids = harness.stable(1);
    harness.set_high_watermark(Some(0));
    harness.send(5, syncing(1, &ids[0], &[]));
    let delayed = harness.delayed.remove(0);
    let ResponseBody::SyncGroup(failed) = fail_response(5, delayed.response, error) else {
        panic!("unexpected response type")
    };
    assert_eq!((failed.error_code, failed.assignment.len()), (NOT_COORDINATOR, 0));
}
