//! Converts production state to the facts in which the invariants are defined.

use broker::core::partition::Replica;
use controller::PartitionImage;
use replication::{FetchIsolation, LeaderEpochCache, LogFacts, PartitionState};
use testkit_checker::invariants::{PartitionFacts, ReplicaFacts};

/// The facts of a partition whose topic has this `min.insync.replicas`.
pub fn partition_facts(partition: &PartitionImage, min_isr: usize) -> PartitionFacts {
    PartitionFacts {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.iter().copied().collect(),
        isr: partition.isr.iter().copied().collect(),
        eligible: partition.eligible_leader_replicas.iter().copied().collect(),
        min_isr: min_isr.min(partition.replicas.len()),
    }
}

pub(crate) fn facts_of(replica: &Replica) -> ReplicaFacts {
    let facts = replica_facts(&replica.state, &replica.facts(), replica.log.epochs());
    ReplicaFacts { compacts: replica.log.config().compact, ..facts }
}

/// The facts of a replica, without its fetchers, its cleanup policy and its broker epoch.
pub fn replica_facts(
    state: &PartitionState,
    log: &LogFacts,
    epochs: &LeaderEpochCache,
) -> ReplicaFacts {
    let isr = state.isr();
    ReplicaFacts {
        is_leader: state.is_leader(),
        leader: state.leader(),
        leader_epoch: state.leader_epoch(),
        partition_epoch: state.partition_epoch(),
        high_watermark: state.high_watermark().offset,
        last_stable: state.last_fetchable_offset(FetchIsolation::TransactionCommitted, log).offset,
        log_start: log.log_start,
        log_end: log.log_end.offset,
        epoch_start: state.leader_epoch_start(),
        effective_isr: isr.map(|isr| isr.effective().clone()).unwrap_or_default(),
        maximal_isr: isr.map(|isr| isr.maximal()).unwrap_or_default(),
        alter_in_flight: isr.is_some_and(|isr| isr.in_flight().is_some()),
        min_isr: state.effective_min_isr(),
        epochs: epochs.entries().iter().map(|entry| (entry.epoch, entry.start_offset)).collect(),
        sources: Vec::new(),
        compacts: false,
        broker_epoch: protocol::BrokerEpoch::NONE,
    }
}
