//! SyncGroup validation, response timing and persistence.

use coordinator::Record;
use protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol::messages::{OffsetDeleteRequest, SyncGroupRequest};

use super::{G, Steps, joining, syncing};
use crate::common::harness;
use crate::error_codes::{
    GROUP_SUBSCRIBED_TO_TOPIC, ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL, INVALID_GROUP_ID,
    REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID,
};

#[test]
fn sync_that_does_not_match_the_generation_is_rejected() {
    let mut harness = harness();
    let id = harness.new_id();
    assert_eq!(harness.call(5, syncing(0, &id, &[])).error_code, UNKNOWN_MEMBER_ID, "empty group");
    let join = harness.send(9, joining(&id));
    assert_eq!(harness.call(5, syncing(0, &id, &[])).error_code, REBALANCE_IN_PROGRESS);
    harness.advance_ms(300);
    assert!(harness.joined(join).is_some());
    let wrong = |change: fn(&mut SyncGroupRequest)| {
        let mut request = syncing(1, "", &[]);
        change(&mut request);
        request
    };
    let cases: [(SyncGroupRequest, i16); 7] = [
        (wrong(|r| r.protocol_name = Some("zz".into())), INCONSISTENT_GROUP_PROTOCOL),
        (wrong(|r| r.protocol_type = Some("zz".into())), INCONSISTENT_GROUP_PROTOCOL),
        (wrong(|r| r.protocol_name = None), INCONSISTENT_GROUP_PROTOCOL),
        (wrong(|r| r.generation_id = 2), ILLEGAL_GENERATION),
        (wrong(|r| r.group_instance_id = Some("q".into())), UNKNOWN_MEMBER_ID),
        (wrong(|r| r.group_id = "nope".into()), UNKNOWN_MEMBER_ID),
        (wrong(|r| r.group_id = String::new()), INVALID_GROUP_ID),
    ];
    for (mut request, error) in cases {
        request.member_id = id.clone();
        let response = harness.call(5, request);
        assert_eq!(response.error_code, error);
        assert_eq!((response.protocol_name, response.assignment.len()), (None, 0));
    }
    assert_eq!(harness.call(5, syncing(1, "zz", &[])).error_code, UNKNOWN_MEMBER_ID);
    assert_eq!(harness.call(4, syncing(2, &id, &[])).error_code, ILLEGAL_GENERATION);
}

#[test]
fn sync_waits_for_the_leader_and_the_high_watermark() {
    let mut harness = harness();
    let (one, two) = (harness.new_id(), harness.new_id());
    let joined = harness.join_all(&[&one, &two]);
    let leader = joined[0].leader.clone();
    let follower = if leader == one { two } else { one };
    let waiting = harness.send(5, syncing(1, &follower, &[]));
    assert!(harness.synced(waiting).is_none());
    assert_eq!(harness.heartbeat(1, &follower), 0);
    harness.set_high_watermark(Some(harness.log.len() as i64));
    let own =
        harness.send(5, syncing(1, &leader, &[(&leader, "A"), (&follower, "B"), ("other", "C")]));
    let late = harness.send(5, syncing(1, &follower, &[]));
    assert!(harness.responses.is_empty(), "an uncommitted assignment must not be returned");
    harness.set_high_watermark(None);
    assert_eq!(harness.synced(own).expect("synced").assignment, &b"A"[..]);
    assert_eq!(harness.synced(waiting).expect("synced").assignment, &b"B"[..]);
    assert_eq!(harness.synced(late).expect("synced").assignment, &b"B"[..]);
    let Record::GroupMetadata(_, Some(value)) = harness.last_record() else {
        panic!("not a group")
    };
    assert_eq!((value.generation, value.protocol.as_deref()), (1, Some("range")));
    assert_eq!(value.leader.as_deref(), Some(leader.as_str()));
    let stored: Vec<_> =
        value.members.iter().map(|m| (m.member_id.as_str(), &m.assignment[..])).collect();
    assert!(
        stored.contains(&(leader.as_str(), b"A")) && stored.contains(&(follower.as_str(), b"B"))
    );
    assert_eq!(stored.len(), 2);
}

#[test]
fn stable_group_ignores_a_new_leader_assignment() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    let writes = harness.log.len();
    for version in [0, 3, 5] {
        let response = harness.call(version, syncing(1, &id, &[(&id, "C")]));
        assert_eq!(response.assignment, id.to_uppercase().as_bytes());
    }
    assert_eq!(harness.log.len(), writes);
}

#[test]
fn omitted_member_gets_an_empty_assignment() {
    let mut harness = harness();
    let (one, two) = (harness.new_id(), harness.new_id());
    let joined = harness.join_all(&[&one, &two]);
    let leader = joined[0].leader.clone();
    let follower = if leader == one { two } else { one };
    harness.call(5, syncing(1, &leader, &[(&leader, "A"), (&leader, "B")]));
    assert_eq!(harness.call(5, syncing(1, &leader, &[])).assignment, &b"B"[..]);
    let response = harness.call(5, syncing(1, &follower, &[]));
    assert_eq!((response.error_code, response.assignment.len()), (0, 0));
}

#[test]
fn commit_requires_a_member_of_the_current_generation() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    assert_eq!(harness.commit(1, &id), 0);
    for (generation, member, error) in [
        (-1, "", UNKNOWN_MEMBER_ID),
        (0, &*id, ILLEGAL_GENERATION),
        (1, "zz", UNKNOWN_MEMBER_ID),
        (-1, &*id, ILLEGAL_GENERATION),
        (1, "", UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(harness.commit(generation, member), error, "{generation} {member}");
    }
}

#[test]
fn offsets_of_subscribed_topics_cannot_be_deleted() {
    let mut harness = harness();
    let id = harness.stable(1).remove(0);
    harness.topics.create("t2", 2, 1);
    harness.commit(1, &id);
    let topic = |name: &str| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: vec![OffsetDeleteRequestPartition::default()],
    };
    let request =
        OffsetDeleteRequest { group_id: G.into(), topics: vec![topic("t1"), topic("t2")] };
    let response = harness.call(0, request);
    let errors: Vec<i16> = response.topics.iter().map(|t| t.partitions[0].error_code).collect();
    assert_eq!(errors, [GROUP_SUBSCRIBED_TO_TOPIC, 0]);
}
