//! Log compaction in a cluster: crashes at every point of a segment swap, truncation during
//! compaction, and coordinator loads of a compacted log. The latest record of each key must survive
//! (INV-K1 to INV-K4).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use protocol::{NodeId, Offset};
use testkit::model::action::Plane;
use testkit::sim::disk::CrashKind;
use testkit::sim::{ConsumerSettings, ProducerConfig, SimSetup, Simulation};

use crate::groups;
use crate::support::{TOPIC, healthy, truncations, until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Rolls segments every 250 ms and compacts them as soon as possible.
fn eager(seed: u64) -> SimSetup {
    SimSetup::new(seed)
        .set("min.insync.replicas", 2)
        .set("log.roll.ms", 250)
        .set("log.cleaner.backoff.ms", 50)
        .set("log.cleaner.min.cleanable.ratio", 0.01)
        .set("log.cleaner.delete.retention.ms", 500)
        .set("log.cleaner.io.buffer.size", 500)
}

fn cluster(config: SimSetup) -> Result<Simulation> {
    let mut simulation = config.start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic(TOPIC, &[&[1, 2, 3]], &[("cleanup.policy", "compact")])?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    Ok(simulation)
}

/// Adds a producer with few distinct keys and a tailing consumer.
fn add_clients(simulation: &mut Simulation, batches: u64) -> Result<[u32; 2]> {
    let partition = simulation.partition_id(TOPIC, 0)?;
    let settings = with!(
        ProducerConfig::default(),
        records = 2,
        keys = 5,
        tombstone_one_in = 5,
        batches = batches
    );
    let producer = simulation.start_producer(partition.clone(), settings);
    Ok([producer, simulation.add_consumer(partition, ConsumerSettings::default())])
}

/// The last value of each key in a replica.
fn last_values(simulation: &Simulation, node: i32) -> BTreeMap<Bytes, (Offset, Option<Bytes>)> {
    let batches = simulation.batches(NodeId(node), TOPIC, 0);
    let records = batches.into_iter().flat_map(|batch| batch.records);
    let keyed = records.filter_map(|record| Some((record.key?, (record.offset, record.value))));
    keyed.filter(|(_, (_, value))| value.is_some()).collect()
}

fn wait_for_cleanings(simulation: &mut Simulation, more: u64) -> Result<()> {
    let wanted = simulation.cleaned() + more;
    until(simulation, "more segment swaps", move |simulation| simulation.cleaned() >= wanted)
}

fn finish(simulation: &mut Simulation, [producer, consumer]: [u32; 2]) -> Result<()> {
    until(simulation, "all written", |simulation| {
        simulation.producer(producer).is_some_and(|producer| producer.is_done())
    })?;
    healthy(simulation)?;
    let end = simulation.replica(NodeId(1), TOPIC, 0).context("a replica")?.log_end;
    until(simulation, "all read", |simulation| {
        simulation.consumer(consumer).is_some_and(|consumer| consumer.position() == end)
    })?;
    let values = last_values(simulation, 1);
    ensure!(!values.is_empty(), "the log has no live keys");
    for node in [2, 3] {
        ensure!(last_values(simulation, node) == values, "node {node} has different latest values");
    }
    simulation.check_everything()
}

#[test]
fn replicas_compact_independently_and_keep_the_latest_values() -> Result<()> {
    let mut simulation = cluster(eager(1))?;
    let clients = add_clients(&mut simulation, 100)?;
    wait_for_cleanings(&mut simulation, 20)?;
    finish(&mut simulation, clients)?;
    let left: usize = simulation.values(NodeId(1), TOPIC, 0).len();
    ensure!(left < 60, "{left} records of 200 are left");
    let read = simulation.consumer(clients[1]).context("the consumer")?.records().len();
    ensure!(read > left, "the consumer should have read records before they were compacted");
    Ok(())
}

#[test]
fn late_replica_replicates_a_compacted_log() -> Result<()> {
    let mut simulation = cluster(eager(2))?;
    simulation.crash(NodeId(3), CrashKind::KeepPageCache)?;
    let clients = add_clients(&mut simulation, 100)?;
    wait_for_cleanings(&mut simulation, 20)?;
    simulation.start(NodeId(3))?;
    finish(&mut simulation, clients)
}

/// Crashes the node after its cleaner has made `changes` more disk mutations.
fn crash_during_swap(node: i32, kind: CrashKind, changes: u64) -> Result<()> {
    let mut simulation = cluster(eager(changes))?;
    let clients = add_clients(&mut simulation, 60)?;
    wait_for_cleanings(&mut simulation, 3)?;
    let victim = NodeId(node);
    simulation.crash_in_cleaning(victim, kind, changes);
    until(&mut simulation, "the node to crash", |simulation| {
        simulation.node(victim).running().is_none()
    })?;
    if node == 1 {
        simulation.wait_for_leader(TOPIC, 0, Some(victim))?;
    }
    simulation.start(victim)?;
    until(&mut simulation, "full ISRs", Simulation::is_replicated_everywhere)?;
    wait_for_cleanings(&mut simulation, 3)?;
    finish(&mut simulation, clients)
}

#[test]
fn leader_killed_at_any_point_of_compaction_recovers_its_log() -> Result<()> {
    for changes in 0..36 {
        crash_during_swap(1, CrashKind::KeepPageCache, changes)
            .with_context(|| format!("after {changes} changes"))?;
    }
    Ok(())
}

#[test]
fn leader_power_loss_at_any_point_of_compaction_keeps_the_latest_values() -> Result<()> {
    for changes in 0..36 {
        crash_during_swap(1, CrashKind::LoseUnsynced, changes)
            .with_context(|| format!("after {changes} changes"))?;
    }
    Ok(())
}

#[test]
fn follower_power_loss_during_compaction_keeps_the_latest_values() -> Result<()> {
    for changes in (0..36).step_by(3) {
        crash_during_swap(2, CrashKind::LoseUnsynced, changes)
            .with_context(|| format!("after {changes} changes"))?;
    }
    Ok(())
}

/// The leader is partitioned with unreplicated writes while its throttled cleaner compacts the
/// committed records. When it rejoins, it truncates during that compaction.
#[test]
fn follower_truncates_during_compaction() -> Result<()> {
    let mut truncated_runs = 0;
    for seed in 0..8 {
        let config = eager(seed).set("log.cleaner.io.max.bytes.per.second", 1500);
        let mut simulation = cluster(config)?;
        let clients = add_clients(&mut simulation, 80)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        wait_for_cleanings(&mut simulation, 2)?;
        simulation.isolate(NodeId(1), None);
        let unreplicated =
            with!(ProducerConfig::default(), acks = 1, idempotent = false, keys = 5, batches = 20);
        simulation.start_producer(partition, unreplicated);
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?;
        simulation.run_for(Duration::from_millis(200 + 100 * seed))?;
        let from = simulation.event_count();
        let before = simulation.cleaned();
        simulation.heal_network();
        until(&mut simulation, "full ISRs", Simulation::is_replicated_everywhere)?;
        let truncated = truncations(&simulation, from, 1).iter().any(|(from, to)| from > to);
        truncated_runs += u32::from(truncated);
        wait_for_cleanings(&mut simulation, 2)?;
        ensure!(simulation.cleaned() > before, "compaction should continue");
        finish(&mut simulation, clients).with_context(|| format!("seed {seed}"))?;
    }
    ensure!(truncated_runs > 2, "only {truncated_runs} of 8 runs had a truncation");
    Ok(())
}

/// Broker 3 replicates an epoch only after its first records were compacted away. As the next
/// leader it must still know where that epoch starts, or broker 1 keeps its uncommitted records.
#[test]
fn an_epoch_replicated_after_compaction_still_truncates_the_old_leader() -> Result<()> {
    let [first, second, third] = [1, 2, 3].map(NodeId);
    let mut simulation = cluster(eager(3).set("min.insync.replicas", 1))?;
    let write = |simulation: &mut Simulation, acks, batches| {
        let settings = with!(
            ProducerConfig::default(),
            acks = acks,
            idempotent = false,
            keys = 2,
            batches = batches
        );
        let producer = simulation.start_producer(simulation.partition_id(TOPIC, 0)?, settings);
        until(simulation, "all written", |simulation| {
            simulation.producer(producer).is_some_and(|producer| producer.is_done())
        })
    };
    simulation.isolate(third, Plane::Data);
    write(&mut simulation, -1, 3)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
    let log_end = |simulation: &Simulation| simulation.replica(first, TOPIC, 0).unwrap().log_end;
    let committed = log_end(&simulation);
    simulation.block_one_way(first, second, Plane::Data);
    write(&mut simulation, 1, 1)?;
    ensure!(log_end(&simulation) > committed, "broker 1 has no uncommitted record");
    simulation.crash(first, CrashKind::KeepPageCache)?;
    simulation.wait_for_leader(TOPIC, 0, Some(first))?;

    write(&mut simulation, -1, 60)?;
    simulation.heal_network();
    simulation.wait_for_isr(TOPIC, 0, &[2, 3])?;
    // Broker 1 returns only for the controller quorum, until broker 3 leads.
    simulation.isolate(first, Plane::Data);
    simulation.start(first)?;
    simulation.crash(second, CrashKind::KeepPageCache)?;
    simulation.wait_for_leader(TOPIC, 0, Some(second))?;
    simulation.start(second)?;
    let from = simulation.event_count();
    simulation.heal_network();
    healthy(&mut simulation)?;
    let truncated = truncations(&simulation, from, 1);
    ensure!(truncated.iter().any(|(from, to)| from > to), "broker 1 did not truncate");
    simulation.check_everything()
}

#[test]
fn coordinator_loads_a_compacted_partition_without_losing_commits() -> Result<()> {
    for seed in 0..10 {
        let mut simulation = groups::cluster(eager(seed))?;
        let members = groups::add_members(&mut simulation, 2);
        groups::wait_for_commits(&mut simulation, &members, 80)?;
        wait_for_cleanings(&mut simulation, 6)?;
        for kind in [CrashKind::KeepPageCache, CrashKind::LoseUnsynced] {
            let victim = groups::coordinator(&simulation)?;
            simulation.crash_in_cleaning(victim, kind, 7 * seed);
            simulation.run_until("the coordinator to crash", TIMEOUT, |simulation| {
                simulation.node(victim).running().is_none()
            })?;
            groups::wait_for_commits(&mut simulation, &members, 30)
                .with_context(|| format!("seed {seed}"))?;
            simulation.start(victim)?;
            until(&mut simulation, "full ISRs", Simulation::is_replicated_everywhere)?;
        }
        groups::wait_until_assigned(&mut simulation)?;
        let wanted: u64 = groups::commits(&simulation, &members);
        let left = groups::records_left(&simulation)?;
        ensure!((left as u64) < wanted, "{left} records remain after at least {wanted} commits");
        simulation.check_everything().with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}
