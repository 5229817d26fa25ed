//! Tests that responses repeat the assignment until the member reports it, and then stop.

use protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;

use super::Host;
use super::rules::{heartbeat, host, joining, no_delays, partitions, send};

const ALL: &[i32] = &[0, 1, 2, 3];

/// The member epoch and the assignment in the response to a heartbeat.
fn beat(
    host: &mut Host,
    member: &str,
    epoch: i32,
    owned: Option<&[i32]>,
) -> (i32, Option<Vec<i32>>) {
    let (topic_id, _) = host.cluster.topics["a"];
    let topic_partitions = owned.map(|owned| {
        vec![TopicPartitions { topic_id, partitions: owned.to_vec(), ..Default::default() }]
    });
    let response =
        send(host, ConsumerGroupHeartbeatRequest { topic_partitions, ..heartbeat(member, epoch) });
    assert_eq!(response.error_code, 0, "{response:?}");
    (response.member_epoch, response.assignment.is_some().then(|| partitions(&response)))
}

/// Asserts that plain heartbeats return `assigned` until the member reports it.
#[track_caller]
fn assert_repeated(host: &mut Host, member: &str, epoch: i32, assigned: &[i32]) {
    for _ in 0..3 {
        assert_eq!(beat(host, member, epoch, None), (epoch, Some(assigned.to_vec())));
    }
    let (epoch, assignment) = beat(host, member, epoch, Some(assigned));
    assert_eq!(assignment, None);
    assert_eq!(beat(host, member, epoch, None), (epoch, None));
    host.assert_replay_equals_live();
}

/// At epoch 2, m1 owns every partition. At epoch 3, m2 waits for two of them.
fn with_waiting_member() -> Host {
    let mut host = host(no_delays());
    send(&mut host, joining("m1"));
    assert_eq!(beat(&mut host, "m1", 2, Some(ALL)), (2, None));
    send(&mut host, joining("m2"));
    host
}

/// Continues until m2 has been sent partitions 2 and 3, at the same epoch.
fn with_grant() -> Host {
    let mut host = with_waiting_member();
    beat(&mut host, "m1", 2, None);
    beat(&mut host, "m1", 2, Some(&[0, 1]));
    assert_eq!(beat(&mut host, "m2", 3, None), (3, Some(vec![2, 3])));
    host
}

#[test]
fn a_grant_is_repeated() {
    assert_repeated(&mut with_grant(), "m2", 3, &[2, 3]);
}

#[test]
fn a_revocation_is_repeated() {
    assert_repeated(&mut with_waiting_member(), "m1", 2, &[0, 1]);
}

/// A client that has missed the grant sees no change in the revocation, and would never report it.
#[test]
fn a_grant_that_is_revoked_before_it_is_reported_is_sent_again() {
    let mut host = with_grant();
    let subscribed_topic_names = Some(vec!["missing".to_owned()]);
    let request = ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..heartbeat("m2", 3) };
    assert_eq!(partitions(&send(&mut host, request)), [0; 0]);
    assert_eq!(beat(&mut host, "m2", 3, None), (3, Some(vec![2, 3])));
    assert_eq!(beat(&mut host, "m2", 3, Some(&[2, 3])), (3, Some(vec![])));
    assert_repeated(&mut host, "m2", 3, &[]);
}

/// Clients report nothing further if their first assignment is empty.
#[test]
fn joining_acknowledges_an_empty_assignment() {
    let mut host = with_waiting_member();
    assert_eq!(beat(&mut host, "m2", 3, None), (3, None));

    let mut host = super::rules::host(no_delays());
    let subscribed_topic_names = Some(vec!["missing".to_owned()]);
    let first = ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..joining("m1") };
    let epoch = send(&mut host, first).member_epoch;
    assert_eq!(beat(&mut host, "m1", epoch, None), (epoch, None));
}

#[test]
fn a_report_of_other_partitions_acknowledges_nothing() {
    let mut host = with_grant();
    for owned in [&[][..], &[2], ALL] {
        assert_eq!(beat(&mut host, "m2", 3, Some(owned)), (3, Some(vec![2, 3])));
    }
    assert_repeated(&mut host, "m2", 3, &[2, 3]);
}

/// The report may be a late one, but the client may also have gone back to an earlier assignment.
#[test]
fn a_report_of_other_partitions_cancels_an_acknowledgement() {
    let mut host = with_grant();
    beat(&mut host, "m2", 3, Some(&[2, 3]));
    beat(&mut host, "m2", 3, Some(&[]));
    assert_repeated(&mut host, "m2", 3, &[2, 3]);
}

/// A late heartbeat can name the partitions that it is granted, if the member once owned them.
#[test]
fn a_heartbeat_does_not_acknowledge_its_own_response() {
    let mut host = host(no_delays());
    send(&mut host, joining("m1"));
    host.cluster.put("a", 5);
    let five = [0, 1, 2, 3, 4];
    assert_eq!(beat(&mut host, "m1", 2, Some(&five)), (3, Some(five.to_vec())));
    assert_repeated(&mut host, "m1", 3, &five);
}

#[test]
fn a_member_with_the_previous_epoch_is_sent_its_assignment() {
    let mut host = with_waiting_member();
    beat(&mut host, "m1", 2, None);
    send(&mut host, heartbeat("m2", -1));
    assert_eq!(beat(&mut host, "m1", 2, Some(&[0, 1])), (4, Some(ALL.to_vec())));
    // The first is a heartbeat from before the revocation.
    for owned in [ALL, &[0, 1]] {
        assert_eq!(beat(&mut host, "m1", 2, Some(owned)), (4, Some(ALL.to_vec())));
    }
}

#[test]
fn a_new_coordinator_repeats_every_assignment() {
    let mut host = with_grant();
    host.reload();
    assert_repeated(&mut host, "m1", 3, &[0, 1]);
    assert_repeated(&mut host, "m2", 3, &[2, 3]);

    let mut host = with_waiting_member();
    host.reload();
    assert_repeated(&mut host, "m2", 3, &[]);
}

#[test]
fn a_returning_static_member_must_acknowledge_again() {
    for next in ["m1", "m2"] {
        let mut host = host(no_delays());
        let with_instance_id = |request| ConsumerGroupHeartbeatRequest {
            instance_id: Some("i".to_owned()),
            ..request
        };
        send(&mut host, with_instance_id(joining("m1")));
        beat(&mut host, "m1", 2, Some(ALL));
        send(&mut host, with_instance_id(heartbeat("m1", -2)));
        send(&mut host, with_instance_id(joining(next)));
        assert_repeated(&mut host, next, 2, ALL);
    }
}

#[test]
fn a_change_that_is_not_written_needs_no_acknowledgement() {
    let mut host = with_waiting_member();
    host.fail_next = true;
    assert_ne!(send(&mut host, heartbeat("m1", 2)).error_code, 0);
    send(&mut host, heartbeat("m2", -1));
    assert_eq!(beat(&mut host, "m1", 2, None), (4, None));
}
