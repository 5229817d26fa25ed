//! The released message selectors, which name the planes with an enum of their own.

use std::time::Duration;

use protocol::NodeId;
use testkit_model::action;

use super::messages::Kind;
use crate::network::{self, HoldId, Network};

/// The traffic that a network partition affects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Plane {
    /// All traffic.
    All,
    /// Traffic to and from controllers.
    Control,
    /// Kafka protocol traffic to and from brokers.
    Data,
}

impl From<Plane> for Option<action::Plane> {
    fn from(plane: Plane) -> Self {
        match plane {
            Plane::All => None,
            Plane::Control => Some(action::Plane::Control),
            Plane::Data => Some(action::Plane::Data),
        }
    }
}

/// A class of messages, regardless of endpoints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageClass {
    /// Messages of one type.
    Of(Kind),
    /// All messages on a plane.
    On(Plane),
}

/// Selects messages by class, sender and receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pattern {
    /// The class of messages.
    pub sort: MessageClass,
    /// The sender; `None` matches any.
    pub from: Option<NodeId>,
    /// The receiver; `None` matches any.
    pub to: Option<NodeId>,
}

impl Pattern {
    fn convert(self) -> network::Pattern {
        let class = match self.sort {
            MessageClass::Of(kind) => network::MessageClass::Of(kind.into()),
            MessageClass::On(plane) => network::MessageClass::On(plane.into()),
        };
        network::Pattern { class, from: self.from, to: self.to }
    }
}

#[doc(hidden)]
impl Network {
    pub fn hold_some(&mut self, pattern: Pattern, limit: usize) -> HoldId {
        self.hold_matching(pattern.convert(), limit)
    }

    pub fn slow_down(&mut self, pattern: Pattern, by: Duration) -> HoldId {
        self.add_jitter(pattern.convert(), by)
    }

    pub fn watch(&mut self, pattern: Pattern) -> HoldId {
        self.watch_for(pattern.convert())
    }
}
