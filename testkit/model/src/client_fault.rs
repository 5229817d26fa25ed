//! Faults that are injected into client requests.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Target;

/// The effect of a client fault.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ClientFaultAction {
    /// Respond with `error`.
    Error,
    /// Apply the request, then close the connection without responding.
    DropResponse,
    /// Delay by `delay_ms`.
    Delay,
    /// Report a throttle time of `delay_ms`, and mute the connection for that long.
    Throttle,
    /// Close the connection without applying the request.
    Disconnect,
    /// Neither apply the request nor respond, and keep the connection open.
    BlackHole,
    /// Serve the metadata from when the fault was injected.
    StaleMetadata,
}

/// Whether a fault comes before or after the request takes effect.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum When {
    /// Before the request is applied.
    Before,
    /// After the request is applied.
    After,
}

/// A fault for the client requests that match every filter that is set.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ClientFault {
    /// A name by which later actions can refer to this fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The effect.
    pub action: ClientFaultAction,
    /// A Kafka API, such as `Produce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// A topic that the request names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// A partition that the request names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The client's `client.id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// A group that the request names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The broker that receives the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Target>,
    /// The Kafka error to return, such as `NOT_ENOUGH_REPLICAS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For `error` and `delay`. The default is `before`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<When>,
    /// For `delay` and `throttle`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// Number of requests to affect. The default is all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// Number of matching requests to let through first.
    #[serde(default)]
    pub skip: u64,
    /// The probability that a matching request is affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probability: Option<f64>,
    /// Random seed for `probability`.
    #[serde(default)]
    pub seed: u64,
}
