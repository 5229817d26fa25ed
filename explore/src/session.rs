//! Runs a search: observes the program, performs the runs on threads, and writes the results.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use scenarios::output::count;
use testkit::model::internal::{RulesCause, rules_cause};

use crate::behavior::Behavior;
use crate::capacity::Capacity;
use crate::files::{OutputDirectory, finding_file_name, finding_text};
use crate::observe::{Observed, observe, run_count};
use crate::plan::{Fault, Topology, single_faults};
use crate::runner::{Evidence, Runner};
use crate::search::{Change, Limits, Search, Trial};
use crate::{Coverage, End, Error, Finding, Options, Outcome, PlanResult, Summary};

/// The longest time between two [`Event::Progress`].
const TICK: Duration = Duration::from_millis(200);

const MAX_ESTIMATED_RUNS: usize = 100_000;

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
    let mut jobs = options.job_count()?;
    let mut runner = Runner::new(options)?;
    let directory = OutputDirectory::open(&options.out)?;
    if jobs.is_none() && options.check.is_some() && !runner.has_private_check(options.interrupted) {
        jobs = Some(1);
        listener(Event::Notice(
            "The check does not depend on HIGHWATER_RUN_DIR, so only one run goes on at a time. If \
             runs share no state, pass --jobs.",
        ));
    }
    let mut capacity = Capacity::new(jobs);
    listener(Event::Observing(run_count(*capacity.jobs.start())));
    let mut observed = observe(&runner, options, *capacity.jobs.start())?;
    if observed.must_run_alone {
        capacity.jobs = 1..=1;
        listener(Event::Notice(
            "The program failed beside other copies of itself, so only one runs at a time.",
        ));
    }
    let reads_input = observed.behaviors.iter().any(|it| it.consumes());
    if options.workload.is_some()
        && !(observed.baseline.expectation.acked || options.check_only || reads_input)
    {
        listener(Event::Notice(
            "The workload appends nothing to $HIGHWATER_ACKED, so every record is expected. Unless \
             it retries each failed request, append the ids of those that succeed.",
        ));
    }
    let restart = observed.behaviors.iter().any(Behavior::is_restarted);
    runner.expect(&observed.baseline.expectation, restart, options);
    observed.run_count += observed.hold_input_back(&mut runner, options, *capacity.jobs.start());
    let topologies = Vec::from_iter(observed.behaviors.iter().map(|behavior| Topology {
        input: &runner.input,
        behavior,
        unclean_elections: options.unclean_elections,
        power_loss: options.power_loss,
    }));
    let singles = single_faults(&topologies);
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
    let limits = Limits {
        runs: options.runs.map(Into::into),
        findings: options.max_findings.map(Into::into),
        is_open_ended: options.time.is_some(),
        further_waves: runner.shared_input.as_ref().map_or(0, |it| it.waves.len() - 1),
    };
    let (kinds, expected_time) =
        estimate(&singles, &observed, &mut capacity, options, began.elapsed());
    listener(Event::Started(&Start {
        observed: observed.description.clone(),
        faults: singles.len(),
        jobs: *capacity.jobs.start(),
        time_limit: options.time_limit(),
        max_jobs: *capacity.jobs.end(),
        kinds,
        expected_time,
    }));
    let search = Search::new(singles, options.seed, limits);
    let mut session = Session {
        options,
        runner: &runner,
        observed: &observed,
        directory: &directory,
        search,
        omissions: BTreeMap::new(),
        rules_causes: BTreeMap::new(),
        began,
        listener,
    };
    session.perform_runs(&mut capacity)?;
    session.finish(&topologies)
}

/// Returns the number of kinds of fault, and the duration of a search of which `elapsed` has passed.
fn estimate(
    singles: &[Fault],
    observed: &Observed,
    capacity: &mut Capacity,
    options: &Options<'_>,
    elapsed: Duration,
) -> (usize, Duration) {
    // A run with a fault lasts longer, and often starts the program twice.
    let busy_time = capacity.busy_time() * 5 / (2 * observed.run_count as u32);
    let (least, most) = (*capacity.jobs.start() as u32, *capacity.jobs.end() as u32);
    let run_time = |fault: &Fault| observed.run_time + fault.effect.duration();
    let total = |faults: &mut dyn Iterator<Item = &Fault>| {
        let (sum, longest) =
            faults.map(run_time).fold((elapsed, Duration::ZERO), |(sum, longest), time| {
                (sum + busy_time.clamp(time / most, time / least), longest.max(time))
            });
        sum.max(elapsed + longest)
    };
    let mut kinds = BTreeSet::new();
    let breadth = total(
        &mut singles.iter().filter(|it| it.kind.as_ref().is_some_and(|kind| kinds.insert(kind))),
    );
    let depth = total(
        &mut singles
            .iter()
            .cycle()
            .take(options.runs.map_or(singles.len(), |it| it.get().min(MAX_ESTIMATED_RUNS))),
    );
    let limit = options.time_limit().map_or(Duration::MAX, |it| it + observed.run_time);
    let time = match (options.runs, options.time) {
        (None, None) => depth.min(limit).max(breadth),
        (None, Some(_)) => limit,
        (Some(_), _) => depth.min(limit),
    };
    (kinds.len(), time)
}

struct Session<'a> {
    options: &'a Options<'a>,
    runner: &'a Runner,
    observed: &'a Observed,
    directory: &'a OutputDirectory,
    search: Search<Evidence>,
    /// The number of runs that passed without checking each of these.
    omissions: BTreeMap<String, usize>,
    /// What the rules have to do with each finding, by its number.
    rules_causes: BTreeMap<usize, RulesCause>,
    began: Instant,
    listener: &'a mut dyn FnMut(Event<'_>),
}

impl Session<'_> {
    /// Returns when every cluster and program has stopped.
    fn perform_runs(&mut self, capacity: &mut Capacity) -> Result<(), Error> {
        let (runner, cancelled) = (self.runner, &AtomicBool::new(false));
        let (sender, finished) = mpsc::channel();
        std::thread::scope(|scope| {
            let mut running = 0;
            let result = loop {
                while capacity.admits(running)
                    && let Some(task) = self.search.next_task()
                {
                    running += 1;
                    let sender = sender.clone();
                    scope.spawn(move || {
                        let start = Instant::now();
                        let run = AssertUnwindSafe(|| {
                            runner.trial(&task.plan, runner.input.rules(), cancelled)
                        });
                        let panicked =
                            |_| (Trial::Inconclusive("Highwater panicked".into()), Vec::new());
                        let trial = catch_unwind(run).unwrap_or_else(panicked);
                        let _ = sender.send((task, trial, start.elapsed()));
                    });
                }
                if running == 0 {
                    break Ok(());
                }
                let received = finished.recv_timeout(TICK);
                // The signal may have reached the run's processes too, so its result is void.
                if self.options.is_interrupted() {
                    break Ok(());
                }
                if let Some(limit) =
                    self.options.time_limit().filter(|it| self.began.elapsed() >= *it)
                {
                    self.search.stop(self.options.time.map_or(End::Covered(limit), End::Time));
                }
                if let Ok((task, (trial, omissions), time)) = received {
                    for phrase in omissions {
                        *self.omissions.entry(phrase).or_default() += 1;
                    }
                    running -= 1;
                    let change = self.search.record(task, trial, time);
                    let reported = change.map_or(Ok(()), |change| self.report(change));
                    if reported.is_err() || self.search.has_enough_findings() {
                        break reported;
                    }
                }
                self.report_progress();
            };
            cancelled.store(true, Ordering::SeqCst);
            result
        })
    }

    fn report_progress(&mut self) {
        let results = self.search.results.iter();
        (self.listener)(Event::Progress(Progress {
            elapsed: self.began.elapsed(),
            finished: results.filter(|result| result.outcome != Outcome::NotRun).count(),
            planned: self.search.planned(),
            findings: self.search.finding_count(),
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
                if let Some(finding) = self.finding(number) {
                    self.write(&finding)?;
                    (self.listener)(Event::Finding(&finding));
                }
            }
        }
        Ok(())
    }

    fn write(&self, finding: &Finding) -> Result<(), Error> {
        let Some((best, _)) = self.search.finding(finding.number) else { return Ok(()) };
        self.directory.write_finding(finding, &self.runner.data(self.runner.input_of(&best.plan)))
    }

    fn finding(&self, number: usize) -> Option<Finding> {
        let (best, same_cause) = self.search.finding(number)?;
        let Evidence { explanation, run } = best.failure.evidence.clone();
        let file_name = finding_file_name(number);
        let path = self.options.out.join(&file_name);
        let (input, expected) = (self.runner.input_of(&best.plan), &self.runner.expected);
        let draft = input.scenario(&explanation.heading(), &best.plan, expected).draft;
        let mut finding = Finding {
            number,
            file_name,
            explanation,
            faults: best.plan.faults.iter().map(ToString::to_string).collect(),
            reruns: best.reruns,
            reproduced: best.reproduced,
            same_cause,
            rules: input.rules(),
            rules_cause: self.rules_causes.get(&number).map(ToString::to_string),
            replay: self.options.replay_outline(&path),
            full_replay: self.options.replay(&path),
            scenario: String::new(),
            run,
        };
        finding.scenario = finding_text(&finding, &draft);
        Some(finding)
    }

    /// Repeats a finding's plan under other rules, unless it was found under Highwater's.
    fn compare_rules(&mut self, number: usize) {
        let Some((best, _)) = self.search.finding(number) else { return };
        let never = AtomicBool::new(false);
        let stop = self.options.interrupted.unwrap_or(&never);
        let cause = rules_cause(self.runner.input.rules(), |rules| {
            if self.options.is_interrupted() {
                return None;
            }
            match self.runner.trial(&best.plan, rules, stop).0 {
                Trial::Passed => Some(false),
                Trial::Failed(failure) if failure.kind == best.failure.kind => Some(true),
                _ => None,
            }
        });
        self.rules_causes.extend(cause.map(|cause| (number, cause)));
    }

    fn not_checked(&self, topologies: &[Topology<'_>]) -> Vec<String> {
        let always = &self.observed.baseline.not_checked;
        let sometimes = self.omissions.iter().filter(|(phrase, _)| !always.contains(phrase));
        let mut phrases = always.clone();
        phrases.extend(
            sometimes.map(|(phrase, runs)| format!("in {}: {phrase}", count(*runs, "run"))),
        );
        for phrase in topologies.iter().flat_map(Topology::not_planned) {
            phrases.extend((!phrases.contains(&phrase)).then_some(phrase));
        }
        let attempted =
            self.search.untried().into_iter().filter(|it| it.outcome != Outcome::NotRun);
        phrases.extend(attempted.map(|it| format!("{} ({})", it.description, it.outcome)));
        if self.observed.is_partial {
            phrases.push("the program's first requests, which did not fit in the journal".into());
        }
        phrases.push("code that this input does not reach, and other timings of faults".into());
        phrases
    }

    fn finish(mut self, topologies: &[Topology<'_>]) -> Result<Summary, Error> {
        let (end, unreported) = self.search.finish(self.options.is_interrupted());
        let not_checked = self.not_checked(topologies);
        unreported.into_iter().try_for_each(|number| self.report(Change::Finding(number)))?;
        let numbers = 1..=self.search.finding_count();
        numbers.clone().for_each(|number| self.compare_rules(number));
        let findings = Vec::from_iter(numbers.filter_map(|number| self.finding(number)));
        // A finding may have gained a better plan since it was reported.
        findings.iter().try_for_each(|finding| self.write(finding))?;
        let summary = Summary {
            command: self.options.program_name(),
            file: self.options.file.as_ref().map(|file| file.origin().to_owned()),
            guarantee: self.options.guarantee,
            rules: self.runner.input.rules(),
            seed: self.options.seed,
            elapsed: self.began.elapsed(),
            observed: self.observed.description.clone(),
            findings,
            coverage: Coverage {
                runs: self.search.runs,
                shared: self.search.shared,
                has_unverified_failure: self.search.has_unverified_failure(),
                untried: self.search.untried(),
                plans: self.search.results,
                end,
                not_checked,
            },
        };
        self.directory.write_report(&summary)?;
        Ok(summary)
    }
}
