//! A thousand random runs: faults of every kind, then health with nothing lost. `HIGHWATER_SEEDS`
//! (`from..to`) runs others.

use std::ops::Range;
use std::time::Duration;

use testkit::sim::{Faults, RunPlan, RunReport, Simulation, play};

/// The seeds to run: those asked for, or these.
fn seeds(usual: Range<u64>) -> Range<u64> {
    let asked = std::env::var("HIGHWATER_SEEDS").ok();
    let range = asked.as_deref().and_then(|text| {
        let (from, to) = text.split_once("..")?;
        Some(from.trim().parse().ok()?..to.trim().parse().ok()?)
    });
    range.unwrap_or(usual)
}

fn run_all(usual: Range<u64>, plan: &RunPlan) {
    let mut failed = Vec::new();
    let (mut steps, mut records, mut cleaned, mut runs) = (0, 0, 0, 0);
    for seed in seeds(usual) {
        runs += 1;
        match Simulation::random(seed, plan) {
            Ok(report) => {
                steps += report.steps;
                records += report.records;
                cleaned += report.cleaned;
            }
            Err(error) => failed.push(format!("{error:?}")),
        }
    }
    println!("{runs} runs, {steps} steps, {records} records, {cleaned} cleaned segments");
    assert!(failed.is_empty(), "{} of {runs} runs failed; the first:\n{}", failed.len(), failed[0]);
}

#[test]
fn a_thousand_random_runs_break_no_invariant_and_end_in_health() {
    run_all(0..1000, &RunPlan::default());
}

/// A run as its seed was drawn before disks had single calls that go wrong.
fn without_single_calls(seed: u64) -> anyhow::Result<RunReport> {
    let faults = Faults { single_calls: false, ..Faults::ALL };
    Simulation::random(seed, &RunPlan { faults, ..RunPlan::default() })
}

/// Seed 3464: a leader learns from a fetch that a record is committed (I2), answers its producer, and
/// cannot read its only disk for the fetch's own answer: all in one step, after which it is gone.
#[test]
fn what_a_leader_commits_in_the_step_that_ends_it_counts_as_committed() {
    without_single_calls(3464).expect("a run that holds");
}

/// Seed 5327: the same, and in that step the leader learned first that its ISR had grown, which lets the watermark
/// move (H06).
#[test]
fn what_a_leader_commits_in_the_step_that_ends_it_counts_with_the_isr_it_had_then() {
    Simulation::random(5327, &RunPlan::default()).expect("a run that holds");
}

/// Seeds 10816 and 10942: the same, by a leader that is its ISR alone and appended the record in that step too.
#[test]
fn what_a_leader_appends_and_commits_in_the_step_that_ends_it_counts_as_committed() {
    Simulation::random(10816, &RunPlan { transactions: 2, ..RunPlan::default() })
        .expect("I2 holds");
    Simulation::random(10942, &RunPlan { racks: true, ..RunPlan::default() }).expect("I6 holds");
}

/// Seed 189 with eager cleaners: a cleaner puts segments in the place of others on a disk that has a flipped bit
/// elsewhere. The checker reads the whole log anew then, and must not take the disk's lie for the broker's.
#[test]
fn a_log_that_is_cleaned_beside_a_flipped_bit_is_looked_at_as_it_was_written() {
    let plan = RunPlan { cleaning: true, members: 2, ..RunPlan::default() };
    Simulation::random(189, &plan).expect("a run that holds");
}

/// Seed 4881: a broker meets its failed disk late and ends, which takes it out of the ISR and of the eligible
/// replicas (C06). The power cut at the last member is then the second loss, which nothing survives.
#[test]
fn a_disk_that_failed_and_was_not_met_yet_counts_as_a_process_that_ends() {
    without_single_calls(4881).expect("a run that holds");
}

/// Seeds 1293 and 1768: a broker stops while its controller leads the quorum. Its closed replicas refuse
/// everything, and neither lead nor follow (I12).
#[test]
fn replicas_that_a_clean_stop_has_closed_count_as_down() {
    for seed in [1293, 1768] {
        Simulation::random(seed, &RunPlan::default()).expect("a run that holds");
    }
}

/// Seed 10415: a request that waited for the coordinator of transactions kept a stopped broker, and its lock.
#[test]
fn a_broker_that_ends_with_a_transaction_waiting_gives_its_directory_free() {
    let plan = RunPlan { transactions: 2, cleaning: true, ..RunPlan::default() };
    Simulation::random(10415, &plan).expect("a run that holds");
}

/// Seed 10739: the first try of a producer without idempotence comes after its second, which was acknowledged.
#[test]
fn a_record_may_be_cleaned_away_for_a_late_copy_of_itself() {
    let plan = RunPlan { transactions: 2, cleaning: true, ..RunPlan::default() };
    Simulation::random(10739, &plan).expect("a run that holds");
}

/// Seed 24301: no rule keeps what one disk alone had.
#[test]
fn no_bit_flips_in_the_only_copy_of_a_leader_that_may_go_on_alone() {
    Simulation::random(24301, &RunPlan::default()).expect("a run that holds");
}

/// Seed 30187: the first try of a commit comes when its producer, which keeps its epoch, is in a later transaction.
#[test]
fn a_late_end_tears_a_transaction_of_a_producer_that_does_not_raise_its_epoch() {
    let plan = RunPlan { transactions: 2, ..RunPlan::default() };
    Simulation::random(30187, &plan).expect("a run that holds");
    let late = RunPlan { late_ends: true, ..plan };
    assert_eq!(play(&late.script(30187), &late).expect_err("it is torn").by, "X2");
}

/// Seed 232868: who never heard of its epoch cannot prove its stop, and is no longer eligible (C06).
#[test]
fn a_stop_in_the_middle_of_a_registration_counts_as_unclean() {
    Simulation::random(232_868, &RunPlan::default()).expect("a run that holds");
}

/// Seed 240584: the leader is fenced for a heartbeat that was lost before its only follower's power was cut.
#[test]
fn no_machine_loses_data_while_another_may_still_be_fenced() {
    let plan = RunPlan { duration: Duration::from_secs(20), ..RunPlan::default() };
    Simulation::random(240_584, &plan).expect("a run that holds");
}

/// What is never done proves nothing.
#[test]
fn random_runs_do_everything_that_they_may_do() {
    let plan = RunPlan::default();
    let mut done = String::new();
    for seed in 0..60 {
        let report = Simulation::random(seed, &plan).expect("a run that holds");
        done += &report.faults.join("\n");
    }
    for what in [
        "kill",
        "power cut",
        "stop",
        "freeze",
        "isolate",
        "cut",
        "lose",
        "hold",
        "slow",
        "jumps",
        "drifts",
        "per change",
        "is full",
        "fails",
        "is mended",
        "is to fail",
        "has failed",
        "was torn",
        "is to flip a bit",
        "a bit flips",
        "is replaced",
        "reassign",
        "elect",
    ] {
        assert!(done.contains(what), "no run did: {what}");
    }
}

#[test]
fn random_runs_with_unclean_elections_still_end_in_one_log() {
    let plan = RunPlan { unclean: true, ..RunPlan::default() };
    run_all(0..100, &plan);
}

#[test]
fn random_runs_over_several_partitions_break_no_invariant() {
    let plan = RunPlan {
        partitions: 3,
        faults: Faults { lossy_crashes: false, ..Faults::ALL },
        ..RunPlan::default()
    };
    run_all(0..60, &plan);
}

#[test]
fn random_runs_with_a_consumer_group_take_no_committed_offset_back() {
    let plan = RunPlan { partitions: 3, members: 3, ..RunPlan::default() };
    run_all(0..100, &plan);
}

#[test]
fn random_runs_with_members_of_both_protocols_that_come_and_go() {
    let plan = RunPlan { partitions: 3, members: 1, subscribers: 2, ..RunPlan::default() };
    run_all(0..25, &plan);
}

#[test]
fn random_runs_with_members_of_the_new_protocol_and_eager_cleaners() {
    let plan = RunPlan { subscribers: 3, cleaning: true, ..RunPlan::default() };
    run_all(0..15, &plan);
}

#[test]
fn random_runs_with_consumers_that_read_from_the_replica_in_their_rack() {
    run_all(0..150, &RunPlan { racks: true, ..RunPlan::default() });
    run_all(0..50, &RunPlan { racks: true, unclean: true, ..RunPlan::default() });
    run_all(0..15, &RunPlan { racks: true, cleaning: true, ..RunPlan::default() });
}

#[test]
fn random_runs_with_transactions_break_none_of_them() {
    run_all(0..100, &RunPlan { transactions: 2, ..RunPlan::default() });
    run_all(0..50, &RunPlan { transactions: 2, racks: true, ..RunPlan::default() });
    run_all(0..50, &RunPlan { transactions: 3, partitions: 3, ..RunPlan::default() });
}

#[test]
fn random_runs_with_eager_cleaners_lose_no_last_record_of_a_key() {
    let plan = RunPlan { cleaning: true, members: 2, ..RunPlan::default() };
    run_all(0..40, &plan);
}
