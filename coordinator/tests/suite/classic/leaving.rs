//! LeaveGroup, single and batched, and the resulting group state.

use protocol::messages::{
    DeleteGroupsRequest, HeartbeatRequest, LeaveGroupRequest, ListGroupsRequest,
};

use super::{G, Steps, joining, joining_static, syncing};
use crate::common::harness;
use crate::error_codes::{
    FENCED_INSTANCE_ID, INVALID_GROUP_ID, NON_EMPTY_GROUP, REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID,
};

fn single(group: &str, member: &str) -> LeaveGroupRequest {
    LeaveGroupRequest { group_id: group.into(), member_id: member.into(), ..Default::default() }
}

#[test]
fn last_leave_empties_the_group_and_bumps_the_generation() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    assert_eq!(
        harness.leave(&[(&id, None), ("zz", None), ("", Some("i")), (&id, None)]),
        [0, UNKNOWN_MEMBER_ID, UNKNOWN_MEMBER_ID, UNKNOWN_MEMBER_ID]
    );
    assert_eq!(harness.describe(), ("Empty".into(), String::new(), vec![]));
    let listed = harness.call(5, ListGroupsRequest::default()).groups.remove(0);
    assert_eq!((listed.protocol_type.as_str(), listed.group_state.as_str()), ("consumer", "Empty"));
    let (_, value) = harness.last_record().encode().expect("writable");
    let mut expected = b"\0\x03\0\x08consumer\0\0\0\x02\xff\xff\xff\xff".to_vec();
    expected.extend(harness.now_ms().to_be_bytes());
    expected.extend([0; 4]);
    assert_eq!(value.expect("a value"), expected);
    assert_eq!(harness.heartbeat(2, &id), UNKNOWN_MEMBER_ID);
    assert_eq!(harness.call(5, syncing(2, &id, &[])).error_code, UNKNOWN_MEMBER_ID);
    assert_eq!(harness.leave(&[("zz", None)]), [UNKNOWN_MEMBER_ID]);
    assert_eq!(harness.call(9, joining("zz")).error_code, UNKNOWN_MEMBER_ID);
    harness.reload();
    let new = harness.new_id();
    assert_eq!(harness.join_all(&[&new])[0].generation_id, 3);
}

#[test]
fn last_leave_response_waits_for_the_high_watermark() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    harness.set_high_watermark(Some(harness.log.len() as i64));
    let token = harness.send(2, single(G, &id));
    assert!(harness.responses.is_empty());
    harness.set_high_watermark(None);
    assert_eq!(harness.take::<LeaveGroupRequest>(2, token).expect("a response").error_code, 0);
}

#[test]
fn single_member_versions_return_top_level_errors() {
    let mut harness = harness();
    let ids = harness.stable(2);
    for version in 0..3 {
        assert_eq!(harness.call(version, single("", "x")).error_code, INVALID_GROUP_ID);
        assert_eq!(harness.call(version, single("nope", "x")).error_code, UNKNOWN_MEMBER_ID);
        assert_eq!(harness.call(version, single(G, "x")).error_code, UNKNOWN_MEMBER_ID);
    }
    assert_eq!(harness.call(2, single(G, &ids[1])).error_code, 0);
    assert_eq!(harness.call(5, single("", "")).error_code, INVALID_GROUP_ID);
    let request = LeaveGroupRequest {
        group_id: "nope".into(),
        members: vec![Default::default(), Default::default()],
        ..Default::default()
    };
    let response = harness.call(5, request);
    assert_eq!((response.error_code, response.members.len()), (0, 2));
    assert!(response.members.iter().all(|member| member.error_code == UNKNOWN_MEMBER_ID));
}

#[test]
fn leader_leave_triggers_a_rebalance_and_election() {
    let mut harness = harness();
    let ids = harness.stable(3);
    assert_eq!(harness.leave(&[(&ids[0], None)]), [0]);
    assert_eq!(
        (harness.heartbeat(1, &ids[1]), harness.heartbeat(1, &ids[0])),
        (REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID)
    );
    let joined = harness.join_all(&[&ids[1], &ids[2]]);
    assert!(ids[1..].contains(&joined[0].leader));
    assert_eq!(joined[0].generation_id, 2);
}

#[test]
fn leave_fails_pending_requests_with_unknown_member_id() {
    let mut harness = harness();
    let ids = harness.stable(2);
    let join = harness.send(9, joining(&ids[0]));
    assert_eq!(harness.leave(&[(&ids[0], None)]), [0]);
    let response = harness.joined(join).expect("a response");
    assert_eq!((response.error_code, response.member_id.as_str()), (UNKNOWN_MEMBER_ID, ""));
    let joined = harness.join_all(&[&ids[1]]);
    let new = harness.new_id();
    assert_eq!(joined[0].members.len(), 1);
    let join = harness.send(9, joining(&new));
    let again = harness.send(9, joining(&ids[1]));
    assert!(harness.joined(join).is_some() && harness.joined(again).is_some());
    let sync = harness.send(5, syncing(3, &new, &[]));
    harness.leave(&[(&new, None)]);
    assert_eq!(harness.synced(sync).expect("a response").error_code, UNKNOWN_MEMBER_ID);
}

#[test]
fn leave_of_the_last_missing_member_completes_the_join() {
    let mut harness = harness();
    let ids = harness.stable(2);
    let join = harness.send(9, joining(&ids[0]));
    assert!(harness.joined(join).is_none());
    harness.leave(&[(&ids[1], None)]);
    assert_eq!(harness.joined(join).expect("joined").generation_id, 2);
}

#[test]
fn pending_member_can_leave() {
    let mut harness = harness();
    let ids = harness.stable(1);
    let pending = harness.new_id();
    let join = harness.send(9, joining(&ids[0]));
    assert!(harness.joined(join).is_none(), "the join must wait for the pending member");
    assert_eq!(harness.leave(&[(&pending, None)]), [0]);
    assert_eq!(harness.joined(join).expect("joined").generation_id, 2);
}

#[test]
fn static_member_can_be_removed_by_instance_id() {
    let mut harness = harness();
    let join = harness.send(9, joining_static("", "i1"));
    harness.advance_ms(300);
    let id = harness.joined(join).expect("joined").member_id;
    assert!(id.starts_with("i1-"));
    assert_eq!(
        harness.leave(&[(&id, Some("i2")), ("zz", Some("i1"))]),
        [UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID]
    );
    assert_eq!(harness.leave(&[("", Some("i1"))]), [0]);
    assert_eq!(harness.state(), "Empty");
}

#[test]
fn only_empty_groups_can_be_deleted() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    let delete = || DeleteGroupsRequest { groups_names: vec![G.into()], ..Default::default() };
    assert_eq!(harness.call(2, delete()).results[0].error_code, NON_EMPTY_GROUP);
    harness.leave(&[(&id, None)]);
    assert_eq!(harness.call(2, delete()).results[0].error_code, 0);
    assert_eq!(harness.state(), "Dead");
    let request = HeartbeatRequest { group_id: String::new(), ..Default::default() };
    assert_eq!(harness.call(4, request).error_code, INVALID_GROUP_ID);
}
