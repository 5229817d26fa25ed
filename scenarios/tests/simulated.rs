//! Runs every scenario in the simulator and compares it with its expected transcript.
//!
//! `HIGHWATER_UPDATE_TRANSCRIPTS=1` rewrites the transcripts. `HIGHWATER_SCENARIOS=T01,H05` selects
//! scenarios by id, name or subject.

use std::fs;
use std::path::Path;

use scenarios::catalog::{find, list, select};
use scenarios::file::{RunOptions, ScenarioFile};
use scenarios::{Failure, ScenarioSpec, TRANSCRIPT_SEED, lesson, run_simulated, source};
use testkit::HistoricalBug;
use testkit::harness::Harness;
use testkit::model::{Action, BackendKind};
use testkit::sim::bugs::enable;

const LESSONS: &str = "lessons/";

/// The scenarios named in `HIGHWATER_SCENARIOS`, or all of them. An unknown name fails the test.
fn selected() -> Vec<&'static ScenarioSpec> {
    let Some(names) = std::env::var_os("HIGHWATER_SCENARIOS") else {
        return list().collect();
    };
    let names = names.to_string_lossy();
    names.split(',').flat_map(|name| select(name).expect("invalid HIGHWATER_SCENARIOS")).collect()
}

fn transcript(name: &str, seed: u64) -> Result<String, String> {
    run_simulated(name, seed, &mut |_| {})
        .map(|transcript| transcript.text)
        .map_err(|error| format!("{name} with seed {seed}: {error:?}"))
}

/// Compares a transcript with the file `name`, and describes a difference.
fn compare(name: &str, text: &str) -> Result<(), String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("transcripts/{name}.txt"));
    if std::env::var_os("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1") {
        fs::write(&path, text).expect("write the transcript");
    }
    if fs::read_to_string(&path).unwrap_or_default() == text {
        return Ok(());
    }
    Err(format!(
        "the transcript of {name} changed (HIGHWATER_UPDATE_TRANSCRIPTS=1 accepts it):\n{text}"
    ))
}

#[test]
fn transcripts_match() {
    let check = |it: &ScenarioSpec| compare(it.full_name(), &transcript(it.name, TRANSCRIPT_SEED)?);
    let failures: Vec<String> = selected().into_iter().filter_map(|it| check(it).err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Each file in `transcripts/lessons` is named after a lesson, and has all of its variants.
#[test]
fn lesson_transcripts_match() -> anyhow::Result<()> {
    let names = names_in("transcripts");
    let mut lessons = names.iter().filter_map(|name| name.strip_prefix(LESSONS)).peekable();
    assert!(lessons.peek().is_some());
    for name in lessons {
        let mut text = String::new();
        for file in lesson::find(name)?.runs() {
            let mut backend = Harness::new(file.simulation(TRANSCRIPT_SEED)?);
            text += &file.run_on(&mut backend, &RunOptions::default(), &mut |_| {})?.text;
        }
        compare(&format!("{LESSONS}{name}"), &text).map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

#[test]
fn scenarios_pass_with_other_seeds() {
    assert_scenarios_pass(100..104);
}

#[test]
#[ignore = "long sweep"]
fn long_sweep_of_scenarios() {
    assert_scenarios_pass(104..120);
}

fn assert_scenarios_pass(seeds: std::ops::Range<u64>) {
    let names: Vec<&str> = selected().iter().map(|scenario| scenario.name).collect();
    let failures: Vec<String> = std::thread::scope(|scope| {
        let names = &names;
        let run = |seed| {
            scope.spawn(move || {
                Vec::from_iter(names.iter().flat_map(|it| transcript(it, seed).err()))
            })
        };
        let threads: Vec<_> = seeds.map(run).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a run panicked")).collect()
    });
    assert!(failures.is_empty(), "{} runs failed:\n{}", failures.len(), failures.join("\n"));
}

/// The files in the subject directories of `dir`, as `subject/stem`.
fn names_in(dir: &str) -> Vec<String> {
    let entries = |dir: &Path| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir);
    let files = entries(&root).flat_map(|subject| entries(&subject).collect::<Vec<_>>());
    let names = files.map(|file| file.strip_prefix(&root).unwrap().with_extension(""));
    names.map(|name| name.display().to_string()).collect()
}

#[test]
fn no_transcript_is_orphaned() {
    for name in names_in("transcripts").into_iter().filter(|name| !name.starts_with(LESSONS)) {
        assert!(find(&name).is_ok(), "transcript {name} has no scenario");
    }
}

#[test]
fn failed_assertion_ends_the_transcript() {
    let mut scenario = find("H01").expect("H01 exists").clone();
    scenario.script = |runner| {
        runner.perform(&Action::produce("t", &["m0"]), None)?;
        let read = runner.perform(&Action::read_replica(1, "t", 0), None)?;
        runner.assert_eq("the log is empty", &read.records.unwrap_or_default().len(), &0)
    };
    let mut backend = Harness::new(scenario.simulation(1).expect("start the simulator"));
    let mut printed = String::new();
    let result = scenario.run_on(&mut backend, &mut |line| printed.push_str(&format!("{line}\n")));
    let error = result.expect_err("the assertion is false");
    let end = "   FAILED: the log is empty: got 1, expected 0\n\
               ran under: Highwater's rules\n\
               records: 1 acknowledged, 0 lost, 0 duplicated\n\
               result: FAILED: assertion failed: the log is empty: got 1, expected 0\n";
    assert!(printed.ends_with(end), "{printed}");
    assert_eq!(
        error.downcast_ref::<Failure>().expect("the error carries the transcript").text,
        printed
    );
}

#[test]
fn every_library_file_is_built_in_with_its_id_and_backends() {
    for name in names_in("library") {
        let scenario = find(&name).unwrap();
        let file = ScenarioFile::parse(&name, source(&name).unwrap().as_bytes()).unwrap();
        let id = (scenario.name != name).then_some(scenario.name);
        assert_eq!(file.aliases, id.as_slice(), "{name}");
        for (backend, expected) in [
            (BackendKind::Simulated, true),
            (BackendKind::Real, scenario.missing_on(BackendKind::Real).is_none()),
            (BackendKind::Kafka, scenario.missing_on(BackendKind::Kafka).is_none()),
        ] {
            assert_eq!(file.runs_on(backend), expected, "{name} on {backend}");
            assert_eq!(file.check_backend(backend, false).is_ok(), expected, "{name} on {backend}");
        }
    }
    assert!(source("Q01").unwrap_err().to_string().contains("is written in Rust"));
}

#[test]
fn the_rules_and_the_scenarios_cite_each_other() {
    let page = include_str!("../../docs/reference/replication-rules.md");
    for scenario in list() {
        let name = scenario.full_name();
        // The page of differences from Kafka lists the others.
        assert!(
            name.starts_with("differences/") || page.contains(&format!("`{name}`")),
            "no rule cites {name}"
        );
        for rule in scenario.rules {
            assert!(page.contains(&format!("\n### {rule}:")), "{name} cites unknown rule {rule}");
        }
    }
    for section in page.split("\n### ").skip(1) {
        let rule = section.split(':').next().unwrap();
        let Some((_, cited)) = section.rsplit_once("Scenario") else { continue };
        for name in cited.split("\n\n").next().unwrap().split('`').skip(1).step_by(2) {
            assert!(find(name).unwrap().rules.contains(&rule), "{name} does not cite {rule}");
        }
    }
}

#[test]
fn historical_bugs_fail_the_scenarios_that_demonstrate_their_rules() {
    for (bug, name) in [
        (HistoricalBug::TruncateToHighWatermark, "truncation/kip-101-restart"),
        (HistoricalBug::OneStepEpochLookup, "truncation/kip-279-unknown-epoch"),
        (HistoricalBug::EpochsOutliveTruncation, "truncation/kip-279-several-epochs"),
        (HistoricalBug::WatermarkFromDivergingResponse, "truncation/diverging-response"),
        (HistoricalBug::FollowerIgnoresEpochBump, "truncation/stale-fetch-response"),
        (HistoricalBug::LatestOffsetGoesBack, "high-watermark/monotonic-offsets"),
        (HistoricalBug::AckedByAppendAlone, "brokers/zombie-leader"),
        (HistoricalBug::JoinsBelowEpochStart, "isr/join-at-epoch-start"),
        (HistoricalBug::WatermarkUnderMinIsr, "high-watermark/below-min-isr"),
        (HistoricalBug::WatermarkFromCommittedIsr, "isr/ineligible-replica"),
        (HistoricalBug::FencedReplicaJoins, "isr/ineligible-replica"),
        (HistoricalBug::FencedReplicaJoins, "quorum/lost-majority"),
        (HistoricalBug::FencedReplicaJoins, "quorum/pending-isr-change"),
        (HistoricalBug::UncleanElectionWhenDisabled, "elections/unclean-disabled"),
        (HistoricalBug::UncleanReplicaStaysEligible, "elections/last-known-leader"),
        (HistoricalBug::WatermarkWaitsForNextFetch, "fetch/lagging-follower"),
        (HistoricalBug::UncoordinatedCompaction, "compaction/missed-tombstone"),
        (HistoricalBug::UncoordinatedCompaction, "compaction/missed-abort"),
        (HistoricalBug::UncoordinatedCompaction, "compaction/missed-commit"),
        (HistoricalBug::UncoordinatedCompaction, "compaction/later-abort"),
        (HistoricalBug::UncoordinatedCompaction, "compaction/unclean-leader"),
        (HistoricalBug::ReassignmentDropsEligible, "topics/reassignment-retargeted"),
        (HistoricalBug::StaleMinIsrShrink, "isr/min-isr-raised"),
        (HistoricalBug::MinIsrChangeStrandsPartition, "elections/min-isr-changed-while-offline"),
        (HistoricalBug::RemoteEpochsIgnored, "tiered-storage/diverged-segments"),
        (HistoricalBug::RemoteProducerStateNotRestored, "tiered-storage/follower-starts-from-tier"),
    ] {
        let scenario = find(name).unwrap();
        let mut backend = Harness::new(scenario.simulation(TRANSCRIPT_SEED).unwrap());
        enable(&[bug]);
        let result = scenario.run_on(&mut backend, &mut |_| {});
        assert!(result.is_err_and(|error| error.is::<Failure>()), "{name} misses {bug:?}");
    }
}

#[test]
fn a_transcript_names_the_old_truncation_rule_in_a_remark() {
    let scenario = find("truncation/kip-101-restart").unwrap();
    let mut backend = Harness::new(scenario.simulation(TRANSCRIPT_SEED).unwrap());
    enable(&[HistoricalBug::TruncateToHighWatermark]);
    let error = scenario.run_on(&mut backend, &mut |_| {}).unwrap_err();
    let text = &error.downcast_ref::<Failure>().unwrap().text;
    assert!(text.contains("| truncate 2->0; old rule: to HW\n"), "{text}");
    assert!(text.contains(r#"actual ["truncate 2->0"]"#), "{text}");
}

#[test]
#[allow(deprecated)]
fn the_closing_count_follows_a_released_script() {
    let scenario = scenarios::Scenario {
        script: |runner| {
            runner.produce(-1, &["kept"])?;
            // A producer without idempotence repeats a write whose response it did not read.
            runner.send_write(1, 1, "retried")?;
            runner.until_log_end(1, 2)?;
            runner.produce(-1, &["retried"])?;
            runner.perform(&Action::isolate(1), None)?;
            runner.produce_to(1, 1, &["lost0", "lost1"], std::time::Duration::from_secs(1))?;
            runner.until_leader(2)
        },
        ..*scenarios::find("H01").unwrap()
    };
    let mut backend = testkit::backend::SimBackend::start(scenario.needs, 1).unwrap();
    let text = scenarios::run(&scenario, &mut backend, &mut |_| {}).unwrap().text;
    assert!(text.contains("\nrecords: 4 acknowledged, 2 lost, 1 duplicated\n"), "{text}");
}
