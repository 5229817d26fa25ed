//! The released forms of [`MessageType`], [`LinkEffect`] and [`ActiveLinkFault`].

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use anyhow::Result;
use protocol::ApiKey;
use testkit_model::MessageType;
use testkit_model::driver::LinkEffect;

use crate::proxy::message_name;
use crate::{ActiveLinkFault, FaultId, Faults, LinkFilter};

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

impl From<MessageType> for Message {
    fn from(message: MessageType) -> Self {
        match message {
            MessageType::Request(key) => Self::Request(key),
            MessageType::Response(key) => Self::Answer(key),
            MessageType::MetadataStream => Self::MetadataStream,
            MessageType::Raft => Self::Raft,
        }
    }
}

impl Message {
    fn message_type(self) -> MessageType {
        match self {
            Self::Request(key) => MessageType::Request(key),
            Self::Answer(key) => MessageType::Response(key),
            Self::MetadataStream => MessageType::MetadataStream,
            Self::Raft => MessageType::Raft,
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&message_name(self.message_type()))
    }
}

impl FromStr for Message {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        text.parse::<MessageType>().map(Self::from).map_err(anyhow::Error::msg)
    }
}

/// The effect of a network fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultKind {
    /// A network partition: traffic stops without an error at either end.
    Cut,
    /// Delays traffic.
    Slow {
        /// Added latency.
        latency: Duration,
        /// Optional bandwidth limit per connection.
        bytes_per_second: Option<u64>,
    },
    /// Queues messages of one type until the fault is removed.
    Hold(Message),
    /// Drops messages of one type.
    Drop(Message),
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultKind::Cut => f.write_str("cut"),
            FaultKind::Slow { latency, bytes_per_second } => {
                write!(f, "slow by {latency:?}")?;
                match bytes_per_second {
                    Some(limit) => write!(f, ", {limit} bytes/s"),
                    None => Ok(()),
                }
            }
            FaultKind::Hold(message) => write!(f, "hold {message}"),
            FaultKind::Drop(message) => write!(f, "drop {message}"),
        }
    }
}

/// An active network fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fault {
    /// The fault's id.
    pub id: FaultId,
    /// The affected links.
    pub way: LinkFilter,
    /// The fault's effect.
    pub harm: FaultKind,
    /// Number of messages currently held.
    pub held: u64,
    /// Total number of messages held or dropped.
    pub met: u64,
}

impl From<ActiveLinkFault> for Fault {
    fn from(ActiveLinkFault { id, filter, effect, held, hits }: ActiveLinkFault) -> Self {
        let harm = match effect {
            LinkEffect::Cut => FaultKind::Cut,
            LinkEffect::Slow { latency, bytes_per_second } => {
                FaultKind::Slow { latency, bytes_per_second }
            }
            LinkEffect::Hold(message) => FaultKind::Hold(message.into()),
            LinkEffect::Drop(message) => FaultKind::Drop(message.into()),
        };
        Self { id, way: filter, harm, held, met: hits }
    }
}

#[doc(hidden)]
impl Faults {
    pub fn add(&self, filter: LinkFilter, kind: FaultKind) -> Result<FaultId> {
        let effect = match kind {
            FaultKind::Cut => LinkEffect::Cut,
            FaultKind::Slow { latency, bytes_per_second } => {
                LinkEffect::Slow { latency, bytes_per_second }
            }
            FaultKind::Hold(message) => LinkEffect::Hold(message.message_type()),
            FaultKind::Drop(message) => LinkEffect::Drop(message.message_type()),
        };
        self.inject(filter, effect)
    }

    pub fn end(&self, id: FaultId) -> Option<Fault> {
        self.remove(id, false).map(Fault::from)
    }

    pub fn end_and_discard(&self, id: FaultId) -> Option<Fault> {
        self.remove(id, true).map(Fault::from)
    }

    pub fn end_and_lose(&self, id: FaultId) -> Option<Fault> {
        self.end_and_discard(id)
    }

    pub fn heal(&self, predicate: impl Fn(&Fault) -> bool) -> usize {
        self.remove_if(|fault| predicate(&Fault::from(*fault)))
    }

    pub fn list(&self) -> Vec<Fault> {
        self.active().into_iter().map(Fault::from).collect()
    }

    pub fn get(&self, id: FaultId) -> Option<Fault> {
        self.find(id).map(Fault::from)
    }
}
