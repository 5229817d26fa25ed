//! An operator's requests in random runs, and how they are performed.
//!
//! Requests that delete or reject records go to a topic of their own, because the checks of the other
//! clients depend on theirs. No request is retried or awaited.

mod generate;
mod requests;
mod settings;
#[cfg(test)]
mod tests;

use protocol::{ApiKey, NodeId, RequestBody};

use super::Run;
use super::event::{Action, Event};

/// The topic that is created, extended and deleted.
const SCRATCH_TOPIC: &str = "o";

/// An administrative request, or a write to the scratch topic.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(super) description: String,
    version: i16,
    request: RequestBody,
    recipient: Recipient,
    risk: Risk,
}

#[derive(Clone, Copy, Debug)]
enum Recipient {
    Controller,
    Broker(NodeId),
    /// The leader of this partition of the scratch topic.
    Leader(i32),
}

/// How far a request gives up durability (C10).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Risk {
    None,
    /// It can remove all copies of a record but `min.insync.replicas`.
    MinIsrCopies,
    /// Its effect is that of `min.insync.replicas=1`.
    OneCopy,
    /// The last ISR member is then elected without a comparison of logs, even after a crash.
    NoElr,
    /// It leaves a partition with one replica.
    OneReplica,
}

impl Operation {
    /// An unregistered broker loses its eligibility, as after an unclean shutdown (C06).
    pub(super) fn is_like_crash(&self) -> bool {
        self.request.api_key() == ApiKey::UnregisterBroker
    }
}

/// Whether the brokers need a second log directory.
pub(super) fn moves_replicas(events: &[Event]) -> bool {
    events.iter().any(|event| {
        matches!(&event.action, Action::Operate(operation)
            if operation.request.api_key() == ApiKey::AlterReplicaLogDirs)
    })
}

impl Run<'_> {
    /// Sends a request, unless it would give up the copies that a node's loss of data has left.
    pub(super) fn operate(&mut self, operation: &Operation) {
        let Operation { description, version, request, recipient, risk } = operation.clone();
        let leaves_one_copy =
            risk >= Risk::OneCopy || risk == Risk::MinIsrCopies && self.min_isr == 1;
        if leaves_one_copy && (self.recovering.is_some() || self.has_wiped) {
            return;
        }
        let is_write = request.api_key() == ApiKey::Produce;
        let simulation = &mut self.simulation;
        let broker = match recipient {
            Recipient::Controller => None,
            Recipient::Broker(id) => Some(id),
            Recipient::Leader(index) => match simulation.leads(SCRATCH_TOPIC, index) {
                None => return,
                leader => leader,
            },
        };
        if let Some(broker) = broker {
            simulation.send(broker, version, request);
        } else if !simulation.send_to_controller(version, request) {
            return;
        }
        if is_write {
            return;
        }
        let partitions = || simulation.cluster.partitions().map(|(.., partition)| partition);
        let coverage = &mut simulation.observer.operations;
        coverage.sent += 1;
        coverage.while_leaderless +=
            u64::from(partitions().any(|partition| !partition.has_leader()));
        coverage.while_moving +=
            u64::from(partitions().any(|partition| partition.is_reassigning()));
        // The fault model follows the lowest minimum, since records may have been committed under it.
        if leaves_one_copy {
            self.min_isr = 1;
        }
        self.risk = self.risk.max(risk);
        self.log(description);
    }
}
