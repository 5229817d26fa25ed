//! The client of the share coordinators: routes each call to the broker that stores its share
//! partition, and retries it while that coordinator is moving, loading or not yet created.
//!
//! Each request to a peer has a connection to itself, so a slow write delays no other traffic. A
//! few requests per peer are in flight at once. Calls queue behind those, and the ones for the same
//! group and API leave together.
//!
//! Call with no lock held: a reply runs once, from any thread, and possibly before the call
//! returns. A call that fails may still take effect, even later.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use coordinator::share_state::{
    SharePartitionKey, StateError, StateRequest, StateResponse, StateResult, StateSummary,
    StateWrite, StoredState,
};
use parking_lot::Mutex;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, ResponseBody};
use replication::EpochEntry;
use replication::time::Instant;

use super::StateReply;
use super::wire::{self, Entries, Kind};
use crate::core::Broker;
use crate::core::host::CallError;
use crate::core::internal_topics::SHARE_STATE_TOPIC;
use crate::core::topic_creation::create_missing;

/// How long a call is retried. It covers the fencing of a coordinator that has crashed.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const FIRST_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// How much longer than its write timeout a coordinator has to respond.
const NETWORK_MARGIN: Duration = Duration::from_secs(1);
/// The requests in flight to one peer. The real host pools as many connections.
const MAX_IN_FLIGHT: usize = 8;
const MAX_PARTITIONS_PER_REQUEST: usize = 1000;
/// A local coordinator without followers replies before the call returns, and a reply can make the
/// next call. Beyond this depth the tick makes it, so that a long chain cannot overflow the stack.
const MAX_NESTED_CALLS: usize = 8;

thread_local! {
    /// The calls to the local coordinator that are on this thread's stack.
    static NESTED_CALLS: Cell<usize> = const { Cell::new(0) };
}

struct Call {
    key: SharePartitionKey,
    request: StateRequest,
    reply: StateReply,
    /// No retry starts after this.
    deadline: Instant,
    backoff: Duration,
}

/// Calls may share a request if they have the same group and `Kind`.
type BatchKey = (Arc<str>, Kind);

/// The calls for one peer. No operation scans them all, because one request can add thousands.
#[derive(Default)]
struct PeerQueue {
    in_flight: usize,
    /// Has no empty queue.
    waiting: BTreeMap<BatchKey, VecDeque<Call>>,
    /// The keys of `waiting`, in round-robin order.
    order: VecDeque<BatchKey>,
}

impl PeerQueue {
    fn push(&mut self, call: Call) {
        let key = (call.key.group.clone(), Kind::of(&call.request));
        let calls = self.waiting.entry(key.clone()).or_default();
        if calls.is_empty() {
            self.order.push_back(key);
        }
        calls.push_back(call);
    }

    /// Takes the first key's oldest calls while they match, if any do. Its other calls go last.
    fn take_while(&mut self, mut matches: impl FnMut(&Call) -> bool) -> Option<Vec<Call>> {
        let key = self.order.front()?.clone();
        let calls = self.waiting.get_mut(&key)?;
        let count = calls.iter().take_while(|call| matches(call)).count();
        if count == 0 {
            return None;
        }
        let taken = calls.drain(..count).collect();
        self.order.pop_front();
        if calls.is_empty() {
            self.waiting.remove(&key);
        } else {
            self.order.push_back(key);
        }
        Some(taken)
    }

    /// If another request may be sent, takes its calls.
    fn next_batch(&mut self) -> Option<Entries<Call>> {
        if self.in_flight >= MAX_IN_FLIGHT {
            return None;
        }
        let partition = |call: &Call| (call.key.topic_id, call.key.partition);
        let mut seen = BTreeSet::new();
        let calls = self.take_while(|call| {
            seen.len() < MAX_PARTITIONS_PER_REQUEST && seen.insert(partition(call))
        })?;
        self.in_flight += 1;
        Some(calls.into_iter().map(|call| (partition(&call), call)).collect())
    }
}

/// This broker's access to the state of share partitions.
#[derive(Default)]
pub(crate) struct Persister {
    broker: OnceLock<Weak<Broker>>,
    /// Set once the broker has dropped its pending requests. No reply runs after that.
    is_closed: AtomicBool,
    queues: Mutex<BTreeMap<NodeId, PeerQueue>>,
}

impl fmt::Debug for Persister {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Persister").finish_non_exhaustive()
    }
}

impl Persister {
    /// Connects the persister to its broker, which is built after the components that call it.
    pub(crate) fn attach(&self, broker: &Arc<Broker>) {
        let _ = self.broker.set(Arc::downgrade(broker));
    }

    /// Drops the queued calls, and those that complete later, without running their replies.
    pub(crate) fn drop_pending_requests(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        let queues = std::mem::take(&mut *self.queues.lock());
        drop(queues);
    }

    /// Creates the state, or replaces that of a lower state epoch.
    pub(crate) fn initialize(
        self: &Arc<Self>,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Offset,
        reply: impl FnOnce(Result<(), StateError>) + Send + 'static,
    ) {
        let request = StateRequest::Initialize { state_epoch, start_offset };
        self.call(key, request, Box::new(|result| reply(result.map(drop))));
    }

    /// Deletes the state, unless its state epoch is above `state_epoch`.
    pub(crate) fn delete(
        self: &Arc<Self>,
        key: SharePartitionKey,
        state_epoch: i32,
        reply: impl FnOnce(Result<(), StateError>) + Send + 'static,
    ) {
        // The coordinator deletes the state of a deleted topic by itself.
        if self.broker().is_some_and(|broker| !partition_exists(&broker, &key)) {
            return reply(Ok(()));
        }
        let request = StateRequest::Delete { state_epoch: Some(state_epoch) };
        self.call(key, request, Box::new(|result| reply(result.map(drop))));
    }

    pub(crate) fn read_summary(
        self: &Arc<Self>,
        key: SharePartitionKey,
        reply: impl FnOnce(Result<StateSummary, StateError>) + Send + 'static,
    ) {
        let summary = |response| match response {
            StateResponse::Summary(summary) => Ok(summary),
            _ => Err(ErrorCode::UnknownServerError.into()),
        };
        let reply = Box::new(move |result: StateResult| reply(result.and_then(summary)));
        self.call(key, StateRequest::ReadSummary, reply);
    }

    /// Reads the state. By the time of the reply, writes of lower leader epochs are fenced.
    pub(crate) fn read(
        self: &Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
        log_epochs: Vec<EpochEntry>,
        reply: impl FnOnce(Result<StoredState, StateError>) + Send + 'static,
    ) {
        let state = |response| match response {
            StateResponse::State(state) => Ok(state),
            _ => Err(ErrorCode::UnknownServerError.into()),
        };
        let reply = Box::new(move |result: StateResult| reply(result.and_then(state)));
        self.call(key, StateRequest::Read { leader_epoch, log_epochs }, reply);
    }

    /// Stores a change. Success means that it is committed.
    pub(crate) fn write(
        self: &Arc<Self>,
        key: SharePartitionKey,
        write: StateWrite,
        reply: impl FnOnce(Result<(), StateError>) + Send + 'static,
    ) {
        self.call(key, StateRequest::Write(write), Box::new(|result| reply(result.map(drop))));
    }

    fn broker(&self) -> Option<Arc<Broker>> {
        self.broker.get()?.upgrade().filter(|_| !self.is_closed.load(Ordering::Relaxed))
    }

    fn call(self: &Arc<Self>, key: SharePartitionKey, request: StateRequest, reply: StateReply) {
        let Some(broker) = self.broker() else { return };
        let deadline = broker.host.clock.now().monotonic + RETRY_TIMEOUT;
        self.route(Call { key, request, reply, deadline, backoff: FIRST_BACKOFF });
    }

    /// Makes one attempt.
    fn route(self: &Arc<Self>, call: Call) {
        let Some(broker) = self.broker() else { return };
        // Callers take their partitions from this broker's metadata, so waiting would not help.
        if !partition_exists(&broker, &call.key) {
            return (call.reply)(Err(ErrorCode::UnknownTopicOrPartition.into()));
        }
        match broker.share_state.runtime.locate(&call.key.to_string()) {
            Some((_, leader)) if leader == broker.node => {
                let depth = NESTED_CALLS.get();
                if depth >= MAX_NESTED_CALLS {
                    let persister = self.clone();
                    return broker.scheduler.after(Duration::ZERO, move || persister.route(call));
                }
                let (persister, key, request) =
                    (self.clone(), call.key.clone(), call.request.clone());
                let reply = Box::new(move |result| persister.complete(call, result));
                NESTED_CALLS.set(depth + 1);
                broker.share_state.request(&key, &request, reply);
                NESTED_CALLS.set(depth);
            }
            Some((_, leader)) if leader != NodeId::NONE => {
                self.queues.lock().entry(leader).or_default().push(call);
                self.send_next(&broker, leader);
            }
            located => {
                if located.is_none() {
                    create_missing(&broker, None, &[SHARE_STATE_TOPIC.to_owned()]);
                }
                self.complete(call, Err(ErrorCode::CoordinatorNotAvailable.into()));
            }
        }
    }

    /// Sends queued calls to `peer` until the limit on requests in flight is reached.
    fn send_next(self: &Arc<Self>, broker: &Broker, peer: NodeId) {
        let next_batch = || self.queues.lock().get_mut(&peer)?.next_batch();
        while let Some(batch) = next_batch() {
            let Some(first) = batch.values().next() else { return };
            let kind = Kind::of(&first.request);
            let entries = batch.iter().map(|(at, call)| (*at, &call.request)).collect();
            let request = wire::build_request(kind, &first.key.group, &entries);
            let timeout = broker.share_settings.coordinator.write_timeout + NETWORK_MARGIN;
            let persister = self.clone();
            let reply = Box::new(move |result| persister.on_response(peer, batch, result));
            broker.host.peers.call(peer, kind.version(), request, timeout, reply);
        }
    }

    fn on_response(
        self: &Arc<Self>,
        peer: NodeId,
        batch: Entries<Call>,
        response: Result<ResponseBody, CallError>,
    ) {
        let Some(broker) = self.broker() else { return };
        let now = broker.host.clock.now().monotonic;
        let mut failed = Vec::new();
        if let Some(queue) = self.queues.lock().get_mut(&peer) {
            queue.in_flight -= 1;
            // The calls behind an unreachable peer are routed again, in case it has been replaced.
            let has_failed = |call: &Call| response.is_err() || call.deadline <= now;
            while let Some(calls) = queue.take_while(has_failed) {
                failed.extend(calls);
            }
        }
        self.send_next(&broker, peer);
        let (mut results, missing) = match response {
            Ok(response) => (wire::split_response(&response), ErrorCode::UnknownServerError),
            Err(error) => {
                tracing::debug!(%peer, %error, "a request to a share coordinator failed");
                (Entries::new(), ErrorCode::CoordinatorNotAvailable)
            }
        };
        for (partition, call) in batch {
            self.complete(call, results.remove(&partition).unwrap_or_else(|| Err(missing.into())));
        }
        for call in failed {
            self.complete(call, Err(ErrorCode::CoordinatorNotAvailable.into()));
        }
    }

    /// Ends an attempt with a retry or the reply.
    fn complete(self: &Arc<Self>, mut call: Call, result: StateResult) {
        let Some(broker) = self.broker() else { return };
        let backoff = call.backoff;
        let has_time = broker.host.clock.now().monotonic + backoff < call.deadline;
        if !(has_time && result.as_ref().is_err_and(is_retriable)) {
            return (call.reply)(result);
        }
        call.backoff = MAX_BACKOFF.min(backoff * 2);
        let persister = self.clone();
        broker.scheduler.after(backoff, move || persister.route(call));
    }
}

fn partition_exists(broker: &Broker, key: &SharePartitionKey) -> bool {
    broker.metadata().image.partition(key.topic_id, key.partition).is_some()
}

/// The last of these means that the coordinator's metadata lags behind this broker's.
fn is_retriable(error: &StateError) -> bool {
    matches!(
        error.code,
        ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownTopicOrPartition
    )
}
