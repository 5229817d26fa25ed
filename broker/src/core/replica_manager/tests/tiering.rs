//! Tiered storage on one broker: what requests see, and what the tasks leave in the tier.

use std::path::PathBuf;
use std::time::Duration;

use controller::internal::RemoteWriters;
use controller::records::RemoveTopic;
use fetcher::{LeaderData, ReplicaAccess};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{DeleteRecordsRequest, FetchRequest, ListOffsetsRequest};
use protocol::records::{BatchViews, ProducerStamp};
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition, TopicPartition, Uuid};
use replication::internal::{CopySource, LocalLogStart};

use crate::handlers::testing::{Inbox, NOW_MS, TestBroker, batch, produce, response_of};
use crate::internal::{RemoteStorageFault, set_remote_storage_fault};

const INTERVAL_MS: u64 = 1_000;

/// Broker 1, which leads the tiered topic `t` and the ordinary topic `local` alone.
pub(crate) struct Tiered {
    pub(crate) broker: TestBroker,
    tier: tempfile::TempDir,
}

impl Tiered {
    /// The broker, before it has topics.
    pub(crate) fn empty() -> Self {
        let tier = tempfile::tempdir().unwrap();
        let broker = TestBroker::with_configs(&[
            ("remote.log.storage.system.enable", "true"),
            ("rsm.config.dir", tier.path().to_str().unwrap()),
            ("remote.log.manager.task.interval.ms", "1000"),
        ]);
        Self { broker, tier }
    }

    /// With the offsets 0 to 5 only in the tier, in three segments. Their timestamps are 10 to 15.
    fn new() -> (Self, Uuid) {
        let this = Self::empty();
        let topic = this.broker.add_topic("t", 1, &[(1, &[1])]);
        this.broker.add_topic("local", 2, &[(1, &[1])]);
        this.set(&[("remote.storage.enable", "true"), ("retention.ms", "-1")]);
        this.set(&[("local.retention.ms", "1")]);
        for first in [10, 12, 14] {
            this.produce("t", &[first, first + 1]);
            this.advance(INTERVAL_MS);
        }
        assert_eq!(this.starts(), (0, 6));
        (this, topic)
    }

    fn set(&self, configs: &[(&str, &str)]) {
        configs.iter().for_each(|(key, value)| self.broker.set_config(2, "t", key, value));
    }

    fn produce(&self, topic: &str, timestamps: &[i64]) {
        let request = produce(1, topic, &[(0, batch(timestamps, ProducerStamp::NONE))]);
        assert_eq!(self.broker.call(9, request).responses[0].partition_responses[0].error_code, 0);
    }

    fn advance(&self, by_ms: u64) {
        advance(&self.broker, by_ms);
    }

    fn fault(&self, latency_ms: u64, is_unavailable: bool) {
        let fault =
            RemoteStorageFault { latency: Duration::from_millis(latency_ms), is_unavailable };
        set_remote_storage_fault(&self.broker.core, fault);
    }

    /// The log start offset and the local one.
    fn starts(&self) -> (i64, i64) {
        let found = self.broker.core.replicas.partition(&TopicPartition::new("t", 0), Uuid::ZERO);
        let found = found.unwrap();
        let log = &found.lock().log;
        (log.log_start_offset().get(), log.local_log_start_offset().get())
    }

    fn fetch(&self, from: &[(&str, i64)]) -> Inbox {
        let topics = from.iter().map(|&(topic, fetch_offset)| FetchTopic {
            topic: topic.into(),
            partitions: vec![FetchPartition {
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }],
            ..Default::default()
        });
        self.broker.send(12, FetchRequest { topics: topics.collect(), ..Default::default() })
    }

    fn list(&self, timestamp: i64) -> Inbox {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
        self.broker.send(11, ListOffsetsRequest { replica_id: -1, topics, ..Default::default() })
    }

    fn partition_dir(&self) -> Option<PathBuf> {
        let mut entries = std::fs::read_dir(self.tier.path()).unwrap().flatten();
        Some(entries.find(|entry| entry.path().is_dir())?.path().join("0"))
    }

    fn segment_dir(&self, base: i64) -> PathBuf {
        let mut entries = std::fs::read_dir(self.partition_dir().unwrap()).unwrap().flatten();
        let prefix = format!("{base:020}");
        entries
            .find(|entry| entry.file_name().to_str().unwrap().starts_with(&prefix))
            .unwrap()
            .path()
    }

    fn stall(&self) -> Option<&'static str> {
        let core = &self.broker.core;
        let partition = core.replicas.partition(&TopicPartition::new("t", 0), Uuid::ZERO).unwrap();
        partition.remote().stall(core.host.clock.now().monotonic)
    }

    /// The remote segments, with their suffixes. First attempts lack their number and writer.
    fn segments(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.partition_dir().unwrap()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let names = names.filter(|name| !name.ends_with(".leader"));
        let writer = self.broker.core.replicas.remote.as_ref().unwrap().wanted_writer().unwrap();
        let names = names.map(|name| {
            name.replace(&format!("-1-{writer}"), "").replace(&format!("-1-{}", writer - 1), "")
        });
        let mut names: Vec<_> = names.map(|name| name.replace("0000000000000000000", "")).collect();
        names.sort();
        names
    }
}

/// Moves the clock, and ticks until the jobs that are due have run.
pub(crate) fn advance(broker: &TestBroker, by_ms: u64) {
    broker.clock.advance(by_ms);
    while broker.core.replicas.on_tick() <= broker.core.host.clock.now().monotonic {}
    // The controller records the writer id that a heartbeat would request.
    let wanted = broker.core.replicas.remote.as_ref().unwrap().wanted_writer();
    if let Some(id) =
        wanted.filter(|id| !RemoteWriters(&broker.core.metadata().image).contains(*id))
    {
        broker.set_config(4, "remote-writers", &(id >> 24).to_string(), &id.to_string());
        advance(broker, 0);
    }
}

/// The error and the batches' base offsets of each partition.
fn fetched(inbox: &Inbox) -> Vec<(ErrorCode, Vec<i64>)> {
    let topics = response_of::<FetchRequest>(inbox, 12).responses.into_iter();
    let partitions = topics.flat_map(|topic| topic.partitions).map(|data| {
        let bytes = data.records.unwrap_or_default().read().unwrap();
        let bases = BatchViews::new(&bytes).map(|view| view.unwrap().base_offset().get());
        (ErrorCode::from_code(data.error_code), bases.collect())
    });
    partitions.collect()
}

fn listed(inbox: &Inbox) -> (ErrorCode, i64) {
    let result = &response_of::<ListOffsetsRequest>(inbox, 11).topics[0].partitions[0];
    (ErrorCode::from_code(result.error_code), result.offset)
}

#[test]
fn a_request_never_reads_the_tier_itself_and_waits_only_for_the_remote_timeout() {
    let (tiered, _) = Tiered::new();
    let inboxes = [tiered.fetch(&[("t", 3)]), tiered.fetch(&[("t", 3)])];
    assert!(inboxes.iter().all(Inbox::is_empty));
    tiered.advance(0);
    assert!(inboxes.iter().all(|inbox| fetched(inbox) == [(ErrorCode::None, vec![2])]));

    tiered.fault(501, false);
    for _ in 0..2 {
        let inbox = tiered.fetch(&[("t", 3)]);
        tiered.advance(490);
        assert!(inbox.is_empty());
        tiered.advance(20);
        assert_eq!(fetched(&inbox), [(ErrorCode::None, vec![])]);
    }
    tiered.broker.set_config(4, "", "remote.fetch.max.wait.ms", "600");
    let inbox = tiered.fetch(&[("t", 3)]);
    tiered.advance(501);
    assert_eq!(fetched(&inbox), [(ErrorCode::None, vec![2])]);

    tiered.fault(0, true);
    let inbox = tiered.fetch(&[("t", 3)]);
    tiered.advance(0);
    assert_eq!(fetched(&inbox), [(ErrorCode::UnknownServerError, vec![])]);
}

#[test]
fn a_slow_tier_delays_no_local_record_and_its_own_come_with_a_later_fetch() {
    let (tiered, _) = Tiered::new();
    tiered.fault(300, false);
    let (both, none) = ([("t", 0), ("local", 0)], ErrorCode::None);
    let waiting = tiered.fetch(&both);
    tiered.produce("local", &[NOW_MS]);
    assert_eq!(fetched(&waiting), [(none, vec![]), (none, vec![0])]);
    assert_eq!(fetched(&tiered.fetch(&both)), [(none, vec![]), (none, vec![0])]);
    tiered.advance(300);
    assert_eq!(fetched(&tiered.fetch(&both)), [(none, vec![0]), (none, vec![0])]);
}

#[test]
fn f07_list_offsets_covers_both_tiers_and_needs_the_tier_only_for_old_timestamps() {
    let (tiered, _) = Tiered::new();
    tiered.set(&[("local.retention.ms", "-2")]);
    tiered.produce("t", &[5, 9]);
    for (timestamp, offset) in [(13, 3), (0, 0), (-3, 5)] {
        let inbox = tiered.list(timestamp);
        tiered.advance(0);
        assert_eq!(listed(&inbox), (ErrorCode::None, offset), "at {timestamp}");
    }
    tiered.produce("t", &[20]);
    tiered.fault(60_000, false);
    let local = [(-1, 9), (-2, 0), (-3, 8), (-4, 6), (-5, 5), (-6, 6), (16, 8), (21, -1)];
    for (timestamp, offset) in local {
        assert_eq!(listed(&tiered.list(timestamp)), (ErrorCode::None, offset), "at {timestamp}");
    }
    let inbox = tiered.list(13);
    tiered.advance(30_001);
    assert_eq!(listed(&inbox), (ErrorCode::RequestTimedOut, -1));
}

#[test]
fn r02_nothing_is_deleted_that_an_unavailable_tier_lacks() {
    let (tiered, _) = Tiered::new();
    tiered.fault(0, true);
    tiered.set(&[("retention.ms", "1")]);
    tiered.produce("t", &[16]);
    tiered.advance(600_000);
    assert_eq!(tiered.starts(), (0, 6));
    tiered.fault(0, false);
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.segments()), ((7, 7), vec![]));
}

#[test]
fn i02_delete_records_moves_into_the_tier_and_removes_whole_segments() {
    let (tiered, _) = Tiered::new();
    let partitions = vec![DeleteRecordsPartition { offset: 3, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    tiered.broker.call(2, DeleteRecordsRequest { topics, ..Default::default() });
    let inboxes = [tiered.fetch(&[("t", 2)]), tiered.fetch(&[("t", 3)]), tiered.list(0)];
    tiered.advance(0);
    assert_eq!(fetched(&inboxes[0]), [(ErrorCode::OffsetOutOfRange, vec![])]);
    assert_eq!(fetched(&inboxes[1]), [(ErrorCode::None, vec![2])]);
    assert_eq!(listed(&inboxes[2]), (ErrorCode::None, 3));
    tiered.advance(INTERVAL_MS);
    assert_eq!(tiered.segments(), ["2-4-5", "4-6-5"]);
}

#[test]
fn r05_a_leader_that_has_not_heard_of_its_successor_stops_changing_the_tier() {
    let (tiered, _) = Tiered::new();
    std::fs::write(tiered.partition_dir().unwrap().join("6-0-77.leader"), "").unwrap();
    tiered.set(&[("retention.ms", "1")]);
    tiered.produce("t", &[16]);
    tiered.advance(INTERVAL_MS);
    assert_eq!(tiered.segments(), ["0-2-5", "2-4-5", "4-6-5"]);
    assert_eq!((tiered.starts(), tiered.stall()), ((0, 6), Some("fenced")));
}

#[test]
fn r05_a_missing_segment_is_an_error_unless_a_leader_has_deleted_it() {
    let (tiered, _) = Tiered::new();
    let dir = tiered.partition_dir().unwrap();
    std::fs::remove_dir_all(tiered.segment_dir(0)).unwrap();
    let inbox = tiered.fetch(&[("t", 0)]);
    tiered.advance(0);
    assert_eq!(fetched(&inbox), [(ErrorCode::UnknownServerError, vec![])]);
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.stall()), ((0, 6), Some("missing-segment")));
    std::fs::write(dir.join("4-2.leader"), "").unwrap();
    tiered.advance(INTERVAL_MS);
    assert_eq!(tiered.starts(), (0, 6), "the leader of epoch 4 never had these records");
    std::fs::write(dir.join("5-2.leader"), "").unwrap();
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.stall()), ((2, 6), None));
}

#[test]
fn r01_a_copy_is_invisible_until_its_commit_which_may_follow_a_leader_change() {
    let (tiered, topic) = Tiered::new();
    tiered.fault(100, false);
    tiered.produce("t", &[16]);
    tiered.advance(INTERVAL_MS);
    tiered.advance(100);
    assert_eq!((tiered.segments().pop().unwrap(), tiered.starts()), ("6-7-5.tmp".into(), (0, 6)));
    tiered.broker.elect(topic, 0, 2);
    tiered.advance(100);
    assert_eq!(tiered.segments().pop().unwrap(), "6-7-5");
}

#[test]
fn a_followers_high_watermark_does_not_fall_below_its_local_log() {
    let (tiered, topic_id) = Tiered::new();
    tiered.broker.elect(topic_id, 0, 2);
    let id = TopicIdPartition { topic_id, topic_partition: TopicPartition::new("t", 0) };
    let stale = LeaderData {
        leader_epoch: LeaderEpoch(6),
        fetch_offset: Offset(6),
        records: Default::default(),
        high_watermark: Offset(2),
        log_start_offset: Offset::ZERO,
    };
    let log = tiered.broker.core.replicas.append_from_leader(&id, stale).unwrap();
    assert_eq!(log.high_watermark, Offset(6));
}

#[test]
fn turning_off_copying_keeps_the_tier_and_turning_off_tiering_deletes_it() {
    let (tiered, _) = Tiered::new();
    tiered.set(&[("local.retention.ms", "-2"), ("remote.log.copy.disable", "true")]);
    tiered.set(&[("segment.ms", "1")]);
    [16, 26].into_iter().for_each(|timestamp| tiered.produce("t", &[timestamp]));
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.segments().len(), tiered.starts()), (3, (0, 6)));
    tiered.set(&[("remote.log.delete.on.disable", "true"), ("remote.storage.enable", "false")]);
    assert_eq!(tiered.starts(), (6, 6));
    tiered.advance(0);
    assert_eq!(tiered.segments(), [""; 0]);
    assert_eq!(listed(&tiered.list(-5)), (ErrorCode::None, -1));
}

#[test]
fn i01_a_deleted_topic_leaves_the_tier_once_that_is_available() {
    let (tiered, topic) = Tiered::new();
    tiered.fault(0, true);
    tiered.broker.apply(&[RemoveTopic { topic_id: Some(topic.into()) }.into()]);
    tiered.advance(INTERVAL_MS);
    assert!(tiered.partition_dir().is_some());
    tiered.fault(0, false);
    tiered.advance(INTERVAL_MS);
    assert_eq!(tiered.partition_dir(), None);
}

#[test]
fn f07_a_lookup_passes_over_the_segments_that_retention_deletes_meanwhile() {
    let (tiered, _) = Tiered::new();
    let inbox = tiered.list(0);
    // The lookup has a listing with this segment, and a log start offset of 0.
    std::fs::write(tiered.partition_dir().unwrap().join("5-2.leader"), "").unwrap();
    std::fs::remove_dir_all(tiered.segment_dir(0)).unwrap();
    tiered.advance(0);
    assert_eq!(listed(&inbox), (ErrorCode::None, 2));
}

#[test]
fn r06_an_empty_cleanup_policy_keeps_the_tier() {
    let (tiered, _) = Tiered::new();
    tiered.set(&[("cleanup.policy", ""), ("retention.ms", "1")]);
    tiered.produce("t", &[16]);
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.segments().len()), ((0, 7), 4));
}

#[test]
fn r08_a_partition_whose_directory_is_away_gets_no_new_one() {
    let (tiered, _) = Tiered::new();
    let dir = tiered.partition_dir().unwrap();
    std::fs::rename(&dir, dir.with_extension("away")).unwrap();
    tiered.produce("t", &[16]);
    tiered.advance(INTERVAL_MS);
    assert_eq!((dir.exists(), tiered.stall()), (false, Some("unavailable")));
    std::fs::rename(dir.with_extension("away"), &dir).unwrap();
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.stall()), ((0, 7), None));
}

#[test]
fn r08_a_failed_remote_deletion_is_reported_and_stops_no_copy() {
    let (tiered, _) = Tiered::new();
    let deleted = format!("{:020}-{:020}-5.deleted", 0, 1);
    std::fs::write(tiered.partition_dir().unwrap().join(deleted), "no directory").unwrap();
    tiered.produce("t", &[16]);
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.stall()), ((0, 7), Some("storage-error")));
}

#[test]
fn r08_a_writer_that_no_controller_records_is_reported() {
    let (tiered, topic) = Tiered::new();
    tiered.broker.elect(topic, 0, 2);
    let core = &tiered.broker.core;
    for (by_ms, stall) in [(INTERVAL_MS, None), (30_000, Some("unregistered"))] {
        tiered.broker.clock.advance(by_ms);
        while core.replicas.on_tick() <= core.host.clock.now().monotonic {}
        assert_eq!(tiered.stall(), stall);
    }
    tiered.advance(INTERVAL_MS);
    assert_eq!(tiered.stall(), None);
}

#[test]
fn r01_a_long_backlog_is_copied_once() {
    let (tiered, _) = Tiered::new();
    tiered.set(&[("segment.ms", "1")]);
    (2..72).for_each(|step| tiered.produce("t", &[step * 10]));
    (0..4).for_each(|_| tiered.advance(INTERVAL_MS));
    assert_eq!((tiered.starts(), tiered.segments().len()), ((0, 76), 73));
}

#[test]
fn r05_turning_tiering_off_and_on_does_not_excuse_a_later_loss() {
    let (tiered, _) = Tiered::new();
    tiered.set(&[("local.retention.ms", "-2"), ("segment.ms", "1")]);
    [20, 30, 40].into_iter().for_each(|timestamp| tiered.produce("t", &[timestamp]));
    tiered.advance(INTERVAL_MS);
    tiered.set(&[("remote.log.delete.on.disable", "true"), ("remote.storage.enable", "false")]);
    tiered.advance(INTERVAL_MS);
    tiered.set(&[("remote.storage.enable", "true"), ("local.retention.ms", "1")]);
    tiered.advance(INTERVAL_MS);
    std::fs::remove_dir_all(tiered.segment_dir(7)).unwrap();
    tiered.advance(INTERVAL_MS);
    assert_eq!((tiered.starts(), tiered.stall()), ((6, 9), Some("missing-segment")));
}

#[test]
fn r04_a_follower_that_abandons_a_copy_for_the_tier_keeps_its_removal_offset() {
    let (tiered, topic_id) = Tiered::new();
    tiered.broker.elect(topic_id, 0, 2);
    let id = TopicIdPartition { topic_id, topic_partition: TopicPartition::new("t", 0) };
    let (replicas, epoch) = (&tiered.broker.core.replicas, LeaderEpoch(6));
    let partition = replicas.partition(&id.topic_partition, topic_id).unwrap();
    let data = PartitionData { high_watermark: 6, log_start_offset: 0, ..Default::default() };
    let mut source = CopySource::of(epoch, &data);
    source.compaction.removal_offset = Offset(4);
    replicas.copy_from(&id, &source).unwrap();
    let local = LocalLogStart { offset: Offset(6), previous_epoch: LeaderEpoch(5) };
    // The first call queues the read. The last has only the log's own offset to keep.
    for removal_offset in [0, 4, 4, 4] {
        replicas.start_from_tier(&id, &CopySource::of(epoch, &data), local).unwrap();
        tiered.advance(0);
        assert_eq!(partition.lock().log.removal_offset(), Offset(removal_offset));
    }
}
