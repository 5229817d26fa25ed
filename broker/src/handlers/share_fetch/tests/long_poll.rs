//! What a share fetch waits for, and what happens when several members wait (F09).

use controller::records::RemoveTopic;

use super::*;

#[test]
fn f09_a_first_fetch_waits_for_the_share_partition_to_load() {
    let fixture = Fixture::new(1);
    fixture.produce(0, &[2]);
    let mut member = fixture.connect("a");
    member.poll(|request| request.topics = vec![listing(fixture.topic, &[0])]);
    assert!(member.is_waiting());
    fixture.settle();
    assert_eq!(acquired(&member.response()), "0:0-1x1");
}

#[test]
fn f09_waiting_members_take_turns_and_register_one_callback() {
    let fixture = Fixture::new(1);
    let mut members = ["a", "b", "c"].map(|name| fixture.member(name));
    members.iter_mut().for_each(|member| member.poll(|_| {}));
    for offset in 0..7 {
        fixture.produce(0, &[1]);
        let turn = offset % 3;
        assert_eq!(acquired(&members[turn].response()), format!("0:{offset}-{offset}x1"));
        members[turn].poll(|_| {});
        for member in &members {
            assert!(member.is_waiting());
            assert_eq!(member.connection.state.lock().callbacks.len(), 1);
        }
    }
    assert_eq!(fixture.broker.core.share_fetches.stats().delayed, 3);
    fixture.advance(LONG_WAIT_MS);
    let stats = fixture.broker.core.share_fetches.stats();
    assert_eq!((stats.delayed, stats.expired), (0, 3));
}

#[test]
fn f09_min_bytes_counts_all_partitions_and_the_deadline_takes_what_there_is() {
    let fixture = Fixture::new(2);
    let (mut member, mut other) = (fixture.member("a"), fixture.member("b"));
    let two_batches = 2 * batch(&[NOW_MS], ProducerStamp::NONE).len() as i32;
    member.poll(|request| request.min_bytes = two_batches);
    fixture.produce(0, &[1]);
    assert!(member.is_waiting());
    assert_eq!(acquired(&other.fetch(|_| {})), "0:0-0x1", "a waiting fetch holds nothing");
    fixture.produce(1, &[1]);
    assert!(member.is_waiting());
    fixture.produce(0, &[1]);
    assert_eq!(acquired(&member.response()), "0:1-1x1 1:0-0x1");

    member.poll(|request| request.min_bytes = two_batches);
    fixture.produce(1, &[1]);
    fixture.advance(LONG_WAIT_MS);
    assert_eq!(acquired(&member.response()), "1:1-1x1");
}

#[test]
fn f09_released_and_expired_records_end_a_wait() {
    let fixture = Fixture::new(1);
    let (mut first, mut second) = (fixture.member("a"), fixture.member("b"));
    fixture.produce(0, &[2]);
    first.fetch(|_| {});
    second.poll(|_| {});
    assert_eq!(first.acknowledge(&[(0, 1, &[RELEASE])]), ErrorCode::None);
    assert_eq!(acquired(&second.response()), "0:0-1x2");

    first.poll(|request| request.max_wait_ms = 60_000);
    fixture.advance(29_999);
    assert!(first.is_waiting());
    fixture.advance(1);
    assert_eq!(acquired(&first.response()), "0:0-1x3");
}

#[test]
fn f09_a_freed_lock_ends_a_wait() {
    let fixture = Fixture::new(1);
    fixture.configure("share.partition.max.record.locks", "100");
    let (mut first, mut second) = (fixture.member("a"), fixture.member("b"));
    fixture.produce(0, &[100, 1]);
    assert_eq!(acquired(&first.fetch(|_| {})), "0:0-99x1");
    second.poll(|_| {});
    fixture.produce(0, &[1]);
    assert!(second.is_waiting());
    assert_eq!(first.acknowledge(&[(0, 99, &[ACCEPT])]), ErrorCode::None);
    assert_eq!(acquired(&second.response()), "0:100-101x1");
}

#[test]
fn a_response_waits_for_both_its_acknowledgements_and_its_fetch() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[1]);
    member.fetch(|_| {});
    fixture.produce(0, &[1]);
    member.poll(|request| request.topics = vec![piggybacked(fixture.topic, 0, 0, ACCEPT)]);
    assert!(member.is_waiting(), "for the state write");
    fixture.settle();
    assert_eq!(acquired(&member.response()), "0:1-1x1");

    member.poll(|request| request.topics = vec![piggybacked(fixture.topic, 1, 9, ACCEPT)]);
    fixture.settle();
    assert!(member.is_waiting(), "for records");
    fixture.produce(0, &[1]);
    let response = member.response();
    assert_eq!(acquired(&response), "0:2-2x1");
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.acknowledge_error_code), (0, 42));
}

#[test]
fn f09_a_fetch_whose_client_has_gone_acquires_nothing() {
    let fixture = Fixture::new(1);
    let (mut leaving, mut staying) = (fixture.member("a"), fixture.member("b"));
    leaving.poll(|request| request.min_bytes = 1000);
    fixture.produce(0, &[1]);
    leaving.disconnect();
    assert_eq!(acquired(&leaving.response()), "");
    assert_eq!(acquired(&staying.fetch(|_| {})), "0:0-0x1");
}

#[test]
fn f09_a_superseded_fetch_acquires_nothing() {
    let fixture = Fixture::new(1);
    let mut old = fixture.member("a");
    old.poll(|_| {});
    let mut new = Member { epoch: old.epoch, ..fixture.connect("a") };
    new.poll(|_| {});
    fixture.produce(0, &[1]);
    assert_eq!(old.response().error_code, ErrorCode::InvalidShareSessionEpoch.code());
    assert_eq!(acquired(&new.response()), "0:0-0x1");
}

#[test]
fn f09_a_leader_change_ends_a_wait_and_reports_the_new_leader() {
    let mut fixture = Fixture::new(1);
    fixture.topic = fixture.broker.add_topic("moving", 2, &[(1, &[1, 2])]);
    let mut member = fixture.member("a");
    member.poll(|_| {});
    fixture.broker.elect(fixture.topic, 0, 2);
    let waited = member.response();
    member.poll(|_| {});
    for response in [waited, member.response()] {
        assert_eq!(errors(&response), [(0, ErrorCode::NotLeaderOrFollower)]);
        let leader = &response.responses[0].partitions[0].current_leader;
        assert_eq!((leader.leader_id, leader.leader_epoch), (2, 6));
        let [endpoint] = &response.node_endpoints[..] else { panic!("{response:?}") };
        assert_eq!((&*endpoint.host, endpoint.rack.as_deref()), ("host2", Some("b")));
    }
}

#[test]
fn f09_only_committed_records_end_a_wait() {
    let fixture = Fixture::new(0);
    let topic = fixture.broker.add_topic("replicated", 2, &[(1, &[1, 2])]);
    let mut member = fixture.connect("a");
    member.poll(|request| request.topics = vec![listing(topic, &[0])]);
    fixture.settle();
    let records = batch(&[NOW_MS], ProducerStamp::NONE);
    fixture.broker.call(9, produce(1, "replicated", &[(0, records)]));
    assert!(member.is_waiting());

    use protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
    let partitions = vec![FetchPartition { fetch_offset: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "replicated".into(), partitions, ..Default::default() }];
    fixture.broker.call(12, FetchRequest { replica_id: 2, topics, ..Default::default() });
    assert_eq!(acquired(&member.response()), "0:0-0x1");
}

#[test]
fn f09_a_deletion_ends_a_wait_but_a_partition_that_was_unknown_on_arrival_does_not() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    member.poll(|request| request.topics = vec![listing(fixture.topic, &[7])]);
    assert!(member.is_waiting());
    fixture.broker.apply(&[RemoveTopic { topic_id: Some(fixture.topic.into()) }.into()]);
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(errors(&member.response()), [(0, unknown), (7, unknown)]);
}

#[test]
fn a_killed_broker_is_freed_with_its_waiting_fetches() {
    let fixture = Fixture::new(1);
    fixture.member("a").poll(|_| {});
    let (core, fetches) = (&fixture.broker.core, &fixture.broker.core.share_fetches);
    core.drop_pending_requests();
    assert_eq!((Arc::strong_count(core), Arc::strong_count(fetches)), (1, 1));
}
