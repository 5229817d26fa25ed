//! `highwater explore`: searches for the faults that break a program.
//!
//! It exits with 0 for no finding, 1 for findings, and 2 if it could not reach a verdict.

mod formats;
mod terminal;

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::num::{IntErrorKind, NonZeroU16, NonZeroU32, NonZeroUsize, ParseIntError};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use explore::{Only, Options, Summary};
use scenarios::file::ScenarioFile;
use scenarios::internal::{Limits, parse_shape};
use scenarios::output::{Guarantee, Identity};
use serde_json::json;
use testkit::model::BackendKind;
use testkit::real::{Cluster, error_chain};

use self::terminal::Terminal;
use crate::application::ApplicationArguments;
use crate::output::Stdout;
use crate::scenario::{has_yaml_extension, junit, read_within};
use crate::signals;

const NO_VERDICT: u8 = 2;
const MAX_JOBS: usize = 64;
const AFTER_HELP: &str = "\
COMMAND finds the brokers in HIGHWATER_BOOTSTRAP, in KAFKA_BOOTSTRAP_SERVERS, or in an argument that
contains {bootstrap}. It may be a job that exits, or a service, which is stopped once it is idle.

Exit status: 0 for no finding or only accepted ones, 1 for findings, 2 if there is no verdict.
Warnings do not change it, unless --strict makes them findings.

Examples:
  highwater explore -- ./producer
  highwater explore copier.yaml --guarantee exactly-once -- python app.py
  highwater explore --only random --seconds 3600 --shard 2/8 --input orders=orders.jsonl -- python app.py
  highwater explore --input orders=orders.csv --service pay='python pay.py' --service ship='node ship.js'
  highwater explore --id /order --service api='python api.py' --workload 'python post_orders.py'";

/// Options of `explore`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct ExploreArguments {
    /// A scenario file with the cluster, the topics and the program's input. The default is a fast
    /// cluster that creates topics on demand.
    file: Option<PathBuf>,
    #[command(flatten)]
    application: ApplicationArguments,
    /// Write the records of FILE to TOPIC before the program starts: JSON, CSV with a header
    /// (*.csv), plain lines, or the output of `highwater consume --sample` (repeatable).
    #[arg(long = "input", value_name = "TOPIC=FILE")]
    inputs: Vec<String>,
    /// The column, field or JSON pointer that holds the keys of --input.
    #[arg(long, value_name = "FIELD")]
    input_key: Option<String>,
    /// Check only this topic, and count only its writes as progress (repeatable). The default is
    /// every topic that the program writes.
    #[arg(long = "output-topic", value_name = "TOPIC")]
    output_topics: Vec<String>,
    /// A topic in which a record is not lost (repeatable).
    #[arg(long = "dead-letter", value_name = "TOPIC")]
    dead_letters: Vec<String>,
    /// What the program promises: at-least-once or exactly-once.
    #[arg(long, default_value_t)]
    guarantee: Guarantee,
    /// Compare JSON values without the field at this pointer, such as /at (repeatable).
    #[arg(long, value_name = "POINTER")]
    ignore: Vec<String>,
    /// What identifies an output record: value (the default), key, header:NAME or a JSON pointer such
    /// as /order/id. With TOPIC=, it applies to that topic only (repeatable).
    #[arg(long = "id", value_name = "[TOPIC=]SELECTOR", value_parser = parse_id)]
    ids: Vec<(Option<String>, Identity)>,
    /// A shell command that checks the effects outside Kafka after each run, and exits with 0 if
    /// they are right. Each topic's records are in $HIGHWATER_OUTPUT/TOPIC.jsonl.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Let --check alone decide, and compare no records.
    #[arg(long)]
    check_only: bool,
    /// A shell command that removes the effects outside Kafka before each run.
    #[arg(long, value_name = "COMMAND")]
    reset: Option<String>,
    /// The first broker's port, for a program that always connects to the same one.
    #[arg(long, value_parser = at_least_one::<NonZeroU16>)]
    port: Option<NonZeroU16>,
    /// Run this many plans, not counting shrinking and reruns.
    #[arg(long, value_name = "COUNT", value_parser = at_least_one::<NonZeroUsize>)]
    runs: Option<NonZeroUsize>,
    /// End the search after this time, apart from confirming failures. Without --seconds and --runs,
    /// every kind of fault is tried, then further faults until 90 seconds have passed, and then a few
    /// random runs.
    #[arg(long, value_parser = at_least_one::<NonZeroU32>)]
    seconds: Option<NonZeroU32>,
    /// Stop after this many findings.
    #[arg(long, value_name = "COUNT", value_parser = at_least_one::<NonZeroUsize>)]
    max_findings: Option<NonZeroUsize>,
    /// Runs at a time. The default follows the free cores and memory. It is one with --port,
    /// --reset, --workload, or a --check whose state is outside the run's directory.
    #[arg(long, value_name = "COUNT", value_parser = at_least_one::<NonZeroUsize>)]
    jobs: Option<NonZeroUsize>,
    /// Run only the aimed faults, or only random runs. By default, random runs follow the aimed faults.
    #[arg(long, value_name = "PART", value_parser = ["aimed", "random"])]
    only: Option<String>,
    /// Selects the random runs.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Also try unclean elections, in which Kafka loses acknowledged records.
    #[arg(long)]
    unclean_elections: bool,
    /// Also try power loss, in which Kafka loses records that it has not synced.
    #[arg(long)]
    power_loss: bool,
    /// Replay each finding on Apache Kafka, and report how many runs reproduce it there (requires
    /// Java, and KAFKA_HOME set to a directory with Kafka's `libs`).
    #[arg(long, value_name = "SYSTEM", value_parser = ["kafka"])]
    confirm: Option<String>,
    /// The longest time that COMMAND may keep working in one run.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = at_least_one::<NonZeroU32>)]
    command_timeout: NonZeroU32,
    /// The directory for the findings and report.html. Earlier findings move to DIR/earlier.
    #[arg(long, value_name = "DIR", default_value = "findings")]
    out: PathBuf,
    /// Print the result as JSON, and everything else on standard error.
    #[arg(long)]
    json: bool,
    /// Write each plan's result to FILE as JUnit XML.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Print each plan's result.
    #[arg(long)]
    verbose: bool,
    /// The program and its arguments.
    #[arg(last = true, required_unless_present = "services", value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Runs the search, and returns the exit status.
pub fn run(arguments: &ExploreArguments) -> ExitCode {
    let result = search_with_junit(arguments);
    if arguments.json {
        let value = match &result {
            Ok((summary, times)) => formats::json(summary, times, &arguments.out),
            Err(error) => json!({"error": error_chain(&**error)}),
        };
        // A write error must not look like a finding.
        let _ = writeln!(Stdout, "{value:#}");
    }
    signals::exit_if_interrupted();
    match result {
        Ok((summary, _)) if !summary.findings.is_empty() => ExitCode::FAILURE,
        Ok((summary, _)) if summary.coverage.is_conclusive() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(NO_VERDICT),
        Err(error) => {
            eprintln!("highwater: {}", error_chain(&*error));
            ExitCode::from(NO_VERDICT)
        }
    }
}

/// The summary, and when each finding was first reported.
type Searched = (Summary, Vec<Duration>);

fn search_with_junit(arguments: &ExploreArguments) -> Result<Searched> {
    let Some(path) = &arguments.junit else { return search(arguments) };
    ensure!(
        !has_yaml_extension(path),
        "output file {path:?} looks like a scenario file; choose another extension"
    );
    let context = || format!("cannot write {}", path.display());
    if path.parent() == Some(&arguments.out) {
        std::fs::create_dir_all(&arguments.out).with_context(context)?;
    }
    let file = File::create(path).with_context(context)?;
    let result = search(arguments);
    let cases = formats::cases(result.as_ref().map(|(summary, _)| summary));
    junit::write(&cases, "explore", &mut BufWriter::new(file)).with_context(context)?;
    result
}

fn search(arguments: &ExploreArguments) -> Result<Searched> {
    let options = arguments.options()?;
    signals::catch_interruptions()?;
    let mut terminal = Terminal::new(&options, arguments.json, arguments.verbose);
    let summary = explore::run(&options, &mut |event| terminal.on_event(event))?;
    terminal.summarize(&summary);
    Ok((summary, std::mem::take(&mut terminal.finding_times)))
}

fn read_input(path: &Path) -> Result<ScenarioFile> {
    let (origin, bytes) = (path.to_string_lossy(), read_within(path, Limits::SHAPE)?);
    Ok(parse_shape(&origin, &bytes, Some(BackendKind::Real))?)
}

/// A header's name or a pointer may have `=` too, but a topic's name has neither `:` nor `/`.
fn parse_id(text: &str) -> Result<(Option<String>, Identity)> {
    let is_topic = |name: &str| !name.is_empty() && !name.contains([':', '/']);
    Ok(match text.split_once('=').filter(|(name, _)| is_topic(name)) {
        Some((topic, selector)) => (Some(topic.to_owned()), selector.parse()?),
        None => (None, text.parse()?),
    })
}

pub fn at_least_one<T: std::str::FromStr<Err = ParseIntError>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: ParseIntError| match error.kind() {
        IntErrorKind::Zero => "it must be at least 1".to_owned(),
        _ => error.to_string(),
    })
}

impl ExploreArguments {
    fn options(&self) -> Result<Options<'static>> {
        ensure!(
            self.jobs.is_none_or(|jobs| jobs.get() <= MAX_JOBS),
            "each job runs a cluster, so --jobs is at most {MAX_JOBS}"
        );
        let seconds = |seconds: NonZeroU32| Duration::from_secs(seconds.get().into());
        let cluster = Cluster::builder().binary(std::env::current_exe()?);
        let mut options = Options::new(self.command.clone(), cluster);
        options.file = self.file.as_deref().map(read_input).transpose()?;
        let application = &self.application;
        options.services = application.services()?;
        let settings = application.settings()?;
        options.settings = settings.values;
        options.config_files.clone_from(&application.settings.config_files);
        options.keys_from_files = settings.files.into_keys().collect();
        (options.instances, options.workload) =
            (application.instances, application.workload.clone());
        for input in &self.inputs {
            let pair =
                input.split_once('=').filter(|(topic, file)| !topic.is_empty() && !file.is_empty());
            let (topic, file) =
                pair.with_context(|| format!("--input {input:?}: expected TOPIC=FILE"))?;
            options.inputs.push((topic.to_owned(), file.into()));
        }
        options.rules = application.rules.selected;
        options.kafka_version = application.kafka_version;
        options.input_key.clone_from(&self.input_key);
        options.output_topics.clone_from(&self.output_topics);
        options.dead_letters.clone_from(&self.dead_letters);
        options.check_only = self.check_only;
        options.guarantee = self.guarantee;
        for (index, (topic, id)) in self.ids.iter().enumerate() {
            let is_repeated = self.ids[..index].iter().any(|(earlier, _)| earlier == topic);
            let subject = topic.as_deref().unwrap_or("all topics");
            ensure!(!is_repeated, "--id is given twice for {subject}; a record has one id");
            match topic {
                Some(topic) => _ = options.id_by_topic.insert(topic.clone(), id.clone()),
                None => options.id = id.clone(),
            }
        }
        options.ignore.clone_from(&self.ignore);
        (options.accept, options.shard) = (application.accept.clone(), application.shard);
        options.strict = application.strict;
        options.check.clone_from(&self.check);
        options.reset.clone_from(&self.reset);
        options.port = self.port;
        options.runs = self.runs;
        options.time = self.seconds.map(seconds);
        options.max_findings = self.max_findings;
        options.jobs = self.jobs;
        options.only =
            self.only.as_ref().map(|part| if part == "aimed" { Only::Aimed } else { Only::Random });
        options.seed = self.seed;
        options.unclean_elections = self.unclean_elections;
        options.power_loss = self.power_loss;
        options.confirm_on_kafka = self.confirm.is_some();
        options.command_timeout = seconds(self.command_timeout);
        options.out.clone_from(&self.out);
        options.interrupted = Some(&signals::INTERRUPTED);
        Ok(options)
    }
}
