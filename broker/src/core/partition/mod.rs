//! A local partition: its replication state and its log, under one lock.
//!
//! [`Replica::apply_effects`] applies the effects that need the lock (epoch entry, log start
//! offset, high watermark). It returns the rest (ISR proposals, wakeups, trace events) as
//! [`DeferredEffects`], to be applied after unlocking.
//!
//! That lock is never held across a sync. Operations that sync take a second lock, [`FilesGuard`],
//! for their whole duration, and the partition lock only for their in-memory steps.

mod verification;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};
use protocol::{LeaderEpoch, TopicIdPartition};
use replication::LogOffsetMetadata;
use replication::isr::IsrProposal;
use replication::partition::{Effects, FetchIsolation, LogFacts, PartitionState, Wake};
use replication::trace::Event;
use storage::{Disk, DynDisk, Log, LogError};

use crate::core::counts::TopicCounts;
use crate::core::settings::TopicSettings;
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
}

/// A partition that this broker has a log for.
#[derive(Debug)]
pub struct Partition {
    id: TopicIdPartition,
    dir: AtomicUsize,
    /// Always `Some` while unlocked; see [`ReplicaGuard::slot`].
    replica: Mutex<Option<Replica>>,
    /// See [`FilesGuard`].
    files: Mutex<()>,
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
        LogFacts {
            log_start: self.log.log_start_offset(),
            log_end: self.log.log_end(),
            first_unstable: self.log.first_unstable_offset().map(LogOffsetMetadata::message_only),
        }
    }

    /// Whether metadata has assigned a role since startup. Until then the topic's configs are
    /// unknown.
    pub fn has_role(&self) -> bool {
        self.state.leader_epoch() != LeaderEpoch::NONE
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
        let range = self.log.log_start_offset()..=self.log.log_end_offset();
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
            replica: Mutex::new(Some(replica)),
            files: Mutex::new(()),
            settings: RwLock::new(settings),
            removed: AtomicBool::new(false),
            durable: AtomicBool::new(false),
            changes: AtomicU64::new(0),
            led_epoch: AtomicI32::new(LeaderEpoch::NONE.get()),
            counts,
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
        let Self { changes, led_epoch, .. } = self;
        ReplicaGuard { replica: self.replica.lock(), changes, led_epoch, is_changed: false }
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

    /// The number of changes so far that could affect a fetch response.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// The topic's current settings.
    pub fn settings(&self) -> Arc<TopicSettings> {
        self.settings.read().clone()
    }

    /// Replaces the topic's configs.
    pub fn set_settings(&self, settings: Arc<TopicSettings>) {
        let mut replica = self.lock();
        replica.log.set_config(settings.log.clone());
        replica.state.set_settings(settings.partition);
        *self.settings.write() = settings;
    }

    /// Whether the partition's directory entry is known to be durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable.load(Ordering::Acquire)
    }

    /// Records that the log directory was synced after the partition directory was created.
    pub(crate) fn mark_durable(&self) {
        self.durable.store(true, Ordering::Release);
    }

    /// Whether the log has been deleted, set aside or taken offline.
    pub fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Acquire)
    }

    /// Marks the partition as no longer usable.
    pub fn mark_removed(&self) {
        self.removed.store(true, Ordering::Release);
        self.changes.fetch_add(1, Ordering::Release);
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
}

/// A locked replica. Mutable access increments the partition's change counter, except through
/// [`ReplicaGuard::untracked`].
pub struct ReplicaGuard<'a> {
    replica: MutexGuard<'a, Option<Replica>>,
    changes: &'a AtomicU64,
    led_epoch: &'a AtomicI32,
    is_changed: bool,
}

const REPLICA_PRESENT: &str = "a replica is put back before its partition is unlocked";

impl ReplicaGuard<'_> {
    /// Lets the compatibility guard move the replica out, to present it with another disk type.
    /// The replica must be put back before this guard is dropped.
    pub(crate) fn slot(&mut self) -> &mut Option<Replica> {
        &mut self.replica
    }

    /// Mutable access for changes that cannot affect a fetch response, such as caching a position,
    /// flushing, or recording follower progress.
    pub fn untracked(&mut self) -> &mut Replica {
        self.replica.as_mut().expect(REPLICA_PRESENT)
    }

    /// Counts a change that was made through untracked access.
    pub fn note_change(&mut self) {
        self.is_changed = true;
    }

    /// The value that the change counter will have after unlocking.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed) + u64::from(self.is_changed)
    }
}

impl Deref for ReplicaGuard<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        self.replica.as_ref().expect(REPLICA_PRESENT)
    }
}

impl DerefMut for ReplicaGuard<'_> {
    fn deref_mut(&mut self) -> &mut Replica {
        self.is_changed = true;
        self.replica.as_mut().expect(REPLICA_PRESENT)
    }
}

impl Drop for ReplicaGuard<'_> {
    fn drop(&mut self) {
        if self.is_changed {
            self.changes.fetch_add(1, Ordering::Release);
            let leader = self.replica.as_ref().filter(|replica| replica.state.is_leader());
            let epoch = leader.map_or(LeaderEpoch::NONE, |replica| replica.state.leader_epoch());
            self.led_epoch.store(epoch.get(), Ordering::Release);
        }
    }
}
