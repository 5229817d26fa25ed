//! Static membership (KIP-345): restarts preserve membership and fence the old member id.

use protocol::messages::{HeartbeatRequest, JoinGroupRequest};

use super::{G, Steps, joining, joining_static, supported_protocols, syncing};
use crate::common::{Harness, harness};
use crate::error_codes::{FENCED_INSTANCE_ID, REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID};

/// Forms a stable group of a dynamic leader and static member `i1`, and returns their ids.
fn leader_and_static(harness: &mut Harness) -> (String, String) {
    let leader = harness.new_id();
    let tokens = [harness.send(9, joining(&leader)), harness.send(9, joining_static("", "i1"))];
    harness.advance_ms(1000);
    let joined = tokens.map(|token| harness.joined(token).expect("joined"));
    assert_eq!(joined[1].leader, leader);
    harness.sync_all(1, &joined);
    (leader, joined[1].member_id.clone())
}

fn static_heartbeat(harness: &mut Harness, member: &str) -> i16 {
    let request = HeartbeatRequest {
        group_id: G.into(),
        generation_id: 1,
        member_id: member.into(),
        group_instance_id: Some("i1".into()),
        ..Default::default()
    };
    harness.call(4, request).error_code
}

#[test]
fn restarted_follower_rejoins_without_a_rebalance() {
    let mut harness = harness();
    let (leader, old) = leader_and_static(&mut harness);
    for version in [9, 5] {
        let token = harness.send(version, joining_static("", "i1"));
        let response =
            harness.take::<JoinGroupRequest>(version, token).expect("an immediate response");
        assert_eq!((response.error_code, response.generation_id), (0, 1));
        assert_eq!((response.leader.as_str(), response.skip_assignment), (leader.as_str(), false));
        assert!(response.members.is_empty());
        assert_ne!(response.member_id, old);
        let sync = harness.call(
            3,
            protocol::messages::SyncGroupRequest {
                group_instance_id: Some("i1".into()),
                ..syncing(1, &response.member_id, &[])
            },
        );
        assert_eq!(sync.assignment, old.to_uppercase().as_bytes());
        assert_eq!(static_heartbeat(&mut harness, &response.member_id), 0);
    }
    assert_eq!(harness.state(), "Stable");
    // The old member id is fenced if the request includes the instance id.
    assert_eq!(
        (static_heartbeat(&mut harness, &old), harness.heartbeat(1, &old)),
        (FENCED_INSTANCE_ID, UNKNOWN_MEMBER_ID)
    );
    let fenced = harness.call(9, joining_static(&old, "i1"));
    assert_eq!((fenced.error_code, fenced.member_id.as_str()), (FENCED_INSTANCE_ID, old.as_str()));
    assert_eq!(harness.leave(&[(&old, Some("i1"))]), [FENCED_INSTANCE_ID]);
    harness.reload();
    assert_eq!(harness.describe().2.len(), 2);
    assert_eq!(static_heartbeat(&mut harness, &old), FENCED_INSTANCE_ID);
}

#[test]
fn restarted_leader_skips_assignment_from_v9() {
    let mut harness = harness();
    let token = harness.send(9, joining_static("", "i1"));
    harness.advance_ms(300);
    let joined = harness.joined(token).expect("joined");
    let old = joined.member_id.clone();
    harness.sync_all(1, &[joined]);
    let back = harness.call(9, joining_static("", "i1"));
    assert_eq!((back.skip_assignment, back.members.len()), (true, 1));
    assert_eq!(back.leader, back.member_id);
    // An older client would reassign, so the response names the previous id as leader.
    let token = harness.send(8, joining_static("", "i1"));
    let older = harness.take::<JoinGroupRequest>(8, token).expect("joined");
    assert_eq!((older.leader.as_str(), older.members.len()), (back.member_id.as_str(), 0));
    assert_ne!(older.leader, old);
}

#[test]
fn restart_rebalances_if_the_selected_protocol_changes() {
    let mut harness = harness();
    let offer = |id: &str, names: &[&str]| JoinGroupRequest {
        protocols: supported_protocols(names),
        ..joining(id)
    };
    let leader = harness.new_id();
    let of_static = |names: &[&str]| JoinGroupRequest {
        protocols: supported_protocols(names),
        ..joining_static("", "i1")
    };
    let tokens = [
        harness.send(9, offer(&leader, &["range", "sticky"])),
        harness.send(9, of_static(&["range", "sticky"])),
    ];
    harness.advance_ms(1000);
    let joined = tokens.map(|token| harness.joined(token).expect("joined"));
    harness.sync_all(1, &joined);
    let back = harness.send(9, of_static(&["sticky"]));
    assert!(harness.joined(back).is_none());
    assert_eq!(
        (harness.state().as_str(), harness.heartbeat(1, &leader)),
        ("PreparingRebalance", REBALANCE_IN_PROGRESS)
    );
    let again = harness.send(9, offer(&leader, &["range", "sticky"]));
    assert_eq!(harness.joined(back).expect("joined").protocol_name.as_deref(), Some("sticky"));
    assert_eq!(harness.joined(again).expect("joined").generation_id, 2);
}

#[test]
fn restart_before_assignment_restarts_the_rebalance() {
    let mut harness = harness();
    let leader = harness.new_id();
    let tokens = [harness.send(9, joining(&leader)), harness.send(9, joining_static("", "i1"))];
    harness.advance_ms(1000);
    let old = tokens.map(|token| harness.joined(token).expect("joined"))[1].member_id.clone();
    let mut request = syncing(1, &old, &[]);
    request.group_instance_id = Some("i1".into());
    let old_sync = harness.send(5, request);
    let back = harness.send(9, joining_static("", "i1"));
    assert_eq!(harness.synced(old_sync).expect("a response").error_code, FENCED_INSTANCE_ID);
    assert_eq!(harness.call(5, syncing(1, &leader, &[])).error_code, REBALANCE_IN_PROGRESS);
    let again = harness.send(9, joining(&leader));
    assert_eq!(harness.joined(back).expect("joined").generation_id, 2);
    assert_eq!(harness.joined(again).expect("joined").members.len(), 2);
}

#[test]
fn absent_static_member_survives_the_join_phase() {
    let mut harness = harness();
    let (leader, old) = leader_and_static(&mut harness);
    let long = JoinGroupRequest { session_timeout_ms: 60_000, ..joining_static(&old, "i1") };
    let tokens = [harness.send(9, joining(&leader)), harness.send(9, long)];
    let joined = tokens.map(|token| harness.joined(token).expect("joined"));
    harness.sync_all(2, &joined);
    let again = harness.send(9, joining(&leader));
    harness.advance_ms(9_999);
    assert!(harness.joined(again).is_none());
    harness.advance_ms(1);
    let response = harness.joined(again).expect("joined");
    assert_eq!((response.generation_id, response.members.len()), (3, 2));
    // The member also misses SyncGroup, so the sync timeout removes it.
    harness.call(5, syncing(3, &leader, &[(&leader, "A")]));
    for _ in 0..12 {
        harness.heartbeat(3, &leader);
        harness.advance_ms(1000);
    }
    assert_eq!(harness.heartbeat(3, &leader), REBALANCE_IN_PROGRESS);
    assert_eq!(harness.describe().2.len(), 1);
}

#[test]
fn duplicate_instance_id_fences_the_pending_join() {
    let mut harness = harness();
    let first = harness.send(9, joining_static("", "i1"));
    let second = harness.send(9, joining_static("", "i1"));
    let fenced = harness.joined(first).expect("a response");
    assert_eq!(
        (fenced.error_code, fenced.member_id.starts_with("i1-")),
        (FENCED_INSTANCE_ID, true)
    );
    harness.advance_ms(1000);
    assert_eq!(harness.joined(second).expect("joined").members.len(), 1);
}

#[test]
fn zero_rebalance_timeout_does_not_cause_a_busy_loop() {
    let mut harness = harness();
    let zero_timeout = || JoinGroupRequest { rebalance_timeout_ms: 0, ..joining_static("", "i1") };
    let token = harness.send(9, zero_timeout());
    harness.advance_ms(300);
    let joined = harness.joined(token).expect("joined");
    let id = joined.member_id.clone();
    // With a zero timeout, members are removed before they can send SyncGroup.
    assert_eq!(harness.heartbeat(1, &id), UNKNOWN_MEMBER_ID);
    let leader = harness.new_id();
    let tokens = [
        harness.send(9, JoinGroupRequest { rebalance_timeout_ms: 0, ..joining(&leader) }),
        harness.send(9, zero_timeout()),
    ];
    harness.advance_ms(5_000);
    assert!(tokens.into_iter().all(|token| harness.joined(token).is_some()));
    assert_eq!(harness.state(), "Empty");
}
