//! Runs a controller on a dedicated thread that waits for an input or tick, steps the node and
//! performs its effects. All disk writes happen on this thread, so async tasks never block on them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::RequestBody;
use protocol::types::{NodeId, Offset};
use replication::Rules;
use replication::bugs::HistoricalBug;
use replication::time::{Instant, Now};
use replication::trace::TraceSink;
use tokio::sync::{oneshot, watch};

use super::authorization::CallerPolicy;
pub use super::clock::MonotonicClock;
use super::effects::Effects;
use super::peers::{PeerContext, Peers};
use super::tls::ControlSecurity;
use super::{WaitLog, server};
use crate::gate::Gate;
use crate::image::ClusterImage;
use crate::node::receipts::{RequestId, on_attempt};
use crate::node::{
    CallOutcome, ControllerNode, MetadataRead, NodeConfig, NodeError, NodeStatus, ReplyToken,
};
use crate::quorum::salvage;
use crate::quorum::{
    FileQuorumStorage, HOW_TO_CHANGE_VOTERS, QuorumError, QuorumRole, QuorumWait, WriteHook,
    check_voters, record_voters,
};
use crate::rules::rules_of;
use crate::state::RequestContext;
use crate::tasks::TaskGroup;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::rpc::*;

/// Input queue capacity. When it is full, Raft messages are dropped and calls are rejected.
const INPUT_QUEUE: usize = 4096;
/// Maximum number of inputs that share one drain, and so one disk write.
const MAX_INPUT_BATCH: usize = 256;
/// How long shutdown waits for a leadership transfer.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_millis(1000);

/// Configuration of a [`ControllerHost`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ControllerHostConfig {
    /// The cluster id. Nodes with another id get `INCONSISTENT_CLUSTER_ID`.
    pub cluster_id: String,
    /// Configuration of the controller node.
    pub node: NodeConfig,
    /// Directory for the metadata log and snapshots.
    pub dir: PathBuf,
    /// Addresses of the configured voters, as `host:port`.
    pub peers: BTreeMap<NodeId, String>,
    /// The `host:port` advertised to peers in a dynamic quorum. Empty in a static quorum.
    pub address: String,
    /// The process's clock.
    pub clock: MonotonicClock,
    /// TLS for inbound and outbound connections.
    pub security: ControlSecurity,
    /// How long shutdown waits for a leadership transfer; normally [`HANDOVER_TIMEOUT`].
    pub handover_timeout: Duration,
}

impl ControllerHostConfig {
    /// A controller with no peers and no TLS.
    pub fn new(cluster_id: String, node: NodeConfig, dir: PathBuf, clock: MonotonicClock) -> Self {
        Self {
            cluster_id,
            node,
            dir,
            peers: BTreeMap::new(),
            address: String::new(),
            clock,
            security: ControlSecurity::default(),
            handover_timeout: HANDOVER_TIMEOUT,
        }
    }
}

/// A controller failed to start or stopped unexpectedly.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// Its storage or its state is unusable.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The gRPC service or another task did not start or failed. The text names it.
    #[error("{0}")]
    Service(String),
    /// The thread could not be started.
    #[error("cannot start the controller thread: {0}")]
    Thread(std::io::Error),
}

/// An in-process call produced no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallFailure {
    /// The controller's input queue is full.
    #[error("the controller is overloaded")]
    Overloaded,
    /// The controller stopped. The request may or may not have taken effect.
    #[error("the controller stopped")]
    Stopped,
}

pub(crate) enum Input {
    Raft(Bytes),
    Unreachable(NodeId),
    /// A peer has a log whose static voters do not include this node, with its explanation.
    NotAVoter(String),
    /// A peer has connected, and advertises this address.
    Address(NodeId, String),
    Call {
        id: Option<RequestId>,
        context: RequestContext,
        api_version: i16,
        body: Box<RequestBody>,
        reply: oneshot::Sender<CallOutcome>,
    },
    Read {
        from: Offset,
        max_bytes: u64,
        observer: NodeId,
        reply: oneshot::Sender<Result<MetadataRead, NodeError>>,
    },
    Image(oneshot::Sender<ClusterImage>),
    Stop,
}

/// The part of the controller's state that [`NodeStatus`] does not cover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct QuorumView {
    waiting_for: Option<QuorumWait>,
    /// The voters of a static quorum that has committed metadata. Otherwise empty.
    pub(super) static_voters: Vec<NodeId>,
}

/// A handle to the controller in this process. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    inputs: SyncSender<Input>,
    status: watch::Receiver<NodeStatus>,
    pub(super) view: watch::Receiver<QuorumView>,
    pub(crate) cluster_id: Arc<str>,
    pub(super) rules: Rules,
    /// `None` without an authorizer.
    pub(super) policy: Option<Arc<CallerPolicy>>,
}

impl ControllerHandle {
    /// A handle without a controller or a cluster id, for a node that has yet to be formatted.
    pub(super) fn unformatted() -> Self {
        let status = NodeStatus {
            node_id: NodeId(-1),
            role: QuorumRole::Follower,
            leader: None,
            epoch: 0,
            high_watermark: Offset::NONE,
            is_active: false,
            is_voter: false,
        };
        let (status, view) = (watch::channel(status).1, watch::channel(QuorumView::default()).1);
        let (inputs, rules) = (sync_channel(0).0, Rules::HIGHWATER);
        Self { inputs, status, view, cluster_id: "".into(), rules, policy: None }
    }

    /// What the controller is waiting for, or `None` if it leads or follows a leader.
    pub fn waiting_for(&self) -> Option<QuorumWait> {
        self.view.borrow().waiting_for.clone()
    }

    /// Sends a request to this controller, whether or not it is the leader.
    ///
    /// # Errors
    /// If the controller is overloaded or has stopped.
    pub async fn request(
        &self,
        context: RequestContext,
        api_version: i16,
        body: RequestBody,
    ) -> Result<CallOutcome, CallFailure> {
        self.attempt(None, context, api_version, body).await
    }

    /// Like [`Self::request`], for one attempt at the request `id`.
    pub(super) async fn attempt(
        &self,
        id: Option<RequestId>,
        context: RequestContext,
        api_version: i16,
        body: RequestBody,
    ) -> Result<CallOutcome, CallFailure> {
        let (reply, receiver) = oneshot::channel();
        self.send(Input::Call { id, context, api_version, body: Box::new(body), reply })?;
        receiver.await.map_err(|_| CallFailure::Stopped)
    }

    /// Reads committed metadata starting at `from`, on behalf of `observer` (-1 if anonymous).
    ///
    /// # Errors
    /// If the controller is overloaded, has stopped or cannot read its storage.
    pub async fn read_metadata(
        &self,
        from: Offset,
        max_bytes: u64,
        observer: NodeId,
    ) -> Result<MetadataRead, CallFailure> {
        let (reply, receiver) = oneshot::channel();
        self.send(Input::Read { from, max_bytes, observer, reply })?;
        match receiver.await {
            Ok(Ok(read)) => Ok(read),
            Ok(Err(error)) => {
                tracing::error!(%error, "failed to read committed metadata");
                Err(CallFailure::Stopped)
            }
            Err(_) => Err(CallFailure::Stopped),
        }
    }

    /// Returns the committed image.
    ///
    /// # Errors
    /// If the controller is overloaded or has stopped.
    pub async fn image(&self) -> Result<ClusterImage, CallFailure> {
        let (reply, receiver) = oneshot::channel();
        self.send(Input::Image(reply))?;
        receiver.await.map_err(|_| CallFailure::Stopped)
    }

    /// Subscribes to status changes. The channel closes when the controller stops.
    pub fn status(&self) -> watch::Receiver<NodeStatus> {
        self.status.clone()
    }

    /// Waits until the controller has stopped.
    pub async fn stopped(&self) {
        let mut status = self.status.clone();
        while status.changed().await.is_ok() {}
    }

    /// Queues a Raft input, or drops it if the queue is full.
    pub(crate) fn offer(&self, input: Input) {
        if let Err(TrySendError::Full(_)) = self.inputs.try_send(input) {
            tracing::debug!("dropped a Raft input: the controller's queue is full");
        }
    }

    fn send(&self, input: Input) -> Result<(), CallFailure> {
        self.inputs.try_send(input).map_err(|error| match error {
            TrySendError::Full(_) => CallFailure::Overloaded,
            TrySendError::Disconnected(_) => CallFailure::Stopped,
        })
    }
}

/// A running controller: its thread, gRPC server and peer streams.
#[derive(Debug)]
pub struct ControllerHost {
    handle: ControllerHandle,
    tasks: TaskGroup,
    /// The thread's result. `None` once received.
    ended: Option<oneshot::Receiver<Result<(), HostError>>>,
    stop_service: Option<oneshot::Sender<()>>,
    service: tokio::task::JoinHandle<Option<()>>,
}

impl ControllerHost {
    /// Opens the storage, starts the controller and serves it on `listener`. The controller emits
    /// metadata changes to `trace` while it leads, and calls `hook` before each write to the
    /// storage.
    ///
    /// # Errors
    /// When the storage is unusable or the thread cannot be started.
    pub async fn spawn(
        config: ControllerHostConfig,
        listener: tokio::net::TcpListener,
        trace: Arc<dyn TraceSink>,
        hook: WriteHook,
    ) -> Result<Self, HostError> {
        let (inputs, queue) = sync_channel(INPUT_QUEUE);
        let tls = config.security.server.clone();
        let (started, on_start) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let cluster_id: Arc<str> = config.cluster_id.as_str().into();
        let policy = CallerPolicy::new(&config.node.state.properties, config.clock);
        let rules = rules_of(&config.node.state.properties);
        let setup = (config, hook, policy.clone());
        let tasks = TaskGroup::current();
        let (thread_tasks, feedback) = (tasks.clone(), inputs.clone());
        std::thread::Builder::new()
            .name(format!("controller-{}", setup.0.node.quorum.node_id))
            .spawn(move || run_thread(&thread_tasks, setup, trace, feedback, &queue, started, end))
            .map_err(HostError::Thread)?;
        let stopped_early =
            || HostError::Service("the controller thread exited during startup".to_owned());
        let (status, view) = on_start.await.map_err(|_| stopped_early())??;
        let handle = ControllerHandle { inputs, status, view, cluster_id, rules, policy };
        let (stop_service, service_stops) = oneshot::channel();
        let service = server::spawn(&tasks, handle.clone(), listener, tls, service_stops);
        Ok(Self { handle, tasks, ended: Some(ended), stop_service: Some(stop_service), service })
    }

    /// Returns a handle for in-process calls.
    pub fn handle(&self) -> ControllerHandle {
        self.handle.clone()
    }

    /// Waits for a fatal error. It is returned once; later calls never complete.
    pub async fn wait_for_failure(&mut self) -> HostError {
        let Some(ended) = &mut self.ended else {
            return std::future::pending().await;
        };
        let result = tokio::select! {
            result = ended => result,
            failure = self.tasks.failed() => Ok(Err(HostError::Service(failure.to_string()))),
        };
        self.ended = None;
        match result {
            Ok(Err(error)) => error,
            _ => HostError::Service("the controller thread exited".to_owned()),
        }
    }

    /// Shuts down, first transferring leadership if a successor is available.
    ///
    /// # Errors
    /// The controller's fatal error, if it had one.
    pub async fn stop(mut self) -> Result<(), HostError> {
        let mut input = Input::Stop;
        // The queue may be full for a moment.
        while let Err(TrySendError::Full(back)) = self.handle.inputs.try_send(input) {
            input = back;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let ended = match self.ended.take() {
            Some(ended) => ended.await.unwrap_or(Ok(())),
            None => Ok(()),
        };
        if let Some(stop) = self.stop_service.take() {
            let _ = stop.send(());
        }
        // Broker streams end with the server task.
        let _ = tokio::time::timeout(Duration::from_millis(200), &mut self.service).await;
        self.service.abort();
        ended
    }
}

impl Drop for ControllerHost {
    fn drop(&mut self) {
        self.service.abort();
        let _ = self.handle.inputs.try_send(Input::Stop);
    }
}

type Started = Result<(watch::Receiver<NodeStatus>, watch::Receiver<QuorumView>), HostError>;

fn run_thread(
    tasks: &TaskGroup,
    (config, hook, policy): (ControllerHostConfig, WriteHook, Option<Arc<CallerPolicy>>),
    trace: Arc<dyn TraceSink>,
    feedback: SyncSender<Input>,
    queue: &Receiver<Input>,
    started: oneshot::Sender<Started>,
    end: oneshot::Sender<Result<(), HostError>>,
) {
    let clock = config.clock;
    let open = || open_storage(&config);
    let storage = tasks.gate().map_or_else(|| Ok(open()), |gate| gate.run(open));
    let Ok(storage) = storage else { return };
    let storage = storage.map_err(NodeError::from);
    let restored = storage.and_then(|storage| restore(&config, storage.with_write_hook(hook)));
    let (node, must_record_voters) = match restored {
        Ok(opened) => opened,
        Err(error) => {
            let _ = started.send(Err(error.into()));
            return;
        }
    };
    let (status, status_receiver) = watch::channel(node.status());
    let (view, view_receiver) = watch::channel(QuorumView::default());
    let peer_context = PeerContext {
        tasks: tasks.clone(),
        cluster_id: config.cluster_id,
        rules: rules_of(&config.node.state.properties),
        me: config.node.quorum.node_id,
        address: config.address,
        tls: config.security.client,
        feedback,
    };
    let mut peers = Peers::connect(peer_context, &config.peers);
    peers.update_voters(node.quorum().voter_set());
    let mut thread = Thread {
        node,
        clock,
        status,
        view,
        policy,
        wait_log: WaitLog::new(config.node.quorum.node_id, "controller"),
        must_record_voters,
        effects: Effects {
            peers,
            waiting: BTreeMap::new(),
            node: config.node.quorum.node_id,
            clock,
            trace,
        },
        next_token: 0,
        stopping: None,
        handover_timeout: config.handover_timeout,
    };
    thread.publish(clock.now());
    if started.send(Ok((status_receiver, view_receiver))).is_err() {
        return;
    }
    let result = match tasks.run("the controller thread", || thread.run(queue, tasks.gate())) {
        Ok(result) => result.map_err(HostError::from),
        Err(failure) => Err(HostError::Service(failure.to_string())),
    };
    if let Err(error) = &result
        && !tasks.gate().is_some_and(Gate::is_killed)
    {
        tracing::error!(%error, "the controller stopped");
    }
    // Close the storage before reporting the exit.
    drop(thread);
    let _ = end.send(result);
}

/// Opens the metadata log. A damaged one is salvaged if other voters can replace it (Q08). In a dynamic
/// quorum only that log says whether there are any.
fn open_storage(config: &ControllerHostConfig) -> Result<FileQuorumStorage, QuorumError> {
    let (quorum, rules) = (&config.node.quorum, rules_of(&config.node.state.properties));
    let can_recover = !quorum.is_dynamic
        && quorum.voters.len() > 1
        && !rules.has(HistoricalBug::DamageNotRepaired);
    match FileQuorumStorage::open(&config.dir) {
        Err(error @ QuorumError::Corrupt { .. }) if can_recover => {
            tracing::error!(%error, "the metadata log is damaged");
            salvage(&config.dir, config.clock.now().wall_clock_ms)
        }
        opened => opened,
    }
}

/// Restores the controller, and returns whether its configured voters have yet to be recorded.
fn restore(
    config: &ControllerHostConfig,
    storage: FileQuorumStorage,
) -> Result<(ControllerNode<FileQuorumStorage>, bool), NodeError> {
    let mut node = ControllerNode::new(config.node.clone(), storage, config.clock.now())?;
    node.set_bootstrap_credentials(super::initial_users::credentials(&config.dir)?);
    let voters = &node.quorum().config().voters;
    let must_record = node.quorum().voter_set().is_empty()
        && !check_voters(&config.dir, voters)?
        && !voters.is_empty();
    Ok((node, must_record))
}

struct Thread {
    node: ControllerNode<FileQuorumStorage>,
    clock: MonotonicClock,
    status: watch::Sender<NodeStatus>,
    view: watch::Sender<QuorumView>,
    policy: Option<Arc<CallerPolicy>>,
    wait_log: WaitLog,
    must_record_voters: bool,
    effects: Effects,
    next_token: u64,
    stopping: Option<Stopping>,
    handover_timeout: Duration,
}

/// A shutdown in progress. It completes when leadership has moved or no successor is left.
struct Stopping {
    /// When to stop waiting for the transfer.
    deadline: Instant,
    /// Peers found unreachable since shutdown began. They are excluded as successors, so that nodes
    /// stopping together do not wait for each other.
    unreachable: BTreeSet<NodeId>,
}

impl Thread {
    fn run(&mut self, queue: &Receiver<Input>, gate: Option<&Gate>) -> Result<(), NodeError> {
        loop {
            let wait = self.node.next_wakeup().since(self.clock.now().monotonic);
            let received = queue.recv_timeout(wait);
            if gate.is_some_and(|gate| gate.pass().is_err()) {
                return Ok(());
            }
            match received {
                Ok(input) => self.on_input(input)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            for _ in 1..MAX_INPUT_BATCH {
                let Ok(input) = queue.try_recv() else { break };
                self.on_input(input)?;
            }
            let now = self.clock.now();
            self.node.on_tick(now);
            let has_successor = self.stopping.as_ref().map(|stopping| {
                now.monotonic < stopping.deadline
                    && self.node.resign(&stopping.unreachable, now).is_some()
            });
            self.node.drain_into(now, &mut self.effects)?;
            let drained = self.clock.now();
            self.node.on_drained(drained.monotonic.since(now.monotonic), drained);
            // Only a leader confirms the list. Recording it sooner would make a typo permanent.
            if self.must_record_voters && self.node.status().leader.is_some() {
                let quorum = self.node.quorum();
                record_voters(quorum.storage().dir(), &quorum.config().voters)?;
                self.must_record_voters = false;
            }
            self.publish(now);
            if has_successor == Some(false) {
                return Ok(());
            }
        }
    }

    fn publish(&mut self, now: Now) {
        let (status, quorum) = (self.node.status(), self.node.quorum());
        let waiting_for = quorum.waiting_for(now);
        self.wait_log.observe(waiting_for.as_ref());
        let is_static = !quorum.config().is_dynamic && quorum.voter_set().is_empty();
        let is_formed = is_static && status.high_watermark > Offset::ZERO;
        let static_voters = if is_formed { quorum.config().voters.clone() } else { Vec::new() };
        if let Some(policy) = &self.policy {
            policy.update(self.node.image(), &status);
        }
        self.view.send_replace(QuorumView { waiting_for, static_voters });
        self.status.send_if_modified(|known| std::mem::replace(known, status) != status);
    }

    fn on_input(&mut self, input: Input) -> Result<(), NodeError> {
        let now = self.clock.now();
        match input {
            Input::Raft(message) => self.node.on_raft_message(message, now)?,
            Input::Unreachable(peer) => {
                self.node.report_unreachable(peer);
                if let Some(stopping) = &mut self.stopping {
                    stopping.unreachable.insert(peer);
                }
            }
            // Going on would form a second quorum beside the one that has the metadata.
            Input::NotAVoter(reason) if self.node.quorum().status().last == 0 => {
                let reason = format!("{reason}. {HOW_TO_CHANGE_VOTERS}");
                return Err(QuorumError::Config(reason).into());
            }
            Input::NotAVoter(_) => {}
            Input::Address(id, address) => {
                if self.node.quorum().config().is_dynamic {
                    self.effects.peers.add_advertised_address(id, &address);
                }
                self.effects.peers.end_backoff(id);
            }
            // The caller has given up, and its retry may already be queued behind this.
            Input::Call { reply, .. } if reply.is_closed() => {}
            Input::Call { id, context, api_version, body, reply } => {
                self.next_token += 1;
                self.effects.waiting.insert(self.next_token, reply);
                let token = ReplyToken(self.next_token);
                on_attempt(&mut self.node, id, &context, api_version, &body, token, now);
            }
            Input::Read { from, max_bytes, observer, reply } => {
                self.node.on_observer(observer, from, now);
                let _ = reply.send(self.node.read_metadata(from, max_bytes));
            }
            Input::Image(reply) => {
                let _ = reply.send(self.node.image().clone());
            }
            Input::Stop => {
                let deadline = now.monotonic + self.handover_timeout;
                self.stopping.get_or_insert(Stopping { deadline, unreachable: BTreeSet::new() });
            }
        }
        Ok(())
    }
}

impl From<QuorumError> for HostError {
    fn from(error: QuorumError) -> Self {
        HostError::Node(NodeError::Quorum(error))
    }
}
