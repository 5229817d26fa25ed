//! Session, rebalance and pending member timeouts.

use std::time::Duration;

use coordinator::ShardConfig;
use protocol::messages::JoinGroupRequest;

use super::{Steps, joining, syncing};
use crate::common::{Harness, harness};
use crate::error_codes::{REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID};

#[test]
fn member_is_removed_when_its_session_expires() {
    let mut harness = harness();
    let ids = harness.stable(2);
    assert_eq!((harness.heartbeat(1, &ids[0]), harness.heartbeat(1, &ids[1])), (0, 0));
    harness.advance_ms(9_999);
    assert_eq!(harness.heartbeat(1, &ids[0]), 0);
    harness.advance_ms(1);
    assert_eq!(harness.heartbeat(1, &ids[0]), REBALANCE_IN_PROGRESS);
    assert_eq!(harness.heartbeat(1, &ids[1]), UNKNOWN_MEMBER_ID);
    harness.advance_ms(10_000);
    assert_eq!(harness.state(), "Empty");
}

#[test]
fn commit_renews_the_session() {
    let mut harness = harness();
    let ids = harness.stable(2);
    for _ in 0..5 {
        harness.advance_ms(6_000);
        assert_eq!((harness.commit(1, &ids[0]), harness.heartbeat(1, &ids[1])), (0, 0));
    }
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn pending_member_expires_after_its_session_timeout() {
    let mut harness = harness();
    let ids = harness.stable(1);
    let pending = harness.new_id();
    harness.advance_ms(5_000);
    let join = harness.send(9, joining(&ids[0]));
    assert!(harness.joined(join).is_none(), "the join must wait for the pending member");
    harness.advance_ms(5_000);
    assert_eq!(harness.joined(join).expect("joined").generation_id, 2);
    assert_eq!(harness.call(9, joining(&pending)).error_code, UNKNOWN_MEMBER_ID);
}

#[test]
fn rebalance_timeout_removes_members_that_did_not_rejoin() {
    let mut harness = harness();
    let ids = harness.stable(3);
    let join = harness.send(9, joining(&ids[1]));
    let change = JoinGroupRequest { reason: Some("changed".into()), ..joining(&ids[0]) };
    let leader = harness.send(9, change);
    assert!(harness.joined(join).is_some(), "an unchanged follower gets an immediate response");
    let again = harness.send(9, joining(&ids[1]));
    for _ in 0..9 {
        harness.advance_ms(1_000);
        assert_eq!(
            harness.heartbeat(1, &ids[2]),
            REBALANCE_IN_PROGRESS,
            "the member heartbeats without rejoining"
        );
    }
    harness.advance_ms(1_000);
    assert_eq!(harness.joined(leader).expect("joined").members.len(), 2);
    assert_eq!(harness.joined(again).expect("joined").generation_id, 2);
    assert_eq!(harness.heartbeat(2, &ids[2]), UNKNOWN_MEMBER_ID);
}

#[test]
fn absent_leader_is_replaced_by_a_rejoined_member() {
    let mut harness = harness();
    let ids = harness.stable(2);
    let new = harness.new_id();
    let tokens = [harness.send(9, joining(&new)), harness.send(9, joining(&ids[1]))];
    harness.advance_ms(10_000);
    let joined = tokens.map(|token| harness.joined(token).expect("joined"));
    assert_ne!(joined[0].leader, ids[0]);
    assert_eq!(joined.iter().filter(|response| response.members.len() == 2).count(), 1);
}

#[test]
fn members_that_do_not_sync_are_removed() {
    let mut harness = harness();
    let (one, two) = (harness.new_id(), harness.new_id());
    let joined = harness.join_all(&[&one, &two]);
    let leader = joined[0].leader.clone();
    let follower = if leader == one { two } else { one };
    harness.call(5, syncing(1, &leader, &[]));
    for _ in 0..4 {
        harness.advance_ms(2_000);
        assert_eq!((harness.heartbeat(1, &leader), harness.heartbeat(1, &follower)), (0, 0));
    }
    harness.advance_ms(2_000);
    assert_eq!(
        (harness.heartbeat(1, &leader), harness.heartbeat(1, &follower)),
        (REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID)
    );
}

#[test]
fn leader_that_does_not_sync_is_replaced() {
    let mut harness = harness();
    let (one, two) = (harness.new_id(), harness.new_id());
    let joined = harness.join_all(&[&one, &two]);
    let leader = joined[0].leader.clone();
    let follower = if leader == one { two } else { one };
    let sync = harness.send(5, syncing(1, &follower, &[]));
    harness.advance_ms(10_000);
    assert_eq!(harness.synced(sync).expect("a response").error_code, REBALANCE_IN_PROGRESS);
    assert_eq!(harness.heartbeat(1, &leader), UNKNOWN_MEMBER_ID);
    assert_eq!(harness.join_all(&[&follower])[0].leader, follower);
}

#[test]
fn new_member_timeout_fails_a_pending_join() {
    let mut harness = Harness::new(ShardConfig {
        initial_rebalance_delay: Duration::from_millis(300),
        new_member_timeout: Duration::from_secs(5),
        ..ShardConfig::default()
    });
    let ids = harness.stable(1);
    let new = harness.new_id();
    let slow = JoinGroupRequest { rebalance_timeout_ms: 60_000, ..joining(&new) };
    let token = harness.send(9, slow);
    for _ in 0..5 {
        harness.advance_ms(1_000);
        assert_eq!(harness.heartbeat(1, &ids[0]), REBALANCE_IN_PROGRESS);
    }
    assert_eq!(harness.joined(token).expect("a response").error_code, UNKNOWN_MEMBER_ID);
}

#[test]
fn sessions_restart_after_failover() {
    let mut harness = harness();
    let ids = harness.stable(2);
    harness.advance_ms(9_000);
    harness.reload();
    harness.advance_ms(9_000);
    assert_eq!(harness.heartbeat(1, &ids[0]), 0);
    harness.advance_ms(2_000);
    assert_eq!(
        (harness.heartbeat(1, &ids[0]), harness.heartbeat(1, &ids[1])),
        (REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID)
    );
}
