//! Looks for the part of a failed plan that it needs: first whole patterns, then halves of the faults,
//! quarters and so on. The runs of one round go on together, because each may last a minute.

use std::collections::BTreeSet;

use super::Candidate;
use crate::plan::{Fault, Plan};
use crate::trial::Failure;
use crate::verdict::Signature;

/// No further round starts after this many runs.
const MAX_RUNS: usize = 32;
/// A round leaves out no smaller part than this fraction.
const MAX_PARTS: usize = 8;

pub(super) struct Shrinker<E> {
    /// The simplest plan that has failed, and how.
    pub(super) plan: Plan,
    pub(super) signature: Signature,
    /// That plan as a candidate, unless it is in a group already.
    pub(super) result: Option<Candidate<E>>,
    /// Whether it still leaves out whole patterns.
    is_by_pattern: bool,
    /// The number of parts in the last round on `plan`. Each run did without one of them.
    parts: usize,
    runs: usize,
    /// The runs of the current round that have not ended.
    pub(super) running: usize,
}

impl<E> Shrinker<E> {
    pub(super) fn new(failed: &Candidate<E>) -> Self {
        Self {
            plan: failed.plan.clone(),
            signature: failed.failure.signature.clone(),
            result: None,
            is_by_pattern: failed.plan.flow.is_some(),
            parts: 1,
            runs: 0,
            running: 0,
        }
    }

    /// Takes a run of the current round that has failed in the same way. That ends the round.
    pub(super) fn replace(&mut self, plan: Plan, failure: Failure<E>) {
        let origin = self.result.as_ref().and_then(|longer| longer.origin);
        let shorter = Candidate { is_shrunk: true, ..Candidate::new(origin, plan, failure) };
        (self.plan, self.signature) = (shorter.plan.clone(), shorter.failure.signature.clone());
        (self.result, self.parts) = (Some(shorter), 1);
    }

    /// The plans of the next round. There are none once it has finished.
    pub(super) fn next_round(&mut self) -> Vec<Plan> {
        let plan = &self.plan;
        let unit = |(index, fault): (usize, &Fault)| match self.is_by_pattern {
            true => (fault.pattern, 0),
            false => (None, index),
        };
        let units = Vec::from_iter(BTreeSet::from_iter(plan.faults.iter().enumerate().map(unit)));
        let is_exhausted = self.parts >= units.len().min(MAX_PARTS);
        if is_exhausted && self.is_by_pattern {
            (self.is_by_pattern, self.parts) = (false, 1);
            return self.next_round();
        } else if is_exhausted || self.runs >= MAX_RUNS {
            return Vec::new();
        }
        let parts = (2 * self.parts).min(units.len());
        let without = |part: usize| {
            let dropped = &units[part * units.len() / parts..(part + 1) * units.len() / parts];
            let kept = plan.faults.iter().enumerate().filter(|it| !dropped.contains(&unit(*it)));
            Plan { faults: kept.map(|(_, fault)| fault.clone()).collect(), ..plan.clone() }
        };
        let plans = (0..parts).map(without).collect();
        (self.running, self.runs, self.parts) = (parts, self.runs + parts, parts);
        plans
    }
}
