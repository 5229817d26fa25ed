//! Lets a run continue after an invariant violation, to show what a historical bug leads to.

use testkit_checker::invariants::Violation;

use super::world::Simulation;

impl Simulation {
    /// Stops reporting invariant violations as errors. [`Simulation::violations`] still lists them.
    pub fn continue_after_violations(&mut self) {
        self.tolerates_violations = true;
    }

    /// The invariant violations so far, in order.
    pub fn violations(&self) -> &[Violation] {
        self.checker.violations()
    }
}
