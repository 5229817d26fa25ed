//! Shows that the invariants can fail. Each historical bug in `replication::bugs` has a scripted
//! case that violates an invariant only with the bug enabled, and a random search that finds it.

mod scripted;
mod search;
mod share_groups;
mod shrinking;
mod tiering;

use anyhow::Result;
use replication::bugs::HistoricalBug;
use testkit::invariants::{FaultModel, Violation};
use testkit::sim::{SimSetup, Simulation};

use crate::support::cluster_of;

/// A cluster configuration and a script that exposes one bug.
struct Case {
    bug: HistoricalBug,
    /// The invariant violated with the bug enabled.
    violates: &'static str,
    seed: u64,
    nodes: i32,
    replicas: &'static [i32],
    /// The topic's configuration. If it has any, the cluster has tiered storage.
    configs: &'static [(&'static str, &'static str)],
    min_isr: usize,
    model: FaultModel,
    script: fn(&mut Simulation) -> Result<()>,
}

impl Case {
    const DEFAULT: Case = Case {
        bug: HistoricalBug::ALL[0],
        violates: "",
        seed: 11,
        nodes: 3,
        replicas: &[1, 2, 3],
        configs: &[],
        min_isr: 1,
        model: FaultModel { unclean_elections: false, lossy_crashes: false },
        script: |_| Ok(()),
    };

    fn play(&self, bugs: &[HistoricalBug]) -> Result<()> {
        let mut config = SimSetup::new(self.seed)
            .set("min.insync.replicas", self.min_isr)
            .set("remote.log.storage.system.enable", !self.configs.is_empty())
            .set("remote.log.manager.task.interval.ms", 100)
            .set("unclean.leader.election.enable", self.model.unclean_elections);
        config.cluster.brokers = self.nodes;
        config.model = self.model;
        config.bugs = bugs.to_vec();
        let mut simulation = cluster_of(config, self.replicas, self.configs)?;
        (self.script)(&mut simulation)?;
        simulation.check_everything()
    }

    /// Runs the script with the bug disabled, then enabled.
    fn verify(&self) {
        if let Err(error) = self.play(&[]) {
            panic!("failed with {:?} disabled: {error:?}", self.bug);
        }
        let Err(error) = self.play(&[self.bug]) else {
            panic!("no invariant was violated with {:?} enabled", self.bug);
        };
        match error.downcast_ref::<Violation>() {
            Some(violation) => {
                println!("{:?}: {violation}", self.bug);
                assert_eq!(violation.invariant, self.violates, "{error:?}");
            }
            None => {
                panic!("{:?} failed the script without violating an invariant: {error:?}", self.bug)
            }
        }
    }
}
