//! One scripted case per bug of tiered storage.

use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;
use replication::bugs::HistoricalBug;
use storage::Disk;
use testkit::invariants::FaultModel;
use testkit::sim::disk::CrashKind;
use testkit::sim::{ProducerConfig, RandomRun, SimPlan, Simulation, log_dir};

use super::Case;
use crate::support::{TOPIC, healthy};

const EAGER: &[(&str, &str)] = &[("remote.storage.enable", "true"), ("local.retention.ms", "1")];

/// Runs an idempotent producer of `batches` batches of about 75 bytes, and lets the tier catch up.
fn produce(simulation: &mut Simulation, batches: u64) -> Result<()> {
    let settings = with!(ProducerConfig::default(), batches = batches);
    simulation.start_producer(simulation.partition_id(TOPIC, 0)?, settings);
    simulation.run_until(
        "the producer",
        Duration::from_secs(30),
        Simulation::producers_are_done,
    )?;
    simulation.run_for(Duration::from_secs(1))
}

fn kill(simulation: &mut Simulation, node: i32) -> Result<()> {
    simulation.crash(NodeId(node), CrashKind::KeepPageCache)
}

#[test]
fn counting_copied_segments_twice_deletes_retained_records() {
    let configs = &[
        ("remote.storage.enable", "true"),
        ("segment.ms", "100"),
        ("retention.bytes", "2000"),
        ("local.retention.bytes", "1000"),
    ];
    let script = |simulation: &mut Simulation| produce(simulation, 20);
    let bug = HistoricalBug::RemoteSizeCountedTwice;
    Case { bug, violates: "R3", configs, script, ..Case::DEFAULT }.verify();
}

#[test]
fn choosing_segments_by_offset_serves_an_abandoned_history() {
    let script = |simulation: &mut Simulation| {
        kill(simulation, 5)?;
        simulation.wait_for_isr(TOPIC, 0, &[4])?;
        produce(simulation, 6)?;
        kill(simulation, 4)?;
        simulation.start(NodeId(5))?;
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(4)))?;
        produce(simulation, 8)?;
        simulation.start(NodeId(4))?;
        healthy(simulation)
    };
    let model = FaultModel { unclean_elections: true, lossy_crashes: false };
    let base = Case { nodes: 5, replicas: &[4, 5], configs: EAGER, model, ..Case::DEFAULT };
    Case { bug: HistoricalBug::RemoteEpochsIgnored, violates: "R2", script, ..base }.verify();
}

#[test]
fn a_follower_that_restores_no_producer_state_forgets_sequences() {
    let script = |simulation: &mut Simulation| {
        kill(simulation, 3)?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        produce(simulation, 3)?;
        simulation.start(NodeId(3))?;
        healthy(simulation)
    };
    let bug = HistoricalBug::RemoteProducerStateNotRestored;
    Case { bug, violates: "R4", configs: EAGER, script, ..Case::DEFAULT }.verify();
}

#[test]
fn inferring_the_log_start_from_lost_epochs_drops_the_remote_records() {
    let script = |simulation: &mut Simulation| {
        produce(simulation, 6)?;
        simulation.stop_and_wait(NodeId(3))?;
        let epochs = log_dir(0).join(format!("{TOPIC}-0/leader-epoch-checkpoint"));
        simulation.node(NodeId(3)).disk.remove_file(&epochs)?;
        simulation.start(NodeId(3))?;
        healthy(simulation)
    };
    let bug = HistoricalBug::TieredLogStartInferred;
    Case { bug, violates: "R3", configs: EAGER, script, ..Case::DEFAULT }.verify();
}

/// Only a random run can restore a cluster. About one seed in fifty then serves wrong records.
#[test]
fn trusting_equal_epochs_serves_the_run_that_a_restore_has_lost() {
    let sound = with!(SimPlan::default(), tiering = true);
    let buggy = with!(sound.clone(), bugs = vec![HistoricalBug::RemoteEpochsTrusted]);
    let serves_other_records = |seed: &u64| {
        RandomRun::new(buggy.script(*seed), &buggy)
            .play(None)
            .is_err_and(|failure| failure.by == "R2")
    };
    let seed = (270..600).find(serves_other_records).expect("a failing seed");
    sound.run(seed).expect("the same run passes without the bug");
}
