//! `highwater scenario`: the stories of `scenarios`, told line by line, in the simulator, by a real cluster
//! or by Apache Kafka. A story that is not true ends with exit code 1 and its verdict.

use std::io::Write;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use replication::bugs::Bug;
use scenarios::{Broken, Scenario, TRANSCRIPT_SEED, find, keeps_from_reality, list, tell};
use testkit::history::Recorder;
use testkit::real::Cluster;
use testkit::sim::bugs::switch_on;
use testkit::sim::write_trace_lines;
use testkit::stage::{KafkaStage, RealStage, SimStage};

use crate::bugs::BugArgument;
use crate::run_files::RunFiles;

/// What to do with the stories.
#[derive(Debug, Subcommand)]
pub enum ScenarioCommand {
    /// Names every story, with its rules and what it shows.
    List,
    /// Tells a story as it happens: a line per event, a column per broker.
    Run(RunArguments),
}

/// Options of `scenario run`.
#[derive(Debug, Args)]
pub struct RunArguments {
    /// The story's name, as `scenario list` has it.
    name: String,
    /// Tell it with a cluster of processes on this machine, in real time.
    #[arg(long, conflicts_with_all = ["seed", "names"])]
    real: bool,
    /// Tell it with a cluster of Apache Kafka: needs Java, and refkafka where its sources are or where
    /// the variable REFKAFKA says.
    #[arg(long, conflicts_with_all = ["real", "trace", "seed", "names"])]
    kafka: bool,
    #[command(flatten)]
    files: RunFiles,
    /// Where all chance comes from: the same seed tells the same story.
    #[arg(long, default_value_t = TRANSCRIPT_SEED)]
    seed: u64,
    #[command(flatten)]
    bug: BugArgument,
}

/// Lists the stories, or tells one; an error when it is not true.
pub fn run(command: &ScenarioCommand) -> Result<()> {
    let mut out = std::io::stdout();
    match command {
        ScenarioCommand::List => write_list(&mut out),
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

fn write_list(out: &mut dyn Write) -> Result<()> {
    let rules = |scenario: &Scenario| scenario.rules.join(",");
    let width = |of: &dyn Fn(&Scenario) -> usize| list().iter().map(of).max().unwrap_or(0);
    let name_width = width(&|scenario| scenario.name.len());
    let rules_width = width(&|scenario| rules(scenario).len());
    for scenario in list() {
        let (name, rules) = (scenario.name, rules(scenario));
        let note = if keeps_from_reality(scenario).is_some() { " (simulated only)" } else { "" };
        writeln!(out, "{name:<name_width$}  {rules:<rules_width$}  {}{note}", scenario.title)?;
    }
    Ok(())
}

fn run_real(scenario: &Scenario, files: &RunFiles, out: &mut dyn Write) -> Result<()> {
    if let Some(ability) = keeps_from_reality(scenario) {
        bail!("{} wants {ability}, which only the simulator can", scenario.name);
    }
    let cluster = Cluster::builder().binary(std::env::current_exe()?);
    let mut stage = RealStage::start_with(scenario.needs, cluster)?;
    let history = Recorder::new();
    stage.record_history(history.clone());
    let told = tell(scenario, &mut stage, &mut printer(out)).map(|_| ());
    files.write(&history, |file| {
        let text = stage.trace_file().map(std::fs::read_to_string).transpose()?.unwrap_or_default();
        // The nodes still run, and one may be in the middle of a line.
        file.write_all(text.trim_end_matches(|sign| sign != '\n').as_bytes())
    })?;
    verdict(scenario, told)
}

fn run_kafka(scenario: &Scenario, files: &RunFiles, out: &mut dyn Write) -> Result<()> {
    if let Some(ability) = scenario.demands.first() {
        bail!("{} wants {ability}, which nobody can with Kafka's processes", scenario.name);
    }
    let mut stage = KafkaStage::start_kafka(scenario.needs)?;
    let history = Recorder::new();
    stage.record_history(history.clone());
    let told = tell(scenario, &mut stage, &mut printer(out)).map(|_| ());
    files.write(&history, |_| Ok(()))?;
    verdict(scenario, told)
}

fn run_simulated(
    scenario: &Scenario,
    seed: u64,
    bugs: &[Bug],
    files: &RunFiles,
    out: &mut dyn Write,
) -> Result<()> {
    let mut stage = SimStage::start(scenario.needs, seed)?;
    switch_on(bugs)?;
    let history = Recorder::new();
    stage.record_history(history.clone());
    let told = tell(scenario, &mut stage, &mut printer(out)).map(|_| ());
    files.write(&history, |file| write_trace_lines(&stage.simulation().events_since(0), file))?;
    verdict(scenario, told)
}

/// Prints each line at once. Who closes the pipe has heard enough; the story's end still counts.
fn printer(out: &mut dyn Write) -> impl FnMut(&str) + '_ {
    move |line| {
        let _ = writeln!(out, "{line}").and_then(|()| out.flush());
    }
}

/// What was told already is not told again.
fn verdict(scenario: &Scenario, told: Result<()>) -> Result<()> {
    told.map_err(|error| {
        if error.downcast_ref::<Broken>().is_some() {
            anyhow::anyhow!("{} is not as it must be", scenario.name)
        } else {
            error
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_story_that_is_not_true_fails_with_its_verdict_and_leaves_its_trace() {
        let scenario = Scenario {
            script: |story| {
                story.until_leader(1)?;
                story.claim("the moon is a broker", false)
            },
            ..*find("H01").expect("a story")
        };
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("trace.jsonl");
        let mut out = Vec::new();
        let files = RunFiles { trace: Some(path.clone()), history: None };
        let error = run_simulated(&scenario, 1, &[], &files, &mut out).expect_err("it is not true");
        assert_eq!(error.to_string(), "H01 is not as it must be");
        let text = String::from_utf8(out).expect("text");
        let end = "verdict: NOT as it must be: not so: the moon is a broker\n";
        assert!(text.ends_with(end), "{text}");
        assert_eq!(text.matches("NOT as it must be").count(), 1, "{text}");
        let trace = std::fs::read_to_string(&path).expect("a trace");
        assert!(trace.contains(r#""event":"BecameLeader""#), "{trace}");
    }
}
