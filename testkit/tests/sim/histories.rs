//! Client histories of random runs pass the history checker, and recording does not affect a run.

use testkit::history::{Action, Phase, Recorder, Report, Rule, check, read_history, write_history};
use testkit::sim::{FaultPattern, Faults, RandomRun, Recording, RunFailure, RunReport, SimPlan};

fn recorded(seed: u64, plan: &SimPlan) -> (Recorder, Report) {
    let recording = Recording::default();
    RandomRun::new(plan.script(seed), plan).play(Some(&recording)).expect("the run passes");
    let report = check(&recording.history.operations());
    (recording.history, report)
}

#[test]
fn random_runs_produce_valid_histories() {
    let mut runs_with_commits = 0;
    for seed in 0..4 {
        let plan = with!(SimPlan::default(), partitions = 2, transactions = 2);
        let (recorder, report) = recorded(seed, &plan);
        assert_eq!(report.broken, [], "seed {seed}");
        assert!(report.acknowledged > 5 && report.polls > 10, "seed {seed}: {report:?}");
        runs_with_commits += usize::from(report.committed > 0);
        assert_eq!(report.unseen, 0, "seed {seed}: the final read should return every record");
        let mut text = Vec::new();
        write_history(&recorder.operations(), &mut text).expect("write to memory");
        assert_eq!(read_history(&text[..]).expect("a history"), recorder.operations());
    }
    // An outage can last for a whole run, and then no transaction commits.
    assert!(runs_with_commits >= 2, "only {runs_with_commits} runs committed a transaction");
}

#[test]
fn histories_are_valid_across_disk_losses() {
    let patterns = FaultPattern::DISK_LOSSES.to_vec();
    let plan = with!(SimPlan::default(), faults = Faults::NONE, patterns = patterns);
    for seed in 0..3 {
        let (_, report) = recorded(seed, &plan);
        assert_eq!(report.broken, [], "seed {seed}");
        assert!(report.acknowledged > 0 && report.unseen == 0, "seed {seed}: {report:?}");
    }
}

#[test]
fn recording_does_not_change_the_run() {
    let plan = SimPlan::default();
    let (first, _) = recorded(7, &plan);
    let (second, _) = recorded(7, &plan);
    assert_eq!(first.operations(), second.operations());
    let recording = Recording::default();
    let written = RandomRun::new(plan.script(7), &plan).play(Some(&recording));
    let other = RandomRun::new(plan.script(7), &plan).play(None);
    let fingerprint = |report: Result<RunReport, RunFailure>| report.expect("a run").fingerprint;
    assert_eq!(fingerprint(written), fingerprint(other));
}

#[test]
fn checker_detects_records_removed_from_the_final_read_or_a_poll() {
    let (recorder, _) = recorded(1, &SimPlan::default());
    let mut operations = recorder.operations();
    let last = operations.iter_mut().rev().find_map(|operation| match &mut operation.act {
        Action::Poll { records, is_final: true, .. } if operation.phase == Phase::Ok => {
            Some(records)
        }
        _ => None,
    });
    last.and_then(Vec::pop).expect("a last record");
    let broken = check(&operations).broken;
    assert!(broken.iter().any(|broken| broken.rule == Rule::Lost), "{broken:?}");

    let mut operations = recorder.operations();
    let poll = operations.iter_mut().find_map(|operation| match &mut operation.act {
        Action::Poll { records, .. } if records.len() > 2 => Some(records),
        _ => None,
    });
    poll.expect("a poll of three records").remove(1);
    let broken = check(&operations).broken;
    assert!(broken.iter().any(|broken| broken.rule == Rule::Gap), "{broken:?}");
}
