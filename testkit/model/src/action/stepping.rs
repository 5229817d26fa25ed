//! The arguments of the actions that choose the order of events in the simulator.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::arguments;
use crate::NodeId;

/// Work that a node otherwise does when a timer fires or a request arrives.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Task {
    /// The controller ends the session of `node`, and fences it.
    ExpireSession,
    /// The controller elects the preferred replicas that are in sync.
    Rebalance,
    /// A recovery stops waiting for the brokers that are down.
    EndRecoveryWait,
    /// A recovery stops waiting for any replica.
    ExpireRecovery,
    /// The broker stops running checkpoints, flushes and retention by itself, also after a restart.
    SuspendMaintenance,
    /// The leader checks its ISR as if `followers` had lagged for `replica.lag.time.max.ms`.
    ExpireFollowers,
    /// The broker writes `leader-epoch-checkpoint`.
    CheckpointEpochs,
    /// The broker writes `log-start-offset-checkpoint`.
    CheckpointLogStart,
    /// The broker writes `replication-offset-checkpoint`.
    CheckpointHighWatermark,
    /// The operating system writes the records below `offset` to the disk.
    WriteBack,
    /// The leader deletes the records below its high watermark.
    DeleteRecords,
    /// The broker deletes the segments that breach retention.
    Retention,
    /// The broker's AlterPartition request times out, and is sent again.
    RepeatAlterPartition,
    /// The controller forgets all that is not in the metadata log, as in a failover.
    FailOver,
    /// The controller starts to move the partition to `replicas`.
    Reassign,
    /// The controller cancels the partition's reassignment.
    CancelReassignment,
    /// The controller sets the topic's `min.insync.replicas` to `min_isr`.
    SetMinIsr,
    /// The controller unregisters `node`.
    UnregisterBroker,
}

impl Task {
    /// Whether it concerns one broker.
    pub(crate) fn needs_node(self) -> bool {
        let is_global = matches!(
            self,
            Self::Rebalance | Self::EndRecoveryWait | Self::ExpireRecovery | Self::FailOver
        );
        !is_global && !self.alters_topic()
    }

    /// Whether it concerns one topic, partition or replica.
    pub(crate) fn needs_topic(self) -> bool {
        use Task::{ExpireSession, RepeatAlterPartition, SuspendMaintenance, UnregisterBroker};
        let is_whole_broker = matches!(
            self,
            ExpireSession | SuspendMaintenance | RepeatAlterPartition | UnregisterBroker
        );
        self.alters_topic() || self.needs_node() && !is_whole_broker
    }

    fn alters_topic(self) -> bool {
        matches!(self, Self::Reassign | Self::CancelReassignment | Self::SetMinIsr)
    }
}

arguments! {
    /// Lets held messages pass.
    #[derive(Default)]
    pub struct Deliver {
        /// The type of message, as for `hold`.
        pub message: String,
        /// The sending node. The default is any.
        pub from: Option<NodeId>,
        /// The receiving node. The default is any.
        pub to: Option<NodeId>,
        /// The number of messages or metadata batches, from 1 to 1000. The default is 1.
        pub count: Option<u32>,
        /// Whether to deliver a request that its sender has abandoned.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub abandoned: bool,
        /// Whether the held request is lost and times out, so that the sender's next one is
        /// delivered.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub next: bool,
        /// Whether the request times out as it is delivered, so that its response is lost.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub lose_response: bool,
    }

    /// Runs a node's periodic work.
    pub struct RunTask {
        /// The work to do.
        pub task: Task,
        /// The broker, for a task that concerns one.
        pub node: Option<NodeId>,
        /// The topic, for a task that concerns one.
        pub topic: Option<String>,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The lagging followers, for `expire-followers`.
        pub followers: Option<Vec<NodeId>>,
        /// The first offset that stays unsynced, for `write-back`.
        pub offset: Option<i64>,
        /// The new replicas, for `reassign`.
        pub replicas: Option<Vec<NodeId>>,
        /// The new minimum, for `set-min-isr`.
        pub min_isr: Option<i32>,
    }
}
