//! A share partition whose log is deleted from, compacted, truncated or removed (W01, W05).

use controller::records::RemoveTopic;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{DeleteRecordsRequest, WriteTxnMarkersRequest};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use replication::trace::Why;

use super::{ACCEPT, Fixture, GAP, RELEASE, TOPIC_RESOURCE, acknowledged, fetched};
use crate::handlers::testing::{NOW_MS, batch, keyed_batch, produce};

const HOUR_MS: u64 = 3_600_000;

impl Fixture {
    fn roll(&self) {
        let now = self.leader.core.host.clock.now();
        assert!(self.with_replica(|replica| replica.log.roll(now)).unwrap());
    }

    /// An election after which the log ends at `end`.
    fn elect_unclean(&self, end: i64) {
        let now = self.leader.core.host.clock.now();
        self.change_leader(|replica| {
            replica.log.truncate_to(Offset(end), now).unwrap();
            let effects = replica.state.on_truncated(&replica.facts(), Why::CommonEpochEnd);
            drop(replica.apply_effects(effects).unwrap());
        });
    }
}

#[test]
fn w01_delete_records_passes_acquired_and_released_records() {
    let mut fixture = Fixture::new(0);
    fixture.produce(6);
    assert_eq!(fixture.fetch("a"), "0-5x1");
    fixture.acknowledge("a", 2, 5, RELEASE);
    let partitions = vec![DeleteRecordsPartition { offset: 4, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    fixture.leader.call(2, DeleteRecordsRequest { topics, ..Default::default() });
    assert_eq!(fixture.fetch("b"), "4-5x2");
    assert_eq!((fixture.start_offset(), fixture.stored_progress()), (Some(4), 4));
    fixture.acknowledge("a", 0, 1, ACCEPT);
}

#[test]
fn w01_retention_moves_a_stored_start_offset() {
    let mut fixture = Fixture::new(0);
    fixture.leader.set_config(TOPIC_RESOURCE, "t", "retention.ms", "1000");
    fixture.append(batch(&[NOW_MS - 5000; 3], ProducerStamp::NONE));
    fixture.roll();
    fixture.leader.clock.advance(HOUR_MS);
    fixture.leader.core.replicas.on_maintenance_tick();
    assert_eq!(fixture.fetch("a"), "");
    assert_eq!((fixture.start_offset(), fixture.stored_progress()), (Some(3), 3));
    fixture.produce(1);
    assert_eq!(fixture.fetch("a"), "3-3x1");
}

#[test]
fn w01_compaction_removes_released_records() {
    let mut fixture = Fixture::new(0);
    fixture.leader.set_config(TOPIC_RESOURCE, "t", "cleanup.policy", "compact");
    for key in [b"x", b"y", b"x", b"x"] {
        fixture.append(keyed_batch(&[(key, Some(b"value"))]));
    }
    assert_eq!(fixture.fetch("a"), "0-3x1");
    fixture.acknowledge("a", 0, 3, RELEASE);
    fixture.roll();
    fixture.leader.clock.advance(60_000);
    let (core, now) = (&fixture.leader.core, fixture.leader.core.host.clock.now().monotonic);
    core.replicas.on_maintenance_tick();
    while core.replicas.on_cleaner_tick() <= now {}
    assert_eq!(fixture.fetch("a"), "1-1x2 3-3x2");
    fixture.acknowledge("a", 1, 1, ACCEPT);
    assert_eq!(fixture.start_offset(), Some(3));
    fixture.acknowledge("a", 3, 3, ACCEPT);
    assert_eq!(fixture.stored_progress(), 4);
}

#[test]
fn w01_aborted_records_are_finished_for_good_without_being_delivered() {
    let mut fixture = Fixture::new(0);
    fixture.configure("share.isolation.level", "read_committed");
    fixture.produce(1);
    let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: 0 };
    let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
    builder.append(NOW_MS, None, Some(b"aborted"), []).unwrap();
    let mut request = produce(1, "t", &[(0, builder.build().unwrap())]);
    request.transactional_id = Some("x".into());
    fixture.leader.call(9, request);
    assert_eq!(fixture.fetch("a"), "0-0x1");

    let topic = WritableTxnMarkerTopic {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let abort = WritableTxnMarker { producer_id: 7, topics: vec![topic], ..Default::default() };
    fixture.leader.call(1, WriteTxnMarkersRequest { markers: vec![abort], ..Default::default() });
    // As in Kafka, the marker is acquired, and the client reports it as a gap.
    assert_eq!(fixture.fetch("a"), "2-2x1");
    fixture.acknowledge("a", 2, 2, GAP);
    assert_eq!(fixture.stored_progress(), 2);

    fixture.configure("share.isolation.level", "read_uncommitted");
    fixture.change_leader(|_| {});
    assert_eq!(fixture.fetch("a"), "0-0x1");
}

#[test]
fn w05_records_that_reuse_truncated_offsets_are_delivered() {
    // The truncation point is below the start offset, or among the in-flight records.
    for (end, expected) in [(1, "1-9x1"), (5, "3-3x1 5-9x1")] {
        let mut fixture = Fixture::new(0);
        (0..8).for_each(|_| fixture.produce(1));
        assert_eq!(fixture.fetch("a"), "0-7x1");
        fixture.acknowledge("a", 0, 2, ACCEPT);
        fixture.acknowledge("a", 4, 7, ACCEPT);
        fixture.elect_unclean(end);
        // Neither a longer log nor a further election hides the truncation.
        fixture.produce(10 - end as usize);
        fixture.change_leader(|_| {});
        assert_eq!(fixture.fetch("a"), expected);
        assert_eq!(fixture.stored_progress(), if end == 1 { 1 } else { 4 });
        fixture.acknowledge("a", 5, 9, ACCEPT);
        fixture.change_leader(|_| {});
        assert_eq!(fixture.fetch("a"), if end == 1 { "1-4x1" } else { "3-3x1" });
    }
}

#[test]
fn w05_offsets_altered_after_an_election_are_kept() {
    let mut fixture = Fixture::new(0);
    fixture.produce(1);
    assert_eq!(fixture.fetch("a"), "0-0x1");
    fixture.change_leader(|_| {});
    fixture.produce(3);
    fixture.initialize(2, 3);
    assert_eq!(fixture.fetch("b"), "3-3x1");
}

#[test]
fn topic_deletion_ends_waiting_requests_and_drops_the_share_partition() {
    let mut fixture = Fixture::new(0);
    fixture.produce(2);
    assert_eq!(fixture.fetch("a"), "0-1x1");
    assert_eq!(fixture.fetch("b"), "");
    let waiting = fixture.send_fetch("b");
    let sent = fixture.send_acknowledgement("a", 0, 0, ACCEPT);
    let queued = fixture.send_acknowledgement("a", 1, 1, ACCEPT);
    fixture.leader.apply(&[RemoveTopic { topic_id: Some(fixture.topic.into()) }.into()]);
    assert_eq!(fixture.start_offset(), None);
    assert_eq!(fetched(&waiting), "UnknownTopicOrPartition");
    assert_eq!(acknowledged(&queued), ErrorCode::UnknownTopicOrPartition);
    fixture.settle();
    assert_eq!(acknowledged(&sent), ErrorCode::None);
    assert_eq!(fixture.fetch("c"), "UnknownTopicId");
}
