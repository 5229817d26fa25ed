//! `highwater check`: checks replication invariants on a running Highwater or Apache Kafka cluster,
//! or validates a recorded client history offline.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use serde_json::{Value, json};
use testkit::invariants::Violation;
use testkit::online::{PollReport, Watcher};
use testkit::real::foreground::Ready;

use crate::connection::ConnectionArguments;
use crate::json::JsonArgument;
use crate::{history_file, output, signals};

/// Time between status lines.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);

/// Time between checks for `up --check`.
const BACKGROUND_INTERVAL: Duration = Duration::from_millis(500);

/// Options of `check`.
#[derive(Debug, Args)]
pub struct CheckArguments {
    #[command(flatten)]
    connection: ConnectionArguments,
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
    #[arg(long, value_name = "FILE", conflicts_with_all = ["bootstrap", "topics", "seconds", "interval_ms", "ca", "certificate", "command_config"])]
    history: Option<PathBuf>,
    #[command(flatten)]
    pub json: JsonArgument,
}

/// Polls the cluster and prints each violation as it is found.
///
/// # Errors
/// Fails if there was a violation, or if the first or last poll could not reach the cluster.
pub fn run(arguments: &CheckArguments, report: &mut Value) -> Result<()> {
    if let Some(path) = &arguments.history {
        return history_file::check_file(path, report, &mut output::Stdout);
    }
    if arguments.json.is_set {
        signals::catch_interruptions()?;
    }
    let started = Instant::now();
    let duration = arguments.seconds.map(Duration::from_secs);
    let (addresses, security) = arguments.connection.read()?;
    let watcher = Watcher::new(&addresses.join(","), arguments.topics.iter().cloned());
    let mut watcher = watcher.with_security(security);
    let (mut violations, mut last_status) = (BTreeSet::new(), None::<Instant>);
    let mut last = watcher.poll().map_err(|error| arguments.connection.explain(error))?;
    let (mut unreachable_since, mut found) = (None, Vec::new());
    loop {
        for violation in new_violations(&last, &mut violations) {
            println!("VIOLATION {violation}");
            found.push(json!({ "invariant": violation.invariant, "message": violation.what }));
        }
        if unreachable_since.is_none()
            && last_status.is_none_or(|last_status| last_status.elapsed() >= STATUS_INTERVAL)
        {
            println!("{}", status(&last, &watcher));
            last_status = Some(Instant::now());
        }
        if duration.is_some_and(|duration| started.elapsed() >= duration) {
            break;
        }
        match output::is_reader_gone() {
            true if violations.is_empty() => output::exit_unfinished(),
            true => break,
            false if sleep_unless_interrupted(Duration::from_millis(arguments.interval_ms)) => {}
            false => break,
        }
        match watcher.poll() {
            Ok(polled) => (last, unreachable_since) = (polled, None),
            Err(error) => {
                unreachable_since.get_or_insert_with(Instant::now);
                println!("cannot inspect the cluster: {error:#}");
            }
        }
    }
    println!("{}", status(&last, &watcher));
    *report = json!({
        "violations": found,
        "brokers": last.brokers,
        "silent": last.silent,
        "partitions": last.partitions,
        "batches_compared": last.batches_compared,
        "not_checked": watcher.unchecked(),
    });
    if !violations.is_empty() {
        bail!("violations found: {}", violations.len());
    }
    if let Some(since) = unreachable_since {
        bail!(
            "no broker has responded for the last {:.1?}; there were no violations before that",
            since.elapsed()
        );
    }
    match (last.partitions, watcher.unchecked().is_empty()) {
        (0, _) => println!("no violations found, but there are no partitions to check"),
        (_, false) => println!("no violations found, but some checks were skipped; see above"),
        (_, true) => println!("no violations found"),
    }
    Ok(())
}

/// Returns whether the whole time passed. An interruption leaves only seconds to print the result.
fn sleep_unless_interrupted(time: Duration) -> bool {
    let started = Instant::now();
    while !signals::INTERRUPTED.load(Ordering::SeqCst) {
        let Some(left) = time.checked_sub(started.elapsed()) else { return true };
        std::thread::sleep(left.min(Duration::from_millis(100)));
    }
    false
}

/// Checks the cluster on a background thread until the process exits, printing violations to
/// standard error and sending them to `lab`.
pub fn spawn_background(ready: &Ready<'_>, lab: Option<Sender<Violation>>) {
    let (bootstrap, security) = (ready.local_brokers.join(","), ready.local_security.clone());
    std::thread::spawn(move || {
        let mut watcher = Watcher::new(&bootstrap, []).with_security(security);
        let mut delay = Duration::ZERO;
        let polls = std::iter::repeat_with(|| {
            std::thread::sleep(std::mem::replace(&mut delay, BACKGROUND_INTERVAL));
            watcher.poll()
        });
        for violation in distinct_violations(polls) {
            eprintln!("highwater: VIOLATION {violation}");
            if let Some(lab) = &lab {
                let _ = lab.send(violation);
            }
        }
    });
}

/// Yields each violation when a poll first finds it.
fn distinct_violations(
    polls: impl Iterator<Item = Result<PollReport>>,
) -> impl Iterator<Item = Violation> {
    let mut reported = BTreeSet::new();
    // Errors are expected during shutdown and before the first topic exists.
    polls.flatten().flat_map(move |report| new_violations(&report, &mut reported))
}

/// The violations that have not been reported yet. Every poll finds a lasting one again.
fn new_violations(report: &PollReport, reported: &mut BTreeSet<String>) -> Vec<Violation> {
    report.violations.iter().filter(|it| reported.insert(it.to_string())).cloned().collect()
}

fn status(report: &PollReport, watcher: &Watcher) -> String {
    let PollReport { brokers, partitions, batches_compared, .. } = report;
    let mut text =
        format!("{brokers} brokers, {partitions} partitions, {batches_compared} batches compared");
    for (broker, why) in &report.silent {
        text.push_str(&format!("; broker {broker} is not responding: {why}"));
    }
    for (what, partitions) in watcher.unchecked() {
        let first = partitions.first().map_or("", String::as_str);
        let more = if partitions.len() > 1 {
            format!(" and {} more", partitions.len() - 1)
        } else {
            String::new()
        };
        text.push_str(&format!("\n  not checked in {first}{more}: {what}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_reports_a_lasting_violation_once_even_across_a_failed_poll() {
        let [first, second] = ["t-0", "t-1"].map(|partition| Violation {
            invariant: "I1",
            what: format!("{partition}: the replicas differ"),
        });
        let poll = |found: &[&Violation]| {
            let violations = found.iter().copied().cloned().collect();
            Ok(PollReport { violations, ..PollReport::default() })
        };
        let polls = [
            poll(&[&first]),
            poll(&[&first]),
            Err(anyhow::anyhow!("no broker responds")),
            poll(&[]),
            poll(&[&first, &second]),
            poll(&[&second]),
        ];
        let reported: Vec<Violation> = distinct_violations(polls.into_iter()).collect();
        assert_eq!(reported, [first, second]);
    }
}
