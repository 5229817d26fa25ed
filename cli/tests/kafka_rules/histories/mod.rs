//! Compares the simulator under `--rules kafka` with histories that were recorded on Apache Kafka.
//!
//! A recording in `testdata/kafka-histories` has each step on a line that starts with `>`. The lines
//! after it are the partitions that changed or had a result: their number, leader, leader epoch, ISR,
//! ELR, replicas, log start offset, last stable offset, readable records and committed offset.
//! `HIGHWATER_UPDATE_TRANSCRIPTS=1` makes the live test record again.

mod clients;
mod cluster;
mod generate;
mod observe;
mod partitions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use testkit::harness::Harness;
use testkit::model::Rules;
use testkit::sim::SimSetup;

use crate::support::{env_var, kafka, permit, workspace_root};
use cluster::{Changes, Cluster, setup};
use generate::{Generator, LAST_VALUE};
use partitions::{BROKERS, PARTITIONS, PER_TOPIC};

/// The seeds of the recordings.
const RECORDINGS: std::ops::RangeInclusive<u64> = 1..=20;

const SEEDS: u64 = 16;

type Recording = Vec<(String, Changes)>;

fn has_elr(recording: u64) -> bool {
    recording % 2 == 1
}

fn path(which: u64) -> PathBuf {
    let name = format!("{which}-{}.txt", if has_elr(which) { "elr" } else { "no-elr" });
    workspace_root().join("testdata/kafka-histories").join(name)
}

fn read(which: u64) -> Result<Recording> {
    let mut recording = Recording::new();
    for line in std::fs::read_to_string(path(which))?.lines() {
        match line.split_once(' ').context("a line has one word")? {
            (">", step) => recording.push((step.to_owned(), Changes::new())),
            (number, state) => {
                recording
                    .last_mut()
                    .context("no step")?
                    .1
                    .insert(number.parse()?, state.to_owned());
            }
        }
    }
    Ok(recording)
}

fn text(recording: &Recording) -> String {
    let lines = recording.iter().flat_map(|(step, changes)| {
        let changes = changes.iter().map(|(number, state)| format!("{number} {state}\n"));
        [format!("> {step}\n")].into_iter().chain(changes)
    });
    lines.collect()
}

/// Repeats the steps in the simulator. Describes the first difference of each partition.
fn differences(
    recording: &Recording,
    has_elr: bool,
    rules: Rules,
    seed: u64,
) -> Result<BTreeMap<usize, String>> {
    let mut setup = SimSetup::of(setup(has_elr), seed);
    setup.cluster.rules = rules;
    // A slower network varies the order of the followers more.
    setup.network.latency_max *= seed as u32;
    let mut harness = Harness::simulated(setup)?;
    harness.host_mut().continue_after_violations();
    let (mut cluster, mut found) = (Cluster::new(harness), BTreeMap::new());
    for (at, (step, kafka)) in recording.iter().enumerate() {
        let (before, step_name) = (cluster.states.clone(), &step[..step.len().min(16)]);
        let ours = cluster.perform(step).with_context(|| format!("step {at}, {step_name}"))?;
        for number in BTreeSet::from_iter(ours.keys().chain(kafka.keys())) {
            let (ours, kafka) = (ours.get(number), kafka.get(number));
            if ours != kafka {
                let before = before.get(*number).map(ToString::to_string).unwrap_or_default();
                found.entry(*number).or_insert(format!(
                    "partition {number}, step {at} ({step_name}) from {before}: Kafka {kafka:?}, ours {ours:?}"
                ));
            }
        }
    }
    Ok(found)
}

/// Followers race to join an ISR, so a partition's whole history must recur with one of a few seeds.
fn unmatched(
    recording: &Recording,
    has_elr: bool,
    rules: Rules,
) -> Result<BTreeMap<usize, String>> {
    let mut found = differences(recording, has_elr, rules, 1)?;
    for seed in 2..=SEEDS {
        if !found.is_empty() {
            println!("{} histories need seed {seed}: {found:#?}", found.len());
            let again = differences(recording, has_elr, rules, seed)?;
            found.retain(|number, _| again.contains_key(number));
        }
    }
    Ok(found)
}

fn compare(recording: &Recording, has_elr: bool) -> Result<()> {
    let found = Vec::from_iter(unmatched(recording, has_elr, Rules::KAFKA)?.into_values());
    ensure!(found.is_empty(), "{} histories differ:\n{}", found.len(), found.join("\n"));
    Ok(())
}

fn compare_recordings(with_elr: bool) -> Result<()> {
    let selected = selection(RECORDINGS.collect())?.into_iter();
    let failures = selected.filter(|which| has_elr(*which) == with_elr).filter_map(|which| {
        let error = read(which).and_then(|recording| compare(&recording, with_elr)).err()?;
        Some(format!("recording {which}: {error:#}"))
    });
    let failures = Vec::from_iter(failures);
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// `KAFKA_HISTORY=SEED,SEED` selects recordings, or new sequences for Kafka.
fn selection(default: Vec<u64>) -> Result<Vec<u64>> {
    let Some(seeds) = env_var("KAFKA_HISTORY") else { return Ok(default) };
    seeds.split(',').map(|seed| seed.parse().context("KAFKA_HISTORY")).collect()
}

#[test]
fn kafkas_rules_match_its_histories_with_the_elr() -> Result<()> {
    compare_recordings(true)
}

#[test]
fn kafkas_rules_match_its_histories_without_the_elr() -> Result<()> {
    compare_recordings(false)
}

#[test]
fn highwaters_rules_do_not_match_them() -> Result<()> {
    let found = unmatched(&read(1)?, true, Rules::HIGHWATER)?;
    let differing = found.range(..PARTITIONS).count();
    println!("{differing} of {PARTITIONS} histories differ");
    ensure!(differing >= 20, "only {differing} histories differ");
    Ok(())
}

/// The manual quotes the counts that this prints.
#[test]
fn the_histories_cover_each_kind_of_step_and_outcome() -> Result<()> {
    let (mut failures, mut counts) = (BTreeSet::new(), BTreeMap::<String, usize>::new());
    let mut count =
        |what: &str, is_so: bool| *counts.entry(what.into()).or_default() += usize::from(is_so);
    for which in RECORDINGS {
        let (recording, mut down, mut sequence) = (read(which)?, 0, Vec::new());
        for (step, _) in &recording {
            let words = Vec::from_iter(step.split(' '));
            count(words[0], true);
            let is_first = |target: &&str| {
                let number = target.split(':').next().and_then(|it| it.parse::<usize>().ok());
                number.is_some_and(|number| number.is_multiple_of(PER_TOPIC))
            };
            count("partition 0", words[0] == "reassign" && words.iter().any(is_first));
            if words.iter().any(|word| ["stop", "kill", "power-loss", "wipe"].contains(word)) {
                down += 1;
                count("total outage", down == BROKERS.len());
                sequence.push(step.clone());
            }
            down -= usize::from(words[0] == "start");
        }
        let last = recording.last().map(|(step, _)| step.as_str());
        ensure!(last == Some(&format!("write {LAST_VALUE} -1")), "recording {which} is incomplete");
        failures.insert(sequence);
        for number in 0..PARTITIONS {
            let states = || recording.iter().filter_map(|(_, changes)| changes.get(&number));
            count("histories", true);
            count("no leader", states().any(|state| state.starts_with("L ")));
            count("lost record", loses_record(states()));
            count("deleted record", states().any(|state| offset(state, 's') > 0));
            count("commit marker", states().any(|state| field(state, '=').contains('+')));
            count("abort marker", states().any(|state| field(state, '=').contains('-')));
            count("committed offset", states().any(|state| offset(state, 'G') > 0));
            count("sequence error", states().any(|state| state.contains("OUT_OF_ORDER")));
            count("open transaction", states().any(|state| has_unstable_records(state)));
        }
    }
    println!("{} sequences of failures: {counts:#?}", failures.len());
    ensure!(failures.len() >= 20);
    let steps = ["retry", "delete-topic", "restart-controller", "partition 0", "total outage"];
    let records = ["lost record", "deleted record", "commit marker", "abort marker"];
    let states = ["no leader", "open transaction", "committed offset", "sequence error"];
    for what in steps.into_iter().chain(records).chain(states) {
        ensure!(counts.get(what) >= Some(&15), "too few of {what}");
    }
    Ok(())
}

fn field(state: &str, prefix: char) -> &str {
    state.split(' ').find_map(|word| word.strip_prefix(prefix)).unwrap_or_default()
}

fn offset(state: &str, prefix: char) -> usize {
    field(state, prefix).parse().unwrap_or_default()
}

fn has_unstable_records(state: &str) -> bool {
    offset(state, 'S') < offset(state, 's') + field(state, '=').len()
}

/// Whether a record that was readable is gone in the end, although no step has deleted it.
fn loses_record<'a>(states: impl Iterator<Item = &'a String>) -> bool {
    let states = Vec::from_iter(states);
    let created = states.iter().rposition(|state| field(state, 'R').is_empty()).unwrap_or(0);
    let deleted = states[created..].iter().map(|state| offset(state, 's')).max().unwrap_or(0);
    let last = states.last().map_or("", |state| field(state, '='));
    let has_lost_record = |state: &&String| {
        let mut kept = field(state, '=').chars().skip(deleted - offset(state, 's'));
        kept.any(|value| value.is_alphabetic() && !last.contains(value))
    };
    last.contains(LAST_VALUE) && states[created..].iter().any(has_lost_record)
}

/// An odd seed has the ELR. A sequence takes about five minutes, so the default is only two.
#[test]
#[ignore = "needs Java and Kafka"]
fn on_kafka_histories_match_the_simulator() -> Result<()> {
    let _permit = permit::exclusive();
    kafka::launcher();
    for which in selection(vec![1, 2])? {
        let mut cluster = Cluster::new(Harness::kafka(&setup(has_elr(which)))?);
        let (mut generator, mut recording) = (Generator::new(which), Recording::new());
        while let Some(step) = generator.next(&cluster.running, &cluster.states) {
            let changes = cluster.perform(&step).with_context(|| format!("on Kafka: {step}"))?;
            recording.push((step, changes));
            if env_var("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1") {
                std::fs::write(path(which), text(&recording))?;
            }
        }
        drop(cluster);
        compare(&recording, has_elr(which))?;
    }
    Ok(())
}
