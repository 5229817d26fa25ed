//! What a broker holds for one partition beyond its [`super::view`]: the epoch cache, producers,
//! delayed requests, fetch sessions, committed offsets and records. The lab's panels show these,
//! and the broker's groups.

mod contents;
mod groups;

use controller::ConfigResource;
use protocol::records::{BatchView, Batches, EndTransactionMarker, ReadBuffer};
use protocol::{Offset, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};
use storage::AbortedTransaction;

pub use self::contents::{RecordContents, read_contents};
pub use self::groups::{CoordinatorView, GroupView, MemberView, ShardView};
use super::Broker;
use super::partition::Partition;
use super::settings::broker_layers;

/// The most entries in each list of [`PartitionDetails`].
pub const MAX_ENTRIES: usize = 100;
/// The most records that [`read_records`] returns.
pub const MAX_RECORDS: usize = 1000;
/// Keys and values are truncated to this size.
const MAX_TEXT_BYTES: usize = 200;
/// The size of one log read, and the number of reads that one call may make.
const READ_BYTES: usize = 128 << 10;
const MAX_READS: usize = 64;
/// The size limit of one decompressed record.
const MAX_RECORD_BYTES: usize = 16 << 20;

/// One broker's state for one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionDetails {
    /// `None` if the broker has no online replica.
    pub replica: Option<ReplicaDetails>,
    /// The fetches in the purgatory that wait for the partition.
    pub fetches: Vec<DelayedFetchView>,
    /// The produce requests in the purgatory that wait for it.
    pub produces: Vec<DelayedProduceView>,
    /// The fetch sessions that include it.
    pub sessions: Vec<SessionView>,
    /// The offsets committed by the groups that this broker coordinates.
    pub committed: Vec<CommittedOffset>,
}

/// A replica's epochs, producers and settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReplicaDetails {
    /// The latest entries of the leader epoch cache, oldest first.
    pub epochs: Vec<EpochView>,
    /// The idempotent and transactional producers that wrote last.
    pub producers: Vec<ProducerView>,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub unclean_election: bool,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max_ms: u64,
}

/// An entry of the leader epoch cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EpochView {
    /// The leader epoch.
    pub epoch: i32,
    /// Its first offset.
    pub start_offset: i64,
}

/// A replica's state for one producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProducerView {
    /// The producer id.
    pub producer_id: i64,
    /// The epoch of its last write.
    pub producer_epoch: i16,
    /// The sequence number of its last record, or -1.
    pub last_sequence: i32,
    /// The offset of its last record, or -1.
    pub last_offset: i64,
    /// The first offset of its open transaction.
    pub transaction_start: Option<i64>,
}

/// A fetch in the purgatory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DelayedFetchView {
    /// The follower, or -1 for a consumer.
    pub reader: i32,
    /// The client id. Known only if requests were traced when the fetch arrived.
    pub client_id: Option<String>,
    /// The session id, or 0 for a full fetch.
    pub session_id: i32,
    /// The requested offset.
    pub fetch_offset: i64,
    /// The amount of data that ends the wait.
    pub min_bytes: i32,
    /// Whether the reader sees records only up to the last stable offset.
    pub read_committed: bool,
    /// The time since it arrived.
    pub waited_ms: u64,
    /// The time until its deadline.
    pub remaining_ms: u64,
}

/// A produce request in the purgatory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DelayedProduceView {
    /// The client id. Known only if requests were traced when it arrived.
    pub client_id: Option<String>,
    /// The request's `acks`.
    pub acks: i16,
    /// The first offset of its batch.
    pub base_offset: i64,
    /// The high watermark that completes it.
    pub required_offset: i64,
    /// The time since it arrived, or 0 if it is not traced.
    pub waited_ms: u64,
    /// The time until its deadline.
    pub remaining_ms: u64,
}

/// A fetch session, and its state for the partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionView {
    /// The session id.
    pub id: i32,
    /// The epoch that its next request must have.
    pub epoch: i32,
    /// The follower, or -1 for a consumer and before the first incremental fetch.
    pub reader: i32,
    /// Whether a follower created it.
    pub is_follower: bool,
    /// The number of partitions in the session.
    pub partitions: usize,
    /// The last requested offset.
    pub fetch_offset: i64,
    /// The last high watermark that was sent, or -1.
    pub sent_high_watermark: i64,
    /// The time since its last request.
    pub idle_ms: u64,
}

/// The position that a consumer group has committed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The group id.
    pub group: String,
    /// The next offset to read.
    pub offset: i64,
}

impl PartitionDetails {
    /// The broker's state for `name`. It reads memory only, and never changes a simulated run.
    pub fn of(broker: &Broker, name: &TopicPartition) -> PartitionDetails {
        let partition = broker.replicas.partition(name, Uuid::ZERO).ok();
        let mut details = broker.replicas.request_details(name);
        details.replica = partition.map(|partition| ReplicaDetails::of(broker, &partition));
        let committed = broker.groups.committed_offsets(name).into_iter().take(MAX_ENTRIES);
        details.committed =
            committed.map(|(group, offset)| CommittedOffset { group, offset }).collect();
        details
    }
}

impl ReplicaDetails {
    fn of(broker: &Broker, partition: &Partition) -> ReplicaDetails {
        let metadata = broker.metadata();
        let topic = ConfigResource::topic(partition.id().topic_partition.topic.clone());
        let unclean = broker_layers(&metadata.image, broker.node, broker.replicas.static_configs())
            .topic_value("unclean.leader.election.enable", metadata.image.configs(&topic));
        let replica = partition.lock();
        let (entries, states) = (replica.log.epochs().entries(), replica.log.producers());
        let epochs = entries[entries.len().saturating_sub(MAX_ENTRIES)..].iter().map(|entry| {
            EpochView { epoch: entry.epoch.get(), start_offset: entry.start_offset.get() }
        });
        let active = states.active_producers().filter_map(|it| states.entry(it.producer_id));
        let mut producers: Vec<ProducerView> = active
            .map(|entry| ProducerView {
                producer_id: entry.producer_id.get(),
                producer_epoch: entry.producer_epoch.get(),
                last_sequence: entry.last_sequence(),
                last_offset: entry.last_data_offset().get(),
                transaction_start: entry.current_transaction_first_offset.map(Offset::get),
            })
            .collect();
        let (epochs, settings) = (epochs.collect(), replica.state.settings());
        let min_isr = settings.min_insync_replicas;
        let lag_time_max_ms = settings.replica_lag_time_max.as_millis() as u64;
        drop(replica);
        producers.sort_by_key(|producer| std::cmp::Reverse(producer.last_offset));
        producers.truncate(MAX_ENTRIES);
        let unclean_election = unclean.and_then(|value| value.as_bool()).unwrap_or(false);
        ReplicaDetails { epochs, producers, min_isr, unclean_election, lag_time_max_ms }
    }
}

/// A record in a replica's log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordView {
    /// Its offset.
    pub offset: i64,
    /// The leader epoch of its batch.
    pub epoch: i32,
    /// The start of its key, as lossy UTF-8. `None` for a marker.
    pub key: Option<String>,
    /// The start of its value, as lossy UTF-8. `None` for a marker or a tombstone.
    pub value: Option<String>,
    /// The producer id, or -1.
    pub producer_id: i64,
    /// The producer epoch, or -1.
    pub producer_epoch: i16,
    /// Its sequence number, or -1.
    pub sequence: i32,
    /// Its part in a transaction.
    pub kind: RecordKind,
}

/// A record's part in a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecordKind {
    /// It is not part of a transaction.
    Plain,
    /// Its transaction is open or committed.
    Transactional,
    /// Its transaction was aborted.
    Aborted,
    /// A commit marker.
    Commit,
    /// An abort marker.
    Abort,
}

/// Reads up to `max` records of the local replica from offset `from`, including uncommitted ones.
/// It skips those that are only in the remote tier, and stops early at anything unreadable, which a
/// concurrent truncation can cause.
pub fn read_records(
    broker: &Broker,
    name: &TopicPartition,
    from: i64,
    max: usize,
) -> Vec<RecordView> {
    let mut reader = Reader { next: Offset(from), max: max.min(MAX_RECORDS), found: Vec::new() };
    if let Ok(partition) = broker.replicas.partition(name, Uuid::ZERO) {
        let _ = (0..MAX_READS).try_for_each(|_| reader.read(&partition));
    }
    reader.found
}

struct Reader {
    next: Offset,
    max: usize,
    found: Vec<RecordView>,
}

impl Reader {
    /// Makes one log read. Returns `None` if there is nothing more to read.
    fn read(&mut self, partition: &Partition) -> Option<()> {
        let (records, aborted) = {
            let log = &partition.lock().log;
            self.next = self.next.max(log.local_log_start_offset());
            if self.next >= log.log_end_offset() || self.found.len() >= self.max {
                return None;
            }
            let data = log.read(self.next, READ_BYTES, log.log_end(), true).ok()?;
            (data.records, log.aborted_transactions(self.next, data.upper_bound_offset).ok()?)
        };
        let before = self.next;
        // The last batch may be partial.
        for batch in Batches::new(records.read().ok()?).map_while(Result::ok) {
            self.add(&batch.view(), &aborted)?;
        }
        (self.next > before).then_some(())
    }

    fn add(&mut self, batch: &BatchView<'_>, aborted: &[AbortedTransaction]) -> Option<()> {
        batch.check_crc().ok()?;
        let header = batch.header();
        let is_aborted = aborted.iter().any(|txn| {
            txn.producer_id == header.producer_id()
                && (txn.first_offset..txn.last_offset).contains(&header.base_offset())
        });
        let text = |bytes: Option<&[u8]>| bytes.filter(|_| !header.is_control()).map(excerpt);
        let mut buffer = ReadBuffer::default();
        for record in batch.records(&mut buffer, MAX_RECORD_BYTES).ok()? {
            let record = record.ok()?;
            if record.offset < self.next {
                continue;
            }
            if self.found.len() >= self.max {
                return None;
            }
            let kind = if header.is_control() {
                let marker = EndTransactionMarker::parse(&record).ok()?;
                marker.map_or(RecordKind::Plain, |marker| match marker.commit {
                    true => RecordKind::Commit,
                    false => RecordKind::Abort,
                })
            } else if !header.is_transactional() {
                RecordKind::Plain
            } else if is_aborted {
                RecordKind::Aborted
            } else {
                RecordKind::Transactional
            };
            let index = (record.offset.get() - header.base_offset().get()) as i32;
            let base = header.base_sequence();
            self.found.push(RecordView {
                offset: record.offset.get(),
                epoch: header.partition_leader_epoch().get(),
                key: text(record.key),
                value: text(record.value),
                producer_id: header.producer_id().get(),
                producer_epoch: header.producer_epoch().get(),
                sequence: if base < 0 { -1 } else { base.wrapping_add(index) & i32::MAX },
                kind,
            });
        }
        self.next = self.next.max(header.next_offset());
        Some(())
    }
}

fn excerpt(bytes: &[u8]) -> String {
    match bytes.split_at_checked(MAX_TEXT_BYTES) {
        Some((start, [_, ..])) => {
            format!("{}…", String::from_utf8_lossy(start).trim_end_matches('\u{fffd}'))
        }
        _ => String::from_utf8_lossy(bytes).into_owned(),
    }
}
