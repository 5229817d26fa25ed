//! The state of the whole cluster, and the steps that lead from one state to the next.
//!
//! Messages between a broker and the controller arrive at once, unless a delay or a network partition
//! has made that broker late. Four reductions leave out orders of events that another stands for:
//!
//! - A broker that goes down is fenced in the same step. Until then, it could as well have been idle.
//! - How it went down is chosen when it restarts, because nothing depends on that before.
//! - A message whose delay can change nothing arrives at once, also for a late broker.
//! - A spare broker fails only once it has been assigned, and does nothing after the last operation.

mod budget;
mod candidates;
mod recovery;
mod steps;

use std::time::Duration;

use protocol::NodeId;
use replication::{AlterPartitionResponse, Instant, IsrProposal, Now};

use crate::controller::Controller;
use crate::log::{Files, Logs, Outage, Shutdown};
use crate::messages::{Heartbeat, Metadata, Request};
use crate::operation::Operation;
use crate::records::Records;
use crate::replica::Replica;
use crate::settings::{MAX_REPLICAS, Settings};
use crate::shape::{Describe, Fingerprint, ShapeBuilder};
use crate::shared::{Pool, Shared};
pub(crate) use budget::Budget;
pub(crate) use steps::Stepper;

/// Time stands still. A timeout is a step of its own.
pub(crate) const NOW: Now = Now { monotonic: Instant(Duration::from_secs(1)), wall_clock_ms: 1 };

/// The settings of a search, and the parts of all its states.
#[derive(Default)]
pub(crate) struct Model {
    pub(crate) settings: Settings,
    pub(crate) logs: Logs,
    pub(crate) heartbeats: Pool<Heartbeat>,
    pub(crate) proposals: Pool<IsrProposal>,
    pub(crate) requests: Pool<Request>,
    replicas: Pool<Replica>,
    controllers: Pool<Controller>,
    metadata: Pool<Metadata>,
    backlogs: Pool<Backlog>,
    responses: Pool<AlterPartitionResponse>,
}

impl Model {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { logs: Logs::new(settings.flush, settings.rules), settings, ..Self::default() }
    }

    fn share(&self, replica: Replica) -> Shared<Replica> {
        let log = replica.log;
        self.replicas.share_apart(replica, |shape| shape.value(log))
    }
}

/// The metadata batches that a broker has yet to apply.
pub(crate) struct Backlog {
    pub(crate) first: Shared<Metadata>,
    rest: Option<Shared<Backlog>>,
}

impl Describe for Backlog {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let Self { first, rest } = self;
        first.describe(shape);
        shape.optional(rest.as_deref());
    }
}

/// A broker, and its messages in flight.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Node {
    pub(crate) replica: Shared<Replica>,
    pub(crate) backlog: Option<Shared<Backlog>>,
    /// A delayed Fetch request that the broker has abandoned, by going down or changing its leader.
    pub(crate) abandoned: Option<Shared<Request>>,
    pub(crate) response: Option<Shared<AlterPartitionResponse>>,
}

impl Node {
    /// Whether a message to or from the controller is in flight.
    pub(crate) fn is_waiting(&self) -> bool {
        self.backlog.is_some() || self.replica.proposal.is_some()
    }
}

/// What has happened on the way to a state.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) struct History {
    pub(crate) faults: u8,
    pub(crate) has_election: bool,
    pub(crate) has_truncation: bool,
    pub(crate) has_isr_change: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct State {
    pub(crate) controller: Shared<Controller>,
    /// Entries beyond the number of brokers repeat the first as it was at the start.
    nodes: [Node; MAX_REPLICAS],
    /// An AlterPartition request that has timed out, but is still on its way.
    repeated: Option<(Id, Shared<IsrProposal>)>,
    /// The records that have been below a leader's high watermark.
    pub(crate) committed: Records,
    pub(crate) acknowledged: Records,
    /// The committed records whose last copy a fault has destroyed.
    pub(crate) destroyed: Records,
    pub(crate) left: Budget,
    pub(crate) history: History,
}

impl State {
    /// Identifies the state up to symmetry, without its budget and history. Files count only as far
    /// as the bounds still let a step depend on them.
    pub(crate) fn fingerprint(&self, settings: &Settings, parts: &mut Fingerprint) -> u64 {
        let Self {
            controller,
            nodes,
            repeated,
            committed,
            acknowledged,
            destroyed,
            left,
            history: _,
        } = self;
        let has_deletions = settings.deletions > 0;
        let may_lose_power = left.after_shutdown(Shutdown::PowerLoss).is_some();
        parts.add(Some(controller.shape()));
        // Its leader epoch identifies the sender.
        parts.add(repeated.map(|(_, proposal)| proposal.shape()));
        for Node { replica, backlog, abandoned, response } in &nodes[..settings.brokers.into()] {
            let Files {
                after_restart,
                after_power_loss,
                after_deletion,
                after_deletion_and_restart,
            } = &replica.log.files;
            let may_restart = !replica.is_running || self.faults_left(settings) > 0;
            parts.add(Some(replica.shape()));
            parts.add(backlog.map(Shared::shape));
            parts.add(abandoned.map(Shared::shape));
            parts.add(response.map(Shared::shape));
            parts.add(may_restart.then_some(after_restart));
            parts.add((may_restart && may_lose_power).then_some(after_power_loss));
            parts.add(has_deletions.then_some(after_deletion));
            parts.add((may_restart && has_deletions).then_some(after_deletion_and_restart));
        }
        for records in [committed, acknowledged, destroyed] {
            parts.add_records(*records);
        }
        parts.finish()
    }

    /// Whether the broker has no replica, does not act as if it had one, and has no message in flight.
    fn is_spare(&self, id: Id) -> bool {
        let node = self.node(id);
        !self.controller.partition.replicas.contains(&id.into())
            && !node.is_waiting()
            && node.abandoned.is_none()
    }

    fn faults_left(&self, settings: &Settings) -> u8 {
        self.left.delays.min(settings.all_faults() - self.history.faults)
    }

    pub(crate) fn node(&self, id: impl Into<NodeId>) -> &Node {
        &self.nodes[id.into().get() as usize - 1]
    }

    fn node_mut(&mut self, id: impl Into<NodeId>) -> &mut Node {
        &mut self.nodes[id.into().get() as usize - 1]
    }
}

/// A broker's id, in one byte because the search keeps a step for each state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Id(u8);

impl From<Id> for NodeId {
    fn from(id: Id) -> Self {
        Self(id.0.into())
    }
}

/// A set of brokers, one bit each.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Ids(u8);

impl Ids {
    pub(crate) fn with(self, id: impl Into<NodeId>) -> Self {
        Self(self.0 | 1 << id.into().get())
    }

    pub(crate) fn contains(self, id: impl Into<NodeId>) -> bool {
        self.with(id) == self
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = NodeId> {
        (1..=MAX_REPLICAS as i32).map(NodeId).filter(move |id| self.contains(*id))
    }

    /// The subsets that are not empty.
    fn subsets(self) -> impl Iterator<Item = Self> {
        (1..=self.0).filter(move |bits| bits & self.0 == *bits).map(Self)
    }
}

/// What the search chooses to happen next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Choice {
    pub(crate) step: Step,
    /// The brokers whose messages are late from this step on, until they have none in flight.
    pub(crate) delayed: Ids,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Broker(Id, BrokerStep),
    Operation(Operation),
    /// The controller elects the preferred replica.
    Rebalance,
    /// The waits of a recovery end. This stands for the shorter one too, which elects the same replica.
    ExpireRecovery,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BrokerStep {
    Produce,
    /// Its Fetch or ListOffsets request reaches the leader, and the response returns.
    Fetch,
    /// The same, but the response is lost. This also stands for a response that is still in flight
    /// when the follower goes down or changes its leader.
    FetchWithoutResponse,
    AbandonedFetch,
    AlterPartitionRequest,
    AlterPartitionResponse,
    /// Its AlterPartition request times out, and it sends a copy.
    RepeatAlterPartition,
    /// The request that timed out arrives, and nobody awaits the response.
    AbandonedAlterPartition,
    /// It applies the next metadata batch.
    Metadata,
    Heartbeat,
    DeleteRecords,
    Retention,
    Restart(Outage),
    /// A fault: it goes down, and is fenced.
    Halt,
    /// A fault: its session expires while it is running.
    Fence,
    /// A fault: these followers lag for too long.
    ExpireFollowers(Ids),
}

impl Step {
    pub(crate) fn is_fault(self) -> bool {
        use BrokerStep::{ExpireFollowers, Fence, Halt};
        matches!(self, Self::Broker(_, Halt | Fence | ExpireFollowers(_)))
    }
}
