//! Replays findings on Apache Kafka.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use scenarios::output::count;
use testkit::real::internal::Installation;

use crate::capacity::Capacity;
use crate::paths::shorten_paths;
use crate::plan::Plan;
use crate::pool;
use crate::runner::{Backend, Runner};
use crate::search::Candidate;
use crate::trial::{Evidence, Failure, Trial, Tried};

/// The number of runs of each finding.
const RUNS: usize = 3;
/// The memory of a cluster's JVMs and a program.
const RUN_BYTES: u64 = 2 << 30;
const NO_VERDICT: &str = "the run gave no verdict";
const INTERRUPTED: &str = "the search was interrupted";

/// What Apache Kafka showed of a finding. It is displayed as a phrase.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Confirmation {
    /// The release of Apache Kafka, such as `4.4.0`.
    pub version: String,
    /// Number of runs of the finding's faults. It is 0 if the finding was not replayed.
    pub runs: usize,
    /// Number of those runs that failed in the same way.
    pub reproduced: usize,
    /// Why the finding was not replayed, or how the other runs ended, one phrase each.
    pub reasons: Vec<String>,
    /// A run that reproduced it.
    pub(crate) evidence: Option<Evidence>,
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (version, reasons) = (&self.version, self.reasons.join("; "));
        if self.runs == 0 {
            return write!(f, "not replayed on Apache Kafka {version}: {reasons}");
        }
        let runs = count(self.runs, "run");
        write!(f, "reproduced in {} of {runs} on Apache Kafka {version}", self.reproduced)?;
        if reasons.is_empty() { Ok(()) } else { write!(f, " (otherwise, {reasons})") }
    }
}

impl Confirmation {
    fn new(kafka: &Installation, reason: Option<String>) -> Self {
        let (version, reasons) = (kafka.version.clone(), Vec::from_iter(reason));
        Self { version, runs: 0, reproduced: 0, reasons, evidence: None }
    }

    /// A copy without the errors of the runs that gave no verdict, which can quote a record.
    pub(crate) fn without_errors(&self) -> Self {
        let mut reasons = self.reasons.clone();
        for reason in &mut reasons {
            if let Some(start) = reason.find(NO_VERDICT) {
                reason.truncate(start + NO_VERDICT.len());
            }
        }
        reasons.dedup();
        Self { version: self.version.clone(), reasons, evidence: None, ..*self }
    }

    /// Counts a run of a finding's plan, and returns how it ended.
    fn add(&mut self, found: &Candidate<Evidence>, mut tried: Tried) -> String {
        self.runs += 1;
        let trial = match tried.take(&found.failure.signature) {
            Some(failure) if has_met_faults(&failure, &found.plan) => {
                self.reproduced += 1;
                self.evidence.get_or_insert(failure.evidence);
                return "the run reproduced it".to_owned();
            }
            early => early.map_or(tried.trial, Trial::Failed),
        };
        let reason = describe(&trial, &found.plan);
        self.reasons.extend((!self.reasons.contains(&reason)).then(|| reason.clone()));
        reason
    }
}

/// Many faults of a random run play no part in its failure, and their requests need not come again.
fn has_met_faults<E>(failure: &Failure<E>, plan: &Plan) -> bool {
    if plan.flow.is_some() { failure.hits.contains(&true) } else { !failure.hits.contains(&false) }
}

/// How a run ended that did not reproduce a finding.
fn describe(trial: &Trial<Evidence>, plan: &Plan) -> String {
    match trial {
        Trial::Passed => "the run passed".to_owned(),
        Trial::NotHit(hits) => match plan.faults.iter().zip(hits).find(|(_, is_hit)| !**is_hit) {
            Some((fault, _)) => format!("the fault \"{fault}\" was not hit"),
            None => "the faults were not hit".to_owned(),
        },
        Trial::Failed(failure) => {
            let manner =
                if has_met_faults(failure, plan) { "" } else { " before its faults were hit" };
            format!("the run failed{manner} with \"{}\"", failure.evidence.explanation.title)
        }
        Trial::Inconclusive(reason) | Trial::Detached(reason) => {
            format!("{NO_VERDICT}: {}", shorten_paths(reason.lines().next().unwrap_or_default()))
        }
    }
}

/// Replays plans on Kafka, several at a time.
pub(crate) struct Replayer<'a> {
    pub(crate) runner: &'a Runner,
    pub(crate) kafka: &'a Installation,
    pub(crate) capacity: &'a Capacity,
    pub(crate) interrupted: Option<&'a AtomicBool>,
}

impl Replayer<'_> {
    /// Returns a result for each finding. None counts as replayed unless the program also passes on
    /// Kafka without faults. `notify` gets a sentence for each run.
    pub(crate) fn confirm(
        &self,
        findings: &[&Candidate<Evidence>],
        notify: &mut dyn FnMut(&str),
    ) -> Vec<Confirmation> {
        let obstacles = findings.iter().map(|found| self.runner.check_kafka(&found.plan).err());
        let mut results =
            Vec::from_iter(obstacles.map(|obstacle| Confirmation::new(self.kafka, obstacle)));
        let staged =
            Vec::from_iter((0..findings.len()).filter(|index| results[*index].reasons.is_empty()));
        let control = Plan::default();
        let mut runs = Vec::from_iter((!staged.is_empty()).then_some((None, &control)));
        runs.extend(staged.iter().flat_map(|&index| [(Some(index), &findings[index].plan); RUNS]));
        let mut broken = Some(INTERRUPTED.to_owned());
        // What a run has shown is reported only once the run without faults has passed.
        let mut unreported = Vec::new();
        let (runner, interrupted) = (self.runner, self.interrupted);
        let run = |(_, plan): &(_, &Plan)| runner.trial(plan, Backend::Kafka, (interrupted, None));
        pool::for_each(&runs, self.jobs(), run, |at, tried| {
            // A signal may have reached the run's processes too, so its result is void.
            let is_interrupted = interrupted.is_some_and(|flag| flag.load(Ordering::SeqCst));
            let Some(tried) = tried.filter(|_| !is_interrupted) else { return false };
            let (finding, _) = runs[at];
            if let Some(index) = finding {
                let outcome = results[index].add(findings[index], tried);
                unreported.push(format!("  Finding {}: {outcome}.", index + 1));
            } else {
                let outcome = describe(&tried.trial, &control);
                notify(&format!("  Without faults: {outcome}."));
                let has_passed = matches!(tried.trial, Trial::Passed);
                broken = (!has_passed).then(|| format!("without faults, {outcome}"));
            }
            if broken.is_none() {
                unreported.drain(..).for_each(|notice| notify(&notice));
            }
            finding.is_some() || broken.is_none()
        });
        for index in staged {
            if broken.is_some() || results[index].runs == 0 {
                let reason = broken.clone().unwrap_or(INTERRUPTED.to_owned());
                results[index] = Confirmation::new(self.kafka, Some(reason));
            }
        }
        results
    }

    /// A run mostly waits for Kafka's timeouts, but each needs the memory of several JVMs.
    fn jobs(&self) -> usize {
        let fitting = (self.capacity.initial_bytes / RUN_BYTES) as usize;
        fitting.clamp(1, *self.capacity.jobs.start())
    }
}
