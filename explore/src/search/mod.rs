//! Decides which run comes next, and turns failed runs into findings.
//!
//! A failed plan is a *candidate*. It is shrunk, one fault at a time, and joins the group of its
//! cause. A group reruns its candidates until one reproduces every time, and keeps the best. That
//! work comes before any new plan, so a finding is reported early. Beside a group's first reruns, a
//! *control* runs without faults: if that fails too, the output depends on the time or on earlier runs.
//! A group whose controls give no verdict has no finding. Nor has a silence that does not recur; both
//! are kept as *unconfirmed*.
//!
//! `E` is the evidence of a failed run, which this module only keeps.

mod group;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use scenarios::output::ViolationKind;

pub(crate) use self::group::Candidate;
use self::group::Group;
use self::queue::Queue;
use crate::accept::Accepted;
use crate::explain::Cause;
use crate::plan::{Combinations, Fault, Placement, Plan};
use crate::{Category, End, Outcome, PlanResult, Shard, Untried};

const RERUNS: usize = 3;
/// A candidate's reruns, and its control.
pub(crate) const CONFIRMING_RUNS: usize = RERUNS + 1;
/// A candidate that fails in this many reruns is confirmed.
const CONFIRMING_RERUNS: usize = 2;
/// A control that gives no verdict is repeated, up to this many runs in all.
const MAX_CONTROLS: usize = 3;
/// A group reruns at most this many candidates.
const MAX_CANDIDATES: usize = 4;
/// Number of combinations in a search without limits of the user's.
const DEFAULT_COMBINATIONS: usize = 24;

/// The result of one run.
pub(crate) enum Trial<E> {
    Passed,
    /// With whether each of the plan's faults was tested. It is empty if none was.
    NotHit(Vec<bool>),
    Inconclusive(String),
    /// A signal would not have reached the program, so no crash or freeze can be tested.
    Detached(String),
    Failed(Failure<E>),
}

pub(crate) struct Failure<E> {
    pub(crate) kind: ViolationKind,
    pub(crate) cause: Cause,
    pub(crate) service: Option<String>,
    pub(crate) title: String,
    /// The entries of `--accept` that name another cause in the same run.
    pub(crate) also_accepted: Vec<String>,
    /// How the last request that failed has ended.
    pub(crate) last_error: Option<String>,
    pub(crate) placement: Placement,
    /// Whether each of the plan's faults was hit.
    pub(crate) hits: Vec<bool>,
    /// Whether the verdict rests on an idle service having finished.
    pub(crate) assumes_idle: bool,
    pub(crate) evidence: E,
}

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
    /// The single faults with these indexes, one for each wave of the input.
    Share(Vec<usize>),
    /// The plan with this index.
    Try(usize),
    /// That plan without one of its faults.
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
    pub(crate) further_waves: usize,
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
        self.groups.iter().any(|group| group.inconclusive_controls == MAX_CONTROLS)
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
        let indexes = self.singles.take(1 + self.limits.further_waves, only_needed);
        let faults =
            indexes.iter().zip(0..).map(|(index, wave)| self.singles.faults[index].in_wave(wave));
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
        trial: Trial<E>,
        time: Duration,
    ) -> Option<Change<E>> {
        self.runs += usize::from(!task.plan.faults.is_empty());
        if matches!(trial, Trial::Detached(_)) {
            self.end = Some(End::Detached);
        }
        let trial = match trial {
            Trial::Failed(failure) if !failure.hits.contains(&true) => {
                let is_control = matches!(task.purpose, Purpose::Control(index) if self.groups[index].kind == failure.kind);
                if failure.kind != ViolationKind::NoProgress || is_control {
                    return Some(Change::Disagreement(failure.evidence));
                }
                self.early_stall.get_or_insert(Candidate::new(0, task.plan.clone(), failure));
                Trial::Inconclusive("the program made no progress before any fault".to_owned())
            }
            Trial::Failed(failure) if self.is_separate(&task, &failure) => {
                self.add_failure(task.plan.clone(), failure, time);
                Trial::NotHit(Vec::new())
            }
            trial => trial,
        };
        match task.purpose {
            Purpose::Share(indexes) => {
                let mut passed = Vec::new();
                for (wave, &index) in indexes.iter().enumerate() {
                    let has_passed = match &trial {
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
                Some(Change::Plans(vec![self.add_failure(task.plan, failure, time)]))
            }
            Purpose::Try(index) => {
                let (outcome, reason) = match trial {
                    Trial::Passed => (Outcome::Passed, String::new()),
                    Trial::NotHit(_) => (Outcome::NotHit, String::new()),
                    Trial::Inconclusive(reason) | Trial::Detached(reason) => {
                        (Outcome::Inconclusive, reason)
                    }
                    Trial::Failed(failure) => {
                        self.shrink(Candidate::new(index, task.plan, failure));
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
            Purpose::Shrink(index) => {
                let mut candidate = self.shrinking.remove(&index)?;
                match trial {
                    Trial::Failed(failure) if failure.kind == candidate.failure.kind => {
                        candidate = Candidate::new(index, task.plan, failure);
                    }
                    _ => candidate.needed += 1,
                }
                self.shrink(candidate);
                None
            }
            Purpose::Rerun(index) => {
                let candidate = self.groups[index].rerunning.as_mut()?;
                let Failure { kind, cause, .. } = candidate.failure;
                let is_same =
                    matches!(trial, Trial::Failed(it) if it.kind == kind || it.cause == cause);
                candidate.reruns += 1;
                candidate.reproduced += usize::from(is_same);
                self.end_reruns(index)
            }
            Purpose::Control(index) => {
                let group = &mut self.groups[index];
                if !matches!(trial, Trial::Passed) {
                    group.inconclusive_controls += 1;
                    if group.inconclusive_controls < MAX_CONTROLS {
                        self.urgent.push_back(task);
                        return None;
                    }
                }
                group.awaits_control = false;
                self.end_reruns(index)
            }
        }
    }

    /// Whether the run that shrinks or reruns a candidate has shown another failure. Wrong output is no
    /// mere absence of a stall, and no cause may disappear in one that is accepted.
    fn is_separate(&self, task: &Task, failure: &Failure<E>) -> bool {
        let candidate = match task.purpose {
            Purpose::Shrink(index) => self.shrinking.get(&index),
            Purpose::Rerun(index) => self.groups[index].rerunning.as_ref(),
            _ => None,
        };
        let Some(Candidate { failure: first, .. }) = candidate else { return false };
        let is_stall = |failure: &Failure<E>| failure.kind == ViolationKind::NoProgress;
        let are_known = first.cause.is_known() && failure.cause.is_known();
        let differs = first.cause != failure.cause || first.service != failure.service;
        (is_stall(first) && !is_stall(failure) && first.cause != failure.cause)
            || (!self.accepted.is_empty() && are_known && differs)
    }

    /// Adds a failed plan that has no result of its own yet, and returns its index.
    fn add_failure(&mut self, plan: Plan, failure: Failure<E>, time: Duration) -> usize {
        let index = self.results.len();
        self.results.push(PlanResult { outcome: Outcome::Failed, time, ..not_run(&plan) });
        self.shrink(Candidate::new(index, plan, failure));
        index
    }

    /// Tries the candidate without its next fault, or groups it if every fault is needed.
    fn shrink(&mut self, candidate: Candidate<E>) {
        let faults = &candidate.plan.faults;
        if faults.len() > 1 && candidate.needed < faults.len() {
            let mut plan = candidate.plan.clone();
            plan.faults.remove(candidate.needed);
            self.urgent.push_back(Task { plan, purpose: Purpose::Shrink(candidate.origin) });
            self.shrinking.insert(candidate.origin, candidate);
            return;
        }
        if let [fault] = faults.as_slice() {
            self.failing.insert(fault.id);
        }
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
        let best = group.best.as_ref();
        let has_finding = best.is_some_and(Candidate::is_credible);
        if group.attempts == MAX_CANDIDATES
            || ((is_out_of_time || group.is_accepted) && has_finding)
        {
            group.waiting.clear();
        }
        group
            .waiting
            .retain(|it| best.is_none_or(|best| it.merit(RERUNS) > best.merit(best.reproduced)));
        let Some(candidate) = group.waiting.pop_front() else { return };
        let task = || Task { plan: candidate.plan.clone(), purpose: Purpose::Rerun(index) };
        self.urgent.extend(std::iter::repeat_with(task).take(RERUNS));
        if group.attempts == 0 {
            let plan = Plan { placement: candidate.plan.placement.clone(), ..Plan::default() };
            self.urgent.push_back(Task { plan, purpose: Purpose::Control(index) });
            group.awaits_control = true;
        }
        group.attempts += 1;
        group.rerunning = Some(candidate);
    }

    /// Keeps the better of a group's candidates, once the current one has all its results.
    fn end_reruns(&mut self, index: usize) -> Option<Change<E>> {
        let group = &mut self.groups[index];
        let candidate =
            group.rerunning.take_if(|it| it.reruns == RERUNS && !group.awaits_control)?;
        let old_cause = group.best.as_ref().map(|best| best.failure.cause);
        let merit = |it: &Candidate<E>| it.merit(it.reproduced);
        let best = match group.best.take() {
            Some(best) if merit(&best) >= merit(&candidate) => best,
            _ => candidate,
        };
        let is_confirmed = best.is_confirmed() && group.doubt(&best).is_none();
        let has_new_cause = old_cause != Some(best.failure.cause);
        if let ([fault], true) = (&best.plan.faults[..], is_confirmed)
            && let Some(single) = self.singles.claim(fault)
        {
            let time = self.results[best.origin].time;
            (self.results[single].outcome, self.results[single].time) = (Outcome::Failed, time);
            group.plans.push(single);
        }
        group.best = Some(best);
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
            let group = &mut self.groups[index];
            let unfinished = group.rerunning.take().or_else(|| group.waiting.pop_front());
            let Some(best) = group.best.take().or(unfinished) else { continue };
            if matches!(end, End::Time(_)) && (group.awaits_control || group.attempts == 0) {
                group.inconclusive_controls = MAX_CONTROLS;
            }
            let doubt = group.doubt(&best);
            if is_wanted && doubt.is_none() {
                self.findings.push(index);
            }
            let number = self.findings.iter().position(|it| *it == index).map(|it| it + 1);
            for plan in &group.plans {
                let result = &mut self.results[*plan];
                result.finding = number;
                if let Some(doubt) = &doubt {
                    (result.outcome, result.reason) = (Outcome::Inconclusive, doubt.clone());
                }
            }
            group.best = Some(best);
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

    /// A finding's best candidate, and the descriptions of the other plans with its cause.
    pub(crate) fn finding(&self, number: usize) -> Option<(&Candidate<E>, Vec<String>)> {
        let group = &self.groups[*self.findings.get(number.checked_sub(1)?)?];
        let best = group.best.as_ref()?;
        let is_best = |plan: usize| {
            let single = self.singles.faults.get(&plan);
            plan == best.origin
                || matches!((&best.plan.faults[..], single), ([a], Some(b)) if a.is_same(b))
        };
        let others = group.plans.iter().filter(|plan| !is_best(**plan));
        Some((best, others.map(|plan| self.results[*plan].description.clone()).collect()))
    }
}
