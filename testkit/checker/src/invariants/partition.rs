//! Tracks a partition's committed log and checks each replica against it.
//!
//! The checker keeps its own append-only copy of the committed log, and extends it from a leader's
//! log whenever that leader's high watermark advances. A replica's `matched` is the offset up to
//! which it agrees with that copy. Most invariants compare `matched` with a high watermark.

mod candidates;
mod replica;

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId};

use super::clients::ReadCheck;
use super::compaction::Compaction;
use super::definitions::log_matching;
use super::tier::TierTracker;
use super::transactions::{Decided, LogTransactions, TxnOutcomes};
use super::{
    BatchEntry, BrokerFacts, FaultModel, LogChange, PartitionFacts, RecordEntry, ReplicaFacts,
    TxnPart, Violation, violation,
};

/// The last observed state of a replica.
#[derive(Clone, Debug)]
pub(super) struct ReplicaTracker {
    pub(super) facts: ReplicaFacts,
    pub(super) batches: Vec<BatchEntry>,
    /// The tier has lost the records below this offset to a leader's deletion.
    deleted_below: Offset,
    matched: Offset,
    /// The highest high watermark since the log was opened, lowered only by truncation.
    highest_watermark: Offset,
    /// Leader epoch and high watermark at the previous check, while leader.
    leader_watermark: Option<(LeaderEpoch, Offset)>,
    /// Leader epoch and last stable offset at the previous check, while leader.
    leader_stable: Option<(LeaderEpoch, Offset)>,
    /// Leader epoch and high watermark at the previous check, while under `min.insync.replicas`.
    under_min_isr: Option<(LeaderEpoch, Offset)>,
    transactions: LogTransactions,
}

/// Each producer's next sequence number, and the end of its last batch.
type Sequences = BTreeMap<(ProducerId, ProducerEpoch), (i64, Offset)>;

/// Checker state for one partition.
#[derive(Debug, Default)]
pub(super) struct PartitionTracker {
    committed: Vec<BatchEntry>,
    high_watermark: Offset,
    highest_log_start: Offset,
    /// The highest offset that DeleteRecords was confirmed for, by leader epoch.
    confirmed_deletions: BTreeMap<LeaderEpoch, Offset>,
    replicas: BTreeMap<NodeId, ReplicaTracker>,
    /// How far each closed log can match the committed one, and its last leader epoch.
    closed: BTreeMap<NodeId, (Offset, LeaderEpoch)>,
    /// Whether a log has been opened since the last check, and lacks committed records that it had.
    has_shortened_log: bool,
    /// The end of the committed records that are left, while some are on no replica.
    survived: Option<Offset>,
    /// Set once any replica reports that its log is compacted.
    compaction: Option<Compaction>,
    sequences: Sequences,
    /// Sequence violations to report at the next check.
    sequence_violations: Vec<Violation>,
    /// Transaction outcomes in the committed log.
    outcomes: TxnOutcomes,
    /// Transactions decided since the last `take_decided`.
    decided: Vec<Decided>,
    /// The base offsets of batches that a fault has shortened on one replica.
    pub(super) shortened: Vec<Offset>,
    /// Whether nothing has changed since the full logs were last compared.
    pub(super) are_logs_checked: bool,
    pub(super) tier: TierTracker,
}

impl PartitionTracker {
    pub(super) fn true_high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub(super) fn replicas(&self) -> &BTreeMap<NodeId, ReplicaTracker> {
        &self.replicas
    }

    /// A broker keeps its epoch when its log directory fails.
    pub(super) fn epoch_on(&self, node: NodeId) -> LeaderEpoch {
        let last = self.closed.get(&node).map_or(LeaderEpoch::NONE, |(_, epoch)| *epoch);
        self.replicas.get(&node).map_or(last, |replica| replica.facts.leader_epoch)
    }

    pub(super) fn batches(&self, node: NodeId) -> &[BatchEntry] {
        self.replicas.get(&node).map_or(&[], |replica| &replica.batches)
    }

    pub(super) fn compaction(&self) -> Option<&Compaction> {
        self.compaction.as_ref()
    }

    pub(super) fn committed(&self) -> &[BatchEntry] {
        &self.committed
    }

    /// The highest log start offset that any replica has had.
    pub(super) fn highest_log_start(&self) -> Offset {
        self.highest_log_start
    }

    pub(super) fn has_transactions(&self) -> bool {
        self.committed.iter().any(|batch| batch.part != TxnPart::None)
    }

    pub(super) fn is_marker(&self, offset: Offset) -> bool {
        batch_at(&self.committed, offset)
            .is_some_and(|it| matches!(it.part, TxnPart::Marker { .. }))
    }

    /// For a transactional record, whether it was committed, once that is decided.
    pub(super) fn outcome_at(&self, offset: Offset) -> Option<Option<bool>> {
        let batch = batch_at(&self.committed, offset).filter(|it| it.part == TxnPart::Records)?;
        Some(self.outcomes.of_batch(batch.base))
    }

    pub(super) fn on_down(&mut self, node: NodeId) {
        self.are_logs_checked = false;
        let Some(gone) = self.replicas.remove(&node) else { return };
        // The rest of a complete log may yet be committed.
        let is_complete = gone.matched >= self.high_watermark;
        let matched = if is_complete { gone.facts.log_end } else { gone.matched };
        self.closed.insert(node, (matched, gone.facts.leader_epoch));
        if let Some(compaction) = &mut self.compaction {
            compaction.on_down(node, gone.batches);
        }
    }

    pub(super) fn on_replica(
        &mut self,
        node: NodeId,
        facts: ReplicaFacts,
        change: LogChange,
        model: FaultModel,
        found: &mut Vec<Violation>,
    ) {
        // A running replica remembers what was committed, even if the checker reads its log again.
        let last_watermark = self.replicas.get(&node).map(|replica| replica.facts.high_watermark);
        if change.reopened {
            self.on_down(node);
        }
        if let Some(compaction) = &mut self.compaction {
            compaction.log_start = self.highest_log_start;
        }
        self.highest_log_start = self.highest_log_start.max(facts.log_start);
        if facts.compacts && self.compaction.is_none() {
            self.compaction = Some(Compaction::new(&self.committed));
        }
        let replica = self.replicas.entry(node).or_insert_with(|| ReplicaTracker {
            deleted_below: Offset::ZERO,
            matched: facts.log_start,
            highest_watermark: facts.high_watermark,
            facts: facts.clone(),
            batches: Vec::new(),
            leader_watermark: None,
            leader_stable: None,
            under_min_isr: None,
            transactions: LogTransactions::default(),
        });
        if let Some(end) = change.cut_to {
            replica.batches.retain(|batch| batch.next <= end);
            replica.transactions = LogTransactions::of(&replica.batches);
            replica.matched = replica.matched.min(end);
            replica.deleted_below = replica.deleted_below.min(end);
            replica.highest_watermark = replica.highest_watermark.min(end);
        }
        replica.highest_watermark = replica.highest_watermark.max(facts.high_watermark);
        if let Some(compaction) = &mut self.compaction {
            let mut here = Vec::new();
            let end = if change.reopened { facts.log_end } else { replica.highest_watermark };
            compaction.on_change(node, &replica.batches, (end, &change), &mut here);
            // INV-K2 and INV-K3 compare a log only with itself, so no election excuses them.
            let is_local = |it: &Violation| matches!(it.invariant, "K2" | "K3");
            found.extend(here.into_iter().filter(|it| !model.unclean_elections || is_local(it)));
        }
        if change.cleaned {
            replica.batches.clear();
            replica.transactions.clear_batches();
            replica.matched = facts.log_start;
        }
        change.appended.iter().for_each(|batch| replica.transactions.on_batch(batch));
        replica.batches.extend(change.appended);
        if let Some(last) = last_watermark.filter(|last| facts.high_watermark < *last) {
            replica.transactions.were_committed_below(last);
        }
        if facts.log_start > replica.matched {
            replica.matched = facts.log_start;
        }
        replica.facts = facts;
        if change.is_last_word {
            let (stable, _) = replica.transactions.last_stable(replica.facts.high_watermark);
            replica.facts.last_stable = stable.max(replica.facts.log_start);
        }
        replica.advance_matched(&self.committed, self.compaction.as_ref());
        if change.reopened
            && let Some((before, _)) = self.closed.get(&node)
        {
            self.has_shortened_log |= replica.matched < self.high_watermark.min(*before);
        }
    }

    /// Records that a replica's log start offset is behind a leader's deletion in the tier.
    pub(super) fn skip_deleted(&mut self, node: NodeId, below: Offset) {
        if let Some(replica) = self.replicas.get_mut(&node) {
            replica.deleted_below = replica.deleted_below.max(below);
            replica.matched = replica.matched.max(below);
            replica.advance_matched(&self.committed, self.compaction.as_ref());
        }
    }

    /// Returns whether compaction may have removed the committed record at `offset`.
    pub(super) fn is_replaced(&self, offset: Offset) -> bool {
        let record = self.committed_record(offset);
        let compaction = self.compaction.as_ref();
        record.is_some_and(|record| compaction.is_some_and(|known| known.may_lack(record)))
    }

    /// The `members` that are running, with the broker epoch that the controller has registered. Without
    /// the ELR, the last ISR member stays while fenced, and reports a lost log before it is unfenced (C09).
    pub(super) fn registered<'a>(
        &'a self,
        members: impl IntoIterator<Item = &'a NodeId>,
        controller: &'a PartitionFacts,
        brokers: &'a BTreeMap<NodeId, BrokerFacts>,
    ) -> impl Iterator<Item = (NodeId, &'a ReplicaTracker)> {
        members.into_iter().filter_map(|member| {
            let replica = self.replicas.get(member)?;
            let broker = brokers.get(member)?;
            let is_unreported = broker.fenced && controller.isr.contains(member);
            (broker.epoch == replica.facts.broker_epoch && !is_unreported)
                .then_some((*member, replica))
        })
    }

    /// Extends the committed log to the leader's high watermark.
    fn commit(&mut self, model: FaultModel, found: &mut Vec<Violation>) {
        for (node, replica) in &self.replicas {
            let facts = &replica.facts;
            if !facts.is_leader || facts.high_watermark <= self.high_watermark {
                continue;
            }
            if replica.matched < self.high_watermark {
                if !model.unclean_elections {
                    found.push(violation(
                        "I2",
                        format!(
                            "leader {node} in epoch {} commits up to {}, but matches the committed \
                             log only up to {} of {}",
                            facts.leader_epoch,
                            facts.high_watermark,
                            replica.matched,
                            self.high_watermark
                        ),
                    ));
                    continue;
                }
                let keep = replica.matched;
                self.committed.retain(|batch| batch.next <= keep);
                if let Some(compaction) = &mut self.compaction {
                    compaction.rewind(&self.committed);
                }
                self.outcomes = TxnOutcomes::default();
                for batch in &self.committed {
                    self.outcomes.on_committed(batch, &self.committed);
                }
            }
            let from = self.committed.last().map_or(Offset::ZERO, |last| last.next);
            let first = replica.batches.partition_point(|batch| batch.base < from);
            let added: Vec<BatchEntry> = replica.batches[first..]
                .iter()
                .take_while(|batch| batch.next <= facts.high_watermark)
                .cloned()
                .collect();
            for batch in &added {
                let start = self.tier.deleted_below();
                check_sequence(&mut self.sequences, batch, start, &mut self.sequence_violations);
            }
            if let Some(compaction) = &mut self.compaction {
                compaction.on_committed(&added);
            }
            let from = self.committed.len();
            self.committed.extend(added);
            for batch in &self.committed[from..] {
                self.decided.extend(self.outcomes.on_committed(batch, &self.committed));
            }
            self.high_watermark = facts.high_watermark;
        }
        for replica in self.replicas.values_mut() {
            replica.advance_matched(&self.committed, self.compaction.as_ref());
        }
    }

    pub(super) fn check(
        &mut self,
        model: FaultModel,
        controller: Option<&PartitionFacts>,
        brokers: &BTreeMap<NodeId, BrokerFacts>,
        found: &mut Vec<Violation>,
    ) {
        self.are_logs_checked = false;
        self.commit(model, found);
        if !model.unclean_elections {
            found.append(&mut self.sequence_violations);
        }
        self.sequence_violations.clear();
        for (node, replica) in &mut self.replicas {
            replica::check_order(*node, &replica.facts, found);
            replica::check_epochs(*node, &replica.facts, found);
            replica::check_sources(*node, &replica.facts, found);
            replica::check_leader_watermark(*node, replica, found);
            replica::check_min_isr(*node, replica, found);
            let lacks_batches = self.compaction.is_some() || replica.start() > Offset::ZERO;
            replica.leader_stable = replica.transactions.check_last_stable(
                *node,
                &replica.facts,
                replica.leader_stable,
                lacks_batches.then_some(&self.committed[..]),
                found,
            );
        }
        self.check_one_leader_per_epoch(found);
        self.check_deletions(found);
        if let Some(controller) = controller {
            self.check_maximal_isr(controller, found);
        }
        if model.unclean_elections {
            return;
        }
        self.check_matching(found);
        if let Some(controller) = controller {
            self.check_leader_complete(controller, found);
            self.check_members_complete(controller, brokers, found);
            self.check_retention(controller, found);
        }
    }

    /// Every replica matches the committed log below its high watermark (INV-I1).
    fn check_matching(&self, found: &mut Vec<Violation>) {
        for (node, replica) in &self.replicas {
            let facts = &replica.facts;
            if facts.high_watermark > self.high_watermark {
                found.push(violation(
                    "I1",
                    format!(
                        "broker {node} has high watermark {}, but no leader has exceeded {}",
                        facts.high_watermark, self.high_watermark
                    ),
                ));
            } else if !log_matching(facts, replica.matched) {
                found.push(violation(
                    "I1",
                    format!(
                        "broker {node} has high watermark {}, but diverges from the committed log \
                         at {}",
                        facts.high_watermark, replica.matched
                    ),
                ));
            }
        }
    }

    pub(super) fn on_deletion_confirmed(
        &mut self,
        node: NodeId,
        below: Offset,
        found: &mut Vec<Violation>,
    ) {
        let confirmed = self.confirmed_deletions.entry(self.epoch_on(node)).or_default();
        *confirmed = below.max(*confirmed);
        self.check_deletions(found);
    }

    /// A leader starts at or above every deletion that an earlier epoch has confirmed (INV-I19).
    fn check_deletions(&self, found: &mut Vec<Violation>) {
        for (node, ReplicaTracker { facts, .. }) in &self.replicas {
            let earlier = self.confirmed_deletions.range(..facts.leader_epoch);
            if facts.is_leader
                && let Some(below) = earlier.map(|(_, below)| *below).max()
                && facts.log_start < below
            {
                let what = format!(
                    "broker {node} leads epoch {} with log start offset {}, but the deletion of the \
                     records below {below} was confirmed",
                    facts.leader_epoch, facts.log_start
                );
                found.push(violation("I19", what));
            }
        }
    }

    /// No two replicas act as leader in the same epoch (INV-I10).
    fn check_one_leader_per_epoch(&self, found: &mut Vec<Violation>) {
        let leaders = self.replicas.iter().filter(|(_, replica)| replica.facts.is_leader);
        let leaders = leaders.map(|(node, replica)| (*node, replica.facts.leader_epoch));
        for (node, epoch) in leaders.clone() {
            if let Some((other, _)) = leaders.clone().rfind(|it| it.0 < node && it.1 == epoch) {
                found.push(violation(
                    "I10",
                    format!("brokers {other} and {node} both lead in epoch {epoch}"),
                ));
            }
        }
    }

    pub(super) fn on_acked(
        &mut self,
        model: FaultModel,
        base: Offset,
        values: &[Bytes],
        found: &mut Vec<Violation>,
    ) {
        if model.unclean_elections {
            return;
        }
        for (at, value) in values.iter().enumerate() {
            let offset = Offset(base.get() + at as i64);
            if self.committed_value(offset).as_ref() != Some(value) {
                found.push(violation(
                    "I2",
                    format!(
                        "{value:?} was acknowledged with acks=all at {offset}, but the committed \
                         log has {:?} there and ends at {}",
                        self.committed_value(offset),
                        self.high_watermark
                    ),
                ));
            }
        }
    }

    pub(super) fn on_read(&mut self, read: &ReadCheck<'_>, found: &mut Vec<Violation>) {
        for (offset, value) in read.records {
            let committed = self.committed_value(*offset);
            if committed.as_ref() != Some(value) {
                found.push(violation(
                    "I6",
                    format!(
                        "a consumer read {value:?} at {offset}, but {committed:?} is committed"
                    ),
                ));
            }
        }
        let (committed, compaction) = (&self.committed, &self.compaction);
        let may_lack = |offset| {
            let record = record_at(committed, offset);
            record.is_some_and(|record| compaction.as_ref().is_some_and(|it| it.may_lack(record)))
        };
        self.outcomes.check_read(committed, read, &may_lack, found);
    }

    /// Returns the transactions decided since the previous call.
    pub(super) fn take_decided(&mut self) -> Vec<Decided> {
        std::mem::take(&mut self.decided)
    }

    pub(super) fn committed_records(&self) -> Result<Vec<(Offset, Bytes)>, Violation> {
        self.outcomes.readable(&self.committed)
    }

    fn committed_value(&self, offset: Offset) -> Option<Bytes> {
        self.committed_record(offset).map(|record| record.value().1)
    }

    fn committed_record(&self, offset: Offset) -> Option<&RecordEntry> {
        record_at(&self.committed, offset)
    }
}

fn batch_at(batches: &[BatchEntry], offset: Offset) -> Option<&BatchEntry> {
    let at = batches.partition_point(|batch| batch.next <= offset);
    batches.get(at).filter(|batch| batch.base <= offset)
}

/// The record at an offset.
pub(super) fn record_at(batches: &[BatchEntry], offset: Offset) -> Option<&RecordEntry> {
    batch_at(batches, offset)?.records.iter().find(|record| record.offset == offset)
}

fn ids<'a>(nodes: impl Iterator<Item = &'a NodeId>) -> Vec<i32> {
    nodes.map(|node| node.get()).collect()
}

impl ReplicaTracker {
    /// The first offset that the replica can serve.
    pub(super) fn start(&self) -> Offset {
        self.facts.log_start.max(self.deleted_below)
    }

    /// Advances `matched` as far as the logs agree.
    fn advance_matched(&mut self, committed: &[BatchEntry], compaction: Option<&Compaction>) {
        if committed.last().is_none_or(|last| last.next <= self.matched) {
            return;
        }
        let mut at = committed.partition_point(|batch| batch.next <= self.matched);
        let mut own = self.batches.partition_point(|batch| batch.next <= self.matched);
        while let Some(expected) = committed.get(at) {
            let here = self.batches.get(own).filter(|batch| batch.base < expected.next);
            let agrees = match (here, compaction) {
                (Some(here), None) => here == expected,
                (Some(here), Some(compaction)) => compaction.is_compacted_form(here, expected),
                // The batch is missing below the log end, so compaction must account for it.
                (None, Some(compaction)) if self.facts.log_end >= expected.next => {
                    expected.records.iter().all(|record| compaction.may_lack(record))
                }
                (None, _) => false,
            };
            if !agrees {
                return;
            }
            self.matched = expected.next;
            at += 1;
            own += usize::from(here.is_some());
        }
    }
}

/// Each batch continues its producer's sequence (INV-I14). A replica that started at `deleted_below`
/// cannot know a producer whose batches are all below it.
fn check_sequence(
    sequences: &mut Sequences,
    batch: &BatchEntry,
    deleted_below: Offset,
    found: &mut Vec<Violation>,
) {
    // Markers, and batches that coordinators write for producers, have no sequence.
    if batch.producer.0 == ProducerId::NONE || batch.base_sequence < 0 {
        return;
    }
    let (expected, end) = sequences.get(&batch.producer).copied().unwrap_or((0, batch.next));
    let first = i64::from(batch.base_sequence);
    if first != expected && end > deleted_below {
        found.push(violation(
            "I14",
            format!(
                "producer {} epoch {} continues with {first} at {}, expected {expected}",
                batch.producer.0, batch.producer.1, batch.base
            ),
        ));
    }
    sequences.insert(batch.producer, (first + batch.next.get() - batch.base.get(), batch.next));
}
