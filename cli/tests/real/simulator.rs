//! The `scenario`, `sim`, `trace` and `check --history` subcommands.

use serde_json::Value;

use crate::support::process::{highwater, text};
use crate::support::{load, permit};

#[test]
fn scenario_list_prints_every_scenario_with_its_rules_and_title() {
    let output = highwater(&["scenario", "list"]);
    assert!(output.status.success());
    let listed = text(&output.stdout);
    let rows: Vec<&str> = listed.lines().collect();
    assert_eq!(rows.len(), scenarios::catalog::list().len());
    for (line, scenario) in rows.into_iter().zip(scenarios::catalog::list()) {
        let mut columns: Vec<&str> = line.split_whitespace().collect();
        if scenario.rules.is_empty() {
            columns.insert(1, "");
        }
        assert_eq!(columns[0], scenario.name);
        assert_eq!(columns[1], scenario.rules.join(","), "{line}");
        assert_eq!(columns[2], scenario.full_name(), "{line}");
        assert!(line.contains(scenario.title), "{line}");
    }
}

#[test]
fn scenario_run_prints_the_stored_transcript_and_writes_a_json_trace() {
    let dir = tempfile::tempdir().expect("a directory");
    let trace = dir.path().join("t01.jsonl");
    let output = highwater(&["scenario", "run", "t01", "--trace", trace.to_str().expect("a path")]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let stored = std::fs::read_to_string(format!(
        "{root}/scenarios/transcripts/truncation/kip-101-restart.txt"
    ));
    assert_eq!(text(&output.stdout), stored.expect("a transcript"));
    let lines = std::fs::read_to_string(&trace).expect("a trace");
    let events: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let elected = events.iter().filter(|event| event["event"] == "LeaderElected");
    let leaders: Vec<&Value> =
        elected.filter(|event| event["partition"] == "t-0").map(|event| &event["to"]).collect();
    assert_eq!(leaders, [5, 4, -1, 4], "the trace must match the transcript");
    let mut decisions = events.iter().filter(|line| line.get("operation").is_none());
    assert!(decisions.all(|event| event["why"].is_string() && event["rule"].is_string()));
}

#[test]
fn the_seed_determines_the_transcript() {
    let transcript = |seed| text(&highwater(&["scenario", "run", "H01", "--seed", seed]).stdout);
    assert_eq!(transcript("8"), transcript("8"));
    assert_ne!(transcript("8"), transcript("9"));
    assert!(transcript("9").ends_with("result: PASSED\n"));
}

#[test]
fn unknown_scenarios_and_unsupported_backends_are_rejected() {
    let output = highwater(&["scenario", "run", "T99"]);
    assert_eq!(output.status.code(), Some(1));
    let printed = text(&output.stderr);
    assert!(
        printed.contains("unknown scenario \"T99\"") && printed.contains("scenario list"),
        "{printed}"
    );
    let output = highwater(&["scenario", "run", "Q07", "--real"]);
    assert_eq!(output.status.code(), Some(1));
    let printed = text(&output.stderr);
    assert!(printed.contains("only the simulator"), "{printed}");
    let output = highwater(&["scenario", "run", "H01", "--kafka", "--trace", "x"]);
    assert_eq!(output.status.code(), Some(2), "Kafka has no trace");
}

#[test]
fn scenario_run_real_uses_child_processes() {
    let _permit = permit::shared();
    let file = tempfile::NamedTempFile::new().expect("a file");
    let trace = file.path().to_str().expect("a path");
    let words = vec!["scenario", "run", "C04", "--real", "--trace", trace];
    let output = highwater(&[words, load::timeout_options()].concat());
    let transcript = text(&output.stdout);
    assert!(output.status.success(), "{transcript}{}", text(&output.stderr));
    for part in ["C04 (real)", "| become leader e0 at offset 0", "| leader e0 HW 0 LEO 0 {"] {
        assert!(transcript.contains(part), "no {part} in {transcript}");
    }
    let diagram = highwater(&["trace", trace, "--to", "mermaid"]);
    assert!(text(&diagram.stdout).contains("participant"), "{diagram:?}");
    assert!(transcript.ends_with("result: PASSED\n"), "{transcript}");
}

#[test]
fn sim_runs_the_given_seeds_and_prints_its_rate() {
    let _permit = permit::heavy();
    let output = highwater(&["sim", "--first", "3", "--seeds", "4", "--jobs", "2"]);
    let printed = text(&output.stdout);
    assert!(output.status.success(), "{printed}{}", text(&output.stderr));
    assert!(printed.starts_with("4 runs, 0 failed; "), "{printed}");
    assert!(printed.contains("seeds per second"), "{printed}");
}

#[test]
fn a_failing_seed_is_reported_with_a_command_that_reproduces_it() {
    let _permit = permit::heavy();
    // No cluster recovers within a timeout of zero.
    let failing = ["sim", "--first", "5", "--until-failure", "--jobs", "2", "--timeout", "0"];
    let output = highwater(&failing);
    assert_eq!(output.status.code(), Some(1));
    let printed = text(&output.stdout);
    let repeat = "reproduce: highwater sim --seed 5 --timeout 0";
    assert!(printed.contains(repeat), "{printed}");
    assert!(
        printed.contains("seed 5 failed:") && printed.contains("timed out after 0ns"),
        "{printed}"
    );
    let what = |printed: &str| {
        let line = printed.lines().find(|line| line.starts_with("seed 5: "));
        line.expect("the failure").to_owned()
    };
    let arguments = repeat.trim_start_matches("reproduce: highwater ");
    let again = highwater(&arguments.split(' ').collect::<Vec<_>>());
    assert_eq!(again.status.code(), Some(1));
    assert_eq!(what(&text(&again.stdout)), what(&printed), "the same run");
}

#[test]
fn check_validates_histories_and_quotes_the_offending_lines() {
    let _permit = permit::heavy();
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).to_str().expect("a path").to_owned();
    let (run, scenario) = (path("run.jsonl"), path("scenario.jsonl"));
    assert!(highwater(&["sim", "--seed", "3", "--history", &run]).status.success());
    assert!(highwater(&["scenario", "run", "T01", "--history", &scenario]).status.success());
    for file in [&run, &scenario] {
        let output = highwater(&["check", "--history", file]);
        let printed = text(&output.stdout);
        assert!(output.status.success(), "{printed}{}", text(&output.stderr));
        assert!(
            printed.contains("records sent") && printed.ends_with("no violations found\n"),
            "{printed}"
        );
    }
    let stored = std::fs::read_to_string(&run).expect("a history");
    let broken = path("broken.jsonl");
    let sends = r#""f":"send""#;
    let without: String = stored
        .lines()
        .filter(|line| !line.contains(sends))
        .map(|line| format!("{line}\n"))
        .collect();
    std::fs::write(&broken, without).expect("written");
    let output = highwater(&["check", "--history", &broken]);
    assert_eq!(output.status.code(), Some(1));
    let printed = text(&output.stdout);
    assert!(printed.contains("VIOLATION not sent: t-0: \"p"), "{printed}");
    assert!(printed.contains("    {\"index\":") && printed.contains("more"), "{printed}");
}

#[test]
fn a_trace_exports_its_history_including_transactions() {
    let _permit = permit::heavy();
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).to_str().expect("a path").to_owned();
    let (trace, history) = (path("trace.jsonl"), path("hiscenario.jsonl"));
    for command in ["sim --seed 3 --transactions 2", "scenario run X03"] {
        let arguments = command.split(' ').chain(["--trace", &trace, "--history", &history]);
        assert!(highwater(&arguments.collect::<Vec<_>>()).status.success(), "{command}");
        let exported = text(&highwater(&["trace", &trace, "--to", "history"]).stdout);
        assert_eq!(exported, std::fs::read_to_string(&history).expect("a history"));
        assert!(exported.contains(r#""read_committed":true"#), "{command}");
        let printed = text(&highwater(&["check", "--history", &history]).stdout);
        assert!(
            printed.contains("transactions committed")
                && printed.ends_with("no violations found\n"),
            "{printed}"
        );
        assert!(text(&highwater(&["trace", &trace, "--to", "mermaid"]).stdout).contains("t-0"));
    }
}

#[test]
fn a_historical_bug_fails_a_scenario_and_a_run_that_otherwise_pass() {
    let _permit = permit::heavy();
    for (command, bug) in [
        ("scenario run T01", "truncate-to-high-watermark"),
        ("sim --seeds 3 --shrink-runs 0", "acked-by-append-alone"),
    ] {
        let mut arguments: Vec<&str> = command.split(' ').collect();
        assert!(highwater(&arguments).status.success(), "{command}");
        arguments.extend(["--bug", bug]);
        let output = highwater(&arguments);
        let printed = text(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{printed}");
        assert!(
            printed.contains("result: FAILED") || printed.contains(&format!("--bug {bug}\n")),
            "{printed}"
        );
    }
}

/// Runs `scenario run` with these arguments and validates the resulting history.
pub fn run_scenario_and_check_history(arguments: &[&str]) {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("scenario.jsonl");
    let file = file.to_str().expect("a path");
    let output = highwater(&[&["scenario", "run"][..], arguments, &["--history", file]].concat());
    let printed = text(&output.stdout);
    assert!(output.status.success(), "{printed}{}", text(&output.stderr));
    let output = highwater(&["check", "--history", file]);
    let printed = text(&output.stdout);
    assert!(output.status.success(), "{printed}{}", text(&output.stderr));
    assert!(!printed.contains("0 records sent") && printed.contains("records sent"), "{printed}");
    assert!(printed.ends_with("no violations found\n"), "{printed}");
}

#[test]
fn a_scenario_on_real_processes_writes_a_valid_history() {
    let _permit = permit::shared();
    run_scenario_and_check_history(&[vec!["H01", "--real"], load::timeout_options()].concat());
}

#[test]
fn malformed_histories_and_invalid_history_options_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("no.jsonl");
    std::fs::write(&file, "{}\n").expect("written");
    let output = highwater(&["check", "--history", file.to_str().expect("a path")]);
    assert_eq!(output.status.code(), Some(1));
    let printed = text(&output.stderr);
    assert!(printed.contains("line 1: invalid history entry"), "{printed}");
    let output = highwater(&["sim", "--seeds", "2", "--history", "x"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("select one with --seed"));
    let output = highwater(&[
        "sim",
        "--seed",
        "2",
        "--compaction",
        "--history",
        file.to_str().expect("a path"),
    ]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("cannot be used with --compaction"));
    let path = file.to_str().expect("a path");
    let output = highwater(&["sim", "--seed", "2", "--tiering", "--history", path]);
    assert!(text(&output.stderr).contains("cannot be used with --tiering"));
}

#[test]
fn scenario_run_accepts_lesson_names() {
    // `isr` alone is a subject.
    let output = highwater(&["scenario", "run", "kip-101", "lesson/isr"]);
    let printed = text(&output.stdout);
    assert!(printed.contains("PASSED  lesson/isr "), "{output:?}");
    assert!(printed.ends_with("3 passed, 0 failed, 0 skipped\n"), "{output:?}");
}

#[test]
fn scenario_show_prints_a_file_that_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("mine.yaml");
    std::fs::write(&file, highwater(&["scenario", "show", "h09"]).stdout).expect("written");
    let output = highwater(&["scenario", "run", file.to_str().expect("a path")]);
    assert!(text(&output.stdout).ends_with("result: PASSED\n"), "{output:?}");
}
