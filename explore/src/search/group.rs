//! Failed plans, the groups that they form by their cause, and whether they can be believed.

use std::cmp::Reverse;
use std::collections::VecDeque;

use scenarios::output::ViolationKind;

use super::{CONFIRMING_RERUNS, RERUNS};
use crate::accept::Accepted;
use crate::plan::Plan;
use crate::trial::Failure;
use crate::verdict::Signature;

/// A control that gives no verdict is repeated, up to this many runs in all.
const MAX_CONTROLS: usize = 3;
/// A group reruns at most this many candidates, and the short form of a random one.
pub(super) const MAX_CANDIDATES: usize = 4;
/// A group keeps this many candidates beside its best.
const MAX_OTHERS: usize = 5;

pub(crate) struct Candidate<E> {
    /// The index of the plan that it was shrunk from. What first shows in a rerun has none, nor has a
    /// shared run's warning.
    pub(super) origin: Option<usize>,
    pub(crate) plan: Plan,
    pub(crate) failure: Failure<E>,
    /// Whether its plan is a part of one that failed earlier.
    pub(super) is_shrunk: bool,
    pub(crate) reruns: usize,
    /// The number of reruns that have yet to end.
    pub(super) running: usize,
    pub(crate) reproduced: usize,
    /// How often the group's earlier random plans have recurred. Several plans that each recur once
    /// are no more likely to be a slow machine than one that recurs twice.
    pub(super) support: usize,
}

impl<E> Candidate<E> {
    pub(super) fn new(origin: Option<usize>, mut plan: Plan, failure: Failure<E>) -> Self {
        let mut hits = failure.hits.iter();
        plan.faults.retain(|_| hits.next() != Some(&false));
        plan.flow.iter_mut().for_each(|flow| flow.spares_stalled = false);
        plan.placement.clone_from(&failure.placement);
        Self {
            origin,
            plan,
            failure,
            is_shrunk: false,
            reruns: 0,
            running: 0,
            reproduced: 0,
            support: 0,
        }
    }

    pub(crate) fn id(&self) -> String {
        self.failure.signature.id(Some(self.plan.category()))
    }

    /// Whether it has recurred in its first reruns, but too seldom to be believed or, if it is a random
    /// run, confirmed.
    pub(super) fn deserves_more_reruns(&self) -> bool {
        let is_decided =
            if self.plan.flow.is_some() { self.is_confirmed() } else { self.is_credible() };
        self.reruns == RERUNS && self.reproduced > 0 && !is_decided
    }

    /// The number of replays among which one fails with a probability of 95%.
    pub(crate) fn replays(&self) -> usize {
        let reruns =
            if self.reruns == 0 && self.plan.flow.is_some() { RERUNS } else { self.reruns };
        let passing = (reruns - self.reproduced) as f64 / (reruns + 1) as f64;
        (0.05_f64.ln() / passing.ln()).ceil().max(1.0) as usize
    }

    /// The reruns that count for it, if `reproduced` of its own have failed.
    fn recurrences(&self, reproduced: usize) -> usize {
        if reproduced > 0 { reproduced + self.support } else { 0 }
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.recurrences(self.reproduced) >= CONFIRMING_RERUNS
    }

    pub(super) fn is_credible(&self) -> bool {
        self.recurrences(self.reproduced) >= reruns_to_be_credible(&self.failure)
    }

    /// Greater is better, if it were to fail in `reproduced` reruns.
    pub(super) fn rank(&self, reproduced: usize) -> impl Ord + use<E> {
        let trust = (
            self.recurrences(reproduced) >= CONFIRMING_RERUNS,
            self.recurrences(reproduced) >= reruns_to_be_credible(&self.failure),
            reproduced > 0,
        );
        (trust, Reverse(self.plan.size()), self.failure.signature.cause.is_known(), reproduced)
    }
}

/// Wrong output is a fact even if it is rare, whereas silence may be a slow machine.
pub(super) fn reruns_to_be_credible<E>(failure: &Failure<E>) -> usize {
    match failure.signature.kind {
        ViolationKind::NoProgress => CONFIRMING_RERUNS,
        ViolationKind::Lost | ViolationKind::OpenTransaction | ViolationKind::CheckFailed => {
            usize::from(failure.assumes_idle)
        }
        // A test suite may be flaky by itself.
        ViolationKind::WorkloadFailed => 1,
        _ => 0,
    }
}

/// The state of a group's run without faults.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Control {
    NotStarted,
    /// With the number of earlier ones that gave no verdict.
    Running(usize),
    /// A warning needs none, because it has been compared with the first runs without faults.
    Cleared,
    NoVerdict,
    OutOfTime,
}

impl Control {
    pub(super) fn after(self, has_passed: bool) -> Self {
        match self {
            _ if has_passed => Self::Cleared,
            Self::Running(earlier) if earlier + 1 < MAX_CONTROLS => Self::Running(earlier + 1),
            _ => Self::NoVerdict,
        }
    }
}

/// The failures with one signature. Stalls also have one id.
pub(crate) struct Group<E> {
    pub(super) signature: Signature,
    /// All random stalls have one id, so those that are accepted or follow a fatal error are kept apart.
    stall_id: Option<(String, [bool; 2])>,
    /// Whether `--accept` names one of its failures.
    pub(crate) is_accepted: bool,
    /// The entries of `--accept` that name anything in its runs.
    pub(super) matched: Vec<String>,
    /// The indexes of the plans that failed.
    pub(super) plans: Vec<usize>,
    pub(super) waiting: VecDeque<Candidate<E>>,
    pub(super) rerunning: Option<Candidate<E>>,
    pub(crate) best: Option<Candidate<E>>,
    /// The simplest of the rest. They may fail for another reason than the best.
    pub(crate) others: Vec<Candidate<E>>,
    /// Number of candidates whose reruns have started.
    pub(super) attempts: usize,
    pub(super) control: Control,
    /// Whether one of its random plans is being shrunk, or has been.
    pub(super) has_shrunk: bool,
}

/// Adds a candidate to its group, and returns the group's index. A failure without a known cause most
/// likely has that of another with the same violation, but that guess must not get it accepted.
pub(super) fn join<E>(
    groups: &mut Vec<Group<E>>,
    candidate: Candidate<E>,
    accepted: &Accepted,
) -> usize {
    let Failure { signature, title, also_accepted, .. } = &candidate.failure;
    let families = candidate.plan.families().into_iter();
    let ids = Vec::from_iter(families.flat_map(|family| signature.ids(Some(family))));
    let entries = accepted.matching(&ids, title, signature.service.as_deref());
    let is_accepted_random = candidate.plan.flow.is_some() && !entries.is_empty();
    let kind = [is_accepted_random, candidate.plan.has_random_fatal_error()];
    let stall_id = signature.is_stall().then(|| (candidate.id(), kind));
    let find = |fits: &dyn Fn(&Group<E>) -> bool| {
        let is_same =
            |group: &Group<E>| group.signature.matches(signature) && group.stall_id == stall_id;
        groups.iter().position(|group| is_same(group) && fits(group))
    };
    let known = find(&|group| group.signature.cause == signature.cause);
    let index = known.or_else(|| find(&|group| !group.is_accepted && entries.is_empty()));
    let index = index.unwrap_or_else(|| {
        groups.push(Group {
            signature: signature.clone(),
            stall_id,
            is_accepted: false,
            matched: Vec::new(),
            plans: Vec::new(),
            waiting: VecDeque::new(),
            rerunning: None,
            best: None,
            others: Vec::new(),
            attempts: 0,
            has_shrunk: false,
            control: if signature.is_warning() { Control::Cleared } else { Control::NotStarted },
        });
        groups.len() - 1
    });
    let group = &mut groups[index];
    if signature.cause.is_known() {
        group.signature = signature.clone();
    }
    group.is_accepted |= !entries.is_empty();
    group.matched.extend(entries.iter().chain(also_accepted).cloned());
    group.plans.extend(candidate.origin);
    group.waiting.push_back(candidate);
    index
}

impl<E> Group<E> {
    /// Takes the next candidate that could be better than the best, and sets the others aside.
    pub(super) fn next_candidate(&mut self, is_out_of_time: bool) -> Option<Candidate<E>> {
        let has_finding = self.best.as_ref().is_some_and(Candidate::is_credible);
        let is_done = self.attempts >= MAX_CANDIDATES
            || ((is_out_of_time || self.is_accepted) && has_finding);
        loop {
            let mut next = self.waiting.pop_front()?;
            let earlier = self.best.as_ref().filter(|it| it.plan.flow.is_some());
            if let Some(earlier) = earlier.filter(|_| next.plan.flow.is_some() && !next.is_shrunk) {
                next.support = earlier.reproduced;
            }
            let is_better = |best: &Candidate<E>| next.rank(RERUNS) > best.rank(best.reproduced);
            // Shrinking one random plan gains more than rerunning another.
            let is_wanted = match next.plan.flow {
                Some(_) if next.is_shrunk => true,
                Some(_) if self.best.as_ref().is_some_and(Candidate::is_confirmed) => false,
                Some(_) if !has_finding => true,
                _ => !is_done,
            };
            if is_wanted && self.best.as_ref().is_none_or(is_better) {
                return Some(next);
            }
            self.set_aside(next);
        }
    }

    /// Keeps the candidate that has just joined, without rerunning it.
    pub(super) fn keep_newest(&mut self) {
        let newest = self.waiting.pop_back();
        if self.best.is_none() && self.rerunning.is_none() {
            self.best = newest;
        } else {
            newest.into_iter().for_each(|candidate| self.set_aside(candidate));
        }
    }

    /// Keeps a candidate that is not the best. One whose title or last error no other has is dropped last.
    pub(super) fn set_aside(&mut self, candidate: Candidate<E>) {
        let mut known = self.best.iter().chain(&self.others);
        if known.all(|other| other.plan.faults != candidate.plan.faults) {
            self.others.push(candidate);
        }
        self.others.sort_by_key(|other| other.plan.size());
        let is_repeated = |at: &usize| {
            let mut earlier = self.best.iter().chain(&self.others[..*at]);
            let own = &self.others[*at].failure;
            earlier.any(|Candidate { failure, .. }| {
                failure.title == own.title
                    && failure.signature.last_error == own.signature.last_error
            })
        };
        if self.others.len() > MAX_OTHERS {
            let dropped = (0..=MAX_OTHERS).rfind(is_repeated);
            self.others.remove(dropped.unwrap_or(MAX_OTHERS));
        }
    }

    /// Drops the random plans, except for that of a finding which has been reported.
    pub(super) fn forget_random_runs(&mut self, is_reported: bool) {
        let is_random = |candidate: &Candidate<E>| candidate.plan.flow.is_some();
        self.waiting.retain(|candidate| !is_random(candidate));
        self.best.take_if(|best| is_random(best) && !is_reported);
        let was_rerunning = self.rerunning.take_if(|candidate| is_random(candidate)).is_some();
        if was_rerunning && self.control != Control::Cleared {
            self.control = Control::NotStarted;
        }
    }

    /// Whether no run without faults has shown that the faults are to blame.
    pub(super) fn is_unverified(&self) -> bool {
        matches!(self.control, Control::NoVerdict | Control::OutOfTime)
    }

    /// Why `best`, the group's best candidate, is no finding.
    pub(super) fn doubt(&self, best: &Candidate<E>) -> Option<String> {
        let reason = match self.control {
            Control::NoVerdict => "but no later run without faults gave a verdict".to_owned(),
            Control::OutOfTime => {
                "but the time ran out before a later run without faults".to_owned()
            }
            _ if best.is_credible() || self.is_accepted => return None,
            _ if best.reruns == 0 => "and the search ended before a rerun".to_owned(),
            _ => format!("and so did {} of {} reruns", best.reproduced, best.reruns),
        };
        Some(format!("the run failed, {reason}"))
    }
}
