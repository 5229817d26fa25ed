//! Random runs of each workload must satisfy the invariants and recover.
//!
//! Every plan has a short default sweep and an ignored `long_sweep`. `HIGHWATER_SEEDS=from..to`
//! overrides the seeds of both.

use testkit::sim::{Coverage, FaultPattern, Faults, RandomRun, ShareGroups, SimPlan};

use crate::support::seeds_from_env;

fn sweep(seed_count: u64, plan: &SimPlan) {
    let mut failures = Vec::new();
    for seed in seeds_from_env().unwrap_or(0..seed_count) {
        if let Err(error) = plan.run(seed) {
            println!("seed {seed}: {}", error.root_cause());
            failures.push(format!("{}\n{error:?}", plan.command(seed, &[])));
        }
    }
    assert!(failures.is_empty(), "{} runs failed; the first:\n{}", failures.len(), failures[0]);
}

/// Each entry is `name(short seed count, long seed count) { SimPlan fields }`.
macro_rules! sweeps {
    ($($name:ident($short:literal, $long:literal) { $($field:ident: $value:expr),* })*) => {$(
        mod $name {
            use super::*;

            fn plan() -> SimPlan {
                with!(SimPlan::default() $(, $field = $value)*)
            }

            #[test]
            fn short_sweep() {
                sweep($short, &plan());
            }

            #[test]
            #[ignore = "long sweep"]
            fn long_sweep() {
                sweep($long, &plan());
            }
        }
    )*};
}

sweeps! {
    default_plan(40, 1000) {}
    unclean_elections(8, 100) { unclean: true }
    unclean_elections_with_compaction(2, 30) { unclean: true, cleaning: true }
    three_partitions(4, 60) { partitions: 3, faults: Faults { lossy_crashes: false, ..Faults::ALL } }
    idle_partitions(3, 30) { partitions: 12 }
    disk_losses(10, 300) { faults: Faults::NONE, patterns: FaultPattern::DISK_LOSSES.to_vec(), members: 1 }
    classic_group(5, 100) { partitions: 3, members: 3 }
    mixed_protocol_group(5, 25) { partitions: 3, members: 1, kip848_members: 2 }
    kip848_group_with_compaction(3, 15) { kip848_members: 3, cleaning: true }
    classic_group_with_compaction(5, 40) { members: 2, cleaning: true }
    follower_fetching(8, 150) { racks: true }
    follower_fetching_with_unclean_elections(5, 50) { racks: true, unclean: true }
    follower_fetching_with_compaction(4, 15) { racks: true, cleaning: true }
    transactions(6, 100) { transactions: 2 }
    transactions_with_compaction(5, 60) { transactions: 2, cleaning: true }
    transactions_with_follower_fetching(5, 50) { transactions: 2, racks: true }
    transactions_on_three_partitions(5, 50) { transactions: 3, partitions: 3 }
    share_groups(8, 300) { share_groups: ShareGroups::Always }
    share_groups_with_unclean_elections(3, 100) { share_groups: ShareGroups::Always, unclean: true }
    operations(6, 300) { operations: Some(true) }
    tiering(6, 500) { tiering: true }
    tiering_with_unclean_elections(4, 150) { tiering: true, unclean: true }
    tiering_with_transactions(2, 100) { tiering: true, transactions: 2, racks: true }
    tiering_on_three_partitions(1, 30) { tiering: true, partitions: 3 }
}

/// A run that never leaves the local logs would pass every invariant of the tier.
#[test]
fn tiered_runs_use_the_tier() {
    let plan = with!(SimPlan::default(), tiering = true, share_groups = ShareGroups::Always);
    let mut total = Coverage::default();
    let mut missing = vec![
        "tier is unavailable",
        "tier takes",
        "in the tier after",
        "delete the records of t-0",
        "remote.storage.enable=false",
        "remote.log.copy.disable=true",
        "delete topic",
        "is shortened",
        "is lost with all its files",
        "back up the stopped cluster",
        "back up the running cluster",
    ];
    let is_covered = (0..40).any(|seed| {
        let mut coverage = Coverage::default();
        let run = RandomRun::new(plan.script(seed), &plan);
        let report = run.play_measured(None, &mut coverage).expect("the run passes");
        missing.retain(|event| !report.faults.iter().any(|line| line.contains(event)));
        total.merge(coverage);
        let summary = total.tiering_summary().expect("the cluster has a tier");
        let counts: Vec<u64> = summary.split([' ', '(']).filter_map(|it| it.parse().ok()).collect();
        let [_, _, reads, committed_reads, share_reads, ..] = counts[..] else {
            panic!("{summary}")
        };
        missing.is_empty() && !counts.contains(&0) && reads > committed_reads + share_reads
    });
    assert!(is_covered, "{:?}; never injected: {missing:?}", total.tiering_summary());
}

/// Faults outside the fault model are skipped, so check that none is always skipped.
#[test]
fn every_kind_of_fault_is_injected() {
    let mut missing = vec![
        "kill",
        "power loss",
        "stop",
        "freeze",
        "isolate",
        "block links",
        "in 1000 messages",
        "hold",
        "delay",
        "jumps",
        "drifts",
        "per write",
        "is full",
        "fails",
        "is repaired",
        "arm an I/O error",
        "hit an I/O error",
        "hit a torn write",
        "arm silent corruption",
        "bit flip",
        "is replaced",
        "is wiped",
        "with its metadata log",
        "is deleted",
        "is restored",
        "per sync",
        "reassign",
        "elect",
    ];
    for seed in 0..60 {
        let report = SimPlan::default().run(seed).expect("the run passes");
        missing.retain(|fault| !report.faults.iter().any(|line| line.contains(fault)));
        if missing.is_empty() {
            return;
        }
    }
    panic!("never injected: {missing:?}");
}

#[test]
fn every_invariant_applies_until_an_unclean_election_occurs() {
    let plan = with!(
        SimPlan::default(),
        unclean = true,
        faults = Faults::NONE,
        patterns = Vec::new(),
        bugs = vec![replication::bugs::HistoricalBug::AckedByAppendAlone]
    );
    let error = plan.run(0).expect_err("a write is acknowledged too early");
    assert!(format!("{error:#}").contains("INV-I2"), "{error:#}");
}

#[test]
fn reads_and_writes_are_corrupted_during_compaction_too() {
    let plan = with!(SimPlan::default(), cleaning = true);
    let mut scripts = (0..100).map(|seed| format!("{:?}", plan.script(seed).events));
    assert!(scripts.any(|events| events.contains("FlipsABit")));
}
