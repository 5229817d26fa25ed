//! The incremental check must see what the full check sees.
//!
//! The full check fails a step in which it finds something that the incremental one skipped. So if
//! a seed has the same outcome with both, nothing was missed or found late.
//! `HIGHWATER_SEEDS=from..to` overrides the seeds of the long sweep of workloads.

use std::ops::Range;

use replication::bugs::HistoricalBug;
use testkit::sim::{Coverage, FaultPattern, Faults, RandomRun, Recording, ShareGroups, SimPlan};

use crate::support::seeds_from_env;

/// A run's report or failure, what it checked, and its trace.
fn outcome(plan: &SimPlan, seed: u64) -> (Result<String, String>, Coverage, Vec<u8>) {
    let (recording, mut coverage) = (Recording::default(), Coverage::default());
    let run = RandomRun::new(plan.script(seed), plan);
    let result = run.play_measured(Some(&recording), &mut coverage);
    let mut trace = Vec::new();
    recording.trace.write_lines(&mut trace).expect("write to memory");
    let result = result.map(|report| format!("{report:?}")).map_err(|failure| failure.whole);
    (result, coverage, trace)
}

/// Compares both checks on each seed, and returns the number of seeds that fail.
fn compare(plan: &SimPlan, seeds: Range<u64>) -> usize {
    let full_plan = with!(plan.clone(), full_check = true);
    let failing = seeds.filter(|seed| {
        let command = plan.command(*seed, &[]);
        let (result, coverage, trace) = outcome(plan, *seed);
        let (full_result, full_coverage, full_trace) = outcome(&full_plan, *seed);
        assert_eq!((&result, coverage), (&full_result, full_coverage), "{command}");
        assert!(trace == full_trace, "{command}: the traces differ");
        result.is_err()
    });
    failing.count()
}

fn workloads() -> Vec<SimPlan> {
    let base = || with!(SimPlan::default(), share_groups = ShareGroups::Never);
    vec![
        base(),
        with!(base(), partitions = 12),
        with!(base(), transactions = 2),
        with!(base(), cleaning = true),
        with!(base(), unclean = true),
        with!(base(), faults = Faults::NONE, patterns = FaultPattern::DISK_LOSSES.to_vec()),
        with!(base(), share_groups = ShareGroups::Always),
        with!(base(), tiering = true),
    ]
}

#[test]
fn both_checks_agree_on_every_workload() {
    for (seed, plan) in (0..).zip(workloads()) {
        assert_eq!(compare(&plan, seed..seed + 1), 0);
    }
}

#[test]
fn both_checks_report_the_same_violation_in_the_same_step() {
    for bug in [
        HistoricalBug::TruncateToHighWatermark,
        HistoricalBug::AckedByAppendAlone,
        HistoricalBug::FencedReplicaJoins,
    ] {
        let plan = with!(SimPlan::default(), bugs = vec![bug]);
        assert!((0..100).any(|seed| compare(&plan, seed..seed + 1) > 0), "{bug:?} was not found");
    }
}

#[test]
#[ignore = "long sweep"]
fn long_sweep_of_every_workload() {
    for plan in workloads() {
        assert_eq!(compare(&plan, seeds_from_env().unwrap_or(0..40)), 0);
    }
    // With this many partitions, followers pace their fetches.
    let faults = Faults { slow_disks: false, ..Faults::ALL };
    assert_eq!(compare(&with!(SimPlan::default(), partitions = 400, faults = faults), 0..1), 0);
}

#[test]
#[ignore = "long sweep"]
fn long_sweep_of_every_bug() {
    let base = with!(SimPlan::default(), partitions = 4, transactions = 2, cleaning = true);
    let plans = HistoricalBug::ALL.iter().map(|bug| with!(base.clone(), bugs = vec![*bug]));
    assert!(plans.map(|plan| compare(&plan, 0..5)).sum::<usize>() > 0);
}
