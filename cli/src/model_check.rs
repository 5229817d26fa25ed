//! `highwater model-check`: searches every small failure of the replication rules.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use model_check::internal::{Counts, Limits, Property, Settings, Verdict, check};
use testkit::model::action::Acks;

use crate::bugs::{BugArgument, RulesArgument};
use crate::progress::StatusLine;
use crate::signals;

/// The exit code of a search that reached no verdict.
const NO_VERDICT: u8 = 2;
/// The interval between progress lines in a log.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The arguments of `model-check`.
#[derive(Debug, Args)]
#[command(after_help = "Exits with 0 if the properties hold within the bounds, with 1 if one is \
    violated, and with 2 if a limit or an error left the search without a verdict. \
    A --bug that needs an operation changes the defaults of the partition and the bounds.")]
pub struct ModelCheckArguments {
    #[command(flatten)]
    rules: RulesArgument,
    /// Search a cluster without eligible leader replicas (KIP-966).
    #[arg(long)]
    no_elr: bool,
    /// Set `flush.messages=1`, so that each replica syncs every record.
    #[arg(long)]
    flush: bool,
    /// The replication factor, from 1 to 4 [default: 3]
    #[arg(long, value_name = "N")]
    replicas: Option<u8>,
    /// The number of brokers, up to 4, including spare ones for reassignments [default: --replicas]
    #[arg(long, value_name = "N")]
    brokers: Option<u8>,
    /// `min.insync.replicas` [default: 2, or 1 with one replica]
    #[arg(long, value_name = "N")]
    min_isr: Option<u8>,
    /// The producer's `acks`: 1 or all.
    #[arg(long, default_value = "all", allow_negative_numbers = true)]
    acks: Acks,
    /// Allow unclean leader elections. Only durability is then checked, unless --property is set.
    #[arg(long)]
    unclean: bool,
    /// The most crashes, clean stops and network partitions [default: 2]
    #[arg(long, value_name = "N")]
    faults: Option<u8>,
    /// The most further crashes that may lose unsynced records [default: 1, or 0 with --faults or --wipes]
    #[arg(long, value_name = "N")]
    power_losses: Option<u8>,
    /// The most further crashes that may lose the whole volume [default: 0]
    #[arg(long, value_name = "N")]
    wipes: Option<u8>,
    /// The most reassignments, cancellations, min ISR changes, unregistrations and controller failovers, up to 8 [default: 0]
    #[arg(long, value_name = "N")]
    operations: Option<u8>,
    /// How often a broker's messages may be late. Each unused fault allows one more delay.
    #[arg(long, value_name = "N", default_value_t = Settings::default().delays)]
    delays: u8,
    /// The most records that are written, from 1 to 4 [default: 2, or 1 with --operations]
    #[arg(long, value_name = "N")]
    records: Option<u8>,
    /// The highest leader epoch, up to 15.
    #[arg(long, value_name = "N", default_value_t = Settings::default().epochs)]
    epochs: u8,
    /// The most deletions of records, by DeleteRecords or by retention.
    #[arg(long, value_name = "N", default_value_t = Settings::default().deletions)]
    deletions: u8,
    /// Check only this property: durability, agreement, completeness, monotonicity, retention,
    /// maximal-isr or recovery (repeatable).
    #[arg(long = "property", value_name = "NAME")]
    properties: Vec<Property>,
    #[command(flatten)]
    bugs: BugArgument,
    /// End the search after this many seconds.
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// End the search once it uses this much memory.
    #[arg(long, value_name = "N", default_value_t = 4000)]
    memory_mb: u32,
    /// The number of threads [default: one for each core]
    #[arg(long, value_name = "N")]
    jobs: Option<u8>,
    /// Write the counterexample to this scenario file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

impl ModelCheckArguments {
    fn settings(&self) -> Result<Settings> {
        let properties = match self.properties.is_empty() {
            // An unclean election gives up the others by design.
            true if self.unclean => vec![Property::Durability],
            true => Property::ALL.to_vec(),
            false => self.properties.clone(),
        };
        let (bugs, has_bound) = (self.bugs.bugs()?, self.faults.or(self.wipes).is_some());
        let defaults = Settings::reaching(&bugs).unwrap_or_default();
        let operations = self.operations.unwrap_or(defaults.operations);
        let has_spare = operations > 0 && defaults.brokers > defaults.replicas;
        let replicas = self.replicas.unwrap_or(defaults.replicas);
        Ok(Settings {
            rules: self.rules.selected.unwrap_or_default(),
            elr: !self.no_elr,
            flush: self.flush,
            replicas,
            brokers: self.brokers.unwrap_or(if has_spare {
                replicas.max(defaults.brokers)
            } else {
                replicas
            }),
            min_isr: self.min_isr.unwrap_or(defaults.min_isr.min(replicas)),
            acks: self.acks,
            unclean: self.unclean,
            faults: self.faults.unwrap_or(defaults.faults),
            power_losses: self.power_losses.unwrap_or(if has_bound {
                0
            } else {
                defaults.power_losses
            }),
            wipes: self.wipes.unwrap_or(defaults.wipes),
            operations,
            records: self.records.unwrap_or(if operations > 0 { 1 } else { defaults.records }),
            epochs: self.epochs,
            delays: self.delays,
            deletions: self.deletions,
            properties,
            bugs,
        })
    }

    fn limits(&self) -> Limits {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        Limits {
            time: self.seconds.map(Duration::from_secs),
            memory_bytes: u64::from(self.memory_mb) * 1_000_000,
            jobs: self.jobs.map_or_else(cores, usize::from),
            is_interrupted: &signals::INTERRUPTED,
        }
    }
}

/// Runs the search. An error must not look like a violation, so it has its own exit code.
pub fn run(arguments: &ModelCheckArguments) -> ExitCode {
    search(arguments).unwrap_or_else(|error| {
        eprintln!("highwater: {}", testkit::real::error_chain(&*error));
        ExitCode::from(NO_VERDICT)
    })
}

fn search(arguments: &ModelCheckArguments) -> Result<ExitCode> {
    if let Some(path) = &arguments.out {
        let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
        let is_writable = !path.is_dir() && parent.is_none_or(Path::is_dir);
        ensure!(
            is_writable,
            "--out must name a file in an existing directory, not {}",
            path.display()
        );
    }
    signals::catch_interruptions()?;
    let (mut status, mut logged) = (StatusLine::default(), Instant::now());
    let report = check(arguments.settings()?, arguments.limits(), &mut |counts: &Counts| {
        if logged.elapsed() >= LOG_INTERVAL {
            status.clear();
            eprintln!("highwater: searched {counts}");
            logged = Instant::now();
        }
        status.show(&format!("Searched {counts}"));
    })?;
    drop(status);
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        println!("{}\n{report}", report.settings);
    }
    if let Some(path) =
        arguments.out.as_ref().filter(|_| !matches!(report.verdict, Verdict::Violated { .. }))
    {
        eprintln!("highwater: there is no counterexample, so {} was not written", path.display());
    }
    let counterexample = match &report.verdict {
        Verdict::Holds => return Ok(ExitCode::SUCCESS),
        Verdict::Incomplete { .. } => {
            signals::exit_if_interrupted();
            return Ok(ExitCode::from(NO_VERDICT));
        }
        Verdict::Violated { counterexample, .. } => counterexample,
    };
    if let Some(path) = &arguments.out {
        let written = std::fs::write(path, &counterexample.scenario);
        written.with_context(|| format!("cannot write {}", path.display()))?;
        let path = scenarios::file::shell_word(&path.to_string_lossy());
        eprintln!(
            "Run it with `highwater scenario run {path}`, or watch it with `highwater lab {path}`."
        );
    }
    Ok(ExitCode::FAILURE)
}
