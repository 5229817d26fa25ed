//! The released plan and functions that [`SimPlan`] and [`RandomRun`] replace.

use std::time::Duration;

use anyhow::Result;

use crate::{
    FaultPattern, Faults, RandomRun, Recording, RunFailure, RunReport, Script, Shrunk, SimPlan,
    Simulation,
};

/// The released form of [`SimPlan`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct RunPlan {
    pub duration: Duration,
    pub pause: Duration,
    pub faults: Faults,
    pub themes: Vec<FaultPattern>,
    pub interval: Duration,
    pub partitions: i32,
    pub patience: Duration,
    pub min_isr: i32,
    pub unclean: bool,
    pub members: usize,
    pub subscribers: usize,
    pub transactions: usize,
    pub cleaning: bool,
    pub racks: bool,
    pub late_ends: bool,
    pub bugs: Vec<replication::bugs::Bug>,
}

impl Default for RunPlan {
    fn default() -> Self {
        let plan = SimPlan::default();
        Self {
            duration: plan.duration,
            pause: plan.pause,
            faults: plan.faults,
            themes: plan.patterns,
            interval: plan.interval,
            partitions: plan.partitions,
            patience: plan.recovery_timeout,
            min_isr: plan.min_isr,
            unclean: plan.unclean,
            members: plan.members,
            subscribers: plan.kip848_members,
            transactions: plan.transactions,
            cleaning: plan.cleaning,
            racks: plan.racks,
            late_ends: plan.late_ends,
            bugs: Vec::new(),
        }
    }
}

impl From<&RunPlan> for SimPlan {
    fn from(plan: &RunPlan) -> Self {
        Self {
            duration: plan.duration,
            pause: plan.pause,
            faults: plan.faults,
            patterns: plan.themes.clone(),
            interval: plan.interval,
            partitions: plan.partitions,
            recovery_timeout: plan.patience,
            min_isr: plan.min_isr,
            unclean: plan.unclean,
            members: plan.members,
            kip848_members: plan.subscribers,
            transactions: plan.transactions,
            cleaning: plan.cleaning,
            racks: plan.racks,
            late_ends: plan.late_ends,
            share_groups: crate::ShareGroups::default(),
            bugs: plan.bugs.iter().map(|bug| (*bug).into()).collect(),
            operations: None,
            tiering: false,
            full_check: false,
            rules: replication::Rules::HIGHWATER,
            elr: true,
        }
    }
}

impl RunPlan {
    /// See [`SimPlan::MAX_PARTITIONS`].
    pub const MAX_PARTITIONS: i32 = SimPlan::MAX_PARTITIONS;

    /// See [`SimPlan::script`].
    pub fn script(&self, seed: u64) -> Script {
        SimPlan::from(self).script(seed)
    }

    /// See [`SimPlan::command`].
    pub fn command(&self, seed: u64, only_events: &[u32]) -> String {
        SimPlan::from(self).command(seed, only_events)
    }
}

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
    RandomRun::new(script.clone(), &plan.into()).play(recording)
}

/// See [`RandomRun::shrink`].
pub fn shrink(script: &Script, plan: &RunPlan, budget: usize) -> Option<Shrunk> {
    RandomRun::new(script.clone(), &plan.into()).shrink(budget)
}

#[doc(hidden)]
impl Simulation {
    pub fn random(seed: u64, plan: &RunPlan) -> Result<RunReport> {
        SimPlan::from(plan).run(seed)
    }

    pub fn scripted(script: &Script, plan: &RunPlan) -> Result<RunReport> {
        Self::scripted_and_recorded(script, plan, None)
    }

    pub fn scripted_and_recorded(
        script: &Script,
        plan: &RunPlan,
        recording: Option<&Recording>,
    ) -> Result<RunReport> {
        RandomRun::new(script.clone(), &plan.into()).execute(recording)
    }
}
