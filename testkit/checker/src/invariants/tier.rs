//! Invariants of tiered partitions (INV-R1 to INV-R4).
//!
//! A replica's tracked log starts at its log start offset, in whichever tier that is, so the other
//! invariants cover remote records too. These four compare a replica with its own log, and so also
//! hold after unclean elections.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use protocol::{LeaderEpoch, NodeId, Offset, TopicIdPartition};
use replication::producer_state::ActiveProducer;

use super::partition::{PartitionTracker, ReplicaTracker};
use super::{BatchEntry, Checker, LogChange, ReplicaFacts, TxnPart, Violation, violation};

/// A topic's configuration in one node's metadata. A negative limit does not apply.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// `remote.storage.enable`.
    pub is_tiered: bool,
    /// `retention.ms`.
    pub ms: i64,
    /// `retention.bytes`.
    pub bytes: i64,
}

/// What a cluster with tiered storage adds to a replica's snapshot.
#[derive(Clone, Debug, Default)]
pub struct TierFacts {
    /// The first offset of the local log.
    pub local_log_start: Offset,
    /// The tier was read from this offset up to the local log start.
    pub read_from: Offset,
    /// The batches that the tier served.
    pub served: Vec<BatchEntry>,
    /// The tier reported that a leader has deleted the records below this offset.
    pub deleted_below: Offset,
    /// The topic has been deleted, so the tier need not have any of its records.
    pub is_topic_deleted: bool,
    /// The replica is yet to read back the epochs and producer state that a fault has destroyed.
    pub has_lost_prefix: bool,
    /// Why the read ended early.
    pub error: Option<String>,
    /// The sizes of the last batches in [`LogChange::appended`].
    pub appended_bytes: Vec<usize>,
    /// The replica's producer state, if the tier was read.
    pub producers: Option<Vec<ActiveProducer>>,
    /// Producers whose last record is not newer than this Unix time may have expired.
    pub producers_expire_ms: i64,
    /// The highest wall clock reading on any node, as Unix time in milliseconds.
    pub wall_clock_ms: i64,
    /// The most that any node's wall clock has been behind the producers'.
    pub clock_lag_ms: i64,
}

/// The checker's inputs from a cluster with tiered storage.
pub trait TierChecks {
    /// Like [`Checker::on_replica`], and checks INV-R1 to INV-R4.
    fn on_tiered_replica(
        &mut self,
        node: NodeId,
        partition: &TopicIdPartition,
        snapshot: (ReplicaFacts, LogChange),
        tier: TierFacts,
    );

    /// Records the configuration that a node has read.
    fn on_retention(&mut self, node: NodeId, partition: &TopicIdPartition, retention: Retention);

    /// Records that a broker has received DeleteRecords. -1 stands for the high watermark, and an offset
    /// above it allows nothing.
    fn on_delete_records(&mut self, partition: &TopicIdPartition, offset: Offset);

    /// Allows the deletions that the leaders of the known epochs have made in a `lost` run. They can
    /// cover records that are not committed yet, but none of a later epoch.
    fn on_lost_run(&mut self, partition: &TopicIdPartition, lost: &Self);

    /// The offset below which a tiered partition's records were deleted as INV-R3 allows.
    fn deleted_below(&self, partition: &TopicIdPartition) -> Offset;

    /// Offsets and values of the committed log, without transaction markers.
    fn committed_values(&self, partition: &TopicIdPartition) -> Vec<(Offset, bytes::Bytes)>;
}

impl TierChecks for Checker {
    fn on_tiered_replica(
        &mut self,
        node: NodeId,
        partition: &TopicIdPartition,
        (facts, mut change): (ReplicaFacts, LogChange),
        tier: TierFacts,
    ) {
        let log = self.partitions.entry(partition.clone()).or_default();
        let is_emptied = change.cut_to == Some(Offset::ZERO);
        let known = log.replicas().get(&node).filter(|_| !change.reopened && !is_emptied);
        let start_before = known.map(ReplicaTracker::start);
        let mut found = Vec::new();
        if let Some(error) = &tier.error {
            let (from, to) = (facts.log_start, tier.local_log_start);
            let what = format!("broker {node} cannot read {from} to {to} from the tier: {error}");
            found.push(violation("R1", what));
        }
        // Without its producer state, a replica has no last stable offset to compare, and exposes nothing.
        change.is_last_word |=
            lacks_prefix(&facts, tier.local_log_start) && facts.last_stable == facts.log_start;
        log.on_replica(node, facts, change, self.model, &mut found);
        log.skip_deleted(node, tier.deleted_below.min(tier.local_log_start));
        let mut tracker = std::mem::take(&mut log.tier);
        let replica = &log.replicas()[&node];
        tracker.on_append(&replica.batches, &tier.appended_bytes);
        if tracker.was_tiered && tier.error.is_none() {
            check_served(node, replica, &tier, &mut found);
            let id = if is_emptied { "R4" } else { "R2" };
            if !tier.has_lost_prefix {
                check_epochs(node, replica, &tier.served, id, &mut found);
                check_producers(node, replica, &tier, &mut found);
            }
        }
        tracker.check_start(node, start_before, log, &tier, &mut found);
        log.tier = tracker;
        self.check_partition(partition, found);
    }

    fn on_retention(&mut self, node: NodeId, partition: &TopicIdPartition, retention: Retention) {
        let log = self.partitions.entry(partition.clone()).or_default();
        let tracker = &mut log.tier;
        let lowest =
            |known: Option<i64>, new| known.into_iter().chain((new >= 0).then_some(new)).min();
        tracker.retention_ms = lowest(tracker.retention_ms, retention.ms);
        tracker.retention_bytes = lowest(tracker.retention_bytes, retention.bytes);
        tracker.was_tiered |= retention.is_tiered;
        if retention.is_tiered {
            tracker.disabled_on.remove(&node);
        } else if tracker.was_tiered {
            tracker.disabled_on.insert(node);
            tracker.disabled_below = tracker.highest_local_start;
        }
    }

    fn on_delete_records(&mut self, partition: &TopicIdPartition, offset: Offset) {
        let log = self.partitions.entry(partition.clone()).or_default();
        let high_watermark = log.true_high_watermark();
        let offset = if offset == Offset::NONE { high_watermark } else { offset };
        if offset <= high_watermark {
            log.tier.requested_below = log.tier.requested_below.max(offset);
        }
    }

    fn on_lost_run(&mut self, partition: &TopicIdPartition, lost: &Self) {
        let logs = self.partitions.get_mut(partition).zip(lost.partitions.get(partition));
        let Some((own, lost)) = logs else { return };
        for (epoch, start) in &mut own.tier.leader_starts {
            *start = *lost.tier.leader_starts.get(epoch).unwrap_or(start);
        }
    }

    fn deleted_below(&self, partition: &TopicIdPartition) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, |log| log.tier.deleted_below())
    }

    fn committed_values(&self, partition: &TopicIdPartition) -> Vec<(Offset, bytes::Bytes)> {
        let batches = self.partitions.get(partition).into_iter().flat_map(|log| log.committed());
        let data = batches.filter(|batch| !matches!(batch.part, TxnPart::Marker { .. }));
        data.flat_map(|batch| &batch.records).map(super::RecordEntry::value).collect()
    }
}

/// What allows a partition's records to be deleted (INV-R3).
#[derive(Debug, Default)]
pub(super) struct TierTracker {
    was_tiered: bool,
    /// The lowest limits so far, since a deletion can take effect after they were raised again.
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
    /// The highest offset in a DeleteRecords request.
    requested_below: Offset,
    /// The nodes in whose metadata tiering is turned off, and the highest local log start then.
    disabled_on: BTreeSet<NodeId>,
    disabled_below: Offset,
    highest_local_start: Offset,
    /// The bytes from offset 0 to the end of each batch, by its base offset and epoch.
    positions: BTreeMap<(Offset, LeaderEpoch), i64>,
    highest_position: i64,
    /// The highest offset at which a replica's records have started.
    highest_start: Offset,
    /// That offset on the leader of each epoch.
    leader_starts: BTreeMap<LeaderEpoch, Offset>,
}

impl TierTracker {
    /// The offset below which records may be missing. Zero unless the partition has been tiered.
    pub(super) fn deleted_below(&self) -> Offset {
        if self.was_tiered { self.highest_start } else { Offset::ZERO }
    }

    fn position(&self, batch: &BatchEntry) -> Option<i64> {
        self.positions.get(&(batch.base, batch.epoch)).copied()
    }

    /// Records the `sizes` of the last batches in `log`.
    fn on_append(&mut self, log: &[BatchEntry], sizes: &[usize]) {
        for (at, size) in (log.len() - sizes.len()..).zip(sizes) {
            let previous = log[..at].last().and_then(|batch| self.position(batch));
            let end = previous.unwrap_or(self.highest_position) + *size as i64;
            let end = *self.positions.entry((log[at].base, log[at].epoch)).or_insert(end);
            self.highest_position = self.highest_position.max(end);
        }
    }

    /// A replica's start passes only records that may be deleted (INV-R3).
    fn check_start(
        &mut self,
        node: NodeId,
        before: Option<Offset>,
        log: &PartitionTracker,
        tier: &TierFacts,
        found: &mut Vec<Violation>,
    ) {
        let replica = &log.replicas()[&node];
        if tier.local_log_start > replica.facts.log_start {
            self.highest_local_start = self.highest_local_start.max(tier.local_log_start);
        }
        if !self.disabled_on.is_empty() {
            self.disabled_below = self.highest_local_start;
        }
        // A log that was opened or emptied has no batches below its start.
        let (batches, from) = match before {
            Some(before) => (&replica.batches[..], before),
            None => (log.committed(), self.highest_start),
        };
        let start = replica.start();
        self.highest_start = self.highest_start.max(start);
        if self.was_tiered && !tier.is_topic_deleted && !replica.facts.compacts && start > from {
            found.extend(self.first_retained(node, batches, from..start, tier));
        }
        if replica.facts.is_leader {
            self.leader_starts.insert(replica.facts.leader_epoch, start);
        }
    }

    /// Reports the first batch in the range that nothing allows to be deleted.
    fn first_retained(
        &self,
        node: NodeId,
        batches: &[BatchEntry],
        Range { start: from, end: start }: Range<Offset>,
        tier: &TierFacts,
    ) -> Option<Violation> {
        let allowed = self.requested_below.max(self.disabled_below);
        let later = batches.iter().enumerate().skip_while(|(_, batch)| batch.next <= from);
        for (at, batch) in later.take_while(|(_, batch)| batch.base < start) {
            // A later leader's deletion also covers the records that its history has abandoned.
            let later_starts = self.leader_starts.range(batch.epoch..).map(|(_, start)| *start);
            let newest_ms =
                newest_ms(batch).or_else(|| Some(neighbors_ms(batches, at)? - tier.clock_lag_ms));
            let age_ms = tier.wall_clock_ms.saturating_sub(newest_ms.unwrap_or(i64::MIN));
            let later_bytes = self.position(batch).map_or(0, |end| self.highest_position - end);
            if batch.next.min(start) > later_starts.fold(allowed, Offset::max)
                && self.retention_ms.is_none_or(|limit| age_ms <= limit)
                && self.retention_bytes.is_none_or(|limit| later_bytes < limit)
            {
                let what = format!(
                    "broker {node} starts at offset {start}, but the batch at {} is {age_ms} ms old \
                     and {later_bytes} bytes follow it, with retention.ms={} and retention.bytes={}",
                    batch.base,
                    self.retention_ms.unwrap_or(-1),
                    self.retention_bytes.unwrap_or(-1)
                );
                return Some(violation("R3", what));
            }
        }
        None
    }
}

/// Whether a replica has remote records, but none of their epochs (R07).
pub fn lacks_prefix(facts: &ReplicaFacts, local_start: Offset) -> bool {
    facts.log_start < local_start && facts.epochs.iter().all(|(_, start)| *start >= local_start)
}

fn newest_ms(batch: &BatchEntry) -> Option<i64> {
    batch.records.iter().map(|record| record.timestamp_ms).max().filter(|newest| *newest >= 0)
}

/// The earliest time from which a batch without timestamps can age. Its segment either has the
/// timestamp of a neighbor, or was written after the preceding one.
fn neighbors_ms(batches: &[BatchEntry], at: usize) -> Option<i64> {
    let is_data = |batch: &&BatchEntry| !matches!(batch.part, TxnPart::Marker { .. });
    let before = batches[..at].iter().rev().filter(is_data).find_map(newest_ms)?;
    Some(batches[at..].iter().find_map(newest_ms).map_or(before, |after| after.min(before)))
}

/// The tier serves exactly the batches that the replica has had (INV-R2).
fn check_served(
    node: NodeId,
    replica: &ReplicaTracker,
    tier: &TierFacts,
    found: &mut Vec<Violation>,
) {
    let range = tier.read_from.max(replica.start())..tier.local_log_start;
    let is_within = |batch: &&BatchEntry| batch.next > range.start && batch.base < range.end;
    if range.is_empty() {
        return;
    }
    let mut served = tier.served.iter().filter(is_within);
    for own in replica.batches.iter().filter(is_within) {
        let what = match served.next() {
            Some(batch) if batch == own => continue,
            Some(batch) => format!("another at {} in epoch {}", batch.base, batch.epoch),
            None => "none".to_owned(),
        };
        let (base, epoch) = (own.base, own.epoch);
        let what = format!(
            "broker {node} had a batch at {base} in epoch {epoch}, but the tier serves {what}"
        );
        return found.push(violation("R2", what));
    }
}

/// The epoch cache gives every remote batch its epoch (INV-R2, INV-R4).
fn check_epochs(
    node: NodeId,
    replica: &ReplicaTracker,
    served: &[BatchEntry],
    id: &'static str,
    found: &mut Vec<Violation>,
) {
    let epochs = &replica.facts.epochs;
    let is_wrong = |batch: &&BatchEntry| {
        let entry = epochs.iter().rfind(|(_, start)| *start < batch.next);
        batch.next > replica.start() && entry.is_none_or(|(epoch, _)| *epoch != batch.epoch)
    };
    if let Some(BatchEntry { base, epoch, .. }) = served.iter().find(is_wrong) {
        let what = format!(
            "broker {node} serves offset {base} in epoch {epoch}, but has epochs {epochs:?}"
        );
        found.push(violation(id, what));
    }
}

/// The producer state has each producer's last batch, even if only the tier has it (INV-R4).
fn check_producers(
    node: NodeId,
    replica: &ReplicaTracker,
    tier: &TierFacts,
    found: &mut Vec<Violation>,
) {
    let Some(producers) = &tier.producers else { return };
    let mut checked = BTreeSet::new();
    for batch in replica.batches.iter().rev().take_while(|batch| batch.next > replica.start()) {
        let (id, epoch) = batch.producer;
        let may_expire = batch.records.iter().all(|it| it.timestamp_ms <= tier.producers_expire_ms);
        if id.get() < 0 || !checked.insert(id) || may_expire {
            continue;
        }
        let sequence = i64::from(batch.base_sequence) + batch.next.get() - batch.base.get() - 1;
        let state = producers.iter().find(|state| state.producer_id == id);
        let is_right = state.is_some_and(|state| {
            let is_open = state.current_transaction_start_offset >= Offset::ZERO;
            state.producer_epoch == epoch
                && is_open == (batch.part == TxnPart::Records)
                && (batch.base_sequence < 0
                    || i64::from(state.last_sequence) == sequence % (1 << 31))
        });
        if !is_right {
            let what = format!(
                "broker {node} has a batch of producer {id} epoch {epoch} at {}, but its state is \
                 {state:?}",
                batch.base
            );
            found.push(violation("R4", what));
        }
    }
}
