//! Conditions on a cluster's state, for waits and expectations.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::action::{Text, arguments};
use crate::target::number_or_text;
use crate::{NodeId, Target};

/// The node that is expected to hold a role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Who {
    /// No node.
    None,
    /// Any node.
    Any,
    /// The node with this id.
    #[serde(untagged)]
    Node(NodeId),
}

impl FromStr for Who {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "none" | "-1" => Ok(Self::None),
            "any" => Ok(Self::Any),
            _ => text
                .parse()
                .map(Self::Node)
                .map_err(|_| format!("invalid node {text:?}; expected a node id, any or none")),
        }
    }
}

number_or_text!(Who, "^([0-9]+|any|none)$", "a node id, any or none");

/// The role that a replica believes it has.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Role {
    /// It serves producers.
    Leader,
    /// It fetches from a leader, or waits for one.
    Follower,
    /// Its log directory has failed.
    Offline,
}

arguments! {
    /// A condition on the cluster. Every field that is set must hold.
    #[derive(Default)]
    pub struct Condition {
        /// The topic. Every condition on a partition or replica needs it.
        pub topic: Option<String>,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The replica that `role`, `own_isr`, `has_log`, `leader_epoch`, the offsets and `values`
        /// refer to. The default is the leader. Without `topic`, the node whose own view
        /// `controller`, its epochs and the metadata conditions refer to.
        pub node: Option<Target>,
        /// The leader according to the controller: a node id, `any` or `none`. A wait also requires
        /// it to be serving.
        pub leader: Option<Who>,
        /// The partition has a leader other than this node. A wait also requires it to be serving.
        pub not_leader: Option<NodeId>,
        /// The leader epoch: the controller's, or that of `node` if it is set.
        pub leader_epoch: Option<i32>,
        /// The ISR according to the controller, in any order. A wait does not count a member that
        /// has crashed until it has rejoined.
        pub isr: Option<Vec<NodeId>>,
        /// The eligible leader replicas, in any order.
        pub elr: Option<Vec<NodeId>>,
        /// The last known leader, or `[]`. A broker must report it, and `elr` if that is set.
        pub last_known: Option<Vec<NodeId>>,
        /// Whether the replica's broker has a log of the partition on its disk.
        pub has_log: Option<bool>,
        /// The replica's own role: `leader`, `follower` or `offline`.
        pub role: Option<Role>,
        /// The ISR according to the replica, in any order. It can lag behind the controller's.
        pub own_isr: Option<Vec<NodeId>>,
        /// The replica's log start offset.
        pub log_start: Option<i64>,
        /// The replica's local log start offset. The records below it are only in the remote tier.
        /// Without tiering, it is the log start offset.
        pub local_log_start: Option<i64>,
        /// The replica's local log start offset is at least this.
        pub min_local_log_start: Option<i64>,
        /// The replica's log end offset.
        pub log_end: Option<i64>,
        /// The replica's high watermark.
        pub high_watermark: Option<i64>,
        /// The replica's high watermark is at least this.
        pub min_high_watermark: Option<i64>,
        /// The replica's last stable offset.
        pub last_stable_offset: Option<i64>,
        /// The whole log of `node`, in order. Without `node`, the leader's values below its high
        /// watermark. A tombstone is the empty string here.
        pub values: Option<Vec<Text>>,
        /// The values, in any order, that a `produce` action had acknowledged and that the leader
        /// no longer has at their offset. Records below the log start were deleted, not lost.
        /// A gap in a compacted log may be listed or omitted, and is reported as not checked. A
        /// `pending` produce counts once its acknowledgement has arrived in the simulator, and
        /// elsewhere once it has been awaited.
        pub lost: Option<Vec<Text>>,
        /// The values, in any order, that are in the leader's log more than once and more often
        /// than `produce` actions had them acknowledged or sent them with `acks=0`. A value that
        /// was written twice but acknowledged once thus counts, and so does one that another client
        /// wrote twice.
        pub duplicated: Option<Vec<Text>>,
        /// At least this many records are `lost`.
        pub min_lost: Option<usize>,
        /// The `duplicated` values have at least this many surplus copies together. The copy of a
        /// produce that is still in flight does not count yet.
        pub min_duplicated: Option<usize>,
        /// Whether to check what a `read_committed` consumer reads. `values` and `duplicated` then
        /// omit aborted records and stop at the last stable offset. `lost` omits what `produce`
        /// wrote in a transaction that was not committed. `lag` counts the records left to read.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub read_committed: bool,
        /// The group that `committed` and `lag` refer to.
        pub group: Option<String>,
        /// The offset of the partition that `group` has committed, or -1 for none.
        pub committed: Option<i64>,
        /// The high watermarks minus the offsets that `group` has committed, summed over all
        /// partitions of `topic`, or else of every topic that it has an offset for. A partition
        /// without one counts from its log start. Transaction markers count too, unless
        /// `read_committed` is set. For a share group, this is the lag that it reports.
        pub lag: Option<u64>,
        /// The active controller: a node id, `any` or `none`.
        pub controller: Option<Who>,
        /// The epoch in which the active controller was elected.
        pub controller_epoch: Option<i32>,
        /// A controller is active in this epoch or a later one.
        pub min_controller_epoch: Option<i32>,
        /// The unfenced brokers, in any order.
        pub live: Option<Vec<NodeId>>,
        /// The brokers in a Metadata response, in any order.
        pub metadata_brokers: Option<Vec<NodeId>>,
        /// The topics in a Metadata response, in any order and without the internal ones.
        pub metadata_topics: Option<Vec<Text>>,
        /// Number of fetches that are waiting on `node`, including its followers'. A wait accepts
        /// more.
        pub delayed_fetches: Option<usize>,
        /// The name or id of the fault that `hits` refers to.
        pub fault: Option<String>,
        /// Number of messages that the fault has affected. A wait accepts more.
        pub hits: Option<u64>,
        /// Microseconds, at most 999, that pass before the condition is checked. With `sleep`, this
        /// places a step at an exact moment of a simulated run.
        pub after_us: Option<u64>,
        /// The longest time to wait. The default of `wait` is 60 seconds.
        pub timeout_ms: Option<u64>,
    }
}
