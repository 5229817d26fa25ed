//! Services, workloads and their output, with shell scripts around the console clients as programs.

use super::scenario_files::{Project, assert_contains};
use crate::support::certificates::Certificates;
use crate::support::process::text;
use crate::support::{BINARY, load, permit};

pub(super) const RUN: &str = "scenario run a.yaml --real";
/// `put TOPIC` writes its standard input, and `get TOPIC GROUP` reads and commits two records.
/// A program that has a buffer may have read them all already, so `wait_ms` lets it give up early.
const CLIENTS: &str = r#"
put() { "$HIGHWATER" produce --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic "$@"; }
get() { "$HIGHWATER" consume --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic $1 --group $2 \
    --from-beginning --max-messages ${3:-2} --timeout-ms ${4:-60000}; }
wait_ms() { if [ -e buffer ]; then echo 3000; else echo 60000; fi; }
"#;

pub(super) fn project(rest: &str) -> Project {
    let cluster = load::fast_yaml(1);
    let head = format!("version: 1\ntitle: t\ncluster: {cluster}\ntopics: {{in: , mid: , out: }}");
    Project::new(&[("a.yaml", &format!("{head}\n{rest}\n")), ("clients", CLIENTS)])
}

/// Each of `options` is an option and its value, in which `@` loads the clients.
#[track_caller]
pub(super) fn run(project: &Project, words: &str, options: &[(&str, &str)], status: i32) -> String {
    let mut command = project.command(words, None);
    for (option, value) in options {
        command.arg(option).arg(value.replace('@', ". ./clients; "));
    }
    let output = command.env("HIGHWATER", BINARY).output().expect("highwater runs");
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{printed}");
    printed
}

#[test]
fn only_the_service_that_a_trigger_names_is_crashed_and_restarted() {
    let _permit = permit::shared();
    let project = project(
        "services: [pay, ship]
steps:
- produce: {topic: in, values: [a, b]}
- trigger: {api: Produce, service: ship, steps: [kill-command], discard: true}
- start-command
- expect-output: {restart: true, records: {mid: [{ids: [a, b]}], out: [{ids: [a, b]}]}}",
    );
    let pay = ("--service", "pay=@echo started >> pay.log; get in pay | put mid; sleep 600");
    let ship = "ship=@cd $HIGHWATER_INSTANCE_DIR; get mid ship 2 $(wait_ms) >> buffer; \
        put out < buffer";
    let printed = run(&project, RUN, &[pay, ("--service", ship)], 0);
    assert_contains(&printed, &["kill the command `ship`", "restart the command `ship`"]);
    assert_eq!(project.read("pay.log"), "started\n");
    assert_contains(&run(&project, RUN, &[pay], 1), &["pass --service ship=COMMAND"]);
}

#[test]
fn supervision_waits_for_the_tier_and_then_repairs_it() {
    let _permit = permit::shared();
    let tier = "config: {remote.log.storage.system.enable: true, \
        remote.log.manager.task.interval.ms: 50, ";
    let scenario = "version: 1
title: t
cluster: CLUSTER
topics: {in: , out: {config: {remote.storage.enable: true, local.retention.ms: 1}}}
steps:
- produce: {topic: out, values: [a]}
- produce: {topic: in, values: [b, c]}
- wait: {topic: out, local_log_start: 1}
- fail-tier
- start-command
- expect-output: {records: {out: [{ids: [a, b, c]}]}}
";
    let scenario = scenario.replace("CLUSTER", &load::fast_yaml(1).replace("config: {", tier));
    let project = Project::new(&[("a.yaml", &scenario), ("clients", CLIENTS)]);
    let printed = run(&project, RUN, &[("--service", "a=@get in g | put out")], 0);
    assert_contains(&printed, &["repair"]);
}

#[test]
fn each_instance_has_its_own_directory() {
    let _permit = permit::shared();
    let project = project("");
    let service = ("--service", "a=mkdir $HIGHWATER_INSTANCE_DIR/lock && echo locked >> log");
    run(&project, RUN, &[service, ("--instances", "3")], 0);
    assert_eq!(project.read("log"), "locked\n".repeat(3));
}

#[test]
fn an_instance_is_restarted_while_another_waits_for_a_rebalance() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- produce: {topic: in, values: [a, b]}
- client-fault: {api: JoinGroup, action: delay, delay_ms: 8000, count: 1}
- start-command
- expect-output: {restart: true, records: {out: [{ids: [a, b]}]}}",
    );
    let service =
        "a=@if mkdir one; then get in g | put out; elif mkdir two; then sleep 1; false; fi";
    let printed = run(&project, RUN, &[("--service", service), ("--instances", "2")], 0);
    let before_join = printed.split("JoinGroup group g").next().unwrap_or_default();
    assert_contains(before_join, &["restart the command"]);
}

#[test]
fn a_workload_and_a_check_are_never_faulted_and_promise_what_is_acknowledged() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- client-fault: {topic: out, action: error, error: TOPIC_AUTHORIZATION_FAILED}
- expect-output: {topics: [out], timeout_ms: 1s}",
    );
    let workload = |ids| {
        format!("@test -e up && printf 'a\\nb\\n' | put out && printf '{ids}' >> $HIGHWATER_ACKED")
    };
    let service = ("--service", "api=sleep 0.3; touch up; sleep 600");
    let check = ("--check", "@get out check | grep b && cp $HIGHWATER_OUTPUT/out.jsonl .");
    let printed = run(&project, RUN, &[service, ("--workload", &workload("a")), check], 0);
    assert_contains(&printed, &["read 2 records, expected 1 acknowledged", "never reached"]);
    let line = r#"{"partition":0,"offset":1,"key":null,"value":"b","headers":[]}"#;
    assert_eq!(project.read("out.jsonl").lines().nth(1), Some(line));

    let printed = run(&project, RUN, &[service, ("--workload", &workload("a\\nc"))], 1);
    assert_contains(&printed, &["FAILED", "from out (c)"]);
    let printed = run(&project, RUN, &[service, ("--workload", "echo got 503; false")], 1);
    assert_contains(&printed, &["FAILED: the workload failed (got 503)"]);
}

#[test]
fn a_workload_that_acknowledges_nothing_without_a_fault_does_not_pass() {
    let _permit = permit::shared();
    let project = project("steps: [expect-output: {topics: [out], acked: true, timeout_ms: 1s}]");
    let printed = run(&project, RUN, &[("--service", "api=true"), ("--workload", "true")], 1);
    assert_contains(&printed, &["FAILED: the workload acknowledged no record"]);
}

#[test]
fn a_search_names_a_service_that_did_nothing_and_a_topic_that_is_missing() {
    let _permit = permit::heavy();
    let project = project("steps: [produce: {topic: in, values: [a, b]}]");
    let search = "explore a.yaml --jobs 1 --runs 1";
    let services = [("--service", "pay=@echo a | put out"), ("--service", "ship=true")];
    let printed = run(&project, search, &services, 0);
    assert_contains(&printed, &["- the service ship, which exited without connecting"]);
    let printed = run(&project, search, &[("--service", "pay=@get inn g 2 3000; true")], 2);
    assert_contains(&printed, &["Its last failed request: Metadata inn: UNKNOWN_TOPIC"]);
}

#[test]
fn a_workload_that_waits_for_a_service_in_a_crash_loop_has_failed() {
    let _permit = permit::shared();
    let project =
        project("steps: [expect-output: {restart: true, topics: [out], workload_may_fail: true}]");
    let service =
        ("--service", "api=test ! -e ran && until test -e ran; do sleep 0.5; done; false");
    let printed = run(&project, RUN, &[service, ("--workload", "touch ran; sleep 600")], 1);
    assert_contains(
        &printed,
        &["restart the command `api`", "FAILED: the workload failed (it did not end"],
    );
}

#[test]
#[cfg(target_os = "linux")]
fn a_program_that_signals_do_not_reach_gets_no_verdict() {
    let _permit = permit::heavy();
    let project = project("steps: [produce: {topic: in, values: [a, b]}]");
    // It ends with its parent. Otherwise it would write to the next cluster that gets these ports.
    let service = "a=setsid -w sh -c '{ while kill -0 $PPID; do sleep 0.05; done; kill -9 0; } \
        >/dev/null 2>&1 & @get in g | put out'";
    let printed = run(&project, "explore a.yaml --jobs 1 --runs 5", &[("--service", service)], 2);
    assert_contains(&printed, &["cannot be crashed", "No verdict", "signals do not reach"]);
}

#[test]
fn large_input_is_stored_beside_a_finding_that_names_its_service() {
    let _permit = permit::heavy();
    let project = project("");
    let rows = String::from_iter((0..3000).map(|row| format!("{row},{row:0300}\n")));
    std::fs::write(project.0.path().join("in.csv"), format!("k,v\n{rows}")).expect("a file");
    let copier = |redirect| {
        format!(
            "copier=@cd $HIGHWATER_INSTANCE_DIR; get in g 3000 $(wait_ms) {redirect} buffer; \
             put out < buffer"
        )
    };
    let search = "explore a.yaml --input in=in.csv --input-key k --jobs 2 --max-findings 1 --json";
    let printed = run(&project, search, &[("--service", &copier(">"))], 1);
    assert_contains(&printed, &["commit-before-output", r#""service": "copier""#]);
    assert!(project.read("findings/finding-1.yaml").len() < 2000);

    let replay = "scenario run findings/finding-1.yaml --real";
    assert_contains(
        &run(&project, replay, &[("--service", &copier(">"))], 1),
        &["3000 records lost"],
    );
    run(&project, replay, &[("--service", &copier(">>"))], 0);
    let data = project.0.path().join("findings/finding-1.data.json");
    std::fs::write(&data, "{").expect("the data");
    let printed = run(&project, replay, &[("--service", &copier(">>"))], 1);
    assert_contains(&printed, &["finding-1.data.json is not a valid data file: EOF while"]);
    std::fs::remove_file(data).expect("the data");
    let printed = run(&project, replay, &[("--service", &copier(">>"))], 1);
    assert_contains(&printed, &["cannot read findings/finding-1.data.json"]);
}

#[test]
fn a_job_that_ends_before_its_last_dead_letter_is_run_again() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- produce: {topic: in, values: [a, poison]}
- start-command
- expect-output: {restart: true, dead_letters: [out], unlisted_letters: 1}",
    );
    let job = ("--service", "job=@get in g 1 | grep poison | put out");
    assert_contains(&run(&project, RUN, &[job], 0), &["restart the command `job`"]);
}

#[test]
fn the_stored_sample_of_a_data_file_keeps_working() {
    let _permit = permit::shared();
    let project = Project::new(&[
        ("a.yaml", include_str!("../../../testdata/scenarios/application.yaml")),
        ("a.data.json", include_str!("../../../testdata/scenarios/application.data.json")),
        ("clients", CLIENTS),
    ]);
    let copier = "copier=@get in g 2 $(wait_ms) >> buffer; put out < buffer && date | put dead";
    let printed = run(&project, RUN, &[("--service", copier)], 0);
    assert_contains(&printed, &["restart the command `copier`", "read 3 records, expected 2"]);
}

#[test]
fn a_search_runs_on_a_cluster_with_sasl_and_tls() {
    let (_permit, certificates) = (permit::heavy(), Certificates::generate());
    let login = format!(
        "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
         sasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.\
         PlainLoginModule required username=\"a\" password=\"hunter2\";",
        certificates.text("ours.pem")
    );
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type=PEM",
        &format!("ssl.keystore.location={}", certificates.text("node.pem")),
        "sasl.enabled.mechanisms=PLAIN",
        r#"listener.name.plaintext.plain.sasl.jaas.config=PlainLoginModule required user_a="hunter2";"#,
    ];
    let script = r#"echo a | "$0" produce --bootstrap-server {bootstrap} --topic out --command-config login"#;
    let project = Project::new(&[("login", &login), ("nodes", &settings.join("\n"))]);
    let mut command = project.command("explore --runs 1 --jobs 1 --config-file nodes", None);
    command.args(load::timeout_options());
    let output = command.args(["--", "sh", "-c", script, BINARY]).output().expect("highwater runs");
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert_contains(&printed, &["writes 1 record to out", "No finding in 1 run"]);
    assert!(!(printed + &project.read("findings/report.html")).contains("hunter2"));
}

#[test]
fn a_program_with_heartbeats_needs_its_output_topic() {
    let _permit = permit::heavy();
    let project = project("steps: [produce: {topic: in, values: [a, b]}]");
    let mirror = [("--service", "m=@get in g | put out; while sleep 0.3; do date | put mid; done")];
    let printed = run(&project, "explore a.yaml --jobs 1 --command-timeout 8", &mirror, 2);
    assert_contains(&printed, &["It keeps writing to mid", "pass `--output-topic out`"]);
    let project = self::project(
        "steps:
- produce: {topic: in, values: [a, b]}
- start-command
- expect-output: {topics: [out], records: {out: [{ids: [a, b]}]}}",
    );
    assert_contains(&run(&project, RUN, &mirror, 0), &["read 2 records, expected 2"]);
}

#[test]
fn a_terminated_instance_is_replaced_and_gets_the_input_that_was_kept_back() {
    let _permit = permit::shared();
    let sample = include_str!("../../../testdata/scenarios/waves.yaml");
    let project = Project::new(&[("a.yaml", sample), ("clients", CLIENTS)]);
    let service = [("--service", "a=@echo started >> log; while :; do get in g 1 | put out; done")];
    let printed = run(&project, RUN, &service, 0);
    assert_contains(&printed, &["terminate the command `a`", "resume the paused request"]);
    assert_eq!(project.read("log"), "started\n".repeat(2));
}

#[test]
fn no_fault_is_injected_into_a_program_that_is_behind() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- produce: {topic: in, values: [a]}
- start-command
- await-output: 2
- trigger: {api: Produce, topic: out, steps: [kill-command]}
- produce: {topic: in, values: [b]}
- expect-output: {restart: true, records: {out: [{ids: [a, b]}]}}",
    );
    let printed = run(&project, RUN, &[("--service", "a=@get in g 1 | put out")], 0);
    assert_contains(&printed, &["not injected: the fault on line 9"]);
    let project = self::project("steps: [await-output: 1]");
    assert_contains(
        &run(&project, RUN, &[("--service", "a=true")], 1),
        &["no `expect-output` follows"],
    );
}

#[test]
fn a_search_with_a_limit_reports_what_it_left_out() {
    let _permit = permit::heavy();
    let project = project("");
    let service = ("--service", "a=@echo a | put out && touch $HIGHWATER_RUN_DIR/done");
    let search = |check| {
        run(&project, "explore a.yaml --runs 1", &[service, ("--check", check)], 0)
            .replace('\n', " ")
    };
    let printed = search("test -e $HIGHWATER_RUN_DIR/done");
    assert_contains(
        &printed,
        &["This should take about", " 1 of ", "Not tested: ", "leader failures;"],
    );
    assert!(!printed.contains("only one run"), "{printed}");
    assert_contains(&search("true"), &["only one run goes on at a time"]);
}

#[test]
fn invalid_options_are_rejected_without_their_commands() {
    let project = project("");
    for (words, option, message) in [
        ("explore", ("--service", "psql -W hunter2"), "--service number 1: expected NAME=COMMAND"),
        ("explore", ("--service", "psql hunter2 a=b"), "--service number 1: expected NAME=COMMAND"),
        ("explore --service a=x", ("--service", "a=hunter2"), "--service a is given twice"),
        ("explore --check-only", ("--service", "a=hunter2"), "--check-only needs --check"),
        ("explore --only random --power-loss", ("--service", "a=hunter2"), "add aimed faults"),
        ("explore --instances 17", ("--service", "a=hunter2"), "--instances is at most 16"),
        ("explore --input in=none.csv", ("--service", "a=hunter2"), "none.csv: cannot read it"),
    ] {
        let printed = run(&project, words, &[option], 2);
        assert!(printed.contains(message) && !printed.contains("hunter2"), "{printed}");
    }
}

#[test]
fn a_workload_may_fail_only_if_the_file_allows_it() {
    let _permit = permit::shared();
    let workload = "@echo a | put out && echo a >> $HIGHWATER_ACKED; false";
    let options = [("--service", "api=true"), ("--workload", workload)];
    let step = |more| format!("steps: [expect-output: {{topics: [out], timeout_ms: 1s{more}}}]");
    let printed = run(&project(&step(", workload_may_fail: true")), RUN, &options, 0);
    assert_contains(&printed, &["expected 1 acknowledged", "what the workload did not send"]);
    run(&project(&step("")), RUN, &options, 1);
}

#[test]
fn a_step_waits_until_a_slow_instance_has_turned_to_its_group() {
    let _permit = permit::shared();
    let project = project("steps: [start-command, await-command, kill-command]");
    let service = ("--service", "a=@sleep 1; echo ready > late; get in g");
    run(&project, RUN, &[service], 0);
    assert_eq!(project.read("late"), "ready\n");
    let standby = ("--service", "a=sleep 600");
    assert_contains(&run(&project, RUN, &[standby], 0), &["kill the command"]);
}

#[test]
fn a_trigger_can_expire_the_transaction_of_the_request_that_it_has_paused() {
    let _permit = permit::shared();
    let project = project(
        "steps:
- trigger: {api: Produce, when: after, steps: [expire-transaction: {transaction: $paused.transaction}]}
- produce: {topic: out, values: [a], transaction: t-4711}
- wait: {topic: out, high_watermark: 2}",
    );
    assert_contains(&run(&project, RUN, &[("--service", "a=true")], 0), &["transaction t-4711"]);
}
