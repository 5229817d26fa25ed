//! The table of active network faults and their effect on a message. It has no clock or sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use testkit_model::MessageType;
use testkit_model::driver::LinkEffect;

use crate::{NodeId, Plane};

/// Selects traffic by sender, receiver and plane. A field that is `None` matches everything.
///
/// The sender of a response is the node that handled the request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LinkFilter {
    /// The sending node.
    pub from: Option<NodeId>,
    /// The receiving node.
    pub to: Option<NodeId>,
    /// The data or control plane.
    pub plane: Option<Plane>,
}

impl LinkFilter {
    /// Matches traffic from one node to another, on both planes.
    pub const fn between(from: NodeId, to: NodeId) -> Self {
        Self { from: Some(from), to: Some(to), plane: None }
    }

    /// Restricts the filter to one plane.
    #[must_use]
    pub const fn on(self, plane: Plane) -> Self {
        Self { plane: Some(plane), ..self }
    }

    /// Like `matches`, but excludes traffic within a node, which cannot be partitioned or slowed.
    fn matches_remote(&self, from: Option<NodeId>, to: Option<NodeId>, plane: Plane) -> bool {
        (from.is_none() || from != to) && self.matches(from, to, plane)
    }

    fn matches(&self, from: Option<NodeId>, to: Option<NodeId>, plane: Plane) -> bool {
        let is = |wanted: Option<NodeId>, it: Option<NodeId>| wanted.is_none() || wanted == it;
        is(self.from, from) && is(self.to, to) && self.plane.is_none_or(|wanted| wanted == plane)
    }
}

impl fmt::Display for LinkFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = |id: Option<NodeId>| id.map_or("any".to_owned(), |id| id.to_string());
        write!(f, "{} to {}", node(self.from), node(self.to))?;
        match self.plane {
            Some(plane) => write!(f, " ({plane})"),
            None => Ok(()),
        }
    }
}

/// Identifies a fault. A proxy never reuses an id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FaultId(pub u64);

impl fmt::Display for FaultId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An active network fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ActiveLinkFault {
    /// The fault's id.
    pub id: FaultId,
    /// The affected links.
    pub filter: LinkFilter,
    /// The fault's effect.
    pub effect: LinkEffect,
    /// Number of messages currently held.
    pub held: u64,
    /// Total number of messages held or dropped.
    pub hits: u64,
}

/// The decision for a newly received message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Forward,
    Hold(FaultId),
    Discard,
}

/// The decision for a held message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HeldVerdict {
    Wait,
    Deliver,
    Discard,
}

/// The active faults, in order of creation.
#[derive(Debug, Default)]
pub(super) struct FaultTable {
    pub(super) faults: BTreeMap<FaultId, ActiveLinkFault>,
    /// Removed holds whose messages must be discarded.
    pub(super) discarded: BTreeSet<FaultId>,
    last_id: u64,
}

impl FaultTable {
    pub(super) fn next_id(&mut self) -> FaultId {
        self.last_id += 1;
        FaultId(self.last_id)
    }

    pub(super) fn add(&mut self, filter: LinkFilter, effect: LinkEffect) -> FaultId {
        let id = self.next_id();
        self.faults.insert(id, ActiveLinkFault { id, filter, effect, held: 0, hits: 0 });
        id
    }

    /// Removes and returns a fault.
    pub(super) fn end(&mut self, id: FaultId, discard_held: bool) -> Option<ActiveLinkFault> {
        let fault = self.faults.remove(&id)?;
        if discard_held {
            self.discarded.insert(id);
        }
        Some(fault)
    }

    pub(super) fn list(&self) -> Vec<ActiveLinkFault> {
        self.faults.values().copied().collect()
    }

    pub(super) fn get(&self, id: FaultId) -> Option<ActiveLinkFault> {
        self.faults.get(&id).copied()
    }

    /// Decides how to handle a message. The oldest matching fault applies.
    pub(super) fn on_message(
        &mut self,
        from: Option<NodeId>,
        to: Option<NodeId>,
        plane: Plane,
        message: MessageType,
        counts: bool,
    ) -> Verdict {
        let matches = |fault: &&mut ActiveLinkFault| {
            matches!(fault.effect, LinkEffect::Hold(kind) | LinkEffect::Drop(kind) if kind == message)
                && fault.filter.matches(from, to, plane)
        };
        let Some(fault) = self.faults.values_mut().find(matches) else {
            return Verdict::Forward;
        };
        fault.hits += u64::from(counts);
        match fault.effect {
            LinkEffect::Hold(_) => {
                fault.held += u64::from(counts);
                Verdict::Hold(fault.id)
            }
            _ => Verdict::Discard,
        }
    }

    /// Uncounts a held message whose stream was cancelled or whose connection closed.
    pub(super) fn on_held_removed(&mut self, id: FaultId) {
        if let Some(fault) = self.faults.get_mut(&id) {
            fault.held = fault.held.saturating_sub(1);
        }
    }

    pub(super) fn held_verdict(&self, id: FaultId) -> HeldVerdict {
        if self.faults.contains_key(&id) {
            HeldVerdict::Wait
        } else if self.discarded.contains(&id) {
            HeldVerdict::Discard
        } else {
            HeldVerdict::Deliver
        }
    }

    pub(super) fn is_cut(&self, from: Option<NodeId>, to: Option<NodeId>, plane: Plane) -> bool {
        let mut faults = self.faults.values();
        faults.any(|fault| {
            fault.effect == LinkEffect::Cut && fault.filter.matches_remote(from, to, plane)
        })
    }

    /// The highest latency and lowest bandwidth limit among the matching faults.
    pub(super) fn slowdown(
        &self,
        from: Option<NodeId>,
        to: Option<NodeId>,
        plane: Plane,
    ) -> (Duration, Option<u64>) {
        let mut slowdown = (Duration::ZERO, None::<u64>);
        let matches = |fault: &&ActiveLinkFault| fault.filter.matches_remote(from, to, plane);
        for fault in self.faults.values().filter(matches) {
            if let LinkEffect::Slow { latency, bytes_per_second } = fault.effect {
                let rates = [slowdown.1, bytes_per_second];
                slowdown = (slowdown.0.max(latency), rates.into_iter().flatten().min());
            }
        }
        slowdown
    }
}

#[cfg(test)]
mod tests {
    use protocol::ApiKey;

    use super::*;

    const FETCH: MessageType = MessageType::Request(ApiKey::Fetch);

    #[test]
    fn a_fault_matches_only_its_link_and_message_type() {
        let mut table = FaultTable::default();
        let id = table.add(LinkFilter::between(2, 1).on(Plane::Data), LinkEffect::Hold(FETCH));
        let mut verdict =
            |from, to, plane, message| table.on_message(from, to, plane, message, true);
        assert_eq!(verdict(Some(2), Some(1), Plane::Data, FETCH), Verdict::Hold(id));
        assert_eq!(verdict(Some(1), Some(2), Plane::Data, FETCH), Verdict::Forward);
        assert_eq!(verdict(None, Some(1), Plane::Data, FETCH), Verdict::Forward);
        assert_eq!(verdict(Some(2), Some(1), Plane::Control, FETCH), Verdict::Forward);
        let response = MessageType::Response(ApiKey::Fetch);
        assert_eq!(verdict(Some(2), Some(1), Plane::Data, response), Verdict::Forward);
        assert_eq!(table.get(id).map(|fault| (fault.held, fault.hits)), Some((1, 1)));
        assert_eq!(table.held_verdict(id), HeldVerdict::Wait);
        table.end(id, false);
        assert_eq!(table.held_verdict(id), HeldVerdict::Deliver);
        let id = table.add(LinkFilter::default(), LinkEffect::Hold(FETCH));
        table.end(id, true);
        assert_eq!(table.held_verdict(id), HeldVerdict::Discard);
    }

    #[test]
    fn partitions_are_directional_and_the_worst_slowdown_applies() {
        let mut table = FaultTable::default();
        table.add(LinkFilter::between(1, 2), LinkEffect::Cut);
        assert!(table.is_cut(Some(1), Some(2), Plane::Control));
        assert!(!table.is_cut(Some(2), Some(1), Plane::Control));
        table.add(LinkFilter { from: Some(4), ..LinkFilter::default() }, LinkEffect::Cut);
        assert!(table.is_cut(Some(4), Some(1), Plane::Data));
        assert!(!table.is_cut(Some(4), Some(4), Plane::Control), "a node and its own controller");
        let slow = |latency, bytes_per_second| LinkEffect::Slow {
            latency: Duration::from_millis(latency),
            bytes_per_second,
        };
        table.add(LinkFilter { to: Some(3), ..LinkFilter::default() }, slow(5, Some(100)));
        table.add(LinkFilter::between(1, 3), slow(20, Some(1000)));
        assert_eq!(
            table.slowdown(Some(1), Some(3), Plane::Data),
            (Duration::from_millis(20), Some(100))
        );
        assert_eq!(table.slowdown(Some(1), Some(2), Plane::Data), (Duration::ZERO, None));
    }
}
