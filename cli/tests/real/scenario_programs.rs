//! Triggers, instances and `expect-output`, with shell scripts around the console clients as programs.

use rustix::process::Signal;

use super::scenario_files::{Project, assert_contains};
use crate::support::process::Process;
use crate::support::{load, permit};

const RUN: &str = "scenario run a.yaml --real";
const PRODUCE: &str = r#""$0" produce --bootstrap-server {bootstrap} --topic out"#;
/// After a restart, which leaves a buffer, there may be nothing left to wait for.
const CONSUME: &str = r#""$0" consume --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic in \
    --group g --from-beginning --max-messages 2 \
    --timeout-ms $(if [ -e buffer ]; then echo 2000; else echo 60000; fi)"#;

fn project(steps: &str) -> Project {
    let cluster = load::fast_yaml(1);
    let head = format!("version: 1\ntitle: t\ncluster: {cluster}\ntopics: {{in: , out: }}");
    Project::new(&[("a.yaml", &format!("{head}\nsteps:\n{steps}\n"))])
}

#[test]
fn a_finding_fails_until_the_program_is_repaired() {
    let _permit = permit::shared();
    let project = project(
        "- produce: {topic: in, values: [a, b]}
- trigger: {api: Produce, topic: out, steps: [kill-command], discard: true}
- trigger: {api: EndTxn, steps: [kill-command]}
- start-command
- expect-output: {restart: true, records: {out: [{ids: [a, b]}]}}",
    );
    let copier = |redirect| {
        format!("cd $HIGHWATER_RUN_DIR; {CONSUME} {redirect} buffer; {PRODUCE} < buffer")
    };
    let restart = ["kill the command", "expire-member", "restart the command"];
    let printed = project.run(RUN, Some(&copier(">")), 1);
    assert_contains(&printed, &[&restart[..], &["FAILED: 2 records lost"]].concat());
    let printed = project.run(RUN, Some(&copier(">>")), 0);
    assert_contains(&printed, &[&restart[..], &["never reached: the trigger on line 8"]].concat());
}

#[test]
fn a_program_that_writes_nothing_does_not_pass() {
    let _permit = permit::shared();
    for (script, timeout, reason) in [
        ("true", "60s", "lost"),
        ("exit 3", "60s", "status 3, although no fault"),
        ("sleep 600", "200ms", "no progress"),
    ] {
        let records = "records: {out: [{ids: [a]}]}";
        let project = project(&format!("- expect-output: {{timeout_ms: {timeout}, {records}}}"));
        assert_contains(&project.run(RUN, Some(script), 1), &["FAILED", reason]);
    }
    assert_contains(&project("- expect-output").run(RUN, Some("true"), 1), &["wrote no records"]);
}

#[test]
fn a_producer_that_reports_its_failure_passes() {
    let _permit = permit::shared();
    let project = project(
        "- client-fault: {api: Produce, action: error, error: TOPIC_AUTHORIZATION_FAILED, count: 1}
- expect-output: {records: {out: [{ids: [a]}]}}",
    );
    project.run(RUN, Some(&format!("echo a | {PRODUCE} --sync")), 0);
    let printed = project.run(RUN, Some(&format!("echo a | {PRODUCE} --sync; true")), 1);
    assert_contains(&printed, &["FAILED: 1 record lost"]);
}

#[test]
fn what_the_steps_left_broken_is_repaired_and_an_idle_service_is_stopped() {
    let _permit = permit::shared();
    let project = project(
        "- trigger: {api: Metadata, steps: [freeze-command]}
- client-fault: {api: Produce, action: error, error: NOT_ENOUGH_REPLICAS}
- expect-output: {records: {out: [{ids: [a]}]}}",
    );
    let printed = project.run(RUN, Some(&format!("echo a | {PRODUCE}; sleep 600")), 0);
    assert_contains(
        &printed,
        &["repair: thaw", "end the client fault of line 7", "stop the command"],
    );
}

#[test]
fn check_and_reset_surround_the_run() {
    let _permit = permit::shared();
    let project = project("- expect-output: {check: true}");
    assert_contains(&project.run(RUN, Some("true"), 1), &["pass the command with --check"]);
    let run = |options: &str, script, status| {
        project.run(&format!("{RUN} {options}"), Some(script), status)
    };
    run(
        "--reset >$HIGHWATER_RUN_DIR/a --check <$HIGHWATER_RUN_DIR/b",
        "cd $HIGHWATER_RUN_DIR; mv a b",
        0,
    );
    assert_contains(&run("--check false", "true", 1), &["--check command exited with status 1"]);
    assert_contains(&run("--check true --reset false", "true", 1), &["--reset command exited"]);
}

#[test]
fn a_frozen_second_instance_does_not_outlive_the_run() {
    let _permit = permit::shared();
    for signal in [Signal::INT, Signal::KILL] {
        let project = project(
            "- start-command: {name: second}
- wait: {topic: out, log_end: 2}
- freeze-command: {name: second}
- {sleep: 600000, note: frozen now}",
        );
        let script = format!("trap '' TERM; sleep 600 & echo $! >> pid; echo a | {PRODUCE}; wait");
        let mut command = project.command(RUN, Some(&script));
        let mut run = Process::spawn(command.env("TMPDIR", project.0.path()));
        run.wait_for_output("frozen now\n");
        run.stop(signal);
        project.wait_for_exit();
    }
}
