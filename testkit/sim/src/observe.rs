//! Feeds the invariant checker after every step with each replica's offsets and log changes.
//! Appended batches are read back from the log itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use broker::core::partition::{Partition, Replica};
use bytes::Bytes;
use controller::config::ConfigLayers;
use controller::records::{MetadataRecord, encode_batch};
use controller::{ClusterImage, ConfigResource, LeaderRecoveryState};
use protocol::records::{Batches, EndTransactionMarker, ReadBuffer};
use protocol::{LeaderEpoch, NodeId, Offset, TopicIdPartition, TopicPartition};
use replication::partition::FetchIsolation;
use replication::time::Instant;
use replication::trace::{Event, TraceSink};
use testkit_checker::invariants::{
    BatchEntry, BrokerFacts, ClusterFacts, LogChange, PartitionFacts, RecordEntry, ReplicaFacts,
    TxnPart,
};
use testkit_client::inverted_checksum::original_checksum;

use super::links::TraceEntry;
use super::world::Simulation;

const MAX_RECORDS_BYTES: usize = 1 << 20;

/// A replica's state at its last observation.
#[derive(Debug)]
struct Seen {
    life: u32,
    /// Kept for a final observation after the broker drops the partition.
    partition: Arc<Partition>,
    log_end: Offset,
    /// Number of segment swaps by the log cleaner.
    swaps: u64,
    facts: ReplicaFacts,
}

/// State carried between observations.
#[derive(Debug, Default)]
pub(super) struct Observer {
    seen: BTreeMap<(NodeId, TopicIdPartition), Seen>,
    /// The highest wall-clock time seen on each node.
    clocks: BTreeMap<NodeId, i64>,
    /// Index of the first unprocessed trace event.
    events: usize,
    /// Total segment swaps by all log cleaners.
    cleaned: u64,
    /// Unclean elections are allowed but none has occurred, so every invariant still applies.
    pub(super) awaits_unclean_election: bool,
    /// The `acks=all` writes in each individual request that is in flight.
    pub(super) durable_writes: BTreeMap<u64, Vec<super::acknowledgements::Write>>,
    /// See [`crate::Coverage::unchecked_writes`].
    pub(super) unchecked_writes: u64,
}

impl Simulation {
    /// Observes all of a node's replicas.
    pub(super) fn observe(&mut self, id: NodeId) -> Result<()> {
        let events = self.trace.since(self.observer.events);
        self.observer.events += events.len();
        let Some(node) = self.nodes.get(&id) else {
            return Ok(());
        };
        let Some(process) = &node.running else {
            return Ok(());
        };
        let latest = self.observer.clocks.entry(id).or_insert(i64::MIN);
        *latest = node.clock.read().wall_clock_ms.max(*latest);
        let _inspection = node.disk.inspect();
        let life = process.life;
        let broker_epoch = process.broker.lifecycle.epoch();
        let fetchers = process.fetchers.clone();
        let partitions = process.broker.replicas.online_partitions();
        let own = events.iter().filter(|entry| entry.node == id).map(|entry| &entry.event);
        let truncations: Vec<&Event> = own
            .filter(|event| matches!(event, Event::Truncated { .. } | Event::TruncatedFully { .. }))
            .collect();
        for partition in &partitions {
            let name = &partition.id().topic_partition;
            let truncated = truncations.iter().filter_map(|event| truncation_of(event, name)).min();
            let sources = fetchers.sources(partition.id());
            self.observe_replica(id, life, partition, truncated, |facts| {
                facts.sources = sources;
                facts.broker_epoch = broker_epoch;
            })?;
        }
        let open: BTreeSet<&TopicIdPartition> = partitions.iter().map(|it| it.id()).collect();
        let gone: Vec<TopicIdPartition> = self
            .observer
            .seen
            .keys()
            .filter(|(node, partition)| *node == id && !open.contains(partition))
            .map(|(_, partition)| partition.clone())
            .collect();
        for partition in gone {
            self.observe_last_watermark(id, &partition, &events);
            self.checker.on_replica_down(id, &partition);
            self.observer.seen.remove(&(id, partition));
        }
        Ok(())
    }

    /// Reconstructs the final state of a replica that went offline in this step.
    ///
    /// Within one step, a leader can apply an ISR change, append, commit, acknowledge and lose its
    /// log directory. Its role is gone by then, but the trace has its last high watermark and the
    /// log has the records that future leaders must keep (INV-I2).
    fn observe_last_watermark(
        &mut self,
        id: NodeId,
        partition: &TopicIdPartition,
        events: &[TraceEntry],
    ) {
        let Some(seen) = self.observer.seen.get(&(id, partition.clone())) else {
            return;
        };
        let own = events.iter().filter(|entry| entry.node == id).map(|entry| &entry.event);
        let Some(last) = with_last_watermark(&seen.facts, &partition.topic_partition, own) else {
            return;
        };
        // Unreadable batches are not counted as committed.
        let appended = read_batches(&seen.partition.lock(), seen.log_end).unwrap_or_default();
        let log_end = appended.last().map_or(seen.log_end, |batch| batch.next);
        let high_watermark = last.high_watermark.min(log_end);
        let facts = ReplicaFacts { high_watermark, log_end, ..last };
        let wall_clock_ms = self.observer.clocks.get(&id).copied().unwrap_or(i64::MAX);
        let change =
            LogChange { appended, wall_clock_ms, is_last_word: true, ..LogChange::default() };
        self.checker.on_replica(id, partition, facts, change);
    }

    fn observe_replica(
        &mut self,
        id: NodeId,
        life: u32,
        partition: &Arc<Partition>,
        truncated: Option<Truncation>,
        complete: impl FnOnce(&mut ReplicaFacts),
    ) -> Result<()> {
        let replica = partition.lock();
        let mut facts = facts_of(&replica);
        complete(&mut facts);
        let key = (id, partition.id().clone());
        let seen = self.observer.seen.get(&key);
        let was_confirmed = seen.is_some_and(|seen| {
            seen.life == life
                && seen.facts.alter_in_flight
                && seen.facts.leader_epoch == facts.leader_epoch
        }) && !facts.alter_in_flight;
        let attainable = was_confirmed.then(|| attainable(&replica, self.time.now())).flatten();
        // A follower can adopt a log start offset above the records that it appends in the same step.
        // They cannot be read any more, so the checker starts over with this log.
        let is_unreadable = |seen: &Seen| !facts.is_leader && seen.log_end < facts.log_start;
        let reopened = seen
            .is_none_or(|seen| seen.life != life || (truncated.is_none() && is_unreadable(seen)));
        let swaps = replica.log.swaps();
        let cleaned = !reopened && seen.is_some_and(|seen| seen.swaps != swaps);
        let new_swaps = seen.filter(|_| cleaned).map_or(0, |seen| swaps - seen.swaps);
        let mut known_end = match seen {
            Some(seen) if !reopened && !cleaned => seen.log_end,
            _ => facts.log_start,
        };
        let truncated = truncated.filter(|_| !reopened);
        if let Some(truncation) = truncated {
            known_end = truncation.resumes_at().min(known_end).max(facts.log_start);
        }
        if truncated.is_none()
            && !cleaned
            && known_end == facts.log_end
            && seen.is_some_and(|seen| !reopened && seen.facts == facts)
        {
            return Ok(());
        }
        ensure!(
            known_end <= facts.log_end,
            "node {id}: the log end of {} moved from {known_end} to {} without a truncation event",
            partition.id().topic_partition,
            facts.log_end
        );
        let appended = read_batches(&replica, known_end)
            .with_context(|| format!("node {id}: {}", partition.id().topic_partition))?;
        drop(replica);
        self.observer.cleaned += new_swaps;
        let change = LogChange {
            reopened,
            cut_to: truncated.map(Truncation::keeps_below),
            cleaned,
            appended,
            wall_clock_ms: self.observer.clocks.get(&id).copied().unwrap_or(i64::MAX),
            is_last_word: false,
        };
        let seen = Seen {
            life,
            partition: partition.clone(),
            log_end: facts.log_end,
            swaps,
            facts: facts.clone(),
        };
        self.observer.seen.insert(key, seen);
        if let Some(attainable) = attainable {
            self.checker.on_isr_confirmed(id, partition.id(), facts.high_watermark, attainable);
        }
        self.checker.on_replica(id, partition.id(), facts, change);
        Ok(())
    }

    /// Total number of segment swaps by the log cleaners of all nodes.
    pub fn cleaned(&self) -> u64 {
        self.observer.cleaned
    }

    /// Marks all of a node's replicas as down.
    pub(super) fn forget_replicas(&mut self, id: NodeId) {
        self.observe_share_node_down(id);
        let gone: Vec<TopicIdPartition> = self
            .observer
            .seen
            .keys()
            .filter(|(node, _)| *node == id)
            .map(|(_, partition)| partition.clone())
            .collect();
        for partition in gone {
            self.checker.on_replica_down(id, &partition);
            self.observer.seen.remove(&(id, partition));
        }
    }

    /// Handles a metadata batch applied by a controller. Only the first controller to apply it
    /// emits its trace events.
    pub(super) fn on_committed(
        &mut self,
        id: NodeId,
        offset: Offset,
        epoch: LeaderEpoch,
        records: &[MetadataRecord],
        events: Vec<Event>,
    ) -> Result<()> {
        self.checker.on_committed_metadata(id, offset, hash(epoch, &encode_batch(records)));
        if offset <= self.cluster.offset() {
            return Ok(());
        }
        let mut delta = controller::ImageDelta::default();
        self.cluster.apply_batch(offset, epoch, records, &mut delta)?;
        let now = self.nodes[&id].clock.read();
        for event in events {
            self.trace.emit(now, id, event);
        }
        if self.observer.awaits_unclean_election && has_unclean_leader(&self.cluster) {
            self.observer.awaits_unclean_election = false;
            self.checker.allow_unclean_elections();
        }
        self.observe_unclean_elections();
        self.checker.on_cluster(cluster_facts(&self.cluster));
        Ok(())
    }

    /// Rereads every online log, compares it with the incrementally observed copy, and then
    /// compares replicas with each other.
    ///
    /// # Errors
    /// If a log changed without a trace event or an invariant is violated.
    pub fn check_everything(&mut self) -> Result<()> {
        let _bugs = replication::bugs::SimulationScope::enter();
        for node in self.nodes.values() {
            let Some(process) = node.running().filter(|process| process.closed_by.is_none()) else {
                continue;
            };
            let _inspection = node.disk.inspect();
            for partition in process.broker.replicas.online_partitions() {
                let replica = partition.lock();
                let whole = read_batches(&replica, replica.log.log_start_offset())?;
                let seen = self.checker.batches(node.id, partition.id());
                let from =
                    seen.partition_point(|batch| batch.next <= replica.log.log_start_offset());
                ensure!(
                    seen[from..] == whole,
                    "node {}: the log of {} differs from the incrementally observed copy",
                    node.id,
                    partition.id().topic_partition
                );
            }
        }
        self.checker.check_logs();
        self.fail_on_violation()
    }
}

/// A log truncation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Truncation {
    /// The log was emptied and restarts at this offset.
    Emptied(Offset),
    /// The log was truncated to this offset.
    To(Offset),
}

impl Truncation {
    fn keeps_below(self) -> Offset {
        match self {
            Truncation::Emptied(_) => Offset::ZERO,
            Truncation::To(offset) => offset,
        }
    }

    fn resumes_at(self) -> Offset {
        match self {
            Truncation::Emptied(offset) | Truncation::To(offset) => offset,
        }
    }
}

fn truncation_of(event: &Event, name: &TopicPartition) -> Option<Truncation> {
    match event {
        Event::Truncated { partition, to, .. } if partition == name => Some(Truncation::To(*to)),
        Event::TruncatedFully { partition, to, .. } if partition == name => {
            Some(Truncation::Emptied(*to))
        }
        _ => None,
    }
}

/// A leader's state at its last high watermark advance in `events`, if there was one.
fn with_last_watermark<'a>(
    seen: &ReplicaFacts,
    name: &TopicPartition,
    events: impl Iterator<Item = &'a Event>,
) -> Option<ReplicaFacts> {
    let mut now = seen.clone();
    let mut last = None;
    for event in events {
        match event {
            Event::IsrChanged { partition, partition_epoch, to, .. } if partition == name => {
                now.effective_isr = to.0.iter().copied().collect();
                now.maximal_isr = now.effective_isr.clone();
                now.alter_in_flight = false;
                now.partition_epoch = *partition_epoch;
            }
            Event::HighWatermarkMoved { partition, to, .. }
                if partition == name && *to > now.high_watermark =>
            {
                now.high_watermark = *to;
                last = Some(now.clone());
            }
            _ => {}
        }
    }
    last.filter(|last| last.is_leader)
}

pub(super) fn facts_of(replica: &Replica) -> ReplicaFacts {
    let state = &replica.state;
    let facts = replica.facts();
    let isr = state.isr();
    ReplicaFacts {
        is_leader: state.is_leader(),
        leader: state.leader(),
        leader_epoch: state.leader_epoch(),
        partition_epoch: state.partition_epoch(),
        high_watermark: state.high_watermark().offset,
        last_stable: state
            .last_fetchable_offset(FetchIsolation::TransactionCommitted, &facts)
            .offset,
        log_start: facts.log_start,
        log_end: facts.log_end.offset,
        epoch_start: state.leader_epoch_start(),
        effective_isr: isr.map(|isr| isr.effective().clone()).unwrap_or_default(),
        maximal_isr: isr.map(|isr| isr.maximal()).unwrap_or_default(),
        alter_in_flight: isr.is_some_and(|isr| isr.in_flight().is_some()),
        min_isr: state.effective_min_isr(),
        epochs: replica
            .log
            .epochs()
            .entries()
            .iter()
            .map(|entry| (entry.epoch, entry.start_offset))
            .collect(),
        sources: Vec::new(),
        compacts: replica.log.config().compact,
        broker_epoch: protocol::BrokerEpoch::NONE,
    }
}

/// The high watermark that the leader's view of its ISR allows. Returns `None` below
/// `min.insync.replicas`, or if a caught-up replica outside the ISR may still hold it back.
fn attainable(replica: &Replica, now: Instant) -> Option<Offset> {
    let state = &replica.state;
    let isr = state.isr()?;
    let log_end = replica.facts().log_end.offset;
    if isr.effective().len() < state.effective_min_isr() {
        return None;
    }
    let limit = state.settings().replica_lag_time_max;
    let mut attainable = log_end;
    for (id, follower) in state.followers() {
        if isr.maximal().contains(&id) {
            attainable = attainable.min(follower.log_end.offset);
        } else if follower.is_caught_up(log_end, now, limit) {
            return None;
        }
    }
    Some(attainable)
}

/// Reads a log's batches starting at `from`.
fn read_batches(replica: &Replica, from: Offset) -> Result<Vec<BatchEntry>> {
    let mut found = Vec::new();
    let mut next = from;
    let end = replica.log.log_end();
    let mut buffer = ReadBuffer::default();
    while next < end.offset {
        let data = replica.log.read(next, usize::MAX >> 1, end, true)?;
        let bytes: Bytes = data.records.read()?;
        ensure!(!bytes.is_empty(), "empty read at offset {next}, below log end {}", end.offset);
        for batch in Batches::new(bytes) {
            let batch = batch?;
            let view = batch.view();
            let crc = original_checksum(&view)?;
            let header = view.header();
            let mut records = Vec::new();
            let mut part = match header.attributes().is_transactional() {
                true if !view.is_control() => TxnPart::Records,
                _ => TxnPart::None,
            };
            for record in view.records(&mut buffer, MAX_RECORDS_BYTES)? {
                let record = record?;
                if view.is_control()
                    && let Some(marker) = EndTransactionMarker::parse(&record)?
                {
                    part = TxnPart::Marker { commits: marker.commit };
                }
                let key = record.key.filter(|_| !view.is_control());
                records.push(RecordEntry {
                    offset: record.offset,
                    timestamp_ms: record.timestamp,
                    key: key.map(Bytes::copy_from_slice),
                    value: record.value.map(Bytes::copy_from_slice),
                });
            }
            next = header.next_offset();
            found.push(BatchEntry {
                base: header.base_offset(),
                next,
                epoch: header.partition_leader_epoch(),
                crc,
                producer: (header.producer_id(), header.producer_epoch()),
                base_sequence: header.base_sequence(),
                delete_horizon: view.delete_horizon(),
                part,
                records,
            });
        }
    }
    Ok(found)
}

fn hash(epoch: LeaderEpoch, bytes: &[u8]) -> u64 {
    let start = 0xcbf2_9ce4_8422_2325 ^ u64::from(epoch.get().unsigned_abs());
    bytes
        .iter()
        .fold(start, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
}

/// Whether a leader was just elected from outside its ISR and ELR.
fn has_unclean_leader(image: &ClusterImage) -> bool {
    let mut states = image.partitions().map(|(.., partition)| partition.leader_recovery_state);
    states.any(|state| state == LeaderRecoveryState::Recovering)
}

fn cluster_facts(image: &ClusterImage) -> ClusterFacts {
    let brokers = image.brokers().map(|broker| {
        let facts = BrokerFacts {
            epoch: broker.epoch,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
        };
        (broker.id, facts)
    });
    let partitions = image.partitions().map(|(topic, index, partition)| {
        let id = TopicIdPartition {
            topic_id: topic.id,
            topic_partition: TopicPartition::new(topic.name.clone(), index),
        };
        let facts = PartitionFacts {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            replicas: partition.replicas.iter().copied().collect(),
            isr: partition.isr.iter().copied().collect(),
            eligible: partition.eligible_leader_replicas.iter().copied().collect(),
            min_isr: min_isr(image, &topic.name).min(partition.replicas.len()),
        };
        (id, facts)
    });
    ClusterFacts { brokers: brokers.collect(), partitions: partitions.collect() }
}

/// The topic's `min.insync.replicas` in the metadata, falling back to the cluster default.
fn min_isr(image: &ClusterImage, topic: &str) -> usize {
    let default = image.configs(&ConfigResource::default_broker());
    let layers = ConfigLayers { dynamic_default: default, ..ConfigLayers::default() };
    let value =
        layers.topic_value("min.insync.replicas", image.configs(&ConfigResource::topic(topic)));
    value.and_then(|value| value.as_i64()).and_then(|value| value.try_into().ok()).unwrap_or(1)
}
