//! The engine's network faults, in terms of a [`Backend`]'s partitions and holds.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use protocol::ApiKey;

use super::super::{Backend, Between, Hold, Message, Node};
use super::unsupported;
use crate::model::MessageType;
use crate::model::action::Plane;
use crate::model::driver::{LinkEffect, LinkFault};

/// A vote hold keeps the backend's id, so that a backend with actions can release it. The other
/// faults are numbered from here.
const FIRST_ID: u64 = 1 << 32;

#[derive(Default)]
struct Fault {
    cuts: Vec<(Node, Node, Between)>,
    holds: Vec<Hold>,
}

/// The active faults, by id.
#[derive(Default)]
pub(super) struct Faults {
    active: BTreeMap<u64, Fault>,
    added: u64,
}

impl Faults {
    pub(super) fn add(&mut self, backend: &mut dyn Backend, link: LinkFault) -> Result<u64> {
        let nodes = backend.nodes();
        let matching = |wanted: Option<Node>| {
            nodes.iter().copied().filter(move |node| wanted.is_none_or(|it| it == *node))
        };
        let mut fault = Fault::default();
        // The links are listed, because a hold without a node would also match clients.
        for (from, to) in matching(link.from).flat_map(|a| matching(link.to).map(move |b| (a, b))) {
            let planes: &[Between] = match (link.effect, link.plane) {
                (LinkEffect::Cut, None) => &[Between::Brokers, Between::Controllers],
                (LinkEffect::Cut, Some(Plane::Data)) => &[Between::Brokers],
                // A backend cannot hold Raft messages, but controllers resend those that are lost.
                (LinkEffect::Cut | LinkEffect::Hold(MessageType::Raft), _) => {
                    &[Between::Controllers]
                }
                (effect, _) => {
                    let message = held_message(effect);
                    let message = message.ok_or_else(|| unsupported(backend, "this fault"))?;
                    fault.holds.push(backend.hold(message, Some(from), Some(to))?);
                    continue;
                }
            };
            for between in planes.iter().filter(|_| from != to) {
                backend.cut(from, &[to], *between)?;
                fault.cuts.push((from, to, *between));
            }
        }
        self.added += 1;
        self.active.insert(FIRST_ID + self.added, fault);
        Ok(FIRST_ID + self.added)
    }

    pub(super) fn add_hold(&mut self, hold: Hold) -> u64 {
        self.active.insert(hold.0, Fault { holds: vec![hold], ..Fault::default() });
        hold.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty()
    }

    pub(super) fn hits(&self, backend: &dyn Backend, id: u64) -> Option<u64> {
        Some(self.active.get(&id)?.holds.iter().map(|hold| backend.held(*hold) as u64).sum())
    }

    pub(super) fn remove(&mut self, backend: &mut dyn Backend, id: u64, lost: bool) -> Result<()> {
        let fault = self.active.remove(&id).context("the fault is not active")?;
        if !fault.cuts.is_empty() {
            // A backend can only remove all partitions at once.
            backend.heal()?;
            self.cuts().try_for_each(|(from, to, between)| backend.cut(from, &[to], between))?;
        }
        fault.holds.into_iter().try_for_each(|hold| backend.release(hold, lost))
    }

    pub(super) fn heal(&mut self, backend: &mut dyn Backend) -> Result<usize> {
        backend.heal()?;
        let faults = std::mem::take(&mut self.active);
        for hold in faults.values().flat_map(|fault| &fault.holds) {
            backend.release(*hold, false)?;
        }
        Ok(faults.len())
    }

    /// The number of other controllers that `node` cannot reach.
    pub(super) fn unreachable_from(&self, node: Node) -> usize {
        let links = self.cuts().filter(|(.., between)| *between == Between::Controllers);
        let links = links.flat_map(|(from, to, _)| [(from, to), (to, from)]);
        links.filter(|(from, _)| *from == node).collect::<BTreeSet<_>>().len()
    }

    fn cuts(&self) -> impl Iterator<Item = (Node, Node, Between)> + '_ {
        self.active.values().flat_map(|fault| fault.cuts.iter().copied())
    }
}

fn held_message(effect: LinkEffect) -> Option<Message> {
    let LinkEffect::Hold(message) = effect else { return None };
    match message {
        MessageType::Request(ApiKey::Fetch) => Some(Message::Fetch),
        MessageType::Response(ApiKey::Fetch) => Some(Message::FetchAnswer),
        MessageType::Request(ApiKey::AlterPartition) => Some(Message::AlterPartition),
        MessageType::MetadataStream => Some(Message::Metadata),
        _ => None,
    }
}
