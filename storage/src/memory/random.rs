//! The seeded random number generator behind simulated crashes and the rest of the simulator.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// A SplitMix64 generator. Range sampling is defined here so that sequences do not depend on the
/// platform or the version of `rand`.
#[derive(Clone, Debug)]
pub struct SimRandom {
    seed: u64,
    /// Created on first use, because `SplitMix64` has no `const` constructor.
    generator: Option<SplitMix64>,
}

impl SimRandom {
    /// Creates a generator. The same seed produces the same sequence.
    pub const fn new(seed: u64) -> Self {
        Self { seed, generator: None }
    }

    /// The next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        self.generator.get_or_insert_with(|| SplitMix64::seed_from_u64(self.seed)).next_u64()
    }

    /// A number in `0..bound`; 0 for a bound of 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 {
            return 0;
        }
        // The bias of multiply-and-shift sampling is negligible with 64 bits.
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// A number in `low..high`; `low` when the range is empty.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low))
    }

    /// True with probability `1 / times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// A random item, or `None` if the slice is empty.
    pub fn choose<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len() as u64) as usize)
    }

    /// Derives an independent generator, so that extra draws in one component do not affect
    /// another.
    pub fn fork(&mut self) -> SimRandom {
        SimRandom::new(self.next_u64())
    }
}
