//! The arguments of network and disk faults.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Target;

/// A kind of traffic between nodes.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Plane {
    /// Between brokers.
    Data,
    /// To and between controllers.
    Control,
}

/// Fails a log directory.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FailDisk {
    /// The node.
    pub node: Target,
    /// The directory's index in `log.dirs`. The default is 0.
    #[serde(default)]
    pub dir: usize,
}

/// Delays a node's disk operations.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SlowDisk {
    /// The node.
    pub node: Target,
    /// The delay of each sync.
    pub latency_ms: u64,
}

/// Partitions the network between nodes.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Cut {
    /// A name by which later actions can refer to this fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The sending node. The default is any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Target>,
    /// The receiving node. The default is any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Target>,
    /// The kind of traffic. The default is both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plane: Option<Plane>,
    /// Whether the opposite direction is blocked too. The default is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub both_ways: Option<bool>,
}

/// Adds latency or limits bandwidth between nodes.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Slow {
    /// A name by which later actions can refer to this fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The sending node. The default is any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Target>,
    /// The receiving node. The default is any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Target>,
    /// The kind of traffic. The default is both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plane: Option<Plane>,
    /// Whether the opposite direction is slow too.
    #[serde(default)]
    pub both_ways: bool,
    /// The added latency.
    #[serde(default)]
    pub latency_ms: u64,
    /// The bandwidth of each connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

/// Holds or drops messages of one type between nodes.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Intercept {
    /// A name by which later actions can refer to this fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A Kafka API such as `Fetch`, `response:` and an API, `metadata-stream` or `raft`.
    pub message: String,
    /// The sending node. The default is any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Target>,
    /// The receiving node. The default is any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Target>,
    /// The kind of traffic. The default is both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plane: Option<Plane>,
}

/// Removes one fault, identified by either `id` or `name`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Release {
    /// The id that was returned when the fault was injected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// The name that the fault was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether held messages are discarded instead of delivered.
    #[serde(default)]
    pub lost: bool,
}
