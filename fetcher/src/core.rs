//! The fetcher state machine for one leader: partition state, backoff and the choice of the next
//! request (T07, T09 to T11; KIP-227, KIP-320, KIP-595). Responses are handled in `response.rs` and
//! `offsets.rs`.
//!
//! Invariants:
//! - At most one request is in flight.
//! - A partition's fetch offset equals its log end offset; one replica call updates both.
//! - A response applies only if the partition is still fetching at the same epoch and offset (T10).
//! - The session contains exactly the ready partitions, so a request costs only the changes.
//! - A partition is in at most one of the session, the backoff queue and the ListOffsets queue.
//!
//! They are asserted in release builds, in constant time. The assertions cover only the fetcher's
//! own bookkeeping, so neither a response nor a replica can trigger one.

use crate::access::{ByRef, PartitionFailure, ReplicaAccess, ReplicaError};
use crate::log_starts::LogStartSweep;
use crate::partition::{FetchState, FollowAssignment, Phase, key_of};
use crate::request::{self, OffsetQuery};
use protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use replication::bugs::{self, HistoricalBug};
use replication::fetch_session::{
    FetchSessionHandler, PACED_PARTITIONS, PartitionKey, request_pacing,
};
use replication::time::Instant;
use replication::trace::{Event, Why};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The initial backoff when the leader's metadata may be stale.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);

/// Settings of the fetchers of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetcherConfig {
    /// This broker.
    pub replica_id: NodeId,
    /// `replica.fetch.wait.max.ms`.
    pub max_wait: Duration,
    /// `replica.fetch.min.bytes`.
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub response_max_bytes: i32,
    /// `replica.fetch.max.bytes`, per partition.
    pub partition_max_bytes: i32,
    /// `replica.fetch.backoff.ms`.
    pub backoff: Duration,
}

impl FetcherConfig {
    /// Kafka's defaults for this broker.
    pub fn new(replica_id: NodeId) -> Self {
        Self {
            replica_id,
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            response_max_bytes: 10 * 1024 * 1024,
            partition_max_bytes: 1024 * 1024,
            backoff: Duration::from_millis(1000),
        }
    }
}

/// A request for the leader, in version [`request::FETCH_VERSION`] or [`request::LIST_OFFSETS_VERSION`].
#[derive(Clone, Debug, PartialEq)]
pub enum FetcherRequest {
    /// A replica fetch.
    Fetch(FetchRequest),
    /// A lookup of the leader's log end or start offsets, for out-of-range partitions.
    ListOffsets(ListOffsetsRequest),
}

/// The leader's response to a [`FetcherRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum FetcherResponse {
    /// A Fetch response.
    Fetch(FetchResponse),
    /// A ListOffsets response.
    ListOffsets(ListOffsetsResponse),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum InFlight {
    Fetch,
    ListOffsets(Vec<OffsetQuery>),
}

/// The state machine of one fetcher, identified by leader and fetcher id. It does no network I/O.
#[derive(Clone, Debug)]
pub struct FetcherCore {
    leader: NodeId,
    fetcher_id: u32,
    pub(crate) config: FetcherConfig,
    pub(crate) partitions: BTreeMap<PartitionKey, FetchState>,
    pub(crate) session: FetchSessionHandler,
    /// Partitions in backoff, ordered by deadline.
    delayed: BTreeSet<(Instant, PartitionKey)>,
    /// Partitions whose log is being flushed, and since when.
    pub(crate) flushing: BTreeMap<PartitionKey, Instant>,
    pub(crate) flush_check_at: Option<Instant>,
    /// The leader's removal offset for which each partition's copy is known to be safe (T13). It is
    /// forgotten whenever the replica may have abandoned that copy.
    pub(crate) copied_at: BTreeMap<PartitionKey, Offset>,
    /// Partitions that need a ListOffsets request.
    needs_offsets: BTreeSet<PartitionKey>,
    pub(crate) in_flight: Option<InFlight>,
    /// Set while the whole fetcher backs off after a connection failure or a top-level error.
    backoff_until: Option<Instant>,
    pub(crate) consecutive_resets: u32,
    pub(crate) log_start_sweep: LogStartSweep,
}

impl FetcherCore {
    /// A fetcher without partitions.
    pub fn new(leader: NodeId, fetcher_id: u32, config: FetcherConfig) -> Self {
        Self {
            leader,
            fetcher_id,
            config,
            partitions: BTreeMap::new(),
            session: FetchSessionHandler::new(),
            delayed: BTreeSet::new(),
            flushing: BTreeMap::new(),
            flush_check_at: None,
            copied_at: BTreeMap::new(),
            needs_offsets: BTreeSet::new(),
            in_flight: None,
            backoff_until: None,
            consecutive_resets: 0,
            log_start_sweep: LogStartSweep::default(),
        }
    }

    /// The broker that this fetcher replicates from.
    pub fn leader(&self) -> NodeId {
        self.leader
    }

    /// This fetcher's index among those for the same leader.
    pub fn fetcher_id(&self) -> u32 {
        self.fetcher_id
    }

    /// Sets `replica.fetch.backoff.ms` for subsequent backoffs.
    pub fn set_backoff(&mut self, backoff: Duration) {
        self.config.backoff = backoff;
    }

    /// Starts fetching these partitions. The fetch offset is read from the log during this call, so
    /// the previous fetcher must already have released them (T10).
    ///
    /// A higher epoch restarts a partition even with the same leader (T07). An equal epoch restarts
    /// it only if it has failed, and a lower epoch is ignored.
    pub fn add_partitions<A: ReplicaAccess + ?Sized>(
        &mut self,
        access: &A,
        assignments: impl IntoIterator<Item = FollowAssignment>,
        now: Instant,
    ) {
        let access = &ByRef(access);
        for assignment in assignments {
            let key = key_of(&assignment.partition);
            if let Some(known) = self.partitions.get(&key) {
                let failed = matches!(known.phase, Phase::Failed(_));
                let newer = assignment.leader_epoch > known.leader_epoch;
                let again = failed && assignment.leader_epoch == known.leader_epoch;
                if !newer && !again {
                    continue;
                }
                self.remove_partition(&key);
            }
            let state = FetchState {
                partition: assignment.partition,
                leader_epoch: assignment.leader_epoch,
                fetch_offset: Offset::ZERO,
                last_fetched_epoch: LeaderEpoch::NONE,
                log_start_offset: Offset::ZERO,
                lag: None,
                phase: Phase::Starting,
                delayed_until: None,
                early_tries: 0,
            };
            self.partitions.insert(key.clone(), state);
            self.start(access, &key, now);
        }
    }

    /// Stops fetching these partitions and returns the state of those that were assigned. After
    /// this returns, no in-flight response can modify their logs (T10).
    pub fn remove_partitions<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    ) -> Vec<FetchState> {
        partitions
            .into_iter()
            .filter_map(|partition| self.remove_partition(&key_of(partition)))
            .collect()
    }

    fn remove_partition(&mut self, key: &PartitionKey) -> Option<FetchState> {
        let state = self.partitions.remove(key)?;
        if let Some(until) = state.delayed_until {
            self.delayed.remove(&(until, key.clone()));
        }
        self.copied_at.remove(key);
        self.needs_offsets.remove(key);
        self.session.remove(key);
        Some(state)
    }

    /// Whether no partition is assigned.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The number of assigned partitions, including failed ones.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// The fetch state of a partition.
    pub fn partition(&self, partition: &TopicIdPartition) -> Option<&FetchState> {
        self.partitions.get(&key_of(partition))
    }

    /// The fetch states of all assigned partitions.
    pub fn partitions(&self) -> impl Iterator<Item = &FetchState> {
        self.partitions.values()
    }

    /// The number of failed partitions (`FailedPartitionsCount`).
    pub fn failed_count(&self) -> usize {
        self.partitions.values().filter(|state| matches!(state.phase, Phase::Failed(_))).count()
    }

    /// The largest lag behind the leader's high watermark (`MaxLag`).
    pub fn max_lag(&self) -> i64 {
        self.partitions.values().filter_map(|state| state.lag).max().unwrap_or(0)
    }

    /// Returns the next request, if one is due and none is in flight. The host must report the
    /// result to [`Self::on_response`] or [`Self::on_request_failed`].
    pub fn poll<A: ReplicaAccess + ?Sized>(
        &mut self,
        access: &A,
        broker_epoch: BrokerEpoch,
        now: Instant,
    ) -> Option<FetcherRequest> {
        let access = &ByRef(access);
        if self.in_flight.is_some() || self.backoff_until.is_some_and(|until| until > now) {
            return None;
        }
        self.backoff_until = None;
        self.wake_delayed(access, now);
        self.resume_flushed(access, now);
        let queued = self.session.len() + self.delayed.len() + self.needs_offsets.len();
        assert!(
            queued <= self.partitions.len(),
            "the fetcher for leader {} has {} partitions, but {queued} in its session and queues",
            self.leader,
            self.partitions.len()
        );
        if !self.needs_offsets.is_empty() {
            return Some(self.build_list_offsets());
        }
        if self.session.is_empty() {
            return None;
        }
        self.sweep_log_starts(access);
        let fetch = self.session.build();
        self.begin_request(InFlight::Fetch);
        let mut config = self.config;
        if let Some(at) = self.flush_check_at {
            config.max_wait = config.max_wait.min(at.since(now));
        }
        let mut request = request::fetch_request(&config, broker_epoch, fetch);
        // A response is applied as a whole, so a very wide one would stall every other partition.
        if self.session.len() > PACED_PARTITIONS {
            request_pacing(&mut request);
        }
        Some(FetcherRequest::Fetch(request))
    }

    fn begin_request(&mut self, request: InFlight) {
        let earlier = self.in_flight.replace(request);
        assert!(earlier.is_none(), "two requests are in flight to leader {}", self.leader);
    }

    /// The next time to call [`Self::poll`], which is `now` if a request is due. `None` while a
    /// request is in flight or there is nothing to fetch.
    pub fn next_wakeup(&self, now: Instant) -> Option<Instant> {
        if self.in_flight.is_some() {
            return None;
        }
        let ready = !self.needs_offsets.is_empty() || !self.session.is_empty();
        let delayed = self.delayed.first().map(|(until, _)| *until);
        let earliest =
            if ready { Some(now) } else { delayed.into_iter().chain(self.flush_check_at).min() };
        earliest.map(|at| at.max(self.backoff_until.unwrap_or(at)))
    }

    /// Handles a connection failure or an undecodable response.
    pub fn on_request_failed<A: ReplicaAccess + ?Sized>(&mut self, access: &A, now: Instant) {
        let access = &ByRef(access);
        if self.in_flight.take() == Some(InFlight::Fetch) {
            self.session.on_failure();
        }
        self.back_off(access, now);
    }

    pub(crate) fn back_off(&mut self, access: &dyn ReplicaAccess, now: Instant) {
        self.backoff_until = Some(now + self.config.backoff);
        access.trace(Event::FetcherBackedOff {
            leader: self.leader,
            pause_ms: self.config.backoff.as_millis() as i64,
            why: Why::LeaderOutOfReach,
        });
    }

    fn wake_delayed(&mut self, access: &dyn ReplicaAccess, now: Instant) {
        while let Some((until, key)) = self.delayed.pop_first() {
            if until > now {
                self.delayed.insert((until, key));
                return;
            }
            let state = self.partitions.get_mut(&key).expect("removal ends a partition's backoff");
            assert_eq!(state.delayed_until.take(), Some(until), "{key:?} has two backoffs");
            match state.phase {
                Phase::Starting => self.start(access, &key, now),
                Phase::Fetching => self.sync_session(&key),
                Phase::AskingLatest | Phase::AskingEarliest { .. } => {
                    self.needs_offsets.insert(key);
                }
                Phase::Failed(_) => {}
            }
        }
    }

    /// Initializes the fetch position from the log. A log with records but no epoch history cannot
    /// be checked for divergence, so it is truncated to its high watermark, which every leader has.
    fn start(&mut self, access: &dyn ReplicaAccess, key: &PartitionKey, now: Instant) {
        let Some(state) = self.partitions.get(key) else {
            return;
        };
        let partition = &state.partition;
        let log = access.log(partition).and_then(|log| {
            // Bug (KIP-101): this may be the last copy of committed records above the high
            // watermark.
            let use_high_watermark = log.latest_epoch.is_none()
                || bugs::is_active(HistoricalBug::TruncateToHighWatermark);
            if use_high_watermark && log.high_watermark < log.log_end_offset {
                let (to, why) = (log.high_watermark, Why::TruncateByEpochOnly);
                access.truncate_with_reason(partition, state.leader_epoch, to, why)?;
                return access.log(partition);
            }
            Ok(log)
        });
        self.await_flush(access, key, now);
        match log {
            Ok(log) => self.resume_at(key, &log),
            Err(error) => self.on_replica_error(access, key, error, now),
        }
    }

    /// Resumes fetching from the log end offset, from any phase.
    pub(crate) fn resume_at(&mut self, key: &PartitionKey, log: &crate::access::ReplicaLog) {
        let Some(state) = self.partitions.get_mut(key) else {
            return;
        };
        state.fetch_offset = log.log_end_offset;
        state.log_start_offset = log.log_start_offset;
        state.last_fetched_epoch = log.latest_epoch.unwrap_or(LeaderEpoch::NONE);
        state.phase = Phase::Fetching;
        self.sync_session(key);
    }

    /// Updates the partition in the session if it is ready to fetch, and removes it otherwise.
    pub(crate) fn sync_session(&mut self, key: &PartitionKey) {
        match self.partitions.get(key) {
            Some(state) if state.is_ready_for_fetch() && !self.flushing.contains_key(key) => {
                self.session.set(key.clone(), state.fetch_params(self.config.partition_max_bytes));
            }
            _ => self.session.remove(key),
        }
    }

    /// Suspends the partition for the configured backoff, keeping its phase.
    pub(crate) fn delay(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        error: ErrorCode,
        now: Instant,
    ) {
        self.delay_for(access, key, (error, self.config.backoff), now);
    }

    /// Backs off exponentially up to the configured backoff, because a leader with stale metadata
    /// usually catches up quickly.
    pub(crate) fn delay_exponentially(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        error: ErrorCode,
        now: Instant,
    ) {
        let Some(state) = self.partitions.get_mut(key) else {
            return;
        };
        let pause = INITIAL_BACKOFF * (1 << state.early_tries.min(10));
        state.early_tries += 1;
        self.delay_for(access, key, (error, pause.min(self.config.backoff)), now);
    }

    pub(crate) fn delay_for(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        (error, pause): (ErrorCode, Duration),
        now: Instant,
    ) {
        let until = now + pause;
        if let Some(state) = self.partitions.get_mut(key)
            && state.delayed_until.is_none()
        {
            state.delayed_until = Some(until);
            access.trace(Event::FetchDelayed {
                partition: state.partition.topic_partition.clone(),
                error_code: error.code(),
                pause_ms: pause.as_millis() as i64,
                why: Why::LeaderNotReady,
            });
            self.delayed.insert((until, key.clone()));
            self.needs_offsets.remove(key);
            self.session.remove(key);
        }
    }

    /// Stops fetching the partition until it is assigned again.
    pub(crate) fn fail(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        failure: PartitionFailure,
    ) {
        let Some(state) = self.partitions.get_mut(key) else {
            return;
        };
        // Fencing is part of every leader change. The broker summarizes its trace events.
        if !matches!(failure, PartitionFailure::Fenced(_)) {
            tracing::warn!(partition = %state.partition.topic_partition, %failure, "stopped fetching");
        }
        access.on_partition_failed(&state.partition, &failure);
        state.phase = Phase::Failed(failure);
        state.lag = None;
        if let Some(until) = state.delayed_until.take() {
            self.delayed.remove(&(until, key.clone()));
        }
        self.needs_offsets.remove(key);
        self.session.remove(key);
    }

    pub(crate) fn on_replica_error(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        error: ReplicaError,
        now: Instant,
    ) {
        match error {
            // The role has changed, and the partition is about to be removed.
            ReplicaError::NotFollower => self.delay(access, key, ErrorCode::None, now),
            ReplicaError::Corrupt(_) => {
                tracing::info!(?key, %error, "local replica operation failed; backing off");
                self.delay(access, key, ErrorCode::None, now);
            }
            ReplicaError::UnexpectedOffset { .. } | ReplicaError::NotNow(_) => {
                // The log end may have changed. Read it again after a backoff, to avoid spinning.
                self.copied_at.remove(key);
                if let Some(state) = self.partitions.get_mut(key) {
                    state.phase = Phase::Starting;
                }
                self.delay(access, key, ErrorCode::None, now);
            }
            ReplicaError::Storage(_) | ReplicaError::Other(_) => {
                self.fail(access, key, PartitionFailure::Replica(error));
            }
        }
    }

    pub(crate) fn queue_offset_query(&mut self, key: &PartitionKey, phase: Phase) {
        if let Some(state) = self.partitions.get_mut(key) {
            state.phase = phase;
            self.needs_offsets.insert(key.clone());
            self.copied_at.remove(key);
            self.session.remove(key);
        }
    }

    pub(crate) fn dequeue_offset_query(&mut self, key: &PartitionKey) {
        self.needs_offsets.remove(key);
    }

    fn build_list_offsets(&mut self) -> FetcherRequest {
        let states = &self.partitions;
        let queries = self.needs_offsets.iter().map(|key| {
            let state = states.get(key).expect("removal cancels a partition's offset query");
            assert!(state.is_ready_for_offset_query(), "an offset query is queued for {state:?}");
            (key, state)
        });
        let (request, queries) = request::list_offsets_request(&self.config, queries);
        self.begin_request(InFlight::ListOffsets(queries));
        FetcherRequest::ListOffsets(request)
    }
}
