//! Runs the program without faults, to learn its requests and its output.

use std::collections::BTreeSet;
use std::process::ExitStatus;
use std::time::Duration;

use protocol::ApiKey;
use scenarios::file::{Instance, OutputCheck, ProgramRun, Report, Verdict, printable};
use scenarios::internal::{CONTAINER_HELP, awaited_output, derive_like, is_outsider};
use scenarios::output::{
    Baseline, Expectation, Observation, count, listed, skipped_share_input, written_topics,
};
use testkit::model::internal::{Call, program_calls};
use testkit::model::journal::Entry;

use crate::behavior::{Behavior, Site, since_start};
use crate::capacity::Capacity;
use crate::explain::{Cause, Recording};
use crate::input::Input;
use crate::runner::{Runner, has_passed};
use crate::trial::without_position;
use crate::{End, Error, Event, Finding, Only, Options, pool, unmatched, verdict};

const MAX_REPLACED_RUNS: usize = 3;
/// How much of the input precedes the later wave of a run with one fault.
const WAVE_PERCENTS: &[usize] = &[75];
/// The same for a shared run, with and without enough input for three faults. A wave without a fault
/// follows each, so that a stall shows before the next fault can cure it.
const SHARED_WAVE_PERCENTS: [&[usize]; 2] = [&[16, 33, 50, 66, 83], &[25, 50, 75]];
/// The numbers of partitions that random runs give a topic beside its default, in ascending order.
const PARTITION_COUNTS: [i32; 2] = [2, 5];
/// The faults of a service that needs this long to start share their runs.
const SLOW_START: Duration = Duration::from_secs(1);
const SHOWN_LINES: usize = 15;
const SHOWN_LINE_CHARS: usize = 300;
const ADDRESS_HELP: &str = "\
Each run has its own cluster. Give the program its address in one of these ways:
  - read the environment variable HIGHWATER_BOOTSTRAP or KAFKA_BOOTSTRAP_SERVERS
  - write {bootstrap} in an argument, as in `-- ./app --brokers {bootstrap}`
  - if the program always connects to one port, pass it, as in `--port 9092`";

/// What the runs without faults have shown.
pub(crate) struct Observed {
    pub(crate) baseline: Baseline,
    /// A predicate for the program: `reads orders, ...`.
    pub(crate) description: String,
    /// Whether a journal has lost its oldest entries.
    pub(crate) is_partial: bool,
    /// The duration of a run.
    pub(crate) run_time: Duration,
    pub(crate) run_count: usize,
    first: ProgramRun,
}

impl Observed {
    /// Keeps a part of a service's input back until the faults have ended, provided that a run without
    /// faults then has the same output.
    fn hold_input_back(&mut self, runner: &mut Runner, options: &Options<'_>, jobs: usize) {
        let is_service = self.first.instances.iter().all(|it| it.was_stopped);
        let is_written = |topic: &&String| {
            let mut sites = runner.behaviors.iter().flat_map(|it| &it.sites);
            sites.any(|it| it.api == ApiKey::Produce && it.subject.as_ref() == Some(topic))
        };
        let topics = BTreeSet::from_iter(
            runner.behaviors.iter().flat_map(|it| &it.inputs).filter(|it| !is_written(it)),
        );
        let has_service = self.first.instances.iter().any(|it| it.was_stopped);
        if !(has_service && runner.behaviors.iter().any(Behavior::consumes)) {
            return;
        }
        let shares_runs =
            options.runs.is_none() && runner.behaviors.iter().any(|it| it.start_time >= SLOW_START);
        let split = |percents: &[usize]| runner.input.in_waves(&topics, percents);
        let single = split(WAVE_PERCENTS).filter(|_| is_service && options.workload.is_none());
        let shared = SHARED_WAVE_PERCENTS.into_iter().filter(|_| shares_runs).find_map(split);
        let inputs = Vec::from_iter([single, shared].into_iter().map_while(|input| input));
        self.run_count += inputs.len();
        let confirm = |input: &Input| {
            let report = runner.report(input, options.interrupted);
            let run = report.program.filter(|_| report.verdict == Verdict::Passed)?;
            let mut input = input.clone();
            input
                .waves
                .iter_mut()
                .zip(awaited_output(&run))
                .for_each(|(wave, it)| wave.awaited = it.1);
            Some((input, run))
        };
        let mut confirmed = pool::map(&inputs, jobs, confirm).into_iter();
        let Some((input, mut run)) = confirmed.next().flatten() else {
            let reason = match inputs.len() {
                0 => "none of it can be kept back",
                _ => "a run without faults failed when some was kept back",
            };
            self.baseline
                .not_checked
                .push(format!("input that arrives after a fault, since {reason}"));
            return;
        };
        let others =
            topics.iter().filter(|topic| input.waves.iter().all(|it| it.topic != ***topic));
        let phrase =
            |topic: &&String| format!("input to {} that arrives after a fault", printable(topic));
        self.baseline.not_checked.extend(others.map(phrase));
        (runner.input, runner.shared_input) = (input, confirmed.next().flatten().map(|it| it.0));
        let end = awaited_output(&run).first().map_or(Duration::MAX, |it| it.0);
        run.journal.retain(|it| it.at() <= end);
        for behavior in &mut runner.behaviors {
            behavior.limit_to(&Behavior::of_service(
                &[&run.journal],
                behavior.service.as_deref(),
                false,
            ));
            let late = behavior.sites.iter().filter(|it| it.has_data && !it.recurs);
            let phrase = |it: &Site| {
                format!(
                    "input after a fault on {}, which is sent only in the end",
                    it.describe(None)
                )
            };
            self.baseline.not_checked.extend(late.map(phrase));
        }
    }

    /// Gives `runner` the input of random runs. The topics that the user has not declared get more
    /// partitions too, provided that a run without faults then has the same output in the same order.
    fn prepare_random_runs(
        &mut self,
        runner: &mut Runner,
        whole: Input,
        options: &Options<'_>,
    ) -> Result<(), Error> {
        let topics =
            runner.behaviors.iter().flat_map(|it| it.sites.iter().map(move |site| (it, site)));
        let has_undeclared =
            topics.filter(|(_, site)| !site.partitions.is_empty()).any(|(it, site)| {
                let topic = site.subject.clone().unwrap_or_default();
                let is_in_file =
                    options.file.iter().flat_map(|file| &file.topics).any(|it| it.topic == topic);
                !(is_in_file || whole.creates_later(&topic) || it.created_topics.contains(&topic))
            });
        let mut inputs = Vec::new();
        for partitions in PARTITION_COUNTS.into_iter().filter(|_| has_undeclared) {
            inputs.push(Input::new(options, Some(partitions))?);
        }
        inputs.retain(|input| input.partitions.is_some());
        if let Some(widest) = inputs.last() {
            self.run_count += 1;
            let report = runner.report(widest, options.interrupted);
            let run = report.program.filter(|_| report.verdict == Verdict::Passed);
            let outputs = run.iter().chain([&self.first]).filter_map(observation);
            let again = derive_like(&options.expectation()?, &Vec::from_iter(outputs)).ok();
            let records = &self.baseline.expectation.records;
            if run.is_none() || again.is_none_or(|again| again.expectation.records != *records) {
                inputs.clear();
                let phrase =
                    "more partitions, since the output or its order depends on their number";
                self.baseline.not_checked.push(phrase.to_owned());
            }
        }
        inputs.insert(0, whole);
        for input in &mut inputs {
            input.live_topics.clone_from(&runner.input.live_topics);
            input.allow_flow(&runner.input.waves.iter().map(|it| &it.topic).collect());
        }
        if !inputs[0].can_flow() && runner.behaviors.iter().any(Behavior::consumes) {
            let phrase = "input that arrives gradually, since too little of it can be kept back";
            self.baseline.not_checked.push(phrase.to_owned());
        }
        runner.random_inputs = inputs.into();
        Ok(())
    }

    /// Explains why `later`, a run in which no fault was hit, has failed.
    pub(crate) fn disagreement(&self, later: &ProgramRun, options: &Options<'_>) -> Error {
        let outputs = [&self.first, later].into_iter().filter_map(observation);
        let difference =
            match derive_like(&options.expectation().unwrap_or_default(), &Vec::from_iter(outputs))
            {
                Err(error) => error.to_string(),
                Ok(_) => {
                    later.output.iter().map(|it| printable(&it.comparison.to_string())).collect()
                }
            };
        Error::Observation(format!(
            "a later run without faults differs from the first ones: {difference}\n\n\
             If the program keeps state between runs, put that in HIGHWATER_RUN_DIR, or clear it \
             with --reset."
        ))
    }
}

fn observation(run: &ProgramRun) -> Option<(&Observation, &[Entry])> {
    Some((&run.output.as_ref()?.observation, &run.journal))
}

/// Number of runs without faults. A third is free if it runs beside the others.
fn run_count(jobs: usize) -> usize {
    jobs.clamp(2, 3)
}

/// Observes the program, and gives `runner` what later runs need. `jobs` is [`Options::job_count`].
pub(crate) fn prepare(
    runner: &mut Runner,
    options: &Options<'_>,
    mut jobs: Option<usize>,
    listener: &mut dyn FnMut(Event<'_>),
) -> Result<(Observed, Capacity), Error> {
    if jobs.is_none() && options.check.is_some() && !runner.has_private_check(options.interrupted) {
        jobs = Some(1);
        listener(Event::Notice(
            "The check does not depend on HIGHWATER_RUN_DIR, so only one run goes on at a time. If \
             runs share no state, pass --jobs.",
        ));
    }
    let mut capacity = Capacity::new(jobs);
    listener(Event::Observing(run_count(*capacity.jobs.start())));
    let (reports, must_run_alone) = run_without_faults(runner, options, *capacity.jobs.start());
    check_time(runner, options)?;
    // A misspelled pointer makes the runs disagree, so its warning must precede that error.
    let mut warnings = unmatched::ignored_fields(options, &reports);
    warnings.iter().for_each(|warning| listener(Event::Notice(warning)));
    let mut observed = observe(runner, options, &reports)?;
    for warning in unmatched::inputs(options, &runner.behaviors) {
        listener(Event::Notice(&warning));
        warnings.push(warning);
    }
    runner.input.notices.append(&mut warnings);
    if must_run_alone {
        capacity.jobs = 1..=1;
        listener(Event::Notice(
            "The program failed beside other copies of itself, so only one runs at a time.",
        ));
    }
    let reads_input = runner.behaviors.iter().any(Behavior::consumes);
    if options.workload.is_some()
        && !(observed.baseline.expectation.acked || options.check_only || reads_input)
    {
        listener(Event::Notice(
            "The workload appends nothing to $HIGHWATER_ACKED, so every record is expected. Unless \
             it retries each failed request, append the ids of those that succeed.",
        ));
    }
    let restart = runner.behaviors.iter().any(Behavior::is_restarted);
    runner.expect(&observed.baseline.expectation, restart, options);
    let whole = runner.input.clone();
    observed.hold_input_back(runner, options, *capacity.jobs.start());
    if options.only != Some(Only::Aimed) {
        observed.prepare_random_runs(runner, whole, options)?;
    }
    check_time(runner, options).map(|()| (observed, capacity))
}

/// Fails if an interruption or the time limit has ended the runs without faults.
fn check_time(runner: &Runner, options: &Options<'_>) -> Result<(), Error> {
    match options.time.filter(|_| has_passed(runner.deadline)) {
        _ if options.is_interrupted() => Err(Error::Interrupted),
        Some(limit) => Err(Error::Observation(format!(
            "{} during the runs without faults, so no fault was tried; raise it",
            End::Time(limit)
        ))),
        None => Ok(()),
    }
}

/// Returns the runs, and whether the program fails next to another copy of itself.
fn run_without_faults(runner: &Runner, options: &Options<'_>, jobs: usize) -> (Vec<Report>, bool) {
    let stop = options.interrupted;
    let run = || runner.report(&runner.input, stop);
    let is_usable = |report: &Report| usable(report, options).is_ok();
    let mut reports = Vec::new();
    if jobs > 1 {
        reports = pool::map(&vec![(); run_count(jobs)], jobs, |()| run());
    }
    let mut must_run_alone = false;
    if reports.iter().any(is_usable) {
        // Copies of a program may compete for a port or a lock, which only one of them gets. Any
        // other failure of some runs is most likely due to the load, so they are only repeated.
        let runs = reports.iter().filter_map(|report| report.program.as_ref());
        let mut checks =
            runs.clone().filter_map(|run| run.output.as_ref()?.observation.check.as_ref());
        must_run_alone = runs.flat_map(|run| &run.instances).any(|it| failure(it).is_some())
            || checks.any(|it| !it.passed);
        reports.retain(|report| !must_run_alone && is_usable(report));
    }
    while reports.len() < run_count(1) && reports.iter().all(is_usable) && !options.is_interrupted()
    {
        reports.push(run());
    }
    // A new topic may not have its leader yet, and the retries can change the order of the output.
    for _ in 0..MAX_REPLACED_RUNS {
        let index = reports.iter().position(has_failed_produce);
        let Some(index) = index.filter(|_| reports.iter().all(is_usable)) else { break };
        reports.remove(index);
        if reports.len() < run_count(1) {
            reports.push(run());
        }
    }
    (reports, must_run_alone)
}

fn observe(
    runner: &mut Runner,
    options: &Options<'_>,
    reports: &[Report],
) -> Result<Observed, Error> {
    let runs: Result<Vec<_>, String> = reports.iter().map(|it| usable(it, options)).collect();
    let runs = runs.map_err(Error::Observation)?;
    let journals: Vec<&[Entry]> = runs.iter().map(|(run, _)| run.journal.as_slice()).collect();
    let outputs = runs.iter().map(|(run, output)| (&output.observation, run.journal.as_slice()));
    let mut baseline = derive_like(&options.expectation()?, &outputs.collect::<Vec<_>>())
        .map_err(|error| Error::Observation(error.to_string()))?;
    for recording in runs.iter().filter_map(|(run, _)| Recording::of(run)) {
        verdict::learn(&mut baseline.expectation, &recording);
    }
    baseline.not_checked.extend(verdict::not_checked(&baseline.expectation));
    let (first, _) = runs[0];
    for (name, _) in &options.services {
        let is_own = |it: &Entry| it.is_from_program() && it.sender.service.as_ref() == Some(name);
        let has_run = first.instances.iter().any(|it| it.service == *name && it.was_stopped);
        if !has_run && !first.journal.iter().any(is_own) {
            baseline
                .not_checked
                .push(format!("the service {name}, which exited without connecting"));
        }
    }
    if unattributed(first, options).next().is_some() {
        let phrase = "faults on connections that close before their service is known";
        baseline.not_checked.push(phrase.to_owned());
    }
    let behavior = |name| Behavior::of_service(&journals, name, options.workload.is_some());
    let mut behaviors: Vec<Behavior> = match &options.services[..] {
        [] => vec![behavior(None)],
        services => services.iter().map(|(name, _)| behavior(Some(name.as_str()))).collect(),
    };
    let data = data_topics(&behaviors, &baseline, first);
    behaviors.iter_mut().for_each(|it| it.select_data(|topic| data.contains(topic)));
    runner.behaviors = behaviors;
    let calls = since_start(&first.journal).iter().filter_map(Call::of);
    let batches = calls.filter(|call| call.api == ApiKey::Produce).flat_map(Call::parts);
    runner.input.live_topics = batches.map(|batch| batch.partition.topic.clone()).collect();
    let run_times = journals.iter().filter_map(|journal| journal.iter().map(Entry::at).max());
    Ok(Observed {
        run_time: run_times.min().unwrap_or_default(),
        run_count: reports.len(),
        description: describe(&runner.behaviors, &baseline, first),
        is_partial: runs.iter().any(|(run, _)| run.dropped_entries > 0),
        first: first.clone(),
        baseline,
    })
}

/// The topics that are judged, and those that a service reads as its input.
fn data_topics(behaviors: &[Behavior], baseline: &Baseline, run: &ProgramRun) -> BTreeSet<String> {
    let Expectation { records, topics, .. } = &baseline.expectation;
    let mut data = BTreeSet::from_iter(records.keys().chain(topics).cloned());
    if data.is_empty() {
        data = written_topics(&run.journal);
    }
    for behavior in behaviors {
        let read_in_group =
            behavior.sites.iter().filter(|it| it.api == ApiKey::Fetch && it.group.is_some());
        data.extend(read_in_group.flat_map(|it| &it.subject).chain(&behavior.inputs).cloned());
    }
    data
}

/// The client ids of the requests that belong to none of the named services.
fn unattributed<'a>(run: &'a ProgramRun, options: &Options<'_>) -> impl Iterator<Item = &'a str> {
    let has_services = !options.services.is_empty();
    program_calls(&run.journal)
        .filter(move |call| {
            has_services && !call.is_lookup() && call.entry.sender.service.is_none()
        })
        .map(|call| call.entry.client_id.as_deref().unwrap_or_default())
}

/// Fails with an explanation unless the program connected, did something visible and finished.
fn usable<'a>(
    report: &'a Report,
    options: &Options<'_>,
) -> Result<(&'a ProgramRun, &'a OutputCheck), String> {
    let reason = without_position(&report.reason);
    let started = report.program.as_ref().and_then(|run| {
        Some((run, run.instances.iter().find(|it| failure(it).is_some()).or(run.instances.last())?))
    });
    let Some((run, instance)) = started else {
        return Err(format!("the program was not started: {reason}"));
    };
    let has_connected = run.journal.iter().any(Entry::is_from_program);
    let has_output = !written_topics(&run.journal).is_empty();
    let skipped = skipped_share_input(&run.journal).filter(|_| !has_output);
    let name = match &options.services[..] {
        [] => "the program".to_owned(),
        _ => format!("the service {}", instance.name),
    };
    let stray = unattributed(run, options).find(|client_id| is_outsider(run, client_id));
    let workload = run.output.as_ref().and_then(|it| it.observation.workload.as_ref());
    let problem = match (failure(instance), &run.output) {
        (None, _) if workload.is_some_and(|it| !it.passed) => {
            let output = workload.map_or("", |it| &it.output);
            return Err(format!(
                "the workload failed in a run without faults.{}",
                last_lines(output)
            ));
        }
        (None, _) if stray.is_some() => format!(
            "the client `{}` is in no service's process group, so faults cannot be aimed at it; \
             start each service directly, not through setsid, a daemon or a container. \
             Except on Linux, telling the services apart needs lsof. {CONTAINER_HELP}.",
            printable(stray.unwrap_or_default())
        ),
        (status, _) if !has_connected => {
            let what = status.map_or("never connected".to_owned(), |status| {
                format!("failed ({status}) before it connected")
            });
            let help = options.port.map_or(ADDRESS_HELP.to_owned(), |port| {
                format!("The first broker listens on 127.0.0.1:{port}, without TLS or SASL unless --config-file or --set adds them.")
            });
            let name = if status.is_some() { &name } else { "the program" };
            format!(
                "{name} {what} to the cluster.\n\n{help}\n\nThe cluster listens on loopback only. {CONTAINER_HELP}."
            )
        }
        (Some(status), _) => format!("{name} failed ({status}) in a run without faults."),
        (None, Some(_)) if skipped.is_some() => {
            format!("the program's {} to a scenario file.", skipped.unwrap_or_default())
        }
        (None, None) => format!("a run without faults did not finish: {reason}"),
        (None, Some(_)) if options.check.is_none() && !has_output => {
            let has_input = options.file.is_some() || !options.inputs.is_empty();
            no_output(&Behavior::of(&[&run.journal]), has_input) + &last_failure(&run.journal)
        }
        (None, Some(output)) => return Ok((run, output)),
    };
    Err(problem + &last_lines(&instance.output))
}

fn has_failed_produce(report: &Report) -> bool {
    let mut requests = report.program.iter().flat_map(|run| program_calls(&run.journal));
    requests.any(|request| request.api == ApiKey::Produce && !request.errors.is_empty())
}

fn failure(instance: &Instance) -> Option<ExitStatus> {
    instance.status.filter(|it| !it.success() && !instance.was_stopped && !instance.was_killed)
}

fn no_output(behavior: &Behavior, has_input: bool) -> String {
    let is_consumer = [ApiKey::JoinGroup, ApiKey::ConsumerGroupHeartbeat, ApiKey::OffsetFetch];
    if behavior.consumes() {
        format!(
            "the program read {} but wrote nothing to Kafka, so there is no output to compare.\n\n\
             If it writes elsewhere, such as to a database, pass `--check COMMAND` to verify that \
             after each run, and `--reset COMMAND` to clear it before.",
            listed(&behavior.inputs)
        )
    } else if !has_input {
        "the program connected, but read and wrote no record.\n\n\
         If it needs input, pass `--input TOPIC=FILE`, a --workload, or a scenario file that \
         creates its topics and produces records. `highwater scenario new` writes one."
            .to_owned()
    } else if behavior.sends(ApiKey::ShareGroupHeartbeat) {
        "the program's share consumer received no record, and nothing was written.\n\n\
         Check that the input is in the topics that it subscribes to."
            .to_owned()
    } else if is_consumer.into_iter().any(|api| behavior.sends(api)) {
        "the program's consumer received no record, and nothing was written.\n\n\
         Check that the input is in the topics that it reads. The input is there before the \
         program starts, so set auto.offset.reset=earliest, or put `start-command` and a `sleep` \
         before the `produce` steps."
            .to_owned()
    } else {
        "the program connected, but read and wrote no record.\n\n\
         Check that it uses the topics of the input, and that it flushes its producer before it exits."
            .to_owned()
    }
}

/// Shows a misspelled topic or a wrong password. A new cluster always lacks a coordinator at first.
fn last_failure(journal: &[Entry]) -> String {
    let mut calls = program_calls(journal).filter(|it| it.api != ApiKey::FindCoordinator);
    let failed = calls.rfind(|it| !it.errors.is_empty() && it.api != ApiKey::JoinGroup);
    let line = failed.map(|it| printable(&it.entry.event.to_string()));
    line.map_or(String::new(), |line| format!("\n\nIts last failed request: {line}"))
}

/// The last lines that a program printed before it failed, if its exit is what the finding is about. They may
/// hold secrets, so the scenario file omits them.
pub fn crash_loop_output(finding: &Finding) -> Vec<String> {
    let last = finding.run.instances.iter().rfind(|instance| failure(instance).is_some());
    last.filter(|_| {
        matches!(finding.explanation.cause, Cause::CrashLoop | Cause::Crashed | Cause::GaveUp)
    })
    .map_or(Vec::new(), |last| output_lines(&last.output))
}

/// The end of a program's output, escaped and shortened.
fn output_lines(output: &str) -> Vec<String> {
    let lines: Vec<&str> = output.trim_end().lines().collect();
    let shown = lines[lines.len().saturating_sub(SHOWN_LINES)..].iter().map(|line| {
        printable(&String::from_iter(line.replace('\t', "    ").chars().take(SHOWN_LINE_CHARS)))
    });
    shown.collect()
}

fn last_lines(output: &str) -> String {
    match output_lines(output).join("\n  | ") {
        lines if lines.is_empty() => lines,
        lines => format!("\n\nIts last output:\n  | {lines}"),
    }
}

fn describe(behaviors: &[Behavior], baseline: &Baseline, run: &ProgramRun) -> String {
    let mut parts = Vec::new();
    let services = Vec::from_iter(behaviors.iter().flat_map(|it| &it.service));
    parts.extend((!services.is_empty()).then(|| format!("consists of {}", listed(services))));
    for behavior in behaviors.iter().filter(|it| it.consumes()) {
        let noun = if behavior.sends(ApiKey::ShareFetch) { "share group" } else { "group" };
        let reads = |it: &&Site| it.subject.as_ref().is_some_and(|it| behavior.inputs.contains(it));
        let reader = behavior.sites.iter().filter(reads).find_map(|it| it.group.as_ref());
        let group =
            reader.or(behavior.groups.first()).map(|it| format!(" in {noun} {}", printable(it)));
        parts.push(format!("reads {}{}", listed(&behavior.inputs), group.unwrap_or_default()));
    }
    let expectation = &baseline.expectation;
    let topics: BTreeSet<&String> = expectation.records.keys().chain(&expectation.topics).collect();
    let sites = || behaviors.iter().flat_map(|it| &it.sites);
    let writes = || {
        sites().filter(|it| {
            it.api == ApiKey::Produce && it.subject.as_ref().is_some_and(|it| topics.contains(it))
        })
    };
    let manner = match writes().filter(|it| it.is_transactional).count() {
        0 if sites().any(|it| it.api == ApiKey::TxnOffsetCommit) => {
            " outside the transactions that commit its offsets"
        }
        0 => "",
        some if some < writes().count() => ", partly in transactions",
        _ => " in transactions",
    };
    parts.push(match expectation.records.values().flatten().map(|key| key.ids.len()).sum() {
        _ if expectation.check_only => "has output on which only --check decides".to_owned(),
        _ if topics.is_empty() => "writes nothing to Kafka".to_owned(),
        _ if expectation.acked => {
            format!("writes what the workload acknowledges to {}{manner}", listed(&topics))
        }
        total => format!("writes {} to {}{manner}", count(total, "record"), listed(&topics)),
    });
    let is_service = run.instances.iter().any(|instance| instance.was_stopped);
    parts.join(", ") + if is_service { ", and runs until it is stopped" } else { ", and exits" }
}
