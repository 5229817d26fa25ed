//! The released [`Backend`] trait and its types, as an adapter over [`crate::harness`].
//!
//! `dyn Backend` also has helpers for individual requests. They fail if no response arrives, and
//! return Kafka error codes as data unless documented otherwise.

mod adapter;
mod control;
mod describe;
mod idempotence;
#[cfg(feature = "host")]
mod own;
#[cfg(feature = "host")]
mod real;
mod requests;
mod sim;
mod transactions;
#[cfg(feature = "host")]
mod without_actions;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Result, bail};
use protocol::{RequestBody, ResponseBody};

use crate::invariants::FaultModel;
use crate::model::{
    self, Action, BackendKind, ClusterSetup, Engine, ErrorKind, Outcome, Snapshot, Tally,
};

pub use crate::harness::{
    CONSUMER, ErrorCode, EventFormatter, EventSummary as BackendEvent, FetchParams, FetchResult,
    PendingRequest, Proposal, QuorumMembers, SessionFetchParams, SessionFetchResult, Uuid,
    one_fetch,
};
pub use control::QuorumView;
pub use describe::PartitionDescription;
pub use idempotence::Stamp;
#[cfg(feature = "host")]
#[doc(hidden)]
pub use own::{backend_of, backend_ref, harness_over};
#[cfg(feature = "host")]
pub use real::{KafkaBackend, RealBackend};
pub use requests::{ProduceResult, TIMESTAMP_MS};
pub use sim::SimBackend;
pub use testkit_client::{rack_of, responses};
pub use transactions::{CommittedRead, TransactionalProducer};

/// A node id, starting at 1.
pub type Node = i32;

/// A feature that only some backends support.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Capability {
    /// Partition the network between nodes.
    Cut,
    /// Hold messages of one type.
    Hold,
    /// Fail a log directory.
    FailDisk,
    /// Crash a node and lose its unflushed data.
    LosePower,
    /// Send broker-to-controller requests.
    AskController,
    /// Report trace events synchronously, so that assertions can rely on them.
    Events,
    /// Pause between events to observe transient states.
    ExactMoments,
    /// Pipeline requests on one connection. Requires real sockets.
    Connections,
    /// Add and remove quorum voters.
    ChangeVoters,
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Capability::Cut => "network partitions",
            Capability::Hold => "holding individual messages",
            Capability::FailDisk => "log directory failures",
            Capability::LosePower => "power loss",
            Capability::AskController => "direct requests to the controller",
            Capability::Events => "synchronous trace events",
            Capability::ExactMoments => "pausing between events",
            Capability::ChangeVoters => "quorum voter changes",
            Capability::Connections => "request pipelining",
        })
    }
}

/// A type of message that can be held.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Message {
    /// A Fetch request.
    Fetch,
    /// A Fetch response.
    FetchAnswer,
    /// An AlterPartition request.
    AlterPartition,
    /// A metadata update from the controller to a broker.
    Metadata,
    /// A vote from one controller for another.
    Vote,
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Message::Fetch => "Fetch requests",
            Message::FetchAnswer => "Fetch responses",
            Message::AlterPartition => "AlterPartition requests",
            Message::Metadata => "metadata updates",
            Message::Vote => "votes",
        })
    }
}

/// A handle returned by [`Backend::hold`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hold(u64);

/// The cluster that a scenario runs on.
#[derive(Clone, Copy, Debug)]
pub struct ClusterRequirements {
    /// Number of nodes.
    pub nodes: i32,
    /// Configuration for every node, applied on top of the backend's short timeouts.
    pub settings: &'static [(&'static str, &'static str)],
    /// Log directories per node. Backends without [`Capability::FailDisk`] use one.
    pub log_dirs: usize,
    /// Whether nodes may lose power, which relaxes the invariants on a single replica's durability.
    pub power_fails: bool,
    /// Whether each node has its own rack ([`rack_of`]), with rack-aware fetching enabled
    /// (KIP-392).
    pub racks: bool,
    /// Number of initial voters in a dynamic quorum (KIP-853), counted from node 1. With 0, all
    /// nodes form a static quorum.
    pub first_voters: i32,
}

impl ClusterRequirements {
    /// A cluster of `nodes` nodes with one log directory each and default settings.
    pub const fn nodes(nodes: i32) -> Self {
        Self {
            nodes,
            settings: &[],
            log_dirs: 1,
            power_fails: false,
            racks: false,
            first_voters: 0,
        }
    }

    /// The faults that the simulator's invariant checker allows for.
    #[doc(hidden)]
    pub fn fault_model(&self) -> FaultModel {
        let unclean_elections = self.settings.contains(&("unclean.leader.election.enable", "true"));
        FaultModel { unclean_elections, lossy_crashes: self.power_fails }
    }
}

impl From<ClusterRequirements> for ClusterSetup {
    fn from(needs: ClusterRequirements) -> Self {
        let mut setup = ClusterSetup::with_brokers(needs.nodes);
        (setup.log_dirs, setup.racks) = (needs.log_dirs, needs.racks);
        setup.initial_voters = Some(needs.first_voters).filter(|voters| *voters > 0);
        needs.settings.iter().fold(setup, |setup, (key, value)| setup.set(key, value))
    }
}

/// The configuration of every node of a Highwater or Kafka cluster.
pub fn real_settings(setup: &ClusterSetup) -> BTreeMap<&str, &str> {
    setup.properties(BackendKind::Real)
}

/// The state of a node's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Process {
    /// Running.
    Runs,
    /// Suspended.
    IsFrozen,
    /// Not running.
    IsDown,
}

/// The traffic that a network partition blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Between {
    /// Broker-to-broker traffic, in both directions.
    Brokers,
    /// Traffic to and from controllers.
    Controllers,
}

/// A replica's local state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaView {
    /// Whether the replica considers itself the leader.
    pub leads: bool,
    /// The leader epoch known to the broker, or -1.
    pub leader_epoch: i32,
    /// The leader's view of the ISR, sorted.
    pub isr: Vec<Node>,
    /// The high watermark, or -1 if unavailable.
    pub high_watermark: i64,
    /// The log end offset.
    pub log_end: i64,
}

/// A partition's state in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionView {
    /// The leader; -1 for none.
    pub leader: Node,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The ISR, sorted.
    pub isr: Vec<Node>,
}

/// The result of [`Backend::produce_to`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Written {
    /// Kafka's error code; 0 for success.
    pub error_code: i16,
    /// Offset of the batch's first record.
    pub base_offset: i64,
}

/// A cluster that scenarios run on. Every topic has one partition.
pub trait Backend {
    /// `simulated`, `real` or `kafka`.
    fn name(&self) -> &'static str;

    /// Returns whether this backend supports a capability.
    fn can(&self, capability: Capability) -> bool;

    /// Returns the ids of all nodes.
    fn nodes(&self) -> Vec<Node>;

    /// The state of a node's process.
    fn process(&self, node: Node) -> Process;

    /// Creates a topic; the first replica is preferred as leader.
    fn create_topic(
        &mut self,
        topic: &str,
        replicas: &[Node],
        configs: &[(&str, &str)],
    ) -> Result<()>;

    /// Produces one batch to `node`, whether or not it is the leader.
    fn produce_to(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[String],
        timeout: Duration,
    ) -> Result<Written>;

    /// Consumes from the leader up to the high watermark. Returns offsets and values.
    fn read_all(&mut self, topic: &str) -> Result<Vec<(i64, String)>>;

    /// Reads a replica's local log, including uncommitted records. For those that are only in the
    /// remote tier, perform `read-replica` with `tier`.
    fn read_replica(&mut self, node: Node, topic: &str) -> Result<Vec<(i64, String)>>;

    /// Kills a node's process. Data in the page cache survives.
    fn kill(&mut self, node: Node) -> Result<()>;

    /// Powers a node off. Unflushed data may be lost or torn.
    fn lose_power(&mut self, node: Node) -> Result<()> {
        bail!("cannot power off b{node}: this backend does not support power loss")
    }

    /// Starts a node that is down.
    fn start(&mut self, node: Node) -> Result<()>;

    /// Stops a node cleanly.
    fn stop(&mut self, node: Node) -> Result<()>;

    /// Suspends a node's process.
    fn freeze(&mut self, node: Node) -> Result<()>;

    /// Resumes a frozen node.
    fn thaw(&mut self, node: Node) -> Result<()>;

    /// Partitions `node` from `others` in both directions.
    fn cut(&mut self, node: Node, others: &[Node], between: Between) -> Result<()>;

    /// Removes all network partitions.
    fn heal(&mut self) -> Result<()>;

    /// Holds matching messages until they are released. `None` matches any node.
    fn hold(&mut self, what: Message, from: Option<Node>, to: Option<Node>) -> Result<Hold>;

    /// Returns the number of messages caught by `hold`.
    fn held(&self, hold: Hold) -> usize;

    /// Ends a hold and delivers its messages, or drops them if `lost` is set.
    fn release(&mut self, hold: Hold, lost: bool) -> Result<()>;

    /// Fails the log directory that holds `node`'s replica.
    fn fail_directory(&mut self, node: Node, topic: &str) -> Result<()>;

    /// Repairs a node's disk. Takes effect at its next start.
    fn mend_disk(&mut self, node: Node) -> Result<()>;

    /// Returns a controller's metadata directory id, if the backend exposes it.
    fn directory_id(&self, _node: Node) -> Option<Uuid> {
        None
    }

    /// Returns a node's broker epoch, if the backend exposes it.
    fn broker_epoch(&self, node: Node) -> Option<i64>;

    /// Returns the controller's partition epoch, if the backend exposes it.
    fn partition_epoch(&self, _topic: &str) -> Option<i32> {
        None
    }

    /// Sends a broker-to-controller request to the active controller.
    fn ask_controller(&mut self, _version: i16, request: RequestBody) -> Result<ResponseBody> {
        bail!("this backend cannot send {:?} directly to the controller", request.api_key())
    }

    /// Sends a request without waiting for the response.
    fn send(&mut self, node: Node, version: i16, request: RequestBody) -> Result<PendingRequest>;

    /// Pipelines a request on the connection of `first`.
    fn send_behind(
        &mut self,
        first: PendingRequest,
        version: i16,
        request: RequestBody,
    ) -> Result<PendingRequest> {
        bail!(
            "cannot pipeline {:?} v{version} behind {first:?}: this backend has no connections",
            request.api_key()
        )
    }

    /// Closes a pending request's connection and abandons the response.
    fn hang_up(&mut self, sent: PendingRequest) -> Result<()>;

    /// Returns the number of delayed fetches on a node, if the backend exposes it.
    fn waiting_fetches(&self, _node: Node) -> Option<usize> {
        None
    }

    /// Scrapes a node's metrics, if the backend exposes them.
    #[cfg(feature = "host")]
    fn metrics(&self, _node: Node) -> Option<crate::real::metrics::MetricsPage> {
        None
    }

    /// Waits for the response to a pending request.
    fn answer(&mut self, sent: PendingRequest) -> Result<ResponseBody>;

    /// Returns the simulated time since the cluster started, or `None` on a real cluster.
    fn exact_time(&self) -> Option<Duration> {
        None
    }

    /// Lets the cluster run for `time`.
    fn pass(&mut self, time: Duration) -> Result<()>;

    /// Waits long enough for every broker to send a heartbeat.
    fn pass_heartbeats(&mut self) -> Result<()>;

    /// Returns the partition's metadata. Fails if no node responds.
    fn partition(&mut self, topic: &str) -> Result<PartitionView>;

    /// Returns a replica's local state. Fails if its node does not respond.
    fn replica(&mut self, node: Node, topic: &str) -> Result<ReplicaView>;

    /// Runs until `reached` returns true. `what` describes the condition in the timeout error.
    fn wait(&mut self, what: &str, reached: &mut dyn FnMut(&mut dyn Backend) -> bool)
    -> Result<()>;

    /// Returns the events since the last call. Always empty on Apache Kafka.
    fn events(&mut self) -> Vec<BackendEvent>;

    /// Adds a partition to [`Backend::events`], which otherwise cover only the first topic's first.
    fn watch(&mut self, _topic: &str, _partition: i32) {}

    /// Checks invariants on the replicas of these responsive nodes. The simulator does not need
    /// this, because it checks after every step.
    fn check_snapshot(&mut self, _nodes: &[Node]) -> Result<()> {
        Ok(())
    }

    /// Runs the final invariant check, rereading every log.
    fn check(&mut self) -> Result<()>;

    /// Returns whether this backend can perform an action.
    fn supports(&self, action: &Action) -> bool {
        let kind = self.name().parse::<BackendKind>();
        self.engine().is_some() && kind.is_ok_and(|kind| kind.supports(action))
    }

    /// Performs an action. Its client operations are recorded in the history.
    fn perform(&mut self, _action: &Action) -> Result<Outcome, model::Error> {
        Err(no_actions(self.name()))
    }

    /// Returns the cluster's state, with or without internal topics.
    fn snapshot(&mut self, _internal: bool) -> Result<Snapshot> {
        Err(no_actions(self.name()).into())
    }

    /// Counts the acknowledged, lost and duplicated records in the engine's ledger.
    fn tally(&mut self) -> Result<Tally, model::Error> {
        Err(no_actions(self.name()))
    }

    /// Returns the simulation behind a simulated cluster.
    fn as_simulation(&self) -> Option<&crate::sim::Simulation> {
        None
    }

    /// Returns the engine behind [`Backend::perform`].
    fn engine(&self) -> Option<&Engine> {
        None
    }
}

fn no_actions(backend: &str) -> model::Error {
    let message = format!("the {backend} backend does not support actions");
    model::Error::new(ErrorKind::Unsupported, message)
}
