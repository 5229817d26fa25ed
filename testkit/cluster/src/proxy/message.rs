//! The message types that faults can match, and their textual names.

use std::fmt;
use std::str::FromStr;

use anyhow::Result;
use protocol::ApiKey;
use testkit_model::MessageType;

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
/// A synonym of `response:`. Output keeps it, because it is a released JSON value.
const RELEASED_RESPONSE: &str = "answer:";

impl Message {
    pub(crate) fn message_type(self) -> MessageType {
        match self {
            Message::Request(key) => MessageType::Request(key),
            Message::Answer(key) => MessageType::Response(key),
            Message::MetadataStream => MessageType::MetadataStream,
            Message::Raft => MessageType::Raft,
        }
    }
}

impl From<MessageType> for Message {
    fn from(message: MessageType) -> Self {
        match message {
            MessageType::Request(key) => Message::Request(key),
            MessageType::Response(key) => Message::Answer(key),
            MessageType::MetadataStream => Message::MetadataStream,
            MessageType::Raft => Message::Raft,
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
        text.parse::<MessageType>().map(Message::from).map_err(anyhow::Error::msg)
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
