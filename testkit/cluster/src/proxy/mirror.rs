//! Keeps the proxies beside remote nodes in step with their supervisor's fault table.
//!
//! No traffic passes the supervisor's own proxy. It publishes its table as [`LinkRules`], and adds
//! up the [`LinkCounts`] that the nodes' proxies report.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use testkit_model::driver::LinkEffect;

use super::faults::FaultTable;
use super::registry::Link;
use super::{ActiveLinkFault, FaultId, Faults, LinkFilter, message_name};
use crate::agent::Agents;
use crate::{NodeId, Plane};

/// The agent state that holds the [`LinkRules`].
pub(crate) const LINK_RULES_KEY: &str = "link-faults";

/// The active network faults.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct LinkRules {
    rules: Vec<Rule>,
    /// Removed holds whose messages must be discarded.
    discarded: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
struct Rule {
    id: u64,
    from: Option<NodeId>,
    to: Option<NodeId>,
    plane: Option<Plane>,
    effect: Effect,
}

/// A [`LinkEffect`], with message types by name.
#[derive(Serialize, Deserialize)]
enum Effect {
    Cut,
    Slow(Duration, Option<u64>),
    Hold(String),
    Drop(String),
}

/// What one node's proxy has counted.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LinkCounts {
    /// The messages that each fault holds now.
    held: BTreeMap<u64, u64>,
    /// Each fault's hits since the previous report.
    new_hits: BTreeMap<u64, u64>,
    pub(super) connections: Vec<(Link, usize)>,
}

impl Rule {
    fn of(fault: &ActiveLinkFault) -> Rule {
        let effect = match fault.effect {
            LinkEffect::Cut => Effect::Cut,
            LinkEffect::Slow { latency, bytes_per_second } => {
                Effect::Slow(latency, bytes_per_second)
            }
            LinkEffect::Hold(message) => Effect::Hold(message_name(message)),
            LinkEffect::Drop(message) => Effect::Drop(message_name(message)),
        };
        let LinkFilter { from, to, plane } = fault.filter;
        Rule { id: fault.id.0, from, to, plane, effect }
    }

    fn fault(self) -> Result<ActiveLinkFault, String> {
        let effect = match self.effect {
            Effect::Cut => LinkEffect::Cut,
            Effect::Slow(latency, bytes_per_second) => {
                LinkEffect::Slow { latency, bytes_per_second }
            }
            Effect::Hold(name) => LinkEffect::Hold(name.parse()?),
            Effect::Drop(name) => LinkEffect::Drop(name.parse()?),
        };
        let filter = LinkFilter { from: self.from, to: self.to, plane: self.plane };
        Ok(ActiveLinkFault { id: FaultId(self.id), filter, effect, held: 0, hits: 0 })
    }
}

impl ActiveLinkFault {
    /// The effect and the links, such as "cut, 1 to 3 (data)".
    pub(crate) fn description(&self) -> String {
        let effect = match Rule::of(self).effect {
            Effect::Cut => "cut".to_owned(),
            Effect::Slow(..) => "slow".to_owned(),
            Effect::Hold(name) => format!("hold {name}"),
            Effect::Drop(name) => format!("drop {name}"),
        };
        format!("{}, {}", effect.replace("answer:", "response:"), self.filter)
    }
}

/// The supervisor's side.
impl Faults {
    /// Publishes the table, now and after every change.
    pub(crate) fn mirror_to(&self, agents: &Agents) {
        *self.registry.mirrors.lock() = Some(agents.clone());
        self.change(|_| ());
    }

    /// Changes the table, and returns once the proxies of the running remote nodes apply it.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut FaultTable) -> T) -> T {
        let mirrors = self.registry.mirrors.lock();
        let result = self.registry.change(change);
        if let Some(agents) = &*mirrors {
            let rules = self.registry.with(|table| LinkRules {
                rules: table.faults.values().map(Rule::of).collect(),
                discarded: table.discarded.iter().map(|id| id.0).collect(),
            });
            // A host that does not respond gets the table when it resumes or reconnects.
            if let Err(error) = agents.publish_all(LINK_RULES_KEY, &rules) {
                tracing::error!("{error:#}");
            }
        }
        result
    }

    /// Replaces the counts of a node's proxy.
    pub(crate) fn add_counts(&self, node: NodeId, counts: LinkCounts) {
        let mut all = self.registry.remote_counts.lock();
        all.insert(node, counts);
        self.registry.with(|table| {
            for (id, fault) in &mut table.faults {
                fault.hits += all[&node].new_hits.get(&id.0).unwrap_or(&0);
                fault.held = all.values().filter_map(|counts| counts.held.get(&id.0)).sum();
            }
        });
    }
}

/// The node's side.
impl Faults {
    /// Replaces the table. Faults that stay keep their counts.
    pub(crate) fn apply(&self, rules: LinkRules) -> Result<(), String> {
        let faults: Vec<_> = rules.rules.into_iter().map(Rule::fault).collect::<Result<_, _>>()?;
        self.registry.change(|table| {
            let known = std::mem::take(&mut table.faults);
            let keep = |new: ActiveLinkFault| (new.id, *known.get(&new.id).unwrap_or(&new));
            table.faults = faults.into_iter().map(keep).collect();
            table.discarded = rules.discarded.into_iter().map(FaultId).collect();
        });
        Ok(())
    }

    /// Returns the counts, and resets the hits.
    pub(crate) fn take_counts(&self) -> LinkCounts {
        let connections = self.connections().into_iter().collect();
        let mut counts = LinkCounts { connections, ..LinkCounts::default() };
        self.registry.with(|table| {
            for (id, fault) in &mut table.faults {
                counts.held.insert(id.0, fault.held);
                counts.new_hits.insert(id.0, std::mem::take(&mut fault.hits));
            }
        });
        counts
    }
}
