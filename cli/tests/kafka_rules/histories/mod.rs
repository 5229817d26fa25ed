//! Compares the simulator under `--rules kafka` with histories that were recorded on Apache Kafka.
//!
//! A recording in `testdata/kafka-histories` has each step on a line that starts with `>`. The lines
//! after it are the partitions that changed or returned an error: their number, leader, ISR, ELR,
//! replicas and readable records. `HIGHWATER_UPDATE_TRANSCRIPTS=1` makes the live test record again.

mod cluster;
mod generate;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use testkit::harness::Harness;
use testkit::model::Rules;
use testkit::sim::SimSetup;

use crate::support::{env_var, kafka, permit, workspace_root};
use cluster::{Changes, Cluster, PER_TOPIC, TOPICS, setup};
use generate::{Generator, LAST_VALUE};

/// The seed of each recording, and whether its cluster has the ELR.
const RECORDINGS: [(u64, bool); 4] = [(1, true), (2, false), (3, true), (4, false)];

const SEEDS: u64 = 8;

type Recording = Vec<(String, Changes)>;

fn path((seed, has_elr): (u64, bool)) -> PathBuf {
    let name = format!("{seed}-{}.txt", if has_elr { "elr" } else { "no-elr" });
    workspace_root().join("testdata/kafka-histories").join(name)
}

fn read(which: (u64, bool)) -> Result<Recording> {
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
fn compare(recording: &Recording, has_elr: bool) -> Result<()> {
    let mut found = differences(recording, has_elr, Rules::KAFKA, 1)?;
    for seed in 2..=SEEDS {
        if !found.is_empty() {
            println!("{} histories need seed {seed}: {found:#?}", found.len());
            let again = differences(recording, has_elr, Rules::KAFKA, seed)?;
            found.retain(|number, _| again.contains_key(number));
        }
    }
    let found = Vec::from_iter(found.into_values());
    ensure!(found.is_empty(), "{} histories differ:\n{}", found.len(), found.join("\n"));
    Ok(())
}

#[test]
fn kafkas_rules_match_its_histories_with_the_elr() -> Result<()> {
    RECORDINGS.into_iter().filter(|it| it.1).try_for_each(|it| compare(&read(it)?, true))
}

#[test]
fn kafkas_rules_match_its_histories_without_the_elr() -> Result<()> {
    RECORDINGS.into_iter().filter(|it| !it.1).try_for_each(|it| compare(&read(it)?, false))
}

#[test]
fn highwaters_rules_do_not_match_them() -> Result<()> {
    let found = differences(&read(RECORDINGS[0])?, true, Rules::HIGHWATER, 1)?;
    println!("{} of {} histories differ", found.len(), TOPICS * PER_TOPIC);
    ensure!(found.len() >= 50, "only {} histories differ", found.len());
    Ok(())
}

#[test]
fn the_histories_lose_records_and_leaders() -> Result<()> {
    let (mut histories, mut lose_record, mut lose_leader) = (0, 0, 0);
    for which in RECORDINGS {
        let recording = read(which)?;
        for number in recording[0].1.keys() {
            let states = || recording.iter().filter_map(|(_, changes)| changes.get(number));
            let records =
                |state: &String| state.split(['=', ' ']).nth(5).unwrap_or_default().to_owned();
            let last = states().next_back().map(records).unwrap_or_default();
            let is_lost = |value: char| last.contains(LAST_VALUE) && !last.contains(value);
            histories += 1;
            lose_record += usize::from(states().any(|state| records(state).contains(is_lost)));
            lose_leader += usize::from(states().any(|state| state.starts_with("L ")));
        }
    }
    println!("{histories} histories; {lose_record} lose a record, and {lose_leader} their leader");
    ensure!(histories >= 1000 && lose_record >= 50 && lose_leader >= 50);
    Ok(())
}

/// `KAFKA_HISTORY=SEED` selects one recording, or a new sequence. An odd seed has the ELR.
#[test]
#[ignore = "needs Java and Kafka"]
fn on_kafka_histories_match_the_simulator() -> Result<()> {
    let _permit = permit::exclusive();
    kafka::launcher();
    let seed: Option<u64> = env_var("KAFKA_HISTORY").map(|seed| seed.parse()).transpose()?;
    for which in seed.map_or(RECORDINGS.to_vec(), |seed| vec![(seed, seed % 2 == 1)]) {
        let mut cluster = Cluster::new(Harness::kafka(&setup(which.1))?);
        let (mut generator, mut recording) = (Generator::new(which.0), Recording::new());
        while let Some(step) = generator.next(&cluster.running, &cluster.states) {
            let changes = cluster.perform(&step).with_context(|| format!("on Kafka: {step}"))?;
            recording.push((step, changes));
            if env_var("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1") {
                std::fs::write(path(which), text(&recording))?;
            }
        }
        drop(cluster);
        compare(&recording, which.1)?;
    }
    Ok(())
}
