//! Random runs that have found a defect. Each test also checks that its run still gets into the
//! situation of that defect, because a change to the generator or to the nodes' timing gives a seed
//! another run.
//!
//! If a run no longer does, `HIGHWATER_SEEDS=from..to` makes its test search for another seed.

use std::time::Duration;

use protocol::NodeId;
use replication::bugs::HistoricalBug;
use replication::trace::{Event, Why};
use testkit::sim::{Faults, RandomRun, Recording, RunReport, ShareGroups, SimPlan, TraceEntry};

use crate::support::seeds_from_env;

/// The files from which a tiered log knows the leader epochs of its remote records.
const EPOCH_FILES: [&str; 2] = ["leader-epoch-checkpoint", "remote-log-checkpoint"];

/// One node's view of a run that has passed.
struct Run<'a> {
    node: NodeId,
    report: &'a RunReport,
    trace: &'a [TraceEntry],
}

impl Run<'_> {
    /// The time of the first fault whose description has all of `parts`.
    fn fault(&self, parts: &[&str]) -> Option<Duration> {
        let mut faults = self.report.faults.iter();
        let line = faults.find(|line| parts.iter().all(|part| line.contains(part)))?;
        let seconds = line.split_whitespace().next().and_then(|word| word.parse().ok());
        Some(Duration::from_secs_f64(seconds.expect("a fault's line starts with its time")))
    }

    /// The time by which the node has had damage to each of `files`.
    fn damage(&self, files: &[&str]) -> Option<Duration> {
        let place = format!("on node {}, ", self.node);
        files.iter().try_fold(Duration::ZERO, |at, file| Some(at.max(self.fault(&[&place, file])?)))
    }

    /// The node's events from the time `from` on.
    fn entries(&self, from: Duration) -> impl Iterator<Item = &TraceEntry> {
        self.trace
            .iter()
            .filter(move |entry| entry.node == self.node && entry.at.monotonic.0 >= from)
    }

    /// The time of the node's first matching event in the run's topic, from the time `from` on.
    fn event(&self, from: Duration, matches: impl Fn(&Event) -> bool) -> Option<Duration> {
        let is_in_topic = |event: &Event| event.partition().is_some_and(|name| &*name.topic == "t");
        let found =
            self.entries(from).find(|entry| is_in_topic(&entry.event) && matches(&entry.event));
        found.map(|entry| entry.at.monotonic.0)
    }
}

#[track_caller]
fn assert_seed(seed: u64, is_reached: impl Fn(u64) -> bool) {
    let found = [seed]
        .into_iter()
        .chain(seeds_from_env().unwrap_or_default())
        .find(|seed| is_reached(*seed));
    assert_eq!(
        found,
        Some(seed),
        "seed {seed} no longer reaches the situation; left is one that does"
    );
}

/// The run must pass, and `situation` must find something on one of its nodes.
#[track_caller]
fn assert_reaches<T>(plan: &SimPlan, seed: u64, situation: impl Fn(&Run<'_>) -> Option<T>) {
    assert_seed(seed, |seed| {
        let recording = Recording::default();
        let result = RandomRun::new(plan.script(seed), plan).play(Some(&recording));
        let report = &result.unwrap_or_else(|failure| panic!("{}", failure.whole));
        let trace = &recording.trace.since(0);
        (1..=3).any(|node| situation(&Run { node: NodeId(node), report, trace }).is_some())
    });
}

/// The run must pass, and violate `invariant` once the defect is switched on again.
#[track_caller]
fn assert_exposes(plan: &SimPlan, seed: u64, bug: HistoricalBug, invariant: &str) {
    let buggy = with!(plan.clone(), bugs = vec![bug]);
    assert_seed(seed, |seed| {
        plan.run(seed).unwrap_or_else(|error| panic!("{error:?}"));
        let result = RandomRun::new(buggy.script(seed), &buggy).play(None);
        result.is_err_and(|failure| failure.by == invariant)
    });
}

fn tiered() -> SimPlan {
    with!(SimPlan::default(), tiering = true)
}

fn tiered_with_transactions() -> SimPlan {
    with!(tiered(), transactions = 2, racks = true)
}

fn becomes_leader(event: &Event) -> bool {
    matches!(event, Event::BecameLeader { .. })
}

fn lowers_high_watermark(event: &Event) -> bool {
    matches!(event, Event::HighWatermarkMoved { from, to, why: Why::LeaderToldUs, .. } if to < from)
}

/// After a restore, the tier has two histories for the leader to choose from (R07).
#[test]
fn a_leader_without_its_epochs_finds_its_own_history_in_the_tier() {
    assert_reaches(&tiered(), 169_404_774, |run| {
        let restored = run.fault(&["back up the running cluster"])?;
        let lost = run.damage(&EPOCH_FILES)?.max(run.damage(&["remote-copy-checkpoint"])?);
        run.event(lost, becomes_leader).filter(|_| restored < lost)
    });
}

/// Recovery reads the batch again, so it neither truncates the log nor takes it offline.
#[test]
fn a_corrupt_read_does_not_truncate_a_log_that_recovers_its_producer_state() {
    assert_reaches(&tiered(), 169_702_055, |run| {
        let lost = run.damage(&[".snapshot", "remote-log-checkpoint"])?;
        let corrupted = run.fault(&[&format!("node {} hit silent corruption", run.node)])?;
        let offline = run.event(lost, |event| event.why() == Why::LogDirectoryFailed);
        (lost < corrupted && offline.is_none()).then_some(())
    });
}

/// The log looks untiered, but an empty index must not let consumers read aborted records (INV-X1).
#[test]
fn a_tiered_log_without_its_checkpoints_rebuilds_its_transaction_index() {
    assert_reaches(&tiered_with_transactions(), 51, |run| {
        let emptied = run.damage(&[".txnindex is shortened from 34 to 0 bytes"])?;
        let lost = emptied.max(run.damage(&EPOCH_FILES)?);
        run.event(lost, |event| matches!(event, Event::FetchServed { reader: NodeId(-1), .. }))
    });
}

/// The checker reads this log again, and must remember which markers were committed (INV-X3).
#[test]
fn a_replica_without_its_producer_state_may_lower_its_high_watermark() {
    assert_reaches(&tiered_with_transactions(), 171_611_025, |run| {
        let lost = run.damage(&EPOCH_FILES)?.max(run.damage(&[".snapshot"])?);
        run.event(lost, lowers_high_watermark)
    });
}

/// A former leader's high watermark falls back onto a committed marker, and it then compacts (INV-X3).
#[test]
fn compaction_does_not_uncommit_a_marker_above_a_lowered_high_watermark() {
    assert_reaches(&with!(SimPlan::default(), transactions = 2, cleaning = true), 1324, |run| {
        let led = run.event(Duration::ZERO, becomes_leader)?;
        run.event(led, lowers_high_watermark).filter(|_| run.report.cleaned > 0)
    });
}

#[test]
fn a_broker_starts_with_two_logs_of_a_partition() {
    assert_reaches(&with!(SimPlan::default(), operations = Some(true)), 503, |run| {
        let recovered = Vec::from_iter(
            run.entries(Duration::ZERO)
                .filter(|entry| matches!(entry.event, Event::LogRecovered { .. }))
                .map(|entry| (entry.at.monotonic, entry.event.partition())),
        );
        (1..recovered.len()).find(|at| recovered[..*at].contains(&recovered[*at]))
    });
}

#[test]
fn a_run_repairs_a_file_that_takes_one_of_two_log_directories_offline() {
    let rules = "damage-not-repaired".parse().expect("a difference");
    assert_reaches(&with!(tiered(), operations = Some(true), rules = rules), 171_700_812, |run| {
        let damaged = run.damage(&["removal-offset-checkpoint is shortened"])?;
        let killed = format!("kill {}, which has an offline log directory", run.node);
        run.fault(&[&killed]).filter(|at| damaged < *at)
    });
}

/// The broker must not claim a clean shutdown, although it has set aside a log without a topic id.
#[test]
fn a_stray_does_not_hide_a_deleted_log() {
    assert_reaches(&tiered(), 173_006_759, |run| {
        let unidentified = run.damage(&["partition.metadata"])?;
        let stopped = run.fault(&[&format!("stop {}", run.node)])?;
        let deleted = run.fault(&[&format!("t-0 of node {} is deleted", run.node)])?;
        [unidentified, stopped, deleted].is_sorted().then_some(())
    });
}

/// The share coordinator's pruning deletes the epochs that would show the divergence (T11).
#[test]
fn pruning_does_not_hide_a_followers_divergence() {
    // The defect needs a log start offset that a crash can lower.
    let rules = "damage-not-repaired".parse().expect("a difference");
    let plan = with!(SimPlan::default(), share_groups = ShareGroups::Always, rules = rules);
    assert_exposes(&plan, 106_426, HistoricalBug::DeletedRecordsUnverified, "I1");
}

/// The run must survive the `damage` of a `file`, and fail `by` it once nothing is repaired.
#[track_caller]
fn assert_damage_spreads(plan: SimPlan, seed: u64, (file, damage): (&str, &str), by: &str) {
    let faults = Faults { bit_flips: true, lossy_crashes: true, elections: true, ..Faults::NONE };
    let plan =
        with!(plan, faults = faults, patterns = Vec::new(), share_groups = ShareGroups::Never);
    let plan = with!(plan, operations = Some(false));
    let buggy = with!(plan.clone(), bugs = vec![HistoricalBug::DamageNotRepaired]);
    assert_seed(seed, |seed| {
        let script = buggy.script(seed);
        let mut events = script.events.iter().map(|event| event.to_string());
        events.any(|event| event.contains(&format!("its files is {damage}")))
            && RandomRun::new(script, &buggy).play(None).is_err_and(|failure| {
                failure.by.starts_with(by) && failure.whole.contains(&format!("{file} is {damage}"))
            })
            && plan.run(seed).is_ok()
    });
}

/// Only a replica that has lost its manifest has the latest records.
#[test]
fn the_checker_follows_a_damaged_leader() {
    let plan = with!(tiered(), transactions = 2);
    assert_reaches(&plan, 921_000_788, |run| {
        run.event(run.damage(&["log-manifest"])?, becomes_leader)
    });
}

/// The others have shorter logs, which must not win the comparison (C09).
#[test]
fn a_lost_manifest_does_not_cost_the_longest_log_its_election() {
    let plan = with!(tiered(), transactions = 2);
    assert_reaches(&plan, 921_004_431, |run| {
        run.event(run.damage(&["log-manifest is lost"])?, becomes_leader)
    });
}

/// The other replica is a deposed leader, whose longer log lacks a committed record.
#[test]
fn a_lost_manifest_does_not_cost_the_last_leader_its_claim() {
    assert_reaches(&with!(tiered(), transactions = 2), 941_004_351, |run| {
        run.event(run.damage(&["log-manifest is shortened"])?, becomes_leader)
    });
}

/// The producer state would lack the batches of the lost segment.
#[test]
fn local_retention_does_not_end_a_repair() {
    assert_reaches(&with!(tiered(), transactions = 2), 941_005_992, |run| {
        run.damage(&["t-0/", ".log is deleted"])
    });
}

#[test]
fn a_wrong_base_offset_leaves_no_hole() {
    assert_damage_spreads(
        SimPlan::default(),
        327,
        (".log", "given a wrong bit"),
        "the read at offset",
    );
}

#[test]
fn a_zeroed_time_index_does_not_expire_its_segment() {
    assert_damage_spreads(
        SimPlan::default(),
        12_735,
        (".timeindex", "zeroed"),
        "damage has deleted",
    );
}

#[test]
fn a_late_heartbeat_does_not_take_a_share_consumers_new_assignment() {
    let plan = with!(SimPlan::default(), share_groups = ShareGroups::Always);
    assert_exposes(&plan, 408_436, HistoricalBug::AssignmentSentOnce, "S3");
}
