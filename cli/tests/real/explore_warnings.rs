//! Warnings from a search to their replay, and the runs that supervision could misjudge.

use serde_json::Value;

use super::scenario_applications::{RUN, project, run};
use super::scenario_files::assert_contains;
use crate::support::{permit, workspace_root};

/// Its first restart in each run dies of SIGSEGV.
const CRASHING: (&str, &str) = (
    "--service",
    "a=@cd $HIGHWATER_INSTANCE_DIR
    if [ -e started ] && mkdir crashed; then kill -SEGV $$; fi
    touch started; get in g$$ | put out",
);
const INPUT: &str = "steps: [produce: {topic: in, values: [a, b]}]";

#[test]
fn a_crash_that_a_restart_repairs_is_a_warning_with_a_strict_replay() {
    let _permit = permit::heavy();
    let project = project(INPUT);
    let printed = run(&project, "explore a.yaml --runs 1 --json --junit j.xml", &[CRASHING], 0);
    let json: Value =
        serde_json::Deserializer::from_str(&printed).into_iter().next().unwrap().unwrap();
    let warning = &json["warnings"][0];
    assert_eq!(
        (&warning["id"], &warning["file"]),
        (&"crashed@a".into(), &"findings/warning-1.yaml".into())
    );
    assert_contains(
        &printed,
        &["Warning 1: The program crashes", "signal 11", "--strict", "and 1 warning"],
    );
    assert_contains(&project.read("j.xml"), &["failures=\"0\"", "warning crashed@a"]);
    assert_contains(&project.read("findings/report.html"), &["id=\"warning-1\"", "crashed@a"]);

    let replay = "scenario run findings/warning-1.yaml --real";
    assert_contains(&run(&project, replay, &[CRASHING], 0), &["warning crashed@a"]);
    let strict = run(&project, &format!("{replay} --strict"), &[CRASHING], 1);
    assert_contains(&strict, &["result: FAILED because of --strict", "signal 11"]);
    assert!(!strict.contains("PASSED"), "{strict}");
    let accepted = run(&project, &format!("{replay} --strict --accept crashed@a"), &[CRASHING], 0);
    assert_contains(&accepted, &["result: PASSED", "accepted warning crashed@a"]);
    assert!(!accepted.contains("matched no finding"), "{accepted}");
}

#[test]
fn a_strict_search_makes_a_warning_a_finding() {
    let _permit = permit::heavy();
    let project = project(INPUT);
    let printed = run(&project, "explore a.yaml --runs 1 --strict --junit j.xml", &[CRASHING], 1);
    assert_contains(&printed, &["Finding 1: The program crashes", "finding-1.yaml --real"]);
    assert_contains(&project.read("j.xml"), &["warning crashed@a", "<failure"]);
}

#[test]
fn a_service_that_ignores_sigterm_hangs_unless_it_always_does() {
    let _permit = permit::shared();
    let service = ("--service", "a=@trap '' TERM; get in g | put out; sleep 600");
    for (usual, status) in [("", 1), ("shutdown-hangs", 0)] {
        let project = project(&format!(
            "steps:
- produce: {{topic: in, values: [a, b]}}
- start-command
- expect-output: {{records: {{out: [{{ids: [a, b]}}]}}, usual_warnings: {{a: [{usual}]}}}}"
        ));
        let printed = run(&project, &format!("{RUN} --strict"), &[service], status);
        assert_eq!(printed.contains("warning shutdown-hangs@a"), status == 1, "{printed}");
    }
}

#[test]
fn input_in_a_topic_that_the_consumer_has_yet_to_find_is_not_lost() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- produce: {topic: in, values: [a, b]}
- start-command
- await-output: 2
- produce: {topic: mid, values: [c, d]}
- expect-output: {restart: true, records: {out: [{ids: [a, b, c, d]}]}}",
    );
    let service = "a=@get in g | put out; sleep 7; get mid g | put out; sleep 600";
    run(&project, RUN, &[("--service", service)], 0);
}

#[test]
fn a_program_that_only_repeats_its_writes_makes_no_progress() {
    let _permit = permit::shared();
    let project =
        project("steps: [expect-output: {timeout_ms: 2s, records: {out: [{ids: [a, b]}]}}]");
    let service = ("--service", "a=@while sleep 0.2; do echo a; done | put out");
    let printed = run(&project, &format!("{RUN} --command-timeout 8"), &[service], 1);
    assert_contains(&printed, &["no progress, with 1 record missing"]);
}

#[test]
fn a_topic_that_the_service_never_reads_does_not_turn_a_loss_into_a_stall() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- produce: {topic: in, values: [a, b]}
- start-command
- produce: {topic: mid, values: [c]}
- expect-output: {unread_topics: [mid], records: {out: [{ids: [a, b]}]}}",
    );
    let service = ("--service", "a=@get in g | grep --line-buffered a | put out; sleep 600");
    assert_contains(&run(&project, RUN, &[service], 1), &["1 record lost"]);
}

const NO_RECORDS: &str =
    "steps: [produce: {topic: in, values: [a, b]}, start-command, expect-output: {}]";

/// A service whose third heartbeat comes after `first` seconds, and each further one after `interval`.
fn member(name: &str, first: u32, interval: u32) -> String {
    let program = workspace_root().join("cli/tests/programs/scripted_member.py");
    let command = format!("python3 '{}' {name} {first} {interval}", program.display());
    format!("{name}=@echo started | put out; exec {command}")
}

#[test]
#[ignore = "needs python3"]
fn a_run_without_records_lasts_until_stopped_heartbeats_show() {
    let _permit = permit::shared();
    let service = ("--service", &*member("a", 600, 600));
    let printed = run(&project(NO_RECORDS), &format!("{RUN} --strict --check true"), &[service], 1);
    assert_contains(&printed, &["warning protocol@a", "after its last heartbeat"]);
}

#[test]
#[ignore = "needs python3"]
fn heartbeats_that_stop_after_a_trigger_during_the_wait_show_too() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- produce: {topic: in, values: [a, b]}
- trigger: {api: Heartbeat, skip: 2, steps: [sleep: 1ms]}
- start-command
- expect-output: {}",
    );
    let service = ("--service", &*member("a", 10, 600));
    let printed = run(&project, &format!("{RUN} --strict"), &[service], 1);
    assert_contains(&printed, &["warning protocol@a", "after its last heartbeat"]);
}

#[test]
#[ignore = "needs python3"]
fn a_long_interval_that_early_heartbeats_hide_gets_no_warning() {
    let _permit = permit::shared();
    let service = ("--service", &*member("a", 35, 35));
    let printed = run(&project(NO_RECORDS), &format!("{RUN} --strict --check true"), &[service], 0);
    assert_contains(&printed, &["result: PASSED"]);
}

#[test]
#[ignore = "needs python3"]
fn the_wait_for_a_heartbeat_does_not_use_up_the_command_timeout() {
    let _permit = permit::shared();
    // Its next heartbeat fails, so the member has to become idle again.
    let project = project(
        "steps:
- produce: {topic: in, values: [a, b]}
- trigger: {api: Fetch, steps: [expire-member: {group: a}]}
- start-command
- expect-output: {}",
    );
    let service = ("--service", &*member("a", 20, 600));
    let printed = run(&project, &format!("{RUN} --command-timeout 12"), &[service], 0);
    assert_contains(&printed, &["result: PASSED"]);
}

#[test]
#[ignore = "needs python3"]
fn members_that_are_overdue_in_turn_do_not_keep_a_run_going() {
    let _permit = permit::shared();
    let members = [member("a", 7, 14), member("b", 14, 14)];
    let services = members.each_ref().map(|it| ("--service", it.as_str()));
    let printed = run(&project(NO_RECORDS), &format!("{RUN} --strict --check true"), &services, 0);
    assert_contains(&printed, &["result: PASSED"]);
}
