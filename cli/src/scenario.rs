//! `highwater scenario`: lists scenarios, or runs one and prints its transcript. A failed scenario
//! exits with status 1.

use std::io::Write;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use replication::bugs::Bug;
use scenarios::{Failure, Scenario, TRANSCRIPT_SEED, find, listing, unsupported_on_real};
use testkit::backend::{KafkaBackend, RealBackend, SimBackend};
use testkit::history::Recorder;
use testkit::real::Cluster;
use testkit::sim::bugs::switch_on;
use testkit::sim::write_trace_lines;

use crate::bugs::BugArgument;
use crate::run_files::RunFiles;

/// Subcommands of `scenario`.
#[derive(Debug, Subcommand)]
pub enum ScenarioCommand {
    /// List the scenarios and the replication rules they demonstrate.
    List,
    /// Run a scenario and print its transcript (in the simulator by default).
    Run(RunArguments),
}

/// Options of `scenario run`.
#[derive(Debug, Args)]
pub struct RunArguments {
    /// Scenario name, as shown by `scenario list`.
    name: String,
    /// Run on local Highwater processes.
    #[arg(long, conflicts_with_all = ["seed", "names"])]
    real: bool,
    /// Run on Apache Kafka (requires Java and tools/reference-kafka/refkafka, or its path in
    /// REFKAFKA).
    #[arg(long, conflicts_with_all = ["real", "trace", "seed", "names"])]
    kafka: bool,
    #[command(flatten)]
    files: RunFiles,
    /// Random seed; the same seed reproduces the same run.
    #[arg(long, default_value_t = TRANSCRIPT_SEED)]
    seed: u64,
    #[command(flatten)]
    bug: BugArgument,
}

/// Runs the subcommand. Returns an error if the scenario fails.
pub fn run(command: &ScenarioCommand) -> Result<()> {
    let mut out = std::io::stdout();
    match command {
        ScenarioCommand::List => Ok(out.write_all(listing().as_bytes())?),
        ScenarioCommand::Run(arguments) => {
            let scenario = find(&arguments.name)?;
            let (files, bugs) = (&arguments.files, arguments.bug.bugs()?);
            files.create()?;
            if arguments.real {
                run_real(scenario, files, &mut out)
            } else if arguments.kafka {
                run_kafka(scenario, files, &mut out)
            } else {
                run_simulated(scenario, arguments.seed, &bugs, files, &mut out)
            }
        }
    }
}

fn run_real(scenario: &Scenario, files: &RunFiles, out: &mut dyn Write) -> Result<()> {
    if let Some(capability) = unsupported_on_real(scenario) {
        bail!(
            "only the simulator can run {}, which depends on {capability}; omit --real",
            scenario.name
        );
    }
    let cluster = Cluster::builder().binary(std::env::current_exe()?);
    let mut backend = RealBackend::start_with(scenario.needs, cluster)?;
    let history = Recorder::new();
    backend.record_history(history.clone());
    let result = scenarios::run(scenario, &mut backend, &mut printer(out)).map(|_| ());
    files.write(&history, |file| {
        let text =
            backend.trace_file().map(std::fs::read_to_string).transpose()?.unwrap_or_default();
        // The nodes are still running, so the last line may be incomplete.
        file.write_all(text.trim_end_matches(|character| character != '\n').as_bytes())
    })?;
    without_transcript(scenario, result)
}

fn run_kafka(scenario: &Scenario, files: &RunFiles, out: &mut dyn Write) -> Result<()> {
    if let Some(capability) = scenario.demands.first() {
        bail!(
            "{} requires {capability}, which the Kafka backend does not support; omit --kafka",
            scenario.name
        );
    }
    let mut backend = KafkaBackend::start_kafka(scenario.needs)?;
    let history = Recorder::new();
    backend.record_history(history.clone());
    let result = scenarios::run(scenario, &mut backend, &mut printer(out)).map(|_| ());
    files.write(&history, |_| Ok(()))?;
    without_transcript(scenario, result)
}

fn run_simulated(
    scenario: &Scenario,
    seed: u64,
    bugs: &[Bug],
    files: &RunFiles,
    out: &mut dyn Write,
) -> Result<()> {
    let mut backend = SimBackend::start(scenario.needs, seed)?;
    switch_on(bugs)?;
    let history = Recorder::new();
    backend.record_history(history.clone());
    let result = scenarios::run(scenario, &mut backend, &mut printer(out)).map(|_| ());
    files.write(&history, |file| write_trace_lines(&backend.simulation().events_since(0), file))?;
    without_transcript(scenario, result)
}

/// Prints each line immediately. Write errors are ignored, so that a closed pipe does not change
/// the exit status.
fn printer(out: &mut dyn Write) -> impl FnMut(&str) + '_ {
    move |line| {
        let _ = writeln!(out, "{line}").and_then(|()| out.flush());
    }
}

/// Removes the transcript from a failure, because it has already been printed.
fn without_transcript(scenario: &Scenario, result: Result<()>) -> Result<()> {
    result.map_err(|error| {
        if error.downcast_ref::<Failure>().is_some() {
            anyhow::anyhow!("scenario {} failed", scenario.name)
        } else {
            error
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_scenario_prints_its_result_and_writes_the_trace() {
        let scenario = Scenario {
            script: |runner| {
                runner.until_leader(1)?;
                runner.assert("always false", false)
            },
            ..*find("H01").expect("H01 exists")
        };
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let path = dir.path().join("trace.jsonl");
        let mut out = Vec::new();
        let files = RunFiles { trace: Some(path.clone()), history: None };
        let error =
            run_simulated(&scenario, 1, &[], &files, &mut out).expect_err("the assertion is false");
        assert_eq!(error.to_string(), "scenario H01 failed");
        let text = String::from_utf8(out).expect("text");
        let end = "result: FAILED: assertion failed: always false\n";
        assert!(text.ends_with(end), "{text}");
        assert_eq!(text.matches("result: FAILED").count(), 1, "{text}");
        let trace = std::fs::read_to_string(&path).expect("read the trace");
        assert!(trace.contains(r#""event":"BecameLeader""#), "{trace}");
    }
}
