//! A partition log: its segments and the state derived from their batches. The invariants are
//! documented on [`Log`].
//!
//! | file | responsibility |
//! |---|---|
//! | `open.rs` | opening (T12) |
//! | `survey.rs`, `decision.rs`, `recovery.rs` | recovery by the manifest (D02) |
//! | `migration.rs` | adopting a log that has no manifest |
//! | `manifest_state.rs` | what the manifest lists, and when it is written (D01) |
//! | `damage.rs` | segments that contradict the manifest (D03) |
//! | `scrub.rs` | rereading a segment of an open log (D03) |
//! | `append.rs` | leader appends (X01), follower appends (T11, X05), rolling |
//! | `read.rs` | reads (F01, F05), positions, aborted transactions (F03) |
//! | `batch_slice.rs` | the batch headers of a read, for share fetches |
//! | `timestamps.rs` | lookup by timestamp (F07) |
//! | `truncate.rs` | truncation (T02, T11, F08), advancing the log start offset (I02) |
//! | `retention.rs` | retention, two-step deletion, log removal |
//! | `flush.rs` | what to flush, recovery point, closing |
//! | `flush_ticket.rs` | the syncs of one flush, or of many |
//! | `epoch_checkpoint.rs` | when `leader-epoch-checkpoint` is written (T12) |
//! | `producers.rs` | producer state snapshots and rebuilding (X02) |
//! | `clean.rs` | the cleanable range and the segment swap |
//! | `removal.rs` | the bound on removed tombstones and markers (T13) |
//! | `replace.rs` | replacing the log with a new copy (T13) |
//! | `tiered.rs` | the local log start offset, uploads and local retention (R01, R02) |
//! | `prefix.rs` | what a tiered log keeps about its remote records (R07) |
//! | `copied.rs` | recovering from damage to records that the tier has (R07) |
//! | `digest.rs` | comparing local records with their remote copy (R02) |
//! | `remote_segment.rs` | reading one segment in the remote tier (R03) |
//! | `recover_dir.rs` | leftover files and interrupted swaps |
//! | `relocate.rs` | moving to another log directory |
//! | `repair.rs` | file descriptor exhaustion |
//! | `invariants.rs` | assertions, which stay on in release builds |

mod append;
mod batch_slice;
mod clean;
pub(crate) mod copied;
pub(crate) mod damage;
mod decision;
mod digest;
mod epoch_checkpoint;
mod flush;
mod flush_ticket;
mod invariants;
pub(crate) mod manifest_state;
mod migration;
mod open;
pub(crate) mod prefix;
mod producers;
mod read;
mod recover_dir;
mod recovery;
mod relocate;
mod remote_segment;
mod removal;
mod repair;
pub(crate) mod replace;
pub(crate) mod retention;
pub(crate) mod scrub;
mod survey;
pub(crate) mod tiered;
mod timestamps;
mod truncate;

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use protocol::{LeaderEpoch, Offset, TopicId, TopicPartition};
use replication::producer_state::ProducerStateManager;
use replication::time::{Instant, Now};
use replication::{EpochEntry, LeaderEpochCache, LogOffsetMetadata};

use crate::checkpoint;
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{LogError, Result};
use crate::files;
use crate::segment::{IndexLimits, Segment};

pub use append::{AppendInfo, BatchTimestamp, LeaderAppend, LeaderAppendOptions};
pub use batch_slice::BatchSlice;
pub use clean::{Cleanable, Swap};
pub use digest::Digest;
pub use flush::FlushScope;
pub use flush_ticket::FlushTicket;
pub(crate) use flush_ticket::Volume;
pub(crate) use open::Startup;
pub use open::{OpenLog, complete_epochs};
pub use prefix::Prefix;
pub use read::FetchDataInfo;
pub(crate) use relocate::sync_parent;
pub use relocate::{LogMove, MoveProgress};
pub(crate) use remote_segment::{MANIFEST, RemoteSegment};
pub use removal::AdoptedRemoval;
pub(crate) use removal::Removal;
pub(crate) use repair::ACCESS_INTERRUPTED;
pub use repair::Repair;
pub use tiered::{Retention, Upload};
pub use timestamps::TimestampAndOffset;

/// One partition's log.
///
/// Invariants:
/// - The log start offset, recovery point and cleaner offset do not exceed the log end offset.
/// - Only a truncation lowers the log end offset, and it is durable before the next append.
/// - The epoch cache covers every batch, and its checkpoint covers every batch below the recovery
///   point (INV-I9, T12).
/// - The producer state reflects every batch below the log end offset (INV-I14, X02).
/// - Everything below the recovery point is durable.
///
/// The log never reads a clock; callers pass [`Now`]. After a storage failure
/// ([`LogError::is_storage_failure`]) it is unusable and its log directory must go offline (C08).
#[derive(Debug)]
pub struct Log<D: Disk = DynDisk> {
    disk: DynDisk,
    dir: PathBuf,
    topic_partition: TopicPartition,
    topic_id: Option<TopicId>,
    config: LogConfig,
    /// Sorted by base offset and never empty. The last is the active segment.
    segments: Vec<Segment>,
    log_start_offset: Offset,
    /// The offset of the `.tiered` marker, which is the first segment's base offset.
    tiered_below: Option<Offset>,
    /// Whether the log has ever been tiered, so that its first segment does not imply its start.
    is_tiered: bool,
    /// The entry in `log-start-offset-checkpoint` when the log was opened.
    checkpointed_start: Offset,
    /// Whether the topic is not tiered, but can become so while the log is closed.
    may_become_tiered: bool,
    /// The offset in `remote-copy-checkpoint`, or 0.
    copied_below: Offset,
    /// Whether loading has raised the local log start offset, without checking the tier.
    has_lost_segments: bool,
    /// Whether a segment has been marked as damaged. It may have been deleted since.
    has_damage: bool,
    /// See [`crate::manifest::Manifest::sparse_below`].
    sparse_below: Offset,
    pub(crate) manifest: manifest_state::ManifestState,
    pub(crate) rules: replication::Rules,
    recovery_point: Offset,
    epochs: LeaderEpochCache,
    producers: ProducerStateManager,
    /// The last reported high watermark. Markers above it may still be truncated.
    high_watermark: Offset,
    /// Offsets of the producer snapshots on disk.
    snapshots: BTreeSet<Offset>,
    /// Files renamed to `.deleted`, oldest first.
    deleted: VecDeque<retention::DeletedFiles>,
    /// When the oldest unflushed record was appended.
    unflushed_since: Option<Instant>,
    /// Incremented when files are created, renamed or removed. The directory needs syncing while
    /// this is ahead of `synced_dir_version`.
    dir_version: u64,
    synced_dir_version: u64,
    /// Whether the log was empty when opened.
    was_empty: bool,
    /// Counts truncations, to invalidate flushes and cleanings that began before one.
    truncations: u64,
    /// The first offset that has not been cleaned.
    cleaner_offset: Option<Offset>,
    /// See [`Log::removal_offset`].
    removal: Option<Removal>,
    /// The number of cleaned segments swapped in.
    swaps: u64,
    epoch_checkpoint: epoch_checkpoint::EpochCheckpoint,
    /// A creation or truncation that must be durable before the next append.
    pending_sync: Option<flush::PendingSync>,
    /// See [`Log::defer_flushes`].
    defers_flushes: bool,
    /// The end of the last append that deferred a flush.
    flush_target: Offset,
    /// A multi-file change stopped partway; see `repair.rs`.
    interrupted: bool,
    disk_type: PhantomData<fn() -> D>,
}

impl<D: Disk> Log<D> {
    /// Changes the type parameter, which is only a marker: the files stay on the same disk.
    #[doc(hidden)]
    pub fn cast<E: Disk>(self) -> Log<E> {
        Log {
            disk: self.disk,
            dir: self.dir,
            topic_partition: self.topic_partition,
            topic_id: self.topic_id,
            config: self.config,
            segments: self.segments,
            log_start_offset: self.log_start_offset,
            tiered_below: self.tiered_below,
            is_tiered: self.is_tiered,
            checkpointed_start: self.checkpointed_start,
            may_become_tiered: self.may_become_tiered,
            copied_below: self.copied_below,
            has_lost_segments: self.has_lost_segments,
            has_damage: self.has_damage,
            sparse_below: self.sparse_below,
            manifest: self.manifest,
            rules: self.rules,
            recovery_point: self.recovery_point,
            epochs: self.epochs,
            producers: self.producers,
            high_watermark: self.high_watermark,
            snapshots: self.snapshots,
            deleted: self.deleted,
            unflushed_since: self.unflushed_since,
            dir_version: self.dir_version,
            synced_dir_version: self.synced_dir_version,
            was_empty: self.was_empty,
            truncations: self.truncations,
            cleaner_offset: self.cleaner_offset,
            removal: self.removal,
            swaps: self.swaps,
            epoch_checkpoint: self.epoch_checkpoint,
            pending_sync: self.pending_sync,
            defers_flushes: self.defers_flushes,
            flush_target: self.flush_target,
            interrupted: self.interrupted,
            disk_type: PhantomData,
        }
    }

    /// The partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// The topic's id, if `partition.metadata` names one.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// Writes `partition.metadata`. The file is durable after [`Log::sync_dir`] or the first append.
    ///
    /// # Errors
    /// [`LogError::CorruptFile`] if the log already has a different id and so belongs to another
    /// topic (I01), or a storage failure.
    pub fn assign_topic_id(&mut self, topic_id: TopicId) -> Result<()> {
        self.assign_topic_id_unsynced(topic_id)?;
        if let Some(pending) = self.pending_sync.as_mut().filter(|sync| sync.topic_id.is_some()) {
            checkpoint::write_topic_id(&self.disk, &self.dir, topic_id)?;
            pending.topic_id = None;
        }
        Ok(())
    }

    /// Like [`Log::assign_topic_id`], but leaves the file to the pending sync.
    pub(crate) fn assign_topic_id_unsynced(&mut self, topic_id: TopicId) -> Result<()> {
        match self.topic_id {
            Some(known) if known == topic_id => Ok(()),
            Some(known) => Err(LogError::CorruptFile {
                path: self.dir.join(checkpoint::PARTITION_METADATA),
                position: 0,
                reason: format!("the log belongs to topic id {known}, not {topic_id}"),
            }),
            None => {
                self.pending_sync.get_or_insert_default().topic_id = Some(topic_id);
                self.dir_version += 1;
                self.topic_id = Some(topic_id);
                Ok(())
            }
        }
    }

    /// The partition directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The log directory that contains this partition.
    pub fn parent_dir(&self) -> &Path {
        self.dir.parent().unwrap_or(Path::new("."))
    }

    /// The current configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the configuration.
    pub fn set_config(&mut self, config: LogConfig) {
        self.producers.set_expiration(config.producer_id_expiration);
        self.config = config;
    }

    /// Cancels the prepared writes of the epochs and the manifest.
    fn cancel_writes(&mut self) {
        self.epoch_checkpoint.cancel_writes();
        self.manifest.cancel_writes();
    }

    /// First offset that may be read.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    /// The entry for `log-start-offset-checkpoint`, or `None` if the first segment's base offset
    /// implies it.
    pub fn checkpointed_log_start(&self) -> Option<Offset> {
        let start = self.log_start_offset;
        let is_explicit = self.is_tiered || self.may_become_tiered;
        let implied = if is_explicit { Offset::ZERO } else { self.segments[0].base_offset() };
        (start > implied).then_some(start)
    }

    /// The offset that the next record gets.
    pub fn log_end_offset(&self) -> Offset {
        self.active().next_offset()
    }

    /// The log end offset with its segment position.
    pub fn log_end(&self) -> LogOffsetMetadata {
        let active = self.active();
        // A segment's size fits 32 bits: opening and appending refuse larger ones.
        let position = u32::try_from(active.size_bytes()).unwrap_or(u32::MAX);
        LogOffsetMetadata::new(active.next_offset(), active.base_offset(), position)
    }

    /// The offset below which all records are durable.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Bytes of all batches.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(Segment::size_bytes).sum()
    }

    /// The number of segments.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Segment base offsets, ascending.
    pub fn segment_base_offsets(&self) -> impl Iterator<Item = Offset> {
        self.segments.iter().map(Segment::base_offset)
    }

    /// The leader epochs of the log.
    pub fn epochs(&self) -> &LeaderEpochCache {
        &self.epochs
    }

    /// The latest leader epoch, which a follower sends as its last fetched epoch.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest_epoch()
    }

    /// The epoch of the last record, if all records have been deleted and it is known.
    pub fn last_deleted_epoch(&self) -> Option<LeaderEpoch> {
        let end = self.log_end_offset();
        let deleted = self.epoch_checkpoint.deleted_before(end);
        deleted.filter(|_| self.log_start_offset == end).map(|(epoch, _)| epoch)
    }

    /// Starts `epoch` at the log end offset. A new leader must call this before serving requests
    /// (INV-I9). The checkpoint is written by the flush that covers the epoch's first batch.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn assign_leader_epoch(&mut self, epoch: LeaderEpoch) -> Result<()> {
        self.epochs.assign(epoch, self.log_end_offset());
        Ok(())
    }

    /// The state of idempotent and transactional producers.
    pub fn producers(&self) -> &ProducerStateManager {
        &self.producers
    }

    /// Updates the high watermark. Transactions whose marker is below it become stable (X03).
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        self.producers.on_high_watermark(high_watermark);
    }

    /// The first offset of the earliest transaction that is open or whose marker is unreplicated.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.producers.first_unstable_offset()
    }

    /// Removes producers idle for `producer.id.expiration.ms` and returns their number.
    pub fn remove_expired_producers(&mut self, now: Now) -> usize {
        self.producers.remove_expired(now.wall_clock_ms)
    }

    /// The number of cleaned segments swapped in since the log was opened.
    pub fn swaps(&self) -> u64 {
        self.swaps
    }

    /// The entry for `cleaner-offset-checkpoint`, or `None` before the first cleaning.
    pub fn cleaner_offset(&self) -> Option<Offset> {
        self.cleaner_offset
    }

    fn active(&self) -> &Segment {
        &self.segments[self.segments.len() - 1]
    }

    fn active_mut(&mut self) -> &mut Segment {
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }

    /// Index of the segment that spans `offset`: the last that starts at or below it, or the first.
    fn segment_at(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base_offset() <= offset).saturating_sub(1)
    }

    fn index_limits(&self) -> IndexLimits {
        IndexLimits {
            interval_bytes: self.config.index_interval_bytes,
            max_bytes: self.config.segment_index_bytes,
        }
    }
}

fn epoch_entries(pairs: Vec<(LeaderEpoch, Offset)>) -> impl Iterator<Item = EpochEntry> {
    pairs.into_iter().map(|(epoch, start_offset)| EpochEntry { epoch, start_offset })
}

/// A segment's roll jitter. Hashing the partition and base offset staggers rolls while keeping
/// simulations deterministic.
fn segment_jitter_ms(config: &LogConfig, partition: &TopicPartition, base_offset: Offset) -> i64 {
    let limit = config.segment_jitter_ms.min(config.max_segment_ms());
    if limit <= 0 {
        return 0;
    }
    let seed = crc32c::crc32c(partition.to_string().as_bytes());
    let draw = crc32c::crc32c_append(seed, &base_offset.0.to_be_bytes());
    i64::from(draw) % limit
}

/// The file of the snapshot at `offset`.
fn snapshot_path(dir: &Path, offset: Offset) -> PathBuf {
    dir.join(files::file_name(offset, files::SNAPSHOT))
}
