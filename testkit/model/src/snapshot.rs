//! A cluster's state: what each node believes, next to what the controller has decided.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{NodeId, Role};

/// The state of a cluster.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Snapshot {
    /// The controller that a majority of the voters follows, or none without a quorum.
    pub active_controller: Option<NodeId>,
    /// All nodes, sorted by id.
    pub nodes: Vec<Node>,
    /// The error for each running node that did not respond.
    #[serde(rename = "silent")]
    pub unresponsive: BTreeMap<NodeId, String>,
    /// The topics, sorted by name.
    pub topics: Vec<Topic>,
}

/// The state of a node's process.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum State {
    /// Running.
    #[default]
    Running,
    /// Suspended.
    Frozen,
    /// Killed or stopped.
    Down,
    /// Exited unexpectedly.
    Failed,
}

/// A broker, a controller, or both.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Node {
    /// Node id.
    pub id: NodeId,
    /// The state of its process.
    pub state: State,
    /// Whether it is a broker.
    pub broker: bool,
    /// Whether it is a controller.
    pub controller: bool,
    /// Whether the controller has it registered as an unfenced broker.
    pub live: bool,
}

/// A topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Topic {
    /// Topic name.
    pub name: String,
    /// The partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

/// A partition according to the controller, with each replica's own view.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Partition {
    /// Partition index.
    pub partition: i32,
    /// The leader's id, or -1 if there is none.
    pub leader: NodeId,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The ISR, sorted.
    pub isr: Vec<NodeId>,
    /// The eligible leader replicas, sorted.
    pub elr: Vec<NodeId>,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<Replica>,
}

/// What a replica reports about itself. A field has no value if it was not reported.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Replica {
    /// The broker that hosts the replica.
    pub node: NodeId,
    /// The role that it believes it has.
    pub role: Option<Role>,
    /// The leader epoch that it knows.
    pub leader_epoch: Option<i32>,
    /// The ISR that it knows, sorted.
    pub isr: Option<Vec<NodeId>>,
    /// Log start offset.
    pub log_start: Option<i64>,
    /// Log end offset: the offset after the last record.
    pub log_end: Option<i64>,
    /// High watermark.
    pub high_watermark: Option<i64>,
    /// Last stable offset.
    pub last_stable_offset: Option<i64>,
}

impl Snapshot {
    /// Finds a node.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Finds a partition.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&Partition> {
        let topic = self.topics.iter().find(|candidate| candidate.name == topic)?;
        topic.partitions.iter().find(|candidate| candidate.partition == partition)
    }
}

impl Partition {
    /// Finds the replica on a node.
    pub fn replica(&self, node: NodeId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }
}
