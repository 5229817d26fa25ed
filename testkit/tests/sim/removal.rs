//! Replicas agree after compaction has removed a tombstone (T13, INV-K5), however a replica came to
//! miss it. The `compaction` scenarios cover a broker that was simply away, and transaction markers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{DeleteGroupsRequest, OffsetCommitRequest};
use protocol::records::BatchBuilder;
use protocol::{NodeId, Offset, ResponseBody};
use replication::trace::Event;
use testkit::HistoricalBug;
use testkit::client::{
    CoordinatorType, find_coordinator_request, produce_request, responses, set_config_request,
};
use testkit::invariants::Violation;
use testkit::model::action::Plane;
use testkit::sim::disk::CrashKind;
use testkit::sim::{SimSetup, Simulation};

use crate::support::{TOPIC, cluster_of, events, healthy, reassign, until};

const OFFSETS: &str = "__consumer_offsets";
const THIRD: NodeId = NodeId(3);

pub const COMPACTED: &[(&str, &str)] =
    &[("cleanup.policy", "compact"), ("message.timestamp.type", "LogAppendTime")];

pub fn eager_cleaning(nodes: i32) -> SimSetup {
    SimSetup::of(testkit::model::ClusterSetup::with_brokers(nodes), 5)
        .set("log.roll.ms", 200)
        .set("log.cleaner.backoff.ms", 300)
        .set("log.cleaner.min.cleanable.ratio", 0)
        .set("log.cleaner.delete.retention.ms", 1000)
}

fn cluster(nodes: i32, bugs: &[HistoricalBug]) -> Result<Simulation> {
    let config = eager_cleaning(nodes).with_bugs(bugs).set("min.insync.replicas", 2);
    cluster_of(config, &[1, 2, 3], COMPACTED)
}

/// Runs a script with our rule, and with Kafka's, which must violate INV-K5.
fn verify(nodes: i32, script: fn(&mut Simulation) -> Result<()>) -> Result<()> {
    let run = |bugs| {
        let mut simulation = cluster(nodes, bugs)?;
        script(&mut simulation).and_then(|()| healthy(&mut simulation))
    };
    run(&[])?;
    let error =
        run(&[HistoricalBug::UncoordinatedCompaction]).err().context("the bug is harmless")?;
    let violated = error.downcast_ref::<Violation>().map(|violation| violation.invariant);
    ensure!(violated == Some("K5"), "{error:?}");
    Ok(())
}

/// Writes one record in a segment of its own.
pub fn write(simulation: &mut Simulation, key: &str, value: Option<&str>) -> Result<Offset> {
    simulation.run_for(Duration::from_millis(250))?;
    let mut batch = BatchBuilder::new(Offset::ZERO);
    batch.append(0, Some(key.as_bytes()), value.map(str::as_bytes), [])?;
    let request = produce_request(TOPIC, 0, -1, batch.build()?, Duration::from_secs(10));
    let leader = simulation.leads(TOPIC, 0).context("no leader")?;
    let result = responses::of_produce(simulation.call(leader, 12, request)?)?;
    ensure!(result.error_code == 0, "error {}", result.error_code);
    Ok(Offset(result.base_offset))
}

pub fn has(simulation: &Simulation, node: i32, topic: &str, offset: Offset) -> bool {
    simulation.values(NodeId(node), topic, 0).iter().any(|(at, _)| *at == offset)
}

/// Deletes `k`, and writes until `node` has removed the tombstone.
pub fn delete_and_expire(simulation: &mut Simulation, node: i32) -> Result<Offset> {
    let tombstone = write(simulation, "k", None)?;
    expire(simulation, node, tombstone).map(|()| tombstone)
}

pub fn expire(simulation: &mut Simulation, node: i32, tombstone: Offset) -> Result<()> {
    for _ in 0..40 {
        write(simulation, "filler", Some("x"))?;
        if !has(simulation, node, TOPIC, tombstone) {
            return Ok(());
        }
    }
    anyhow::bail!("broker {node} keeps the tombstone")
}

pub fn pause_cleaner(simulation: &mut Simulation, node: i32) -> Result<()> {
    let request = set_config_request(4, &node.to_string(), "log.cleaner.backoff.ms", "3600000");
    let response = simulation.call(NodeId(node), 1, request)?;
    let ResponseBody::IncrementalAlterConfigs(response) = response else { unreachable!() };
    ensure!(response.responses[0].error_code == 0, "{response:?}");
    Ok(())
}

pub fn restarts(simulation: &Simulation, node: i32) -> usize {
    events(simulation, 0, node, |event| matches!(event, Event::TruncatedFully { .. }).then_some(()))
        .len()
}

/// Broker 1 leads with `k=v` and its tombstone. Broker 2 has removed both.
fn only_broker_2_compacts(simulation: &mut Simulation) -> Result<()> {
    pause_cleaner(simulation, 1)?;
    write(simulation, "k", Some("v"))?;
    delete_and_expire(simulation, 2)?;
    ensure!(has(simulation, 1, TOPIC, Offset::ZERO), "broker 1 has compacted its log");
    Ok(())
}

/// Lets an empty replica copy `k=v` from broker 1, and the rest from broker 2.
fn copy_from_two_leaders(simulation: &mut Simulation, node: i32) -> Result<()> {
    until(simulation, "the first segment", |simulation| {
        has(simulation, node, TOPIC, Offset::ZERO)
    })?;
    simulation.block_one_way(NodeId(1), NodeId(node), Plane::Data);
    simulation.block_one_way(NodeId(node), NodeId(1), Plane::Data);
    simulation.stop_and_wait(NodeId(1))?;
    ensure!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))? == NodeId(2));
    ensure!(!has(simulation, node, TOPIC, Offset(1)), "the tombstone was copied too");
    simulation.heal_network();
    simulation.start(NodeId(1))
}

#[test]
fn t13_a_wiped_replica_copies_a_value_from_one_leader_and_continues_from_another() -> Result<()> {
    verify(3, |simulation| {
        only_broker_2_compacts(simulation)?;
        simulation.stop_and_wait(THIRD)?;
        simulation.wipe_disk(THIRD)?;
        simulation.start(THIRD)?;
        copy_from_two_leaders(simulation, 3)
    })
}

#[test]
fn t13_a_new_replica_copies_a_value_from_one_leader_and_continues_from_another() -> Result<()> {
    verify(4, |simulation| {
        only_broker_2_compacts(simulation)?;
        reassign(simulation, &[1, 2, 3, 4])?;
        copy_from_two_leaders(simulation, 4)
    })
}

#[test]
fn t13_a_replica_is_restored_from_a_backup_older_than_the_tombstone() -> Result<()> {
    verify(3, |simulation| {
        write(simulation, "k", Some("v"))?;
        simulation.stop_and_wait(THIRD)?;
        let backup = simulation.back_up(THIRD);
        simulation.start(THIRD)?;
        healthy(simulation)?;
        let tombstone = delete_and_expire(simulation, 3)?;
        expire(simulation, 1, tombstone)?;
        simulation.stop_and_wait(THIRD)?;
        simulation.restore(THIRD, &backup)?;
        simulation.start(THIRD)
    })
}

/// The only log that broker 3 can continue from was itself copied after the removal, and its broker
/// has lost power since.
#[test]
fn t13_the_removal_offset_survives_a_copy_and_a_power_loss() -> Result<()> {
    verify(3, |simulation| {
        write(simulation, "k", Some("v"))?;
        simulation.isolate(THIRD, Plane::Data);
        simulation.crash(THIRD, CrashKind::KeepPageCache)?;
        simulation.start(THIRD)?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        delete_and_expire(simulation, 1)?;
        let second = NodeId(2);
        simulation.stop_and_wait(second)?;
        simulation.wipe_disk(second)?;
        simulation.start(second)?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        simulation.crash(second, CrashKind::LoseUnsynced)?;
        simulation.wait_for_isr(TOPIC, 0, &[1])?;
        simulation.start(second)?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        simulation.stop_and_wait(NodeId(1))?;
        ensure!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))? == second);
        simulation.heal_network();
        simulation.start(NodeId(1))
    })
}

#[test]
fn t13_a_deleted_group_stays_deleted_on_a_replica_that_was_away() -> Result<()> {
    fn commit(simulation: &mut Simulation, group: &str) -> Result<i16> {
        simulation.run_for(Duration::from_millis(250))?;
        let partitions =
            vec![OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() }];
        let topics =
            vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
        let coordinator = simulation.leads(OFFSETS, 0).context("no coordinator")?;
        let ResponseBody::OffsetCommit(response) = simulation.call(coordinator, 8, request)? else {
            unreachable!()
        };
        Ok(response.topics[0].partitions[0].error_code)
    }
    verify(3, |simulation| {
        simulation.call(NodeId(1), 4, find_coordinator_request(CoordinatorType::Group, "g"))?;
        until(simulation, "a coordinator", |simulation| simulation.leads(OFFSETS, 0).is_some())?;
        healthy(simulation)?;
        ensure!(commit(simulation, "deleted")? == 0);
        let coordinator = simulation.leads(OFFSETS, 0).context("no coordinator")?;
        let away = NodeId(coordinator.get() % 3 + 1);
        simulation.stop_and_wait(away)?;
        let request =
            DeleteGroupsRequest { groups_names: vec!["deleted".into()], ..Default::default() };
        simulation.call(coordinator, 2, request)?;
        ensure!(has(simulation, coordinator.get(), OFFSETS, Offset(1)), "there is no tombstone");
        for _ in 0..20 {
            ensure!(commit(simulation, "filler")? == 0);
        }
        ensure!(!has(simulation, coordinator.get(), OFFSETS, Offset(1)), "the tombstone remains");
        simulation.start(away)
    })
}

#[test]
fn t13_a_replica_that_missed_no_removal_keeps_its_log() -> Result<()> {
    let mut simulation = cluster(3, &[])?;
    write(&mut simulation, "k", Some("v"))?;
    let tombstone = write(&mut simulation, "k", None)?;
    simulation.stop_and_wait(THIRD)?;
    expire(&mut simulation, 1, tombstone)?;
    simulation.start(THIRD)?;
    healthy(&mut simulation)?;
    assert_eq!(restarts(&simulation, 3), 0);
    Ok(())
}

fn logs_awaiting_followers(simulation: &Simulation) -> Option<u64> {
    let leader = simulation.node(NodeId(1)).running()?;
    Some(leader.broker.replicas.counts().logs_awaiting_followers.get())
}

/// Broker 3 begins to copy the log and stalls. Returns a tombstone that the leader keeps for it.
fn stall_a_copy(simulation: &mut Simulation) -> Result<Offset> {
    write(simulation, "k", Some("v"))?;
    simulation.stop_and_wait(THIRD)?;
    delete_and_expire(simulation, 1)?;
    ensure!(logs_awaiting_followers(simulation) == Some(0));
    let tombstone = write(simulation, "other", None)?;
    simulation.start(THIRD)?;
    let from = simulation.event_count();
    until(simulation, "the copy to begin", move |simulation| {
        !events(simulation, from, 1, |event| match event {
            Event::FetchServed { reader: THIRD, fetch_offset: Offset::ZERO, .. } => Some(()),
            _ => None,
        })
        .is_empty()
    })?;
    // Its pause outlasts `replica.lag.time.max.ms`, as a low replication throttle's does.
    simulation.isolate(THIRD, Plane::Data);
    for _ in 0..60 {
        write(simulation, "filler", Some("x"))?;
    }
    ensure!(has(simulation, 1, TOPIC, tombstone), "the leader removed the tombstone");
    ensure!(logs_awaiting_followers(simulation) == Some(1));
    Ok(tombstone)
}

/// Otherwise a replica that needs longer to copy the log than the leader to remove the next
/// tombstone would restart for ever.
#[test]
fn t13_a_leader_removes_nothing_while_a_follower_copies_its_log() -> Result<()> {
    let mut simulation = cluster(3, &[])?;
    let tombstone = stall_a_copy(&mut simulation)?;
    simulation.heal_network();
    healthy(&mut simulation)?;
    assert_eq!(restarts(&simulation, 3), 1);
    expire(&mut simulation, 1, tombstone)
}

#[test]
fn t13_stopping_the_broker_of_a_stalled_follower_lets_tombstones_expire() -> Result<()> {
    let mut simulation = cluster(3, &[])?;
    let tombstone = stall_a_copy(&mut simulation)?;
    simulation.stop_and_wait(THIRD)?;
    expire(&mut simulation, 1, tombstone)?;
    assert_eq!(logs_awaiting_followers(&simulation), Some(0));
    Ok(())
}

/// Broker 4 removes `k=old` in favour of a record that an unclean election then loses. It crashes at
/// each point of that cleaning, and after it.
#[test]
fn t13_an_unclean_election_restores_a_value_that_a_follower_had_compacted() -> Result<()> {
    let (compacting, behind) = (NodeId(4), NodeId(5));
    let mut removals = 0;
    for changes in 0..70 {
        let mut config = eager_cleaning(5).set("unclean.leader.election.enable", true);
        config.model.unclean_elections = true;
        config = config.set("replica.high.watermark.checkpoint.interval.ms", 3_600_000);
        let mut simulation = cluster_of(config, &[4, 5], COMPACTED)?;
        let old = write(&mut simulation, "k", Some("old"))?;
        simulation.stop_and_wait(behind)?;
        write(&mut simulation, "k", Some("new"))?;
        write(&mut simulation, "filler", Some("x"))?;
        simulation.node(compacting).disk.fail_after(changes);
        simulation.run_for(Duration::from_secs(1))?;
        if simulation.node(compacting).running().is_some() {
            simulation.crash(compacting, CrashKind::KeepPageCache)?;
        }
        simulation.node(compacting).disk.heal();
        simulation.start(behind)?;
        simulation.wait_for_leader(TOPIC, 0, Some(compacting))?;
        simulation.start(compacting)?;
        removals += usize::from(!has(&simulation, 4, TOPIC, old));
        healthy(&mut simulation)?;
        ensure!(has(&simulation, 4, TOPIC, old), "after {changes} changes, `k` has no value");
    }
    assert!((1..70).contains(&removals), "{removals} of the crashes came after the removal");
    Ok(())
}
