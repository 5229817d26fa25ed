//! What one run says about its plan. Everything here is pure.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::ApiKey;
use scenarios::file::{ProgramRun, Report};
use scenarios::internal::{Fate, final_snapshot, has_skipped_step};
use scenarios::output::{Comparison, End};
use testkit::model::internal::program_calls;

use crate::accept::Accepted;
use crate::explain::{Explanation, Recording};
use crate::plan::{Fault, Pattern, Placement, Plan, Topology, recovery_faults};
use crate::verdict::{Problem, Signature, Verdict};

/// When each of a plan's faults was hit, if it was. It is 0 for one that waits for no request.
pub(crate) type Hits = Vec<Option<Duration>>;

/// What a finding shows of a failed run.
#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    pub(crate) explanation: Explanation,
    pub(crate) run: ProgramRun,
}

/// What the output of one run shows. `E` is the evidence.
pub(crate) enum Trial<E> {
    Passed,
    /// With whether each of the plan's faults was tested. It is empty if none was.
    NotHit(Vec<bool>),
    Inconclusive(String),
    /// A signal would not have reached the program, so no crash or freeze can be tested.
    Detached(String),
    Failed(Failure<E>),
}

/// Wrong output, or a warning.
pub(crate) struct Failure<E> {
    pub(crate) signature: Signature,
    pub(crate) title: String,
    /// See [`Problem::also_accepted`].
    pub(crate) also_accepted: Vec<String>,
    pub(crate) placement: Placement,
    /// Whether each of the plan's faults was hit.
    pub(crate) hits: Vec<bool>,
    /// Whether the verdict rests on an idle service having finished.
    pub(crate) assumes_idle: bool,
    pub(crate) evidence: E,
}

/// The result of one run of a plan.
pub(crate) struct Tried<E = Evidence> {
    pub(crate) trial: Trial<E>,
    pub(crate) warnings: Vec<Failure<E>>,
    /// Whether the program exited with an error or left records out, which a fault may have excused.
    pub(crate) has_given_up: bool,
    /// What it has not checked, unless it failed.
    pub(crate) omissions: Vec<String>,
    /// The faults for the requests that no run without faults has, if it passed.
    pub(crate) recoveries: Vec<Fault>,
    /// The patterns of its faults that were hit.
    pub(crate) patterns: BTreeSet<Pattern>,
    /// The APIs of the requests that a fault has hit.
    pub(crate) apis: BTreeSet<ApiKey>,
}

impl<E> From<Trial<E>> for Tried<E> {
    fn from(trial: Trial<E>) -> Self {
        Self {
            trial,
            warnings: Vec::new(),
            has_given_up: false,
            omissions: Vec::new(),
            recoveries: Vec::new(),
            patterns: BTreeSet::new(),
            apis: BTreeSet::new(),
        }
    }
}

impl<E> Tried<E> {
    /// Removes and returns the failure or the warning that is the same as `wanted`.
    pub(crate) fn take(&mut self, wanted: &Signature) -> Option<Failure<E>> {
        match std::mem::replace(&mut self.trial, Trial::Passed) {
            Trial::Failed(failure) if failure.signature.matches(wanted) => return Some(failure),
            other => self.trial = other,
        }
        self.warnings.extract_if(.., |warning| warning.signature.matches(wanted)).next()
    }
}

impl Tried {
    pub(crate) fn of(
        (report, hits): (&Report, &Hits),
        plan: &Plan,
        accepted: &Accepted,
        topologies: &[Topology<'_>],
    ) -> Self {
        let reason = without_position(&report.reason).to_owned();
        if report.program.iter().flat_map(|run| &run.instances).any(|it| it.is_detached) {
            return Trial::Detached(reason).into();
        }
        let recorded = report.program.as_ref().and_then(|run| Some((run, Recording::of(run)?)));
        let Some((run, recording)) = recorded else { return Trial::Inconclusive(reason).into() };
        let since = hits.iter().flatten().min().copied().unwrap_or(Duration::MAX);
        let verdict = Verdict::of(&recording, accepted, since);
        let has_given_up = recording.comparison.missing > 0
            || recording.lifetimes.iter().any(|lifetime| matches!(lifetime.fate, Fate::Error(_)));
        let failure = |Problem { signature, explanation, also_accepted }| Failure {
            signature: Signature { is_random: plan.flow.is_some(), ..signature },
            title: explanation.title.clone(),
            also_accepted,
            hits: hits.iter().map(Option::is_some).collect(),
            assumes_idle: run.instances.iter().any(|instance| instance.was_stopped),
            placement: Placement::of(run, topologies),
            evidence: Evidence { explanation, run: run.clone() },
        };
        let tested = plan.faults.iter().zip(hits).filter(|(fault, _)| fault.pattern.is_some());
        let tested = tested.filter(|(fault, hit)| {
            let is_tested = |at| fault.untested(&run.journal, at, final_snapshot(run)).is_none();
            hit.is_some_and(is_tested) && !has_skipped_step(report, fault.name())
        });
        let patterns = BTreeSet::from_iter(tested.filter_map(|(fault, _)| fault.pattern));
        let tried = match verdict.failure {
            Some(problem) => Trial::Failed(failure(problem)).into(),
            // Most faults of a random run wait for requests that need not come.
            None if plan.flow.is_some() && !hits.is_empty() => {
                let trial =
                    if patterns.is_empty() { Trial::NotHit(Vec::new()) } else { Trial::Passed };
                Self { omissions: recording.comparison.not_checked, ..trial.into() }
            }
            None => Self::without_violation(plan, hits, run, recording.comparison, topologies),
        };
        let mut warnings = Vec::<Failure<Evidence>>::new();
        for warning in verdict.warnings.into_iter().map(failure) {
            let is_new = warnings.iter().all(|other| !other.signature.matches(&warning.signature));
            warnings.extend(is_new.then_some(warning));
        }
        let faulted = program_calls(&run.journal).filter(|call| !call.faults.is_empty());
        Self {
            warnings,
            has_given_up,
            patterns,
            apis: faulted.map(|call| call.api).collect(),
            ..tried
        }
    }

    /// The result of a run whose output is correct.
    fn without_violation(
        plan: &Plan,
        hits: &Hits,
        run: &ProgramRun,
        Comparison { end, not_checked: mut omissions, .. }: Comparison,
        topologies: &[Topology<'_>],
    ) -> Self {
        if hits.is_empty() && end == End::Failed {
            return Trial::Inconclusive("the program exited with an error".to_owned()).into();
        }
        let (mut causes, mut tested) = (Vec::new(), Vec::new());
        for (fault, hit) in plan.faults.iter().zip(hits) {
            let missed = hit.and_then(|at| fault.untested(&run.journal, at, final_snapshot(run)));
            omissions.extend(missed.map(String::from));
            tested.push(hit.is_some() && missed.is_none());
            causes.extend(hit.map(|at| (fault, at)));
        }
        let recoveries = recovery_faults(&run.journal, &causes, topologies);
        let trial = if tested.contains(&false) { Trial::NotHit(tested) } else { Trial::Passed };
        Self { omissions, recoveries, ..trial.into() }
    }

    /// Revises a result that may say nothing about the plan, for the reason in `phrase`. `shifted` is
    /// the run with shifted offsets, if there was one: output that stays the same does not hold them.
    pub(crate) fn doubted(self, phrase: &str, shifted: Option<Trial<Evidence>>) -> Self {
        match shifted {
            Some(Trial::Passed) => self,
            None | Some(Trial::NotHit(_) | Trial::Failed(_)) => Self {
                trial: Trial::NotHit(Vec::new()),
                omissions: vec![phrase.into()],
                recoveries: Vec::new(),
                ..self
            },
            Some(_) => {
                let reason = "the output differs, and the run with shifted offsets gave no verdict";
                Trial::Inconclusive(reason.to_owned()).into()
            }
        }
    }
}

/// Removes the line number in a plan's file, which the user never sees.
pub(crate) fn without_position(mut reason: &str) -> &str {
    while let Some((_, rest)) = reason.strip_prefix("plan.yaml:").and_then(|it| it.split_once(": "))
    {
        reason = rest;
    }
    reason
}
