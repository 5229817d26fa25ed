//! The events of a random run. Each fault carries its own duration, so any subset of a script is
//! also a valid script.

use std::fmt;
use std::time::Duration;

use protocol::ApiKey;
use testkit_model::action::Plane;

use super::disk_loss::DiskLoss;
use super::io_faults::describe;
use super::operations::Operation;
use super::rebalances::RebalanceAction;
use super::share_groups::{ShareAction, ShareRole};
use super::tiering::TierAction;
use crate::clients::{ConsumerSettings, ProducerConfig, TransactionalProducerSettings};
use crate::disk::{IoFaultKind, IoOperation, OneShotFault};
use crate::network::{MessageClass, MessageKind};

/// A scheduled action in a [`Script`](crate::Script).
#[derive(Clone, Debug)]
pub struct Event {
    /// One-based number, stable for a given seed and plan.
    pub number: u32,
    /// Time since the run's topic was created.
    pub at: Duration,
    /// The event's content.
    pub(crate) action: Action,
}

impl Event {
    /// Numbers the actions after the existing events, and merges them in by time. Simultaneous
    /// events keep their order.
    pub(super) fn merge(
        events: &mut Vec<Event>,
        actions: impl IntoIterator<Item = (Duration, Action)>,
    ) {
        let numbered = (events.len() as u32 + 1..).zip(actions);
        events.extend(numbered.map(|(number, (at, action))| Event { number, at, action }));
        events.sort_by_key(|event| event.at);
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{:<3} {:>8.3} {}", self.number, self.at.as_secs_f64(), self.action)
    }
}

/// A node, selected by id or by its role when the event fires. Partitions belong to the run's
/// topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// The node with this id.
    Node(i32),
    /// This partition's leader in the committed metadata.
    Leader(i32),
    /// This partition's n-th non-leader replica.
    Follower(i32, usize),
    /// The active controller.
    Controller,
    /// The transaction coordinator.
    Coordinator,
    /// A role in the share group workload.
    Share(ShareRole),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Node(id) => write!(f, "b{id}"),
            Target::Leader(partition) => write!(f, "the leader of partition {partition}"),
            Target::Follower(partition, at) => write!(f, "follower {at} of partition {partition}"),
            Target::Controller => f.write_str("the controller"),
            Target::Coordinator => f.write_str("the transaction coordinator"),
            Target::Share(role) => role.fmt(f),
        }
    }
}

pub(super) fn plane_name(plane: Option<Plane>) -> String {
    plane.map_or("All".to_owned(), |plane| format!("{plane:?}"))
}

/// Selects messages by class and endpoints. `None` matches any endpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MessageFilter {
    pub(crate) class: MessageClass,
    pub(crate) from: Option<Target>,
    pub(crate) to: Option<Target>,
}

impl fmt::Display for MessageFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.class {
            MessageClass::Of(kind) => write!(f, "{kind}")?,
            MessageClass::On(plane) => write!(f, "messages ({})", plane_name(plane))?,
        }
        if let Some(from) = self.from {
            write!(f, " from {from}")?;
        }
        if let Some(to) = self.to {
            write!(f, " to {to}")?;
        }
        Ok(())
    }
}

/// The message types that random runs hold and delay.
pub(super) const KINDS: [MessageKind; 10] = [
    MessageKind::Call(ApiKey::AlterPartition),
    MessageKind::CallResponse(ApiKey::AlterPartition),
    MessageKind::Call(ApiKey::BrokerHeartbeat),
    MessageKind::CallResponse(ApiKey::BrokerHeartbeat),
    MessageKind::Request(ApiKey::Fetch),
    MessageKind::Response(ApiKey::Fetch),
    MessageKind::Response(ApiKey::Produce),
    MessageKind::MetadataRead,
    MessageKind::MetadataResponse,
    MessageKind::Raft,
];

/// A fault or client action. A fault is repaired after `lasts`, and a node restarts after `down`.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// Kill the process. The page cache survives.
    Crash { target: Target, down: Duration },
    /// Lose unsynced writes. Skipped unless the fault model allows data loss at that point.
    PowerLoss { target: Target, down: Duration },
    /// Crash after the log cleaner has made `changes` more disk mutations.
    CrashInCleaning { target: Target, loses: bool, changes: u64, down: Duration },
    /// Controlled shutdown.
    Stop { target: Target, down: Duration },
    /// Pause the process.
    Freeze { target: Target, lasts: Duration },
    /// Partition a node from all others.
    Isolate { target: Target, plane: Option<Plane>, lasts: Duration },
    /// Drop the messages between two nodes.
    BlockLink { from: Target, to: Target, both_ways: bool, plane: Option<Plane>, lasts: Duration },
    /// Drop a fraction of all messages between nodes.
    Lose { per_mille: u64, lasts: Duration },
    /// Hold up to `limit` messages, then deliver or drop them.
    Hold { messages: MessageFilter, limit: usize, arrives: bool, lasts: Duration },
    /// Delay each message by a random time up to `by`.
    Slow { messages: MessageFilter, by: Duration, lasts: Duration },
    /// Step a wall clock.
    JumpClock { target: Target, by_ms: i64 },
    /// Make a wall clock run fast or slow.
    DriftClock { target: Target, millionths: i64, lasts: Duration },
    /// Add latency to every disk mutation.
    SlowDisk { target: Target, each: Duration, lasts: Duration },
    /// Add a long latency to every sync.
    StallSyncs { target: Target, each: Duration, lasts: Duration },
    /// Copy every node's disk.
    BackUp,
    /// Wipe a disk, delete a log or restore the last copy. Skipped unless another replica has every
    /// committed record.
    LoseDisk(DiskLoss),
    /// Fill the disk or fail the log directory. The node restarts after the repair.
    BreakDisk { target: Target, full: bool, lasts: Duration },
    /// Inject a one-shot I/O fault, and restart the node if it exits as a result.
    FailIo { target: Target, fault: OneShotFault, lasts: Duration },
    /// Flip a CRC-protected bit in a stored batch, and later replace the disk with an empty one.
    FlipBit { target: Target, selector: u64, lasts: Duration },
    /// Change or reorder a partition's replicas.
    Reassign { partition: i32, replicas: Vec<i32> },
    /// Run a preferred leader election.
    Elect { partition: i32 },
    /// Perform `then` as soon as a matching message is sent.
    When { messages: MessageFilter, then: Box<Action> },
    /// Start a producer.
    Produce { partition: i32, settings: ProducerConfig },
    /// Start a consumer.
    Consume { partition: i32, settings: ConsumerSettings },
    /// Add a classic member to the group.
    JoinClassic,
    /// Add a KIP-848 member to the group.
    JoinKip848 { is_static: bool, revocation: Duration },
    /// Replace a group member, which either leaves or hangs.
    Churn { which: u64, hangs: bool, returns: bool, classic: bool, revocation: Duration },
    /// Start a transactional producer.
    Transact { partitions: Vec<i32>, settings: TransactionalProducerSettings },
    /// Hang a transactional producer, start another with the same id, or both.
    Renew { which: u64, hangs: bool, replaced: bool },
    /// An event of the share group workload.
    Share(ShareAction),
    /// An event of the rebalance workload.
    Rebalance(RebalanceAction),
    /// An event of a run with tiered storage.
    Tier(TierAction),
    /// An operator's request.
    Operate(Box<Operation>),
}

impl Action {
    /// Whether this causes a power loss, immediately or on a trigger.
    pub(super) fn is_power_loss(&self) -> bool {
        match self {
            Action::PowerLoss { .. } => true,
            Action::When { then, .. } => then.is_power_loss(),
            _ => false,
        }
    }

    /// Whether this can cause an unclean process exit.
    pub(super) fn ends_a_process(&self) -> bool {
        if let Action::Operate(operation) = self {
            return operation.is_like_crash();
        }
        if let Action::FailIo { fault, .. } = self {
            return fault.kind != IoFaultKind::FlipsABit || fault.operation != IoOperation::Read;
        }
        matches!(
            self,
            Action::Crash { .. }
                | Action::PowerLoss { .. }
                | Action::CrashInCleaning { .. }
                | Action::BreakDisk { .. }
                | Action::FlipBit { .. }
                | Action::LoseDisk(_)
                | Action::Tier(TierAction::Restore { .. })
        )
    }

    /// Whether this disrupts the cluster, and so may be skipped while a node recovers from data
    /// loss.
    pub(super) fn breaks(&self) -> bool {
        if let Action::Share(action) = self {
            return action.breaks();
        }
        if let Action::Tier(_) = self {
            return self.ends_a_process();
        }
        !matches!(
            self,
            Action::Produce { .. }
                | Action::Consume { .. }
                | Action::JoinClassic
                | Action::JoinKip848 { .. }
                | Action::Churn { .. }
                | Action::Transact { .. }
                | Action::Renew { .. }
                | Action::JumpClock { .. }
                | Action::DriftClock { .. }
                | Action::When { .. }
                | Action::BackUp
                | Action::Rebalance(_)
        )
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Crash { target, down } => write!(f, "kill {target}, down for {down:?}"),
            Action::PowerLoss { target, down } => {
                write!(f, "power loss on {target}, down for {down:?}")
            }
            Action::CrashInCleaning { target, loses, changes, down } => {
                let how = if *loses { "power loss on" } else { "kill" };
                write!(f, "{how} {target} {changes} writes into compaction, down for {down:?}")
            }
            Action::Stop { target, down } => write!(f, "stop {target}, start after {down:?}"),
            Action::Freeze { target, lasts } => write!(f, "freeze {target} for {lasts:?}"),
            Action::Isolate { target, plane, lasts } => {
                write!(f, "isolate {target} ({}) for {lasts:?}", plane_name(*plane))
            }
            Action::BlockLink { from, to, both_ways, plane, lasts } => {
                let arrow = if *both_ways { "<->" } else { "->" };
                write!(f, "block link {from} {arrow} {to} ({}) for {lasts:?}", plane_name(*plane))
            }
            Action::Lose { per_mille, lasts } => {
                write!(f, "drop {per_mille} in 1000 messages for {lasts:?}")
            }
            Action::Hold { messages, limit, arrives, lasts } => {
                let next = match limit {
                    &usize::MAX => String::new(),
                    some => format!("the next {some} "),
                };
                let end = if *arrives { "" } else { ", then drop them" };
                write!(f, "hold {next}{messages} for {lasts:?}{end}")
            }
            Action::Slow { messages, by, lasts } => {
                write!(f, "delay {messages} by up to {by:?} for {lasts:?}")
            }
            Action::JumpClock { target, by_ms } => {
                write!(f, "the clock of {target} jumps by {by_ms} ms")
            }
            Action::DriftClock { target, millionths, lasts } => {
                write!(f, "the clock of {target} drifts by {millionths} ppm for {lasts:?}")
            }
            Action::SlowDisk { target, each, lasts } => {
                write!(f, "the disk of {target} takes {each:?} per write for {lasts:?}")
            }
            Action::StallSyncs { target, each, lasts } => {
                write!(f, "the disk of {target} takes {each:?} per sync for {lasts:?}")
            }
            Action::BackUp => f.write_str("back up the disks"),
            Action::LoseDisk(loss) => write!(f, "{loss}"),
            Action::BreakDisk { target, full, lasts } => {
                let what = if *full { "is full" } else { "fails" };
                write!(f, "the disk of {target} {what} for {lasts:?}")
            }
            Action::FailIo {
                target,
                fault: OneShotFault { operation, kind, after, .. },
                lasts,
            } => {
                let what = describe(*kind);
                write!(
                    f,
                    "arm {what} on {target} after {after} {operation:?} operations, for {lasts:?}"
                )
            }
            Action::FlipBit { target, lasts, .. } => {
                write!(f, "flip a bit in a batch on {target}, replace the disk after {lasts:?}")
            }
            Action::Reassign { partition, replicas } => {
                write!(f, "reassign partition {partition} to {replicas:?}")
            }
            Action::Elect { partition } => {
                write!(f, "elect the preferred leader of partition {partition}")
            }
            Action::When { messages, then } => write!(f, "as soon as {messages} are sent: {then}"),
            Action::Share(action) => action.fmt(f),
            Action::Rebalance(action) => action.fmt(f),
            Action::Tier(action) => action.fmt(f),
            Action::Operate(operation) => f.write_str(&operation.description),
            Action::Produce { .. }
            | Action::Consume { .. }
            | Action::JoinClassic
            | Action::JoinKip848 { .. }
            | Action::Churn { .. }
            | Action::Transact { .. }
            | Action::Renew { .. } => self.fmt_client(f),
        }
    }
}

impl Action {
    /// Formats the client actions.
    fn fmt_client(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Produce { partition, settings } => write!(
                f,
                "start a producer on partition {partition}, acks={}{}{}, a batch every {:?}",
                settings.acks,
                if settings.idempotent { ", idempotent" } else { "" },
                if settings.has_timestamps { "" } else { ", no timestamps" },
                settings.interval
            ),
            Action::Consume { partition, settings } => {
                let what = if settings.committed { ", read_committed" } else { "" };
                write!(f, "start a consumer on partition {partition}{what}")?;
                match settings.near {
                    Some(node) => write!(f, " in b{node}'s rack"),
                    None => Ok(()),
                }
            }
            Action::JoinClassic => f.write_str("a classic member joins"),
            Action::JoinKip848 { is_static, .. } => {
                write!(f, "a {}KIP-848 member joins", if *is_static { "static " } else { "" })
            }
            Action::Churn { which, hangs, returns, classic, .. } => write!(
                f,
                "member {which} {}, a new member joins{}",
                match (hangs, returns) {
                    (true, _) => "hangs",
                    (false, true) => "leaves temporarily",
                    (false, false) => "leaves",
                },
                if *classic { " (classic)" } else { "" }
            ),
            Action::Transact { partitions, settings } => write!(
                f,
                "start transactional producer {} on {partitions:?}{}, {} batches per transaction",
                settings.id,
                if settings.raises_epoch { ", transaction version 2" } else { "" },
                settings.batches
            ),
            Action::Renew { which, hangs, replaced } => write!(
                f,
                "transactional producer {which}{}{}",
                if *hangs { " hangs" } else { " keeps running" },
                if *replaced { ", a new one starts with the same id" } else { "" }
            ),
            _ => Ok(()),
        }
    }
}
