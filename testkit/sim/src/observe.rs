//! Feeds the invariant checker after every step with each replica's offsets and log changes.
//! Appended batches are read back from the log itself.
//!
//! Only the replicas that may have changed are read: those that the broker has added, removed or
//! accessed mutably, and those whose fetcher has changed. With [`crate::SimSetup::full_check`] the
//! others are read too, and the step fails if one of them differs.

mod deletions;
pub(crate) mod facts;
mod metadata;
#[cfg(test)]
mod tests;
mod tier;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use broker::core::partition::{Partition, Replica};
use bytes::Bytes;
use protocol::records::{Batches, EndTransactionMarker, ReadBuffer};
use protocol::{NodeId, Offset, TopicPartition, Uuid};
use replication::time::Instant;
use replication::trace::Event;
use testkit_checker::internal::{TierChecks, TierFacts, lacks_prefix};
use testkit_checker::invariants::{
    BatchEntry, Checker, LogChange, RecordEntry, ReplicaFacts, TxnPart,
};
use testkit_client::inverted_checksum::original_checksum;

use super::links::TraceEntry;
use super::tier::SimTier;
use super::world::Simulation;
pub(super) use facts::facts_of;

const MAX_RECORDS_BYTES: usize = 1 << 20;

/// A replica's state at its last observation.
#[derive(Debug)]
struct Seen {
    /// Kept for a final observation after the broker drops the partition.
    partition: Arc<Partition>,
    local_start: Offset,
    log_end: Offset,
    /// The base offsets of the local segments, in a cluster with a tier.
    segments: Vec<Offset>,
    /// Number of segment swaps by the log cleaner.
    swaps: u64,
    facts: ReplicaFacts,
}

/// State carried between observations.
#[derive(Debug, Default)]
pub(super) struct Observer {
    /// The online replicas of the running nodes.
    seen: BTreeMap<(NodeId, TopicPartition), Seen>,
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
    /// The DeleteRecords requests that await their responses, by RPC.
    deletions: BTreeMap<u64, deletions::Deletion>,
    /// See [`crate::Coverage::unchecked_writes`].
    pub(super) unchecked_writes: u64,
    pub(super) operations: super::violations::OperationCoverage,
}

impl Observer {
    /// The names of a node's replicas at their last observation.
    fn names(&self, id: NodeId) -> impl Iterator<Item = &TopicPartition> {
        self.seen.keys().filter(move |(node, _)| *node == id).map(|(_, name)| name)
    }
}

impl Simulation {
    /// Observes the changes to a node's replicas.
    pub(super) fn observe(&mut self, id: NodeId) -> Result<()> {
        let events = self.trace.since(self.observer.events);
        self.observer.events += events.len();
        self.observe_retention(id);
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let Some(process) = &mut node.running else {
            return Ok(());
        };
        let latest = self.observer.clocks.entry(id).or_insert(i64::MIN);
        *latest = node.clock.read().wall_clock_ms.max(*latest);
        if let Some(tier) = &mut self.tier {
            let lag_ms = self.time.read().wall_clock_ms - node.clock.read().wall_clock_ms;
            tier.clock_lag_ms = tier.clock_lag_ms.max(lag_ms);
        }
        let mut reported = process.broker.take_changed_replicas();
        reported.extend(process.fetchers.take_reassigned());
        // The broker epoch is among the facts of every replica.
        let epoch = process.broker.lifecycle.epoch();
        let is_new_epoch = process.observed_epoch.replace(epoch) != Some(epoch);
        let mut others = Vec::new();
        if is_new_epoch || self.setup.full_check {
            let online = process.broker.replicas.online_partitions();
            let names = if is_new_epoch { &mut reported } else { &mut others };
            names.extend(online.iter().map(|partition| partition.id().topic_partition.clone()));
            names.extend(self.observer.names(id).cloned());
        }
        for names in [&mut reported, &mut others] {
            names.sort();
            names.dedup();
        }
        others.retain(|name| reported.binary_search(name).is_err());
        self.observe_replicas(id, reported, &events)?;
        if let Some(name) = self.observe_replicas(id, others, &events)? {
            bail!("node {id}: {name} changed, but only the full check noticed");
        }
        if self.tier.as_ref().is_some_and(|tier| tier.is_reread_due) {
            self.reread_tier(false);
        }
        Ok(())
    }

    /// Observes the named replicas of a running node. Returns one that has changed, if any has.
    fn observe_replicas(
        &mut self,
        id: NodeId,
        names: Vec<TopicPartition>,
        events: &[TraceEntry],
    ) -> Result<Option<TopicPartition>> {
        if names.is_empty() {
            return Ok(None);
        }
        let node = &self.nodes[&id];
        let process = node.running().context("only a running node has replicas")?;
        let _inspection = node.disk.inspect();
        let (broker, fetchers) = (process.broker.clone(), process.fetchers.clone());
        let broker_epoch = broker.lifecycle.epoch();
        let own = events.iter().filter(|entry| entry.node == id).map(|entry| &entry.event);
        let truncations: Vec<&Event> = own
            .filter(|event| matches!(event, Event::Truncated { .. } | Event::TruncatedFully { .. }))
            .collect();
        let (mut changed, mut gone) = (None, Vec::new());
        for name in names {
            let online = broker.replicas.partition(&name, Uuid::ZERO).ok();
            let key = (id, name);
            // Another log can take the name within one step.
            let is_gone = self.observer.seen.get(&key).is_some_and(|seen| {
                online.as_ref().is_none_or(|online| !Arc::ptr_eq(online, &seen.partition))
            });
            if is_gone {
                // The checker treats another log of the same partition as reopened.
                let is_replaced = |seen: &Seen| {
                    online.as_ref().is_some_and(|online| online.id() == seen.partition.id())
                };
                gone.extend(self.observer.seen.remove(&key).filter(|seen| !is_replaced(seen)));
            }
            let mut is_changed = is_gone;
            if let Some(partition) = online {
                let truncated =
                    truncations.iter().filter_map(|event| truncation_of(event, &key.1)).min();
                is_changed |= self.observe_replica(id, &partition, truncated, |facts| {
                    facts.sources = fetchers.sources(partition.id());
                    facts.broker_epoch = broker_epoch;
                })?;
            }
            if is_changed {
                changed = Some(key.1);
            }
        }
        gone.sort_by(|one, other| one.partition.id().cmp(other.partition.id()));
        for seen in gone {
            self.observe_last_watermark(id, &seen, events);
            self.checker.on_replica_down(id, seen.partition.id());
        }
        Ok(changed)
    }

    /// Reconstructs the final state of a replica that went offline in this step.
    ///
    /// Within one step, a leader can apply an ISR change, append, commit, acknowledge and lose its
    /// log directory. Its role is gone by then, but the trace has its last high watermark and the
    /// log has the records that future leaders must keep (INV-I2).
    fn observe_last_watermark(&mut self, id: NodeId, seen: &Seen, events: &[TraceEntry]) {
        let partition = seen.partition.id();
        let own = events.iter().filter(|entry| entry.node == id).map(|entry| &entry.event);
        let Some(last) = with_last_watermark(&seen.facts, &partition.topic_partition, own) else {
            return;
        };
        // Unreadable batches are not counted as committed.
        let appended = read_batches(&seen.partition.lock(), seen.log_end).unwrap_or_default().0;
        let log_end = appended.last().map_or(seen.log_end, |batch| batch.next);
        let high_watermark = last.high_watermark.min(log_end);
        let facts = ReplicaFacts { high_watermark, log_end, ..last };
        let wall_clock_ms = self.observer.clocks.get(&id).copied().unwrap_or(i64::MAX);
        let change =
            LogChange { appended, wall_clock_ms, is_last_word: true, ..LogChange::default() };
        self.checker.on_replica(id, partition, facts, change);
    }

    /// Reports a replica to the checker if it has changed, and returns whether it has.
    fn observe_replica(
        &mut self,
        id: NodeId,
        partition: &Arc<Partition>,
        truncated: Option<Truncation>,
        complete: impl FnOnce(&mut ReplicaFacts),
    ) -> Result<bool> {
        let replica = partition.lock();
        let mut facts = facts_of(&replica);
        complete(&mut facts);
        let key = (id, partition.id().topic_partition.clone());
        let seen = self.observer.seen.get(&key);
        if self.is_unidentified(id, partition, &replica) {
            return Ok(false);
        }
        if let Some((seen, tier)) = seen.zip(self.tier.as_mut())
            && seen.facts.leader_epoch == protocol::LeaderEpoch::NONE
            && facts.log_start < seen.facts.log_start
        {
            // The log has become tiered while its broker was down, which looks the same (R07).
            tier.lost_checkpoints.push((id, partition.id().clone()));
        }
        let before_confirmation = seen.filter(|seen| {
            let is_confirmed = seen.facts.alter_in_flight && !facts.alter_in_flight;
            is_confirmed && seen.facts.leader_epoch == facts.leader_epoch
        });
        let attainable = before_confirmation
            .and_then(|seen| attainable(&replica, seen.log_end, self.time.now()));
        // A follower can adopt a log start offset above the records that it appends in the same step.
        // They cannot be read any more, so the checker starts over with this log.
        let is_unreadable = |seen: &Seen| !facts.is_leader && seen.log_end < facts.log_start;
        // It also does if remote records are deleted before the replica has read their state back.
        let is_forgotten = |seen: &Seen| {
            lacks_prefix(&seen.facts, seen.local_start) && seen.local_start <= facts.log_start
        };
        let reopened = seen
            .is_none_or(|seen| truncated.is_none() && (is_unreadable(seen) || is_forgotten(seen)));
        let swaps = replica.log.swaps();
        let cleaned = !reopened && seen.is_some_and(|seen| seen.swaps != swaps);
        let new_swaps = seen.filter(|_| cleaned).map_or(0, |seen| swaps - seen.swaps);
        let mut known_end = match seen {
            Some(seen) if !reopened && !cleaned => seen.log_end,
            _ => facts.log_start,
        };
        let truncated = truncated.filter(|_| !reopened);
        if let Some(truncation) = truncated {
            known_end = truncation.keeps_below().min(known_end).max(facts.log_start);
        }
        let local_start = replica.log.local_log_start_offset();
        if truncated.is_none()
            && !cleaned
            && known_end == facts.log_end
            && seen
                .is_some_and(|it| !reopened && it.facts == facts && it.local_start == local_start)
        {
            return Ok(false);
        }
        ensure!(
            known_end <= facts.log_end,
            "node {id}: the log end of {} moved from {known_end} to {} without a truncation event",
            partition.id().topic_partition,
            facts.log_end
        );
        let local_from = if self.tier.is_some() { known_end.max(local_start) } else { known_end };
        let (mut appended, appended_bytes) = read_batches(&replica, local_from)
            .with_context(|| format!("node {id}: {}", partition.id().topic_partition))?;
        let segments = self.tier.iter().flat_map(|_| replica.log.segment_base_offsets()).collect();
        drop(replica);
        let unread = seen.map_or(known_end, |seen| seen.local_start.min(known_end));
        self.tier.iter_mut().for_each(|tier| tier.on_append(partition.id(), &appended));
        // No damage excuses a replica that has just deleted its own copy.
        let excuses_damage = reopened || truncated == Some(Truncation::Emptied);
        let tier = self.read_tier(id, partition, unread.max(facts.log_start), excuses_damage);
        let seen = self.observer.seen.get(&key);
        let served = tier.iter().flat_map(|tier| &tier.served);
        appended.splice(..0, served.filter(|batch| batch.next > known_end).cloned());
        if let Some(SimTier { coverage, .. }) = &mut self.tier
            && facts.log_start < local_start
        {
            let is_emptied = truncated == Some(Truncation::Emptied);
            coverage.follower_starts += u64::from(is_emptied);
            let led = seen.iter().filter(|_| facts.is_leader).flat_map(|seen| &seen.segments);
            coverage.segments += led.skip(1).filter(|end| **end <= local_start).count() as u64;
        }
        self.observer.cleaned += new_swaps;
        let change = LogChange {
            reopened,
            cut_to: truncated.map(Truncation::keeps_below),
            cleaned,
            appended,
            wall_clock_ms: self.observer.clocks.get(&id).copied().unwrap_or(i64::MAX),
            is_last_word: false,
        };
        let old = self.observer.seen.get_mut(&key).map(|seen| &mut seen.facts);
        let seen = Seen {
            partition: partition.clone(),
            local_start,
            log_end: facts.log_end,
            segments,
            swaps,
            facts: old.map_or_else(|| facts.clone(), |old| clone_reusing(&facts, old)),
        };
        self.observer.seen.insert(key, seen);
        if let Some(attainable) = attainable {
            self.checker.on_isr_confirmed(id, partition.id(), facts.high_watermark, attainable);
        }
        match tier.map(|tier| TierFacts { appended_bytes, ..tier }) {
            Some(tier) => self.checker.on_tiered_replica(id, partition.id(), (facts, change), tier),
            None => self.checker.on_replica(id, partition.id(), facts, change),
        }
        Ok(true)
    }

    /// Total number of segment swaps by the log cleaners of all nodes.
    pub fn cleaned(&self) -> u64 {
        self.observer.cleaned
    }

    /// Marks all of a node's replicas as down.
    pub(super) fn forget_replicas(&mut self, id: NodeId) {
        self.observe_share_node_down(id);
        self.observer.seen.retain(|(node, _), seen| {
            if *node == id {
                self.checker.on_replica_down(id, seen.partition.id());
            }
            *node != id
        });
    }

    /// Compares the logs of the partitions that have changed since their last comparison.
    pub(super) fn compare_logs(&mut self) -> Result<()> {
        self.reread_tier(false);
        self.checker.check_changed_logs();
        self.confirm_by_full_check(Checker::check_logs)
    }

    /// With [`crate::SimSetup::full_check`], runs `check` and fails if it finds anything new.
    fn confirm_by_full_check(&mut self, check: impl FnOnce(&mut Checker)) -> Result<()> {
        if self.setup.full_check {
            let known = self.checker.violations().len();
            check(&mut self.checker);
            if let Some(violation) = self.checker.violations().get(known) {
                bail!("only the full check noticed {violation}");
            }
        }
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
                let start = replica.log.local_log_start_offset();
                let (whole, _) = read_batches(&replica, start)?;
                let seen = self.checker.batches(node.id, partition.id());
                let from = seen.partition_point(|batch| batch.next <= start);
                ensure!(
                    seen[from..] == whole,
                    "node {}: the log of {} differs from the incrementally observed copy",
                    node.id,
                    partition.id().topic_partition
                );
            }
        }
        self.reread_tier(true);
        self.checker.check_logs();
        self.fail_on_violation()
    }
}

/// A log truncation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Truncation {
    /// The log was emptied. It restarts at its log start offset, or continues the tier.
    Emptied,
    /// The log was truncated to this offset.
    To(Offset),
}

impl Truncation {
    fn keeps_below(self) -> Offset {
        match self {
            Truncation::Emptied => Offset::ZERO,
            Truncation::To(offset) => offset,
        }
    }
}

fn truncation_of(event: &Event, name: &TopicPartition) -> Option<Truncation> {
    match event {
        Event::Truncated { partition, to, .. } if partition == name => Some(Truncation::To(*to)),
        Event::TruncatedFully { partition, .. } if partition == name => Some(Truncation::Emptied),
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

/// Clones `facts`, but takes the collections that have not changed out of `old`.
fn clone_reusing(facts: &ReplicaFacts, old: &mut ReplicaFacts) -> ReplicaFacts {
    fn reuse<T: Clone + Default + PartialEq>(new: &T, old: &mut T) -> T {
        if new == old { std::mem::take(old) } else { new.clone() }
    }
    ReplicaFacts {
        effective_isr: reuse(&facts.effective_isr, &mut old.effective_isr),
        maximal_isr: reuse(&facts.maximal_isr, &mut old.maximal_isr),
        epochs: reuse(&facts.epochs, &mut old.epochs),
        sources: reuse(&facts.sources, &mut old.sources),
        ..*facts
    }
}

/// The high watermark that the leader's view of its ISR allows. Returns `None` below
/// `min.insync.replicas`, or if a caught-up replica outside the ISR may still hold it back.
///
/// The confirmation can itself cause appends, such as a transaction's markers. If `flush.messages` delays
/// their commit, only the records below `earlier_end` are known to have preceded it.
fn attainable(replica: &Replica, earlier_end: Offset, now: Instant) -> Option<Offset> {
    let state = &replica.state;
    let isr = state.isr()?;
    let log_end =
        if replica.log.is_flush_owed() { earlier_end } else { replica.log.log_end_offset() };
    if isr.effective().len() < state.effective_min_isr() {
        return None;
    }
    let limit = state.settings().replica_lag_time_max;
    let (maximal, mut attainable) = (isr.maximal(), log_end);
    for (id, follower) in state.followers() {
        if maximal.contains(&id) {
            attainable = attainable.min(follower.log_end.offset);
        } else if follower.is_caught_up(log_end, now, limit) {
            return None;
        }
    }
    Some(attainable)
}

/// Reads a local log's batches starting at `from`, with their sizes.
fn read_batches(replica: &Replica, from: Offset) -> Result<(Vec<BatchEntry>, Vec<usize>)> {
    let (mut found, mut sizes) = (Vec::new(), Vec::new());
    let mut next = from;
    let end = replica.log.log_end();
    while next < end.offset {
        let data = replica.log.read(next, usize::MAX >> 1, end, true)?;
        let bytes: Bytes = data.records.read()?;
        ensure!(!bytes.is_empty(), "empty read at offset {next}, below log end {}", end.offset);
        parse_batches(bytes, &mut found, &mut sizes)?;
        let before = next;
        next = found.last().map_or(next, |batch| batch.next);
        ensure!(next > before, "the read at offset {before} returns only earlier records");
    }
    Ok((found, sizes))
}

/// Appends the batches in `bytes` to `found`, and their sizes to `sizes`.
pub(super) fn parse_batches(
    bytes: Bytes,
    found: &mut Vec<BatchEntry>,
    sizes: &mut Vec<usize>,
) -> Result<()> {
    let mut buffer = ReadBuffer::default();
    // Only the records of a compressed batch lie elsewhere.
    let share = |part: &[u8]| match bytes.as_ptr_range().contains(&part.as_ptr()) {
        true => bytes.slice_ref(part),
        false => Bytes::copy_from_slice(part),
    };
    for batch in Batches::new(bytes.clone()) {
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
                key: key.map(share),
                value: record.value.map(share),
            });
        }
        sizes.push(header.size_in_bytes());
        found.push(BatchEntry {
            base: header.base_offset(),
            next: header.next_offset(),
            epoch: header.partition_leader_epoch(),
            crc,
            producer: (header.producer_id(), header.producer_epoch()),
            base_sequence: header.base_sequence(),
            delete_horizon: view.delete_horizon(),
            part,
            records,
        });
    }
    Ok(())
}
