//! `highwater check`: checks replication invariants on a running Highwater or Apache Kafka cluster,
//! or validates a recorded client history offline.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use testkit::invariants::Violation;
use testkit::online::{PollReport, Watcher};

use crate::history_file;
use crate::tls::TlsArguments;

/// Time between status lines.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);

/// Time between checks for `up --check`.
const BACKGROUND_INTERVAL: Duration = Duration::from_millis(500);

/// Options of `check`.
#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Bootstrap servers (TLS listeners if --ca is given).
    #[arg(long, value_name = "HOST:PORT,...", default_value = "127.0.0.1:9092")]
    bootstrap: String,
    #[command(flatten)]
    tls: TlsArguments,
    /// Topic to check (repeatable; default: all non-internal topics).
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Stop after this many seconds (default: run until interrupted).
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// Time between checks, in milliseconds.
    #[arg(long, value_name = "N", default_value_t = 500)]
    interval_ms: u64,
    /// Instead of a cluster, check a history file for lost, duplicated, reordered or unexpected
    /// records (written by `sim --history` or `scenario run --history`).
    #[arg(long, value_name = "FILE", conflicts_with_all = ["bootstrap", "topics", "seconds", "interval_ms", "ca", "certificate"])]
    history: Option<PathBuf>,
}

/// Polls the cluster and prints each violation as it is found.
///
/// # Errors
/// Fails if there was a violation, or if the first or last poll could not reach the cluster.
pub fn run(arguments: &CheckArguments) -> Result<()> {
    if let Some(path) = &arguments.history {
        return history_file::check_file(path, &mut std::io::stdout());
    }
    let started = Instant::now();
    let duration = arguments.seconds.map(Duration::from_secs);
    let watcher = Watcher::new(&arguments.bootstrap, arguments.topics.iter().cloned());
    let mut watcher = watcher.with_tls(arguments.tls.read()?);
    let (mut violations, mut last_status) = (BTreeSet::new(), None::<Instant>);
    let mut last = watcher.poll()?;
    let mut unreachable_since = None;
    loop {
        print_new_violations(&mut last, &mut violations);
        if unreachable_since.is_none()
            && last_status.is_none_or(|last_status| last_status.elapsed() >= STATUS_INTERVAL)
        {
            println!("{}", status(&last));
            last_status = Some(Instant::now());
        }
        if duration.is_some_and(|duration| started.elapsed() >= duration) {
            break;
        }
        std::thread::sleep(Duration::from_millis(arguments.interval_ms));
        match watcher.poll() {
            Ok(report) => (last, unreachable_since) = (report, None),
            Err(error) => {
                unreachable_since.get_or_insert_with(Instant::now);
                println!("cannot inspect the cluster: {error:#}");
            }
        }
    }
    println!("{}", status(&last));
    if !violations.is_empty() {
        bail!("violations found: {}", violations.len());
    }
    if let Some(since) = unreachable_since {
        bail!(
            "no broker has responded for the last {:.1?}; there were no violations before that",
            since.elapsed()
        );
    }
    println!("no violations found");
    Ok(())
}

/// Checks the cluster on a background thread until the process exits, printing violations to
/// standard error and sending them to `lab`.
pub fn spawn_background(bootstrap: String, lab: Option<Sender<Violation>>) {
    std::thread::spawn(move || {
        let mut watcher = Watcher::new(&bootstrap, []);
        loop {
            // Errors are expected during shutdown and before the first topic exists.
            for violation in watcher.poll().map(|report| report.violations).unwrap_or_default() {
                eprintln!("highwater: VIOLATION {violation}");
                if let Some(lab) = &lab {
                    let _ = lab.send(violation);
                }
            }
            std::thread::sleep(BACKGROUND_INTERVAL);
        }
    });
}

/// Drains the report's violations and prints each once: every poll finds a lasting one again.
fn print_new_violations(report: &mut PollReport, printed: &mut BTreeSet<String>) {
    for violation in report.violations.drain(..) {
        if printed.insert(violation.to_string()) {
            println!("VIOLATION {violation}");
        }
    }
}

fn status(report: &PollReport) -> String {
    let PollReport { brokers, partitions, batches_compared, .. } = report;
    let mut text =
        format!("{brokers} brokers, {partitions} partitions, {batches_compared} batches compared");
    for (broker, why) in &report.silent {
        text.push_str(&format!("; broker {broker} is not responding: {why}"));
    }
    text
}
