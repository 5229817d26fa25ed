//! Replays findings on Apache Kafka.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;

use scenarios::output::count;
use testkit::real::internal::Installation;

use crate::capacity::Capacity;
use crate::paths::shorten_paths;
use crate::plan::Plan;
use crate::runner::{Backend, Evidence, Runner};
use crate::search::{Candidate, Failure, Trial};

/// The number of runs of each finding.
const RUNS: usize = 3;
/// The memory of a cluster's JVMs and a program.
const RUN_BYTES: u64 = 2 << 30;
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

    /// Counts a run of a finding's plan, and returns how it ended.
    fn add(&mut self, found: &Candidate<Evidence>, trial: Trial<Evidence>) -> String {
        self.runs += 1;
        match trial {
            Trial::Failed(failure) if reproduces(&found.failure, &failure) => {
                self.reproduced += 1;
                self.evidence.get_or_insert(failure.evidence);
                "the run reproduced it".to_owned()
            }
            other => {
                let reason = describe(&other, &found.plan);
                self.reasons.extend((!self.reasons.contains(&reason)).then(|| reason.clone()));
                reason
            }
        }
    }
}

/// Whether a run has met every fault, and has then failed for the reason of the finding. Kafka's
/// responses may show too little to name a cause.
fn reproduces<E>(found: &Failure<E>, again: &Failure<E>) -> bool {
    let is_same = match found.cause.is_known() && again.cause.is_known() {
        true => found.cause == again.cause && found.service == again.service,
        false => found.kind == again.kind,
    };
    is_same && !again.hits.contains(&false)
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
                if failure.hits.contains(&false) { " before its faults were hit" } else { "" };
            format!("the run failed{manner} with \"{}\"", failure.evidence.explanation.title)
        }
        Trial::Inconclusive(reason) | Trial::Detached(reason) => {
            format!(
                "the run gave no verdict: {}",
                shorten_paths(reason.lines().next().unwrap_or_default())
            )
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
        self.run_all(&runs, &mut |finding, trial| {
            if let Some(index) = finding {
                let outcome = results[index].add(findings[index], trial);
                unreported.push(format!("  Finding {}: {outcome}.", index + 1));
            } else {
                let outcome = describe(&trial, &control);
                notify(&format!("  Without faults: {outcome}."));
                broken =
                    (!matches!(trial, Trial::Passed)).then(|| format!("without faults, {outcome}"));
            }
            if broken.is_none() {
                unreported.drain(..).for_each(|notice| notify(&notice));
            }
        });
        for index in staged {
            if broken.is_some() || results[index].runs == 0 {
                let reason = broken.clone().unwrap_or(INTERRUPTED.to_owned());
                results[index] = Confirmation::new(self.kafka, Some(reason));
            }
        }
        results
    }

    /// Runs the plans in their order, each for the finding with that index. If the one without a
    /// finding does not pass, no further one starts.
    fn run_all(
        &self,
        runs: &[(Option<usize>, &Plan)],
        on_result: &mut dyn FnMut(Option<usize>, Trial<Evidence>),
    ) {
        let (runner, interrupted, next) = (self.runner, self.interrupted, &AtomicUsize::new(0));
        let is_interrupted = || interrupted.is_some_and(|flag| flag.load(Ordering::SeqCst));
        let (sender, finished) = mpsc::channel();
        std::thread::scope(|scope| {
            for sender in std::iter::repeat_n(sender, self.jobs()) {
                scope.spawn(move || {
                    while !is_interrupted()
                        && let Some((finding, plan)) = runs.get(next.fetch_add(1, Ordering::SeqCst))
                        && let Some(trial) =
                            runner.trial(plan, Backend::Kafka, (interrupted, None)).trial
                    {
                        if finding.is_none() && !matches!(trial, Trial::Passed) {
                            next.store(runs.len(), Ordering::SeqCst);
                        }
                        let _ = sender.send((*finding, trial));
                    }
                });
            }
            // A signal may have reached the run's processes too, so its result is void.
            for (finding, trial) in finished.iter().filter(|_| !is_interrupted()) {
                on_result(finding, trial);
            }
        });
    }

    /// A run mostly waits for Kafka's timeouts, but each needs the memory of several JVMs.
    fn jobs(&self) -> usize {
        let fitting = (self.capacity.initial_bytes / RUN_BYTES) as usize;
        fitting.clamp(1, *self.capacity.jobs.start())
    }
}

#[cfg(test)]
mod tests {
    use scenarios::output::ViolationKind::{Duplicated, Lost};

    use super::*;
    use crate::explain::Cause::*;

    #[test]
    fn only_the_same_failure_after_every_fault_reproduces_a_finding() {
        let failure = |kind, cause, service: &str, hits: &[bool]| Failure {
            kind,
            cause,
            service: Some(service.to_owned()),
            last_error: None,
            title: String::new(),
            also_accepted: Vec::new(),
            hits: hits.to_vec(),
            assumes_idle: false,
            placement: Default::default(),
            evidence: (),
        };
        let found = failure(Lost, SequenceReused, "pay", &[true, true]);
        for (again, expected) in [
            (failure(Lost, SequenceReused, "pay", &[true, true]), true),
            (failure(Lost, Unexplained(Lost), "pay", &[true, true]), true),
            (failure(Duplicated, Unexplained(Duplicated), "pay", &[true, true]), false),
            (failure(Lost, CommitBeforeOutput, "pay", &[true, true]), false),
            (failure(Lost, SequenceReused, "ship", &[true, true]), false),
            (failure(Lost, SequenceReused, "pay", &[true, false]), false),
        ] {
            assert_eq!(reproduces(&found, &again), expected, "{:?} {:?}", again.cause, again.hits);
        }
    }
}
