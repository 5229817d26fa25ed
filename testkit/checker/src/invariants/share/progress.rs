//! Checks a share partition's progress: it finishes every record for a reason (INV-S3), and its
//! start offset does not move back (INV-S4).

use std::ops::Range;

use protocol::{LeaderEpoch, Offset};

use super::ShareTracker;
use crate::invariants::partition::PartitionTracker;
use crate::invariants::{PartitionFacts, Violation, violation};

impl ShareTracker {
    /// A leader's start offset only grows, from at least what earlier leaders stored (INV-S4).
    pub(super) fn on_leader(
        &mut self,
        epoch: LeaderEpoch,
        start_offset: Offset,
        found: &mut Vec<Violation>,
    ) {
        let newest = self.start_offsets.last_key_value().map(|(epoch, _)| *epoch);
        self.coverage.leader_changes += u64::from(newest.is_some_and(|newest| newest < epoch));
        self.read_in = self.read_in.max(Some(epoch));
        self.checked_below.get_or_insert(start_offset);
        let own = self.start_offsets.insert(epoch, start_offset);
        let stored = self.stored_offsets.range(..epoch).map(|(_, offset)| *offset).max();
        let before = own.max(stored).filter(|before| *before > start_offset);
        if let Some(before) = before.filter(|_| self.is_durable()) {
            let what = format!(
                "the start offset moved back from {before} to {start_offset} on the leader of \
                 epoch {epoch}"
            );
            found.push(violation("S4", what));
        }
    }

    /// The stored start offset only grows, in the order of the coordinators' epochs (INV-S4).
    pub(super) fn on_stored(
        &mut self,
        coordinator_epoch: LeaderEpoch,
        leader_epoch: LeaderEpoch,
        start_offset: Offset,
        found: &mut Vec<Violation>,
    ) {
        let known = *self.coordinator_epoch.get_or_insert(coordinator_epoch);
        if coordinator_epoch < known {
            return;
        }
        self.coverage.coordinator_changes += u64::from(coordinator_epoch > known);
        self.coordinator_epoch = Some(coordinator_epoch);
        self.read_in = self.read_in.max(Some(leader_epoch));
        let before = self.stored_offsets.values().copied().max();
        if let Some(before) = before.filter(|before| *before > start_offset && self.is_durable()) {
            let what = format!(
                "the stored start offset moved back from {before} to {start_offset} in coordinator \
                 epoch {coordinator_epoch}"
            );
            found.push(violation("S4", what));
        }
        self.stored_offsets.insert(leader_epoch, start_offset.min(self.lost_from(leader_epoch)));
    }

    /// Checks the offsets below `start_offset` and in `finished`, each of them once (INV-S3).
    pub(super) fn check_finished(
        &mut self,
        epoch: LeaderEpoch,
        start_offset: Offset,
        finished: Vec<Range<i64>>,
        log: &PartitionTracker,
        found: &mut Vec<Violation>,
    ) {
        let lost_from = self.lost_from(epoch);
        let from = self.checked_below.unwrap_or(start_offset);
        self.checked_below = Some(from.max(start_offset.min(lost_from)));
        let offsets = (from.get()..start_offset.get()).chain(finished.into_iter().flatten());
        for offset in offsets.map(Offset).take_while(|offset| *offset < lost_from) {
            if !self.finish(offset, log) && self.knows_every_reason(log) {
                let deliveries = self.records.get(&offset).map_or(0, |record| record.deliveries);
                let what = format!(
                    "offset {offset} was skipped in leader epoch {epoch}: nobody accepted or \
                     rejected it, it had {deliveries} of {} deliveries, and it is still in the log",
                    self.facts.delivery_count_limit
                );
                return found.push(violation("S3", what));
            }
        }
    }

    /// Marks the offset as finished. Returns false if there is no reason for that.
    fn finish(&mut self, offset: Offset, log: &PartitionTracker) -> bool {
        let record = self.records.entry(offset).or_default();
        if std::mem::replace(&mut record.is_finished, true) {
            return true;
        }
        let (record, limit) = (*record, self.facts.delivery_count_limit);
        if record.is_accept_requested {
            self.coverage.accepted += 1;
        } else if record.is_reject_requested || record.deliveries >= limit {
            self.coverage.archived += 1;
        } else if log.is_marker(offset) {
        } else if offset < log.highest_log_start()
            || log.is_replaced(offset)
            || (self.facts.read_committed && log.outcome_at(offset) == Some(Some(false)))
        {
            self.coverage.removed += 1;
        } else if record.deliveries + self.unsent_deliveries(offset) >= limit {
            self.coverage.archived += 1;
        } else {
            return false;
        }
        true
    }

    /// Whether no unclean election has hidden a reason from the checker.
    fn knows_every_reason(&self, log: &PartitionTracker) -> bool {
        // A group that has lost its state chooses the latest offset again.
        if self.is_state_lost && self.facts.from_latest {
            return false;
        }
        match self.truncations.len() {
            0 => true,
            // The checker's copy of the log may still have the records that were lost.
            1 => log.compaction().is_none() && !log.has_transactions(),
            _ => false,
        }
    }

    /// Describes what the current leader has yet to finish.
    pub(super) fn unfinished(
        &self,
        controller: &PartitionFacts,
        log: &PartitionTracker,
    ) -> Option<String> {
        // As in Kafka, a group does not notice that even its initial state is gone.
        if self.coordinator_epoch < self.state_lost_in {
            return None;
        }
        let PartitionFacts { leader, leader_epoch, .. } = controller;
        let end = log.replicas().get(leader).map(|replica| replica.facts.high_watermark);
        match (self.start_offsets.get(leader_epoch), end) {
            (Some(start), Some(end)) if *start >= end => None,
            (Some(start), Some(end)) => Some(format!(
                "offset {start} is neither accepted nor archived, and the high watermark is {end}"
            )),
            _ => Some(format!("leader {leader} has not loaded the state in epoch {leader_epoch}")),
        }
    }
}
