//! `highwater sim`: random runs of a simulated cluster, a seed each, on as many threads as wanted. Every
//! run breaks what it can, heals everything, and must come back to health with nothing lost; the
//! invariants are checked after every step. A failure is told with its seed and the command that repeats
//! it, and the first one is made smaller: `--only-events` plays what is left of it. With `--scenario` the
//! seeds are those of a story, whose script stays the same while chance differs.
//!
//! Seeds are handed out in order and every one that was begun is ended, so `--until-failure` names the
//! smallest that fails, whatever the number of threads.

mod plan;
mod tally;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use replication::bugs::Bug;
use scenarios::{Scenario, find, tell};
use testkit::sim::bugs::switch_on;
use testkit::sim::{
    Recording, RunFailure, RunPlan, Script, Shrunk, play_and_record, shrink, write_trace_lines,
};
use testkit::stage::SimStage;

use crate::run_files::RunFiles;
use plan::PlanArguments;
use tally::{Done, Outcome, Tally};

/// Runs without `--seeds` and `--until-failure`.
const USUAL_SEEDS: u64 = 100;
/// Between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Options of `sim`.
#[derive(Clone, Debug, Args)]
pub struct SimArguments {
    /// How many runs; 100, or without end under --until-failure.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The first seed; the others follow it.
    #[arg(long, value_name = "SEED", default_value_t = 0)]
    first: u64,
    /// This seed and no other.
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "first", "until_failure"])]
    seed: Option<u64>,
    /// Runs at the same time; as many as there are processors.
    #[arg(long, value_name = "J")]
    jobs: Option<usize>,
    /// Stop at the first failure.
    #[arg(long)]
    until_failure: bool,
    /// In how many runs the first failure may be made smaller; 0 leaves it as it is.
    #[arg(long, value_name = "N", default_value_t = 300)]
    shrink_runs: usize,
    /// The seeds of this story, by its name, in place of random runs.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["trace", "history", "only_events"])]
    scenario: Option<String>,
    /// Only these of the run's events, by their numbers from 1; 0 leaves an idle cluster.
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',')]
    only_events: Vec<u32>,
    #[command(flatten)]
    files: RunFiles,
    #[command(flatten)]
    plan: PlanArguments,
}

/// What is done with a seed.
enum Work {
    /// A random run, perhaps with some of its events only.
    Run { plan: RunPlan, only: BTreeSet<u32>, recording: Option<Recording> },
    /// A story.
    Story { scenario: &'static Scenario, bugs: Vec<Bug> },
}

impl Work {
    fn script(&self, plan: &RunPlan, only: &BTreeSet<u32>, seed: u64) -> Script {
        let mut script = plan.script(seed);
        if !only.is_empty() {
            script.events.retain(|event| only.contains(&event.number));
        }
        script
    }

    fn of_seed(&self, seed: u64) -> Outcome {
        let result = match self {
            Work::Run { plan, only, recording } => {
                let script = self.script(plan, only, seed);
                play_and_record(&script, plan, recording.as_ref()).map(|report| Done {
                    simulated: report.simulated,
                    steps: report.steps,
                    records: report.records as u64,
                })
            }
            Work::Story { scenario, bugs } => tell_quietly(scenario, bugs, seed),
        };
        Outcome { seed, result }
    }

    fn smaller(&self, seed: u64, budget: usize) -> Option<Shrunk> {
        match self {
            Work::Run { plan, only, .. } if budget > 0 => {
                eprintln!("making seed {seed} smaller");
                shrink(&self.script(plan, only, seed), plan, budget)
            }
            _ => None,
        }
    }
}

fn tell_quietly(scenario: &Scenario, bugs: &[Bug], seed: u64) -> Result<Done, RunFailure> {
    let told = catch_unwind(AssertUnwindSafe(|| {
        let mut stage = SimStage::start(scenario.needs, seed)?;
        switch_on(bugs)?;
        tell(scenario, &mut stage, &mut |_| {})?;
        let simulation = stage.simulation();
        let led =
            simulation.cluster().partitions().filter(|(topic, ..)| !topic.name.starts_with("__"));
        let ends = led.filter_map(|(topic, index, _)| {
            simulation.replica(simulation.leads(&topic.name, index)?, &topic.name, index)
        });
        let records = ends.map(|facts| facts.log_end.get().unsigned_abs()).sum();
        Ok(Done { simulated: simulation.now().0, steps: simulation.steps(), records })
    }));
    told.unwrap_or_else(|_| Err(anyhow::anyhow!("a panic"))).map_err(|error: anyhow::Error| {
        let whole = error.to_string();
        let what = whole.lines().last().unwrap_or_default().to_owned();
        RunFailure { by: scenario.name.to_owned(), what, whole }
    })
}

/// Runs the seeds; an error when one failed.
pub fn run(arguments: &SimArguments) -> Result<()> {
    let jobs = match arguments.jobs {
        Some(jobs) => jobs,
        None => thread::available_parallelism().map_or(1, usize::from),
    };
    ensure!(jobs > 0, "--jobs must be at least 1");
    let plan = arguments.plan.plan()?;
    let only: BTreeSet<u32> = arguments.only_events.iter().copied().collect();
    ensure!(
        only.is_empty() || arguments.seed.is_some(),
        "--only-events are those of one run: name it with --seed"
    );
    if let Some((seed, last)) = arguments.seed.zip(only.last()) {
        let events = plan.script(seed).events.len();
        ensure!(
            *last as usize <= events,
            "there is no event {last}: with these options the run has {events}"
        );
    }
    let files = &arguments.files;
    ensure!(
        !files.are_wanted() || arguments.seed.is_some(),
        "a trace or a history is that of one run: name it with --seed"
    );
    ensure!(
        files.history.is_none() || !plan.cleaning,
        "--history cannot go with --cleaning: compacted topics forget records by right"
    );
    let recording = Recording::default();
    let work = match &arguments.scenario {
        Some(name) => {
            let usual = RunPlan { bugs: plan.bugs.clone(), ..RunPlan::default() };
            ensure!(
                plan == usual,
                "a story has its own faults and clients: of their options it takes --bug alone"
            );
            Work::Story { scenario: find(name)?, bugs: usual.bugs }
        }
        None => Work::Run {
            plan: plan.clone(),
            only,
            recording: files.are_wanted().then(|| recording.clone()),
        },
    };
    files.create()?;
    let repeat = |seed| match &arguments.scenario {
        Some(name) => {
            format!("highwater scenario run {name} --seed {seed}{}", arguments.plan.bug.typed())
        }
        None => plan.command(seed, &arguments.only_events),
    };
    let tally = run_all(arguments, jobs, &work, &repeat);
    files.write(&recording.history, |file| write_trace_lines(&recording.trace.since(0), file))?;
    tally.finish(&repeat, &|seed| {
        let shrunk = work.smaller(seed, arguments.shrink_runs)?;
        let numbers: Vec<u32> = shrunk.script.events.iter().map(|event| event.number).collect();
        let command = plan.command(seed, &numbers);
        Some((shrunk, command))
    })
}

fn run_all(
    arguments: &SimArguments,
    jobs: usize,
    work: &Work,
    repeat: &dyn Fn(u64) -> String,
) -> Tally {
    let usual = if arguments.until_failure { u64::MAX } else { USUAL_SEEDS };
    let first = arguments.seed.unwrap_or(arguments.first);
    let count = if arguments.seed.is_some() { 1 } else { arguments.seeds.unwrap_or(usual) };
    let next = AtomicU64::new(0);
    let enough = AtomicBool::new(false);
    let mut tally = Tally::new();
    thread::scope(|scope| {
        let (outcomes, incoming) = mpsc::channel();
        for _ in 0..jobs {
            let (outcomes, next, enough) = (outcomes.clone(), &next, &enough);
            scope.spawn(move || {
                while !enough.load(Ordering::SeqCst) {
                    let run = next.fetch_add(1, Ordering::SeqCst);
                    if run >= count || outcomes.send(work.of_seed(first.wrapping_add(run))).is_err()
                    {
                        break;
                    }
                }
            });
        }
        drop(outcomes);
        let mut told = Instant::now();
        for outcome in incoming {
            let repeat = repeat(outcome.seed);
            tally.add(outcome, &repeat);
            if arguments.until_failure && !tally.failed.is_empty() {
                enough.store(true, Ordering::SeqCst);
            }
            if told.elapsed() >= PROGRESS_EVERY {
                told = Instant::now();
                eprintln!("{}", tally.line());
            }
        }
    });
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_story_of_another_seed_is_told_and_its_claims_count() {
        let work = Work::Story { scenario: find("H01").expect("a story"), bugs: Vec::new() };
        let told = work.of_seed(5).result.map(|done| done.records > 0);
        assert!(told.is_ok_and(|passed| passed));
        let broken = Scenario {
            script: |story| {
                story.until_leader(1)?;
                story.claim("the moon is a broker", false)
            },
            ..*find("H01").expect("a story")
        };
        let failure = tell_quietly(&broken, &[], 1).map(|_| ()).expect_err("it is not true");
        assert!(failure.what.contains("not so: the moon is a broker"), "{}", failure.what);
    }
}
