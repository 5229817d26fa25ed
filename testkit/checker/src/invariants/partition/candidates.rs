//! Invariants that compare the replicas with the controller's view of their partition.

use std::collections::BTreeMap;

use protocol::{NodeId, Offset};

use super::{PartitionTracker, ids};
use crate::invariants::definitions::{
    candidate_completeness, leader_completeness, leads, maximal_isr, retention,
};
use crate::invariants::{BrokerFacts, PartitionFacts, Violation, violation};

impl PartitionTracker {
    /// The elected leader has every committed record once it assumes leadership (INV-I2).
    pub(super) fn check_leader_complete(
        &self,
        controller: &PartitionFacts,
        found: &mut Vec<Violation>,
    ) {
        let Some(replica) = self.replicas.get(&controller.leader) else {
            return;
        };
        let facts = &replica.facts;
        if !leader_completeness(facts, controller, replica.matched, self.high_watermark) {
            found.push(violation(
                "I2",
                format!(
                    "leader {} in epoch {} matches the committed log only up to {} of {}",
                    controller.leader, facts.leader_epoch, replica.matched, self.high_watermark
                ),
            ));
        }
    }

    /// The leader has every committed record that a running replica has (INV-I2). This still holds when
    /// faults have destroyed every copy of later ones.
    pub(in crate::invariants) fn check_survivors(
        &self,
        controller: &PartitionFacts,
        found: &mut Vec<Violation>,
    ) {
        let Some(leader) = self.replicas.get(&controller.leader) else { return };
        let running =
            controller.replicas.iter().filter_map(|id| Some((id, self.replicas.get(id)?)));
        let Some((holder, best)) = running.max_by_key(|(_, replica)| replica.matched) else {
            return;
        };
        let survived = best.matched.min(self.high_watermark);
        if !leader_completeness(&leader.facts, controller, leader.matched, survived) {
            found.push(violation(
                "I2",
                format!(
                    "leader {} in epoch {} matches the committed log only up to {}, but broker {holder} \
                     has it up to {survived}",
                    controller.leader, leader.facts.leader_epoch, leader.matched
                ),
            ));
        }
    }

    /// Every running ISR or ELR member whose broker epoch matches its registration has every
    /// committed record (INV-I3, INV-I5).
    pub(super) fn check_members_complete(
        &self,
        controller: &PartitionFacts,
        brokers: &BTreeMap<NodeId, BrokerFacts>,
        found: &mut Vec<Violation>,
    ) {
        for (member, replica) in self.registered(self.replicas.keys(), controller, brokers) {
            let facts = &replica.facts;
            let matched = replica.matched.min(facts.log_end);
            if candidate_completeness(member, controller, matched, self.high_watermark) {
                continue;
            }
            if facts.log_end < self.high_watermark {
                found.push(violation(
                    "I3",
                    format!(
                        "ISR or ELR member {member} has log end offset {}, below committed offset {}",
                        facts.log_end, self.high_watermark
                    ),
                ));
            } else {
                found.push(violation(
                    "I5",
                    format!(
                        "ISR or ELR member {member} diverges at {}, below committed offset {}",
                        replica.matched, self.high_watermark
                    ),
                ));
            }
        }
    }

    /// The maximal ISR covers every replica that the controller may elect (INV-I4).
    pub(super) fn check_maximal_isr(
        &self,
        controller: &PartitionFacts,
        found: &mut Vec<Violation>,
    ) {
        let Some(replica) = self.replicas.get(&controller.leader) else {
            return;
        };
        let facts = &replica.facts;
        if !maximal_isr(facts, controller) {
            found.push(violation(
                "I4",
                format!(
                    "leader {} has maximal ISR {:?}, but the controller has ISR {:?} and ELR {:?}",
                    controller.leader,
                    ids(facts.maximal_isr.iter()),
                    ids(controller.isr.iter()),
                    ids(controller.eligible.iter())
                ),
            ));
        }
        if leads(facts, controller)
            && !facts.alter_in_flight
            && facts.maximal_isr != facts.effective_isr
        {
            found.push(violation(
                "I4",
                format!(
                    "leader {} has maximal ISR {:?} and ISR {:?} with no AlterPartition in flight",
                    controller.leader,
                    ids(facts.maximal_isr.iter()),
                    ids(facts.effective_isr.iter())
                ),
            ));
        }
    }

    /// Some assigned replica has every committed record, unless a log has come back without the last
    /// copy (INV-I18).
    pub(super) fn check_retention(
        &mut self,
        controller: &PartitionFacts,
        found: &mut Vec<Violation>,
    ) {
        let matched = |id: NodeId| match self.replicas.get(&id) {
            Some(replica) => replica.matched,
            None => self.closed.get(&id).map_or(Offset::ZERO, |(matched, _)| *matched),
        };
        let has_shortened_log = std::mem::take(&mut self.has_shortened_log);
        self.survived.take_if(|_| retention(controller, matched, self.high_watermark));
        let survived = self.survived.unwrap_or(self.high_watermark);
        if retention(controller, matched, survived) {
            return;
        }
        let end = controller.replicas.iter().map(|id| matched(*id)).max().unwrap_or(Offset::ZERO);
        self.survived = Some(end);
        if !has_shortened_log {
            let replicas = ids(controller.replicas.iter());
            let what = format!(
                "no replica of {replicas:?} has the committed records in [{end}, {survived})"
            );
            found.push(violation("I18", what));
        }
    }
}
