//! Which process a connection belongs to. Only the runner of a user's program knows that.

use broker::internal::connection_ports;
use serde::{Deserialize, Serialize};

use super::{Entry, Event, Journal, ProgramChange};
use crate::NodeId;

/// The service of a program that is one command.
pub const MAIN_SERVICE: &str = "main";

/// The process behind an entry, as far as it is known.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Sender {
    /// The service of the program under test. A single command is the service `main`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The instance of that service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// The option that names a command which is not under test: `workload`, `check` or `reset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub helper: Option<String>,
}

impl Sender {
    /// The service, unless the program is a single command.
    pub fn named_service(&self) -> Option<&str> {
        self.service.as_deref().filter(|name| *name != MAIN_SERVICE)
    }

    pub(super) fn named_instance(&self) -> Option<&String> {
        self.named_service().and(self.instance.as_ref())
    }
}

/// Finds the sender of a connection from the broker's port and the client's, and the client id.
pub(super) type Identify = Box<dyn Fn((u16, u16), &str) -> Sender + Send>;

/// Makes the journal call `identify` for each new connection, before its first response.
pub fn identify_senders(
    journal: &Journal,
    identify: impl Fn((u16, u16), &str) -> Sender + Send + 'static,
) {
    journal.store.lock().identify = Some(Box::new(identify));
}

impl Journal {
    pub(crate) fn knows_senders(&self) -> bool {
        self.store.lock().identify.is_some()
    }
}

/// The sender of an open connection, given its broker's id for it.
pub fn sender(journal: &Journal, node: NodeId, connection: u64) -> Sender {
    let store = journal.store.lock();
    store.connections.get(&(node, connection)).map(|it| it.sender.clone()).unwrap_or_default()
}

/// The ports and the sender of each open connection of the program under test.
pub fn open_connections(journal: &Journal) -> Vec<((u16, u16), Sender)> {
    let store = journal.store.lock();
    let own = store.connections.iter().filter(|(_, entry)| entry.is_from_program());
    own.map(|((_, id), entry)| (connection_ports(*id), entry.sender.clone())).collect()
}

/// Appends a change to the instance `sender`.
pub fn add_change(journal: &Journal, sender: Sender, change: ProgramChange) {
    let event = Event::Program { name: sender.instance.clone().unwrap_or_default(), change };
    journal.change(|store| store.append(Entry { sender, ..Entry::new(event) }));
}
