//! Regression tests for failures found by random runs. Their events are listed explicitly, so that
//! changes to the generator do not alter them.

mod scripts;

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::NodeId;
use replication::trace::Event;
use serde_json::{Value, json};
use storage::Disk;
use testkit_model::Action;
use testkit_model::action::Plane;

use super::{RandomRun, Script, SimPlan};
use crate::disk::CrashKind;
use crate::{SimSetup, Simulation, log_dir};

#[track_caller]
fn assert_passes(script: &Script, plan: &SimPlan) {
    if let Err(failure) = RandomRun::new(script.clone(), plan).play(None) {
        panic!("{}", failure.whole);
    }
}

fn perform(simulation: &mut Simulation, action: Value) -> Result<()> {
    simulation.perform(&Action::from_json(action.clone())?).context(action).map(drop)
}

/// Within one step, a fetch lets the leader commit and acknowledge a record, and reading the
/// response fails its only disk. The checker must still count the record as committed (INV-I2).
#[test]
fn commit_in_a_leaders_final_step_is_observed() {
    assert_passes(&scripts::commit_then_disk_failure(), &SimPlan::default());
}

/// In its final step the leader first applies an ISR expansion, which satisfies
/// `min.insync.replicas` and lets the high watermark advance (H06).
#[test]
fn commit_in_a_leaders_final_step_uses_the_isr_of_that_step() {
    assert_passes(&scripts::isr_expansion_then_disk_failure(), &SimPlan::default());
}

/// The only ISR member appends, commits and loses its disk within one step (INV-I2, INV-I6).
#[test]
fn append_in_a_leaders_final_step_is_observed() {
    let plan = SimPlan { transactions: 2, ..SimPlan::default() };
    assert_passes(&scripts::append_then_disk_failure_with_transactions(), &plan);
    let plan = SimPlan { racks: true, ..SimPlan::default() };
    assert_passes(&scripts::append_then_disk_failure_with_racks(), &plan);
}

/// A segment swap makes the checker reread the whole log, including a batch with an injected bit
/// flip.
#[test]
fn checker_ignores_injected_bit_flips_after_compaction() {
    let plan = SimPlan { cleaning: true, ..SimPlan::default() };
    assert_passes(&scripts::compaction_with_bit_flip(), &plan);
}

/// A broker hits its failed disk late and exits, losing its ISR membership and eligibility (C06). A
/// power loss on the last member would be a second data loss, so it must be skipped.
#[test]
fn latent_disk_fault_counts_as_a_crash() {
    assert_passes(&scripts::latent_disk_fault_then_power_loss(), &SimPlan::default());
}

/// A broker has closed its replicas while its controller is still handing over. They neither lead
/// nor follow, so the fetcher invariant (INV-I12) does not apply.
#[test]
fn replicas_closed_by_shutdown_count_as_down() {
    assert_passes(&scripts::shutdown_during_handover(), &SimPlan::default());
    assert_passes(&scripts::shutdown_during_handover_variant(), &SimPlan::default());
}

/// A request waiting for the transaction coordinator must not keep a stopped broker alive.
#[test]
fn exit_with_a_pending_transaction_releases_the_directory_lock() {
    let plan = SimPlan { transactions: 2, cleaning: true, ..SimPlan::default() };
    assert_passes(&scripts::exit_with_pending_transaction(), &plan);
}

/// A non-idempotent producer's first attempt arrives after its acknowledged retry. Compacting the
/// retry away is not data loss (INV-I15).
#[test]
fn compaction_may_replace_a_record_with_its_late_duplicate() {
    let plan = SimPlan { transactions: 2, cleaning: true, ..SimPlan::default() };
    assert_passes(&scripts::late_duplicate_with_compaction(), &plan);
}

/// Replication cannot preserve records that only one disk ever had.
#[test]
fn bit_flip_spares_a_leader_that_could_commit_alone() {
    assert_passes(&scripts::bit_flip_on_sole_copy(), &SimPlan::default());
}

/// A broker that has not learned its epoch cannot prove a clean shutdown and loses its eligibility
/// (C06).
#[test]
fn shutdown_during_registration_counts_as_unclean() {
    assert_passes(&scripts::shutdown_during_registration(), &SimPlan::default());
}

/// An earlier lost heartbeat fences the leader just after its only follower would have lost data.
#[test]
fn power_loss_is_skipped_while_another_broker_may_be_fenced() {
    let plan = SimPlan { duration: Duration::from_secs(20), ..SimPlan::default() };
    assert_passes(&scripts::lost_heartbeat_then_power_loss(), &plan);
}

/// A commit's first attempt arrives during a later transaction with the same epoch (KIP-890).
#[test]
fn late_end_txn_breaks_atomicity_without_epoch_bumps() {
    let script = scripts::late_end_txn();
    let plan = SimPlan { transactions: 2, ..SimPlan::default() };
    assert_passes(&script, &plan);
    let late = SimPlan { late_ends: true, ..plan };
    assert_eq!(
        RandomRun::new(script.clone(), &late).play(None).expect_err("atomicity is violated").by,
        "X2"
    );
}

/// A slow disk blocks a node once for every partition, which can last long after the fault has ended.
/// That time is not part of the recovery that INV-L1 limits.
#[test]
fn recovery_timeout_starts_when_a_slow_disk_unblocks_its_node() {
    let (slow, timeout) = (NodeId(3), Duration::from_secs(10));
    let mut simulation = SimSetup::new(1).start().unwrap();
    simulation.wait_until_all_live().unwrap();
    simulation.stall_syncs(slow, Duration::from_millis(1500));
    simulation.create_topic("t", &[&[1, 2, 3][..]; 12], &[]).unwrap();
    simulation.run_for(Duration::from_secs(2)).unwrap();
    simulation.stall_syncs(slow, Duration::ZERO);
    assert!(simulation.node(slow).busy_until > simulation.now() + timeout);
    simulation.run_for(Duration::from_secs(5)).unwrap();
    simulation.run_until("a healthy cluster", timeout, Simulation::is_healthy).unwrap();
}

/// Only the tier has the batch that the retry repeats, so the leader must wait for it (R07).
#[test]
fn leader_without_its_producer_state_does_not_append_a_retry_again() -> Result<()> {
    let (leader, setup) =
        (NodeId(1), SimSetup::new(1).set("remote.log.storage.system.enable", true));
    let simulation = &mut setup.set("remote.log.manager.task.interval.ms", 100).start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic("t", &[&[1]], &super::tiering::EAGER_TIERING)?;
    let mut retry = json!({ "topic": "t", "producer": "p", "values": ["b"], "sequence": 1 });
    perform(simulation, json!({ "wait": { "topic": "t", "leader": 1 } }))?;
    perform(simulation, json!({ "produce": { "topic": "t", "producer": "p", "values": ["a"] } }))?;
    perform(simulation, json!({ "produce": retry }))?;
    perform(simulation, json!({ "wait": { "topic": "t", "local_log_start": 2 } }))?;
    perform(simulation, json!("fail-tier"))?;

    simulation.stop_and_wait(leader)?;
    let (disk, dir) = (simulation.node(leader).disk.clone(), log_dir(0).join("t-0"));
    for (path, _) in [".snapshot", "-checkpoint"].map(|suffix| disk.files(&dir, suffix)).concat() {
        disk.remove_file(&path)?;
    }
    let damaged = (leader, simulation.partition_id("t", 0)?);
    simulation.tier.as_mut().context("no tier")?.lost_checkpoints.push(damaged);
    simulation.start(leader)?;
    perform(simulation, json!({ "wait": { "topic": "t", "leader": 1 } }))?;

    let mut refused = retry.clone();
    refused["error"] = "KAFKA_STORAGE_ERROR".into();
    perform(simulation, json!({ "produce": refused }))?;
    perform(simulation, json!("repair-tier"))?;
    simulation.run_for(Duration::from_secs(5))?;
    retry["offset"] = 1.into();
    perform(simulation, json!({ "produce": retry }))?;
    perform(simulation, json!({ "consume": { "topic": "t", "values": ["a", "b"] } }))
}

/// One response shrinks the ISRs of the topic and of the transaction log. That commits the decision, and
/// the marker then waits for its flush. The confirmation could not have committed it (INV-I17).
#[test]
fn an_append_that_follows_an_isr_change_may_wait_for_its_flush() -> Result<()> {
    // The random topic ids decide which of the two changes is applied first.
    let reached = (1..=8).map(appends_marker_right_after_isr_change).collect::<Result<Vec<_>>>()?;
    assert!(reached.contains(&true));
    Ok(())
}

fn appends_marker_right_after_isr_change(seed: u64) -> Result<bool> {
    let simulation = &mut SimSetup::new(seed)
        .set("log.flush.interval.messages", 1)
        .set("min.insync.replicas", 1)
        .set("transaction.state.log.min.isr", 1)
        .start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic("t", &[&[1, 2, 3]], &[])?;
    perform(simulation, json!({ "move-coordinator": { "transaction": "x", "to": 1 } }))?;
    perform(
        simulation,
        json!({ "produce": { "topic": "t", "transaction": "x", "values": ["a"] } }),
    )?;
    simulation.isolate(NodeId(1), Plane::Data);
    perform(simulation, json!({ "produce": { "topic": "t", "acks": "1", "values": ["b"] } }))?;
    perform(simulation, json!({ "commit": { "transaction": "x" } }))?;
    perform(simulation, json!({ "wait": { "topic": "t", "high_watermark": 3 } }))?;
    simulation.check_everything()?;

    let entries = simulation.trace.since(0);
    let mut own = entries.iter().filter(|entry| {
        entry.node == NodeId(1) && entry.event.partition().is_some_and(|name| &*name.topic == "t")
    });
    let marker = own.rfind(|entry| matches!(entry.event, Event::AppendedAsLeader { .. }));
    let at = marker.context("no marker")?.at.monotonic;
    Ok(own.any(|entry| matches!(entry.event, Event::IsrChanged { .. }) && entry.at.monotonic == at))
}

/// The copy ends in a record that its broker has truncated since, and no high watermark has been
/// checkpointed. The other log must win, whichever broker led or registers last (C09, INV-I3).
#[test]
fn a_restored_disk_does_not_win_the_election_after_an_outage() -> Result<()> {
    let cases = [(1, 2, 2), (2, 1, 1), (2, 3, 3), (3, 2, 2), (1, 2, 1), (3, 2, 3)];
    for (restored, intact, last_leader) in cases {
        let setup = SimSetup::new(1).set("replica.high.watermark.checkpoint.interval.ms", 600_000);
        let simulation = &mut setup.set("min.insync.replicas", 1).start()?;
        simulation.wait_until_all_live()?;
        simulation.create_topic("t", &[&[restored, intact]], &[])?;
        perform(simulation, json!({ "wait": { "topic": "t", "leader": restored } }))?;
        simulation.isolate(NodeId(restored), Plane::Data);
        perform(simulation, json!({ "produce": { "topic": "t", "acks": "1", "values": ["x"] } }))?;
        let backup = simulation.back_up(NodeId(restored));
        perform(simulation, json!({ "move-leader": { "topic": "t", "to": intact } }))?;
        simulation.heal_network();
        perform(simulation, json!({ "produce": { "topic": "t", "values": ["a", "b"] } }))?;
        simulation.wait_for_isr("t", 0, &[restored, intact])?;
        if last_leader == restored {
            perform(simulation, json!({ "move-leader": { "topic": "t", "to": restored } }))?;
        }

        (1..=3).try_for_each(|node| simulation.crash(NodeId(node), CrashKind::KeepPageCache))?;
        simulation.restore(NodeId(restored), &backup)?;
        (1..=3).try_for_each(|node| simulation.start(NodeId(node)))?;
        simulation.run_until(
            "a healthy cluster",
            Duration::from_secs(30),
            Simulation::is_healthy,
        )?;
        perform(simulation, json!({ "consume": { "topic": "t", "values": ["a", "b"] } }))?;
        simulation.check_everything()?;
    }
    Ok(())
}
