//! The released `Partition<D>` and its lock guard.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{
    ErrorCode, NodeId, Offset, ProducerEpoch, ProducerId, TopicIdPartition, TopicPartition,
};
use replication::partition::{Effects, LogFacts, PartitionState};
use replication::time::{Instant, Now};
use storage::memory::SimDisk;
use storage::{Disk, DynDisk, Log, LogConfig, LogError, OpenLog};

use crate::core::counts::TopicCounts;
use crate::core::partition::{
    self, DeferredEffects, PendingVerification, Replica, ReplicaGuard, TransactionEnd,
    VerificationRequest,
};
use crate::core::settings::TopicSettings;

#[doc(hidden)]
impl<D: Disk> Replica<D> {
    pub fn carry_out(&mut self, effects: Effects) -> Result<DeferredEffects, LogError> {
        self.apply_effects(effects)
    }

    fn cast<E: Disk>(self) -> Replica<E> {
        let Replica { state, log, guards, high_watermark_entry } = self;
        Replica { state, log: log.cast(), guards, high_watermark_entry }
    }
}

#[derive(Debug)]
pub struct Partition<D: Disk> {
    pub(super) inner: Arc<partition::Partition>,
    disk: PhantomData<D>,
}

impl<D: Disk> Partition<D> {
    pub(super) fn wrap(inner: Arc<partition::Partition>) -> Self {
        Self { inner, disk: PhantomData }
    }

    pub fn new(
        id: TopicIdPartition,
        dir: usize,
        replica: Replica<D>,
        settings: Arc<TopicSettings>,
        counts: Arc<TopicCounts>,
    ) -> Self {
        Self::wrap(Arc::new(partition::Partition::new(id, dir, replica.cast(), settings, counts)))
    }

    pub fn lock(&self) -> Held<'_, D> {
        let mut guard = self.inner.lock();
        let spare = PLACEHOLDERS.lock().pop();
        let mut replica = spare.unwrap_or_else(placeholder);
        guard.swap(&mut replica);
        Held { replica: Some(replica.cast()), guard }
    }

    pub fn id(&self) -> &TopicIdPartition {
        self.inner.id()
    }

    pub fn dir(&self) -> usize {
        self.inner.dir()
    }

    pub fn counts(&self) -> &TopicCounts {
        self.inner.counts()
    }

    pub fn changes(&self) -> u64 {
        self.inner.changes()
    }

    pub fn settings(&self) -> Arc<TopicSettings> {
        self.inner.settings()
    }

    pub fn set_settings(&self, settings: Arc<TopicSettings>) {
        self.inner.lock().state.set_settings(settings.partition);
        self.inner.set_settings(settings)
    }

    pub fn is_removed(&self) -> bool {
        self.inner.is_removed()
    }

    pub fn mark_removed(&self) {
        self.inner.mark_removed()
    }

    pub fn begin_verification(
        &self,
        question: &VerificationRequest,
    ) -> Option<PendingVerification> {
        self.inner.begin_verification(question)
    }

    pub fn settle_verification(&self, producer: ProducerId, guard: u64, verdict: ErrorCode) {
        self.inner.complete_verification(producer, guard, verdict)
    }

    pub fn begin_marker(&self, ending: TransactionEnd) -> Result<(), ErrorCode> {
        self.inner.begin_marker(ending)
    }

    pub fn check_verified(
        &self,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<u64>,
    ) -> Result<(), ErrorCode> {
        self.inner.check_verified(producer, guard)
    }
}

/// The placeholders that no [`Held`] is using.
static PLACEHOLDERS: Mutex<Vec<Replica>> = Mutex::new(Vec::new());

/// An empty replica in memory.
fn placeholder() -> Replica {
    let name = TopicPartition::new("placeholder", 0);
    let open = OpenLog {
        disk: &DynDisk::new(SimDisk::new()),
        dir: "/placeholder-0".into(),
        topic_partition: name.clone(),
        config: LogConfig::default(),
        log_start_offset: Offset::ZERO,
        recovery_point: Offset::ZERO,
        high_watermark: Offset::ZERO,
        cleaner_offset: None,
        clean_shutdown: true,
    };
    let log = Log::open(open, Now { monotonic: Instant::ZERO, wall_clock_ms: 0 });
    let log = log.expect("a new disk in memory has no faults");
    let facts = LogFacts { log_start: Offset::ZERO, log_end: log.log_end(), first_unstable: None };
    let state = PartitionState::new(NodeId::NONE, name, Default::default(), &facts, None);
    Replica { state, log, guards: Default::default(), high_watermark_entry: None }
}

/// A locked partition. A reference cannot change its disk type without `unsafe`, so this guard
/// exchanges the replica for a placeholder, and puts it back before unlocking.
pub struct Held<'a, D: Disk> {
    replica: Option<Replica<D>>,
    guard: ReplicaGuard<'a>,
}

impl<D: Disk> Held<'_, D> {
    pub fn quietly(&mut self) -> &mut Replica<D> {
        self.replica.as_mut().expect("present until the guard is dropped")
    }

    pub fn note_change(&mut self) {
        self.guard.note_change();
    }

    pub fn changes(&self) -> u64 {
        self.guard.changes()
    }
}

impl<D: Disk> Deref for Held<'_, D> {
    type Target = Replica<D>;

    fn deref(&self) -> &Replica<D> {
        self.replica.as_ref().expect("present until the guard is dropped")
    }
}

impl<D: Disk> DerefMut for Held<'_, D> {
    fn deref_mut(&mut self) -> &mut Replica<D> {
        self.note_change();
        self.quietly()
    }
}

impl<D: Disk> Drop for Held<'_, D> {
    fn drop(&mut self) {
        if let Some(mut replica) = self.replica.take().map(Replica::cast) {
            self.guard.swap(&mut replica);
            PLACEHOLDERS.lock().push(replica);
        }
    }
}
