//! A cluster's state: what each node believes, next to what the controller has decided.

pub(crate) mod assemble;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{NodeId, Role, Rules};

/// The state of a cluster.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Snapshot {
    /// The controller that a majority of the voters follows, or none without a quorum.
    pub active_controller: Option<NodeId>,
    /// Whether there is no active controller. Leaders, ISRs and fencing are then the last known
    /// decisions, and do not reflect later failures.
    #[serde(default)]
    pub stale: bool,
    /// The last metadata offset in the controller's view: the active controller's, or else the
    /// highest that a responding node has.
    pub metadata_offset: Option<i64>,
    /// All nodes, sorted by id.
    pub nodes: Vec<Node>,
    /// The error for each running node that did not respond.
    #[serde(rename = "silent")]
    #[schema(value_type = BTreeMap<String, String>)]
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
    /// Its rack. Omitted if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// Whether the controller has it registered as an unfenced broker.
    #[serde(default)]
    pub live: bool,
    /// The last metadata offset that it has applied, or -1 before the first.
    pub metadata_offset: Option<i64>,
    /// Its own view of the metadata quorum, if it is a controller.
    pub quorum: Option<Quorum>,
    /// The rules that it reports to follow: `highwater`, `kafka`, or names of single differences.
    #[schema(value_type = Option<String>)]
    pub rules: Option<Rules>,
    /// The client address of a real broker.
    #[schema(required)]
    pub address: Option<String>,
    /// The process id, if the node is running as a child process.
    #[schema(required)]
    pub pid: Option<u32>,
    /// The log directories of a real Highwater node.
    pub log_dirs: Vec<LogDir>,
    /// Whether it has an injected full disk.
    #[serde(default)]
    pub disk_full: bool,
    /// The injected delay of each sync, or 0.
    #[serde(default)]
    pub disk_latency_ms: u64,
    /// Whether `fail-tier` has made the remote tier unavailable to it. Omitted if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tier_unavailable: bool,
    /// The injected delay of each access to the remote tier. Omitted if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier_latency_ms: Option<u64>,
}

/// A log directory.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LogDir {
    /// Its path.
    pub path: String,
    /// Whether it has an injected failure.
    #[serde(rename = "taken_away")]
    pub failed: bool,
}

/// What a controller believes about the metadata quorum.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Quorum {
    /// Its own role.
    pub role: QuorumRole,
    /// Its quorum epoch.
    pub epoch: i32,
    /// The leader of that epoch, if it knows one.
    pub leader: Option<NodeId>,
}

/// A controller's role in the metadata quorum.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum QuorumRole {
    /// It leads its epoch.
    Leader,
    /// It follows a leader, or waits for one.
    Follower,
    /// It has lost its leader and is collecting pre-votes.
    Prospective,
    /// It is collecting votes in a new epoch.
    Candidate,
    /// It has no vote.
    Observer,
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
    #[serde(default)]
    pub elr: Vec<NodeId>,
    /// Without a leader, the replicas that are known to have every committed record, sorted. The return of
    /// any one of them ends the wait. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaits_any_of: Vec<NodeId>,
    /// Without a leader, the absent replicas whose logs the controller must compare with the others, sorted.
    /// The return of all of them ends the wait. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaits_all_of: Vec<NodeId>,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<Replica>,
    /// Replicas that a reassignment has removed, on brokers that have not learned of it yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_replicas: Vec<Replica>,
}

/// What a replica reports about itself. A field has no value if it was not reported.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Replica {
    /// The broker that hosts the replica.
    pub node: NodeId,
    /// The role that it believes it has.
    pub role: Option<Role>,
    /// The leader that it knows, or -1 if it believes that there is none.
    pub leader: Option<NodeId>,
    /// The leader epoch that it knows.
    pub leader_epoch: Option<i32>,
    /// The ISR that it knows, sorted.
    pub isr: Option<Vec<NodeId>>,
    /// Log start offset.
    #[schema(required)]
    pub log_start: Option<i64>,
    /// Local log start offset: the records below it are only in the remote tier. Omitted for a topic
    /// without tiering.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_log_start: Option<i64>,
    /// The offset from which its log is damaged. Omitted once it has been repaired, or without damage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damaged_from: Option<i64>,
    /// Log end offset: the offset after the last record.
    #[schema(required)]
    pub log_end: Option<i64>,
    /// High watermark.
    #[schema(required)]
    pub high_watermark: Option<i64>,
    /// Last stable offset.
    pub last_stable_offset: Option<i64>,
    /// On a leader, the ISR that it has proposed and the controller has not confirmed.
    pub pending_isr: Option<Vec<NodeId>>,
    /// On a leader, `min.insync.replicas`, capped at the number of replicas.
    pub min_isr: Option<usize>,
    /// On a leader, its followers as it knows them, sorted by id.
    #[serde(default)]
    pub followers: Vec<Follower>,
    /// On a leader with uncommitted records, what its high watermark is waiting for.
    pub waiting_for: Option<HighWatermarkWait>,
}

/// A follower, as its leader knows it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Follower {
    /// The follower's id.
    pub node: NodeId,
    /// The offset of its last fetch, if it has fetched from this leader.
    pub log_end: Option<i64>,
    /// For an ISR member that is behind, the time until the leader proposes its removal unless it
    /// catches up. Not set while another ISR change is pending.
    pub leaves_isr_in_ms: Option<u64>,
}

/// The reasons why a leader's high watermark is below its log end offset.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct HighWatermarkWait {
    /// The followers that must fetch before it can advance, sorted.
    pub replicas: Vec<NodeId>,
    /// Whether the leader is known to have fewer in-sync replicas than `min.insync.replicas`. The
    /// high watermark then stays where it is until the ISR grows.
    pub below_min_isr: bool,
}

impl Snapshot {
    /// Finds a node.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Finds a partition.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&Partition> {
        let topic = self.topics.iter().find(|candidate| candidate.name == topic)?;
        let is_wanted = |candidate: &&Partition| candidate.partition == partition;
        let at_index = usize::try_from(partition).ok().and_then(|at| topic.partitions.get(at));
        at_index.filter(is_wanted).or_else(|| topic.partitions.iter().find(is_wanted))
    }
}

impl Partition {
    /// Finds the replica on a node.
    pub fn replica(&self, node: NodeId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }
}
