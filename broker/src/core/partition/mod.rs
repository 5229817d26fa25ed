//! A local partition: its replication state and its log, under one lock.
//!
//! [`Replica::apply_effects`] applies the effects that need the lock (epoch entry, log start
//! offset, high watermark). It returns the rest (ISR proposals, wakeups, trace events) as
//! [`DeferredEffects`], to be applied after unlocking.
//!
//! Unlocking after a change notifies the subscribed fetch sessions and queues the partition for the
//! periodic tasks.
//!
//! The lock is never held across a sync. Operations that sync take a second lock, [`FilesGuard`],
//! for their whole duration, and the partition lock only for their in-memory steps.

mod change_queue;
mod guard;
mod remote;
mod subscribers;
mod verification;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};
use protocol::{LeaderEpoch, SessionId, TopicIdPartition};
use replication::LogOffsetMetadata;
use replication::internal::CopyProgress;
use replication::isr::IsrProposal;
use replication::partition::{Effects, FetchIsolation, LogFacts, PartitionState, Wake};
use replication::trace::Event;
use storage::internal::{damage, lost_prefix};
use storage::log_dir::HighWatermarkEntry;
use storage::{Disk, DynDisk, Log, LogError};

use crate::core::counts::TopicCounts;
use crate::core::settings::TopicSettings;
use change_queue::QueueEntry;
pub(crate) use change_queue::{ChangeQueues, Task};
use guard::Locked;
pub use guard::ReplicaGuard;
use remote::RemoteState;
use subscribers::Subscribers;
pub use verification::{
    PendingVerification, TransactionEnd, VerificationGuards, VerificationRequest,
};

/// A partition's replication state and log.
#[derive(Debug)]
pub struct Replica<D: Disk = DynDisk> {
    /// Role, epochs, ISR, high watermark.
    pub state: PartitionState,
    /// The log on disk.
    pub log: Log<D>,
    /// Transaction verification state (KIP-890).
    pub guards: VerificationGuards,
    /// Where a leader records each high watermark, if the broker does that (H12).
    pub(crate) high_watermark_entry: Option<HighWatermarkEntry>,
}

/// A follower's new copy of its compacted log, until it replaces that log (T13).
#[derive(Debug)]
pub(crate) struct LogCopy {
    pub(crate) log: Log,
    pub(crate) progress: CopyProgress,
}

/// A partition that this broker has a log for.
#[derive(Debug)]
pub struct Partition {
    id: TopicIdPartition,
    dir: AtomicUsize,
    locked: Mutex<Locked>,
    /// Taken after the partition lock.
    subscribers: Mutex<Subscribers>,
    queue_entry: QueueEntry,
    /// See [`FilesGuard`].
    files: Mutex<()>,
    /// Changed only under a [`FilesGuard`], whose holder takes the copy out to do I/O.
    copy: Mutex<Option<Box<LogCopy>>>,
    remote: Mutex<RemoteState>,
    settings: RwLock<Arc<TopicSettings>>,
    /// Set once the log is deleted, set aside or offline. Holders must stop using the partition.
    removed: AtomicBool,
    /// Whether the partition directory would survive a power loss. No role is assigned until then.
    durable: AtomicBool,
    /// Counts the changes that could affect a fetch response.
    changes: AtomicU64,
    /// The epoch in which this replica leads, or -1. Published when the lock is released.
    led_epoch: AtomicI32,
    counts: Arc<TopicCounts>,
    /// The number of times that the partition has been locked.
    #[cfg(test)]
    pub(crate) visits: AtomicU64,
}

/// Effects to apply after the partition lock is released.
#[must_use]
#[derive(Debug, Default)]
pub struct DeferredEffects {
    /// Send this AlterPartition.
    pub propose: Option<IsrProposal>,
    /// Resend this AlterPartition after a backoff.
    pub propose_again: Option<IsrProposal>,
    /// Check these delayed operations.
    pub wake: Wake,
    /// Emit these trace events.
    pub events: Vec<Event>,
}

impl DeferredEffects {
    /// Effects that only wake delayed operations.
    pub fn waking(wake: Wake) -> DeferredEffects {
        DeferredEffects { wake, ..DeferredEffects::default() }
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.propose.is_none()
            && self.propose_again.is_none()
            && self.wake == Wake::NONE
            && self.events.is_empty()
    }

    /// Merges in the effects of a later operation.
    pub fn then(mut self, later: DeferredEffects) -> DeferredEffects {
        self.propose = later.propose.or(self.propose);
        self.propose_again = later.propose_again.or(self.propose_again);
        self.wake = self.wake.or(later.wake);
        self.events.extend(later.events);
        self
    }
}

impl<D: Disk> Replica<D> {
    /// The log offsets that the replication rules take as input.
    pub fn facts(&self) -> LogFacts {
        // Without the state of the remote records, any of them may be in an open transaction (R07).
        let unknown = lost_prefix(&self.log).map(|_| self.log.log_start_offset());
        let first_unstable = unknown.or(self.log.first_unstable_offset());
        LogFacts {
            log_start: self.log.log_start_offset(),
            log_end: self.log.log_end(),
            first_unstable: first_unstable.map(LogOffsetMetadata::message_only),
        }
    }

    /// Whether metadata has assigned a role since startup. Until then the topic's configs are
    /// unknown.
    pub fn has_role(&self) -> bool {
        self.state.leader_epoch() != LeaderEpoch::NONE
    }

    /// Whether the log is damaged and a copy will replace it (D03). Deleting the damaged segment would
    /// end that repair, although the producer state may lack its batches.
    pub(crate) fn awaits_repair(&self) -> bool {
        !self.state.is_leader() && damage(&self.log).is_some()
    }

    /// Whether the replica follows the leader of `leader_epoch` (T10).
    pub(crate) fn follows(&self, leader_epoch: LeaderEpoch) -> bool {
        replication::internal::follows(&self.state, leader_epoch)
    }

    /// Applies the effects that need the lock, in field order, and returns the rest.
    ///
    /// # Errors
    /// A storage failure, which must take the log directory offline.
    pub fn apply_effects(&mut self, effects: Effects) -> Result<DeferredEffects, LogError> {
        if let Some(entry) = effects.assign_epoch {
            self.log.assign_leader_epoch(entry.epoch)?;
        }
        let mut wake = effects.wake;
        if let Some(start) = effects.raise_log_start {
            self.log.increment_log_start(start)?;
            wake.delete_records = true;
        }
        if let Some(moved) = effects.high_watermark {
            self.log.on_high_watermark(moved.to.offset);
            // With a minimum of 1, a restarted leader commits its whole log by itself.
            if let Some(entry) = &mut self.high_watermark_entry
                && self.state.is_leader()
                && self.state.effective_min_isr() > 1
            {
                entry.record(&self.log, moved.to.offset);
            }
        }
        Ok(DeferredEffects {
            propose: effects.propose,
            propose_again: effects.propose_again,
            wake,
            events: effects.events,
        })
    }

    /// The end of the range visible under `isolation`, with its segment position so that callers
    /// can count available bytes.
    ///
    /// # Errors
    /// A storage failure while resolving the position.
    pub fn readable_end(
        &mut self,
        isolation: FetchIsolation,
    ) -> Result<LogOffsetMetadata, LogError> {
        let high_watermark = self.state.high_watermark();
        if high_watermark.is_message_only() {
            let position = self.with_position(high_watermark)?;
            self.state.set_high_watermark_position(position);
        }
        let end = self.state.last_fetchable_offset(isolation, &self.facts());
        self.with_position(end)
    }

    fn with_position(&self, offset: LogOffsetMetadata) -> Result<LogOffsetMetadata, LogError> {
        let range = self.log.local_log_start_offset()..=self.log.log_end_offset();
        if offset.is_message_only() && range.contains(&offset.offset) {
            self.log.offset_metadata(offset.offset)
        } else {
            Ok(offset)
        }
    }
}

impl Partition {
    /// Creates a partition whose log is in the log directory with index `dir`.
    pub fn new(
        id: TopicIdPartition,
        dir: usize,
        replica: Replica,
        settings: Arc<TopicSettings>,
        counts: Arc<TopicCounts>,
    ) -> Self {
        Self {
            id,
            dir: AtomicUsize::new(dir),
            locked: Mutex::new(Locked::new(replica)),
            subscribers: Mutex::default(),
            queue_entry: QueueEntry::default(),
            files: Mutex::new(()),
            copy: Mutex::default(),
            remote: Mutex::default(),
            settings: RwLock::new(settings),
            removed: AtomicBool::new(false),
            durable: AtomicBool::new(false),
            changes: AtomicU64::new(0),
            led_epoch: AtomicI32::new(LeaderEpoch::NONE.get()),
            counts,
            #[cfg(test)]
            visits: AtomicU64::new(0),
        }
    }

    /// The topic id, topic name and partition index.
    pub fn id(&self) -> &TopicIdPartition {
        &self.id
    }

    /// Index of its log directory.
    pub fn dir(&self) -> usize {
        self.dir.load(Ordering::SeqCst)
    }

    /// Records that the log has moved. The caller holds both of the partition's locks.
    pub(crate) fn set_dir(&self, dir: usize) {
        self.dir.store(dir, Ordering::SeqCst);
    }

    /// The topic's counters.
    pub fn counts(&self) -> &TopicCounts {
        &self.counts
    }

    /// Locks the state and log. Never hold this lock while sending a response, checking a purgatory
    /// or calling the controller.
    pub fn lock(&self) -> ReplicaGuard<'_> {
        #[cfg(test)]
        self.visits.fetch_add(1, Ordering::Relaxed);
        ReplicaGuard::new(self)
    }

    /// The fetch sessions whose delayed fetch may be waiting for this partition.
    pub(crate) fn subscribed_sessions(&self) -> Vec<SessionId> {
        self.subscribers.lock().sessions()
    }

    /// Adds the fetches that skipped this partition to the topic's counters.
    pub(crate) fn count_skipped_fetches(&self) {
        self.subscribers.lock().count_skipped(&self.counts);
    }

    fn on_change(&self) {
        self.changes.fetch_add(1, Ordering::Release);
        self.subscribers.lock().on_change(&self.counts);
        self.enqueue_for_all();
    }

    /// Whether this replica leads in `epoch` or a later one. Does not wait for the lock.
    pub(crate) fn leads_since(&self, epoch: LeaderEpoch) -> bool {
        self.led_epoch.load(Ordering::Acquire) >= epoch.get().max(0)
    }

    /// Waits for any flush, truncation or cleaner step. Take this before the partition lock, and
    /// only on a thread that may block.
    pub(crate) fn lock_files(&self) -> FilesGuard<'_> {
        FilesGuard { partition: self, _files: self.files.lock() }
    }

    /// The new copy of the log, if one is being made. Take no other lock while holding this.
    pub(crate) fn copy(&self) -> MutexGuard<'_, Option<Box<LogCopy>>> {
        self.copy.lock()
    }

    /// What the remote log manager knows about the partition.
    pub(crate) fn remote(&self) -> MutexGuard<'_, RemoteState> {
        self.remote.lock()
    }

    /// The number of changes so far that could affect a fetch response.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// The topic's current settings.
    pub fn settings(&self) -> Arc<TopicSettings> {
        self.settings.read().clone()
    }

    /// Replaces the topic's configs. The caller passes them on to the replication state, together
    /// with the role from the same metadata.
    pub fn set_settings(&self, settings: Arc<TopicSettings>) {
        let mut replica = self.lock();
        replica.log.set_config(settings.log.clone());
        *self.settings.write() = settings;
    }

    /// Whether the partition's directory entry is known to be durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable.load(Ordering::Acquire)
    }

    /// Records that the log directory was synced after the partition directory was created.
    pub(crate) fn mark_durable(&self) {
        self.durable.store(true, Ordering::Release);
        self.enqueue(Task::Files);
    }

    /// Whether the log has been deleted, set aside or taken offline.
    pub fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Acquire)
    }

    /// Marks the partition as no longer usable.
    pub fn mark_removed(&self) {
        self.removed.store(true, Ordering::Release);
        self.on_change();
    }
}

/// The exclusive right to flush, truncate, clean, repair or delete a partition's files. Appends and
/// reads do not need it.
pub(crate) struct FilesGuard<'a> {
    partition: &'a Partition,
    _files: MutexGuard<'a, ()>,
}

impl FilesGuard<'_> {
    pub(crate) fn partition(&self) -> &Partition {
        self.partition
    }

    /// Removes the new copy of the log, if there is one (T13).
    pub(crate) fn remove_copy(&self) {
        let copy = self.partition.copy().take().filter(|_| !self.partition.is_removed());
        if let Some(Err(error)) = copy.map(|copy| copy.log.remove()) {
            tracing::warn!(%error, "failed to remove an unused copy of a log");
        }
    }
}
