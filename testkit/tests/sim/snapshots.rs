//! Snapshots show what each node believes, also when it is wrong.

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::NodeId;
use testkit::model::action::Plane;
use testkit::model::snapshot::{QuorumRole, Replica, State};
use testkit::model::{Role, Rules, Snapshot};
use testkit::sim::disk::CrashKind;
use testkit::sim::{SimSetup, Simulation, log_dir};

use crate::support::{TOPIC, cluster, cluster_of, healthy, produce, reassign, until, write};

fn replica(snapshot: &Snapshot, node: i32) -> Result<Replica> {
    let partition = snapshot.partition(TOPIC, 0).context("no partition")?;
    partition.replica(node).cloned().context("no replica")
}

#[test]
fn each_responding_node_reports_its_rules() -> Result<()> {
    let mut setup = SimSetup::new(1);
    setup.cluster.rules = Rules::KAFKA;
    let mut simulation = setup.start()?;
    simulation.wait_until_all_live()?;
    simulation.freeze(NodeId(3));
    let reported = Vec::from_iter(simulation.snapshot(false).nodes.iter().map(|node| node.rules));
    assert_eq!(reported, [Some(Rules::KAFKA), Some(Rules::KAFKA), None]);
    Ok(())
}

#[test]
fn an_isolated_leader_is_a_leader_in_its_own_view() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    simulation.isolate(NodeId(1), None);
    let successor = simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?.get();
    assert_eq!(produce(&mut simulation, 1, 1, &["doomed"])?, (0, 2));
    until(&mut simulation, "a proposal to shrink the ISR", |simulation| {
        replica(&simulation.snapshot(false), 1).is_ok_and(|old| old.pending_isr == Some(vec![1]))
    })?;

    let snapshot = simulation.snapshot(false);
    let partition = snapshot.partition(TOPIC, 0).context("no partition")?;
    assert_eq!((partition.leader, partition.leader_epoch), (successor, 1));
    assert_eq!(partition.isr, [2, 3]);
    assert!(matches!(snapshot.active_controller, Some(2 | 3)) && !snapshot.stale);
    assert!(
        !snapshot.nodes[0].live && snapshot.nodes[0].metadata_offset < snapshot.metadata_offset
    );
    assert_eq!(replica(&snapshot, successor)?.role, Some(Role::Leader));
    let old = replica(&snapshot, 1)?;
    assert_eq!((old.role, old.leader, old.leader_epoch), (Some(Role::Leader), Some(1), Some(0)));
    assert_eq!((old.isr, old.high_watermark, old.log_end), (Some(vec![1, 2, 3]), Some(2), Some(3)));
    assert_eq!(old.waiting_for.context("no wait")?.replicas, [2, 3]);

    simulation.heal_network();
    healthy(&mut simulation)?;
    let snapshot = simulation.snapshot(false);
    assert_eq!(replica(&snapshot, 1)?.log_end, Some(2));
    assert_eq!(replica(&snapshot, 1)?.leader, snapshot.partition(TOPIC, 0).map(|p| p.leader));
    Ok(())
}

#[test]
fn a_lost_quorum_shows_before_its_leader_notices() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    let active = simulation.snapshot(false).active_controller.context("no controller")?;
    let others: Vec<NodeId> = (1..=3).filter(|node| *node != active).map(NodeId).collect();
    simulation.crash(others[0], CrashKind::KeepPageCache)?;
    assert_eq!(simulation.snapshot(false).active_controller, Some(active));
    simulation.freeze(others[1]);

    let role = |snapshot: &Snapshot| Some(snapshot.node(active)?.quorum?.role);
    let snapshot = simulation.snapshot(false);
    assert_eq!((snapshot.active_controller, snapshot.stale), (None, true));
    assert_eq!(role(&snapshot), Some(QuorumRole::Leader));
    let states = others.iter().filter_map(|node| Some(snapshot.node(node.get())?.state));
    assert_eq!(states.collect::<Vec<_>>(), [State::Down, State::Frozen]);

    simulation.run_for(Duration::from_secs(10))?;
    let snapshot = simulation.snapshot(false);
    assert!(snapshot.stale && role(&snapshot) != Some(QuorumRole::Leader));
    assert_eq!(snapshot.partition(TOPIC, 0).context("no partition")?.isr, [1, 2, 3]);

    simulation.thaw(others[1])?;
    until(&mut simulation, "a quorum", |simulation| !simulation.snapshot(false).stale)
}

#[test]
fn running_controllers_that_cannot_reach_each_other_have_no_quorum() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    simulation.isolate(NodeId(1), Plane::Control);
    simulation.isolate(NodeId(2), Plane::Control);
    simulation.run_for(Duration::from_secs(3))?;
    assert_eq!(simulation.snapshot(false).active_controller, None);
    Ok(())
}

#[test]
fn the_high_watermark_waits_for_a_follower_and_then_for_min_isr() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[("min.insync.replicas", "3")], &[])?;
    write(&mut simulation, 1, -1, 1)?;
    assert_eq!(replica(&simulation.snapshot(false), 1)?.waiting_for, None);
    simulation.isolate(NodeId(3), Plane::Data);
    write(&mut simulation, 1, 1, 1)?;
    simulation.run_for(Duration::from_millis(200))?;

    let leader = replica(&simulation.snapshot(false), 1)?;
    let wait = leader.waiting_for.context("no wait")?;
    assert_eq!((wait.replicas, wait.below_min_isr), (vec![3], false));
    let known: Vec<_> = leader.followers.iter().map(|known| (known.node, known.log_end)).collect();
    assert_eq!(known, [(2, Some(2)), (3, Some(1))]);
    assert_eq!(leader.followers[0].leaves_isr_in_ms, None);

    let countdown = leader.followers[1].leaves_isr_in_ms.context("no countdown")?;
    simulation.run_for(Duration::from_millis(countdown - 20))?;
    let leader = replica(&simulation.snapshot(false), 1)?;
    assert_eq!((leader.isr, leader.pending_isr), (Some(vec![1, 2, 3]), None));
    simulation.run_for(Duration::from_millis(200))?;
    let leader = replica(&simulation.snapshot(false), 1)?;
    assert_eq!((leader.isr, leader.min_isr), (Some(vec![1, 2]), Some(3)));
    assert!(leader.waiting_for.context("no wait")?.below_min_isr);
    simulation.run_for(Duration::from_millis(200))?;
    assert_eq!(simulation.snapshot(false).partition(TOPIC, 0).context("no partition")?.elr, [3]);
    Ok(())
}

#[test]
fn a_replica_in_a_failed_log_directory_is_offline() -> Result<()> {
    let mut config = SimSetup::new(21);
    config.cluster.log_dirs = 2;
    let mut simulation = cluster_of(config, &[1, 2, 3], &[])?;
    simulation.run_for(Duration::from_secs(1))?;
    let disk = simulation.node(NodeId(1)).disk.clone();
    let has_log = |dir: &std::path::PathBuf| {
        storage::Disk::exists(&disk, &dir.join(format!("{TOPIC}-0"))).unwrap_or(false)
    };
    disk.fail_dir(&(0..2).map(log_dir).find(has_log).context("no log")?);
    assert_ne!(produce(&mut simulation, 1, 1, &["rejected"])?.0, 0);
    let offline = replica(&simulation.snapshot(false), 1)?;
    assert_eq!((offline.role, offline.log_end), (Some(Role::Offline), None));
    Ok(())
}

#[test]
fn a_leader_that_was_reassigned_while_isolated_is_still_shown() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2], &[], &[])?;
    simulation.isolate(NodeId(1), None);
    simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?;
    assert_eq!(reassign(&mut simulation, &[2, 3])?, 0);
    simulation.wait_for_isr(TOPIC, 0, &[2, 3])?;
    let snapshot = simulation.snapshot(false);
    let partition = snapshot.partition(TOPIC, 0).context("no partition")?;
    let removed = partition.removed_replicas.iter().map(|replica| (replica.node, replica.role));
    assert_eq!(removed.collect::<Vec<_>>(), [(1, Some(Role::Leader))]);
    assert_eq!(partition.replica(1), None);
    Ok(())
}

#[test]
fn snapshots_do_not_affect_a_run() -> Result<()> {
    let run = |observe: fn(&Simulation)| -> Result<u64> {
        let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
        write(&mut simulation, 1, -1, 2)?;
        simulation.isolate(NodeId(1), None);
        until(&mut simulation, "another leader", |simulation| {
            observe(simulation);
            simulation.leads(TOPIC, 0).is_some_and(|leader| leader != NodeId(1))
        })?;
        Ok(simulation.fingerprint())
    };
    assert_eq!(run(|simulation| drop(simulation.snapshot(true)))?, run(|_| {})?);
    Ok(())
}
