//! The types of message between nodes that can be held or dropped.

use std::fmt;
use std::str::FromStr;

use protocol::ApiKey;

use crate::action::Plane;
use crate::text::suggestion;

const METADATA_STREAM: &str = "metadata-stream";
const RAFT: &str = "raft";
const RESPONSE: &str = "response:";
/// The released synonym of [`RESPONSE`].
const RELEASED_RESPONSE: &str = "answer:";

/// A type of message between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageType {
    /// A request of this API, to a broker or to a controller.
    Request(ApiKey),
    /// A broker's or controller's response for this API.
    Response(ApiKey),
    /// Committed metadata sent from a controller to a node.
    MetadataStream,
    /// Raft messages between controllers.
    Raft,
}

impl MessageType {
    /// The plane on which nodes exchange this message, or `None` if only clients use it.
    pub fn plane(self) -> Option<Plane> {
        use ApiKey::*;
        match self {
            Self::MetadataStream | Self::Raft => Some(Plane::Control),
            Self::Request(key) | Self::Response(key) => match key {
                Fetch | ListOffsets | AddPartitionsToTxn | WriteTxnMarkers => Some(Plane::Data),
                _ if controller::node::is_handled_by_node(key) => Some(Plane::Control),
                _ => controller::state::is_served(key).then_some(Plane::Control),
            },
        }
    }

    /// The arguments of the client fault that is closest to holding or dropping this message.
    pub(crate) fn closest_client_fault(self, drops: bool) -> String {
        let (action, api) = match (self, drops) {
            (Self::Request(api), false) => ("black-hole", api),
            (Self::Request(api), true) => ("disconnect", api),
            (Self::Response(api), false) => ("delay --when after --delay-ms 5000", api),
            (Self::Response(api), true) => ("drop-response", api),
            _ => return "--help".to_owned(),
        };
        format!("{action} --api {}", api.name())
    }
}

impl FromStr for MessageType {
    type Err = String;

    /// Parses a Kafka API name, `response:` and an API name, `metadata-stream` or `raft`, ignoring
    /// case. `heartbeat` means `BrokerHeartbeat`, since group heartbeats never pass between nodes.
    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            METADATA_STREAM => Ok(Self::MetadataStream),
            RAFT => Ok(Self::Raft),
            "heartbeat" => Ok(Self::Request(ApiKey::BrokerHeartbeat)),
            lower => match lower.strip_prefix(RESPONSE).or(lower.strip_prefix(RELEASED_RESPONSE)) {
                Some(name) => api(name).map(Self::Response),
                None => api(lower).map(Self::Request),
            },
        }
    }
}

impl fmt::Display for Plane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Data => "data",
            Self::Control => "control",
        })
    }
}

impl FromStr for Plane {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        match text {
            "data" => Ok(Self::Data),
            "control" => Ok(Self::Control),
            _ => anyhow::bail!("unknown plane {text:?}; expected data or control"),
        }
    }
}

fn api(name: &str) -> Result<ApiKey, String> {
    let is_named = |key: &ApiKey| {
        key.name().eq_ignore_ascii_case(name) || key.kafka_name().eq_ignore_ascii_case(name)
    };
    ApiKey::ALL.into_iter().find(is_named).ok_or_else(|| {
        let names = ApiKey::ALL.into_iter().map(ApiKey::name).chain([METADATA_STREAM, RAFT]);
        format!(
            "unknown message type {name:?}; expected a Kafka API (Fetch, AlterPartition, \
             BrokerHeartbeat, ...), {RESPONSE}<API>, {METADATA_STREAM} or {RAFT}{}",
            suggestion(name, names)
        )
    })
}
