//! Random runs, and the steps that they are made of.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use scenarios::file::{RunOptions, ScenarioFile, UserCommand};
use scenarios::internal::{has_skipped_step, prepare_search};
use serde_json::{Value, json};

use super::scenario_applications::{project, run};
use super::scenario_files::{Project, assert_contains};
use crate::support::{load, permit};

const REPLAY: &str = "scenario run a.yaml --real";

#[test]
fn streamed_input_is_written_once_through_faults_and_a_failed_service_is_restarted_meanwhile() {
    let _permit = permit::heavy();
    let values = Vec::from_iter((0..20).map(|index| format!("v{index}")));
    let list = values.join(", ");
    let file = format!(
        "version: 1
title: t
cluster: {}
topics: {{in: {{replicas: [[2, 3, 1]]}}, out: {{replicas: [[1]]}}}}
steps:
- start-command
- client-fault: {{action: unreachable, name: outage}}
- stream-input: {{entry: 0, duration_ms: 1500, burst: 2}}
- supervise: 500
- kill: 2
- wait: {{topic: in, values: [{list}]}}
- {{kill: 2, may_fail: true}}
- release: {{name: outage}}
- expect-output: {{restart: true, records: {{out: [{{ids: [done]}}]}}}}",
        load::fast_yaml(3)
    );
    let batches =
        Value::from_iter(values.iter().map(|value| json!({"topic": "in", "values": [value]})));
    let project = project("");
    fs::write(project.0.path().join("a.yaml"), file).expect("a file");
    let data = json!({"version": 1, "input": [batches]}).to_string();
    fs::write(project.0.path().join("a.data.json"), data).expect("a file");
    let service = "a=@cd $HIGHWATER_INSTANCE_DIR; mkdir first && exit 1
        until echo done | put out; do sleep 0.2; done; sleep 600";
    let printed = run(&project, REPLAY, &[("--service", service)], 0);
    assert_contains(&printed, &["restart the command", "skipped: "]);
}

#[test]
fn the_time_of_a_supervise_step_begins_when_the_program_has_started_up() {
    let _permit = permit::shared();
    let project = project("steps: [start-command, supervise: 1, kill-command, expect-output: {}]");
    let slow = "a=@timeout --foreground 2 sh -c 'while :; do :; done'; echo yes > loaded
        echo a | put out; sleep 600";
    run(&project, REPLAY, &[("--service", slow)], 0);
    assert_eq!(project.read("loaded"), "yes\n");
}

#[test]
fn the_steps_between_two_supervise_steps_do_not_shift_the_schedule() {
    let _permit = permit::shared();
    let project = project(
        "steps: [start-command, supervise: 1, sleep: 8s, supervise: 8000, kill-command, expect-output: {}]",
    );
    let service = "a=@echo no > late; echo a | put out; sleep 15; echo yes > late; sleep 600";
    run(&project, REPLAY, &[("--service", service)], 0);
    assert_eq!(project.read("late"), "no\n");
}

#[test]
fn only_the_first_run_of_a_plan_skips_the_faults_that_come_during_a_stall() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- start-command
- supervise: 5000
- client-fault: {api: Produce, action: disconnect}
- kill-command
- expect-output: {}",
    );
    let file = ScenarioFile::parse("a.yaml", project.read("a.yaml").as_bytes()).expect("valid");
    let producer = "echo a | $0 produce --bootstrap-server $KAFKA_BOOTSTRAP_SERVERS --topic out";
    let words = ["sh", "-c", &format!("{producer}; sleep 600"), crate::support::BINARY];
    let command = UserCommand::new(&words.map(Into::into), Duration::from_secs(60));
    let mut options = RunOptions::default();
    options.command = Some(command.expect("a command"));
    let faults = [true, false].map(|spares_stalled| {
        prepare_search(&mut options, Arc::default(), None, spares_stalled);
        file.report_real(crate::support::cluster(), &options, &mut |_| {}).faults.len()
    });
    assert_eq!(faults, [0, 1]);
}

#[test]
fn a_trigger_reports_that_one_of_its_steps_was_skipped() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- trigger: {name: futile, api: Produce, steps: [{start: 1, may_fail: true}]}
- trigger: {name: useful, api: Metadata, steps: [sleep: 1ms]}
- start-command
- expect-output: {records: {out: [{ids: [a]}]}}",
    );
    let file = ScenarioFile::parse("a.yaml", project.read("a.yaml").as_bytes()).expect("valid");
    let producer = "echo a | $0 produce --bootstrap-server $KAFKA_BOOTSTRAP_SERVERS --topic out";
    let words = ["sh", "-c", producer, crate::support::BINARY];
    let command = UserCommand::new(&words.map(Into::into), Duration::from_secs(60));
    let mut options = RunOptions::default();
    options.command = Some(command.expect("a command"));
    let report = file.report_real(crate::support::cluster(), &options, &mut |_| {});
    let skipped = ["futile", "useful"].map(|name| has_skipped_step(&report, Some(&name.into())));
    assert_eq!(skipped, [true, false], "{}", report.transcript);
}

#[test]
fn a_replay_repeats_itself_until_a_run_fails() {
    let _permit = permit::shared();
    let project = project("repeat: 3\nsteps: [expect-output: {records: {out: [{ids: [a]}]}}]");
    let racy = [("--service", "a=@mkdir once && echo a | put out || echo b | put out")];
    let printed = run(&project, REPLAY, &racy, 1);
    assert_contains(&printed, &["this run passed", "run 2 of 3", "lost"]);
    assert!(!printed.contains("run 3 of 3") && !printed.contains("PASSED"), "{printed}");
    fs::remove_dir(project.0.path().join("once")).expect("the first run's directory");
    assert_contains(&run(&project, &format!("{REPLAY} --repeat 1"), &racy, 0), &["PASSED"]);
    let printed = run(&project, REPLAY, &[("--service", "a=@echo a | put out")], 0);
    assert_contains(&printed, &["all 3 runs passed"]);
}

#[test]
fn a_producer_that_a_step_terminates_owes_only_what_was_acknowledged() {
    let _permit = permit::shared();
    for (argument, status) in [("may_be_terminated: true, ", 0), ("", 1)] {
        let project = project(&format!(
            "steps:
- start-command
- wait: {{topic: out, values: [a]}}
- terminate-command
- expect-output: {{{argument}records: {{out: [{{ids: [a, b]}}]}}}}"
        ));
        let producer = "a=@trap 'exit 0' TERM; echo a | put out; sleep 600 & wait";
        let printed = run(&project, REPLAY, &[("--service", producer)], status);
        assert_contains(&printed, &[if status == 0 { "never acknowledged" } else { "lost" }]);
    }
}

#[test]
fn a_check_cannot_be_allowed_to_fail() {
    let file = "version: 1\ntitle: t\nsteps: [{expect: {controller: any}, may_fail: true}]";
    let printed = Project::new(&[("a.yaml", file)]).run("scenario run a.yaml", None, 1);
    assert_contains(&printed, &["`expect` cannot have `may_fail`"]);
}

#[test]
fn a_search_reports_how_many_random_runs_it_had_and_what_they_hit() {
    let _permit = permit::heavy();
    let project = project("steps: [produce: {topic: in, values: [a, b]}]");
    let mut command = project.command("explore a.yaml --only random --runs 3 --json", None);
    let copier = "a=. ./clients; until get in g$$ > $HIGHWATER_RUN_DIR/$$; do :; done
        until put out < $HIGHWATER_RUN_DIR/$$; do :; done";
    command.args(["--service", copier]).env("HIGHWATER", crate::support::BINARY);
    let output = command.output().expect("highwater runs");
    let result: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let (coverage, random) = (&result["coverage"], &result["coverage"]["random"]);
    let plans = coverage["plans"].as_array().unwrap_or_else(|| panic!("{result}"));
    assert!(plans.len() == 3 && plans.iter().all(|plan| plan["category"] == "random runs"));
    let hit = |key: &str| random[key].as_object().map_or(0, serde_json::Map::len);
    assert!(random["runs"] != 0 && hit("behaviors") > 0 && hit("apis") > 0, "{result}");
    assert_contains(&coverage["not_checked"].to_string(), &["aimed faults"]);
}
