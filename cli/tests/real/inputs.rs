//! Input as users write it, output as they pipe it, and verdicts that name what they left out.

use std::fs;
use std::process::{Command, Stdio};

use anyhow::Result;
use serde_json::{Value, json};
use testkit::model::Action;
use testkit::real::free_port_range;

use super::control_api::up_with;
use crate::support::process::{Process, highwater, text};
use crate::support::secured::{Secured, Setup};
use crate::support::{BINARY, cluster, load, permit};

/// Returns the exit status, and standard output followed by standard error.
fn run(arguments: &[&str]) -> (i32, String) {
    let output = highwater(arguments);
    (output.status.code().unwrap_or(-1), text(&output.stdout) + &text(&output.stderr))
}

/// Runs a command line in which `FILE` is a file with these contents.
fn run_on(contents: &str, command: &str) -> (i32, String) {
    let file = tempfile::Builder::new().suffix(".yaml").tempfile().expect("a file");
    fs::write(&file, contents).expect("written");
    let path = file.path().to_str().expect("a path");
    run(&command
        .split(' ')
        .map(|word| if word == "FILE" { path } else { word })
        .collect::<Vec<_>>())
}

#[track_caller]
fn assert_prints((status, printed): (i32, String), expected_status: i32, phrase: &str) {
    assert!(status == expected_status && printed.contains(phrase), "status {status}: {printed}");
}

/// Runs a command whose reader has already exited. Returns its status.
fn status_without_reader(command: &str) -> Option<i32> {
    let (_, pipe) = std::io::pipe().expect("a pipe");
    let mut child = Command::new(BINARY);
    child.args(command.split(' ')).stdin(Stdio::null());
    child.stdout(pipe.try_clone().expect("a pipe")).stderr(pipe).status().expect("it runs").code()
}

#[test]
fn a_history_verdict_names_the_lines_that_were_not_checked() {
    let line = |index: u32, phase: &str, f: &str, rest: &str| {
        let start = format!(r#""index": {index}, "time": 0, "process": 0, "partition": "t-0""#);
        format!("{{{start}, \"type\": \"{phase}\", \"f\": \"{f}\", {rest}}}\n")
    };
    let write = |index, f, value: &str| {
        line(index, "invoke", f, &format!(r#""value": [["send", "t-0", "{value}"]]"#))
            + &line(index + 1, "ok", f, &format!(r#""value": [["send", "t-0", [0, "{value}"]]]"#))
    };
    let check = |history: String| run_on(&history, "check --history FILE");
    let (first, unknown) = (write(0, "send", "a"), write(2, "txn", "b"));
    let skipped = "not checked: 2 lines of type `txn`";
    assert_prints(check(first.clone() + &unknown), 0, &format!("in 2 lines; {skipped}\n"));
    assert_prints(check(first.clone() + &unknown + &write(4, "send", "c")), 1, skipped);
    assert_prints(check(unknown.clone()), 1, "has only 2 lines of type `txn`");
    let nemesis = r#"{"process": "nemesis", "f": "kill"}"#;
    assert_prints(check(first.clone() + nemesis), 0, "1 line of type `kill`");
    let nulls = first.replace(r#""time""#, r#""client": null, "final": null, "time""#);
    assert_prints(check(nulls), 0, "no violations found\n");
    assert_prints(check(first.replacen("send", "SEND", 1)), 1, "line has an unknown `f`");
    assert_prints(check(format!("[\n{first}]")), 1, "expected one JSON object");
    let page = include_str!("../../../docs/reference/history-format.md");
    let example = page.split("```").nth(1).and_then(|block| block.strip_prefix("json"));
    assert_prints(check(example.expect("an example").into()), 0, "1 records\nno violations found");
    let poll =
        |index, phase| line(index, phase, "poll", r#""from": 0, "final": true, "value": []"#);
    let failed = first.clone() + &poll(2, "invoke") + &poll(3, "fail");
    assert_prints(check(failed.clone()), 1, "a final read of \"t-0\" failed");
    let retry = example.expect("an example").lines().skip(3).collect::<Vec<_>>().join("\n");
    let retry = retry.replace(r#""index":"#, r#""index":1"#);
    assert_prints(check(failed + &retry), 0, "no violations found");

    let wrap = |line| format!("{{\"operation\": {line}}}\n");
    let trace: String = first.lines().chain(unknown.lines()).map(wrap).collect();
    assert_prints(run_on(&trace, "trace FILE --to history"), 0, "skipped 2 lines of type `txn`");
}

/// Checks a history of partition `t-0`. Each operation is its `f`, and the other keys of its two lines.
fn check_history(operations: &[(&str, Value, Value)]) -> (i32, String) {
    let mut history = String::new();
    for (at, (f, invoke, ok)) in operations.iter().enumerate() {
        for (index, phase, keys) in [(2 * at, "invoke", invoke), (2 * at + 1, "ok", ok)] {
            let mut line = json!({ "index": index, "time": 0, "process": 0, "type": phase, "f": f, "partition": "t-0" });
            line.as_object_mut().expect("a map").extend(keys.as_object().expect("a map").clone());
            history += &format!("{line}\n");
        }
    }
    run_on(&history, "check --history FILE")
}

fn write(f: &'static str, offset: i64, value: &str) -> (&'static str, Value, Value) {
    let send = |what| json!({ "value": [["send", "t-0", what]] });
    (f, send(json!(value)), send(json!([offset, value])))
}

fn read(from: i64, records: &[(i64, &str)]) -> (&'static str, Value, Value) {
    let poll = |value| json!({ "from": from, "value": value });
    ("poll", poll(json!([["poll"]])), poll(json!([["poll", { "t-0": records }]])))
}

#[test]
fn skipped_lines_cause_no_false_violations_and_hide_no_loss() {
    let (txn, seen) = (write("txn", 0, "a"), read(0, &[(0, "a")]));
    let unchecked = "may have written or read records: `not sent`, `one record at two offsets`";
    assert_prints(check_history(&[txn.clone(), seen.clone()]), 0, unchecked);
    let fault = ("kill", json!({}), json!({}));
    assert_prints(check_history(&[fault, seen.clone()]), 1, "VIOLATION not sent");

    // The skipped write may have been aborted.
    let mut last = read(0, &[]);
    (last.2["final"], last.2["read_committed"]) = (json!(true), json!(true));
    assert_prints(check_history(&[txn.clone(), seen.clone(), last.clone()]), 0, unchecked);
    let (b, c) = (write("send", 1, "b"), write("send", 2, "c"));
    assert_prints(check_history(&[txn.clone(), b.clone(), last]), 1, "VIOLATION lost");

    // A skipped line reads `b`.
    let (_, invoke, ok) = read(1, &[(1, "b")]);
    let history = [txn, b, c, seen, ("txn", invoke, ok), read(2, &[(2, "c")])];
    assert_prints(check_history(&history), 0, "gaps between polls");
}

#[test]
fn either_line_of_a_poll_marks_it_as_final() {
    let (mut early, mut late) = (read(0, &[]), read(0, &[]));
    assert_prints(check_history(&[write("send", 0, "a"), early.clone()]), 0, "never read");
    (early.1["final"], late.2["final"]) = (json!(true), json!(true));
    for last in [early, late] {
        assert_prints(check_history(&[write("send", 0, "a"), last]), 1, "VIOLATION lost");
    }
}

#[test]
fn a_history_line_without_a_partition_names_the_missing_key() {
    for mut operation in [write("send", 0, "a"), read(0, &[(0, "a")])] {
        operation.2["partition"] = Value::Null;
        assert_prints(check_history(&[operation]), 1, "missing field `partition`");
    }
}

#[test]
fn a_suggestion_fits_what_was_written() {
    let suggested = |name| run(&["scenario", "run", name]);
    assert_prints(suggested("pull-replicaton"), 1, "did you mean lesson/pull-replication?");
    assert_prints(suggested("zombie"), 1, "did you mean brokers/zombie-leader?");
    for (value, help) in [("x", "`release: {name: VALUE}`"), ("3", "`release: {id: VALUE}`")] {
        let file = format!("{{version: 1, title: t, steps: [release: {value}]}}");
        assert_prints(run_on(&file, "scenario run FILE"), 1, help);
    }
}

#[test]
fn an_action_prints_everything_that_it_removed() {
    let _permit = permit::shared();
    let up = up_with(&load::fast_options());
    let run = |line: &str| up.stdout(&line.split(' ').collect::<Vec<_>>());
    run("fault cut 1 2 --name x --both-ways");
    let removed = run("fault release x");
    let faults: Vec<_> = removed.lines().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(faults, ["removed fault 1", "removed fault 2"], "{removed}");
    run("action create-topic t --replicas 1,2,3");
    run("action produce t a b");
    let lost = run("action lose-records t 1");
    assert!(lost.starts_with("t-0 lost 1 record from offset 1;"), "{lost}");
    assert!(lost.ends_with("\n1\t0\tnull\t\"b\"\n"), "{lost}");
    up.process.interrupt();
}

#[test]
fn a_trace_without_events_is_an_error_in_every_format() {
    for format in ["html", "table", "mermaid"] {
        assert_prints(run_on("", &format!("trace FILE --to {format}")), 1, "has no events");
    }
}

#[test]
fn a_closed_pipe_causes_no_panic_and_hides_no_failure() {
    let _permit = permit::heavy();
    for (command, status) in [
        ("completions bash", 0),
        ("lesson list", 0),
        ("scenario list", 0),
        ("scenario schema", 0),
        ("scenario run H01", 0),
        ("scenario run T01 --bug truncate-to-high-watermark", 1),
        ("sim --seeds 4 --shrink-runs 0 --bug acked-by-append-alone", 1),
        ("sim --until-failure --scenario H01", 141),
        ("check --history /nonexistent", 1),
        ("topics --list --bootstrap-server no-port stray", 1),
    ] {
        assert_eq!(status_without_reader(command), Some(status), "{command}");
    }
}

#[test]
fn client_properties_name_a_comment_or_quotes_in_a_value() {
    for (properties, phrase) in [
        ("security.protocol=SASL_PLAINTEXT # test", "including the text after #"),
        ("security.protocol=\"SSL\"", "including its quotes"),
        ("security.protocol=SSL // test", "is \"SSL ...\""),
        ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN # test", "the text after #"),
    ] {
        for command in ["topics --list", "health", "check"] {
            let port = free_port_range(1).expect("a port");
            let options = format!("--bootstrap-server 127.0.0.1:{port} --command-config FILE");
            assert_prints(run_on(properties, &format!("{command} {options}")), 1, phrase);
        }
    }
}

#[test]
fn health_and_check_take_the_options_of_the_tools() {
    let _permit = permit::shared();
    let secured = Secured::start(&[]);
    let address = secured.address(1);
    for command in ["check", "health"] {
        assert_prints(run(&[command, "--bootstrap", &address]), 1, "with --command-config FILE");
    }
    let properties = String::from(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=PlainLoginModule required username=\"alice\" password=\"alice-secret\";",
    );
    let run = |command: &str| run_on(&properties, &format!("{command} --command-config FILE"));
    assert_prints(
        run(&format!("check --seconds 0 --bootstrap-server {address}")),
        0,
        "but there are no partitions to check",
    );
    let seen = format!("{address} sees 1 live broker\n");
    assert_prints(run(&format!("health --bootstrap {address}")), 0, &seen);
    let twice = run(&format!("health --bootstrap-server {address},CLIENT://{address}"));
    assert_prints(twice, 0, &seen.repeat(2));
    let down = format!("127.0.0.1:{}", free_port_range(1).expect("a port"));
    let partly = run(&format!("health --bootstrap {down},{address}"));
    assert_prints(partly, 1, &format!("{seen}highwater: {down} is not serving"));
}

#[test]
fn health_names_a_refused_certificate() {
    let _permit = permit::shared();
    let settings = &[("ssl.client.auth", "required")];
    let secured = Secured::with(Setup { protocol: "SSL", settings, ..Setup::default() });
    let [ours, theirs, moved] =
        ["ours.pem", "theirs.pem", "moved.pem"].map(|it| secured.certificates.text(it));
    for (options, cause) in [
        (&["--ca", &ours][..], "requires a client certificate"),
        (&["--ca", &ours, "--certificate", &moved], "rejected the local certificate"),
        (&["--ca", &theirs], "TLS handshake failed"),
        (&[], "the listener requires TLS"),
    ] {
        let result = run(&[&["health", "--bootstrap", &secured.address(1)], options].concat());
        assert!(!result.1.contains("starting"), "{}", result.1);
        assert_prints(result, 1, cause);
    }
}

#[test]
fn check_names_what_it_skipped_and_prints_a_lasting_violation_once() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).with_faults(true).start()?;
    for (topic, policy) in [("plain", "delete"), ("table", "compact")] {
        cluster.perform(&Action::create_topic(topic, &[&[1]], &[("cleanup.policy", policy)]))?;
    }
    cluster.perform(&Action::produce("plain", &["value"]))?;
    let check = format!("check --bootstrap-server {} --interval-ms 10", cluster.bootstrap());
    let run = |more: &str| run(&format!("{check} {more}").split(' ').collect::<Vec<_>>());
    assert_prints(run("--seconds 0 --topic plain"), 0, "compared\nno violations found\n");
    let skipped = "not checked in table-0: lost or changed records (compaction)\n\
                   no violations found, but some checks were skipped";
    assert_prints(run("--seconds 0"), 0, skipped);
    assert_eq!(status_without_reader(&check), Some(141));

    // No poll gets past a damaged batch, so each one finds it again.
    let path = cluster.data_dir(1).join("plain-0/00000000000000000000.log");
    let mut segment = fs::read(&path)?;
    let last_of_value = segment.len() - 2;
    segment[last_of_value] ^= 1;
    fs::write(&path, segment)?;
    let (status, printed) = run("--seconds 1");
    assert_eq!((status, printed.matches("VIOLATION").count()), (1, 1), "{printed}");
    assert!(printed.contains("violations found: 1"), "{printed}");
    assert_eq!(status_without_reader(&check), Some(1));
    Ok(())
}

#[test]
fn up_names_an_overlap_between_its_own_ports() {
    let _permit = permit::shared();
    let first = free_port_range(4).expect("ports");
    // The broker has two ports, and the third is its fault proxy's.
    for (control, metrics) in [(first, 0), (first + 2, 0), (first + 3, first + 3), (0, first + 2)] {
        let options = format!("--port {first} --control {control} --metrics-port {metrics}");
        let mut command = Command::new(BINARY);
        let mut up =
            Process::spawn(command.args(["up", "--brokers", "1"]).args(options.split(' ')));
        up.wait_for_output("the cluster needs it for");
        assert_eq!(up.wait().code(), Some(1), "{}", up.output());
    }
}

#[test]
fn a_lost_acks_all_write_fails_a_scenario() {
    let _permit = permit::heavy();
    let file = |acks: &str| {
        format!(
            "{{version: 1, title: t, bugs: [acked-by-append-alone], cluster: {{preset: fast}},
              topics: {{t: {{replicas: [[1, 2, 3]]}}}},
              steps: [isolate: 1, produce: {{topic: t, node: 1, values: [a], {acks}}},
                      wait: {{topic: t, not_leader: 1}}, heal, wait: {{topic: t, isr: [1, 2, 3]}}]}}"
        )
    };
    let violation = "INV-I2: t-0: \"a\" was acknowledged with acks=all";
    assert_prints(run_on(&file("acks: all"), "scenario run FILE"), 1, violation);
    assert_prints(run_on(&file("acks: all, pending: true"), "scenario run FILE"), 1, violation);
    assert_prints(run_on(&file("acks: all"), "sim --seeds 1 --scenario FILE"), 1, violation);
    assert_prints(run_on(&file("acks: all"), "scenario run FILE"), 1, "records: not counted, bec");
    assert_prints(run_on(&file("acks: 1"), "scenario run FILE"), 0, "1 acknowledged, 1 lost");

    // The stale leader acknowledges an offset that the new leader has committed.
    let stale = "{version: 1, title: t, bugs: [acked-by-append-alone], cluster: {preset: fast},
        topics: {t: {replicas: [[1, 2, 3]]}, u: {replicas: [[2]]}},
        steps: [produce: {topic: u, producer: p, values: [z]}, isolate: 1, wait: {topic: t, not_leader: 1},
                produce: {topic: t, acks: 1, values: [b]}, sleep: 300,
                produce: {topic: t, node: 1, producer: p, values: [a]}]}";
    assert_prints(run_on(stale, "scenario run FILE"), 1, violation);
}

#[test]
fn a_response_that_no_step_awaits_is_reported_as_unchecked() {
    let _permit = permit::heavy();
    let file = "{version: 1, title: t, topics: {t: {replicas: [[1]]}}, steps: [
        produce: {topic: t, values: [a], pending: true},
        produce: {topic: t, values: [b], pending: true, offset: 99},
        await-produce]}";
    let (status, printed) = run_on(file, "scenario run FILE");
    assert!(status == 0 && printed.contains("not checked: the response to line 3,"), "{printed}");
    assert!(!printed.contains("line 2"), "{printed}");
}

#[test]
fn records_that_compaction_removed_are_not_counted_as_lost() {
    let _permit = permit::heavy();
    let file = "{version: 1, title: t, topics: {t: {replicas: [[1, 2, 3]]}, c: {replicas: [[1]]}},
        steps: [set-config: {topic: c, config: {cleanup.policy: compact, segment.ms: 100, min.cleanable.dirty.ratio: 0}},
                produce: {topic: c, key: k, values: [a, b]}, compact: {topic: c, offset: 0},
                produce: {topic: t, values: [a, b]}, lose-records: {topic: t, count: 1}]}";
    let count = " 1 lost, 0 duplicated; not counted: ";
    assert_prints(run_on(file, "scenario run FILE"), 0, count);
}

#[test]
fn a_run_on_real_nodes_that_loses_records_reports_what_it_did_not_check() {
    let _permit = permit::shared();
    let file = "{version: 1, title: t, cluster: CLUSTER,
        topics: {t: {replicas: [[1]], config: {cleanup.policy: compact}}},
        steps: [produce: {topic: t, key: k, values: [a]}, power-loss: 1, start: 1, wait: {topic: t, leader: 1}]}";
    let file = &file.replace("CLUSTER", &load::fast_yaml(3));
    for file in [file, &file.replace("compact", "delete")] {
        assert_prints(run_on(file, "scenario run FILE --real"), 0, "not checked: the durability");
    }
}

#[test]
fn a_simulation_counts_failed_runs_and_names_relaxed_invariants() {
    let _permit = permit::heavy();
    for command in ["sim --seed 0", "sim --seed 1 --scenario H07"] {
        let (status, printed) =
            run_on("", &format!("{command} --shrink-runs 0 --bug acked-by-append-alone"));
        assert!(status == 1 && printed.contains("1 runs, 1 failed"), "{printed}");
        assert!(!printed.contains(" 0 steps"), "{printed}");
    }
    let file =
        "{version: 1, title: t, topics: {t: {}}, steps: [produce: {topic: t, values: [a, b]},
                {heal: null, only: [real]}, lose-records: {topic: t, count: 1}]}";
    let relaxed = "not checked: the durability of committed records";
    assert_prints(
        run_on(file, "sim --seeds 2 --scenario FILE"),
        0,
        &format!("{relaxed}, in 2 runs"),
    );
    assert_prints(run_on(file, "scenario run FILE"), 0, relaxed);
    assert_prints(run_on(file, "scenario run FILE"), 0, "not run: the step on line 2");
}
