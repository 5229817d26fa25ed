//! The server-side session cache: session lifecycle (S01) and eviction (S02).
//!
//! Each shard owns a range of session ids, so an id identifies its shard, and an equal share of
//! `max.incremental.fetch.session.cache.slots`. A full shard evicts the first of:
//!
//! 1. the least recently used session, if idle for longer than the eviction age;
//! 2. the smallest unprivileged session, if the new session is privileged;
//! 3. the smallest session that is older than the eviction age and no more privileged, if the new
//!    session has strictly more partitions.
//!
//! If none applies, the request is served without a session.
//!
//! Invariant: `by_last_use` and the eviction indexes refer only to current entries of `sessions`.

use super::active::ActivePartitions;
use super::context::{
    CachedState, FETCH_SESSION_ID_NOT_FOUND, FETCH_SESSION_TOPIC_ID_ERROR, FetchContext,
    INVALID_FETCH_SESSION_EPOCH, SessionRequest, lock,
};
use super::partitions::{PartitionSet, SessionPartition};
use super::share::ShareSessions;
use crate::partition::FetchReader;
use crate::time::Instant;
use protocol::types::{SessionEpoch, SessionId};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A source of session ids. It is injected to keep simulations deterministic.
pub trait SessionIdSource: Send {
    /// Returns any id in `low..high`. The cache retries if the id is in use.
    fn next_id(&mut self, low: i32, high: i32) -> i32;
}

/// Session ids from a seeded SplitMix64. Ids need to be well distributed, but not secret.
#[derive(Clone, Debug)]
pub struct SeededSessionIds(SplitMix64);

impl SeededSessionIds {
    /// Creates the id sequence for `seed`.
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }
}

impl SessionIdSource for SeededSessionIds {
    fn next_id(&mut self, low: i32, high: i32) -> i32 {
        let bits = self.0.next_u64();
        let width = i64::from(high) - i64::from(low);
        let step = (bits >> 1) as i64 % width.max(1);
        low.saturating_add(step as i32)
    }
}

/// Session cache limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionCacheConfig {
    /// `max.incremental.fetch.session.cache.slots`, shared evenly by the shards. 0 turns sessions off.
    pub slots: usize,
    /// The number of independently locked shards; at least 1.
    pub shards: usize,
    /// The idle time after which any new session can evict a session.
    pub eviction_age: Duration,
}

impl Default for SessionCacheConfig {
    fn default() -> Self {
        Self { slots: 1000, shards: 8, eviction_age: Duration::from_millis(120_000) }
    }
}

/// The state of one session, locked separately from its shard.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) partitions: PartitionSet,
    pub(super) active: ActivePartitions,
    pub(super) epoch: SessionEpoch,
    uses_topic_ids: bool,
    /// Only the released API sets this. It is dropped when a request changes the session.
    pub(super) cached_state: Option<CachedState>,
}

/// A copy of a session's state, with one of its partitions.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SessionSummary {
    /// The session id.
    pub id: SessionId,
    /// The epoch that the next request must have.
    pub epoch: SessionEpoch,
    /// Whether a follower created the session.
    pub is_follower: bool,
    /// The sender of the last incremental fetch.
    pub reader: Option<FetchReader>,
    /// The number of partitions.
    pub partitions: usize,
    /// The time of the last request.
    pub last_used: Instant,
    /// The partition that was looked up.
    pub partition: SessionPartition,
}

/// Order of eviction: unprivileged first, then smaller, then by id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct EvictionKey {
    privileged: bool,
    size: usize,
    id: i32,
}

#[derive(Debug)]
struct CacheEntry {
    session: Arc<Mutex<Session>>,
    /// Who may continue or close the session.
    owner: String,
    privileged: bool,
    created: Instant,
    last_used: Instant,
    /// The partition count at last use, which determines the eviction rank.
    size: usize,
}

impl CacheEntry {
    fn eviction_key(&self, id: i32) -> EvictionKey {
        EvictionKey { privileged: self.privileged, size: self.size, id }
    }
}

#[derive(Debug, Default)]
struct Shard {
    sessions: BTreeMap<i32, CacheEntry>,
    by_last_use: BTreeSet<(Instant, i32)>,
    evictable_by_privileged: BTreeSet<EvictionKey>,
    evictable_by_all: BTreeSet<EvictionKey>,
    partitions: usize,
}

/// The sessions of a broker.
pub struct FetchSessionCache {
    shards: Vec<Mutex<Shard>>,
    share_sessions: ShareSessions,
    slots_per_shard: usize,
    ids_per_shard: i32,
    eviction_age: Duration,
    ids: Mutex<Box<dyn SessionIdSource>>,
    next_shard: AtomicUsize,
    evictions: AtomicU64,
}

impl std::fmt::Debug for FetchSessionCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FetchSessionCache")
            .field("shards", &self.shards.len())
            .field("sessions", &self.session_count())
            .finish_non_exhaustive()
    }
}

impl FetchSessionCache {
    /// An empty cache.
    pub fn new(config: SessionCacheConfig, ids: Box<dyn SessionIdSource>) -> Self {
        let shards = config.shards.clamp(1, 1024);
        Self {
            shards: (0..shards).map(|_| Mutex::new(Shard::default())).collect(),
            share_sessions: ShareSessions::default(),
            slots_per_shard: config.slots / shards,
            ids_per_shard: i32::MAX / shards as i32,
            eviction_age: config.eviction_age,
            ids: Mutex::new(ids),
            next_shard: AtomicUsize::new(0),
            evictions: AtomicU64::new(0),
        }
    }

    /// The shard for share sessions. They use none of the slots, and the counts below omit them.
    pub fn share_sessions(&self) -> &ShareSessions {
        &self.share_sessions
    }

    /// Applies a request to the session state machine (S01) and returns its context.
    pub fn new_context(&self, request: SessionRequest, now: Instant) -> FetchContext {
        self.new_context_as("", request, now)
    }

    /// Like [`Self::new_context`]. A session exists only for the `owner` that created it.
    pub fn new_context_as(
        &self,
        owner: &str,
        request: SessionRequest,
        now: Instant,
    ) -> FetchContext {
        let id = request.session_id;
        let shard = self.shard_of(id).filter(|_| id != SessionId::NONE).map(lock);
        let shard = shard
            .filter(|shard| shard.sessions.get(&id.get()).is_some_and(|one| one.owner == owner));
        if request.is_full() {
            // A full request always closes the session it refers to.
            if let Some(mut shard) = shard {
                shard.remove(id.get());
            }
            if request.session_epoch == SessionEpoch::FINAL {
                return FetchContext::sessionless(request.partitions);
            }
            return FetchContext::full(request, owner);
        }
        match shard {
            Some(mut shard) => shard.continue_session(request, now, self.eviction_age),
            None => FetchContext::error(FETCH_SESSION_ID_NOT_FOUND),
        }
    }

    /// The partitions that `request` would read, without applying it to its session. `None` if the
    /// request would get a session error.
    pub fn peek(&self, request: &SessionRequest) -> Option<BTreeSet<super::PartitionKey>> {
        let mut keys: BTreeSet<_> = request.partitions.iter().map(|(key, _)| key.clone()).collect();
        if request.is_full() {
            return Some(keys);
        }
        let shard = lock(self.shard_of(request.session_id)?);
        let session = lock(&shard.sessions.get(&request.session_id.get())?.session);
        if session.epoch != request.session_epoch
            || session.uses_topic_ids != request.uses_topic_ids()
        {
            return None;
        }
        keys.extend(session.partitions.iter().map(|partition| partition.key.clone()));
        for key in &request.forgotten {
            keys.remove(key);
        }
        Some(keys)
    }

    /// Creates a session, evicting another if necessary (S02). Returns id 0 if there is no room.
    pub(super) fn maybe_create_session(
        &self,
        partitions: PartitionSet,
        owner: String,
        privileged: bool,
        uses_topic_ids: bool,
        now: Instant,
    ) -> SessionId {
        let number = self.next_shard.fetch_add(1, Ordering::Relaxed) % self.shards.len();
        let mut shard = lock(&self.shards[number]);
        if shard.sessions.len() >= self.slots_per_shard {
            let incoming = EvictionKey { privileged, size: partitions.len(), id: 0 };
            let Some(evicted) = shard.evictable_for(incoming, now, self.eviction_age) else {
                return SessionId::NONE;
            };
            shard.remove(evicted);
            self.evictions.fetch_add(1, Ordering::Relaxed);
        }
        let id = self.unused_id(number as i32, &shard);
        let session = Session {
            partitions,
            active: ActivePartitions::new(SessionId(id)),
            epoch: SessionEpoch::INITIAL.next(),
            uses_topic_ids,
            cached_state: None,
        };
        shard.insert(id, session, owner, privileged, now, self.eviction_age);
        SessionId(id)
    }

    fn unused_id(&self, shard_number: i32, shard: &Shard) -> i32 {
        let low = (shard_number * self.ids_per_shard).max(1);
        let high = (shard_number + 1) * self.ids_per_shard;
        let mut ids = lock(&self.ids);
        loop {
            let id = ids.next_id(low, high).clamp(low, high - 1);
            if !shard.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    /// The shard that owns `id`, or `None` if the id is outside every shard's range.
    fn shard_of(&self, id: SessionId) -> Option<&Mutex<Shard>> {
        let number = usize::try_from(id.get()).ok()? / self.ids_per_shard as usize;
        self.shards.get(number)
    }

    /// The sessions that include one of `keys`, in order of their ids.
    pub fn sessions_with(&self, keys: &[super::PartitionKey]) -> Vec<SessionSummary> {
        let mut found = Vec::new();
        for shard in &self.shards {
            for (id, entry) in &lock(shard).sessions {
                let session = lock(&entry.session);
                let slot = keys.iter().find_map(|key| session.partitions.find(key));
                let partition = slot.and_then(|slot| session.partitions.get(slot));
                found.extend(partition.map(|partition| SessionSummary {
                    id: SessionId(*id),
                    epoch: session.epoch,
                    is_follower: entry.privileged,
                    reader: session.active.reader(),
                    partitions: session.partitions.len(),
                    last_used: entry.last_used,
                    partition: partition.clone(),
                }));
            }
        }
        found
    }

    /// The number of sessions (`NumIncrementalFetchSessions`).
    pub fn session_count(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).sessions.len()).sum()
    }

    /// The number of partitions in all sessions (`NumIncrementalFetchPartitionsCached`).
    pub fn partition_count(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).partitions).sum()
    }

    /// The total number of evictions (`IncrementalFetchSessionEvictionsPerSec`).
    pub fn eviction_count(&self) -> u64 {
        self.evictions.load(Ordering::Relaxed)
    }
}

impl Shard {
    fn continue_session(
        &mut self,
        request: SessionRequest,
        now: Instant,
        eviction_age: Duration,
    ) -> FetchContext {
        let id = request.session_id;
        let Some(entry) = self.sessions.get(&id.get()) else {
            return FetchContext::error(FETCH_SESSION_ID_NOT_FOUND);
        };
        let shared = entry.session.clone();
        let mut session = lock(&shared);
        if session.epoch != request.session_epoch {
            return FetchContext::error(INVALID_FETCH_SESSION_EPOCH);
        }
        if session.uses_topic_ids != request.uses_topic_ids() {
            return FetchContext::error(FETCH_SESSION_TOPIC_ID_ERROR);
        }
        if !request.partitions.is_empty() || !request.forgotten.is_empty() {
            session.cached_state = None;
        }
        for (key, fetch) in &request.partitions {
            let Session { partitions, active, .. } = &mut *session;
            let size = partitions.len();
            let slot = partitions.upsert(key.clone(), *fetch);
            if partitions.len() > size {
                active.on_added(partitions, slot);
            } else {
                active.on_updated(slot);
            }
        }
        // Removals run last, so a partition in both lists is removed (S06).
        for key in &request.forgotten {
            if let Some(slot) = session.partitions.remove(key) {
                session.active.on_removed(slot);
            }
        }
        let size = session.partitions.len();
        if size == 0 {
            drop(session);
            self.remove(id.get());
            return FetchContext::sessionless(request.partitions);
        }
        session.epoch = session.epoch.next();
        let expected_epoch = session.epoch;
        drop(session);
        self.touch(id.get(), size, now, eviction_age);
        FetchContext::incremental(shared, id, expected_epoch)
    }

    fn insert(
        &mut self,
        id: i32,
        session: Session,
        owner: String,
        privileged: bool,
        now: Instant,
        eviction_age: Duration,
    ) {
        let size = session.partitions.len();
        let session = Arc::new(Mutex::new(session));
        let entry = CacheEntry { session, owner, privileged, created: now, last_used: now, size };
        self.partitions += size;
        self.sessions.insert(id, entry);
        self.rank(id, eviction_age, now);
    }

    fn touch(&mut self, id: i32, size: usize, now: Instant, eviction_age: Duration) {
        self.unrank(id);
        if let Some(entry) = self.sessions.get_mut(&id) {
            self.partitions = self.partitions - entry.size + size;
            entry.last_used = now;
            entry.size = size;
        }
        self.rank(id, eviction_age, now);
    }

    fn remove(&mut self, id: i32) {
        self.unrank(id);
        if let Some(entry) = self.sessions.remove(&id) {
            self.partitions -= entry.size;
        }
    }

    fn rank(&mut self, id: i32, eviction_age: Duration, now: Instant) {
        let Some(entry) = self.sessions.get(&id) else {
            return;
        };
        let key = entry.eviction_key(id);
        let is_old = now.since(entry.created) > eviction_age;
        self.by_last_use.insert((entry.last_used, id));
        if is_old || !entry.privileged {
            self.evictable_by_privileged.insert(key);
        }
        if is_old {
            self.evictable_by_all.insert(key);
        }
    }

    fn unrank(&mut self, id: i32) {
        let Some(entry) = self.sessions.get(&id) else {
            return;
        };
        let key = entry.eviction_key(id);
        self.by_last_use.remove(&(entry.last_used, id));
        self.evictable_by_privileged.remove(&key);
        self.evictable_by_all.remove(&key);
    }

    /// Chooses the session to evict in favour of a new one, if any qualifies (S02).
    fn evictable_for(
        &self,
        incoming: EvictionKey,
        now: Instant,
        eviction_age: Duration,
    ) -> Option<i32> {
        let (last_used, least_recent) = self.by_last_use.first()?;
        if now.since(*last_used) > eviction_age {
            return Some(*least_recent);
        }
        let candidates = if incoming.privileged {
            &self.evictable_by_privileged
        } else {
            &self.evictable_by_all
        };
        candidates.first().filter(|least| incoming > **least).map(|least| least.id)
    }
}
