//! JoinGroup: ids, limits, protocols, rebalances.

use std::collections::BTreeSet;
use std::time::Duration;

use coordinator::{Record, ShardConfig};
use protocol::messages::{JoinGroupRequest, JoinGroupResponse, ListGroupsRequest};

use super::{G, Steps, joining, joining_static, supported_protocols};
use crate::common::{Harness, harness};
use crate::error_codes::{
    GROUP_MAX_SIZE_REACHED, ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL, INVALID_GROUP_ID,
    INVALID_SESSION_TIMEOUT, MEMBER_ID_REQUIRED, NOT_COORDINATOR, REBALANCE_IN_PROGRESS,
    UNKNOWN_MEMBER_ID,
};

fn error(response: &JoinGroupResponse) -> (i16, &str, i32) {
    (response.error_code, &response.member_id, response.generation_id)
}

#[test]
fn invalid_join_is_rejected_before_group_lookup() {
    let mut harness = harness();
    let no_group = JoinGroupRequest { group_id: String::new(), ..joining("zz") };
    assert_eq!(error(&harness.call(9, no_group)), (INVALID_GROUP_ID, "zz", -1));
    for (version, timeout) in [(0, 1), (5, 5999), (6, 99_999_999), (9, -1)] {
        let request = JoinGroupRequest { session_timeout_ms: timeout, ..joining("zz") };
        let response = harness.call(version, request);
        assert_eq!(error(&response), (INVALID_SESSION_TIMEOUT, "zz", -1));
        let name = if version < 7 { Some("") } else { None };
        assert_eq!(response.protocol_name.as_deref(), name, "version {version}");
    }
    assert_eq!(
        error(&harness.call(9, joining("zz"))),
        (UNKNOWN_MEMBER_ID, "zz", -1),
        "no such group"
    );
    assert!(harness.log.is_empty());
}

#[test]
fn a_dynamic_member_gets_its_id_first_and_joins_with_it() {
    let mut harness = harness();
    let token = harness.send_as("kcat", 9, joining(""));
    let response = harness.joined(token).expect("an immediate response");
    assert_eq!((response.error_code, response.generation_id), (MEMBER_ID_REQUIRED, -1));
    assert_eq!(response.member_id.len(), "kcat-".len() + 36);
    assert!(response.member_id.starts_with("kcat-"));
    // The group is written before its first member joins.
    let (key, value) = harness.last_record().encode().expect("writable");
    assert_eq!(&key[..], b"\0\x02\0\x01g");
    let mut expected = b"\0\x03\0\0\0\0\0\0\xff\xff\xff\xff".to_vec();
    expected.extend(harness.now_ms().to_be_bytes());
    expected.extend([0; 4]);
    assert_eq!(value.expect("a value"), expected);
    assert_eq!(harness.state(), "Empty");
    // A pending member id is valid only for joining.
    let id = response.member_id;
    assert_eq!(harness.heartbeat(0, &id), UNKNOWN_MEMBER_ID);
    assert_eq!(error(&harness.call(9, joining_static(&id, "i1"))), (-1, "", -1));
    let token = harness.send(9, joining(&id));
    assert_eq!(harness.state(), "PreparingRebalance");
    assert_eq!(
        (harness.heartbeat(0, &id), harness.heartbeat(1, &id)),
        (REBALANCE_IN_PROGRESS, ILLEGAL_GENERATION)
    );
    assert_eq!(harness.commit(0, &id), 0, "the old generation may still commit");
    assert!(harness.joined(token).is_none());
    harness.advance_ms(300);
    let response = harness.joined(token).expect("a response after the initial rebalance delay");
    assert_eq!((response.error_code, response.generation_id), (0, 1));
    assert_eq!((response.leader.as_str(), response.members.len()), (id.as_str(), 1));
    assert_eq!(response.protocol_name.as_deref(), Some("range"));
    assert_eq!(response.protocol_type.as_deref(), Some("consumer"));
    assert_eq!(harness.state(), "CompletingRebalance");
    assert_eq!(
        (harness.heartbeat(1, &id), harness.heartbeat(0, &id), harness.heartbeat(1, "zz")),
        (0, ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID)
    );
    assert_eq!(harness.commit(1, &id), REBALANCE_IN_PROGRESS);
}

#[test]
fn member_id_is_not_required_before_v4() {
    let mut harness = harness();
    for version in 0..4 {
        let token = harness.send(version, joining(""));
        assert!(harness.responses.is_empty());
        harness.advance_ms(600);
        let response = harness.take::<JoinGroupRequest>(version, token).expect("joined");
        assert_eq!((response.error_code, response.members.len()), (0, 1), "version {version}");
        assert_eq!(harness.leave(&[(&response.member_id, None)]), [0]);
    }
}

#[test]
fn v0_uses_the_session_timeout_as_rebalance_timeout() {
    let mut harness = harness();
    let slow = JoinGroupRequest { session_timeout_ms: 7000, ..joining("") };
    let first = harness.send(0, slow.clone());
    harness.advance_ms(300);
    let first = harness.take::<JoinGroupRequest>(0, first).expect("joined").member_id;
    let second = harness.send(0, slow);
    harness.advance_ms(6999);
    assert!(harness.take::<JoinGroupRequest>(0, second).is_none());
    // The first member's session expires, which completes the second member's join.
    harness.advance_ms(1);
    let second = harness.take::<JoinGroupRequest>(0, second).expect("joined");
    assert_eq!((second.generation_id, second.members.len()), (2, 1));
    assert_ne!(second.member_id, first);
}

#[test]
fn initial_delay_extends_up_to_the_rebalance_timeout() {
    let mut harness = harness();
    let ids: Vec<String> = (0..40).map(|_| harness.new_id()).collect();
    let mut tokens = Vec::new();
    for id in &ids {
        let request = JoinGroupRequest { rebalance_timeout_ms: 2000, ..joining(id) };
        tokens.push(harness.send(9, request));
        harness.advance_ms(100);
        if harness.state() == "CompletingRebalance" {
            break;
        }
    }
    assert!((19..=21).contains(&tokens.len()), "{} members in 2 s", tokens.len());
    let leader = harness.joined(tokens[0]).expect("joined");
    assert_eq!(leader.generation_id, 1);
    assert!(leader.members.len() >= 19);
}

#[test]
fn incompatible_protocol_or_type_is_rejected() {
    let mut harness = harness();
    for request in [
        JoinGroupRequest { protocols: Vec::new(), ..joining("") },
        JoinGroupRequest { protocol_type: String::new(), ..joining("") },
    ] {
        assert_eq!(error(&harness.call(9, request)), (INCONSISTENT_GROUP_PROTOCOL, "", -1));
    }
    let listed = harness.call(5, ListGroupsRequest::default()).groups;
    assert_eq!(listed.len(), 1, "a rejected join still creates the group");
    let ids = harness.stable(1);
    for request in [
        JoinGroupRequest { protocols: supported_protocols(&["zz"]), ..joining("") },
        JoinGroupRequest { protocol_type: "connect".into(), ..joining("") },
    ] {
        assert_eq!(error(&harness.call(9, request)), (INCONSISTENT_GROUP_PROTOCOL, "", -1));
    }
    let request = JoinGroupRequest { protocols: supported_protocols(&["zz"]), ..joining(&ids[0]) };
    assert_eq!(
        error(&harness.call(9, request)),
        (INCONSISTENT_GROUP_PROTOCOL, ids[0].as_str(), -1)
    );
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn common_protocol_with_the_most_votes_is_selected() {
    let mut harness = harness();
    let ids = [harness.new_id(), harness.new_id(), harness.new_id()];
    let prefer = |id: &str, names: &[&str]| JoinGroupRequest {
        protocols: supported_protocols(names),
        ..joining(id)
    };
    let tokens = [
        harness.send(9, prefer(&ids[0], &["only-mine", "range", "sticky"])),
        harness.send(9, prefer(&ids[1], &["sticky", "range"])),
        harness.send(9, prefer(&ids[2], &["sticky", "range"])),
    ];
    harness.advance_ms(1000);
    for token in tokens {
        let response = harness.joined(token).expect("joined");
        assert_eq!(response.protocol_name.as_deref(), Some("sticky"));
    }
}

#[test]
fn full_group_rejects_new_members_and_keeps_existing_ones() {
    let config = ShardConfig {
        max_size: 2,
        initial_rebalance_delay: Duration::from_millis(300),
        ..ShardConfig::default()
    };
    let mut harness = Harness::new(config);
    let ids = harness.stable(2);
    assert_eq!(error(&harness.call(9, joining(""))), (GROUP_MAX_SIZE_REACHED, "", -1));
    // Existing members can still rejoin.
    let tokens: Vec<u64> = ids.iter().map(|id| harness.send(9, joining(id))).collect();
    let generations: Vec<i32> = tokens
        .iter()
        .map(|t| harness.joined(*t).map_or(0, |joined| joined.generation_id))
        .collect();
    assert_eq!(generations, [2, 2]);
}

#[test]
fn unchanged_member_gets_the_current_generation() {
    let mut harness = harness();
    let (one, two) = (harness.new_id(), harness.new_id());
    let joined = harness.join_all(&[&one, &two]);
    let (leader, follower) =
        (joined[0].leader.clone(), if joined[0].leader == one { two } else { one });
    for version in [6, 9] {
        let again = harness.call(version, joining(&leader));
        assert_eq!((again.error_code, again.generation_id, again.members.len()), (0, 1, 2));
        let again = harness.call(version, joining(&follower));
        assert_eq!((again.generation_id, again.members.len()), (1, 0));
    }
    harness.sync_all(1, &joined);
    let again = harness.call(9, joining(&follower));
    assert_eq!((again.generation_id, again.leader.as_str()), (1, leader.as_str()));
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn leader_rejoin_or_metadata_change_triggers_a_rebalance() {
    let mut harness = harness();
    let ids = harness.stable(2);
    for (round, changed) in [(1, false), (2, true)] {
        let mut request = joining(&ids[usize::from(changed)]);
        if changed {
            request.protocols[0].metadata = bytes::Bytes::from_static(b"other");
        }
        let first =
            harness.send(9, JoinGroupRequest { reason: Some("why".into()), ..request.clone() });
        assert!(harness.joined(first).is_none());
        assert_eq!(harness.state(), "PreparingRebalance");
        let other = &ids[usize::from(!changed)];
        assert_eq!(harness.heartbeat(round, other), REBALANCE_IN_PROGRESS);
        let second = harness.send(9, joining(other));
        let joined = [harness.joined(first), harness.joined(second)]
            .map(|joined| joined.expect("all joined"));
        assert_eq!(joined[0].generation_id, round + 1);
        harness.sync_all(round + 1, &joined);
    }
}

#[test]
fn a_new_member_of_a_stable_group_waits_for_the_others() {
    let mut harness = harness();
    let ids = harness.stable(2);
    let new = harness.new_id();
    assert_eq!(harness.state(), "Stable", "a pending member must not trigger a rebalance");
    let new_member = harness.send(9, joining(&new));
    let others = [harness.send(9, joining(&ids[0])), harness.send(9, joining(&ids[1]))];
    let response = harness.joined(new_member).expect("all have joined");
    assert_eq!((response.generation_id, response.leader.as_str()), (2, ids[0].as_str()));
    let listed: BTreeSet<String> = harness
        .joined(others[0])
        .map(|leader| leader.members.into_iter().map(|member| member.member_id).collect())
        .expect("joined");
    assert_eq!(listed, BTreeSet::from([ids[0].clone(), ids[1].clone(), new]));
}

#[test]
fn second_join_replaces_the_pending_one() {
    let mut harness = harness();
    let id = harness.new_id();
    let first = harness.send(9, joining(&id));
    let second = harness.send(9, joining(&id));
    assert_eq!(harness.joined(first).expect("a response").error_code, REBALANCE_IN_PROGRESS);
    harness.advance_ms(1000);
    assert_eq!(harness.joined(second).expect("joined").generation_id, 1);
}

#[test]
fn reload_preserves_members_and_generation() {
    let mut harness = harness();
    let ids = harness.stable(2);
    let before = harness.describe();
    let waiting = harness.send(9, joining(&ids[0]));
    harness.reload();
    assert_eq!(harness.joined(waiting).expect("a response").error_code, NOT_COORDINATOR);
    assert_eq!(harness.describe(), before);
    assert_eq!((harness.heartbeat(1, &ids[0]), harness.heartbeat(1, &ids[1])), (0, 0));
    assert_eq!(harness.commit(1, &ids[1]), 0);
    let joined = harness.join_all(&[&ids[0], &ids[1]]);
    assert_eq!(joined[0].generation_id, 2);
    let Record::GroupMetadata(key, Some(value)) = &harness.log[1].0 else { panic!("not a group") };
    assert_eq!((key.group.as_str(), value.generation), (G, 1));
}

#[test]
fn oversized_group_rebalances_on_load_and_evicts_the_last_joiner() {
    let mut harness = harness();
    let ids = harness.stable(3);
    harness.config.max_size = 2;
    harness.reload();
    assert_eq!(harness.state(), "PreparingRebalance");
    let tokens: Vec<u64> = ids.iter().map(|id| harness.send(9, joining(id))).collect();
    assert_eq!(
        harness.joined(tokens[2]).expect("an error response").error_code,
        GROUP_MAX_SIZE_REACHED
    );
    // As in Kafka, evicting the member does not complete the join phase before its timeout.
    harness.advance_ms(10_000);
    assert_eq!(harness.joined(tokens[0]).expect("joined").members.len(), 2);
}
