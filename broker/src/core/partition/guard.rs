//! The partition lock's guard, which reports changes to fetch sessions and periodic tasks.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use protocol::{LeaderEpoch, NodeId, Offset};
use replication::LogOffsetMetadata;
use replication::fetch_session::Subscription;

use super::subscribers::IdleFollowers;
use super::{Partition, Replica};

/// The state under the partition lock.
#[derive(Debug)]
pub(super) struct Locked {
    replica: Replica,
    idle_followers: IdleFollowers,
    /// The log start offset as of the last reported change.
    log_start: Offset,
}

impl Locked {
    pub(super) fn new(replica: Replica) -> Self {
        let log_start = replica.log.log_start_offset();
        Self { replica, idle_followers: IdleFollowers::default(), log_start }
    }
}

/// What an empty fetch response depends on.
#[derive(PartialEq, Debug)]
struct Visible {
    log_start: Offset,
    log_end: LogOffsetMetadata,
    high_watermark: Offset,
    first_unstable: Option<Offset>,
    leader_epoch: LeaderEpoch,
    is_interrupted: bool,
}

impl Visible {
    fn of(replica @ Replica { state, log, .. }: &Replica) -> Self {
        Self {
            log_start: log.log_start_offset(),
            log_end: log.log_end(),
            high_watermark: state.high_watermark().offset,
            first_unstable: replica.facts().first_unstable.map(|first| first.offset),
            leader_epoch: state.leader_epoch(),
            is_interrupted: log.is_interrupted(),
        }
    }
}

/// A locked replica. Mutable access counts as a change, except through
/// [`ReplicaGuard::untracked`].
pub struct ReplicaGuard<'a> {
    locked: MutexGuard<'a, Locked>,
    partition: &'a Partition,
    is_changed: bool,
    /// Whether there was mutable access that does not count as a change.
    has_untracked_access: bool,
    /// In debug builds, the state before the first untracked access.
    before_untracked: Option<Box<Visible>>,
}

impl<'a> ReplicaGuard<'a> {
    pub(super) fn new(partition: &'a Partition) -> Self {
        let mut locked = partition.locked.lock();
        let Locked { replica, idle_followers, .. } = &mut *locked;
        idle_followers.record_fetches(&mut replica.state);
        Self {
            locked,
            partition,
            is_changed: false,
            has_untracked_access: false,
            before_untracked: None,
        }
    }

    /// Exchanges the replica with `other`, which does not count as a change. The exchange must be
    /// undone before unlocking.
    pub(crate) fn swap(&mut self, other: &mut Replica) {
        self.has_untracked_access = true;
        std::mem::swap(&mut self.locked.replica, other);
    }

    /// Mutable access for changes that cannot affect a fetch response, such as caching a position,
    /// flushing, or recording follower progress. Debug builds assert this when unlocking.
    pub fn untracked(&mut self) -> &mut Replica {
        self.has_untracked_access = true;
        let replica = &mut self.locked.replica;
        if cfg!(debug_assertions) {
            self.before_untracked.get_or_insert_with(|| Box::new(Visible::of(replica)));
        }
        replica
    }

    /// Counts a change that was made through untracked access.
    pub fn note_change(&mut self) {
        self.is_changed = true;
    }

    /// The value that the change counter will have after unlocking.
    pub fn changes(&self) -> u64 {
        self.partition.changes() + u64::from(self.is_changed)
    }

    /// Attaches a session's subscription. `idle_follower` is the session's follower, if the
    /// subscription is idle.
    pub(crate) fn subscribe(
        &mut self,
        subscription: Arc<Subscription>,
        idle_follower: Option<NodeId>,
    ) {
        if let Some(follower) = idle_follower {
            self.locked.idle_followers.add(follower, subscription.clone());
        }
        let partition = self.partition;
        let mut subscribers = partition.subscribers.lock();
        subscribers.add(subscription, &partition.counts);
        // Removal does not take the partition lock, and may have followed the lookup.
        if partition.is_removed() {
            subscribers.on_change(&partition.counts);
        }
    }

    /// Ends a follower's idle period because a fetch has updated its state. If that fetch is from
    /// another session, the idle one has to report its own position again.
    pub(crate) fn on_follower_fetch(&mut self, follower: NodeId) {
        self.locked.idle_followers.wake(follower);
    }
}

impl Deref for ReplicaGuard<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.locked.replica
    }
}

impl DerefMut for ReplicaGuard<'_> {
    fn deref_mut(&mut self) -> &mut Replica {
        self.is_changed = true;
        &mut self.locked.replica
    }
}

impl Drop for ReplicaGuard<'_> {
    fn drop(&mut self) {
        let partition = self.partition;
        let Locked { replica, idle_followers, log_start } = &mut *self.locked;
        if !self.is_changed {
            if let Some(before) = self.before_untracked.take().filter(|_| !std::thread::panicking())
            {
                assert_eq!(*before, Visible::of(replica), "untracked change to {:?}", partition.id);
            }
            // A checker must not rely on the claim that nothing visible has changed.
            if self.has_untracked_access {
                partition.enqueue_for_inspection();
            }
            return;
        }
        let state = &replica.state;
        let led_epoch = if state.is_leader() { state.leader_epoch() } else { LeaderEpoch::NONE };
        partition.led_epoch.store(led_epoch.get(), Ordering::Release);
        if *log_start != replica.log.log_start_offset() {
            *log_start = replica.log.log_start_offset();
            partition.on_log_start_moved();
        }
        idle_followers.clear();
        partition.on_change();
    }
}
