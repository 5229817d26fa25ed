//! The message types and planes that faults can match, and their textual names.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, bail};
use protocol::ApiKey;
use serde::Serialize;
use utoipa::ToSchema;

/// The kind of traffic between nodes: `data` between brokers, `control` to and between controllers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Plane {
    /// Between brokers, such as follower fetches.
    Data,
    /// To and between controllers.
    Control,
}

/// A type of message that can be held or dropped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Message {
    /// A request of this API, to a broker or to a controller.
    Request(ApiKey),
    /// A broker's or controller's response for this API.
    Answer(ApiKey),
    /// Committed metadata sent from a controller to a node.
    MetadataStream,
    /// Raft messages between controllers.
    Raft,
}

const METADATA_STREAM: &str = "metadata-stream";
const RAFT: &str = "raft";
const RESPONSE: &str = "response:";
/// A synonym of [`RESPONSE`]. Output keeps it, because it is a released JSON value.
const RELEASED_RESPONSE: &str = "answer:";

impl Message {
    /// The plane on which nodes exchange this message, or `None` if only clients use it.
    pub(super) fn plane(self) -> Option<Plane> {
        use ApiKey::*;
        match self {
            Message::MetadataStream | Message::Raft => Some(Plane::Control),
            Message::Request(key) | Message::Answer(key) => match key {
                Fetch | ListOffsets | AddPartitionsToTxn | WriteTxnMarkers => Some(Plane::Data),
                _ if controller::node::is_handled_by_node(key) => Some(Plane::Control),
                _ => controller::state::is_served(key).then_some(Plane::Control),
            },
        }
    }
}

impl fmt::Display for Plane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Plane::Data => "data",
            Plane::Control => "control",
        })
    }
}

impl FromStr for Plane {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        match text {
            "data" => Ok(Plane::Data),
            "control" => Ok(Plane::Control),
            _ => bail!("unknown plane {text:?}; expected data or control"),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Request(key) => f.write_str(key.name()),
            Message::Answer(key) => write!(f, "{RELEASED_RESPONSE}{}", key.name()),
            Message::MetadataStream => f.write_str(METADATA_STREAM),
            Message::Raft => f.write_str(RAFT),
        }
    }
}

impl FromStr for Message {
    type Err = anyhow::Error;

    /// Parses a Kafka API name, `response:` and an API name, `metadata-stream` or `raft`, ignoring
    /// case. `heartbeat` means `BrokerHeartbeat`, since group heartbeats never pass between nodes.
    fn from_str(text: &str) -> Result<Self> {
        match text.to_ascii_lowercase().as_str() {
            METADATA_STREAM => Ok(Message::MetadataStream),
            RAFT => Ok(Message::Raft),
            "heartbeat" => Ok(Message::Request(ApiKey::BrokerHeartbeat)),
            lower => match lower.strip_prefix(RESPONSE).or(lower.strip_prefix(RELEASED_RESPONSE)) {
                Some(name) => Ok(Message::Answer(api(name)?)),
                None => Ok(Message::Request(api(lower)?)),
            },
        }
    }
}

fn api(name: &str) -> Result<ApiKey> {
    let predicate = |key: &ApiKey| {
        key.name().eq_ignore_ascii_case(name) || key.kafka_name().eq_ignore_ascii_case(name)
    };
    match ApiKey::ALL.into_iter().find(predicate) {
        Some(key) => Ok(key),
        None => bail!(
            "unknown message type {name:?}; expected a Kafka API (Fetch, AlterPartition, \
             BrokerHeartbeat, ...), {RESPONSE}<API>, {METADATA_STREAM} or {RAFT}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_unknown_names_list_alternatives() {
        let read = |text: &str| text.parse::<Message>();
        assert_eq!(
            read("alter_partition").expect("known"),
            Message::Request(ApiKey::AlterPartition)
        );
        assert_eq!(read("HEARTBEAT").expect("known"), Message::Request(ApiKey::BrokerHeartbeat));
        assert_eq!(read("response:Fetch").expect("known"), Message::Answer(ApiKey::Fetch));
        let others = ApiKey::ALL.into_iter().filter(|key| *key != ApiKey::Heartbeat);
        let all = others.flat_map(|key| [Message::Request(key), Message::Answer(key)]);
        for message in all.chain([Message::MetadataStream, Message::Raft]) {
            assert_eq!(read(&message.to_string()).expect("its own name"), message);
        }
        let error = read("answer:Fetsh").expect_err("unknown").to_string();
        assert!(error.contains("fetsh") && error.contains("AlterPartition"), "{error}");
    }
}
