//! Failure of one of a broker's two log directories (C08, KIP-858).

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use controller::image::directory_id;
use protocol::records::BatchBuilder;
use protocol::{ApiKey, NodeId, Offset, ResponseBody};
use replication::Rules;
use storage::{Disk, DiskFile, OpenMode};
use testkit::client::{
    delete_topics_request, fetch_request, metadata_request, produce_request, reassignment_request,
    responses,
};
use testkit::sim::disk::CrashKind;
use testkit::sim::{MessageKind, SimSetup, Simulation, log_dir};

use crate::support::TOPIC;

const ONE: NodeId = NodeId(1);
const STORAGE_ERROR: i16 = 56;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Three nodes with two directories each, and partitions with these replicas.
fn cluster(partitions: &[&[i32]]) -> Result<Simulation> {
    cluster_under(Rules::HIGHWATER, partitions)
}

fn cluster_under(rules: Rules, partitions: &[&[i32]]) -> Result<Simulation> {
    let mut config = SimSetup::new(21);
    (config.cluster.log_dirs, config.cluster.rules) = (2, rules);
    let mut simulation = config.start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic(TOPIC, partitions, &[])?;
    let count = partitions.len() as i32;
    simulation.run_until("all directory assignments", TIMEOUT, |simulation| {
        (0..count).all(|index| {
            let image = simulation.partition_image(TOPIC, index);
            image.is_some_and(|image| {
                image.directories.iter().all(|dir| !directory_id::is_reserved(*dir))
            })
        })
    })?;
    Ok(simulation)
}

/// Indexes of the node's log directories that contain the replica.
fn log_dirs_of(simulation: &Simulation, node: NodeId, index: i32) -> Vec<usize> {
    let dir_name = format!("{TOPIC}-{index}");
    let contains_replica = |at: &usize| {
        simulation.node(node).disk.exists(&log_dir(*at).join(&dir_name)).unwrap_or(false)
    };
    (0..2).filter(contains_replica).collect()
}

fn dir_index(simulation: &Simulation, node: NodeId, index: i32) -> Result<usize> {
    let dirs = log_dirs_of(simulation, node, index);
    let [only] = dirs[..] else { bail!("partition {index} is in log directories {dirs:?}") };
    Ok(only)
}

fn produce(simulation: &mut Simulation, node: NodeId, index: i32, value: &str) -> Result<i16> {
    let mut builder = BatchBuilder::new(Offset::ZERO);
    builder.append(1_700_000_000_000, None, Some(value.as_bytes()), [])?;
    let request = produce_request(TOPIC, index, -1, builder.build()?, Duration::from_secs(2));
    Ok(responses::of_produce(simulation.call(node, 12, request)?)?.error_code)
}

/// The offline replicas in a broker's Metadata response.
fn offline_replicas(simulation: &mut Simulation, node: i32, index: i32) -> Result<Vec<i32>> {
    let request = metadata_request(Some(&[TOPIC]));
    let ResponseBody::Metadata(response) = simulation.call(NodeId(node), 12, request)? else {
        bail!("expected a Metadata response");
    };
    let partitions = response.topics.first().context("no topic")?.partitions.iter();
    let mut found = partitions.filter(|partition| partition.partition_index == index);
    Ok(found.next().context("no partition")?.offline_replicas.clone())
}

fn delete_topic(simulation: &mut Simulation) -> Result<()> {
    let request = delete_topics_request(&[TOPIC]);
    let ResponseBody::DeleteTopics(response) = simulation.call(NodeId(1), 5, request)? else {
        bail!("expected a DeleteTopics response");
    };
    for topic in response.responses {
        ensure!(topic.error_code == 0, "{topic:?}");
    }
    Ok(())
}

fn is_in_isr(simulation: &Simulation, index: i32, node: NodeId) -> bool {
    simulation.partition_image(TOPIC, index).is_some_and(|image| image.isr.contains(&node))
}

#[test]
fn failed_directory_affects_only_its_own_partitions_c08() -> Result<()> {
    let mut simulation = cluster(&[&[1, 2, 3], &[1, 2, 3]])?;
    let (first, second) = (dir_index(&simulation, ONE, 0)?, dir_index(&simulation, ONE, 1)?);
    ensure!(first != second, "two partitions go into two directories");
    for index in 0..2 {
        ensure!(produce(&mut simulation, ONE, index, "before")? == 0);
    }
    simulation.node(ONE).disk.fail_dir(&log_dir(first));
    assert_eq!(produce(&mut simulation, ONE, 0, "lost")?, STORAGE_ERROR);
    let leader = simulation.wait_for_leader(TOPIC, 0, Some(ONE))?;
    simulation.wait_for_isr(TOPIC, 0, &[2, 3])?;
    assert_eq!(produce(&mut simulation, leader, 0, "after")?, 0);
    assert_eq!(simulation.leads(TOPIC, 1), Some(ONE));
    assert!(is_in_isr(&simulation, 1, ONE));
    assert_eq!(produce(&mut simulation, ONE, 1, "after")?, 0);
    for requested in [1, 2] {
        assert_eq!(offline_replicas(&mut simulation, requested, 0)?, [1]);
        assert!(offline_replicas(&mut simulation, requested, 1)?.is_empty());
    }
    simulation.run_for(Duration::from_secs(20))?;
    assert!(!is_in_isr(&simulation, 0, ONE));
    let fallback = log_dir(second).join(format!("{TOPIC}-0"));
    assert!(
        !simulation.node(ONE).disk.exists(&fallback)?,
        "the log must not be recreated (KAFKA-16234)"
    );
    // A restart with the directory still failed changes nothing.
    simulation.crash(ONE, CrashKind::KeepPageCache)?;
    simulation.start(ONE)?;
    simulation.wait_until_all_live()?;
    simulation.wait_for_isr(TOPIC, 1, &[1, 2, 3])?;
    simulation.run_for(Duration::from_secs(20))?;
    assert!(!is_in_isr(&simulation, 0, ONE));
    assert!(!simulation.node(ONE).disk.exists(&fallback)?);
    assert_eq!(offline_replicas(&mut simulation, 2, 0)?, [1]);
    // After the repair, the broker resumes the replica in its original directory.
    simulation.crash(ONE, CrashKind::KeepPageCache)?;
    simulation.node(ONE).disk.heal();
    simulation.start(ONE)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    assert_eq!(dir_index(&simulation, ONE, 0)?, first);
    simulation.run_until("health", TIMEOUT, Simulation::is_healthy)?;
    assert!(offline_replicas(&mut simulation, 2, 0)?.is_empty());
    simulation.check_everything()
}

#[test]
fn read_error_while_sending_takes_the_directory_offline_f08() -> Result<()> {
    let mut simulation = cluster(&[&[1, 2, 3], &[1, 2, 3]])?;
    for index in 0..2 {
        ensure!(produce(&mut simulation, ONE, index, "before")? == 0);
    }
    let first = dir_index(&simulation, ONE, 0)?;
    simulation.node(ONE).disk.fail_dir(&log_dir(first));
    // Locating the records needs no I/O, so the error occurs only while the response is being sent.
    let fetched = simulation.call(ONE, 12, fetch_request(TOPIC, 0, 0));
    assert!(fetched.is_err(), "the connection should fail: {fetched:?}");
    assert!(simulation.node(ONE).running().is_some_and(|node| {
        node.broker.replicas.logs().has_dir_failed(&log_dir(first))
            && !node.broker.replicas.logs().has_dir_failed(&log_dir(1 - first))
    }));
    simulation.wait_for_leader(TOPIC, 0, Some(ONE))?;
    assert_eq!(simulation.leads(TOPIC, 1), Some(ONE));
    simulation.check_everything()
}

#[test]
fn sole_replica_goes_offline_and_recovers_with_its_directory_c08() -> Result<()> {
    let mut simulation = cluster(&[&[1], &[1]])?;
    let first = dir_index(&simulation, ONE, 0)?;
    ensure!(produce(&mut simulation, ONE, 0, "kept")? == 0);
    simulation.node(ONE).disk.fail_dir(&log_dir(first));
    assert_eq!(produce(&mut simulation, ONE, 0, "lost")?, STORAGE_ERROR);
    simulation.run_until("no leader", TIMEOUT, |simulation| {
        let image = simulation.partition_image(TOPIC, 0);
        image.is_some_and(|image| !image.has_leader() && image.eligible_leader_replicas == [ONE])
    })?;
    simulation.crash(ONE, CrashKind::KeepPageCache)?;
    simulation.start(ONE)?;
    simulation.wait_until_all_live()?;
    simulation.run_for(Duration::from_secs(10))?;
    assert_eq!(simulation.leads(TOPIC, 0), None);
    assert_eq!(simulation.leads(TOPIC, 1), Some(ONE));
    simulation.crash(ONE, CrashKind::KeepPageCache)?;
    simulation.node(ONE).disk.heal();
    simulation.start(ONE)?;
    simulation.wait_for_leader(TOPIC, 0, None)?;
    let values = simulation.values(ONE, TOPIC, 0);
    assert_eq!(values.iter().map(|(_, value)| value.as_ref()).collect::<Vec<_>>(), [b"kept"]);
    simulation.check_everything()
}

#[test]
fn manually_moved_replica_is_reported_to_the_controller_kip_858() -> Result<()> {
    let mut simulation = cluster(&[&[1, 2, 3]])?;
    ensure!(produce(&mut simulation, ONE, 0, "kept")? == 0);
    let from = dir_index(&simulation, ONE, 0)?;
    let recorded = |simulation: &Simulation| {
        simulation.partition_image(TOPIC, 0).map(|image| image.directory_of(ONE))
    };
    let before = recorded(&simulation);
    simulation.stop_and_wait(ONE)?;
    let dir_name = format!("{TOPIC}-0");
    let (old, new) = (log_dir(from).join(&dir_name), log_dir(1 - from).join(&dir_name));
    simulation.node(ONE).disk.rename(&old, &new)?;
    simulation.start(ONE)?;
    simulation.run_until("the new directory is recorded", TIMEOUT, |simulation| {
        recorded(simulation).is_some_and(|now| Some(now) != before)
    })?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    simulation.check_everything()
}

/// As in Kafka, a corrupt file takes its log directory offline while the other one stays in
/// service.
#[test]
fn without_manifests_a_corrupt_file_fails_its_directory_but_not_the_node_c08() -> Result<()> {
    let damaged = [
        "replication-offset-checkpoint",
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "t-0/partition.metadata",
        "t-0/leader-epoch-checkpoint",
    ];
    let rules = "damage-not-repaired".parse().expect("a difference");
    for name in damaged {
        let mut simulation = cluster_under(rules, &[&[1, 2, 3], &[1, 2, 3]])?;
        for index in 0..2 {
            ensure!(produce(&mut simulation, ONE, index, "kept")? == 0);
        }
        simulation.run_for(Duration::from_secs(5))?;
        let at = dir_index(&simulation, ONE, 0)?;
        simulation.stop_and_wait(ONE)?;
        let disk = simulation.node(ONE).disk.clone();
        let file = disk.open(&log_dir(at).join(name), OpenMode::Truncate)?;
        file.write_at(&[b"garbage\n"], 0)?;
        drop(file);
        simulation.start(ONE).with_context(|| name.to_owned())?;
        simulation.wait_until_all_live()?;
        simulation.wait_for_isr(TOPIC, 1, &[1, 2, 3]).with_context(|| name.to_owned())?;
        simulation.run_for(Duration::from_secs(5))?;
        assert!(!is_in_isr(&simulation, 0, ONE), "{name}");
        assert_eq!(offline_replicas(&mut simulation, 2, 0)?, [1], "{name}");
        simulation.check_everything()?;
    }
    Ok(())
}

/// The marker's presence is enough to skip recovery.
#[test]
fn corrupt_clean_shutdown_marker_is_harmless() -> Result<()> {
    let mut simulation = cluster(&[&[1, 2, 3]])?;
    simulation.stop_and_wait(ONE)?;
    let disk = simulation.node(ONE).disk.clone();
    for at in 0..2 {
        let file = disk.open(&log_dir(at).join(".kafka_cleanshutdown"), OpenMode::Truncate)?;
        file.write_at(&[&[0xff, 0xfe, b'x']], 0)?;
    }
    simulation.start(ONE)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    simulation.check_everything()
}

/// A topic is deleted and recreated while its directory is offline. When the directory returns, the
/// topic id distinguishes the old log from the new one (I01).
#[test]
fn topic_recreated_while_its_directory_was_offline_keeps_the_new_log_i01() -> Result<()> {
    let mut simulation = cluster(&[&[1], &[1]])?;
    let first = dir_index(&simulation, ONE, 0)?;
    ensure!(produce(&mut simulation, ONE, 0, "old")? == 0);
    simulation.node(ONE).disk.fail_dir(&log_dir(first));
    assert_eq!(produce(&mut simulation, ONE, 0, "lost")?, STORAGE_ERROR);
    delete_topic(&mut simulation)?;
    simulation.create_topic(TOPIC, &[&[1]], &[])?;
    ensure!(produce(&mut simulation, ONE, 0, "new")? == 0);
    simulation.crash(ONE, CrashKind::KeepPageCache)?;
    simulation.node(ONE).disk.heal();
    simulation.start(ONE)?;
    simulation.wait_for_leader(TOPIC, 0, None)?;
    simulation.run_for(Duration::from_secs(70))?;
    assert_eq!(log_dirs_of(&simulation, ONE, 0), [1 - first], "the old topic's log is gone");
    let values = simulation.values(ONE, TOPIC, 0);
    assert_eq!(values.iter().map(|(_, value)| value.as_ref()).collect::<Vec<_>>(), [b"new"]);
    simulation.check_everything()
}

#[test]
fn replica_assigned_again_while_its_directory_was_offline_keeps_the_new_log_c08() -> Result<()> {
    for index in 0..2 {
        let mut simulation = cluster(&[&[1, 2], &[1, 2]])?;
        let first = dir_index(&simulation, ONE, index)?;
        ensure!(produce(&mut simulation, ONE, index, "old")? == 0);
        simulation.node(ONE).disk.fail_dir(&log_dir(first));
        assert_eq!(produce(&mut simulation, ONE, index, "lost")?, STORAGE_ERROR);
        for target in [2, 1] {
            simulation.call_controller(0, reassignment_request(TOPIC, index, &[target]))?;
            simulation.run_for(Duration::from_secs(2))?;
        }
        ensure!(produce(&mut simulation, ONE, index, "new")? == 0);
        simulation.crash(ONE, CrashKind::KeepPageCache)?;
        simulation.node(ONE).disk.heal();
        simulation.start(ONE)?;
        simulation.wait_for_leader(TOPIC, index, None)?;
        assert_eq!(log_dirs_of(&simulation, ONE, index), [1 - first]);
        assert_eq!(simulation.values(ONE, TOPIC, index).len(), 2);
        simulation.check_everything()?;
    }
    Ok(())
}

#[test]
fn eligible_replica_in_an_unreported_offline_directory_is_not_recreated_c08() -> Result<()> {
    let mut simulation = cluster(&[&[2]])?;
    ensure!(produce(&mut simulation, NodeId(2), 0, "a")? == 0);
    simulation.hold(MessageKind::Call(ApiKey::AssignReplicasToDirs), None, None);
    simulation.call_controller(0, reassignment_request(TOPIC, 0, &[1]))?;
    simulation.wait_for_isr(TOPIC, 0, &[1])?;
    let first = dir_index(&simulation, ONE, 0)?;
    simulation.stop_and_wait(ONE)?;
    simulation.node(ONE).disk.fail_dir(&log_dir(first));
    simulation.start(ONE)?;
    simulation.run_for(Duration::from_secs(3))?;
    assert!(!log_dirs_of(&simulation, ONE, 0).contains(&(1 - first)));
    Ok(())
}
