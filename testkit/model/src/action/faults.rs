//! The arguments of network, disk and remote tier faults.

use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::openapi::{ObjectBuilder, OneOfBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::arguments;
use crate::Target;
use crate::target::NumberOrText;

/// A kind of traffic between nodes.
#[derive(Clone, Copy, Eq, PartialEq, Ord, PartialOrd, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Plane {
    /// Between brokers.
    Data,
    /// To and between controllers.
    Control,
}

/// The serialized form of a filter on nodes: a [`Target`], or `any`.
pub(crate) struct Endpoint(Option<Target>);

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let target = (text != "any").then(|| text.parse()).transpose();
        target.map(Self).map_err(|error| format!("{error}, or any"))
    }
}

impl<'de> Deserialize<'de> for Endpoint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NumberOrText::new("a node id, a role or any"))
    }
}

impl PartialSchema for Endpoint {
    fn schema() -> RefOr<Schema> {
        OneOfBuilder::new()
            .item(Target::schema())
            .item(ObjectBuilder::new().schema_type(Type::String).enum_values(Some(["any"])))
            .description(Some("a node id, a role such as leader:TOPIC, or any"))
            .into()
    }
}

impl ToSchema for Endpoint {}

pub(crate) fn endpoint<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Target>, D::Error> {
    Ok(Option::<Endpoint>::deserialize(input)?.and_then(|endpoint| endpoint.0))
}

arguments! {
    /// Fails a log directory.
    pub struct FailDisk {
        /// A node id or role.
        pub node: Target,
        /// The directory's index in `log.dirs`. The default is 0.
        #[serde(default)]
        pub dir: usize,
    }

    /// Delays a node's disk operations.
    pub struct SlowDisk {
        /// A node id or role.
        pub node: Target,
        /// The delay of each sync, from 1 to 60000.
        pub latency_ms: u64,
    }

    /// Delays accesses to the remote tier.
    #[derive(Default)]
    pub struct SlowTier {
        /// A broker's id or role. The default is all brokers.
        pub node: Option<Target>,
        /// The delay of each access, from 1 to 60000.
        pub latency_ms: u64,
    }

    /// Selects the brokers whose access to the remote tier changes.
    #[derive(Default)]
    pub struct TierScope {
        /// A broker's id or role. The default is all brokers.
        pub node: Option<Target>,
    }

    /// Partitions the network between nodes.
    #[derive(Default)]
    pub struct Cut {
        /// A name by which later actions can refer to this fault.
        pub name: Option<String>,
        /// The sending node. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub from: Option<Target>,
        /// The receiving node. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub to: Option<Target>,
        /// `data` (between brokers) or `control` (to and between controllers). The default is both.
        pub plane: Option<Plane>,
        /// Whether the opposite direction is blocked too. The default is true.
        pub both_ways: Option<bool>,
    }

    /// Adds latency or limits bandwidth between nodes.
    #[derive(Default)]
    pub struct Slow {
        /// A name by which later actions can refer to this fault.
        pub name: Option<String>,
        /// The sending node. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub from: Option<Target>,
        /// The receiving node. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub to: Option<Target>,
        /// `data` (between brokers) or `control` (to and between controllers). The default is both.
        pub plane: Option<Plane>,
        /// Whether the opposite direction is slow too. The default is false.
        #[serde(default)]
        pub both_ways: bool,
        /// The added latency, up to 60000.
        #[serde(default)]
        pub latency_ms: u64,
        /// The bandwidth of each connection.
        pub bytes_per_second: Option<u64>,
    }

    /// Holds or drops messages of one type between nodes.
    #[derive(Default)]
    pub struct Intercept {
        /// A name by which later actions can refer to this fault.
        pub name: Option<String>,
        /// The requests of a Kafka API (`Fetch`), its responses (`response:Fetch`), committed
        /// metadata from a controller (`metadata-stream`), or `raft` between controllers. A
        /// response is sent by the node that handled the request. `heartbeat` means
        /// `BrokerHeartbeat`. An API that only clients use is rejected; use `client-fault`.
        pub message: String,
        /// The sending node. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub from: Option<Target>,
        /// The receiving node. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub to: Option<Target>,
        /// `data` (between brokers) or `control` (to and between controllers). The default is both.
        pub plane: Option<Plane>,
    }

    /// Removes one fault, identified by either `id` or `name`.
    #[derive(Default)]
    pub struct Release {
        /// The id that was returned when the fault was injected.
        pub id: Option<u64>,
        /// The name that the fault was given, or its id as text.
        pub name: Option<String>,
        /// Whether held messages and paused requests are discarded instead of delivered.
        #[serde(default)]
        pub lost: bool,
    }
}
