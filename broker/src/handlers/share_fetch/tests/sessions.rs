//! Share sessions, request validation and acknowledgements. Expected responses match Kafka 4.4.0.

use controller::records::AccessControlEntry;
use protocol::messages::share_fetch_request::ForgottenTopic;
use security::acl::{Acl, Operation, ResourceType, STANDARD_AUTHORIZER};

use super::*;
use crate::handlers::testing::{share_version, topic_id};

#[test]
fn an_invalid_fetch_uses_up_no_epoch() {
    let fixture = Fixture::new(1);
    let topic = fixture.topic;
    let mut member = fixture.member("a");
    let valid = member.request();
    let renewal = ShareFetchRequest { is_renew_ack: true, max_wait_ms: 0, ..valid.clone() };
    let topics = vec![piggybacked(topic, 0, 0, ACCEPT)];
    for invalid in [
        ShareFetchRequest { group_id: None, ..valid.clone() },
        ShareFetchRequest { member_id: None, ..valid.clone() },
        ShareFetchRequest { member_id: Some(String::new()), ..valid.clone() },
        ShareFetchRequest { member_id: Some("x".repeat(37)), ..valid.clone() },
        ShareFetchRequest { share_session_epoch: 0, topics, ..valid.clone() },
        ShareFetchRequest { min_bytes: 0, max_records: 0, ..renewal.clone() },
        ShareFetchRequest { max_bytes: 0, max_records: 0, ..renewal.clone() },
        ShareFetchRequest { max_bytes: 0, min_bytes: 0, ..renewal },
    ] {
        member.send(invalid.clone());
        let expected = ShareFetchResponse { error_code: 42, ..Default::default() };
        assert_eq!(member.response(), expected, "{invalid:?}");
    }
    member.send(ShareFetchRequest { max_wait_ms: 0, ..valid });
    let response = member.response();
    assert_eq!((response.error_code, response.acquisition_lock_timeout_ms), (0, 30_000));
}

#[test]
fn requests_that_kafka_cannot_serve_acquire_nothing() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[1]);
    assert_eq!(member.fetch(|request| request.share_acquire_mode = 7).error_code, -1);
    let response = member.fetch(|request| request.max_bytes = -1);
    assert_eq!(errors(&response), [(0, ErrorCode::UnknownServerError)]);
    let twice = vec![listing(fixture.topic, &[0, 0])];
    assert_eq!(fixture.connect("b").fetch(|request| request.topics = twice).error_code, -1);
    assert_eq!(acquired(&member.fetch(|_| {})), "0:0-0x1");
}

#[test]
fn a_partition_without_batches_has_a_result_only_if_it_fails() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    let mut request = member.acknowledgement(&[]);
    let mut unknown = request.topics[0].partitions[0].clone();
    unknown.partition_index = 7;
    request.topics[0].partitions.push(unknown);
    assert_eq!(member.complete(request), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn an_acknowledgement_that_a_leader_change_fails_reports_the_current_leader() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[2]);
    member.fetch(|_| {});
    // The second acknowledgement queues behind the write of the first.
    let mut earlier = Member { epoch: member.epoch, ..fixture.connect("a") };
    let request = earlier.acknowledgement(&[(0, 0, &[ACCEPT])]);
    earlier.send(request);
    member.epoch = earlier.epoch;
    let request = member.acknowledgement(&[(1, 1, &[ACCEPT])]);
    member.send(request);
    fixture.broker.elect(fixture.topic, 0, -1);
    let ResponseBody::ShareAcknowledge(response) = member.body() else { panic!("another API") };
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code());
    let leader = &partition.current_leader;
    assert_eq!((leader.leader_id, leader.leader_epoch), (-1, 6));
}

#[test]
fn s09_without_connection_ids_a_disconnect_during_a_wait_ends_the_session() {
    let fixture = Fixture::new(1);
    let topics = vec![listing(fixture.topic, &[0])];
    let request = ShareFetchRequest { topics, ..fixture.connect("a").request() };
    let inbox = fixture.broker.send(2, request);
    assert_eq!(fixture.broker.core.share_fetches.stats().sessions, 1);
    inbox.disconnect();
    assert_eq!(fixture.broker.core.share_fetches.stats().sessions, 0);
}

#[test]
fn s09_both_apis_count_in_one_epoch_sequence() {
    let fixture = Fixture::new(1);
    let mut stranger = fixture.connect("b");
    assert_eq!(stranger.acknowledge(&[]), ErrorCode::InvalidShareSessionEpoch);
    assert_eq!(stranger.acknowledge(&[]), ErrorCode::ShareSessionNotFound);
    assert_eq!(stranger.fetch(|_| {}).error_code, ErrorCode::ShareSessionNotFound.code());

    let mut member = fixture.member("a");
    assert_eq!(member.acknowledge(&[]), ErrorCode::None);
    assert_eq!(member.fetch(|_| {}).error_code, 0);
    member.epoch -= 1;
    assert_eq!(member.fetch(|_| {}).error_code, ErrorCode::InvalidShareSessionEpoch.code());
}

#[test]
fn s09_closing_applies_acknowledgements_and_releases_the_rest() {
    let fixture = Fixture::new(1);
    let (mut first, mut second) = (fixture.member("a"), fixture.member("b"));
    fixture.produce(0, &[4]);
    assert_eq!(acquired(&first.fetch(|_| {})), "0:0-3x1");
    first.epoch = -1;
    assert_eq!(first.acknowledge(&[(0, 1, &[ACCEPT])]), ErrorCode::None);
    assert_eq!(acquired(&second.fetch(|_| {})), "0:2-3x2");

    second.epoch = -1;
    fixture.produce(0, &[1]);
    assert_eq!(second.fetch(|_| {}).responses, [], "a final fetch acquires nothing");
    assert_eq!(fixture.broker.core.share_fetches.stats().sessions, 0);
}

#[test]
fn s09_a_replaced_session_keeps_its_records_and_a_closed_connection_releases_them() {
    let fixture = Fixture::new(1);
    let (mut old, mut other) = (fixture.member("a"), fixture.member("b"));
    fixture.produce(0, &[3]);
    assert_eq!(acquired(&old.fetch(|_| {})), "0:0-2x1");
    let new = fixture.member("a");
    other.poll(|_| {});
    old.disconnect();
    fixture.settle();
    assert!(other.is_waiting());
    new.disconnect();
    fixture.settle();
    assert_eq!(acquired(&other.response()), "0:0-2x2");
    let stats = fixture.broker.core.share_fetches.stats();
    assert_eq!((stats.sessions, stats.partitions, stats.evictions), (1, 1, 1));
}

#[test]
fn s09_a_request_that_outlived_its_connection_leaves_no_session() {
    let fixture = Fixture::new(1);
    let mut late = fixture.connect("a");
    late.disconnect();
    late.poll(|request| request.topics = vec![listing(fixture.topic, &[0])]);
    assert_eq!(acquired(&late.response()), "");
    assert_eq!(fixture.broker.core.share_fetches.stats().sessions, 0);
}

#[test]
fn s09_the_session_limit_is_reported_after_the_maximum_wait() {
    let broker = TestBroker::with_configs(&[("group.share.max.share.sessions", "1")]);
    let fixture = Fixture::on(broker, 1);
    let _holder = fixture.member("a");
    let (mut patient, mut leaving) = (fixture.connect("b"), fixture.connect("c"));
    patient.poll(|_| {});
    leaving.poll(|_| {});
    leaving.disconnect();
    assert!(patient.is_waiting() && !leaving.is_waiting());
    fixture.advance(LONG_WAIT_MS);
    assert_eq!(patient.response().error_code, ErrorCode::ShareSessionLimitReached.code());
    assert_eq!(fixture.broker.core.replicas.sessions().session_count(), 0);
}

#[test]
fn turning_share_groups_off_drops_the_sessions() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    member.poll(|_| {});
    fixture.broker.apply(&[share_version(0)]);
    assert_eq!(acquired(&member.response()), "");
    assert_eq!(member.fetch(|_| {}).error_code, ErrorCode::UnsupportedVersion.code());
    fixture.broker.apply(&[share_version(1)]);
    assert_eq!(member.fetch(|_| {}).error_code, ErrorCode::ShareSessionNotFound.code());
}

#[test]
fn s09_unknown_partitions_stay_in_the_session_until_they_are_forgotten() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    let topics = vec![listing(fixture.topic, &[7]), listing(topic_id(2), &[0])];
    let unknown = [(7, ErrorCode::UnknownTopicOrPartition), (0, ErrorCode::UnknownTopicId)];
    assert_eq!(errors(&member.fetch(|request| request.topics = topics)), unknown);
    assert_eq!(errors(&member.fetch(|_| {})), unknown);

    fixture.broker.add_topic("later", 2, &[(1, &[1])]);
    let forgotten =
        ForgottenTopic { topic_id: fixture.topic, partitions: vec![0, 7], ..Default::default() };
    member.fetch(|request| request.forgotten_topics_data = vec![forgotten]);
    fixture.settle();
    fixture.produce(0, &[1]);
    assert_eq!(errors(&member.fetch(|_| {})), [(0, ErrorCode::None)], "the recovered partition");
    assert_eq!(errors(&member.fetch(|_| {})), []);
}

#[test]
fn malformed_acknowledgements_change_nothing() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[6]);
    member.fetch(|_| {});
    let malformed: [&[(i64, i64, &[i8])]; 9] = [
        &[(2, 1, &[ACCEPT])],
        &[(3, 4, &[ACCEPT]), (0, 1, &[ACCEPT])],
        &[(0, 3, &[ACCEPT]), (2, 4, &[ACCEPT])],
        &[(0, 1, &[])],
        &[(0, 2, &[ACCEPT, ACCEPT])],
        &[(0, 1, &[ACCEPT, 5])],
        &[(0, 1, &[-1])],
        &[(0, 1, &[RENEW])],
        &[(i64::MIN, i64::MAX, &[ACCEPT, ACCEPT])],
    ];
    for batches in malformed {
        assert_eq!(member.acknowledge(batches), ErrorCode::InvalidRequest, "{batches:?}");
    }
    assert_eq!(member.acknowledge(&[(0, 5, &[ACCEPT])]), ErrorCode::None);
}

#[test]
fn every_entry_of_a_repeated_partition_is_applied() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[4]);
    member.fetch(|_| {});
    let mut request = member.acknowledgement(&[(0, 1, &[RELEASE])]);
    request.topics.extend(member.acknowledgement(&[(2, 3, &[RELEASE])]).topics);
    member.epoch -= 1;
    assert_eq!(member.complete(request), ErrorCode::None);
    let response = member.fetch(|_| {});
    let ranges = &response.responses[0].partitions[0].acquired_records;
    assert_eq!((ranges[0].first_offset, ranges[ranges.len() - 1].last_offset), (0, 3));
}

#[test]
fn a_renewal_extends_the_lock_and_acquires_nothing() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[2]);
    member.fetch(|_| {});
    fixture.produce(0, &[1]);
    fixture.advance(20_000);
    let response = member.fetch(|request| {
        (request.is_renew_ack, request.max_bytes, request.min_bytes) = (true, 0, 0);
        (request.max_records, request.topics) = (0, vec![piggybacked(fixture.topic, 0, 1, RENEW)]);
    });
    assert_eq!(acquired(&response), "");
    assert_eq!(response.responses[0].partitions[0].acknowledge_error_code, 0);
    fixture.advance(20_000);
    assert_eq!(member.acknowledge(&[(0, 1, &[ACCEPT])]), ErrorCode::None);
}

#[test]
fn a_revoked_acl_stops_fetches_and_acknowledgements_of_an_open_session() {
    let broker = TestBroker::with_configs(&[("authorizer.class.name", STANDARD_AUTHORIZER)]);
    let allow = |operation, kind, name| Acl::allow("User:ANONYMOUS", operation, kind, name);
    let read = allow(Operation::Read, ResourceType::Topic, "t");
    let write = allow(Operation::Write, ResourceType::Topic, "t");
    for acl in [&read, &write, &allow(Operation::Read, ResourceType::Group, "g")] {
        broker.apply(&[AccessControlEntry::adding(acl).into()]);
    }
    let fixture = Fixture::on(broker, 1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[1]);
    assert_eq!(acquired(&member.fetch(|_| {})), "0:0-0x1");
    fixture.produce(0, &[1]);
    fixture.broker.apply(&[AccessControlEntry::removing(&read).into()]);
    let denied = ErrorCode::TopicAuthorizationFailed;
    let response = member.fetch(|_| {});
    assert_eq!((errors(&response), acquired(&response)), (vec![(0, denied)], String::new()));
    assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT])]), denied);
}
