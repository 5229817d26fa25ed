//! The entries of the client journal. Names are part of its JSON format.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{CoordinatorKind, Request, Sender};
use crate::NodeId;

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Page {
    /// The entries, in order.
    pub entries: Vec<Entry>,
    /// The requests that have not ended, as of their last change. They have no index yet.
    pub pending: Vec<Entry>,
    /// The index from which to read next.
    pub next: u64,
    /// The number of entries that were evicted or lost since the journal was started.
    pub dropped: u64,
}

/// One event of the journal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// Its position in the journal.
    #[serde(default)]
    pub index: u64,
    /// The time since the journal was started. For a request, it is the time of its end.
    #[serde(default)]
    pub at_us: u64,
    /// When the last of a request's `repeats` ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_repeat_us: Option<u64>,
    /// The broker that reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The connection's number, which is unique in the journal. The simulator has no connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<u64>,
    /// The client's `client.id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The process that the connection belongs to, or the instance that has changed.
    #[serde(flatten)]
    pub sender: Sender,
    /// What happened.
    #[serde(flatten)]
    pub event: Event,
}

impl Entry {
    pub(super) fn new(event: Event) -> Self {
        Self {
            index: 0,
            at_us: 0,
            last_repeat_us: None,
            node: None,
            connection: None,
            client_id: None,
            sender: Sender::default(),
            event,
        }
    }

    /// A request that ended at `at_us`, for a source that has no journal.
    pub fn of_request(at_us: u64, node: NodeId, client_id: Option<String>, it: Request) -> Self {
        Self { at_us, node: Some(node), client_id, ..Self::new(Event::Request(Box::new(it))) }
    }

    /// Another event of the same broker, connection and client.
    pub(super) fn with_event(&self, event: Event) -> Self {
        let (node, connection, client_id) = (self.node, self.connection, self.client_id.clone());
        Self { node, connection, client_id, sender: self.sender.clone(), ..Self::new(event) }
    }

    /// The time since the journal was started.
    pub fn at(&self) -> Duration {
        Duration::from_micros(self.at_us)
    }

    /// When the request arrived. For any other event, it is [`Entry::at`].
    pub fn started(&self) -> Duration {
        let latency_us = self.request().map_or(0, |request| request.latency_us);
        Duration::from_micros(self.at_us.saturating_sub(latency_us))
    }

    /// The request, if the event is one.
    pub fn request(&self) -> Option<&Request> {
        match &self.event {
            Event::Request(request) => Some(request),
            _ => None,
        }
    }

    /// The `client.id`, after the instance. Services often leave it at their library's default.
    pub(super) fn client_name(&self) -> String {
        let parts = [self.sender.named_instance().cloned(), self.client_id.clone()];
        Vec::from_iter(parts.into_iter().flatten()).join(": ")
    }

    pub(super) fn request_mut(&mut self) -> Option<&mut Request> {
        match &mut self.event {
            Event::Request(request) => Some(request),
            _ => None,
        }
    }

    /// Whether a broker reported it about a client other than the one that performs actions, a
    /// workload, a check or a reset.
    pub fn is_from_program(&self) -> bool {
        self.node.is_some()
            && self.sender.helper.is_none()
            && !matches!(
                self.client_id.as_deref(),
                Some(testkit_client::CLIENT_ID | broker::internal::INPUT_CLIENT_ID)
            )
    }
}

/// What happened to a client, or what the runner of a scenario did.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Event {
    /// A connection carried its first request.
    Connected,
    /// A connection closed.
    Disconnected {
        /// Why it closed.
        reason: String,
    },
    /// A request ended.
    Request(Box<Request>),
    /// FindCoordinator returned another broker than before.
    CoordinatorMoved {
        /// What the key names.
        kind: CoordinatorKind,
        /// The group id or transactional id.
        key: String,
        /// The previous coordinator.
        from: NodeId,
        /// The new coordinator.
        to: NodeId,
    },
    /// An instance of the program under test changed its state.
    Program {
        /// The instance's name.
        name: String,
        /// The change.
        change: ProgramChange,
    },
    /// The runner performed a step.
    Step {
        /// Its description.
        text: String,
    },
}

/// A change to an instance of the program under test.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ProgramChange {
    /// It was started.
    Started,
    /// It exited.
    Exited {
        /// Its exit status; `None` if a signal ended it.
        status: Option<i32>,
    },
    /// It was killed.
    Killed,
    /// It was sent SIGTERM.
    Stopped,
    /// It was suspended.
    Frozen,
    /// It was resumed.
    Thawed,
}
