//! The active client faults of a cluster, and the counters that decide which matches are hits.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use anyhow::{Result, bail, ensure};
use broker::core::client_faults::rule::{Effect, Rule, RuleSet};
use broker::core::client_faults::{Arbiter, Verdict};
use parking_lot::Mutex;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ClientFault, ClientFaultAction};
use crate::journal::Sender;
use crate::{Error, NodeId, Target};

/// A client fault that has been injected and not yet removed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ActiveClientFault {
    /// The fault's id. Network faults use the same sequence.
    pub id: u64,
    /// Number of requests affected, on all brokers.
    pub hits: u64,
    /// Number of matching requests, including those let through, until `count` was reached.
    pub matched: u64,
    /// The fault.
    pub fault: ClientFault,
}

impl ActiveClientFault {
    /// Whether the fault has reached its `count`.
    pub fn is_exhausted(&self) -> bool {
        self.fault.count.is_some_and(|count| self.hits >= count)
    }
}

impl fmt::Display for ActiveClientFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.hits == 1 { "hit" } else { "hits" };
        write!(f, "{}: client {}, {} {noun}", self.id, self.fault, self.hits)?;
        f.write_str(if self.is_exhausted() { " (exhausted)" } else { "" })
    }
}

struct Entry {
    active: ActiveClientFault,
    rule: Rule,
    random: SplitMix64,
}

/// The client faults of one cluster. Its brokers report every match here, so the counts survive
/// restarts and leader changes. Used by the simulator and the supervisor.
#[doc(hidden)]
#[derive(Default)]
pub struct ClientFaultTable {
    entries: Mutex<BTreeMap<u64, Entry>>,
    /// The latest pauses that were discarded, for brokers that learn of it late. Locked only while
    /// `entries` is, so that no broker sees a removal without it.
    discarded: Mutex<VecDeque<u64>>,
}

impl fmt::Debug for ClientFaultTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.list()).finish()
    }
}

impl ClientFaultTable {
    /// The most client faults in a cluster, including exhausted ones.
    pub const MAX_FAULTS: usize = 100;

    /// Adds a fault and returns its id. `metadata` returns the encoded snapshot for stale metadata.
    ///
    /// # Errors
    /// The fault is invalid, its node is not one of `brokers`, or the table is full.
    pub fn insert(
        &self,
        fault: &ClientFault,
        brokers: &[NodeId],
        metadata: &dyn Fn() -> Result<Vec<u8>>,
        next_id: &mut dyn FnMut() -> u64,
    ) -> Result<u64> {
        let (filter, mut effect) = fault.compile()?;
        match &fault.node {
            None => {}
            Some(Target::Node(node)) => ensure!(
                brokers.contains(node),
                "node {node} is not a broker, so clients never reach it; the brokers are {brokers:?}"
            ),
            Some(role) => {
                bail!("{role} is a role; pass a node id, or perform the fault as an action")
            }
        }
        if let Some(broker) = fault.broker.filter(|broker| !brokers.contains(broker)) {
            bail!(
                "node {broker} is not a broker, so it cannot be hidden; the brokers are {brokers:?}"
            );
        }
        if let Effect::StaleMetadata(snapshot) = &mut effect {
            *snapshot = metadata()?;
        }
        let mut entries = self.entries.lock();
        if entries.len() >= Self::MAX_FAULTS {
            bail!(Error::wrong_state(format!(
                "a cluster can have at most {} client faults, including exhausted ones; release \
                 some or heal",
                Self::MAX_FAULTS
            )));
        }
        let id = next_id();
        let active = ActiveClientFault { id, hits: 0, matched: 0, fault: fault.canonical() };
        let random = SplitMix64::seed_from_u64(fault.seed);
        entries.insert(id, Entry { active, rule: Rule::new(id, filter, effect), random });
        Ok(id)
    }

    /// The fault with this id.
    pub fn get(&self, id: u64) -> Option<ActiveClientFault> {
        self.entries.lock().get(&id).map(|entry| entry.active.clone())
    }

    /// All faults, oldest first.
    pub fn list(&self) -> Vec<ActiveClientFault> {
        self.entries.lock().values().map(|entry| entry.active.clone()).collect()
    }

    /// Removes a fault and returns it with its final counts.
    pub fn remove(&self, id: u64) -> Option<ActiveClientFault> {
        self.release(id, false)
    }

    /// Like [`ClientFaultTable::remove`]. With `discard`, paused requests are not resumed.
    pub fn release(&self, id: u64, discard: bool) -> Option<ActiveClientFault> {
        let mut entries = self.entries.lock();
        let removed = entries.remove(&id)?.active;
        if discard && removed.fault.action == ClientFaultAction::Pause && removed.hits > 0 {
            let mut discarded = self.discarded.lock();
            discarded.truncate(Self::MAX_FAULTS);
            discarded.push_front(id);
        }
        Some(removed)
    }

    /// Removes all faults and returns their number.
    pub fn clear(&self) -> usize {
        std::mem::take(&mut *self.entries.lock()).len()
    }

    /// The rules to install on every broker. Exhausted ones are included, because they may still
    /// hold requests.
    pub fn rule_set(&self) -> RuleSet {
        let entries = self.entries.lock();
        let discarded = self.discarded.lock().iter().copied().collect();
        RuleSet::new(entries.values().map(|entry| entry.rule.clone()).collect(), discarded)
    }

    /// Counts one match. `skip` applies first, then `probability`, and `count` limits the hits.
    pub fn decide(&self, id: u64) -> Verdict {
        self.decide_for(id, &Sender::default())
    }

    /// A request of a workload, a check or another service is no match.
    pub(crate) fn decide_for(&self, id: u64, sender: &Sender) -> Verdict {
        let mut entries = self.entries.lock();
        let entry = entries.get_mut(&id).filter(|entry| !entry.active.is_exhausted());
        let Some(Entry { active, random, .. }) = entry else {
            return Verdict { is_hit: false, is_exhausted: true };
        };
        let service = &active.fault.service;
        if sender.helper.is_some() || (service.is_some() && *service != sender.service) {
            return Verdict::default();
        }
        active.matched += 1;
        let is_hit = active.matched > active.fault.skip
            && active.fault.probability.is_none_or(|chance| uniform(random) < chance);
        active.hits += u64::from(is_hit);
        Verdict { is_hit, is_exhausted: active.is_exhausted() }
    }
}

impl Arbiter for ClientFaultTable {
    fn claim(&self, id: u64, reply: Box<dyn FnOnce(Verdict) + Send>) {
        reply(self.decide(id));
    }
}

/// A number in `0.0..1.0`, from the 53 bits that an `f64` can hold exactly.
fn uniform(random: &mut SplitMix64) -> f64 {
    (random.next_u64() >> 11) as f64 / (1u64 << 53) as f64
}
