//! Seeded combinations of single faults, each at a random request of its kind.

use std::collections::BTreeSet;

use rand::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::{Category, Fault, Plan};

/// After this many draws without a new combination, none is taken to be left.
const MAX_DRAWS: usize = 2000;

/// An endless supply of distinct plans, unless the program has very few faults.
pub(crate) struct Combinations {
    /// Likeliest first, one per id.
    faults: Vec<Fault>,
    rng: Xoshiro256PlusPlus,
    drawn: BTreeSet<Vec<(usize, u64)>>,
}

/// What a fault needs for itself. Two broker failures at once can take a partition offline or make
/// each other's steps fail, and there is only one second instance.
pub(crate) fn exclusive_resource(fault: &Fault) -> Option<&'static str> {
    match fault.category {
        Category::Leader
        | Category::Coordinator
        | Category::Outage
        | Category::UncleanElection
        | Category::PowerLoss => Some("brokers"),
        Category::Freeze | Category::Rebalance | Category::Scaling | Category::Deployment => {
            Some("instances")
        }
        _ => None,
    }
}

fn has_same_api(a: &Fault, b: &Fault) -> bool {
    a.effect.fault.api == b.effect.fault.api
}

fn conflict(a: &Fault, b: &Fault) -> bool {
    let is_same_request = a.effect.fault.skip == b.effect.fault.skip && has_same_api(a, b);
    let has_same_name = a.effect.fault.name.is_some() && a.effect.fault.name == b.effect.fault.name;
    is_same_request
        || has_same_name
        || exclusive_resource(a).is_some_and(|it| exclusive_resource(b) == Some(it))
}

impl Combinations {
    pub(crate) fn new(singles: &[Fault], seed: u64) -> Self {
        // A long outage outlasts whatever another fault would add. Beside another fault, output that
        // holds the offsets of irregular input could not be distinguished from wrong output.
        let is_drawn =
            |fault: &&Fault| !matches!(fault.category, Category::Outage | Category::IrregularInput);
        let mut ids = BTreeSet::new();
        let faults =
            singles.iter().filter(is_drawn).filter(|it| ids.insert(it.id)).cloned().collect();
        Self { faults, rng: Xoshiro256PlusPlus::seed_from_u64(seed), drawn: BTreeSet::new() }
    }

    /// Returns the next plan that has none of the `excluded` faults. The exclusions change only which
    /// plans are skipped, so the seed alone decides the sequence.
    pub(crate) fn next(&mut self, excluded: &BTreeSet<usize>) -> Option<Plan> {
        if self.faults.is_empty() {
            return None;
        }
        (0..MAX_DRAWS).find_map(|_| {
            let size = if self.rng.random_ratio(2, 3) { 2 } else { 3 };
            let mut faults = Vec::new();
            for _ in 0..size {
                faults.push(self.draw(&faults));
            }
            faults.sort_by_key(|fault| (fault.effect.fault.skip, fault.id));
            let is_valid = faults.iter().enumerate().all(|(index, fault)| {
                !faults[..index].iter().any(|earlier| conflict(earlier, fault))
            });
            let key = faults.iter().map(|fault| (fault.id, fault.effect.fault.skip)).collect();
            let is_new = is_valid && self.drawn.insert(key);
            let is_wanted = !faults.iter().any(|fault| excluded.contains(&fault.id));
            (is_new && is_wanted).then_some(Plan::of(faults))
        })
    }

    /// Prefers likely faults. Each `earlier` fault for the same API may cause a retry to aim at.
    fn draw(&mut self, earlier: &[Fault]) -> Fault {
        let count = self.faults.len() as u64;
        let index = self.rng.random_range(0..count).min(self.rng.random_range(0..count));
        let fault = &self.faults[index as usize];
        let retries = earlier.iter().filter(|other| has_same_api(fault, other)).count() as u64;
        fault.skipping(self.rng.random_range(0..fault.requests + retries))
    }
}
