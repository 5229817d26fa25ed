//! Failed plans, the groups that they form by their cause, and whether they can be believed.

use std::cmp::Reverse;
use std::collections::VecDeque;

use scenarios::output::ViolationKind;

use super::{CONFIRMING_RERUNS, Failure, MAX_CONTROLS};
use crate::accept::{Accepted, Circumstances, finding_id};
use crate::explain::Cause;
use crate::plan::Plan;

pub(crate) struct Candidate<E> {
    /// The index of the plan that it was shrunk from.
    pub(super) origin: usize,
    pub(crate) plan: Plan,
    pub(crate) failure: Failure<E>,
    /// While it is shrunk, the number of leading faults that it cannot do without.
    pub(super) needed: usize,
    pub(crate) reruns: usize,
    pub(crate) reproduced: usize,
}

impl<E> Candidate<E> {
    pub(super) fn new(origin: usize, mut plan: Plan, failure: Failure<E>) -> Self {
        let mut hits = failure.hits.iter();
        plan.faults.retain(|_| hits.next() != Some(&false));
        plan.placement.clone_from(&failure.placement);
        Self { origin, plan, failure, needed: 0, reruns: 0, reproduced: 0 }
    }

    fn circumstances(&self) -> Option<Circumstances> {
        let Failure { cause, last_error, .. } = &self.failure;
        Circumstances::of(*cause, Some(self.plan.category()), last_error.clone())
    }

    pub(crate) fn id(&self) -> String {
        let Failure { cause, service, .. } = &self.failure;
        finding_id(*cause, service.as_deref(), self.circumstances().as_ref())
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.reproduced >= CONFIRMING_RERUNS
    }

    pub(super) fn is_credible(&self) -> bool {
        self.reproduced >= self.reruns_to_be_credible()
    }

    /// Wrong output is a fact even if it is rare, whereas silence may be a slow machine.
    fn reruns_to_be_credible(&self) -> usize {
        match self.failure.kind {
            ViolationKind::NoProgress => CONFIRMING_RERUNS,
            ViolationKind::Lost | ViolationKind::OpenTransaction | ViolationKind::CheckFailed => {
                usize::from(self.failure.assumes_idle)
            }
            // A test suite may be flaky by itself.
            ViolationKind::WorkloadFailed => 1,
            _ => 0,
        }
    }

    /// Greater is better, if it were to fail in `reproduced` reruns.
    pub(super) fn merit(&self, reproduced: usize) -> impl Ord + use<E> {
        let trust = (reproduced >= CONFIRMING_RERUNS, reproduced >= self.reruns_to_be_credible());
        (trust, self.failure.cause.is_known(), reproduced, Reverse(self.plan.faults.len()))
    }
}

/// The failures with one cause in one service.
pub(super) struct Group<E> {
    pub(super) kind: ViolationKind,
    cause: Cause,
    service: Option<String>,
    circumstances: Option<Circumstances>,
    /// Whether `--accept` names one of its failures.
    pub(super) is_accepted: bool,
    /// The entries of `--accept` that name anything in its runs.
    pub(super) matched: Vec<String>,
    /// The indexes of the plans that failed.
    pub(super) plans: Vec<usize>,
    pub(super) waiting: VecDeque<Candidate<E>>,
    pub(super) rerunning: Option<Candidate<E>>,
    pub(super) best: Option<Candidate<E>>,
    /// Number of candidates whose reruns have started.
    pub(super) attempts: usize,
    pub(super) awaits_control: bool,
    /// Number of controls that gave no verdict.
    pub(super) inconclusive_controls: usize,
}

/// Adds a candidate to its group, and returns the group's index. A failure without a known cause most
/// likely has that of another with the same violation, but that guess must not get it accepted.
pub(super) fn join<E>(
    groups: &mut Vec<Group<E>>,
    candidate: Candidate<E>,
    accepted: &Accepted,
) -> usize {
    let Failure { kind, cause, .. } = candidate.failure;
    let (service, circumstances) = (candidate.failure.service.clone(), candidate.circumstances());
    let find = |fits: &dyn Fn(&Group<E>) -> bool| {
        groups.iter().position(|group| {
            group.service == service && group.circumstances == circumstances && fits(group)
        })
    };
    let is_similar = |group: &Group<E>| {
        accepted.is_empty() && group.kind == kind && !(group.cause.is_known() && cause.is_known())
    };
    let index =
        find(&|group| group.cause == cause).or_else(|| find(&is_similar)).unwrap_or_else(|| {
            groups.push(Group {
                kind,
                cause,
                service,
                circumstances,
                is_accepted: false,
                matched: Vec::new(),
                plans: Vec::new(),
                waiting: VecDeque::new(),
                rerunning: None,
                best: None,
                attempts: 0,
                awaits_control: false,
                inconclusive_controls: 0,
            });
            groups.len() - 1
        });
    let group = &mut groups[index];
    if cause.is_known() {
        group.cause = cause;
    }
    let Failure { title, service, also_accepted, .. } = &candidate.failure;
    let entries = accepted.matching(&candidate.id(), title, service.as_deref());
    group.is_accepted |= !entries.is_empty();
    group.matched.extend(entries.iter().chain(also_accepted).cloned());
    group.plans.push(candidate.origin);
    group.waiting.push_back(candidate);
    index
}

impl<E> Group<E> {
    /// Why `best`, the group's best candidate, is no finding.
    pub(super) fn doubt(&self, best: &Candidate<E>) -> Option<String> {
        if self.inconclusive_controls == MAX_CONTROLS {
            Some("the run failed, but no later run without faults gave a verdict".to_owned())
        } else if best.is_credible() || self.is_accepted {
            None
        } else if best.reruns == 0 {
            Some("the run failed, and the search ended before a rerun".to_owned())
        } else {
            Some(format!(
                "the run failed, and so did {} of {} reruns",
                best.reproduced, best.reruns
            ))
        }
    }
}
