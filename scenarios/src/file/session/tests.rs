//! Triggers in the simulator.

use testkit::harness::Harness;

use crate::file::{Report, RunOptions, ScenarioFile, Verdict};

fn run(steps: &str) -> Report {
    let text =
        format!("version: 1\ntitle: t\ntopics: {{t: {{replicas: [[1, 2, 3]]}}}}\nsteps:\n{steps}");
    let file = ScenarioFile::parse("t.yaml", text.as_bytes()).unwrap_or_else(|it| panic!("{it}"));
    let mut cluster = Harness::new(file.simulation(1).expect("the cluster starts"));
    file.report_on(&mut cluster, &RunOptions::default(), &mut |_| {})
}

#[track_caller]
fn assert_passes(steps: &str, hits: &[u64]) -> Report {
    let report = run(steps);
    assert_eq!(report.verdict, Verdict::Passed, "{}", report.transcript);
    assert_eq!(Vec::from_iter(report.faults.iter().map(|it| it.hits)), hits);
    report
}

#[test]
fn the_steps_run_before_and_after_the_request_is_applied() {
    let report = assert_passes(
        "- trigger: {api: Produce, steps: [sleep: 100, expect: {topic: t, log_end: 0}]}
- trigger: {api: Produce, when: after, steps: [expect: {topic: t, high_watermark: 1}]}
- produce: {topic: t, values: [a]}",
        &[1, 1],
    );
    assert_eq!(report.transcript.matches("   ok: ").count(), 2, "{}", report.transcript);
    assert_eq!(report.omissions, [""; 0]);
}

#[test]
fn a_discarded_request_is_never_applied() {
    assert_passes(
        "- trigger: {api: Produce, skip: 1, discard: true}
- produce: {topic: t, values: [a]}
- produce: {topic: t, values: [b], pending: true, error: NETWORK_EXCEPTION}
- await-produce
- expect: {topic: t, values: [a]}",
        &[1],
    );
}

#[test]
fn a_trigger_fires_during_a_wait_and_names_results() {
    assert_passes(
        "- produce: {topic: t, values: [a]}
- trigger: {api: Fetch, when: after, steps: [{isolate: 'leader:t', as: old}]}
- consume: {topic: t, pending: true, values: [a]}
- wait: {topic: t, not_leader: 1}
- await-consume
- expect: {topic: t, not_leader: $old}",
        &[1],
    );
}

#[test]
fn an_unreached_trigger_is_reported_and_does_not_fail_the_run() {
    let report = assert_passes(
        "- trigger: {api: Produce, skip: 1, steps: [expect: {topic: t, log_end: 9}]}
- produce: {topic: t, values: [a]}",
        &[0],
    );
    let [omission] = report.omissions.as_slice() else { panic!("{:?}", report.omissions) };
    assert!(omission.starts_with("never reached: the trigger on line 5"), "{omission}");
    assert!(report.transcript.contains(omission));
}

#[test]
fn a_failure_names_the_step_in_the_trigger() {
    let report = run("- trigger: {api: Produce, steps: [expect: {topic: t, log_end: 9}]}
- produce: {topic: t, values: [a]}");
    assert!(report.reason.contains("t.yaml:5: log_end"), "{}", report.reason);
    assert_eq!(report.faults[0].hits, 1);
}

#[test]
fn a_step_that_cannot_be_interrupted_reports_it() {
    let report = run("- trigger: {api: Fetch}\n- consume: {topic: t}");
    assert!(report.reason.contains("use `pending: true`"), "{}", report.reason);
}
