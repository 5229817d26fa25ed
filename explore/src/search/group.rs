//! Failed plans, the groups that they form by their cause, and whether they can be believed.

use std::cmp::Reverse;
use std::collections::VecDeque;

use scenarios::output::ViolationKind;

use super::CONFIRMING_RERUNS;
use crate::accept::Accepted;
use crate::plan::Plan;
use crate::trial::Failure;
use crate::verdict::Signature;

/// A control that gives no verdict is repeated, up to this many runs in all.
const MAX_CONTROLS: usize = 3;
/// A group keeps this many candidates beside its best.
const MAX_OTHERS: usize = 5;

pub(crate) struct Candidate<E> {
    /// The index of the plan that it was shrunk from. What first shows in a rerun has none, nor has a
    /// shared run's warning.
    pub(super) origin: Option<usize>,
    pub(crate) plan: Plan,
    pub(crate) failure: Failure<E>,
    /// While it is shrunk, the number of leading faults that it cannot do without.
    pub(super) needed: usize,
    pub(crate) reruns: usize,
    pub(crate) reproduced: usize,
}

impl<E> Candidate<E> {
    pub(super) fn new(origin: Option<usize>, mut plan: Plan, failure: Failure<E>) -> Self {
        let mut hits = failure.hits.iter();
        plan.faults.retain(|_| hits.next() != Some(&false));
        plan.placement.clone_from(&failure.placement);
        Self { origin, plan, failure, needed: 0, reruns: 0, reproduced: 0 }
    }

    pub(crate) fn id(&self) -> String {
        self.failure.signature.id(Some(self.plan.category()))
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.reproduced >= CONFIRMING_RERUNS
    }

    pub(super) fn is_credible(&self) -> bool {
        self.reproduced >= self.reruns_to_be_credible()
    }

    /// Wrong output is a fact even if it is rare, whereas silence may be a slow machine.
    fn reruns_to_be_credible(&self) -> usize {
        match self.failure.signature.kind {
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
    pub(super) fn rank(&self, reproduced: usize) -> impl Ord + use<E> {
        let trust = (reproduced >= CONFIRMING_RERUNS, reproduced >= self.reruns_to_be_credible());
        (trust, Reverse(self.plan.size()), self.failure.signature.cause.is_known(), reproduced)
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
    stall_id: Option<String>,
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
}

/// Adds a candidate to its group, and returns the group's index. A failure without a known cause most
/// likely has that of another with the same violation, but that guess must not get it accepted.
pub(super) fn join<E>(
    groups: &mut Vec<Group<E>>,
    candidate: Candidate<E>,
    accepted: &Accepted,
) -> usize {
    let Failure { signature, title, also_accepted, .. } = &candidate.failure;
    let ids = signature.ids(Some(candidate.plan.category()));
    let entries = accepted.matching(&ids, title, signature.service.as_deref());
    let stall_id = signature.is_stall().then(|| candidate.id());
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
    /// Keeps a candidate that is not the best. One whose title no other has is dropped last.
    pub(super) fn set_aside(&mut self, candidate: Candidate<E>) {
        let mut known = self.best.iter().chain(&self.others);
        if known.all(|other| other.plan.faults != candidate.plan.faults) {
            self.others.push(candidate);
        }
        self.others.sort_by_key(|other| other.plan.size());
        let is_repeated = |at: &usize| {
            let mut earlier = self.best.iter().chain(&self.others[..*at]);
            earlier.any(|other| other.failure.title == self.others[*at].failure.title)
        };
        if self.others.len() > MAX_OTHERS {
            let dropped = (0..=MAX_OTHERS).rfind(is_repeated);
            self.others.remove(dropped.unwrap_or(MAX_OTHERS));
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
