//! Chooses the next single faults: first one of each kind, and then the others, likeliest first.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::{Category, Fault};
use crate::{Outcome, PlanResult, Untried};

/// A kind whose faults are not hit or give no verdict is given up after this many runs.
const MAX_ATTEMPTS: usize = 3;

/// The attempts at one kind of fault.
#[derive(Default)]
struct Attempts {
    running: usize,
    outcomes: Vec<Outcome>,
}

fn has_verdict(outcomes: &[Outcome]) -> bool {
    outcomes.iter().any(|it| matches!(it, Outcome::Passed | Outcome::Failed))
}

/// Whether it starts an instance, which would repair what an earlier fault has left broken.
fn starts_instance(fault: &Fault) -> bool {
    matches!(fault.category, Category::Crash | Category::Deployment | Category::Scaling)
}

/// What a fault needs for itself. Two broker failures can take a partition offline or make each
/// other's steps fail, and there is only one second instance.
fn exclusive_resource(fault: &Fault) -> Option<&'static str> {
    use Category::*;
    match fault.category {
        Leader | Coordinator | Outage | UncleanElection | PowerLoss => Some("brokers"),
        Freeze | Rebalance | Scaling | Deployment => Some("instances"),
        _ => None,
    }
}

/// Whether one of two faults could change what the other tests, even in separate waves.
fn interfere(a: &Fault, b: &Fault) -> bool {
    // After a batch has failed for good, the order of the whole run is not compared.
    let fails = |it: &Fault| matches!(it.category, Category::BatchError | Category::FatalError);
    (starts_instance(a) && starts_instance(b))
        || fails(a) != fails(b)
        || exclusive_resource(a).is_some_and(|it| exclusive_resource(b) == Some(it))
}

#[derive(Default)]
pub(super) struct Queue {
    /// By the index of their results.
    pub(super) faults: BTreeMap<usize, Fault>,
    /// The indexes of the faults that have yet to run.
    waiting: BTreeSet<usize>,
    /// Those that have shared a run which did not pass.
    separated: BTreeSet<usize>,
    kinds: BTreeMap<String, Attempts>,
}

impl Queue {
    pub(super) fn add(&mut self, index: usize, fault: Fault) {
        fault.kind.iter().for_each(|kind| _ = self.kinds.entry(kind.clone()).or_default());
        self.waiting.insert(index);
        self.faults.insert(index, fault);
    }

    fn attempts(&mut self, index: usize) -> Option<&mut Attempts> {
        self.kinds.get_mut(self.faults[&index].kind.as_ref()?)
    }

    fn is_needed(&self, index: usize) -> bool {
        let attempts = self.faults[&index].kind.as_ref().map(|kind| &self.kinds[kind]);
        attempts.is_some_and(|it| {
            it.running == 0 && !has_verdict(&it.outcomes) && it.outcomes.len() < MAX_ATTEMPTS
        })
    }

    /// Starts up to `room` faults that can share a run, and returns their indexes in the order of
    /// their waves. With `only_needed`, each is of a kind that has no verdict yet.
    pub(super) fn take(&mut self, room: usize, only_needed: bool) -> Vec<usize> {
        let mut taken: Vec<usize> = Vec::new();
        while taken.len() < room {
            let can_share =
                |index: &usize| self.faults[index].recurs && !self.separated.contains(index);
            let fitting = self.waiting.iter().copied().filter(|index| {
                let fits = |other: &usize| !interfere(&self.faults[other], &self.faults[index]);
                taken.iter().all(|other| can_share(other) && can_share(index) && fits(other))
            });
            let needed = fitting.clone().find(|index| self.is_needed(*index));
            let Some(index) = needed.or(fitting.clone().next().filter(|_| !only_needed)) else {
                break;
            };
            self.waiting.remove(&index);
            self.attempts(index).into_iter().for_each(|it| it.running += 1);
            taken.push(index);
        }
        taken.sort_by_key(|index| !starts_instance(&self.faults[index]));
        taken
    }

    /// Ends the run of a fault. `None` means that it has to run again, alone.
    pub(super) fn record(&mut self, index: usize, outcome: Option<Outcome>) {
        if let Some(attempts) = self.attempts(index) {
            attempts.running -= 1;
            attempts.outcomes.extend(outcome);
        }
        let has_another =
            || self.waiting.iter().any(|it| self.faults[it].kind == self.faults[&index].kind);
        if outcome.is_none() || (self.is_needed(index) && !has_another()) {
            self.waiting.insert(index);
            self.separated.insert(index);
        }
    }

    /// Takes `fault`, which has failed alone after a plan was shrunk, as the run of a waiting one.
    pub(super) fn claim(&mut self, fault: &Fault) -> Option<usize> {
        let index = *self.waiting.iter().find(|it| self.faults[*it].is_same(fault))?;
        self.waiting.remove(&index);
        self.attempts(index).into_iter().for_each(|it| it.outcomes.push(Outcome::Failed));
        Some(index)
    }

    /// Whether no fault is waiting, or can come back from a run.
    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.kinds.values().all(|it| it.running == 0)
    }

    /// The kinds without a verdict in `results`, likeliest first.
    pub(super) fn untried(&self, results: &[PlanResult]) -> Vec<Untried> {
        let mut outcomes: BTreeMap<&String, Vec<Outcome>> = BTreeMap::new();
        for (index, fault) in &self.faults {
            let result = &results[*index];
            fault.kind.iter().for_each(|it| outcomes.entry(it).or_default().push(result.outcome));
        }
        let untried = self.faults.values().filter_map(|fault| {
            let (kind, outcomes) = outcomes.remove_entry(fault.kind.as_ref()?)?;
            let mut worst = [Outcome::Inconclusive, Outcome::NotHit].into_iter();
            let outcome = worst.find(|it| outcomes.contains(it)).unwrap_or(Outcome::NotRun);
            (!has_verdict(&outcomes)).then(|| Untried {
                description: kind.clone(),
                category: fault.category,
                outcome,
            })
        });
        untried.collect()
    }
}
