//! Runs scenarios on both Highwater and Apache Kafka and compares the transcripts: every step,
//! assertion, error and offset, and the final leader, epoch, ISR and records. Both client histories
//! must be valid. `scenario_differences.txt` lists the deliberate differences.
//!
//! Replica states between steps depend on timing and are not compared. Neither side uses network
//! faults, which the Kafka backend lacks. All scenarios share one five-node Kafka cluster, because
//! its startup takes longer than most of them. `KAFKA_SCENARIOS=all` adds the slow ones, and
//! `KAFKA_SCENARIOS=H01,T05` selects by id, name or subject.
//!
//! Five JVMs with short timeouts on few cores are not deterministic, so Kafka gets a second attempt
//! before a difference counts. Highwater does not.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use scenarios::catalog::{self, find};
use scenarios::{Failure, ScenarioSpec};
use testkit::harness::{Harness, Host};
use testkit::history::{Recorder, check};
use testkit::model::{Action, ClusterSetup, Condition, Target, Who};
use testkit::real::KafkaCluster;

use crate::support::{cluster, env_var, kafka, permit};

/// The scenarios compared by default.
const DEFAULT: &[&str] = &[
    "H01", "I02", "X01", "S01", "C07", "F07", "E04", "C03", "C04", "F04", "S04", "I01", "X05",
    "T05",
];
/// Added by `KAFKA_SCENARIOS=all`. Their waits and restarts make them slow.
const SLOW: &[&str] = &[
    "H04",
    "H06",
    "H07",
    "E01",
    "E03",
    "T02",
    "T04",
    "T11",
    "C01",
    "C02-again",
    "C03-alone",
    "C05",
    "K01",
    "Q02",
    "I02-failover",
    "cut",
    "X03",
];

/// The compaction scenario with an unclean election.
const UNCLEAN: &str = "T13-unclean";

/// Five nodes in five racks. Unclean election is left to each topic's config.
fn kafka_setup() -> ClusterSetup {
    let mut setup = ClusterSetup::with_brokers(5).set("auto.create.topics.enable", "false");
    setup.racks = true;
    setup
}

/// One line of `scenario_differences.txt`.
struct Known {
    scenario: String,
    ours: String,
    reference: String,
    used: bool,
}

fn table() -> Result<Vec<Known>> {
    let text = include_str!("scenario_differences.txt");
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let parts: Vec<&str> = line.split(" | ").map(str::trim).collect();
            let [scenario, ours, reference, reason] = parts[..] else {
                anyhow::bail!("expected four columns separated by |: {line}");
            };
            ensure!(!reason.is_empty(), "the reason is missing: {line}");
            let (ours, reference) = (ours.to_owned(), reference.to_owned());
            Ok(Known { scenario: scenario.to_owned(), ours, reference, used: false })
        })
        .collect()
}

/// Runs a scenario and returns its timing-independent transcript lines and final partition state.
fn transcript(scenario: &ScenarioSpec, backend: &mut Harness<impl Host>) -> Result<Vec<String>> {
    let is_transfer = scenario.name == "Q02";
    if is_transfer {
        move_controller_off_first_broker(backend)?;
    }
    let text = match scenario.run_portable_on(backend, &mut |_| {}) {
        Ok(transcript) => transcript.text,
        Err(error) => match error.downcast_ref::<Failure>() {
            Some(broken) => broken.text.clone(),
            None => return Err(error),
        },
    };
    let lines = text.lines().skip(1).filter(|line| !line.contains(" | ") && !line.ends_with('='));
    let lines = lines.filter(|line| !line.starts_with("ran under: "));
    let mut lines: Vec<String> = lines.map(without_variable_values).collect();
    if is_transfer {
        name_controllers(&mut lines);
    }
    lines.push(final_state(backend).unwrap_or_else(|error| format!("not read: {error:#}")));
    Ok(lines)
}

/// Q02 stops whichever controller is active. If that node also led the partition, the final leader
/// and epoch would depend on who won the first election.
fn move_controller_off_first_broker(backend: &mut Harness<impl Host>) -> Result<()> {
    let mut condition = Condition::default();
    condition.controller = Some(Who::Any);
    let active = backend.perform(&Action::Wait(condition.clone()))?;
    if active.node == Some(1) {
        backend.perform(&Action::stop(1))?;
        condition.min_controller_epoch = Some(active.controller_epoch.context("no epoch")? + 1);
        backend.perform(&Action::Wait(condition))?;
        backend.perform(&Action::Reset)?;
    }
    Ok(())
}

/// Replaces the ids of Q02's two controllers, which elections choose, by their roles.
fn name_controllers(lines: &mut [String]) {
    for (role, step) in [("OLD", "-- stop "), ("NEW", "-- create-topic made: ")] {
        let line = lines.iter().find(|line| line.starts_with(step));
        let Some(id) = line.and_then(|line| line.rsplit(' ').next()).map(str::to_owned) else {
            continue;
        };
        for line in &mut *lines {
            for before in ["stop ", "start ", "node ", "made: replicas [["] {
                *line = line.replace(&format!("{before}{id}"), &format!("{before}{role}"));
            }
        }
    }
}

/// Replaces a fetch's duration and a topic id, which differ between any two runs.
fn without_variable_values(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let is_variable =
        |at: usize| words.get(at + 1) == Some(&"ms;") || words[..at].last() == Some(&"topic_id");
    Vec::from_iter((0..words.len()).map(|at| if is_variable(at) { "_" } else { words[at] }))
        .join(" ")
}

/// Describes the partition and its committed records, and enters that read in the history.
fn final_state(backend: &mut Harness<impl Host>) -> Result<String> {
    let read = backend.perform(&Action::read_replica(Target::leader("t", 0), "t", 0))?;
    let snapshot = backend.snapshot(false)?;
    let it = snapshot.partition("t", 0).context("no partition")?;
    let committed = it.replica(it.leader).and_then(|leader| leader.high_watermark);
    let records = read.records.iter().flatten().filter(|record| Some(record.offset) < committed);
    let (offsets, values): (Vec<i64>, Vec<&str>) =
        records.map(|record| (record.offset, record.value.as_deref().unwrap_or_default())).unzip();
    // The history checker would take deleted records for lost.
    if it.replica(it.leader).and_then(|leader| leader.log_start) == Some(0) {
        backend.perform(&Action::Expect(Condition::on("t", 0).values(&values)))?;
    }
    Ok(format!(
        "leader {} e{} ISR {:?}: {values:?} at {offsets:?}",
        it.leader, it.leader_epoch, it.isr
    ))
}

/// Resets the Kafka cluster, runs a scenario on it, and also returns the client history.
fn kafka_transcript(
    scenario: &ScenarioSpec,
    kafka: &mut Harness<KafkaCluster>,
) -> Result<(Vec<String>, Recorder)> {
    kafka.perform(&Action::Reset).with_context(|| format!("before {}", scenario.name))?;
    let history = Recorder::new();
    kafka.record_history(history.clone());
    Ok((transcript(scenario, kafka).with_context(|| format!("{}, Kafka", scenario.name))?, history))
}

/// Returns the first pair of differing lines. Later ones add nothing, because a scenario stops at
/// its first failed assertion.
fn first_difference(ours: &[String], reference: &[String]) -> Option<(String, String)> {
    let ended = "(ended)".to_owned();
    let length = ours.len().max(reference.len());
    let pairs = (0..length).map(|at| {
        (ours.get(at).unwrap_or(&ended).trim(), reference.get(at).unwrap_or(&ended).trim())
    });
    let mut differing = pairs.filter(|(one, other)| one != other);
    differing.next().map(|(one, other)| (one.to_owned(), other.to_owned()))
}

fn violations(whose: &str, history: &Recorder) -> Vec<String> {
    let report = check(&history.operations());
    report.broken.iter().map(|broken| format!("{whose}: {broken}")).collect()
}

#[test]
#[ignore = "needs Java and Kafka"]
fn kafka_and_highwater_produce_the_same_transcripts() {
    // KAFKA_STORIES is an alias.
    let filter = env_var("KAFKA_SCENARIOS").or_else(|| env_var("KAFKA_STORIES"));
    let selected = select(filter.as_deref()).expect("a valid KAFKA_SCENARIOS");
    let _permit = permit::exclusive();
    kafka::launcher();
    compare(&selected).expect("equal transcripts");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn a_scenario_on_kafka_writes_a_valid_history() {
    let _permit = permit::exclusive();
    kafka::launcher();
    crate::real::simulator::run_scenario_and_check_history(&["H01", "--kafka"]);
}

/// Shows that `--bug uncoordinated-compaction` is Kafka's behaviour (T13).
#[test]
#[ignore = "needs Java and Kafka"]
fn kafka_fails_the_compaction_scenarios() -> Result<()> {
    let _permit = permit::exclusive();
    kafka::launcher();
    let mut kafka = Harness::kafka(&find("T13")?.cluster)?;
    for scenario in catalog::select("compaction")?.into_iter().filter(|one| one.name != UNCLEAN) {
        kafka.perform(&Action::Reset)?;
        let result = scenario.run_portable_on(&mut kafka, &mut |line| println!("{line}"));
        let error = format!("{:#}", result.err().context("Kafka passes")?);
        // Only an assertion prints this line; a step that fails otherwise does not.
        ensure!(error.contains("\n   FAILED: "), "{}: {error}", scenario.name);
    }
    Ok(())
}

/// These stop every broker, so each needs its own cluster with a dedicated controller.
#[test]
#[ignore = "needs Java and Kafka"]
fn kafka_keeps_a_retargeted_replica_but_fails_the_other_outage_scenarios() -> Result<()> {
    let _permit = permit::exclusive();
    kafka::launcher();
    for (name, failure) in [
        ("C07-retargeted", None),
        ("C06-min-isr", Some("leader: expected 2, actual none")),
        (UNCLEAN, Some("expected [first, old, last], actual [first, last]")),
    ] {
        let scenario = find(name)?;
        let mut kafka = Harness::kafka(&scenario.cluster)?;
        let result = scenario.run_portable_on(&mut kafka, &mut |line| println!("{line}"));
        match (result, failure) {
            (Ok(_), None) => {}
            (Err(error), Some(failure)) if format!("{error:#}").contains(failure) => {}
            (result, _) => anyhow::bail!("{name}: expected {failure:?}, got {:?}", result.err()),
        }
    }
    Ok(())
}

#[test]
fn known_differences_refer_to_compared_scenarios() {
    for known in table().expect("a table") {
        let name = known.scenario.as_str();
        assert!(DEFAULT.contains(&name) || SLOW.contains(&name), "{name} is never compared");
    }
}

#[test]
fn a_leadership_transfer_is_compared_whole_whichever_controller_is_active() -> Result<()> {
    let scenario = find("Q02")?;
    let run = |active: i32| {
        let mut backend = Harness::new(scenario.simulation(1)?);
        backend.perform(&Action::from_json(serde_json::json!({ "campaign": active }))?)?;
        transcript(scenario, &mut backend)
    };
    let lines = run(1)?;
    for expected in [
        "-- stop OLD",
        "-- create-topic made: replicas [[NEW]], node NEW",
        "-- start OLD",
        "result: PASSED",
        "leader 1 e0 ISR [1, 2, 3]: [] at []",
    ] {
        assert!(lines.iter().any(|line| line == expected), "no {expected:?} in {lines:#?}");
    }
    assert_eq!(run(2)?, lines);
    assert_eq!(run(3)?, lines);
    Ok(())
}

#[test]
fn a_mistyped_scenario_filter_fails() {
    assert_eq!(select(Some("H01,cut")).expect("known names"), ["H01", "cut"]);
    assert_eq!(select(Some("brokers/zombie-leader,quorum")).expect("known names"), ["C01", "Q02"]);
    assert!(select(Some("H01,H99")).is_err());
}

fn select(filter: Option<&str>) -> Result<Vec<&str>> {
    let all = [DEFAULT, SLOW].concat();
    let names = match filter {
        None => return Ok(DEFAULT.to_vec()),
        Some("all") => return Ok(all),
        Some(names) => names,
    };
    let mut selected = Vec::new();
    for name in names.split(',') {
        let mut ids: Vec<&str> = catalog::select(name)?.iter().map(|found| found.name).collect();
        ids.retain(|id| all.contains(id));
        ensure!(!ids.is_empty(), "{name:?} is not compared; use `all` or some of {all:?}");
        selected.extend(ids);
    }
    Ok(selected)
}

fn compare(selected: &[&str]) -> Result<()> {
    let begin = Instant::now();

    let mut known = table()?;
    let mut kafka = Harness::kafka(&kafka_setup())?;
    println!("Kafka is ready after {:.1} s", begin.elapsed().as_secs_f32());
    let mut failures = Vec::new();
    for name in selected {
        let before = Instant::now();
        let scenario = find(name)?;
        let our_history = Recorder::new();
        let mut backend = Harness::real(&scenario.cluster, cluster())?;
        backend.record_history(our_history.clone());
        let ours = transcript(scenario, &mut backend).with_context(|| format!("{name}, ours"))?;
        drop(backend);
        let (mut reference, mut theirs) = kafka_transcript(scenario, &mut kafka)?;
        if let Some(first_difference) = first_difference(&ours, &reference) {
            println!("{name}: retrying on Kafka after {first_difference:?}");
            (reference, theirs) = kafka_transcript(scenario, &mut kafka)?;
        }
        println!("{name}: {:.1} s", before.elapsed().as_secs_f32());
        // A recreated topic restarts at offset 0, which the history checker cannot distinguish from
        // data loss.
        if *name != "I01" {
            failures.extend(violations(&format!("{name}, Kafka's history"), &theirs));
            failures.extend(violations(&format!("{name}, our history"), &our_history));
        }
        if !ours.contains(&"result: PASSED".to_owned()) {
            failures.push(format!("{name} failed on Highwater:\n{}", ours.join("\n")));
        }
        let Some((mine, theirs)) = first_difference(&ours, &reference) else { continue };
        let line = known
            .iter_mut()
            .find(|line| line.scenario == *name && line.ours == mine && line.reference == theirs);
        match line {
            Some(line) => line.used = true,
            None => failures.push(format!(
                "{name}: ours\n  {mine}\nKafka's\n  {theirs}\nKafka's transcript:\n{}",
                reference.join("\n")
            )),
        }
    }
    println!("total: {:.0} s", begin.elapsed().as_secs_f32());
    let unused =
        known.iter().filter(|line| !line.used && selected.contains(&line.scenario.as_str()));
    let unused: Vec<&str> = unused.map(|line| line.scenario.as_str()).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    ensure!(unused.is_empty(), "unused entries in scenario_differences.txt: {unused:?}");
    Ok(())
}
