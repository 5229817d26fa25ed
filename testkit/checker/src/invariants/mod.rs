//! Invariants checked after every simulation step, from replica state, cluster metadata, client
//! results and the trace. `docs/reference/replication-rules.md` defines them in full.
//!
//! | id | invariant | module |
//! |---|---|---|
//! | INV-I1 | logs match below their high watermarks | `partition`, `logs` |
//! | INV-I2 | the leader has every committed record | `partition` |
//! | INV-I3 | running ISR members and eligible leader replicas (ELR) have every committed record | `partition` |
//! | INV-I4 | a leader's maximal ISR covers the controller's ISR, and its ELR if the minimum ISR is met | `partition` |
//! | INV-I5 | the ISR agrees on committed records | `partition` |
//! | INV-I6 | reads are repeatable | `partition` |
//! | INV-I7 | no read passes the high watermark; log start <= last stable <= high watermark <= log end | `clients`, `partition` |
//! | INV-I8 | a leader's high watermark and latest offsets are monotonic; no high watermark passes its log end | `clients`, `partition` |
//! | INV-I9 | the epoch cache increases in epoch and offset, and contains the leader's epoch | `partition` |
//! | INV-I10 | epochs never decrease; one leader per epoch | `cluster` |
//! | INV-I11 | no fenced or stopping broker is in an ISR; the ELR is disjoint from it, and empty if the minimum ISR is met | `cluster` |
//! | INV-I12 | a follower has one fetcher, a leader none | `partition` |
//! | INV-I13 | there is one committed metadata log ([`Checker::on_committed_metadata`]) | `cluster` |
//! | INV-I14 | producer sequences are contiguous in the committed log | `partition` |
//! | INV-I15 | clients observe one history | `clients` |
//! | INV-I16 | the high watermark does not advance below `min.insync.replicas` (H06) | `partition` |
//! | INV-I17 | a confirmed ISR immediately commits what all its members have (H04) | this module |
//! | INV-I18 | some assigned replica has every committed record that faults have spared | `partition` |
//! | INV-I19 | no later leader has a record whose deletion was confirmed | `partition` |
//! | INV-G1 | a partition has one owner per group generation | `groups` |
//! | INV-G2 | member epochs, and generations with an assignment, are monotonic | `groups` |
//! | INV-G3 | acknowledged offset commits are durable | `groups` |
//! | INV-G4 | partition ownership does not overlap | `groups` |
//! | INV-K1 | compaction removes only expired tombstones and records superseded by committed ones | `compaction` |
//! | INV-K2 | compaction changes nothing at or above the high watermark | `compaction` |
//! | INV-K3 | retained records keep their contents and offsets | `compaction` |
//! | INV-K4 | the whole ISR has the latest committed record of each key | `compaction` |
//! | INV-K5 | every replica that may lead gives a `read_committed` reader the same table | `compaction` |
//! | INV-L1 | after faults heal, leaders are elected, ISRs recover, requests complete and all records are read | the simulator |
//! | INV-R1 | every record from the log start offset on is readable from one tier or the other | `tier` |
//! | INV-R2 | the tier serves a replica its own history | `tier` |
//! | INV-R3 | a tiered log's start passes only records that retention or an operator allows to be deleted | `tier` |
//! | INV-R4 | a follower that starts from the tier has its epochs and producer state | `tier` |
//! | INV-S1 | within a leader epoch, one share group member holds a record at a time | `share` |
//! | INV-S2 | a record whose acceptance was confirmed is not delivered again, in leader epoch order | `share` |
//! | INV-S3 | every committed record is accepted, or archived for a reason | `share` |
//! | INV-S4 | a share partition's start offset is monotonic | `share` |
//! | INV-S5 | share groups get only committed records, and under `read_committed` none that is aborted | `share` |
//! | INV-S6 | a deposed leader confirms no acknowledgement after its successor has read the state | `share` |
//! | INV-X1 | `read_committed` returns all records of committed transactions and none of other transactions | `transactions` |
//! | INV-X2 | a transaction has one outcome, consistent with its producer's request and response | `transactions` |
//! | INV-X3 | the last stable offset is the start of the first transaction without a committed marker, capped at the high watermark | `transactions` |
//! | INV-X4 | a leader's last stable offset is monotonic | `transactions` |
//!
//! A compacted log satisfies INV-I1, INV-I2, INV-I3 and INV-I5 if it lacks only records that INV-K1
//! allows it to remove. Replicas may compact at different times.
//!
//! Unclean elections deliberately give up committed records. A [`FaultModel`] that allows them
//! disables the checks that depend on those records: INV-I1 (below the high watermark), INV-I2,
//! INV-I3, INV-I5, INV-I6, INV-I8 (latest offsets), INV-I14, INV-I15 (durability and producer
//! offset order), INV-I18, INV-K1, INV-K4, INV-K5, INV-X1 and INV-X2. The share group invariants
//! ignore the model, and follow each election instead ([`ShareEvent`]).

mod clients;
mod cluster;
mod compaction;
pub(crate) mod definitions;
mod groups;
mod logs;
mod partition;
mod share;
#[cfg(test)]
mod tests;
pub(crate) mod tier;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use protocol::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, ProducerEpoch, ProducerId,
    TopicIdPartition,
};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::invariants::*;
use clients::ClientTracker;
pub use clients::{ReadCheck, SendOutcome, SendRecord};
use cluster::ClusterTracker;
pub use cluster::{BrokerFacts, ClusterFacts, PartitionFacts};
pub use groups::GroupEvent;
use groups::GroupTracker;
use partition::PartitionTracker;
use share::ShareTracker;
pub use share::{AcknowledgeType, ShareCoverage, ShareEvent, ShareGroupFacts};
use tier::TierChecks;
use transactions::TransactionTracker;
pub use transactions::{TransactionEvent, TxnName, TxnPart};

/// The faults that a run may inject, which determine the invariants that apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FaultModel {
    /// Whether unclean elections may occur, by `unclean.leader.election.enable` or on request.
    pub unclean_elections: bool,
    /// Whether crashes may lose unsynced data. The invariants assume one such crash at a time,
    /// while every partition has another ISR or ELR member with a complete log.
    pub lossy_crashes: bool,
}

/// An invariant violation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The invariant id, such as `"I1"`. `Display` adds the `INV-` prefix.
    pub invariant: &'static str,
    /// Human-readable description.
    pub what: String,
}

fn violation(invariant: &'static str, what: String) -> Violation {
    Violation { invariant, what: crate::plain::plain(&what) }
}

impl std::error::Error for Violation {}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Callers may use a plain word as the id of a failure that is not a numbered invariant.
        let is_numbered = self.invariant.ends_with(|c: char| c.is_ascii_digit());
        let prefix = if is_numbered { "INV-" } else { "" };
        write!(f, "{prefix}{}: {}", self.invariant, self.what)
    }
}

/// A record batch stored in a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BatchEntry {
    /// Offset of its first record.
    pub base: Offset,
    /// Offset after its last record.
    pub next: Offset,
    /// The leader epoch it was written in.
    pub epoch: LeaderEpoch,
    /// The checksum of everything but base offset and epoch.
    pub crc: u32,
    /// Producer id and epoch; [`ProducerId::NONE`] for a non-idempotent producer.
    pub producer: (ProducerId, ProducerEpoch),
    /// Sequence number of its first record.
    pub base_sequence: i32,
    /// Unix time in milliseconds at which its tombstones expire, once set by the log cleaner.
    pub delete_horizon: Option<i64>,
    /// Its role in a transaction.
    pub part: TxnPart,
    /// Its records.
    pub records: Vec<RecordEntry>,
}

/// A record stored in a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordEntry {
    /// Its offset.
    pub offset: Offset,
    /// Unix time in milliseconds.
    pub timestamp_ms: i64,
    /// The key; `None` in a control batch.
    pub key: Option<Bytes>,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
}

impl RecordEntry {
    /// Returns the offset and value. A tombstone's value is empty.
    pub fn value(&self) -> (Offset, Bytes) {
        (self.offset, self.value.clone().unwrap_or_default())
    }
}

/// A snapshot of a replica's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaFacts {
    /// Whether the replica considers itself the leader.
    pub is_leader: bool,
    /// The leader according to this replica.
    pub leader: NodeId,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The current partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// Start offset of the current leader epoch. Leader only.
    pub epoch_start: Option<Offset>,
    /// The ISR confirmed by the controller. Leader only.
    pub effective_isr: BTreeSet<NodeId>,
    /// Every replica that may be in the controller's ISR. Leader only.
    pub maximal_isr: BTreeSet<NodeId>,
    /// Whether an AlterPartition request is in flight. Leader only.
    pub alter_in_flight: bool,
    /// `min.insync.replicas`, capped at the replication factor.
    pub min_isr: usize,
    /// The epoch cache.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The source broker of each fetcher assigned to this replica.
    pub sources: Vec<NodeId>,
    /// Whether its log is compacted.
    pub compacts: bool,
    /// The broker epoch of the running process; [`BrokerEpoch::NONE`] until it registers.
    pub broker_epoch: BrokerEpoch,
}

/// Changes to a replica's log since the previous snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogChange {
    /// The log was reopened, which invalidates its tracked state.
    pub reopened: bool,
    /// The offset to which the log was truncated.
    pub cut_to: Option<Offset>,
    /// The log was compacted, or may have been before it was opened. `appended` holds the whole
    /// log.
    pub cleaned: bool,
    /// The appended batches.
    pub appended: Vec<BatchEntry>,
    /// The highest wall clock reading on the node, as Unix time in milliseconds.
    pub wall_clock_ms: i64,
    /// The replica has stopped and this snapshot comes from its trace, which lacks the last stable
    /// offset.
    pub is_last_word: bool,
}

/// Tracks one run and collects invariant violations.
#[derive(Debug)]
pub struct Checker {
    model: FaultModel,
    /// Whether `model` allows a loss only because faults may have destroyed a record's last copy.
    requires_survivors: bool,
    partitions: BTreeMap<TopicIdPartition, PartitionTracker>,
    cluster: ClusterTracker,
    clients: ClientTracker,
    groups: BTreeMap<String, GroupTracker>,
    shares: BTreeMap<String, BTreeMap<TopicIdPartition, ShareTracker>>,
    transactions: TransactionTracker,
    violations: Vec<Violation>,
}

impl Checker {
    /// Creates a checker for a run under the given fault model.
    pub fn new(model: FaultModel) -> Self {
        Self {
            model,
            requires_survivors: false,
            partitions: BTreeMap::new(),
            cluster: ClusterTracker::default(),
            clients: ClientTracker::default(),
            groups: BTreeMap::new(),
            shares: BTreeMap::new(),
            transactions: TransactionTracker::default(),
            violations: Vec::new(),
        }
    }

    /// Extends the fault model to unclean elections for the rest of the run.
    pub fn allow_unclean_elections(&mut self) {
        self.model.unclean_elections = true;
        self.requires_survivors = false;
        self.partitions.values_mut().for_each(|tracker| tracker.are_logs_checked = false);
    }

    /// Allows faults to destroy the last copy of a committed record, for the rest of the run. That disables
    /// the same checks as unclean elections do, but a leader must still have what has survived (INV-I2).
    pub fn allow_destroyed_records(&mut self) {
        let requires_survivors = self.requires_survivors || !self.model.unclean_elections;
        self.allow_unclean_elections();
        self.requires_survivors = requires_survivors;
    }

    /// Whether the only loss that is allowed is that of records whose last copy a fault has destroyed.
    pub fn requires_survivors(&self) -> bool {
        self.requires_survivors
    }

    /// The faults that the checks allow for so far.
    pub fn model(&self) -> FaultModel {
        self.model
    }

    /// Records that a fault removed the tail of one replica's batch at `base`. Other replicas have
    /// the longer batch, with the same offset and epoch, until they truncate it.
    pub fn on_shortened_batch(&mut self, partition: &TopicIdPartition, base: Offset) {
        let tracker = self.partitions.entry(partition.clone()).or_default();
        tracker.shortened.push(base);
        tracker.are_logs_checked = false;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// Checks a replica's state after a step (INV-I1 to INV-I5, INV-I7 to INV-I9, INV-I12,
    /// INV-I14).
    pub fn on_replica(
        &mut self,
        node: NodeId,
        partition: &TopicIdPartition,
        facts: ReplicaFacts,
        change: LogChange,
    ) {
        let tracker = self.partitions.entry(partition.clone()).or_default();
        let mut found = Vec::new();
        tracker.on_replica(node, facts, change, self.model, &mut found);
        self.check_partition(partition, found);
    }

    /// Checks a partition whose replica has changed, and reports `found` first.
    fn check_partition(&mut self, partition: &TopicIdPartition, mut found: Vec<Violation>) {
        let tracker = self.partitions.entry(partition.clone()).or_default();
        let controller = self.cluster.partition(partition);
        let brokers = self.cluster.brokers();
        if self.requires_survivors
            && let Some(controller) = controller
        {
            tracker.check_survivors(controller, &mut found);
        }
        tracker.check(self.model, controller, brokers, &mut found);
        for decided in tracker.take_decided() {
            if !self.model.unclean_elections {
                self.transactions.on_decided(&decided, &mut found);
            }
        }
        self.add(&partition.topic_partition, found);
    }

    /// Checks an event from a transactional producer (INV-X2).
    pub fn on_transaction(&mut self, name: TxnName, event: impl Into<TransactionEvent>) {
        let mut found = Vec::new();
        self.transactions.on_event(name, event.into(), &mut found);
        if !self.model.unclean_elections {
            self.add("transactions", found);
        }
    }

    /// Returns the records of a partition that are visible under `read_committed`.
    ///
    /// # Errors
    /// Fails if a transaction is still open.
    pub fn committed_records(
        &self,
        partition: &TopicIdPartition,
    ) -> Result<Vec<(Offset, Bytes)>, Violation> {
        self.partitions.get(partition).map_or(Ok(Vec::new()), PartitionTracker::committed_records)
    }

    /// Checks an event from a group member (INV-G1 to INV-G4).
    pub fn on_group(&mut self, group: &str, event: GroupEvent) {
        let mut found = Vec::new();
        self.groups.entry(group.to_owned()).or_default().on_event(event, &mut found);
        self.add(group, found);
    }

    /// Returns the group's highest acknowledged offset commit for a partition, or -1.
    pub fn committed(&self, group: &str, partition: i32) -> i64 {
        self.groups.get(group).map_or(-1, |tracker| tracker.committed(partition))
    }

    /// Records that a replica's process stopped. Its log may be reopened later.
    pub fn on_replica_down(&mut self, node: NodeId, partition: &TopicIdPartition) {
        if let Some(tracker) = self.partitions.get_mut(partition) {
            tracker.on_down(node);
        }
    }

    /// Checks committed metadata (INV-I10, INV-I11) and rechecks the affected partitions.
    pub fn on_cluster(&mut self, facts: ClusterFacts) {
        let mut found = Vec::new();
        let changed = self.cluster.on_cluster(facts, &mut found);
        self.add("cluster", found);
        self.recheck(changed);
    }

    /// Like [`Checker::on_cluster`], for metadata in which only these partitions are new or changed.
    pub fn on_partitions(&mut self, partitions: BTreeMap<TopicIdPartition, PartitionFacts>) {
        let mut found = Vec::new();
        let changed = self.cluster.on_partitions(partitions, &mut found);
        self.add("cluster", found);
        self.recheck(changed);
    }

    /// The committed metadata as last reported.
    pub fn cluster_facts(&self) -> &ClusterFacts {
        self.cluster.facts()
    }

    /// Checks partitions against their new metadata.
    fn recheck(&mut self, changed: Vec<TopicIdPartition>) {
        for partition in changed {
            let Some(tracker) = self.partitions.get_mut(&partition) else {
                continue;
            };
            let mut found = Vec::new();
            tracker.check(
                self.model,
                self.cluster.partition(&partition),
                self.cluster.brokers(),
                &mut found,
            );
            // A wrong value can be overwritten before the next comparison of the full logs.
            if let Some(controller) = self.cluster.partition(&partition)
                && !self.model.unclean_elections
            {
                tracker.check_tables(controller, self.cluster.brokers(), &mut found);
            }
            self.add(&partition.topic_partition, found);
        }
    }

    /// Checks a metadata batch applied by a controller (INV-I13). `content` is its hash.
    pub fn on_committed_metadata(&mut self, node: NodeId, offset: Offset, content: u64) {
        let mut found = Vec::new();
        self.cluster.on_committed_metadata(node, offset, content, &mut found);
        self.add("metadata", found);
    }

    /// Checks that an acks=all write acknowledged at `base` is committed (INV-I2).
    pub fn on_acked(&mut self, partition: &TopicIdPartition, base: Offset, values: &[Bytes]) {
        let tracker = self.partitions.entry(partition.clone()).or_default();
        let mut found = Vec::new();
        tracker.on_acked(self.model, base, values, &mut found);
        self.add(&partition.topic_partition, found);
    }

    /// Records that `node` has confirmed a DeleteRecords, and checks the later leaders (INV-I19).
    pub fn on_deletion_confirmed(
        &mut self,
        node: NodeId,
        partition: &TopicIdPartition,
        below: Offset,
    ) {
        let tracker = self.partitions.entry(partition.clone()).or_default();
        let mut found = Vec::new();
        tracker.on_deletion_confirmed(node, below, &mut found);
        self.add(&partition.topic_partition, found);
    }

    /// Reports an acknowledged batch whose records cannot be read, which the leader should have
    /// rejected (INV-I2).
    pub fn on_unreadable_acked(&mut self, partition: &TopicIdPartition, base: Offset, cause: &str) {
        let what = format!("an unreadable batch was acknowledged with acks=all at {base}: {cause}");
        self.add(&partition.topic_partition, vec![violation("I2", what)]);
    }

    /// Checks a fetch response received by a consumer (INV-I6, INV-I7, INV-I15).
    pub fn on_read(&mut self, partition: &TopicIdPartition, read: &ReadCheck<'_>) {
        let mut found = Vec::new();
        clients::check_visibility(read, &mut found);
        if !self.model.unclean_elections {
            let tracker = self.partitions.entry(partition.clone()).or_default();
            tracker.on_read(read, &mut found);
        }
        self.clients.on_read(partition, read, &mut found);
        self.add(&partition.topic_partition, found);
    }

    /// Checks a latest offset returned by the leader of `epoch` (INV-I8, KIP-207).
    pub fn on_latest_offset(
        &mut self,
        client: u32,
        partition: &TopicIdPartition,
        epoch: LeaderEpoch,
        offset: Offset,
    ) {
        let mut found = Vec::new();
        if !self.model.unclean_elections {
            self.clients.on_latest_offset(client, partition, epoch, offset, &mut found);
        }
        self.add(&partition.topic_partition, found);
    }

    /// Reports `OFFSET_OUT_OF_RANGE` for a position that a consumer reached by reading. In a log
    /// without deletion, this means that a record was lost (INV-I6; see rule H02). So it does in a
    /// tiered log, unless INV-R3 has allowed the deletion.
    pub fn on_out_of_range(&mut self, partition: &TopicIdPartition, offset: Offset) {
        if !self.model.unclean_elections && offset >= self.deleted_below(partition) {
            let what = format!("a consumer at offset {offset} received OFFSET_OUT_OF_RANGE");
            let found = vec![Violation { invariant: "I6", what }];
            self.add(&partition.topic_partition, found);
        }
    }

    /// Checks that the high watermark reached `attainable` when the ISR was confirmed (INV-I17).
    pub fn on_isr_confirmed(
        &mut self,
        node: NodeId,
        partition: &TopicIdPartition,
        high_watermark: Offset,
        attainable: Offset,
    ) {
        if high_watermark < attainable {
            let what = format!(
                "the confirmed ISR of leader {node} has replicated up to {attainable}, but the \
                 high watermark is {high_watermark}"
            );
            let found = vec![Violation { invariant: "I17", what }];
            self.add(&partition.topic_partition, found);
        }
    }

    /// Records and checks a completed send (INV-I15).
    pub fn on_send(&mut self, send: SendRecord) {
        let mut found = Vec::new();
        self.clients.on_send(self.model, send, &mut found);
        self.add("client", found);
    }

    /// Compares the full logs of running replicas pairwise (INV-I1), and checks that the latest
    /// record of each key survives (INV-K4, INV-K5).
    pub fn check_logs(&mut self) {
        self.partitions.values_mut().for_each(|tracker| tracker.are_logs_checked = false);
        self.check_changed_logs();
    }

    /// Like [`Checker::check_logs`], but skips the partitions whose replicas and metadata are the
    /// same as at their last comparison.
    pub fn check_changed_logs(&mut self) {
        let mut found = Vec::new();
        for (partition, tracker) in &mut self.partitions {
            if std::mem::replace(&mut tracker.are_logs_checked, true) {
                continue;
            }
            let mut here = Vec::new();
            logs::check_pairs(tracker, self.model, &mut here);
            if let Some(controller) = self.cluster.partition(partition)
                && !self.model.unclean_elections
            {
                tracker.check_latest_per_key(controller, self.cluster.brokers(), &mut here);
                tracker.check_tables(controller, self.cluster.brokers(), &mut here);
            }
            found.push((partition.topic_partition.clone(), here));
        }
        for (scope, found) in found {
            self.add(&scope, found);
        }
    }

    /// Checks a full read of the partition after all faults have healed (INV-I15). Each
    /// acknowledged record must appear once unless compaction superseded it or INV-R3 allowed its
    /// deletion, and no rejected record may appear.
    pub fn check_final_reading(
        &mut self,
        partition: &TopicIdPartition,
        records: &[(Offset, Bytes)],
    ) {
        let mut found = Vec::new();
        let replaced = |offset| self.is_removable(partition, offset);
        let start = self.deleted_below(partition);
        let records = &records[records.iter().take_while(|(offset, _)| *offset < start).count()..];
        self.clients.check_final(self.model, partition, (start, records), &replaced, &mut found);
        self.add(&partition.topic_partition, found);
    }

    /// Returns whether compaction may have removed the committed record at `offset`.
    pub fn is_removable(&self, partition: &TopicIdPartition, offset: Offset) -> bool {
        self.partitions.get(partition).is_some_and(|tracker| tracker.is_replaced(offset))
    }

    /// Returns the highest high watermark that any leader of the partition has reached.
    pub fn true_high_watermark(&self, partition: &TopicIdPartition) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, PartitionTracker::true_high_watermark)
    }

    /// The batches of a replica as last seen.
    pub fn batches(&self, node: NodeId, partition: &TopicIdPartition) -> &[BatchEntry] {
        self.partitions.get(partition).map_or(&[], |tracker| tracker.batches(node))
    }

    fn add(&mut self, scope: &(impl fmt::Display + ?Sized), found: Vec<Violation>) {
        for violation in found {
            let what = format!("{scope}: {}", violation.what);
            let violation = Violation { what, ..violation };
            // Report a persistent violation only once.
            if !self.violations.contains(&violation) {
                self.violations.push(violation);
            }
        }
    }
}
