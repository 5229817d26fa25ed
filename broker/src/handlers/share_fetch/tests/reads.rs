//! Which records a share fetch acquires, and which bytes it sends (F09).

use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{DeleteRecordsRequest, WriteTxnMarkersRequest};
use protocol::records::BatchBuilder;
use protocol::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition};

use super::*;
use crate::core::partition::Partition;
use crate::core::replica_manager::tests::tiering::{Tiered, advance};

impl Fixture {
    fn log(&self) -> Arc<Partition> {
        self.broker.core.replicas.partition(&TopicPartition::new("t", 0), self.topic).unwrap()
    }

    fn produce_in_transaction(&self, producer: i64, base_sequence: i32) {
        let stamp =
            ProducerStamp { id: ProducerId(producer), epoch: ProducerEpoch(0), base_sequence };
        let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
        builder.append(NOW_MS, None, Some(b"v"), []).unwrap();
        let mut request = produce(1, "t", &[(0, builder.build().unwrap())]);
        request.transactional_id = Some("x".into());
        assert_eq!(self.broker.call(9, request).responses[0].partition_responses[0].error_code, 0);
    }

    fn end_transaction(&self, producer_id: i64, transaction_result: bool) {
        let (name, partition_indexes) = ("t".into(), vec![0]);
        let topics = vec![WritableTxnMarkerTopic { name, partition_indexes, ..Default::default() }];
        let markers = vec![WritableTxnMarker {
            producer_id,
            transaction_result,
            topics,
            ..Default::default()
        }];
        self.broker.call(1, WriteTxnMarkersRequest { markers, ..Default::default() });
    }
}

#[test]
fn f09_the_region_has_only_the_batches_with_acquired_records() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[3, 3, 3, 3]);
    let response = member.fetch(|request| request.max_records = 4);
    assert_eq!((acquired(&response), batches(&response)), ("0:0-5x1".into(), vec![0, 3]));
    let response =
        member.fetch(|request| (request.max_records, request.share_acquire_mode) = (1, 1));
    assert_eq!((acquired(&response), batches(&response)), ("0:6-6x1".into(), vec![6]));
    assert_eq!(member.acknowledge(&[(4, 4, &[RELEASE])]), ErrorCode::None);
    let response = member.fetch(|request| request.max_records = 1);
    assert_eq!((acquired(&response), batches(&response)), ("0:4-4x2".into(), vec![3]));
}

#[test]
fn records_in_the_remote_tier_are_acquired_as_the_isolation_level_allows() {
    assert_eq!(acquired_from_the_tier("read_committed"), "0:1-2x1");
    assert_eq!(acquired_from_the_tier("read_uncommitted"), "0:0-2x1");
}

#[test]
fn a_start_by_duration_is_looked_up_in_the_remote_tier() {
    let tiered = Tiered::empty();
    let fixture = Fixture::on(tiered.broker, 1);
    fixture.configure("share.auto.offset.reset", "by_duration:PT1M");
    fixture.broker.set_config(2, "t", "remote.storage.enable", "true");
    fixture.broker.set_config(2, "t", "local.retention.ms", "1");
    for age_ms in [90_000, 50_000, 10_000] {
        let batch = crate::handlers::testing::batch(&[NOW_MS - age_ms], ProducerStamp::NONE);
        fixture.broker.call(9, produce(1, "t", &[(0, batch)]));
    }
    advance(&fixture.broker, 1_000);
    assert_eq!(fixture.log().lock().log.local_log_start_offset(), Offset(3));
    let mut member = fixture.connect("a");
    member.poll(|request| request.topics = vec![listing(fixture.topic, &[0])]);
    fixture.broker.core.on_tick();
    let (_, call) = fixture.broker.peer_calls().remove(0);
    let mut state: ReadShareGroupStateResponse =
        coordinator_response(&call.request).try_into().unwrap();
    state.results[0].partitions[0].start_offset = -1;
    call.respond(state);
    while member.is_waiting() {
        advance(&fixture.broker, 1);
        fixture.settle();
    }
    assert_eq!(acquired(&member.response()), "0:1-2x1");
}

/// Tiers an aborted record and two plain ones, and returns what a member acquires.
fn acquired_from_the_tier(isolation_level: &str) -> String {
    let tiered = Tiered::empty();
    let fixture = Fixture::on(tiered.broker, 1);
    fixture.configure("share.isolation.level", isolation_level);
    let mut member = fixture.member("a");
    let set = |key, value| fixture.broker.set_config(2, "t", key, value);
    set("remote.storage.enable", "true");
    set("local.retention.bytes", "0");
    let log = fixture.log();
    let mut replica = log.lock();
    let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: 0 };
    let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
    builder.append(NOW_MS, None, Some(b"v"), []).unwrap();
    let (options, now) =
        (storage::LeaderAppendOptions::CLIENT, fixture.broker.core.host.clock.now());
    replica.log.append_as_leader(&builder.build().unwrap(), LeaderEpoch(5), options, now).unwrap();
    drop(replica);
    fixture.produce(0, &[2]);
    log.lock().log.roll(now).unwrap();
    fixture.end_transaction(7, false);
    advance(&fixture.broker, 1_000);
    assert_eq!(log.lock().log.local_log_start_offset(), Offset(4));
    member.poll(|_| {});
    assert!(member.is_waiting());
    advance(&fixture.broker, 0);
    acquired(&member.response())
}

#[test]
fn f01_only_the_first_batch_may_exceed_max_bytes_and_no_batch_is_partial() {
    let fixture = Fixture::new(2);
    let mut member = fixture.member("a");
    fixture.produce(0, &[1, 1, 1]);
    fixture.produce(1, &[1]);
    let size = batch(&[NOW_MS], ProducerStamp::NONE).len() as i32;
    assert_eq!(acquired(&member.fetch(|request| request.max_bytes = 0)), "");
    assert_eq!(acquired(&member.fetch(|request| request.max_records = -1)), "");
    assert_eq!(acquired(&member.fetch(|request| request.max_bytes = 1)), "0:0-0x1");
    let response = member.fetch(|request| request.max_bytes = 3 * size - 1);
    assert_eq!((acquired(&response), batches(&response)), ("0:1-1x1 1:0-0x1".into(), vec![1]));
}

#[test]
fn s05_a_backlog_does_not_starve_the_other_partitions() {
    let fixture = Fixture::new(2);
    let mut member = fixture.member("a");
    fixture.produce(0, &[1; 3]);
    fixture.produce(1, &[1; 3]);
    for expected in ["0:0-0x1", "1:0-0x1", "0:1-1x1", "1:1-1x1"] {
        assert_eq!(acquired(&member.fetch(|request| request.max_records = 1)), expected);
        // An order that depended on the epoch would now repeat.
        assert_eq!(member.acknowledge(&[]), ErrorCode::None);
    }
}

#[test]
fn f09_read_committed_stops_at_an_open_transaction_and_skips_aborted_ones() {
    let fixture = Fixture::on(TestBroker::unverified(), 1);
    fixture.configure("share.isolation.level", "read_committed");
    let mut member = fixture.member("a");
    member.poll(|_| {});
    fixture.produce_in_transaction(7, 0);
    fixture.produce_in_transaction(8, 0);
    fixture.produce_in_transaction(7, 1);
    fixture.end_transaction(8, true);
    assert!(member.is_waiting());
    fixture.end_transaction(7, false);
    let response = member.response();
    // Offsets 3 and 4 are the markers.
    assert_eq!(acquired(&response), "0:1-1x1 0:3-4x1");
    assert_eq!(batches(&response), [1, 2, 3, 4]);

    fixture.produce_in_transaction(7, 2);
    fixture.end_transaction(7, true);
    assert_eq!(acquired(&member.fetch(|_| {})), "0:5-6x1", "the producer's next transaction");
}

#[test]
fn f09_a_read_that_finds_only_aborted_records_continues() {
    let fixture = Fixture::on(TestBroker::unverified(), 1);
    fixture.configure("share.isolation.level", "read_committed");
    let mut member = fixture.member("a");
    (0..3).for_each(|sequence| fixture.produce_in_transaction(7, sequence));
    fixture.end_transaction(7, false);
    assert_eq!(acquired(&member.fetch(|request| request.max_bytes = 1)), "0:3-3x1");
}

#[test]
fn f09_a_fetch_offset_below_the_log_start_moves_to_it() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[2, 2]);
    let partitions = vec![DeleteRecordsPartition { offset: 2, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    fixture.broker.call(2, DeleteRecordsRequest { topics, ..Default::default() });
    let response = member.fetch(|_| {});
    assert_eq!((acquired(&response), batches(&response)), ("0:2-3x1".into(), vec![2]));
}

#[test]
fn f09_reads_continue_across_a_gap_and_a_segment_end() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[2]);
    let (log, now) = (fixture.log(), fixture.broker.core.host.clock.now());
    assert!(log.lock().log.roll(now).unwrap());
    // What the cleaner leaves of offsets 2 to 10.
    let mut builder = BatchBuilder::new(Offset(10)).leader_epoch(LeaderEpoch(5));
    builder.append(NOW_MS, None, Some(b"v"), []).unwrap();
    log.lock().log.append_as_follower(&builder.build().unwrap(), LeaderEpoch(5), now).unwrap();
    fixture.produce(0, &[1]);

    member.poll(|request| request.min_bytes = 1000);
    assert_eq!(acquired(&member.response()), "0:0-1x1", "an older segment ends the wait");
    let response = member.fetch(|_| {});
    assert_eq!((acquired(&response), batches(&response)), ("0:10-11x1".into(), vec![10, 11]));
}

/// A checkpoint from before a truncation can leave the high watermark there.
#[test]
fn f09_a_high_watermark_inside_a_batch_is_not_a_gap() {
    let mut fixture = Fixture::new(0);
    fixture.topic = fixture.broker.add_topic("replicated", 2, &[(1, &[1, 2])]);
    fixture.partitions = 1;
    let mut member = fixture.member("a");
    let records = batch(&[NOW_MS; 3], ProducerStamp::NONE);
    fixture.broker.call(9, produce(1, "replicated", &[(0, records)]));
    for (fetch_offset, expected) in [(2, ""), (3, "0:0-2x1")] {
        let partitions = vec![FetchPartition { fetch_offset, ..Default::default() }];
        let topic = FetchTopic { topic: "replicated".into(), partitions, ..Default::default() };
        let topics = vec![topic];
        fixture.broker.call(12, FetchRequest { replica_id: 2, topics, ..Default::default() });
        assert_eq!(acquired(&member.fetch(|_| {})), expected);
    }
}

#[test]
fn f09_a_corrupt_base_offset_is_not_a_gap() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[1, 1, 1]);
    let path = fixture.log().lock().log.dir().join("00000000000000000000.log");
    let intact = std::fs::read(&path).unwrap();
    let mut corrupt = intact.clone();
    // The CRC does not cover the base offset, which is the first field of the second batch.
    corrupt[intact.len() / 3 + 3] ^= 1;
    std::fs::write(&path, corrupt).unwrap();
    assert_eq!(acquired(&member.fetch(|_| {})), "0:0-0x1");
    assert_eq!(errors(&member.fetch(|_| {})), [(0, ErrorCode::CorruptMessage)]);
    std::fs::write(&path, intact).unwrap();
    assert_eq!(acquired(&member.fetch(|_| {})), "0:1-2x1");
}

#[test]
fn f08_a_region_survives_the_truncation_of_its_log() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[2, 2]);
    member.fetch(|request| request.max_records = 1);
    let response = member.fetch(|_| {});
    let now = fixture.broker.core.host.clock.now();
    fixture.log().lock().log.truncate_to(Offset(2), now).unwrap();
    assert_eq!(batches(&response), [2]);
}
