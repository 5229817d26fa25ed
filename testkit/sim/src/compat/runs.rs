//! The released functions that [`RandomRun`] replaces.

use anyhow::Result;

use crate::{RandomRun, Recording, RunFailure, RunPlan, RunReport, Script, Shrunk, Simulation};

/// See [`RandomRun::play`].
pub fn play(script: &Script, plan: &RunPlan) -> Result<RunReport, RunFailure> {
    play_and_record(script, plan, None)
}

/// See [`RandomRun::play`].
pub fn play_and_record(
    script: &Script,
    plan: &RunPlan,
    recording: Option<&Recording>,
) -> Result<RunReport, RunFailure> {
    RandomRun::new(script.clone(), plan).play(recording)
}

/// See [`RandomRun::shrink`].
pub fn shrink(script: &Script, plan: &RunPlan, budget: usize) -> Option<Shrunk> {
    RandomRun::new(script.clone(), plan).shrink(budget)
}

#[doc(hidden)]
impl Simulation {
    pub fn scripted(script: &Script, plan: &RunPlan) -> Result<RunReport> {
        Self::scripted_and_recorded(script, plan, None)
    }

    pub fn scripted_and_recorded(
        script: &Script,
        plan: &RunPlan,
        recording: Option<&Recording>,
    ) -> Result<RunReport> {
        RandomRun::new(script.clone(), plan).execute(recording)
    }
}
