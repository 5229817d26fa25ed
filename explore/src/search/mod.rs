//! Decides which run comes next, and turns failed runs into findings.
//!
//! A failed plan is a *candidate*. It is shrunk, one fault at a time, and joins the group of its
//! cause. A group reruns its candidates until one reproduces every time, and keeps the best. That
//! work comes before any new plan, so a finding is reported early. Beside a group's first reruns, a
//! *control* runs without faults: if that fails too, the output depends on the time or on earlier runs.
//! A group whose controls give no verdict has no finding. Nor has a silence that does not recur; both
//! are kept as *unconfirmed*.
//!
//! A warning is shrunk, grouped and rerun in the same way. It is a finding only in a strict search.
//!
//! `E` is the evidence of a failed run, which this module only keeps.

mod group;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use scenarios::output::ViolationKind;

use self::group::Control;
pub(crate) use self::group::{Candidate, Group};
use self::queue::Queue;
use crate::accept::Accepted;
use crate::plan::{Combinations, Fault, Plan};
use crate::trial::{Failure, Trial, Tried};
use crate::verdict::Signature;
use crate::{Category, End, Outcome, PlanResult, Shard, Untried};

const RERUNS: usize = 3;
/// A candidate's reruns, and its control.
pub(crate) const CONFIRMING_RUNS: usize = RERUNS + 1;
/// A candidate that fails in this many reruns is confirmed.
const CONFIRMING_RERUNS: usize = 2;
/// A group reruns at most this many candidates.
const MAX_CANDIDATES: usize = 4;
/// Number of combinations in a search without limits of the user's.
const DEFAULT_COMBINATIONS: usize = 24;

/// A run to perform.
pub(crate) struct Task {
    pub(crate) plan: Plan,
    purpose: Purpose,
}

impl Task {
    /// Whether it is about a failure that has been seen.
    pub(crate) fn confirms(&self) -> bool {
        !matches!(self.purpose, Purpose::Share(_) | Purpose::Try(_))
    }
}

#[derive(Clone)]
enum Purpose {
    /// The single faults with these indexes, one for every other wave of the input.
    Share(Vec<usize>),
    /// The plan with this index.
    Try(usize),
    /// The candidate with this key in `shrinking`, without one of its faults.
    Shrink(usize),
    /// The current candidate of the group with this index.
    Rerun(usize),
    /// The control of that group.
    Control(usize),
}

/// When to stop.
#[derive(Clone, Copy, Default)]
pub(crate) struct Limits {
    pub(crate) runs: Option<usize>,
    pub(crate) findings: Option<usize>,
    /// Whether combinations go on until a limit is reached.
    pub(crate) is_open_ended: bool,
    /// The number of further single faults that can share a run with one.
    pub(crate) further_faults: usize,
    /// Whether warnings are findings.
    pub(crate) is_strict: bool,
    pub(crate) shard: Option<Shard>,
}

impl Limits {
    /// The number of combinations if the user sets no limit.
    fn default_combinations(&self) -> usize {
        DEFAULT_COMBINATIONS.div_ceil(self.shard.map_or(1, |shard| shard.count as usize))
    }
}

/// What a call has changed.
pub(crate) enum Change<E> {
    /// The plans with these indexes have their result.
    Plans(Vec<usize>),
    /// The finding with this number is new, or has a better explanation.
    Finding(usize),
    /// A run without any fault has failed, so no other failure means anything.
    Disagreement(E),
}

pub(crate) struct Search<E> {
    singles: Queue,
    combinations: Combinations,
    limits: Limits,
    pub(crate) accepted: Accepted,
    /// One for each plan, starting with the single faults.
    pub(crate) results: Vec<PlanResult>,
    /// Number of plans that were started, and of the combinations among them.
    started: usize,
    combined: usize,
    /// Number of completed runs other than controls.
    pub(crate) runs: usize,
    /// Number of plans that passed in the run of another.
    pub(crate) shared: usize,
    /// The ids of the faults that fail alone, and so would only hide the others in a combination.
    failing: BTreeSet<usize>,
    urgent: VecDeque<Task>,
    /// The first run that made no progress although no fault had been hit.
    early_stall: Option<Candidate<E>>,
    shrinking: BTreeMap<usize, Candidate<E>>,
    groups: Vec<Group<E>>,
    /// The group of each finding.
    findings: Vec<usize>,
    end: Option<End>,
}

fn not_run(plan: &Plan) -> PlanResult {
    PlanResult {
        description: plan.to_string(),
        category: plan.category(),
        outcome: Outcome::NotRun,
        finding: None,
        reason: String::new(),
        time: Duration::ZERO,
    }
}

impl<E> Search<E> {
    pub(crate) fn new(singles: Vec<Fault>, seed: u64, limits: Limits) -> Self {
        // Each shard draws its own combinations, from the faults of all.
        let seed = seed ^ limits.shard.map_or(0, |shard| shard.index.reverse_bits());
        let mut search = Self {
            accepted: Accepted::default(),
            combinations: Combinations::new(&singles, seed),
            results: Vec::new(),
            singles: Queue::default(),
            limits,
            started: 0,
            combined: 0,
            runs: 0,
            shared: 0,
            failing: BTreeSet::new(),
            urgent: VecDeque::new(),
            early_stall: None,
            shrinking: BTreeMap::new(),
            groups: Vec::new(),
            findings: Vec::new(),
            end: None,
        };
        let is_own = |fault: &Fault| limits.shard.is_none_or(|shard| shard.contains(fault.hash));
        singles.into_iter().filter(is_own).for_each(|fault| search.add(fault));
        search
    }

    /// Adds a single fault. One during a recovery gets another cause only if it was not hit.
    pub(crate) fn add(&mut self, fault: Fault) {
        let is_known = || {
            let mut alike =
                self.singles.faults.iter().filter(|(_, other)| other.kind == fault.kind);
            alike.any(|(at, other)| *other == fault || self.results[*at].outcome != Outcome::NotHit)
        };
        if fault.category != Category::Recovery || !is_known() {
            self.results.push(not_run(&Plan::of([fault.clone()])));
            self.singles.add(self.results.len() - 1, fault);
            self.end.take_if(|end| *end == End::Complete);
        }
    }

    /// Number of plans that will be run if time allows. `None` if only time limits them.
    pub(crate) fn planned(&self) -> Option<usize> {
        let singles = self.results.iter().filter(|result| result.category != Category::Combination);
        let default = singles.count() + self.limits.default_combinations();
        self.limits.runs.or((!self.limits.is_open_ended).then_some(default))
    }

    /// Starts no further plan. Shrinking and reruns go on.
    pub(crate) fn stop(&mut self, end: End) {
        // The time limit also cancels the last plans that `--runs` has started.
        self.end.take_if(|earlier| matches!((earlier, end), (End::Runs(_), End::Time(_))));
        self.end.get_or_insert(end);
    }

    /// Whether the runs in progress are of no more use.
    pub(crate) fn has_enough_findings(&self) -> bool {
        self.limits.findings.is_some_and(|limit| self.unaccepted_count() >= limit)
    }

    pub(crate) fn unaccepted_count(&self) -> usize {
        (1..=self.findings.len()).filter(|number| !self.is_accepted(*number)).count()
    }

    /// Whether `--accept` names the finding with this number.
    pub(crate) fn is_accepted(&self, number: usize) -> bool {
        self.groups[self.findings[number - 1]].is_accepted
    }

    /// The entries of `--accept` that name no failure.
    pub(crate) fn unmatched(&self) -> Vec<String> {
        let matched = self.groups.iter().flat_map(|group| group.matched.clone());
        self.accepted.unmatched(&Vec::from_iter(matched))
    }

    pub(crate) fn finding_count(&self) -> usize {
        self.findings.len()
    }

    /// Whether a failure is no finding only because its controls gave no verdict.
    pub(crate) fn has_unverified_failure(&self) -> bool {
        self.groups.iter().any(Group::is_unverified)
    }

    /// Number of failures that are being shrunk or rerun.
    pub(crate) fn candidate_count(&self) -> usize {
        self.shrinking.len() + self.groups.iter().filter(|it| it.rerunning.is_some()).count()
    }

    /// Returns `None` if nothing can start before another run has finished.
    pub(crate) fn next_task(&mut self) -> Option<Task> {
        if let Some(task) = self.urgent.pop_front() {
            return Some(task);
        }
        if self.limits.runs == Some(self.started) {
            self.stop(End::Runs(self.started));
        }
        let only_needed = matches!(self.end, Some(End::Covered(_)));
        if self.end.is_some() && !only_needed {
            return None;
        }
        let indexes = self.singles.take(1 + self.limits.further_faults, only_needed);
        let faults = indexes
            .iter()
            .zip((0..).step_by(2))
            .map(|(index, wave)| self.singles.faults[index].in_wave(wave));
        let (plan, purpose) = match indexes[..] {
            [] if only_needed => return None,
            [] => (self.next_combination()?, Purpose::Try(self.results.len() - 1)),
            [index] => (Plan::of(faults), Purpose::Try(index)),
            _ => (Plan::of(faults), Purpose::Share(indexes)),
        };
        self.started += 1;
        Some(Task { plan, purpose })
    }

    /// Each single fault, and whether it has a result.
    pub(crate) fn singles(&self) -> impl Iterator<Item = (&Fault, bool)> + Clone {
        let faults = self.singles.faults.iter();
        faults.map(|(index, fault)| (fault, self.results[*index].outcome != Outcome::NotRun))
    }

    fn next_combination(&mut self) -> Option<Plan> {
        let is_wanted = self.limits.runs.is_some()
            || self.limits.is_open_ended
            || self.combined < self.limits.default_combinations();
        let plan = is_wanted.then(|| self.combinations.next(&self.failing)).flatten();
        if plan.is_none() && self.singles.is_done() {
            self.stop(End::Complete);
        }
        self.results.push(not_run(plan.as_ref()?));
        self.combined += 1;
        plan
    }

    /// The kinds of fault that have no verdict.
    pub(crate) fn untried(&self) -> Vec<Untried> {
        self.singles.untried(&self.results)
    }

    pub(crate) fn record(
        &mut self,
        task: Task,
        tried: impl Into<Tried<E>>,
        time: Duration,
    ) -> Option<Change<E>> {
        let mut tried = tried.into();
        self.runs += usize::from(!task.plan.faults.is_empty());
        let wanted = self.subject(&task);
        tried.trial = match tried.trial {
            Trial::Failed(failure) if !failure.hits.contains(&true) => {
                let is_control = matches!(task.purpose, Purpose::Control(_))
                    && wanted.as_ref().is_some_and(|wanted| wanted.kind == failure.signature.kind);
                if failure.signature.kind != ViolationKind::NoProgress || is_control {
                    return Some(Change::Disagreement(failure.evidence));
                }
                self.early_stall.get_or_insert(Candidate::new(None, task.plan.clone(), failure));
                Trial::Inconclusive("the program made no progress before any fault".to_owned())
            }
            trial => trial,
        };
        let recurrence = wanted.as_ref().and_then(|wanted| tried.take(wanted));
        if matches!(tried.trial, Trial::Detached(_)) {
            self.end = Some(End::Detached);
        }
        let fails_strictly = self.limits.is_strict && !tried.warnings.is_empty();
        tried.warnings.into_iter().for_each(|warning| self.add_warning(&task, warning));
        let trial = match (tried.trial, &wanted) {
            // Another failure than the wanted one is followed up by itself.
            (Trial::Failed(failure), Some(wanted)) => {
                if !(wanted.is_warning() && self.has_seen(&failure.signature)) {
                    self.shrink(Candidate::new(None, task.plan.clone(), failure));
                }
                Trial::NotHit(Vec::new())
            }
            (trial, _) => trial,
        };
        match task.purpose {
            Purpose::Share(indexes) => {
                let mut passed = Vec::new();
                for (wave, &index) in indexes.iter().enumerate() {
                    // Another fault may have excused what this one would get a warning for.
                    let is_masked = tried.has_given_up && self.results[index].category.is_brief();
                    let has_passed = match &trial {
                        _ if fails_strictly || is_masked => false,
                        Trial::NotHit(tested) => tested.get(wave) == Some(&true),
                        trial => matches!(trial, Trial::Passed),
                    };
                    self.singles.record(index, has_passed.then_some(Outcome::Passed));
                    if has_passed {
                        (self.results[index].outcome, self.results[index].time) =
                            (Outcome::Passed, time);
                        passed.push(index);
                    }
                }
                self.shared += passed.len().saturating_sub(1);
                // The failure may need several of the faults, or a later wave.
                let Trial::Failed(failure) = trial else { return Some(Change::Plans(passed)) };
                let index = self.results.len();
                self.results.push(PlanResult {
                    outcome: Outcome::Failed,
                    time,
                    ..not_run(&task.plan)
                });
                self.shrink(Candidate::new(Some(index), task.plan, failure));
                Some(Change::Plans(vec![index]))
            }
            Purpose::Try(index) => {
                let (outcome, reason) = match trial {
                    Trial::Passed if fails_strictly => (Outcome::Failed, String::new()),
                    Trial::Passed => (Outcome::Passed, String::new()),
                    Trial::NotHit(_) => (Outcome::NotHit, String::new()),
                    Trial::Inconclusive(reason) | Trial::Detached(reason) => {
                        (Outcome::Inconclusive, reason)
                    }
                    Trial::Failed(failure) => {
                        self.shrink(Candidate::new(Some(index), task.plan, failure));
                        (Outcome::Failed, String::new())
                    }
                };
                let result = &mut self.results[index];
                // A retry that tests nothing does not clear the doubt of an earlier run.
                if (result.outcome, outcome) != (Outcome::Inconclusive, Outcome::NotHit) {
                    (result.outcome, result.reason, result.time) = (outcome, reason, time);
                }
                if self.singles.faults.contains_key(&index) {
                    self.singles.record(index, Some(outcome));
                }
                Some(Change::Plans(vec![index]))
            }
            Purpose::Shrink(key) => {
                let mut candidate = self.shrinking.remove(&key)?;
                match recurrence {
                    Some(failure) => {
                        candidate = Candidate::new(candidate.origin, task.plan, failure)
                    }
                    None => candidate.needed += 1,
                }
                self.shrink(candidate);
                None
            }
            Purpose::Rerun(index) => {
                let candidate = self.groups[index].rerunning.as_mut()?;
                candidate.reruns += 1;
                candidate.reproduced += usize::from(recurrence.is_some());
                self.end_reruns(index)
            }
            Purpose::Control(index) => {
                let control = &mut self.groups[index].control;
                *control = control.after(matches!(trial, Trial::Passed));
                self.urgent.extend(matches!(control, Control::Running(_)).then_some(task));
                self.end_reruns(index)
            }
        }
    }

    /// The failure that a task is about.
    fn subject(&self, task: &Task) -> Option<Signature> {
        let candidate = match task.purpose {
            Purpose::Shrink(key) => self.shrinking.get(&key),
            Purpose::Rerun(index) | Purpose::Control(index) => {
                self.groups[index].rerunning.as_ref()
            }
            Purpose::Share(_) | Purpose::Try(_) => None,
        };
        candidate.map(|candidate| candidate.failure.signature.clone())
    }

    fn has_seen(&self, signature: &Signature) -> bool {
        let shrinking = self.shrinking.values().map(|candidate| &candidate.failure.signature);
        let mut seen = self.groups.iter().map(|group| &group.signature).chain(shrinking);
        seen.any(|other| other.matches(signature))
    }

    /// Whether a failure with this signature can be a finding.
    fn counts(&self, signature: &Signature) -> bool {
        self.limits.is_strict || !signature.is_warning()
    }

    /// Many plans can have one warning, so only the first is shrunk.
    fn add_warning(&mut self, task: &Task, warning: Failure<E>) {
        let origin = if let Purpose::Try(index) = task.purpose { Some(index) } else { None };
        let candidate = Candidate::new(origin, task.plan.clone(), warning);
        if !self.has_seen(&candidate.failure.signature) {
            self.shrink(candidate);
        } else if !task.confirms() {
            self.add_to_group(candidate);
        }
    }

    /// Tries the candidate without its next fault, or groups it if every fault is needed.
    fn shrink(&mut self, candidate: Candidate<E>) {
        let faults = &candidate.plan.faults;
        if faults.len() > 1 && candidate.needed < faults.len() {
            let mut plan = candidate.plan.clone();
            plan.faults.remove(candidate.needed);
            let key = self.shrinking.last_key_value().map_or(0, |(key, _)| key + 1);
            self.urgent.push_back(Task { plan, purpose: Purpose::Shrink(key) });
            self.shrinking.insert(key, candidate);
            return;
        }
        if let ([fault], false) = (faults.as_slice(), candidate.failure.signature.is_warning()) {
            self.failing.insert(fault.id);
        }
        self.add_to_group(candidate);
    }

    fn add_to_group(&mut self, candidate: Candidate<E>) {
        let index = group::join(&mut self.groups, candidate, &self.accepted);
        self.rerun_next(index);
    }

    /// Starts the reruns of a group's next candidate that could be better than its best.
    fn rerun_next(&mut self, index: usize) {
        let group = &mut self.groups[index];
        if group.rerunning.is_some() {
            return;
        }
        let is_out_of_time = matches!(self.end, Some(End::Time(_) | End::Covered(_)));
        let has_finding = group.best.as_ref().is_some_and(Candidate::is_credible);
        let is_done = group.attempts == MAX_CANDIDATES
            || ((is_out_of_time || group.is_accepted) && has_finding);
        let candidate = loop {
            let Some(next) = group.waiting.pop_front() else { return };
            let is_better = |best: &Candidate<E>| next.rank(RERUNS) > best.rank(best.reproduced);
            if !is_done && group.best.as_ref().is_none_or(is_better) {
                break next;
            }
            group.set_aside(next);
        };
        let task = || Task { plan: candidate.plan.clone(), purpose: Purpose::Rerun(index) };
        self.urgent.extend(std::iter::repeat_with(task).take(RERUNS));
        if group.control == Control::NotStarted {
            let plan = Plan { placement: candidate.plan.placement.clone(), ..Plan::default() };
            self.urgent.push_back(Task { plan, purpose: Purpose::Control(index) });
            group.control = Control::Running(0);
        }
        group.attempts += 1;
        group.rerunning = Some(candidate);
    }

    /// Keeps the better of a group's candidates, once the current one has all its results.
    fn end_reruns(&mut self, index: usize) -> Option<Change<E>> {
        let counts = self.counts(&self.groups[index].signature);
        let group = &mut self.groups[index];
        let awaits_control = matches!(group.control, Control::Running(_));
        let candidate = group.rerunning.take_if(|it| it.reruns == RERUNS && !awaits_control)?;
        let old_cause = group.best.as_ref().map(|best| best.failure.signature.cause);
        let rank = |it: &Candidate<E>| it.rank(it.reproduced);
        let (best, other) = match group.best.take() {
            Some(best) if rank(&best) >= rank(&candidate) => (best, Some(candidate)),
            other => (candidate, other),
        };
        let is_confirmed = counts && best.is_confirmed() && group.doubt(&best).is_none();
        let has_new_cause = old_cause != Some(best.failure.signature.cause);
        if let ([fault], Some(origin), true) = (&best.plan.faults[..], best.origin, is_confirmed)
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
        match self.findings.iter().position(|group| *group == index) {
            Some(position) => has_new_cause.then_some(Change::Finding(position + 1)),
            None if is_confirmed => {
                self.findings.push(index);
                Some(Change::Finding(self.findings.len()))
            }
            None => None,
        }
    }

    /// Ends the search. Returns why it ended, and the numbers of the findings that had not been
    /// reported because they reproduce rarely or their reruns were interrupted.
    pub(crate) fn finish(&mut self, is_interrupted: bool) -> (End, Vec<usize>) {
        let end = match self.limits.findings {
            _ if is_interrupted => End::Interrupted,
            Some(limit) if self.has_enough_findings() => End::Findings(limit),
            _ => self.end.unwrap_or(End::Complete),
        };
        for candidate in std::mem::take(&mut self.shrinking).into_values() {
            group::join(&mut self.groups, candidate, &self.accepted);
        }
        let reported = self.findings.len();
        for index in 0..self.groups.len() {
            let is_wanted = (!self.has_enough_findings() || self.groups[index].is_accepted)
                && !self.findings.contains(&index);
            let counts = self.counts(&self.groups[index].signature);
            let group = &mut self.groups[index];
            let unfinished = group.rerunning.take().or_else(|| group.waiting.pop_front());
            let Some(best) = group.best.take().or(unfinished) else { continue };
            if let (End::Time(_), Control::NotStarted | Control::Running(_)) = (end, group.control)
            {
                group.control = Control::OutOfTime;
            }
            let doubt = group.doubt(&best);
            if is_wanted && counts && doubt.is_none() {
                self.findings.push(index);
            }
            let number = self.findings.iter().position(|it| *it == index).map(|it| it + 1);
            for plan in &group.plans {
                let result = &mut self.results[*plan];
                // Wrong output takes precedence over a warning in the same run.
                let is_own = result.outcome == Outcome::Failed && result.finding.is_none();
                if !group.signature.is_warning() || is_own {
                    result.finding = number;
                }
                if let Some(doubt) = &doubt {
                    (result.outcome, result.reason) = (Outcome::Inconclusive, doubt.clone());
                }
            }
            group.best = Some(best);
            std::mem::take(&mut group.waiting).into_iter().for_each(|other| group.set_aside(other));
        }
        // A failure that is no finding has just become inconclusive.
        let is_gap =
            |it: &Untried| it.outcome != Outcome::NotHit && it.category != Category::Recovery;
        let is_uncovered = self.limits.runs.is_none()
            && !self.limits.is_open_ended
            && matches!(end, End::Complete | End::Covered(_))
            && self.untried().iter().any(is_gap);
        (
            if is_uncovered { End::Uncovered } else { end },
            (reported + 1..=self.findings.len()).collect(),
        )
    }

    /// Once the search has ended, the failures that are no findings because they cannot be believed.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = &Candidate<E>> {
        let doubted = self
            .groups
            .iter()
            .filter_map(|group| group.best.as_ref().filter(|best| group.doubt(best).is_some()));
        doubted.chain(&self.early_stall)
    }

    /// The group of the finding with this number.
    pub(crate) fn finding(&self, number: usize) -> Option<&Group<E>> {
        Some(&self.groups[*self.findings.get(number.checked_sub(1)?)?])
    }

    /// Once the search has ended, the warnings that are no findings.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &Group<E>> {
        self.groups.iter().filter(|group| !self.counts(&group.signature))
    }

    /// The descriptions of a group's plans other than its best.
    pub(crate) fn same_cause(&self, group: &Group<E>) -> Vec<String> {
        let is_best = |plan: usize| {
            let Some(best) = &group.best else { return false };
            let single = self.singles.faults.get(&plan);
            Some(plan) == best.origin
                || matches!((&best.plan.faults[..], single), ([a], Some(b)) if a.is_same(b))
        };
        let others = group.plans.iter().filter(|plan| !is_best(**plan));
        others.map(|plan| self.results[*plan].description.clone()).collect()
    }
}
