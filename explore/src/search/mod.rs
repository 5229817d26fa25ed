//! Decides which run comes next, and turns failed runs into findings.
//!
//! A failed plan is a *candidate*. It is shrunk, and joins the group of its
//! cause. A group reruns its candidates until one reproduces every time, and keeps the best. That
//! work comes before any new plan, so a finding is reported early. Beside a group's first reruns, a
//! *control* runs without faults: if that fails too, the output depends on the time or on earlier runs.
//! A group whose controls give no verdict has no finding. Nor has a silence that does not recur; both
//! are kept as *unconfirmed*.
//!
//! A random plan takes minutes to shrink, so it joins its group as it is, and is shrunk once it has
//! recurred. The short form is another candidate, which replaces it only if it recurs too.
//!
//! A warning is shrunk, grouped and rerun in the same way. It is a finding only in a strict search,
//! and only such a search reruns that of a random run.
//!
//! `E` is the evidence of a failed run, which this module only keeps.

mod confirm;
mod group;
mod queue;
mod shrink;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use scenarios::output::ViolationKind;

use self::confirm::reruns;
pub(crate) use self::group::{Candidate, Group};
use self::group::{Control, reruns_to_be_credible};
use self::queue::Queue;
use self::shrink::Shrinker;
use crate::accept::Accepted;
use crate::plan::{Fault, Plan, RandomPlans};
use crate::trial::{Trial, Tried};
use crate::{Category, End, Outcome, PlanResult, Shard, Untried};

const RERUNS: usize = 3;
/// A candidate's reruns, and its control.
pub(crate) const CONFIRMING_RUNS: usize = RERUNS + 1;
/// A candidate that fails in this many reruns is confirmed.
const CONFIRMING_RERUNS: usize = 2;
/// The number of new plans between two runs that shrink a random one.
const PLANS_PER_SHRINK: usize = 3;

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
    /// The candidate with this key in `shrinking`, without some of its faults.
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
    /// Whether the user has set a time limit.
    pub(crate) is_open_ended: bool,
    /// The number of random runs. `None` if they go on until a limit is reached.
    pub(crate) random_runs: Option<usize>,
    /// The number of further single faults that can share a run with one.
    pub(crate) further_faults: usize,
    /// Whether warnings are findings.
    pub(crate) is_strict: bool,
    pub(crate) shard: Option<Shard>,
}

/// What a call has changed.
pub(crate) enum Change<E> {
    /// The plans with these indexes have their result.
    Plans(Vec<usize>),
    /// The finding with this number is new, or has a better explanation or a shorter random plan.
    Finding(usize),
    /// A run without any fault has failed, so no other failure means anything.
    Disagreement(E),
}

pub(crate) struct Search<E> {
    singles: Queue,
    /// `None` once a random run without faults has failed, or two if the load can explain the first.
    random: Option<RandomPlans>,
    has_failed_flow: bool,
    limits: Limits,
    pub(crate) accepted: Accepted,
    /// One for each plan, starting with the single faults.
    pub(crate) results: Vec<PlanResult>,
    /// Number of plans that were started, and of the random runs among them.
    started: usize,
    drawn: usize,
    /// Number of completed runs other than controls.
    pub(crate) runs: usize,
    /// Number of plans that passed in the run of another.
    pub(crate) shared: usize,
    urgent: VecDeque<Task>,
    /// The runs that shrink random plans, which would otherwise take all the time.
    deferred: VecDeque<Task>,
    /// The number of new plans since the last of those.
    credit: usize,
    /// The first run that made no progress although no fault had been hit.
    early_stall: Option<Candidate<E>>,
    /// By the number of their current round.
    shrinking: BTreeMap<usize, Shrinker<E>>,
    rounds: usize,
    may_shrink: bool,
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
    pub(crate) fn new(singles: Vec<Fault>, random: RandomPlans, limits: Limits) -> Self {
        let mut search = Self {
            accepted: Accepted::default(),
            random: Some(random),
            has_failed_flow: false,
            deferred: VecDeque::new(),
            credit: 0,
            results: Vec::new(),
            singles: Queue::default(),
            limits,
            started: 0,
            drawn: 0,
            runs: 0,
            shared: 0,
            urgent: VecDeque::new(),
            early_stall: None,
            shrinking: BTreeMap::new(),
            rounds: 0,
            may_shrink: true,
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
        let all = self.limits.random_runs.map(|random| self.singles.faults.len() + random);
        self.limits.runs.into_iter().chain(all).min()
    }

    /// Whether no further plan will start, except for a kind of fault that has no verdict.
    pub(crate) fn has_started_all(&self) -> bool {
        let is_short = self.limits.random_runs.is_some_and(|runs| self.drawn < runs);
        self.has_enough_findings()
            || self.end.is_some_and(|end| !(is_short && matches!(end, End::Covered(_))))
    }

    /// Whether random runs have ended, because they fail even without faults.
    pub(crate) fn depends_on_flow(&self) -> bool {
        self.random.is_none()
    }

    /// Takes random plans as short as they are by now. The runs that confirm them need the time.
    pub(crate) fn stop_shrinking(&mut self) {
        self.may_shrink = false;
        let random = self.shrinking.iter().filter(|(_, shrinker)| shrinker.plan.flow.is_some());
        Vec::from_iter(random.map(|(key, _)| *key)).into_iter().for_each(|key| self.end_round(key));
    }

    /// Starts no further plan. Shrinking and reruns go on.
    pub(crate) fn stop(&mut self, end: End) {
        // The time limit also cancels the last plans that `--runs` has started.
        self.end.take_if(|earlier| matches!((earlier, end), (End::Runs(_), End::Time(_))));
        self.end.get_or_insert(end);
    }

    /// Whether the runs in progress are of no more use.
    pub(crate) fn is_satisfied(&self) -> bool {
        let shrinking = self.shrinking.values().map(|shrinker| &shrinker.plan);
        let rerunning = self.groups.iter().flat_map(|group| &group.rerunning);
        let mut plans = rerunning.filter(|it| it.is_shrunk).map(|it| &it.plan).chain(shrinking);
        self.has_enough_findings() && plans.all(|plan| plan.flow.is_none())
    }

    fn has_enough_findings(&self) -> bool {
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
        } else if self.credit >= PLANS_PER_SHRINK && !self.deferred.is_empty() {
            self.credit = 0;
            return self.deferred.pop_front();
        }
        self.credit += 1;
        self.next_plan().or_else(|| self.deferred.pop_front())
    }

    fn next_plan(&mut self) -> Option<Task> {
        if self.limits.runs == Some(self.started) {
            self.stop(End::Runs(self.started));
        }
        let only_needed = matches!(self.end, Some(End::Covered(_)));
        if (self.end.is_some() && !only_needed) || self.has_enough_findings() {
            return None;
        }
        let indexes = self.singles.take(1 + self.limits.further_faults, only_needed);
        let faults = indexes
            .iter()
            .zip((0..).step_by(2))
            .map(|(index, wave)| self.singles.faults[index].in_wave(wave));
        let (plan, purpose) = match indexes[..] {
            [] => (self.next_random()?, Purpose::Try(self.results.len() - 1)),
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

    /// A few runs also follow the default time of the aimed faults.
    fn next_random(&mut self) -> Option<Plan> {
        let is_wanted =
            self.limits.random_runs.map_or(self.end.is_none(), |runs| self.drawn < runs);
        let plan = self.random.as_mut().filter(|_| is_wanted).and_then(Iterator::next);
        if plan.is_none() && self.singles.is_done() {
            self.stop(End::Complete);
        }
        self.results.push(not_run(plan.as_ref()?));
        self.drawn += 1;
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
        if task.confirms() && task.plan.flow.is_some() && self.depends_on_flow() {
            return None;
        }
        let wanted = self.subject(&task);
        tried.trial = match tried.trial {
            Trial::Failed(failure) if !failure.hits.contains(&true) => {
                let is_control = matches!(task.purpose, Purpose::Control(_))
                    && wanted.as_ref().is_some_and(|wanted| wanted.kind == failure.signature.kind);
                if failure.signature.kind == ViolationKind::NoProgress && !is_control {
                    self.early_stall.get_or_insert(Candidate::new(
                        None,
                        task.plan.clone(),
                        failure,
                    ));
                    Trial::Inconclusive("the program made no progress before any fault".to_owned())
                } else if task.plan.flow.is_some()
                    && !self.has_failed_flow
                    && reruns_to_be_credible(&failure) > 0
                {
                    self.has_failed_flow = true;
                    Trial::Inconclusive("the run failed although no fault was hit".to_owned())
                } else if task.plan.flow.is_some() {
                    self.abandon_random_runs();
                    return self.record(task, Trial::NotHit(Vec::new()), time);
                } else {
                    return Some(Change::Disagreement(failure.evidence));
                }
            }
            _ if task.plan.flow.is_some() && self.depends_on_flow() => {
                tried.warnings.clear();
                Trial::NotHit(Vec::new())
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
                let shrinker = self.shrinking.get_mut(&key)?;
                shrinker.running -= 1;
                if let Some(failure) = recurrence {
                    shrinker.replace(task.plan, failure);
                    self.end_round(key);
                } else if shrinker.running == 0 {
                    self.end_round(key);
                }
                None
            }
            Purpose::Rerun(index) => {
                let candidate = self.groups[index].rerunning.as_mut()?;
                (candidate.reruns, candidate.running) =
                    (candidate.reruns + 1, candidate.running - 1);
                candidate.reproduced += usize::from(recurrence.is_some());
                if candidate.deserves_more_reruns() {
                    self.urgent.extend(reruns(candidate, index));
                }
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

    /// Ends the search. Returns why it ended, and the numbers of the findings that had not been
    /// reported because they reproduce rarely or their reruns were interrupted.
    pub(crate) fn finish(&mut self, is_interrupted: bool) -> (End, Vec<usize>) {
        let end = match self.limits.findings {
            _ if is_interrupted => End::Interrupted,
            Some(limit) if self.has_enough_findings() => End::Findings(limit),
            _ => self.end.unwrap_or(End::Complete),
        };
        let shrinking = std::mem::take(&mut self.shrinking).into_values();
        for candidate in shrinking.flat_map(|shrinker| shrinker.result) {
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
