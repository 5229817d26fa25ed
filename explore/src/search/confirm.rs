//! Takes a failed run through its shrinking, its reruns and its control.

use super::group::{self, Control};
use super::shrink::Shrinker;
use super::{Candidate, Change, Purpose, RERUNS, Search, Task};
use crate::plan::Plan;
use crate::trial::Failure;
use crate::verdict::Signature;
use crate::{Category, End, Outcome};

/// Starts reruns of the current candidate of the group with this index.
pub(super) fn reruns<E>(candidate: &mut Candidate<E>, index: usize) -> [Task; RERUNS] {
    candidate.running = RERUNS;
    [(); RERUNS].map(|()| Task { plan: candidate.plan.clone(), purpose: Purpose::Rerun(index) })
}

impl<E> Search<E> {
    /// The failure that a task is about.
    pub(super) fn subject(&self, task: &Task) -> Option<Signature> {
        let signature = match task.purpose {
            Purpose::Shrink(key) => &self.shrinking.get(&key)?.signature,
            Purpose::Rerun(index) | Purpose::Control(index) => {
                &self.groups[index].rerunning.as_ref()?.failure.signature
            }
            Purpose::Share(_) | Purpose::Try(_) => return None,
        };
        Some(signature.clone())
    }

    pub(super) fn has_seen(&self, signature: &Signature) -> bool {
        let shrinking = self.shrinking.values().map(|shrinker| &shrinker.signature);
        let mut seen = self.groups.iter().map(|group| &group.signature).chain(shrinking);
        seen.any(|other| other.matches(signature))
    }

    /// The program's output depends on how its input arrives, so no random run says anything.
    pub(super) fn abandon_random_runs(&mut self) {
        self.random = None;
        self.urgent.retain(|task| task.plan.flow.is_none());
        self.deferred.clear();
        self.shrinking.retain(|_, shrinker| shrinker.plan.flow.is_none());
        for index in 0..self.groups.len() {
            self.groups[index].forget_random_runs(self.findings.contains(&index));
            self.rerun_next(index);
        }
        let random = self.results.iter_mut().filter(|result| result.category == Category::Random);
        random
            .filter(|it| it.outcome == Outcome::Failed)
            .for_each(|it| it.outcome = Outcome::NotHit);
    }

    /// Whether a failure with this signature can be a finding.
    pub(super) fn counts(&self, signature: &Signature) -> bool {
        self.limits.is_strict || !signature.is_warning()
    }

    /// Many plans can have one warning, so only the first is shrunk.
    pub(super) fn add_warning(&mut self, task: &Task, warning: Failure<E>) {
        let origin = if let Purpose::Try(index) = task.purpose { Some(index) } else { None };
        let candidate = Candidate::new(origin, task.plan.clone(), warning);
        if !self.has_seen(&candidate.failure.signature) {
            self.shrink(candidate);
        } else if !task.confirms() {
            self.add_to_group(candidate);
        }
    }

    pub(super) fn shrink(&mut self, candidate: Candidate<E>) {
        if candidate.plan.flow.is_some() {
            return self.add_to_group(candidate);
        }
        let mut shrinker = Shrinker::new(&candidate);
        shrinker.result = Some(candidate);
        self.start_round(shrinker);
    }

    /// Ignores the rest of a round, and starts the next one.
    pub(super) fn end_round(&mut self, key: usize) {
        for queue in [&mut self.urgent, &mut self.deferred] {
            queue.retain(|task| !matches!(task.purpose, Purpose::Shrink(own) if own == key));
        }
        self.shrinking.remove(&key).into_iter().for_each(|shrinker| self.start_round(shrinker));
    }

    /// Tries shorter plans, or groups the candidate if there are none.
    fn start_round(&mut self, mut shrinker: Shrinker<E>) {
        let may_shrink = self.may_shrink || shrinker.plan.flow.is_none();
        let plans = if may_shrink { shrinker.next_round() } else { Vec::new() };
        if plans.is_empty() {
            return shrinker.result.into_iter().for_each(|candidate| self.add_to_group(candidate));
        }
        self.rounds += 1;
        let purpose = Purpose::Shrink(self.rounds);
        let queue =
            if shrinker.plan.flow.is_some() { &mut self.deferred } else { &mut self.urgent };
        queue.extend(plans.into_iter().map(|plan| Task { plan, purpose: purpose.clone() }));
        self.shrinking.insert(self.rounds, shrinker);
    }

    fn add_to_group(&mut self, candidate: Candidate<E>) {
        // Old clients have many warnings, whose long reruns would leave no time to find anything.
        let is_rerun = candidate.plan.flow.is_none() || self.counts(&candidate.failure.signature);
        let index = group::join(&mut self.groups, candidate, &self.accepted);
        if is_rerun { self.rerun_next(index) } else { self.groups[index].keep_newest() }
    }

    /// Starts the reruns of a group's next candidate that could be better than its best.
    fn rerun_next(&mut self, index: usize) {
        let group = &mut self.groups[index];
        if group.rerunning.is_some() {
            return;
        }
        let is_out_of_time = matches!(self.end, Some(End::Time(_) | End::Covered(_)));
        let Some(mut candidate) = group.next_candidate(is_out_of_time) else { return };
        self.urgent.extend(reruns(&mut candidate, index));
        if group.control == Control::NotStarted {
            let plan = Plan { faults: Vec::new(), ..candidate.plan.clone() };
            self.urgent.push_back(Task { plan, purpose: Purpose::Control(index) });
            group.control = Control::Running(0);
        }
        group.attempts += 1;
        group.rerunning = Some(candidate);
    }

    /// Keeps the better of a group's candidates, once the current one has all its results.
    pub(super) fn end_reruns(&mut self, index: usize) -> Option<Change<E>> {
        let counts = self.counts(&self.groups[index].signature);
        let group = &mut self.groups[index];
        let awaits_control = matches!(group.control, Control::Running(_));
        let candidate = group.rerunning.take_if(|it| it.running == 0 && !awaits_control)?;
        let essence = |it: &Candidate<E>| {
            (it.failure.signature.cause, it.is_shrunk && it.plan.flow.is_some())
        };
        let old = group.best.as_ref().map(essence);
        let rank = |it: &Candidate<E>| it.rank(it.reproduced);
        let (best, other) = match group.best.take() {
            Some(best) if rank(&best) >= rank(&candidate) => (best, Some(candidate)),
            other => (candidate, other),
        };
        let is_confirmed = counts && best.is_confirmed() && group.doubt(&best).is_none();
        let has_changed = old != Some(essence(&best));
        let shrinks = best.plan.flow.is_some()
            && best.reproduced > 0
            && best.is_credible()
            && !group.is_accepted;
        let shrinker = (shrinks && !group.has_shrunk).then(|| Shrinker::new(&best));
        group.has_shrunk |= shrinks;
        if let ([fault], Some(origin), true) = (&best.plan.faults[..], best.origin, is_confirmed)
            && best.plan.flow.is_none()
            && let Some(single) = self.singles.claim(fault)
        {
            let time = self.results[origin].time;
            (self.results[single].outcome, self.results[single].time) = (Outcome::Failed, time);
            group.plans.push(single);
        }
        group.others.retain(|other| other.plan.faults != best.plan.faults);
        group.best = Some(best);
        other.into_iter().for_each(|other| group.set_aside(other));
        self.rerun_next(index);
        shrinker.into_iter().for_each(|shrinker| self.start_round(shrinker));
        match self.findings.iter().position(|group| *group == index) {
            Some(position) => has_changed.then_some(Change::Finding(position + 1)),
            None if is_confirmed
                && (!self.has_enough_findings() || self.groups[index].is_accepted) =>
            {
                self.findings.push(index);
                Some(Change::Finding(self.findings.len()))
            }
            None => None,
        }
    }
}
