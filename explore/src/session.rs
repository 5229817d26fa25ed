//! Runs a search: observes the program, performs the runs on threads, and writes the results.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use scenarios::output::count;
use testkit::model::BackendKind;
use testkit::model::internal::{RulesCause, rules_cause};
use testkit::real::internal::Installation;

use crate::capacity::Capacity;
use crate::confirm::{Confirmation, Replayer};
use crate::estimate::{Estimate, about};
use crate::files::{FINDING, OutputDirectory, PLANS, UNCONFIRMED, WARNING, finding_text};
use crate::observe::{Observed, prepare};
use crate::paths::relative;
use crate::plan::{Pattern, Plan, RandomPlans, Topology, single_faults};
use crate::pool::Pool;
use crate::runner::{Backend, Runner, has_passed};
use crate::search::{CONFIRMING_RUNS, Candidate, Change, Group, Limits, Search, Task};
use crate::trial::{Evidence, Trial, Tried};
use crate::{
    Coverage, End, Error, Finding, Only, Options, Outcome, PlanResult, RandomRuns, Summary,
    upstream, used_topics,
};

/// The longest time between two [`Event::Progress`].
const TICK: Duration = Duration::from_millis(200);
/// Outlasts a run that ends in a stall, unless it also waits for a session or transaction timeout.
const CONFIRM_TIME: Duration = Duration::from_secs(60);
/// The random runs of a search without limits. They take one round, unless only one runs at a time.
const DEFAULT_RANDOM_RUNS: RangeInclusive<usize> = 2..=4;

/// What a search reports while it runs.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// This many runs without faults are starting.
    Observing(usize),
    /// They have ended, and the runs with faults are starting.
    Started(&'a Start),
    /// Something that the user should know, as a sentence.
    Notice(&'a str),
    /// Sent several times a second.
    Progress(Progress),
    /// A plan has its result.
    Plan(&'a PlanResult),
    /// A finding's files have been written. It is sent again if its explanation improves.
    Finding(&'a Finding),
}

/// What a search is about to do.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Start {
    /// See [`Summary::observed`].
    pub observed: String,
    /// Number of single faults.
    pub faults: usize,
    /// Number of runs at a time.
    pub jobs: usize,
    /// The time after which no further plan starts. A search without limits of the user's still
    /// tries every kind of fault.
    pub time_limit: Option<Duration>,
    /// Number of runs at a time while the machine has idle cores and memory.
    pub max_jobs: usize,
    /// Number of kinds of fault: each category on each request with the application's data.
    pub kinds: usize,
    /// An estimate of the whole search's duration, if nothing fails.
    pub expected_time: Duration,
}

/// How far a search has come.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Progress {
    /// The time since it began.
    pub elapsed: Duration,
    /// Number of plans that have a result.
    pub finished: usize,
    /// Number of plans that will be run if time allows. `None` if only time limits them.
    pub planned: Option<usize>,
    /// Number of confirmed findings.
    pub findings: usize,
    /// Number of failures that are being shrunk or rerun.
    pub candidates: usize,
}

/// Searches for faults that break a program, and writes the findings and the report.
///
/// # Errors
/// The options are invalid, the runs without faults fail or disagree, or a file cannot be written.
pub fn run(options: &Options<'_>, listener: &mut dyn FnMut(Event<'_>)) -> Result<Summary, Error> {
    let began = Instant::now();
    options.check_part()?;
    let jobs = options.job_count()?;
    let (narrowed, notice) = used_topics::narrow(options, began)?.unzip();
    let options = narrowed.as_ref().unwrap_or(options);
    let mut runner = Runner::new(options, began)?;
    runner.input.notices.extend(notice);
    let find_kafka = || {
        runner.check_kafka(&Plan::default()).map_err(|why| format!("{why}; omit --confirm"))?;
        Installation::find().map_err(|error| format!("{error:#}"))
    };
    let kafka = options.confirm_on_kafka.then(find_kafka).transpose();
    let kafka = kafka.map_err(|error| Error::Input(format!("--confirm kafka: {error}")))?;
    let version = runner.input.cluster().kafka_version;
    runner.input.notices.extend(kafka.as_ref().and_then(|kafka| kafka.mismatch(version)));
    let directory = OutputDirectory::open(&options.out)?;
    runner.input.notices.iter().for_each(|notice| listener(Event::Notice(notice)));
    let (observed, mut capacity) = prepare(&mut runner, options, jobs, listener)?;
    let mut singles = single_faults(&runner.topologies());
    if singles.is_empty() {
        return Err(Error::Observation(
            "the program neither produced nor consumed, so there is no request to aim a fault at; \
             pass a scenario file with its topics and input"
                .to_owned(),
        ));
    }
    if let Some(path) = directory.move_earlier_files()? {
        let notice = format!("The findings of an earlier search are now in {}.", path.display());
        listener(Event::Notice(&notice));
    }
    singles.retain(|_| options.only != Some(Only::Random));
    let (least, most) = capacity.jobs.clone().into_inner();
    let has_limit = options.runs.is_some() || options.time.is_some();
    let random_runs = match options.only {
        Some(Only::Aimed) => Some(0),
        None if !has_limit => {
            Some(least.clamp(*DEFAULT_RANDOM_RUNS.start(), *DEFAULT_RANDOM_RUNS.end()))
        }
        _ => None,
    };
    let (inputs, seed) = (runner.random_inputs.clone(), (options.seed, options.shard));
    let random = RandomPlans::new(inputs, &runner.behaviors, options.check.is_some(), seed);
    let random_time =
        Duration::from_millis(if random_runs == Some(0) { 0 } else { random.longest_ms() });
    let limits = Limits {
        random_runs,
        runs: options.runs.map(Into::into),
        findings: options.max_findings.map(Into::into),
        is_open_ended: options.time.is_some(),
        further_faults: runner.shared_input.as_ref().map_or(0, |it| it.waves.len() / 2),
        is_strict: options.strict,
        shard: options.shard,
    };
    let (all_faults, mut search) = (singles.len(), Search::new(singles, random, limits));
    search.accepted = runner.accepted.clone();
    let faults = search.singles().count();
    let kinds = BTreeSet::from_iter(search.singles().flat_map(|(fault, _)| &fault.kind)).len();
    // A run with a fault lasts longer, and often starts the program twice.
    let busy_time = capacity.busy_time() * 5 / (2 * observed.run_count as u32);
    let estimate = Estimate {
        run_time: observed.run_time,
        busy_time,
        jobs: least..=most,
        random_jobs: capacity.random_jobs(busy_time),
        random_time,
        random_runs,
        since: began.elapsed(),
    };
    let expected_time = estimate.total(search.singles(), options, estimate.since);
    listener(Event::Started(&Start {
        observed: observed.description.clone(),
        faults,
        jobs: least,
        time_limit: options.time_limit(),
        max_jobs: most,
        kinds,
        expected_time,
    }));
    // A random run can need a second round of reruns.
    let confirm_time = (CONFIRM_TIME + 3 * random_time) * CONFIRMING_RUNS.div_ceil(least) as u32;
    if options.time.is_some() {
        let notice = format!("Confirming a failure can take {} more.", about(confirm_time));
        listener(Event::Notice(&notice));
    }
    let mut session = Session {
        options,
        runner: &runner,
        observed: &observed,
        directory: &directory,
        search,
        estimate,
        expected_time,
        last_deadline: runner.deadline.map(|deadline| deadline + confirm_time),
        other_shards: all_faults - faults,
        omissions: BTreeMap::new(),
        random: RandomRuns::default(),
        shrink_until: runner.deadline,
        rules_causes: BTreeMap::new(),
        confirmations: Vec::new(),
        began,
        listener,
    };
    session.perform_runs(&mut capacity)?;
    session.finish(&mut capacity, kafka.as_ref())
}

struct Session<'a> {
    options: &'a Options<'a>,
    runner: &'a Runner,
    observed: &'a Observed,
    directory: &'a OutputDirectory,
    search: Search<Evidence>,
    estimate: Estimate,
    /// The last estimate that was reported.
    expected_time: Duration,
    /// The deadline of the runs that confirm a failure.
    last_deadline: Option<Instant>,
    /// The number of single faults that other shards run.
    other_shards: usize,
    /// The number of runs that passed without checking each of these.
    omissions: BTreeMap<String, usize>,
    random: RandomRuns,
    /// When random plans are taken as short as they are.
    shrink_until: Option<Instant>,
    /// What the rules have to do with each finding, by its number.
    rules_causes: BTreeMap<usize, RulesCause>,
    /// What Apache Kafka has shown of each finding.
    confirmations: Vec<Confirmation>,
    began: Instant,
    listener: &'a mut dyn FnMut(Event<'_>),
}

impl Session<'_> {
    /// Returns when every cluster and program has stopped.
    fn perform_runs(&mut self, capacity: &mut Capacity) -> Result<(), Error> {
        let (runner, cancelled) = (self.runner, &AtomicBool::new(false));
        std::thread::scope(|scope| {
            let mut pool = Pool::new(scope);
            let result = loop {
                if let Some(limit) =
                    self.options.time_limit().filter(|it| self.began.elapsed() >= *it)
                {
                    self.search.stop(self.options.time.map_or(End::Covered(limit), End::Time));
                }
                if self.search.has_started_all()
                    && let Some(time) = self.options.shrink_time()
                {
                    self.shrink_until.get_or_insert(Instant::now() + time);
                }
                if has_passed(self.shrink_until) {
                    self.search.stop_shrinking();
                }
                while capacity.admits(pool.running)
                    && let Some(task) = self.search.next_task()
                {
                    if task.plan.flow.as_ref().is_some_and(|flow| flow.spares_stalled) {
                        capacity.assure_random_runs(self.estimate.busy_time);
                    }
                    let deadline =
                        if task.confirms() { self.last_deadline } else { runner.deadline };
                    let stop = (Some(cancelled), deadline);
                    pool.start(move || {
                        let start = Instant::now();
                        let tried = runner.trial(&task.plan, runner.backend(), stop);
                        (task, tried, start.elapsed())
                    });
                }
                if pool.running == 0 {
                    break Ok(());
                }
                let received = pool.wait(TICK);
                // The signal may have reached the run's processes too, so its result is void.
                if self.options.is_interrupted() || has_passed(self.last_deadline) {
                    break Ok(());
                }
                if let Some((task, tried, time)) = received {
                    let reported = self.record(task, tried, time);
                    if reported.is_err() || self.search.is_satisfied() {
                        break reported;
                    }
                }
                self.report_progress();
            };
            cancelled.store(true, Ordering::SeqCst);
            result
        })
    }

    fn record(&mut self, task: Task, tried: Option<Tried>, time: Duration) -> Result<(), Error> {
        let Some(mut tried) = tried else {
            let phrase = "the outcome, since --seconds ended the run first";
            *self.omissions.entry(phrase.to_owned()).or_default() += 1;
            return Ok(());
        };
        for phrase in tried.omissions.drain(..) {
            *self.omissions.entry(phrase).or_default() += 1;
        }
        tried.recoveries.drain(..).for_each(|fault| self.search.add(fault));
        let has_verdict = matches!(tried.trial, Trial::Passed | Trial::Failed(_));
        if task.plan.flow.is_some() && !task.confirms() && has_verdict {
            let RandomRuns { runs, behaviors, apis } = &mut self.random;
            *runs += 1;
            tried.patterns.iter().for_each(|it| *behaviors.entry(it.to_string()).or_default() += 1);
            tried.apis.iter().for_each(|it| *apis.entry(it.name().to_owned()).or_default() += 1);
        }
        self.search.record(task, tried, time).map_or(Ok(()), |change| self.report(change))?;
        let total = self.estimate.total(self.search.singles(), self.options, self.began.elapsed());
        if total > self.expected_time * 4 / 3 + Duration::from_secs(5) {
            self.expected_time = total;
            let notice = format!("At this pace, the search takes about {} in all.", about(total));
            (self.listener)(Event::Notice(&notice));
        }
        Ok(())
    }

    fn report_progress(&mut self) {
        let results = self.search.results.iter();
        (self.listener)(Event::Progress(Progress {
            elapsed: self.began.elapsed(),
            finished: results.filter(|result| result.outcome != Outcome::NotRun).count(),
            planned: self.search.planned(),
            findings: self.search.unaccepted_count(),
            candidates: self.search.candidate_count(),
        }));
    }

    fn report(&mut self, change: Change<Evidence>) -> Result<(), Error> {
        match change {
            Change::Plans(indexes) => indexes
                .into_iter()
                .for_each(|it| (self.listener)(Event::Plan(&self.search.results[it]))),
            Change::Disagreement(it) => {
                return Err(self.observed.disagreement(&it.run, self.options));
            }
            Change::Finding(number) => {
                if let Some(finding) = self.write_finding(number)? {
                    (self.listener)(Event::Finding(&finding));
                }
            }
        }
        Ok(())
    }

    fn write_finding(&self, number: usize) -> Result<Option<Finding>, Error> {
        self.search
            .finding(number)
            .map_or(Ok(None), |group| self.write_group(group, FINDING, number))
    }

    /// Describes a finding or a warning, and writes its files and those of its other plans.
    fn write_group(
        &self,
        group: &Group<Evidence>,
        prefix: &str,
        number: usize,
    ) -> Result<Option<Finding>, Error> {
        let Some(best) = &group.best else { return Ok(None) };
        let mut finding = self.describe(best, &format!("{prefix}{number}"), number);
        (finding.is_accepted, finding.is_warning) = (group.is_accepted, prefix == WARNING);
        finding.same_cause = self.search.same_cause(group);
        if prefix == FINDING {
            finding.rules_cause = self.rules_causes.get(&number).map(ToString::to_string);
            finding.kafka = self.confirmations.get(number - 1).cloned();
        }
        for (other, position) in group.others.iter().zip(1..) {
            let name = format!("{prefix}{number}.{PLANS}/{position}");
            finding.other_plans.push(self.write(other, self.describe(other, &name, number))?);
        }
        self.write(best, finding).map(Some)
    }

    /// Only the replay of a warning needs `--strict`.
    fn replay_options(&self, failed: &Candidate<Evidence>) -> Options<'_> {
        Options { strict: failed.failure.signature.is_warning(), ..self.options.clone() }
    }

    /// `name` is that of its files.
    fn describe(&self, failed: &Candidate<Evidence>, name: &str, number: usize) -> Finding {
        let (file_name, options) = (format!("{name}.yaml"), self.replay_options(failed));
        let Evidence { explanation, run } = failed.failure.evidence.clone();
        let path = options.out.join(&file_name);
        Finding {
            number,
            id: failed.id(),
            is_accepted: false,
            is_warning: false,
            file_name,
            explanation,
            faults: failed.plan.faults.iter().map(ToString::to_string).collect(),
            reruns: failed.reruns,
            reproduced: failed.reproduced,
            replays: failed.replays(),
            same_cause: Vec::new(),
            other_plans: Vec::new(),
            rules: self.runner.input.rules(),
            kafka_version: self.runner.input.cluster().kafka_version,
            rules_cause: None,
            replay: options.replay_outline(&path, BackendKind::Real),
            relative_replay: options.replay_outline(relative(&path), BackendKind::Real),
            kafka: None,
            full_replay: options.replay(&path, &self.runner.secrets()),
            scenario: String::new(),
            run,
        }
    }

    fn write(&self, failed: &Candidate<Evidence>, mut finding: Finding) -> Result<Finding, Error> {
        let (title, input) = (finding.explanation.heading(), self.runner.input_of(&failed.plan));
        let mut scenario = input.scenario(&title, &failed.plan, &self.runner.expected);
        scenario.draft.repeat = Some(finding.replays).filter(|runs| *runs > 1);
        finding.scenario = finding_text(&finding, &scenario.draft);
        let (options, obstacle) =
            (self.replay_options(failed), self.runner.check_kafka(&failed.plan).err());
        let markdown =
            upstream::render(&finding, &scenario.draft, &failed.plan, &options, obstacle);
        self.directory.write_finding(&finding, &self.runner.data(scenario.stored), &markdown)?;
        Ok(finding)
    }

    fn confirm(&mut self, kafka: &Installation, capacity: &Capacity) {
        let numbers = 1..=self.search.finding_count();
        let findings =
            Vec::from_iter(numbers.filter_map(|number| self.search.finding(number)?.best.as_ref()));
        let notice = match findings.len() {
            0 => "Nothing ran on Apache Kafka, because there is no finding.".to_owned(),
            number => format!(
                "Replaying {} on {kafka}. A run can take a minute.",
                count(number, "finding")
            ),
        };
        let notify = &mut |notice: &str| (self.listener)(Event::Notice(notice));
        notify(&notice);
        let (runner, interrupted) = (self.runner, self.options.interrupted);
        self.confirmations =
            Replayer { runner, kafka, capacity, interrupted }.confirm(&findings, notify);
    }

    /// Repeats a finding's plan under other rules, unless it was found under Highwater's.
    fn compare_rules(&mut self, number: usize) {
        let Some(best) = self.search.finding(number).and_then(|group| group.best.as_ref()) else {
            return;
        };
        let stop = (self.options.interrupted, self.last_deadline);
        let cause = rules_cause(self.runner.input.rules(), |rules| {
            if self.options.is_interrupted() || has_passed(self.last_deadline) {
                return None;
            }
            let mut tried = self.runner.trial(&best.plan, Backend::Highwater(rules), stop)?;
            let recurs = tried.take(&best.failure.signature).is_some();
            (recurs || matches!(tried.trial, Trial::Passed)).then_some(recurs)
        });
        self.rules_causes.extend(cause.map(|cause| (number, cause)));
    }

    fn not_checked(&self) -> Vec<String> {
        let always = &self.observed.baseline.not_checked;
        let sometimes = self.omissions.iter().filter(|(phrase, _)| !always.contains(phrase));
        let mut phrases = always.clone();
        phrases.extend(
            sometimes.map(|(phrase, runs)| format!("in {}: {phrase}", count(*runs, "run"))),
        );
        for phrase in self.runner.topologies().iter().flat_map(Topology::not_planned) {
            phrases.extend((!phrases.contains(&phrase)).then_some(phrase));
        }
        let attempted =
            self.search.untried().into_iter().filter(|it| it.outcome != Outcome::NotRun);
        phrases.extend(attempted.map(|it| format!("{} ({})", it.description, it.outcome)));
        let others = count(self.other_shards, "single fault");
        let shard = self.options.shard.filter(|_| self.options.only != Some(Only::Random));
        phrases.extend(shard.map(|_| format!("the {others} of the other shards")));
        phrases.extend(self.unchecked_parts());
        if self.search.unaccepted_count() < self.search.finding_count() {
            phrases.push("further bugs in the runs that failed with an accepted finding".into());
        }
        if self.observed.is_partial {
            phrases.push("the program's first requests, which did not fit in the journal".into());
        }
        phrases.push("code that this input does not reach, and other timings of faults".into());
        phrases
    }

    /// What `--only` has left out, and what the random runs have not reached.
    fn unchecked_parts(&self) -> Vec<String> {
        let unhit = Pattern::all().map(|pattern| pattern.to_string());
        let unhit = Vec::from_iter(unhit.filter(|name| !self.random.behaviors.contains_key(name)));
        let random = match self.options.only {
            Some(Only::Aimed) => Some("random runs (omit --only)".to_owned()),
            _ if self.search.depends_on_flow() => {
                Some("random runs, since one failed without any fault, as when the output depends on how fast the input arrives".to_owned())
            }
            _ if self.random.runs == 0 => Some("random runs, since the search ended first".to_owned()),
            _ => (!unhit.is_empty()).then(|| format!("these behaviors of random runs: {}", unhit.join(", "))),
        };
        let is_random = self.options.only == Some(Only::Random);
        random
            .into_iter()
            .chain(is_random.then(|| "aimed faults (omit --only)".to_owned()))
            .collect()
    }

    fn finish(
        mut self,
        capacity: &mut Capacity,
        kafka: Option<&Installation>,
    ) -> Result<Summary, Error> {
        let (end, unreported) = self.search.finish(self.options.is_interrupted());
        let not_checked = self.not_checked();
        let other_load =
            matches!(end, End::Time(_) | End::Covered(_)).then(|| capacity.idle_load());
        unreported.into_iter().try_for_each(|number| self.report(Change::Finding(number)))?;
        (1..=self.search.finding_count()).for_each(|number| self.compare_rules(number));
        kafka.iter().for_each(|kafka| self.confirm(kafka, capacity));
        let mut findings: Vec<Finding> = Vec::new();
        for number in 1..=self.search.finding_count() {
            // A finding may have gained a better plan since it was reported.
            findings.extend(self.write_finding(number)?);
        }
        let (accepted, findings): (Vec<_>, _) =
            findings.into_iter().partition(|finding| finding.is_accepted);
        let explained = self.search.results.iter().filter_map(|plan| plan.finding);
        let accepted_plans = explained.filter(|number| self.search.is_accepted(*number)).count();
        let unconfirmed = (self.search.unconfirmed().zip(1..))
            .map(|(failed, number)| {
                self.write(failed, self.describe(failed, &format!("{UNCONFIRMED}{number}"), number))
            })
            .collect::<Result<_, _>>()?;
        let mut warnings = Vec::new();
        for (group, number) in self.search.warnings().zip(1..) {
            warnings.extend(self.write_group(group, WARNING, number)?);
        }
        let summary = Summary {
            command: self.options.program_name(),
            file: self
                .options
                .file
                .as_ref()
                .map(|file| relative(file.origin().as_ref()).display().to_string()),
            guarantee: self.options.guarantee,
            rules: self.runner.input.rules(),
            kafka_version: self.runner.input.cluster().kafka_version,
            seed: self.options.seed,
            elapsed: self.began.elapsed(),
            observed: self.observed.description.clone(),
            findings,
            accepted,
            warnings,
            unmatched: self.search.unmatched(),
            notes: self.runner.input.notices.clone(),
            coverage: Coverage {
                shard: self.options.shard,
                accepted_plans,
                runs: self.search.runs,
                shared: self.search.shared,
                has_unverified_failure: self.search.has_unverified_failure(),
                untried: self.search.untried(),
                plans: self.search.results,
                random: self.random,
                unconfirmed,
                other_load,
                end,
                not_checked,
            },
        };
        self.directory.write_report(&summary)?;
        Ok(summary)
    }
}
