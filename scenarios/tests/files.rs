//! Runs scenario files in the simulator, and checks the published JSON Schema.
//!
//! `HIGHWATER_UPDATE_TRANSCRIPTS=1` rewrites the schema.

#[path = "files/challenges.rs"]
mod challenges;
#[path = "files/course.rs"]
mod course;
#[path = "files/lessons.rs"]
mod lessons;
#[path = "files/quizzes.rs"]
mod quizzes;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use scenarios::Failure;
use scenarios::file::{RunOptions, SCHEMA_FILE_NAME, ScenarioFile, TEMPLATE, json_schema};
use testkit::harness::Harness;

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

fn sample(name: &str) -> Result<String> {
    Ok(fs::read_to_string(path("../testdata/scenarios").join(name))?)
}

/// The text of every sample, without their data files.
fn samples() -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(path("../testdata/scenarios"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "yaml") {
            texts.push(fs::read_to_string(path)?);
        }
    }
    Ok(texts)
}

fn run(text: &str, seed: u64) -> Result<String> {
    let file = ScenarioFile::parse("test.yaml", text.as_bytes())?;
    Ok(file
        .run_on(&mut Harness::new(file.simulation(seed)?), &RunOptions::default(), &mut |_| {})?
        .text)
}

fn run_seeds(text: &str, seeds: u64) -> Result<()> {
    (0..seeds).try_for_each(|seed| run(text, seed).map(drop).context(format!("seed {seed}")))
}

#[test]
fn losing_an_acks_1_write_violates_no_invariant() -> Result<()> {
    let text = sample("acks-one-loss.yaml")?;
    assert_eq!(run(&text, 7)?, run(&text, 7)?);
    run_seeds(&text, 25)
}

#[test]
fn version_1_keeps_working() -> Result<()> {
    run_seeds(&sample("version-1.yaml")?, 2)
}

#[test]
fn the_tier_fault_sample_passes() -> Result<()> {
    run_seeds(&sample("tier-faults.yaml")?, 2)
}

#[test]
fn the_read_committed_sample_finds_its_record() -> Result<()> {
    assert!(run(&sample("read-committed.yaml")?, 1)?.contains("1 committed record"));
    Ok(())
}

#[test]
fn the_rules_sample_passes() -> Result<()> {
    for run in ScenarioFile::parse("rules.yaml", sample("rules.yaml")?.as_bytes())?.runs() {
        run.run_on(&mut Harness::new(run.simulation(1)?), &RunOptions::default(), &mut |_| {})?;
    }
    Ok(())
}

#[test]
fn every_step_is_in_a_stored_sample_and_in_the_manual() -> Result<()> {
    let mut all = String::new();
    for text in samples()? {
        ScenarioFile::parse("sample", text.as_bytes())?;
        all.push_str(&text.replace("- {", "- ").replace('\n', ":\n"));
    }
    let manual = fs::read_to_string(path("../docs/reference/actions.md"))?
        + &fs::read_to_string(path("../docs/reference/scenario-files.md"))?
        + &fs::read_to_string(path("../docs/reference/scenario-programs.md"))?
        + &fs::read_to_string(path("../docs/learning/teaching.md"))?
        + &fs::read_to_string(path("../docs/reference/lesson-files.md"))?;
    let schema: serde_json::Value = serde_json::from_str(&json_schema())?;
    let forms = schema["$defs"]["Step"]["oneOf"].as_array().context("no steps")?;
    for name in forms.iter().filter_map(|form| form["required"][0].as_str()) {
        assert!(all.contains(&format!("- {name}:")), "no sample uses {name}");
        assert!(manual.contains(&format!("`{name}`")), "the manual does not list {name}");
    }
    Ok(())
}

#[test]
fn template_passes() -> Result<()> {
    assert!(TEMPLATE.starts_with(&format!("# yaml-language-server: $schema={SCHEMA_FILE_NAME}\n")));
    run_seeds(TEMPLATE, 5)
}

#[test]
fn examples_in_the_manual_pass() -> Result<()> {
    let page = fs::read_to_string(path("../docs/testing/scenarios.md"))?
        + &fs::read_to_string(path("../docs/reference/scenario-files.md"))?
        + &fs::read_to_string(path("../docs/learning/teaching.md"))?
        + &fs::read_to_string(path("../docs/reference/lesson-files.md"))?;
    let blocks = page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
    let files: Vec<&str> = blocks.filter(|block| block.starts_with("version")).collect();
    assert!(!files.is_empty());
    files.into_iter().try_for_each(|text| match text.contains("-command") {
        true => Ok(ScenarioFile::parse("manual", text.as_bytes()).map(drop)?),
        false => run_seeds(text, 1),
    })
}

#[test]
fn wrong_expectation_shows_the_step_and_both_values() -> Result<()> {
    let text = sample("acks-one-loss.yaml")?.replace("[a, b, c]", "[a, b, doomed]");
    let error = run(&text, 1).expect_err("the record was truncated");
    let transcript = &error.downcast_ref::<Failure>().context("no transcript")?.text;
    let step = "at test.yaml:18: - expect: {topic: orders, node: 1, values: [a, b, doomed]}";
    assert!(transcript.contains(step), "{transcript}");
    let result = transcript.lines().last().context("no result")?;
    assert!(result.starts_with("result: FAILED: test.yaml:18: "), "{transcript}");
    assert!(result.contains("expected [a, b, doomed], actual [a, b, c]"), "{transcript}");
    Ok(())
}

#[test]
fn fast_preset_keeps_the_quorum_without_brokers() -> Result<()> {
    let text = "
version: 1
title: t
cluster: {brokers: 2, preset: fast}
topics: {t: {replicas: [[1, 2], [2, 1]]}}
steps:
  - produce: {topic: t, partition: 1, values: [a]}
  - kill: 1
  - kill: 2
  - wait: {topic: t, leader: none, controller: 3000, live: [], timeout_ms: 1200}
  - start: 1
  - start: 2
  - wait: {topic: t, partition: 1, isr: [1, 2], values: [a]}
";
    run_seeds(text, 3)
}

#[test]
fn invariants_are_checked_while_a_file_runs() -> Result<()> {
    let text = sample("acks-one-loss.yaml")?;
    let file = ScenarioFile::parse("test.yaml", text.as_bytes())?;
    let mut backend = Harness::new(file.simulation(1)?);
    file.run_on(&mut backend, &RunOptions::default(), &mut |_| {})?;
    let simulation = backend.host();
    let partition = simulation.partition_id("orders", 0)?;
    assert_eq!(simulation.checker().true_high_watermark(&partition).get(), 3);
    Ok(())
}

#[test]
fn published_schema_is_current() -> Result<()> {
    if std::env::var_os("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1") {
        fs::write(path(SCHEMA_FILE_NAME), json_schema())?;
    }
    let is_current = fs::read_to_string(path(SCHEMA_FILE_NAME))? == json_schema();
    assert!(is_current, "run `highwater scenario schema > scenarios/{SCHEMA_FILE_NAME}`");
    Ok(())
}

#[test]
fn deleted_records_are_acknowledged_but_not_lost() -> Result<()> {
    let text = run(&sample("requests.yaml")?, 1)?;
    assert!(text.contains("\nrecords: 5 acknowledged, 0 lost, 0 duplicated\n"), "{text}");
    assert!(text.lines().any(|row| row.contains("= | t-1") && row.contains("leader e0 HW 1")));
    Ok(())
}

#[test]
fn the_count_is_not_guessed_when_no_log_is_readable() -> Result<()> {
    let text = "
version: 1
title: t
cluster: {preset: fast}
topics: {t: {replicas: [[1]]}}
steps: [{produce: {topic: t, values: [a]}}, {wipe: 1}]
";
    assert!(run(text, 1)?.contains("records: cannot be counted: no log of t-0 is readable"));
    Ok(())
}

#[test]
fn own_isr_is_the_replicas_view_and_not_the_controllers() -> Result<()> {
    let text = scenarios::source("truncation/epoch-mismatch")?;
    let text = text.replace("own_isr: [1, 2, 3]\n", "own_isr: [1, 3]\n");
    let error = run(&text, 1).err().context("b2 cannot know that it has left the ISR")?;
    let message = "own_isr of node 2: expected [1, 3], actual [1, 2, 3]";
    assert!(error.root_cause().to_string().contains(message), "{error:?}");
    Ok(())
}

#[test]
fn every_expected_response_is_checked() -> Result<()> {
    let text = sample("requests.yaml")?;
    for (right, wrong, message) in [
        ("offset: 0, pending", "offset: 1, pending", "actual acknowledged at offset 0"),
        ("  - await-produce", "  - await-produce\n  - await-produce", "no produce is pending"),
        (
            "values: [c]}\n  - await",
            "values: [c], offset: 7, pending: true}\n  - await-produce\n  - await",
            "expected acknowledged at offset 7",
        ),
        ("[\"t-1: append [0,1)\"]", "[]", "expected [], actual [\"t-1: append [0,1)\"]"),
        ("values: [b, c]", "values: [b]", "values: expected [b], actual [b, c]"),
        ("high_watermark: 3", "high_watermark: 2", "high_watermark: expected 2, actual 3"),
        ("log_start: 0", "log_start: 1", "log_start: expected 1, actual 0"),
        ("log_start: 0", "redirect: 2", "redirect: expected 2, actual none"),
        (", diverging: {epoch: 0, end_offset: 3}", "", "diverging: expected none, actual epoch 0"),
        (", error: UNKNOWN_LEADER_EPOCH", "", "expected NONE, actual UNKNOWN_LEADER_EPOCH"),
        ("latest, offset: 3", "earliest, offset: 3", "offset: expected 3, actual 0"),
        ("found: {epoch: 0", "found: {epoch: 1", "found: expected epoch 1"),
        (", error: ELECTION_NOT_NEEDED", "", "expected NONE, actual ELECTION_NOT_NEEDED"),
        ("log_start: 2", "log_start: 3", "log_start: expected 3, actual 2"),
        (
            "node: 2, has_log: false",
            "has_log: false, timeout_ms: 50",
            "expected false, actual true",
        ),
        ("last_known: []", "last_known: [1]", "last_known: expected [1], actual []"),
        ("brokers: [1, 2, 3]", "brokers: [1]", "metadata_brokers: expected [1], actual [1, 2, 3]"),
    ] {
        let error = run(&text.replace(right, wrong), 1).err().context(wrong)?;
        assert!(error.root_cause().to_string().contains(message), "{error:?}");
    }
    Ok(())
}

#[test]
fn records_and_coordinator_actions_run_from_a_file() -> Result<()> {
    run_seeds(&sample("records-and-coordinators.yaml")?, 2)
}

#[test]
fn single_messages_and_timers_run_from_a_file() -> Result<()> {
    run_seeds(&sample("order-of-events.yaml")?, 2)
}

#[test]
fn group_members_share_partitions_and_resume_from_committed_offsets() -> Result<()> {
    run_seeds(&sample("group-members.yaml")?, 2)
}

#[test]
fn share_group_members_pass_with_any_seed() -> Result<()> {
    run_seeds(&sample("share-members.yaml")?, 2)
}
