//! `highwater explore` from the first run to a replay, and the programs that it cannot search.
//! `.ci/full explore` has the long searches.

use std::fs;

use super::scenario_files::{Project, assert_contains};
use crate::support::{load, permit, workspace_root};

const PRODUCE: &str = r#""$0" produce --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic out"#;

/// Checks that a search ends with status 2 and an explanation, and writes no finding.
#[track_caller]
fn assert_cannot_search(options: &str, script: &str, expected: &[&str]) {
    let _permit = permit::heavy();
    let project = Project::new(&[("bad.yaml", "version: 1\ntitle: t\nsteps: [explode]\n")]);
    let words = format!("explore --runs 1 --jobs 1 {}", load::timeout_options().join(" "));
    let printed = project.run(format!("{words} {options}").trim(), Some(script), 2);
    assert_contains(&printed, expected);
    assert_eq!(project.read("findings/finding-1.yaml"), "");
}

#[test]
#[ignore = "needs confluent-kafka"]
fn a_finding_fails_until_the_program_is_repaired() {
    let _permit = permit::heavy();
    let examples = workspace_root().join("examples/explore");
    let input = fs::read_to_string(examples.join("copier.yaml")).expect("the example's input");
    let project = Project::new(&[("copier.yaml", &input)]);
    let faulty = format!("exec '{}/run' commit_before_flush.py", examples.display());
    let repaired = format!("{faulty} --repaired");

    let search = "explore copier.yaml --runs 8 --jobs 2 --max-findings 1 --junit junit.xml \
                  --set ssl.key.password=hush-hush";
    assert_contains(&project.run(search, Some(&faulty), 1), &["billing", "finding-1.yaml"]);
    assert_contains(&project.read("findings/report.html"), &["billing", "OffsetCommit"]);
    let pinned = ["orders: {replicas: [[", "move-coordinator: {group: billing, to: "];
    assert_contains(&project.read("findings/finding-1.yaml"), &pinned);
    assert_contains(&project.read("junit.xml"), &["<failure"]);
    let mut paths = vec![project.0.path().join("findings")];
    while let Some(path) = paths.pop() {
        if let Ok(directory) = fs::read_dir(&path) {
            paths.extend(directory.map(|entry| entry.expect("a file").path()));
            continue;
        }
        let text = fs::read_to_string(&path).expect("text");
        for private in ["hush-hush", &examples.to_string_lossy()] {
            assert!(!text.contains(private), "{} has {private}", path.display());
        }
    }

    let replay = "scenario run findings/finding-1.yaml --real";
    assert_contains(&project.run(replay, Some(&faulty), 1), &["lost"]);
    assert_contains(&project.run(replay, Some(&repaired), 0), &["result: PASSED"]);
}

#[test]
fn fault_free_runs_that_disagree_are_explained() {
    let script = format!(r#"echo "{{\"order\": 1, \"pid\": $$}}" | {PRODUCE}"#);
    assert_cannot_search("", &script, &["runs without faults disagree", "--id /order"]);
}

#[test]
fn a_program_that_never_connects_is_not_a_success() {
    assert_cannot_search("", "true", &["never connected", "KAFKA_BOOTSTRAP_SERVERS"]);
}

#[test]
fn a_program_that_writes_nothing_is_not_a_success() {
    let script = r#""$0" topics --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --list"#;
    assert_cannot_search("", script, &["read and wrote no record"]);
}

#[test]
fn a_program_that_fails_without_faults_shows_its_output() {
    assert_cannot_search("", "echo no such $((6 * 7)) >&2; exit 3", &["no such 42"]);
}

#[test]
fn a_record_without_the_id_field_is_an_error() {
    assert_cannot_search("--id header:order", &format!("echo a | {PRODUCE}"), &["header", "order"]);
}

#[test]
fn a_check_that_fails_without_faults_is_an_error() {
    assert_cannot_search("--check false", &format!("echo a | {PRODUCE}"), &["--check fails"]);
}

#[test]
fn a_reset_that_fails_is_an_error() {
    assert_cannot_search("--reset false", &format!("echo a | {PRODUCE}"), &["--reset"]);
}

#[test]
fn an_invalid_file_is_an_error() {
    assert_cannot_search("bad.yaml", "true", &["bad.yaml:3", "explode"]);
}
