//! The simulator's implementations of the broker's host traits.
//!
//! The broker's outputs go to an outbox that is drained in each step. Only the fetchers call back
//! into the broker, because a fetcher change must take effect before any stale response is applied
//! (T10).

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use broker::config::BrokerConfig;
use broker::core::ClientGone;
use broker::core::host::{
    ClientIdentity, ControllerLink, ControllerReply, FetcherLink, FollowedPartition, PeerLink,
};
use broker::core::replica_manager::ReplicaManager;
use broker::core::reply::Outcome;
use fetcher::{FetcherConfig, FetcherCore, FetcherKey, FetcherManager, Follow, Plan};
use parking_lot::Mutex;
use protocol::{NodeId, RequestBody, TopicIdPartition, TopicPartition};
use replication::time::{Instant, Now};
use replication::trace::{Event, RequestInfo, TraceSink};

use super::clock::SimClock;

/// An output of the broker.
pub(super) enum Action {
    /// Send a request to the active controller, for a client or for the broker itself.
    Call {
        client: Option<ClientIdentity>,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    },
    /// Send a request to another broker.
    CallPeer {
        peer: NodeId,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    },
    /// Tick the broker no later than this.
    WakeBy(Instant),
    /// Complete the Kafka request with this RPC id.
    Respond(u64, Outcome),
    /// Cancel the fetcher request with this RPC id.
    Abandon(u64),
}

/// A broker's pending outputs, in order.
#[derive(Clone, Default)]
pub(super) struct Outbox {
    actions: Arc<Mutex<VecDeque<Action>>>,
}

impl Outbox {
    pub(super) fn push(&self, action: Action) {
        self.actions.lock().push_back(action);
    }

    /// The actions that are pending now. Each stays until it is yielded, and their buffer is kept.
    pub(super) fn pop_each(&self) -> impl Iterator<Item = Action> + use<> {
        let (actions, count) = (Arc::clone(&self.actions), self.actions.lock().len());
        (0..count).map_while(move |_| actions.lock().pop_front())
    }
}

impl ControllerLink for Outbox {
    fn call(
        &self,
        client: Option<ClientIdentity>,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.push(Action::Call { client, version, request, timeout, reply });
    }
}

impl PeerLink for Outbox {
    fn call(
        &self,
        peer: NodeId,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.push(Action::CallPeer { peer, version, request, timeout, reply });
    }
}

/// A trace event with its time and origin.
#[derive(Clone, Debug)]
pub struct TraceEntry {
    /// The time on the emitting node's clocks.
    pub at: Now,
    /// The emitting node.
    pub node: NodeId,
    /// The event's content.
    pub event: Event,
}

/// The trace events of all nodes, in order.
#[derive(Clone, Default)]
pub struct SimTrace {
    entries: Arc<Mutex<Vec<TraceEntry>>>,
    /// The request behind an event, by the event's index.
    requests: Arc<Mutex<BTreeMap<usize, RequestInfo>>>,
    omits_requests: bool,
}

impl std::fmt::Debug for SimTrace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SimTrace({} events)", self.len())
    }
}

impl SimTrace {
    /// A trace of state changes only, for runs whose trace nobody will read.
    pub(super) fn without_requests() -> Self {
        Self { omits_requests: true, ..Self::default() }
    }

    /// The request that the event at `index` reports on.
    pub fn request(&self, index: usize) -> Option<RequestInfo> {
        self.requests.lock().get(&index).cloned()
    }

    /// The last `count` events that are state changes.
    pub(super) fn last_changes(&self, count: usize) -> Vec<TraceEntry> {
        let entries = self.entries.lock();
        let changes = entries.iter().rev().filter(|entry| !entry.event.is_request());
        let mut last: Vec<TraceEntry> = changes.take(count).cloned().collect();
        last.reverse();
        last
    }

    /// Number of events.
    pub fn len(&self) -> usize {
        self.entries.lock().len()
    }

    /// Whether the trace has no events.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The events starting at index `from`.
    pub fn since(&self, from: usize) -> Vec<TraceEntry> {
        self.entries.lock().get(from..).unwrap_or_default().to_vec()
    }
}

impl TraceSink for SimTrace {
    fn emit(&self, at: Now, node: NodeId, event: Event) {
        self.entries.lock().push(TraceEntry { at, node, event });
    }

    fn traces_requests(&self) -> bool {
        !self.omits_requests
    }

    fn emit_request(&self, at: Now, node: NodeId, event: Event, request: &RequestInfo) {
        self.requests.lock().insert(self.len(), request.clone());
        self.emit(at, node, event);
    }
}

/// Disconnect callbacks of in-progress requests. A disconnect cancels the request's delayed
/// operation (P05).
#[derive(Clone, Default)]
pub(super) struct Connections {
    waiting: Arc<Mutex<BTreeMap<u64, Callbacks>>>,
}

type Callbacks = Vec<Box<dyn FnOnce() + Send>>;

impl Connections {
    pub(super) fn opened(&self, request: u64) {
        self.waiting.lock().insert(request, Vec::new());
    }

    pub(super) fn completed(&self, request: u64) {
        self.waiting.lock().remove(&request);
    }

    /// The RPC ids of the requests that have not completed.
    pub(super) fn open_requests(&self) -> Vec<u64> {
        self.waiting.lock().keys().copied().collect()
    }

    /// Runs the disconnect callbacks of one request.
    pub(super) fn gone(&self, request: u64) {
        let callbacks = self.waiting.lock().remove(&request);
        for callback in callbacks.into_iter().flatten() {
            callback();
        }
    }

    /// Disconnects all clients at shutdown and returns their RPC ids.
    pub(super) fn all_gone(&self) -> Vec<u64> {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let requests = waiting.keys().copied().collect();
        for callback in waiting.into_values().flatten() {
            callback();
        }
        requests
    }
}

/// The broker's handle to one request's connection.
pub(super) struct Connection {
    pub(super) request: u64,
    /// Set if the connection outlives the request.
    pub(super) id: Option<u64>,
    pub(super) connections: Connections,
}

impl ClientGone for Connection {
    fn connection(&self) -> Option<u64> {
        self.id
    }

    fn is_gone(&self) -> bool {
        !self.connections.waiting.lock().contains_key(&self.request)
    }

    fn on_gone(&self, callback: Box<dyn FnOnce() + Send>) {
        let mut waiting = self.connections.waiting.lock();
        match waiting.get_mut(&self.request) {
            Some(callbacks) => callbacks.push(callback),
            None => {
                drop(waiting);
                callback();
            }
        }
    }
}

/// A fetcher and the RPC id of its in-flight request.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) core: FetcherCore,
    pub(super) request: Option<u64>,
}

#[derive(Debug)]
struct FetcherState {
    manager: FetcherManager,
    slots: BTreeMap<FetcherKey, Slot>,
    /// See [`SimFetchers::take_reassigned`].
    reassigned: Vec<TopicPartition>,
}

type Change = (Vec<TopicIdPartition>, Vec<FollowedPartition>);

/// A node's replica fetchers.
pub struct SimFetchers {
    state: Mutex<FetcherState>,
    /// Changes requested while a response was being applied.
    deferred: Mutex<Vec<Change>>,
    access: OnceLock<Weak<ReplicaManager>>,
    config: FetcherConfig,
    clock: SimClock,
    outbox: Outbox,
}

impl std::fmt::Debug for SimFetchers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimFetchers")
    }
}

impl SimFetchers {
    pub(super) fn new(config: &BrokerConfig, clock: SimClock, outbox: Outbox) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(FetcherState {
                manager: FetcherManager::new(
                    u32::try_from(config.replication.fetchers).unwrap_or(1),
                ),
                slots: BTreeMap::new(),
                reassigned: Vec::new(),
            }),
            deferred: Mutex::new(Vec::new()),
            access: OnceLock::new(),
            config: broker::assembly::fetcher_config(config),
            clock,
            outbox,
        })
    }

    pub(super) fn set_access(&self, replicas: &Arc<ReplicaManager>) {
        let _ = self.access.set(Arc::downgrade(replicas));
    }

    pub(super) fn access(&self) -> Option<Arc<ReplicaManager>> {
        self.access.get().and_then(Weak::upgrade)
    }

    /// Runs `work` on the fetchers, then applies any fetcher changes it caused.
    pub(super) fn with_slots<T>(
        &self,
        work: impl FnOnce(&mut BTreeMap<FetcherKey, Slot>) -> T,
    ) -> T {
        let result = work(&mut self.state.lock().slots);
        loop {
            let deferred = std::mem::take(&mut *self.deferred.lock());
            if deferred.is_empty() {
                return result;
            }
            for (stop, start) in deferred {
                self.change(stop, start);
            }
        }
    }

    /// The leaders from which this node's fetchers are replicating `partition`.
    pub fn sources(&self, partition: &TopicIdPartition) -> Vec<NodeId> {
        let state = self.state.lock();
        state
            .slots
            .iter()
            .filter(|(_, slot)| slot.core.partition(partition).is_some())
            .map(|(key, _)| key.leader)
            .collect()
    }

    /// The partitions whose [`SimFetchers::sources`] may have changed since the last call.
    pub(super) fn take_reassigned(&self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.state.lock().reassigned)
    }

    fn apply(&self, state: &mut FetcherState, plan: Plan) {
        let Some(access) = self.access() else {
            return;
        };
        let now = self.clock.read().monotonic;
        let added = plan.additions.values().flatten().map(|assignment| &assignment.partition);
        let idle = plan.idle.iter().filter_map(|key| state.slots.get(key));
        let dropped = idle.flat_map(|slot| slot.core.partitions()).map(|it| &it.partition);
        let reassigned = plan.removals.values().flatten().chain(added).chain(dropped);
        state.reassigned.extend(reassigned.map(|id| id.topic_partition.clone()));
        for (key, partitions) in &plan.removals {
            if let Some(slot) = state.slots.get_mut(key) {
                slot.core.remove_partitions(partitions);
            }
        }
        for (key, assignments) in plan.additions {
            let config = self.config;
            let slot = state.slots.entry(key).or_insert_with(|| Slot {
                core: FetcherCore::new(key.leader, key.fetcher_id, config),
                request: None,
            });
            slot.core.add_partitions(&*access, assignments, now);
        }
        for key in plan.idle {
            if let Some(slot) = state.slots.remove(&key)
                && let Some(request) = slot.request
            {
                self.outbox.push(Action::Abandon(request));
            }
        }
    }
}

impl FetcherLink for SimFetchers {
    fn change(&self, stop: Vec<TopicIdPartition>, start: Vec<FollowedPartition>) {
        let Some(mut state) = self.state.try_lock() else {
            self.deferred.lock().push((stop, start));
            return;
        };
        let plan = state.manager.unfollow(&stop);
        self.apply(&mut state, plan);
        let follows = start.into_iter().map(|followed| Follow {
            partition: followed.partition,
            leader: followed.leader,
            leader_epoch: followed.leader_epoch,
        });
        let plan = state.manager.follow(follows.collect::<Vec<_>>());
        self.apply(&mut state, plan);
    }

    fn resize(&self, fetchers_per_leader: u32) {
        let mut state = self.state.lock();
        let plan = state.manager.resize(fetchers_per_leader);
        self.apply(&mut state, plan);
    }
}
