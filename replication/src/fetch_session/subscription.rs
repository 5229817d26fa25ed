//! Links a session to the partitions it has read, so that a fetch visits only those that changed.
//!
//! Each successful read of an incremental fetch creates a [`Subscription`], which the host attaches
//! to the partition. The partition calls [`Subscription::on_change`] whenever it changes. That has
//! two effects:
//!
//! - an *idle* subscription, whose partition the session's fetches skip, stops being idle;
//! - the session's delayed fetch evaluates the partition at its next check.
//!
//! An idle subscription derives from its session how many fetches skipped it and when the last one
//! arrived, so those fetches do no work for it.
//!
//! A follower's partition is idle only while the follower is in the ISR and the whole log is
//! committed. Its caught-up time (H09) is then copied from the session whenever the partition is
//! locked.
//!
//! Lock order: session, partition, subscription, [`SessionWatch`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use protocol::{LeaderEpoch, SessionId, TopicIdPartition};

use super::context::lock;
use super::partitions::PartitionSlot;
use crate::delayed_fetch::{ByteTally, ParkedPartition, PartitionStatus, try_complete_with};
use crate::time::Instant;
use crate::trace::FetchCompletion;

/// What a delayed fetch needs to know about one partition read.
#[derive(Clone, Debug)]
pub struct WatchedRead {
    /// The partition that was read.
    pub partition: TopicIdPartition,
    /// The leader epoch in the request.
    pub current_leader_epoch: LeaderEpoch,
    /// The position and limits of the read.
    pub parked: ParkedPartition,
    /// Whether the replication throttle withheld records (KIP-73).
    pub is_throttled: bool,
}

/// The state that a session shares with its subscriptions.
#[derive(Debug)]
pub(super) struct SessionWatch {
    id: SessionId,
    state: Mutex<WatchState>,
}

#[derive(Debug, Default)]
struct WatchState {
    /// The number of fetches so far, and the time of the last.
    fetches: u64,
    fetched_at: Instant,
    /// The partitions that have stopped being idle since the session last took this list.
    woken: Vec<PartitionSlot>,
    /// The subscriptions that the last fetch, if it is delayed, has yet to evaluate.
    unchecked: Vec<Weak<Subscription>>,
}

impl SessionWatch {
    pub(super) fn new(id: SessionId) -> Arc<Self> {
        Arc::new(Self { id, state: Mutex::default() })
    }

    /// Records a fetch, which skips every partition that is still idle. Returns its number and the
    /// woken partitions.
    pub(super) fn begin_fetch(&self, now: Instant) -> (u64, Vec<PartitionSlot>) {
        let mut state = lock(&self.state);
        state.fetches += 1;
        state.fetched_at = now;
        // None of these is idle, so this fetch reads them and replaces their subscriptions.
        state.unchecked.clear();
        (state.fetches, std::mem::take(&mut state.woken))
    }

    pub(super) fn take_woken(&self) -> Vec<PartitionSlot> {
        std::mem::take(&mut lock(&self.state).woken)
    }
}

/// A session's interest in one partition, from one read of it until the next.
#[derive(Debug)]
pub struct Subscription {
    watch: Arc<SessionWatch>,
    slot: PartitionSlot,
    read: WatchedRead,
    state: Mutex<SubscriptionState>,
    is_closed: AtomicBool,
}

#[derive(Debug, Default)]
struct SubscriptionState {
    /// While idle, the number of the last fetch that the next two fields account for.
    idle_since: Option<u64>,
    skipped: u64,
    skipped_at: Option<Instant>,
    /// Whether the subscription is in [`WatchState::unchecked`].
    is_unchecked: bool,
}

impl SubscriptionState {
    fn catch_up(&mut self, watch: &WatchState) {
        if let Some(since) = self.idle_since.as_mut().filter(|since| **since < watch.fetches) {
            self.skipped += watch.fetches - std::mem::replace(since, watch.fetches);
            self.skipped_at = Some(watch.fetched_at);
        }
    }
}

impl Subscription {
    pub(super) fn new(
        watch: &Arc<SessionWatch>,
        slot: PartitionSlot,
        read: WatchedRead,
        idle_since: Option<u64>,
    ) -> Arc<Self> {
        let state = Mutex::new(SubscriptionState { idle_since, ..SubscriptionState::default() });
        let is_closed = AtomicBool::new(false);
        let subscription = Arc::new(Self { watch: watch.clone(), slot, read, state, is_closed });
        if idle_since.is_none() {
            // It may already have bytes that count towards `min_bytes`.
            subscription.on_change();
        }
        subscription
    }

    /// The session's id, under which its delayed fetch waits.
    pub fn session_id(&self) -> SessionId {
        self.watch.id
    }

    /// Reports that another read of the partition might give a different result.
    pub fn on_change(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        if state.is_unchecked || self.is_closed() {
            return;
        }
        let mut watch = lock(&self.watch.state);
        state.catch_up(&watch);
        if state.idle_since.take().is_some() {
            watch.woken.push(self.slot);
        }
        state.is_unchecked = true;
        watch.unchecked.push(Arc::downgrade(self));
    }

    /// Whether the session has dropped the subscription. The partition should do the same.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// The time of the last fetch that skipped the partition.
    pub fn last_skipped_at(&self) -> Option<Instant> {
        self.caught_up(|state| state.skipped_at)
    }

    /// The number of fetches that have skipped the partition since the last call.
    pub fn take_skipped(&self) -> u64 {
        self.caught_up(|state| std::mem::take(&mut state.skipped))
    }

    fn caught_up<T>(&self, access: impl FnOnce(&mut SubscriptionState) -> T) -> T {
        let mut state = lock(&self.state);
        if state.idle_since.is_some() {
            state.catch_up(&lock(&self.watch.state));
        }
        access(&mut state)
    }
}

/// The session's end of a subscription. Dropping it closes the subscription.
#[derive(Debug)]
pub(super) struct OwnedSubscription(pub(super) Arc<Subscription>);

impl Drop for OwnedSubscription {
    fn drop(&mut self) {
        self.0.caught_up(|state| state.idle_since = None);
        self.0.is_closed.store(true, Ordering::Release);
    }
}

/// The completion condition of a delayed incremental fetch (F04).
#[derive(Debug)]
pub struct SessionWait {
    watch: Arc<SessionWatch>,
    /// The fetch's number in its session.
    fetch: u64,
    skipped: usize,
    has_postponed: bool,
    available: Mutex<AvailableBytes>,
}

/// The bytes that count towards `min_bytes`, as of each partition's last evaluation.
#[derive(Debug, Default)]
struct AvailableBytes {
    by_slot: BTreeMap<PartitionSlot, u64>,
    total: u64,
}

impl ByteTally<PartitionSlot> for AvailableBytes {
    fn record(&mut self, slot: PartitionSlot, bytes: u64) {
        let before = match bytes {
            0 => self.by_slot.remove(&slot),
            _ => self.by_slot.insert(slot, bytes),
        };
        self.total = self.total - before.unwrap_or(0) + bytes;
    }

    fn total(&self) -> u64 {
        self.total
    }
}

impl SessionWait {
    pub(super) fn new(
        watch: Arc<SessionWatch>,
        fetch: u64,
        skipped: usize,
        has_postponed: bool,
    ) -> Self {
        Self { watch, fetch, skipped, has_postponed, available: Mutex::default() }
    }

    /// The session's id.
    pub fn session_id(&self) -> SessionId {
        self.watch.id
    }

    /// The number of partitions that the fetch did not read.
    pub fn skipped(&self) -> usize {
        self.skipped
    }

    /// Whether pacing left partitions for the next fetch, in which case this one must not wait.
    pub fn has_postponed(&self) -> bool {
        self.has_postponed
    }

    /// Gives the same result as [`crate::delayed_fetch::try_complete`] over all partitions, but
    /// calls `status` only for those that changed since the last call. The fetch must complete once
    /// this returns a reason. That includes a fetch superseded by another in its session (S01).
    pub fn try_complete(
        &self,
        min_bytes: i32,
        status: impl Fn(&WatchedRead) -> PartitionStatus,
    ) -> Option<FetchCompletion> {
        let unchecked = {
            let mut watch = lock(&self.watch.state);
            if watch.fetches != self.fetch {
                return Some(FetchCompletion::Superseded);
            }
            std::mem::take(&mut watch.unchecked)
        };
        let open = unchecked.iter().filter_map(Weak::upgrade).filter(|it| !it.is_closed());
        let changed = open.map(|subscription| {
            // Clear the flag first, so that a change during the evaluation is not lost.
            lock(&subscription.state).is_unchecked = false;
            (subscription.slot, subscription.read.parked, status(&subscription.read))
        });
        try_complete_with(min_bytes, &mut *lock(&self.available), changed)
    }
}
