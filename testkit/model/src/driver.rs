//! The primitives that a cluster provides to the [`Engine`](crate::Engine).
//!
//! The engine validates arguments, resolves roles and checks node states before it calls a driver.
//! A driver can return an [`Error`] inside its `anyhow::Error` to choose the kind.

use std::any::Any;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
#[doc(hidden)]
pub use broker::core::coordinators::expiry::Expiry;
use protocol::{RequestBody, ResponseBody, Uuid};
use replication::trace::Event;
use storage::DynDisk;

use crate::action::{Deliver, Plane, RunTask};
use crate::journal::Journal;
use crate::snapshot::State;
use crate::{Action, BackendKind, ClientFault, Error, ErrorKind, MessageType, NodeId, Snapshot};

/// The default timeout of waits.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// A node's roles and the state of its process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    /// Node id.
    pub id: NodeId,
    /// The state of the process.
    pub state: State,
    /// Whether the node is a broker.
    pub broker: bool,
    /// Whether the node is a controller.
    pub controller: bool,
}

/// An operation on one node's process or disk. Each has the effect of the action of that name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeOperation {
    /// Crash the process.
    Kill,
    /// Shut down cleanly, and return once the process has exited.
    Stop,
    /// Start the process without waiting for it.
    Start,
    /// Suspend the process.
    Freeze,
    /// Resume the process.
    Thaw,
    /// Crash the process if it is running, and discard its unsynced writes.
    PowerLoss,
    /// Crash the process if it is running, and delete the node's data.
    Wipe,
    /// Fail the log directory with this index.
    FailDisk(usize),
    /// Delay each sync.
    SlowDisk(Duration),
    /// Fail writes for lack of space.
    FullDisk,
    /// End all disk faults. Succeeds if there is none.
    RepairDisk,
}

/// The effect of a [`LinkFault`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkEffect {
    /// Blocks all traffic.
    Cut,
    /// Delays all traffic.
    Slow {
        /// The added latency.
        latency: Duration,
        /// The bandwidth of each connection.
        bytes_per_second: Option<u64>,
    },
    /// Holds messages of one type.
    Hold(MessageType),
    /// Drops messages of one type.
    Drop(MessageType),
}

/// A fault on the traffic between nodes, in one direction. A filter that is `None` matches all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkFault {
    /// The effect.
    pub effect: LinkEffect,
    /// The sending node.
    pub from: Option<NodeId>,
    /// The receiving node.
    pub to: Option<NodeId>,
    /// The kind of traffic.
    pub plane: Option<Plane>,
}

/// A Kafka request to a broker.
#[derive(Clone, Debug)]
pub struct Request {
    /// The broker.
    pub node: NodeId,
    /// Whether client faults apply. They do not apply to the engine's administrative requests.
    pub is_client: bool,
    /// The API version.
    pub version: i16,
    /// The request body.
    pub body: RequestBody,
    /// The longest time to wait for the response.
    pub timeout: Duration,
}

impl Request {
    /// Whether the broker responds. It does not respond to a Produce request with `acks=0`.
    pub fn has_response(&self) -> bool {
        !matches!(&self.body, RequestBody::Produce(produce) if produce.acks == 0)
    }
}

/// A request whose response has not been read. Its content belongs to the driver.
pub type Pending = Box<dyn Any + Send>;

/// The files of one node.
#[derive(Debug)]
pub struct NodeFiles {
    /// The file system.
    pub disk: DynDisk,
    /// The location of each log directory's files.
    pub log_dirs: Vec<PathBuf>,
}

/// A trace event of one node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TraceEvent {
    /// Time since the cluster started.
    pub at: Duration,
    /// The node that emitted the event.
    pub node: NodeId,
    /// The event and its cause.
    pub event: Event,
}

impl TraceEvent {
    /// Creates an event.
    pub fn new(at: Duration, node: NodeId, event: Event) -> Self {
        Self { at, node, event }
    }
}

fn unsupported<T>(kind: BackendKind, what: &str) -> Result<T> {
    let message = format!("the {kind} backend does not support {what}");
    Err(Error::new(ErrorKind::Unsupported, message).into())
}

/// A cluster that the engine can perform actions on.
///
/// By default, a cluster has no faults beyond process control and exposes no internal state.
pub trait Driver {
    /// The kind of cluster, which determines the supported actions.
    fn kind(&self) -> BackendKind;

    /// Rejects an action that this cluster cannot complete, although its kind supports it.
    fn check(&mut self, _action: &Action) -> Result<(), Error> {
        Ok(())
    }

    /// Monotonic time since an arbitrary start.
    fn now(&self) -> Duration;

    /// Like [`Driver::now`], without the time for which this process was paused. Waits time out by it.
    fn running_time(&self) -> Duration {
        self.now()
    }

    /// Unix time in milliseconds, for record timestamps.
    fn wall_clock_ms(&self) -> i64;

    /// The default timeout of waits.
    fn timeout(&self) -> Duration {
        DEFAULT_TIMEOUT
    }

    /// Lets the cluster run for `duration`.
    fn sleep(&mut self, duration: Duration) -> Result<()>;

    /// Lets the cluster run until its state may have changed. The caller has been polling for
    /// `waited`.
    fn advance(&mut self, waited: Duration) -> Result<()> {
        // Backing off leaves CPU time for the nodes.
        self.sleep((waited / 16).clamp(Duration::from_millis(5), Duration::from_millis(50)))
    }

    /// All nodes, sorted by id. Unlike a snapshot, this contacts none of them.
    fn processes(&mut self) -> Vec<Process>;

    /// The cluster's state, with or without internal topics.
    fn snapshot(&mut self, internal: bool) -> Result<Snapshot>;

    /// Sends a request on a new connection.
    fn send(&mut self, request: Request) -> Result<Pending>;

    /// Like [`Driver::send`], with this `client.id` if the driver can set one.
    fn send_as(&mut self, _client_id: &str, request: Request) -> Result<Pending> {
        self.send(request)
    }

    /// Waits for the response to a request, or returns `None` if the broker sends none.
    fn receive(&mut self, pending: Pending) -> Result<Option<ResponseBody>>;

    /// Whether [`Driver::receive`] is known to return without waiting.
    fn has_response(&mut self, _pending: &Pending) -> bool {
        false
    }

    /// A copy of the response, if it is known to have arrived. [`Driver::receive`] still returns it.
    fn peek(&mut self, _pending: &Pending) -> Option<ResponseBody> {
        None
    }

    /// Pipelines a request on the connection of `first`.
    fn send_behind(&mut self, _first: &Pending, _request: Request) -> Result<Pending> {
        unsupported(self.kind(), "request pipelining")
    }

    /// A handle that keeps the connection of `pending` open, for [`Driver::send_behind`]. `None` if
    /// the driver has no connections that it could keep.
    fn keep_connection(&mut self, _pending: &Pending) -> Option<Pending> {
        None
    }

    /// Closes a request's connection and abandons the response.
    fn disconnect(&mut self, _pending: Pending) -> Result<()> {
        Ok(())
    }

    /// Sends a broker-to-controller request to the active controller, and waits for the response.
    fn call_controller(&mut self, _version: i16, _body: RequestBody) -> Result<ResponseBody> {
        unsupported(self.kind(), "direct requests to the controller")
    }

    /// The number of fetches in a running broker's purgatory.
    fn delayed_fetches(&mut self, _node: NodeId) -> Option<usize> {
        None
    }

    /// The epoch of a broker's registration.
    fn broker_epoch(&mut self, _node: NodeId) -> Option<i64> {
        None
    }

    /// The controller's epoch of a partition, which every change to it increments.
    fn partition_epoch(&mut self, _topic: &str, _partition: i32) -> Option<i32> {
        None
    }

    /// The id of a controller's metadata directory.
    fn directory_id(&mut self, _node: NodeId) -> Option<Uuid> {
        None
    }

    /// The trace events after the first `from`, if the driver sees each as it happens.
    fn trace_events(&mut self, _from: usize) -> Vec<TraceEvent> {
        Vec::new()
    }

    /// Turns the client journal on, unless it is on already, and returns it. Brokers that start
    /// later report to it too.
    fn start_journal(&mut self) -> Result<Journal> {
        unsupported(self.kind(), "the client journal")
    }

    /// The client journal, if it is on.
    fn journal(&mut self) -> Option<Journal> {
        None
    }

    /// Checks the invariants that need a view inside the nodes, rereading every log.
    fn check_invariants(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns a node's files, whether or not it is running.
    fn files(&mut self, _node: NodeId) -> Result<NodeFiles> {
        unsupported(self.kind(), "reading a node's files")
    }

    /// Performs an operation on a node's process or disk.
    fn operate(&mut self, node: NodeId, operation: NodeOperation) -> Result<()>;

    /// Like [`Driver::operate`] for several nodes. A driver whose operations take time begins them all
    /// before it waits for any.
    fn operate_all(&mut self, nodes: &[NodeId], operation: NodeOperation) -> Result<()> {
        nodes.iter().try_for_each(|node| self.operate(*node, operation))
    }

    /// Sets the latency of the remote tier for these brokers, whether it is unavailable, or both.
    /// The fault outlasts a restart.
    fn set_tier_fault(
        &mut self,
        _brokers: &[NodeId],
        _latency: Option<Duration>,
        _is_unavailable: Option<bool>,
    ) -> Result<()> {
        unsupported(self.kind(), "faults of the remote tier")
    }

    /// Fires timeouts on the coordinator `node`, and returns the ids that expired. The engine
    /// retries after any error that is not an [`Error`].
    #[doc(hidden)]
    fn expire(&mut self, _node: NodeId, _expiry: &Expiry) -> Result<Vec<String>> {
        unsupported(self.kind(), "expiring members and transactions")
    }

    /// Holds the requests that would keep the members or transactions with these ids from expiring,
    /// and passes on those that were held for other ids.
    #[doc(hidden)]
    fn withhold(&mut self, _ids: &[String]) -> Result<()> {
        unsupported(self.kind(), "expiring members and transactions")
    }

    /// Performs the `deliver` action for messages of this type.
    fn deliver(&mut self, _message: MessageType, _deliver: &Deliver) -> Result<()> {
        unsupported(self.kind(), "delivering single messages")
    }

    /// Performs the `run-task` action.
    fn run_task(&mut self, _task: &RunTask) -> Result<()> {
        unsupported(self.kind(), "running periodic work on demand")
    }

    /// Gives a broker that is down a new client address for its next start, or with `restore` its
    /// original one. Returns the address that it will advertise.
    fn change_address(&mut self, _node: NodeId, _restore: bool) -> Result<String> {
        unsupported(self.kind(), "changing a broker's address")
    }

    /// Injects a network fault and returns its id.
    fn add_link_fault(&mut self, _fault: LinkFault) -> Result<u64> {
        unsupported(self.kind(), "network faults")
    }

    /// Holds the votes that controllers grant, but no other Raft message. Returns the fault's id.
    fn hold_votes(&mut self, _from: Option<NodeId>, _to: Option<NodeId>) -> Result<u64> {
        unsupported(self.kind(), "holding votes")
    }

    /// Injects a client fault, whose `node` is an id, and returns the fault's id.
    fn add_client_fault(&mut self, _fault: &ClientFault) -> Result<u64> {
        unsupported(self.kind(), "client faults")
    }

    /// The number of messages that a fault has affected, or `None` if it is not active.
    fn hits(&mut self, _id: u64) -> Option<u64> {
        None
    }

    /// Removes an active fault. Its held messages are delivered, unless `lost` is set.
    fn remove_fault(&mut self, _id: u64, _lost: bool) -> Result<()> {
        unsupported(self.kind(), "network faults")
    }

    /// Removes all network and client faults, and returns their number.
    fn heal(&mut self) -> Result<usize> {
        Ok(0)
    }

    /// Announces that committed records may be lost from now on, so that an invariant checker does
    /// not report it.
    fn expect_data_loss(&mut self) {}

    /// Announces that a fault may destroy the last copy of committed records. Those that another replica
    /// has must still survive, if the cluster's rules promise that.
    fn expect_destroyed_records(&mut self) {
        self.expect_data_loss();
    }

    /// Announces that one replica's copy of the batch at `base_offset` has been shortened.
    fn expect_shortened_batch(&mut self, _topic: &str, _partition: i32, _base_offset: i64) {}
}
