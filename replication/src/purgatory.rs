//! Delayed requests that wait for a condition, a deadline or cancellation (F02, F04, P05).
//!
//! An operation is watched under every key that can satisfy it. After changing a partition, the
//! host releases the partition lock, calls [`Purgatory::check`] with its key and completes the
//! returned operations with no lock held.
//!
//! Invariants:
//! - An operation leaves exactly once: by check, expiry, cancellation or drain.
//! - No change is missed. The condition is evaluated again after registration, so either that
//!   evaluation or the writer's check sees a concurrent change.
//! - Only the operation's own lock is held while its condition is evaluated.
//!
//! The operation's lock is taken before any lock that its condition takes, so callers must not hold
//! a partition lock.
//!
//! A [`StandingWatch`] keeps an expired operation's registration so that the next operation on the
//! same keys can reuse it. State cached in the watch is dropped on the first change under any of
//! its keys, so it cannot outlive the partitions it describes. The broker does not use these; they
//! remain because they are released.
//!
//! A completed operation leaves empty entries under its other keys until those lists are checked,
//! grow or are swept. On a single thread, behaviour depends only on the order of calls.

use crate::time::Instant;
use crate::timer::{Timer, TimerKey};
use std::any::Any;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::purgatory::*;

const SHARDS: usize = 64;

/// The minimum list length at which adding a watcher purges completed entries.
const MIN_PURGE_LEN: usize = 16;

/// The minimum number of completions between two sweeps of all watch lists.
const SWEEP_AFTER: usize = 1000;

/// The reason an operation's condition is being evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trigger<'a, K> {
    /// The operation is being registered and must check all its keys.
    Registration,
    /// This key changed. The operation may limit its check to that key.
    Key(&'a K),
}

/// A request that can wait in a [`Purgatory`].
pub trait DelayedOperation: Send {
    /// The key under which changes are reported, usually a partition.
    type Key: Ord + Hash + Clone + Send;

    /// Whether the operation can complete. May lock partitions. It is called repeatedly, and must
    /// not call into the purgatory or have externally visible effects.
    fn is_satisfied(&self, trigger: Trigger<'_, Self::Key>) -> bool;
}

/// A registration shared by the watch lists and the timer. It is empty once its operation is taken.
#[derive(Debug)]
struct Watched<O> {
    operation: Mutex<Option<O>>,
    timer_key: Mutex<Option<TimerKey>>,
    /// Whether the registration is kept even while empty.
    is_standing: AtomicBool,
    /// State cached for the next operation while the registration is empty.
    cached_state: Mutex<Option<CachedState>>,
    /// Incremented each time the registration is reused.
    generation: AtomicU64,
    /// The number of watch list entries. It is zero until all of them have been added.
    entries: AtomicUsize,
}

/// Opaque host state cached in a [`StandingWatch`].
pub type CachedState = Box<dyn Any + Send>;

impl<O> Watched<O> {
    fn take(&self) -> Option<O> {
        lock(&self.operation).take()
    }

    fn take_cached_state(&self) -> Option<CachedState> {
        lock(&self.cached_state).take()
    }

    fn is_purgeable(&self) -> bool {
        // If the lock is held, the operation is being evaluated and may still be waiting.
        !self.is_standing.load(Ordering::Acquire)
            && self.operation.try_lock().is_ok_and(|operation| operation.is_none())
    }
}

/// A handle for cancelling a delayed operation. It does not keep a completed operation alive.
#[derive(Debug)]
pub struct WatchHandle<O> {
    watched: Arc<Watched<O>>,
    /// Detects that another operation has reused the registration.
    generation: u64,
}

impl<O> Clone for WatchHandle<O> {
    fn clone(&self) -> Self {
        Self { watched: self.watched.clone(), generation: self.generation }
    }
}

/// The registration of an expired operation, reusable by the next operation on the same keys.
#[derive(Debug)]
pub struct StandingWatch<O>(Option<Arc<Watched<O>>>);

impl<O> StandingWatch<O> {
    /// Caches state for the next operation until a watched key changes.
    pub fn cache_state(&self, cached_state: CachedState) {
        if let Some(watched) = &self.0 {
            *lock(&watched.cached_state) = Some(cached_state);
        }
    }

    /// Takes the cached state, if no watched key has changed.
    pub fn take_cached_state(&self) -> Option<CachedState> {
        self.0.as_ref()?.take_cached_state()
    }
}

impl<O> Drop for StandingWatch<O> {
    fn drop(&mut self) {
        if let Some(watched) = &self.0 {
            watched.is_standing.store(false, Ordering::Release);
            drop(watched.take_cached_state());
        }
    }
}

/// An operation that reached its deadline.
#[derive(Debug)]
pub struct Expired<O> {
    /// The operation.
    pub operation: O,
    /// Its registration, if it was made with [`Purgatory::watch_standing`].
    pub standing: Option<StandingWatch<O>>,
}

impl<O> WatchHandle<O> {
    /// The registration's reference count, including this handle. Used by leak tests.
    pub fn holders(&self) -> usize {
        Arc::strong_count(&self.watched)
    }
}

/// The result of [`Purgatory::watch`].
#[derive(Debug)]
pub enum Watch<O> {
    /// The condition already holds; the caller completes the operation.
    Satisfied(O),
    /// The operation was registered. Another thread may already be completing it.
    Parked(WatchHandle<O>),
}

/// The operations watching one key, in registration order.
#[derive(Debug)]
struct Watchers<O> {
    list: Vec<Arc<Watched<O>>>,
    /// The length that triggers the next purge. Doubling it keeps the amortized cost constant.
    purge_at: usize,
}

impl<O> Watchers<O> {
    fn add(&mut self, watched: Arc<Watched<O>>) {
        if self.list.len() >= self.purge_at {
            self.purge();
        }
        self.list.push(watched);
    }

    fn purge(&mut self) {
        self.list.retain(|watched| !watched.is_purgeable());
        self.purge_at = (2 * self.list.len()).max(MIN_PURGE_LEN);
    }
}

type WatchList<K, O> = BTreeMap<K, Watchers<O>>;

/// Delayed operations, indexed by watch key and by deadline.
#[derive(Debug)]
pub struct Purgatory<O: DelayedOperation> {
    shards: Vec<Mutex<WatchList<O::Key, O>>>,
    timer: Mutex<Timer<Arc<Watched<O>>>>,
    sweeps: SweepSchedule,
    counts: Counts,
}

/// Decides when to sweep. A sweep visits every entry, so it waits until half as many entries have
/// completed as the previous one kept. Its amortized cost then does not depend on how many
/// operations are waiting.
#[derive(Debug, Default)]
struct SweepSchedule {
    completed_operations: AtomicUsize,
    completed_entries: AtomicUsize,
    kept_entries: AtomicUsize,
}

impl SweepSchedule {
    fn on_completed<O>(&self, watched: &Watched<O>) {
        let entries = watched.entries.load(Ordering::Relaxed).max(1);
        self.completed_operations.fetch_add(1, Ordering::Relaxed);
        self.completed_entries.fetch_add(entries, Ordering::Relaxed);
    }

    fn is_due(&self) -> bool {
        self.completed_operations.load(Ordering::Relaxed) > SWEEP_AFTER
            && self.completed_entries.load(Ordering::Relaxed)
                >= self.kept_entries.load(Ordering::Relaxed) / 2
    }
}

/// Cumulative completion counters.
#[derive(Debug, Default)]
struct Counts {
    by_event: AtomicU64,
    by_deadline: AtomicU64,
    cancelled: AtomicU64,
}

/// The number of operations that have left a purgatory, by cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Completed {
    /// Operations satisfied after registration.
    pub by_event: u64,
    /// Operations that expired.
    pub by_deadline: u64,
    /// Operations that were cancelled.
    pub cancelled: u64,
}

impl<O: DelayedOperation> Default for Purgatory<O> {
    fn default() -> Self {
        Self::new()
    }
}

impl<O: DelayedOperation> Purgatory<O> {
    /// An empty purgatory.
    pub fn new() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::new(BTreeMap::new())).collect(),
            timer: Mutex::new(Timer::new()),
            sweeps: SweepSchedule::default(),
            counts: Counts::default(),
        }
    }

    /// Watches an operation under `keys` until `deadline`, unless it is already satisfied.
    pub fn watch<'k>(
        &self,
        operation: O,
        keys: impl IntoIterator<Item = &'k O::Key>,
        deadline: Instant,
    ) -> Watch<O>
    where
        O::Key: 'k,
    {
        if operation.is_satisfied(Trigger::Registration) {
            return Watch::Satisfied(operation);
        }
        self.register(operation, keys, deadline, false)
    }

    /// Like [`Self::watch`], but skips the first evaluation because the caller has just done it.
    pub fn watch_checked<'k>(
        &self,
        operation: O,
        keys: impl IntoIterator<Item = &'k O::Key>,
        deadline: Instant,
    ) -> Watch<O>
    where
        O::Key: 'k,
    {
        self.register(operation, keys, deadline, false)
    }

    /// Like [`Self::watch_checked`], but keeps the registration on expiry; see
    /// [`Self::expire_standing`].
    pub fn watch_standing<'k>(
        &self,
        operation: O,
        keys: impl IntoIterator<Item = &'k O::Key>,
        deadline: Instant,
    ) -> Watch<O>
    where
        O::Key: 'k,
    {
        self.register(operation, keys, deadline, true)
    }

    /// Watches an operation by reusing an expired operation's registration and keys.
    pub fn watch_again(
        &self,
        mut standing: StandingWatch<O>,
        operation: O,
        deadline: Instant,
    ) -> Watch<O> {
        let Some(watched) = standing.0.take() else { return Watch::Satisfied(operation) };
        {
            // Set both under the lock, so a thread that takes the operation also finds its timer
            // key.
            let mut empty = lock(&watched.operation);
            let timer_key = lock(&self.timer).schedule(deadline, watched.clone());
            *lock(&watched.timer_key) = Some(timer_key);
            watched.generation.fetch_add(1, Ordering::Relaxed);
            *empty = Some(operation);
        }
        self.recheck(watched)
    }

    fn register<'k>(
        &self,
        operation: O,
        keys: impl IntoIterator<Item = &'k O::Key>,
        deadline: Instant,
        is_standing: bool,
    ) -> Watch<O>
    where
        O::Key: 'k,
    {
        let watched = Arc::new(Watched {
            operation: Mutex::new(Some(operation)),
            timer_key: Mutex::new(None),
            is_standing: AtomicBool::new(is_standing),
            cached_state: Mutex::new(None),
            generation: AtomicU64::new(0),
            entries: AtomicUsize::new(0),
        });
        // Schedule the deadline first, so any thread that completes the operation can cancel it.
        *lock(&watched.timer_key) = Some(lock(&self.timer).schedule(deadline, watched.clone()));
        let mut entries = 0;
        for key in keys {
            entries += 1;
            let mut shard = lock(self.shard(key));
            match shard.get_mut(key) {
                Some(watchers) => watchers.add(watched.clone()),
                None => {
                    let list = vec![watched.clone()];
                    shard.insert(key.clone(), Watchers { list, purge_at: MIN_PURGE_LEN });
                }
            }
        }
        watched.entries.store(entries, Ordering::Relaxed);
        self.recheck(watched)
    }

    fn recheck(&self, watched: Arc<Watched<O>>) -> Watch<O> {
        let generation = watched.generation.load(Ordering::Relaxed);
        // A change just before registration found no watcher, so evaluate again (F04).
        match self.take_if_satisfied(&watched, Trigger::Registration) {
            Some(operation) => Watch::Satisfied(operation),
            None => Watch::Parked(WatchHandle { watched, generation }),
        }
    }

    /// Removes and returns the satisfied operations that watch `key`, in registration order. The
    /// caller completes them, and must not hold any lock that a condition takes.
    pub fn check(&self, key: &O::Key) -> Vec<O> {
        let watching: Vec<Arc<Watched<O>>> = match lock(self.shard(key)).get(key) {
            Some(watchers) => watchers.list.clone(),
            None => return Vec::new(),
        };
        let mut satisfied = Vec::new();
        for watched in &watching {
            satisfied.extend(self.take_if_satisfied(watched, Trigger::Key(key)));
        }
        self.purge_key(key);
        self.maybe_sweep();
        satisfied
    }

    /// Removes and returns the operations whose deadline is at or before `now`, earliest first.
    pub fn expire(&self, now: Instant) -> Vec<O> {
        self.expire_standing(now).into_iter().map(|expired| expired.operation).collect()
    }

    /// Like [`Self::expire`], but also returns standing registrations.
    pub fn expire_standing(&self, now: Instant) -> Vec<Expired<O>> {
        let mut expired = Vec::new();
        loop {
            // Not `while let`: the timer's lock must not be held while the operation's is taken.
            let due = lock(&self.timer).pop_due(now);
            let Some(watched) = due else { break };
            if let Some(operation) = watched.take() {
                self.sweeps.on_completed(&watched);
                self.counts.by_deadline.fetch_add(1, Ordering::Relaxed);
                let is_standing = watched.is_standing.load(Ordering::Acquire);
                let standing = is_standing.then(|| StandingWatch(Some(watched)));
                expired.push(Expired { operation, standing });
            }
        }
        self.maybe_sweep();
        expired
    }

    /// The next time to call [`Self::expire`], if any operation is waiting.
    pub fn next_deadline(&self) -> Option<Instant> {
        lock(&self.timer).next_deadline()
    }

    /// Removes an operation regardless of its condition, for example because its connection closed.
    /// Returns `None` if it has already completed.
    pub fn cancel(&self, handle: &WatchHandle<O>) -> Option<O> {
        let WatchHandle { watched, generation } = handle;
        let mut waiting = lock(&watched.operation);
        if watched.generation.load(Ordering::Relaxed) != *generation {
            return None;
        }
        let operation = waiting.take()?;
        drop(waiting);
        self.counts.cancelled.fetch_add(1, Ordering::Relaxed);
        self.on_taken(watched);
        self.maybe_sweep();
        Some(operation)
    }

    /// Removes all operations in deadline order, for shutdown.
    pub fn drain(&self) -> Vec<O> {
        let all = self.expire(Instant(std::time::Duration::MAX));
        self.sweep();
        all
    }

    /// The number of waiting operations (`NumDelayedOperations`).
    pub fn delayed(&self) -> usize {
        lock(&self.timer).len()
    }

    /// The number of watch list entries, including completed ones not yet purged (`PurgatorySize`).
    pub fn watched(&self) -> usize {
        self.shards
            .iter()
            .map(|shard| lock(shard).values().map(|watchers| watchers.list.len()).sum::<usize>())
            .sum()
    }

    /// The cumulative completion counts.
    pub fn completed(&self) -> Completed {
        Completed {
            by_event: self.counts.by_event.load(Ordering::Relaxed),
            by_deadline: self.counts.by_deadline.load(Ordering::Relaxed),
            cancelled: self.counts.cancelled.load(Ordering::Relaxed),
        }
    }

    /// The number of operations watching `key`.
    pub fn waiting_under(&self, key: &O::Key) -> usize {
        lock(self.shard(key))
            .get(key)
            .map_or(0, |own| own.list.iter().filter(|watched| !watched.is_purgeable()).count())
    }

    /// Visits the first `limit` operations that watch `key`, with their deadlines. The operation's
    /// lock is held, as for a condition.
    pub fn inspect(&self, key: &O::Key, limit: usize, visit: &mut dyn FnMut(&O, Instant)) {
        let watching = lock(self.shard(key)).get(key).map_or(Vec::new(), |own| own.list.clone());
        let mut left = limit;
        for watched in &watching {
            let deadline = lock(&watched.timer_key).map(|key| key.deadline());
            if left > 0
                && let (Some(operation), Some(deadline)) = (&*lock(&watched.operation), deadline)
            {
                visit(operation, deadline);
                left -= 1;
            }
        }
    }

    fn take_if_satisfied(&self, watched: &Watched<O>, trigger: Trigger<'_, O::Key>) -> Option<O> {
        let mut guard = lock(&watched.operation);
        if guard.is_none() {
            drop(guard);
            drop(watched.take_cached_state());
            return None;
        }
        let satisfied = guard.as_ref().is_some_and(|operation| operation.is_satisfied(trigger));
        let taken = if satisfied { guard.take() } else { None };
        drop(guard);
        if taken.is_some() {
            self.counts.by_event.fetch_add(1, Ordering::Relaxed);
            self.on_taken(watched);
        }
        taken
    }

    fn on_taken(&self, watched: &Watched<O>) {
        watched.is_standing.store(false, Ordering::Release);
        self.sweeps.on_completed(watched);
        let key = lock(&watched.timer_key).take();
        if let Some(key) = key {
            lock(&self.timer).cancel(key);
        }
    }

    fn purge_key(&self, key: &O::Key) {
        let mut shard = lock(self.shard(key));
        if let Some(watchers) = shard.get_mut(key) {
            watchers.purge();
            if watchers.list.is_empty() {
                shard.remove(key);
            }
        }
    }

    fn maybe_sweep(&self) {
        if self.sweeps.is_due() {
            self.sweep();
        }
    }

    fn sweep(&self) {
        self.sweeps.completed_operations.store(0, Ordering::Relaxed);
        self.sweeps.completed_entries.store(0, Ordering::Relaxed);
        let mut kept = 0;
        for shard in &self.shards {
            lock(shard).retain(|_, watchers| {
                watchers.purge();
                kept += watchers.list.len();
                !watchers.list.is_empty()
            });
        }
        self.sweeps.kept_entries.store(kept, Ordering::Relaxed);
    }

    fn shard(&self, key: &O::Key) -> &Mutex<WatchList<O::Key, O>> {
        // `DefaultHasher::new` has fixed keys: the same key is in the same shard in every run.
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        &self.shards[hasher.finish() as usize % SHARDS]
    }
}

/// Ignores poisoning, because a condition that panics has not modified the purgatory.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
