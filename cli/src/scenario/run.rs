//! `highwater scenario run`: checks every selected scenario, then runs them one after another.

mod cause;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::{ArgGroup, Args};
use explore::internal::{Accepted, Replayed, describe_unmatched};
use replication::bugs::HistoricalBug;
use scenarios::file::{Report, RunOptions, Verdict, printable};
use scenarios::internal::{Secrets, user_command};
use testkit::harness::{Harness, Host};
use testkit::history::Recorder;
use testkit::model::internal::check_kafka_setup;
use testkit::model::{BackendKind, ClusterSetup, Progress, Rules};
use testkit::real::Cluster;
use testkit::real::internal::{Installation, start_kafka};

use self::cause::explain;
use super::junit::{self, Case, count};
use super::select::{Readiness, Runnable, Selected, has_yaml_extension, select};
use crate::application::ApplicationArguments;
use crate::bugs::BugArgument;
use crate::progress;
use crate::run_files::RunFiles;
use crate::signals::{self, INTERRUPTED};

/// The last line of a transcript.
const PASSED: &str = "result: PASSED";

/// Options of `scenario run`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("program").args(["command", "services"])))]
#[command(group(ArgGroup::new("sockets").args(["real", "kafka"])))]
pub struct RunArguments {
    /// A name or subject from `scenario list`, a name from `lesson list`, a scenario file, or a
    /// directory of them.
    #[arg(value_name = "SCENARIO", required = true)]
    scenarios: Vec<PathBuf>,
    /// Run on local Highwater processes.
    #[arg(long, conflicts_with = "seed")]
    real: bool,
    /// Run on Apache Kafka (requires Java, and KAFKA_HOME set to a directory with Kafka's `libs`).
    #[arg(long, conflicts_with_all = ["real", "trace", "seed", "rules"])]
    kafka: bool,
    #[command(flatten)]
    files: RunFiles,
    /// Write the results to FILE as JUnit XML.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// With several scenarios, print every transcript instead of only those that fail.
    #[arg(long)]
    verbose: bool,
    /// Random seed; the same seed reproduces the same run. The default is the file's, or else 1.
    #[arg(long)]
    seed: Option<u64>,
    /// Pass only if this many runs pass, so that a race shows. The default is the file's `repeat`,
    /// or else 1.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    repeat: Option<u16>,
    #[command(flatten)]
    bug: BugArgument,
    /// With --real or --kafka, the first broker's port, for a program with a fixed address. The
    /// default is a free one.
    #[arg(long, requires = "sockets", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    #[command(flatten)]
    application: ApplicationArguments,
    /// A shell command that checks COMMAND's effects outside Kafka once it has ended. The scenario
    /// fails unless it exits with 0.
    #[arg(long, value_name = "SHELL_COMMAND", requires = "program")]
    check: Option<String>,
    /// A shell command that undoes those effects before each scenario.
    #[arg(long, value_name = "SHELL_COMMAND", requires = "program")]
    reset: Option<String>,
    /// The longest wait for COMMAND, --check or --reset to finish.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    command_timeout: u64,
    /// With --real or --kafka, a program to run while a file's steps execute. It finds the brokers
    /// in the environment variables HIGHWATER_BOOTSTRAP and KAFKA_BOOTSTRAP_SERVERS, and in place of
    /// `{bootstrap}` in an argument.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// How each scenario is run.
#[derive(Clone)]
struct Plan {
    backend: BackendKind,
    seed: Option<u64>,
    repeat: Option<u16>,
    bugs: Vec<HistoricalBug>,
    files: RunFiles,
    port: Option<u16>,
    settings: BTreeMap<String, String>,
    accepted: Accepted,
    is_strict: bool,
    is_shard: bool,
    /// The command lacks the brokers' addresses.
    options: RunOptions<'static>,
}

impl Plan {
    fn with_settings(&self, setup: ClusterSetup) -> ClusterSetup {
        self.settings.iter().fold(setup, |setup, (key, value)| setup.set(key, value))
    }
}

pub(super) fn run(
    arguments: &RunArguments,
    is_json: bool,
    report: &mut serde_json::Value,
    out: &mut dyn Write,
) -> Result<()> {
    let mut plan = arguments.plan()?;
    // Only its output shows that a program has panicked.
    plan.options.captures_output = is_json || plan.is_strict;
    let rules = arguments.kafka.then_some(Rules::KAFKA).or(arguments.application.rules.selected);
    let mut selected = Vec::new();
    for argument in &arguments.scenarios {
        let found = select(argument, plan.backend, plan.options.command.is_some())?;
        selected.extend(found.into_iter().flat_map(|found| found.with_variants(rules)));
    }
    let mut versions = BTreeSet::new();
    for Selected { state, .. } in &mut selected {
        let Readiness::Ready(runnable) = state else { continue };
        let version = &mut runnable.cluster_mut().kafka_version;
        *version = arguments.application.kafka_version.or(*version);
        versions.insert(*version);
        if arguments.kafka {
            // Kafka imitates nothing, so the results must not name that release.
            let cluster = runnable.cluster_mut();
            (cluster.elr, cluster.kafka_version) =
                (testkit::model::internal::has_elr(cluster), None);
        }
    }
    if let Some(shard) = arguments.application.shard {
        let can_run = selected.iter().any(|one| !matches!(one.state, Readiness::Skipped(_)));
        ensure!(can_run, "no scenario runs on the {} backend", plan.backend);
        let (total, mut positions) = (selected.len(), 0..);
        selected.retain(|_| positions.next().is_some_and(|position| shard.contains(position)));
        eprintln!("highwater: shard {shard} has {} of the {total} scenarios", selected.len());
    }
    ensure!(
        selected.len() <= 1 || !plan.files.any_requested(),
        "--trace and --history apply to a single scenario, but {} are selected",
        selected.len()
    );
    for Selected { label, state } in &selected {
        let Readiness::Ready(Runnable::File(file)) = state else { continue };
        ensure!(
            plan.options.check.is_some() || !file.needs_check(plan.backend),
            "{label}: `expect-output` has `check: true`; pass the command with --check"
        );
    }
    if arguments.kafka && selected.iter().all(|one| !matches!(one.state, Readiness::Invalid(_))) {
        check_kafka_setup(&plan.with_settings(ClusterSetup::default()))
            .map_err(anyhow::Error::msg)?;
        let kafka = Installation::find()?;
        eprintln!("highwater: using {kafka}");
        for mismatch in versions.into_iter().filter_map(|version| kafka.mismatch(version)) {
            eprintln!("highwater: warning: {mismatch}");
        }
    }
    let junit = arguments
        .junit
        .as_ref()
        .map(|path| File::create(path).with_context(|| format!("cannot write {}", path.display())));
    let junit = junit.transpose()?;
    let mut cases = Vec::new();
    let result = check_all(&selected, &mut cases)
        .and_then(|()| run_all(&plan, &selected, arguments.verbose, &mut cases, out));
    let warnings = cases.iter().flat_map(|case| &case.warnings);
    let failures = cases.iter().filter_map(|case| case.failure_id.clone());
    let ids =
        BTreeSet::from_iter(failures.chain(warnings.clone().map(|warning| warning.id.clone())));
    let matched =
        cases.iter().map(|case| &case.accepted_by).chain(warnings.map(|it| &it.accepted_by));
    let matched = Vec::from_iter(matched.flatten().cloned());
    for entry in plan.accepted.unmatched(&matched) {
        eprintln!("highwater: {}", describe_unmatched(&entry, plan.is_shard, &ids));
    }
    if let Some(file) = junit {
        junit::write(&cases, plan.backend, &mut BufWriter::new(file))
            .context("cannot write the JUnit report")?;
    }
    *report = super::json::results(&selected, &cases, plan.backend);
    result
}

impl RunArguments {
    fn plan(&self) -> Result<Plan> {
        let backend = match (self.real, self.kafka) {
            (true, _) => BackendKind::Real,
            (_, true) => BackendKind::Kafka,
            _ => BackendKind::Simulated,
        };
        let (services, settings) =
            (self.application.services()?, self.application.settings()?.values);
        let option =
            if self.application.settings.sets.is_empty() { "--config-file" } else { "--set" };
        ensure!(settings.is_empty() || self.real || self.kafka, "{option} needs --real or --kafka");
        ensure!(
            (self.command.is_empty() && services.is_empty()) || backend != BackendKind::Simulated,
            "a command cannot connect to the simulator; add --real before `--`"
        );
        let bugs = self.bug.bugs()?;
        ensure!(
            bugs.is_empty() || backend == BackendKind::Simulated,
            "historical bugs exist only in the simulator; omit --bug or --{backend}"
        );
        let (trace, history) = (&self.files.trace, &self.files.history);
        // In `--junit *.yaml`, the first scenario would be taken for the report and overwritten.
        let mut outputs = [&self.junit, trace, history].into_iter().flatten();
        if let Some(path) = outputs.find(|path| has_yaml_extension(path)) {
            bail!("output file {path:?} looks like a scenario file; choose another extension");
        }
        ensure!(
            self.junit.is_none() || (self.junit != *trace && self.junit != *history),
            "--junit, --trace and --history must be different files"
        );
        let timeout = Duration::from_secs(self.command_timeout);
        let ApplicationArguments { instances, workload, .. } = &self.application;
        let has_program = !(services.is_empty() && self.command.is_empty());
        ensure!(
            has_program || (workload.is_none() && instances.get() == 1),
            "--workload and --instances need a program; add --service or `-- COMMAND`"
        );
        let program = (&*self.command, &*services);
        let command =
            has_program.then(|| user_command(program, *instances, workload.as_deref(), timeout));
        let mut options = RunOptions::default();
        (options.command, options.interrupted) = (command.transpose()?, Some(&INTERRUPTED));
        (options.check, options.reset) = (self.check.clone(), self.reset.clone());
        options.further_secrets = Secrets::of_settings(&settings);
        Ok(Plan {
            backend,
            seed: self.seed,
            repeat: self.repeat,
            bugs,
            files: self.files.clone(),
            port: self.port,
            settings,
            accepted: Accepted::new(&self.application.accept, services.len()),
            is_strict: self.application.strict,
            is_shard: self.application.shard.is_some(),
            options,
        })
    }
}

/// Fails after printing the mistakes of all invalid scenarios, if there are any.
fn check_all(selected: &[Selected], cases: &mut Vec<Case>) -> Result<()> {
    let invalid = selected.iter().filter(|it| matches!(it.state, Readiness::Invalid(_))).count();
    if invalid == 0 {
        return Ok(());
    }
    for Selected { label, state } in selected {
        cases.push(match state {
            Readiness::Invalid(reason) => {
                eprintln!("{reason}");
                Case::not_run(label, Verdict::Error, reason)
            }
            _ => Case::not_run(label, Verdict::Skipped, "another scenario is invalid"),
        });
    }
    match selected.len() {
        1 => bail!("the scenario was not run"),
        total => bail!("{invalid} of {total} scenarios cannot run, so none was started"),
    }
}

/// Write errors are ignored, so that a closed pipe does not change the exit status.
fn run_all(
    plan: &Plan,
    selected: &[Selected],
    is_verbose: bool,
    cases: &mut Vec<Case>,
    out: &mut dyn Write,
) -> Result<()> {
    plan.files.create()?;
    let has_file =
        selected.iter().any(|it| matches!(it.state, Readiness::Ready(Runnable::File(_))));
    if has_file && plan.backend != BackendKind::Simulated {
        signals::catch_interruptions()?;
    }
    let is_alone = matches!(selected, [Selected { state: Readiness::Ready(_), .. }]);
    let streams = is_alone || is_verbose;
    for Selected { label, state } in selected {
        let case = match state {
            _ if INTERRUPTED.load(Ordering::SeqCst) => {
                Case::not_run(label, Verdict::Skipped, "interrupted")
            }
            Readiness::Ready(runnable) => run_repeatedly(plan, label, runnable, &mut |line| {
                if streams {
                    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
                }
            }),
            Readiness::Skipped(reason) | Readiness::Invalid(reason) => {
                Case::not_run(label, Verdict::Skipped, reason)
            }
        };
        if !is_alone {
            if !streams && case.report.verdict != Verdict::Passed {
                let _ = out.write_all(case.report.transcript.as_bytes());
            }
            let _ = writeln!(out, "{}", result_line(&case));
        }
        cases.push(case);
    }
    if let (true, [case], [Selected { state: Readiness::Ready(runnable), .. }]) =
        (is_alone, cases.as_slice(), selected)
    {
        return match (case.report.verdict, runnable) {
            (Verdict::Passed, _) => Ok(()),
            _ if !case.accepted_by.is_empty() => Ok(()),
            (Verdict::Failed, Runnable::BuiltIn(scenario)) => {
                bail!("scenario {} failed", scenario.full_name())
            }
            (Verdict::Failed, _) => bail!("scenario failed: {}", first_line(&case.report.reason)),
            _ => bail!("{}", case.report.reason),
        };
    }
    let (passed, skipped) = (count(cases, Verdict::Passed), count(cases, Verdict::Skipped));
    let failed = cases.len() - passed - skipped;
    let rules = selected.iter().filter_map(|selected| match &selected.state {
        Readiness::Ready(runnable) => Some(runnable.ran_under()),
        _ => None,
    });
    BTreeSet::from_iter(rules).iter().for_each(|line| drop(writeln!(out, "{line}")));
    let accepted = cases.iter().filter(|case| !case.accepted_by.is_empty()).count();
    let reason = if accepted > 0 { format!(" ({accepted} accepted)") } else { String::new() };
    let _ = writeln!(out, "{passed} passed, {failed} failed, {skipped} skipped{reason}");
    ensure!(failed == 0, "{failed} of {} scenarios failed", cases.len());
    // The other shards may have all that can run.
    ensure!(
        passed + accepted > 0 || plan.is_shard,
        "no scenario runs on the {} backend",
        plan.backend
    );
    Ok(())
}

fn result_line(case: &Case) -> String {
    let (label, reason) = (&case.label, first_line(&case.report.reason));
    match case.report.verdict {
        Verdict::Passed => format!("PASSED  {label} ({:.1} s)", case.time.as_secs_f64()),
        // A file's reason starts with its path and line.
        Verdict::Failed if reason.starts_with(label.as_str()) => format!("FAILED  {reason}"),
        Verdict::Failed => format!("FAILED  {label}: {reason}"),
        Verdict::Skipped => format!("skipped {label}: {reason}"),
        _ => format!("ERROR   {label}: {}", case.report.reason),
    }
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

/// See [`Accepted::of_replay`].
fn check_replay(
    plan: &Plan,
    runnable: &Runnable,
    report: &Report,
) -> Option<(Option<Replayed>, Vec<Replayed>)> {
    let Runnable::File(file) = runnable else { return None };
    plan.accepted.of_replay(report.program.as_ref()?, file)
}

/// Prints the warnings of a run. Under `--strict`, the first that is not accepted fails it.
fn report_warnings(plan: &Plan, case: &mut Case, listener: &mut dyn FnMut(&str)) {
    let Case { label, report, warnings, .. } = case;
    for Replayed { id, explanation, accepted_by } in warnings.iter() {
        let accepted = if accepted_by.is_empty() { "" } else { "accepted " };
        let mut line = format!("{accepted}warning {id}: {explanation}");
        let has_passed = matches!(report.verdict, Verdict::Passed | Verdict::Skipped);
        if plan.is_strict && accepted_by.is_empty() && has_passed {
            (report.verdict, report.reason) = (Verdict::Failed, line.clone());
            case.accepted_by.clear();
            report.transcript = report.transcript.replace(&format!("\n{PASSED}\n"), "\n");
            line = format!("result: FAILED because of --strict: {line}");
            listener(&line);
        } else {
            eprintln!("highwater: {label}: {line}");
        }
        report.transcript += &format!("{line}\n");
    }
}

/// Runs a scenario until a run does not pass, or as many have passed as it requires.
fn run_repeatedly(
    plan: &Plan,
    label: &str,
    runnable: &Runnable,
    listener: &mut dyn FnMut(&str),
) -> Case {
    let own = if let Runnable::File(file) = runnable { file.repeat } else { 1 };
    let (runs, start) = (plan.repeat.map_or(own, usize::from), Instant::now());
    let mut number = 1;
    loop {
        if runs > 1 {
            listener(&format!("run {number} of {runs}"));
        }
        // No earlier run may look like the result.
        let case = run_case(plan, label, runnable, &mut |line| {
            listener(if line == PASSED && number < runs { "this run passed" } else { line });
        });
        let has_passed = case.report.verdict == Verdict::Passed;
        if has_passed && number == runs && runs > 1 {
            listener(&format!("all {runs} runs passed"));
        }
        if number == runs || !has_passed {
            return Case { time: start.elapsed(), ..case };
        }
        number += 1;
    }
}

fn run_case(plan: &Plan, label: &str, runnable: &Runnable, listener: &mut dyn FnMut(&str)) -> Case {
    let start = Instant::now();
    // A warning may yet fail a strict run.
    let mut report = run_one(plan, runnable, &mut |line| {
        if !plan.is_strict || line != PASSED {
            listener(line);
        }
    })
    .unwrap_or_else(|error| Report::error(&error));
    let verdict = check_replay(plan, runnable, &report);
    if plan.is_strict && verdict.is_none() && report.verdict == Verdict::Passed {
        report.omissions.push("not checked: warnings, which need `expect-output`".to_owned());
    }
    for instance in report.program.iter().flat_map(|run| &run.instances).filter(|_| plan.is_strict)
    {
        instance.output.lines().for_each(|line| {
            listener(&format!("{} | {}", printable(&instance.name), printable(line)))
        });
    }
    let (failure, warnings) = verdict.unwrap_or_default();
    let failure = failure.filter(|_| report.verdict == Verdict::Failed);
    let accepted_by = failure.as_ref().map_or(Vec::new(), |failure| failure.accepted_by.clone());
    if let Some(failure) = failure.as_ref().filter(|_| !accepted_by.is_empty()) {
        let heading = failure.explanation.heading();
        (report.verdict, report.reason) = (Verdict::Skipped, format!("accepted: {heading}"));
        listener(&format!("This failure counts as skipped, because it is {}", report.reason));
    }
    if report.verdict == Verdict::Failed
        && let Some(cause) = explain(plan, runnable, &report.reason)
    {
        cause.lines().for_each(&mut *listener);
        report.transcript += &format!("{cause}\n");
    }
    report.omissions.iter().for_each(|omission| eprintln!("highwater: {label}: {omission}"));
    let (label, time, failure_id) =
        (label.to_owned(), start.elapsed(), failure.map(|failure| failure.id));
    let mut case = Case { label, report, time, accepted_by, failure_id, warnings };
    report_warnings(plan, &mut case, listener);
    if plan.is_strict && case.report.verdict == Verdict::Passed {
        listener(PASSED);
    }
    case
}

/// Starts a cluster, runs the scenario on it and writes the requested files.
fn run_one(plan: &Plan, runnable: &Runnable, listener: &mut dyn FnMut(&str)) -> Result<Report> {
    let history = Recorder::new();
    let options = |bootstrap: String| {
        let mut options = plan.options.clone();
        options.command = options.command.map(|command| command.with_bootstrap(bootstrap));
        options
    };
    let setup = plan.with_settings(runnable.cluster());
    let (mut report, written) = match plan.backend {
        BackendKind::Real => {
            let builder = Cluster::builder().binary(std::env::current_exe()?).first_port(plan.port);
            let mut backend = Harness::real(&setup, builder)?;
            backend.record_history(history.clone());
            let options = options(backend.host().bootstrap());
            let report = run_in_real_time(runnable, &mut backend, &options, listener);
            let written = plan.files.write(&history, |file| {
                let text = backend.trace_file().map(std::fs::read_to_string).transpose()?;
                // The nodes are still running, so the last line may be incomplete.
                file.write_all(text.unwrap_or_default().trim_end_matches(|c| c != '\n').as_bytes())
            });
            (report, written)
        }
        BackendKind::Kafka => {
            let mut backend = Harness::new(start_kafka(&setup, plan.port)?);
            backend.record_history(history.clone());
            listener(&format!("Apache Kafka {} is running", backend.host().version()));
            let options = options(backend.host().bootstrap());
            let report = run_in_real_time(runnable, &mut backend, &options, listener);
            let written = plan.files.write(&history, |_| Ok(()));
            (report, written)
        }
        _ => {
            let mut backend = runnable.start_simulated(plan.seed, &plan.bugs)?;
            backend.record_history(history.clone());
            let report = runnable.report(&mut backend, &RunOptions::default(), listener);
            let written =
                plan.files.write(&history, |file| backend.host().trace().write_lines(file));
            (report, written)
        }
    };
    if let Err(error) = written {
        let transcript = report.transcript;
        report = Report::error(&error);
        report.transcript = transcript;
    }
    Ok(report)
}

fn run_in_real_time(
    runnable: &Runnable,
    cluster: &mut Harness<impl Host>,
    options: &RunOptions<'_>,
    listener: &mut dyn FnMut(&str),
) -> Report {
    let engine = cluster.engine().clone();
    let is_slow_by_design = |it: &Progress| it.action.starts_with("sleep");
    let _reporter =
        progress::report(move || engine.in_progress().pop().filter(|it| !is_slow_by_design(it)));
    runnable.report(cluster, options, listener)
}

#[cfg(test)]
mod tests {
    use scenarios::catalog::find;

    use super::*;

    #[test]
    fn failed_scenario_prints_its_result_and_writes_the_trace() {
        let mut scenario = find("H01").expect("H01 exists").clone();
        scenario.script = |runner| runner.assert("always false", false);
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let path = dir.path().join("trace.jsonl");
        let files = RunFiles { trace: Some(path.clone()), history: None };
        let backend = BackendKind::Simulated;
        let options = RunOptions::default();
        let plan = Plan {
            backend,
            seed: None,
            repeat: None,
            bugs: Vec::new(),
            files,
            port: None,
            settings: BTreeMap::new(),
            accepted: Accepted::default(),
            is_strict: false,
            is_shard: false,
            options,
        };
        let state = Readiness::Ready(Runnable::BuiltIn(scenario));
        let (selected, mut out) = ([Selected { label: "H01".into(), state }], Vec::new());
        let error = run_all(&plan, &selected, false, &mut Vec::new(), &mut out)
            .expect_err("the assertion is false");
        assert_eq!(error.to_string(), "scenario high-watermark/propagation failed");
        let text = String::from_utf8(out).expect("text");
        let end = "result: FAILED: assertion failed: always false\n";
        assert!(text.ends_with(end), "{text}");
        assert_eq!(text.matches("result: FAILED").count(), 1, "{text}");
        let trace = std::fs::read_to_string(&path).expect("read the trace");
        assert!(trace.contains(r#""event":"BecameLeader""#), "{trace}");
    }
}
