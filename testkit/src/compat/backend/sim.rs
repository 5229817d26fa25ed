//! [`SimBackend`]: the adapter around a simulation.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use protocol::NodeId;

use super::adapter::Adapted;
use super::{ClusterRequirements, Node, PartitionView, Process, ReplicaView};
use crate::compat::Released;
use crate::harness::Harness;
use crate::history::Recorder;
use crate::invariants::FaultModel;
use crate::model::ClusterSetup;
use crate::model::driver::DEFAULT_TIMEOUT;
use crate::sim::{SimConfig, SimSetup, Simulation};

/// A backend that runs a deterministic simulated cluster.
#[derive(Debug)]
pub struct SimBackend(Harness<Simulation>);

impl Adapted for SimBackend {
    type Host = Simulation;

    fn harness(&self) -> &Harness<Simulation> {
        &self.0
    }

    fn harness_mut(&mut self) -> &mut Harness<Simulation> {
        &mut self.0
    }
}

impl SimBackend {
    /// Starts a simulated cluster and waits until every broker is live.
    pub fn start(needs: ClusterRequirements, seed: u64) -> Result<Self> {
        Self::from_setup(&needs.into(), needs.fault_model(), seed)
    }

    /// Starts a simulated cluster whose invariant checker allows for the faults in `model`.
    pub fn from_setup(setup: &ClusterSetup, model: FaultModel, seed: u64) -> Result<Self> {
        Harness::simulated(SimSetup::of(setup.clone(), seed).with_model(model)).map(Self)
    }

    /// The simulator's configuration for `setup`, apart from its dedicated controllers.
    pub fn config_for(setup: &ClusterSetup, model: FaultModel, seed: u64) -> Result<SimConfig> {
        Ok(SimConfig::from(&SimSetup::of(setup.clone(), seed).with_model(model)))
    }

    /// Wraps a simulation, and waits until every broker is live.
    pub fn on(mut simulation: Simulation) -> Result<Self> {
        simulation.wait_until_all_live()?;
        Ok(Self(Harness::new(simulation)))
    }

    /// Returns the underlying simulation.
    pub fn simulation(&mut self) -> &mut Simulation {
        self.0.host_mut()
    }

    /// Records subsequent client operations in `recorder`.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.0.record_history(recorder);
    }
}

impl Released for Simulation {
    fn states(&self) -> BTreeMap<Node, Process> {
        let state = |id: NodeId| match (self.node(id).running(), self.node(id).is_responsive()) {
            (None, _) => Process::IsDown,
            (Some(_), true) => Process::Runs,
            (Some(_), false) => Process::IsFrozen,
        };
        self.node_ids().iter().map(|id| (id.get(), state(*id))).collect()
    }

    fn held_count(&self, fault: u64) -> Option<u64> {
        self.fault_hits(fault)
    }

    fn heal_partitions(&mut self) -> Result<()> {
        self.network.heal();
        Ok(())
    }

    fn add_topic(
        &mut self,
        topic: &str,
        replicas: &[Node],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.create_topic(topic, &[replicas], configs)?;
        self.run_until("every replica to know its role", DEFAULT_TIMEOUT, |simulation| {
            replicas.iter().map(|node| NodeId(*node)).all(|node| {
                let facts = simulation.replica(node, topic, 0);
                simulation.node(node).running().is_none()
                    || facts.is_some_and(|facts| facts.leader != NodeId::NONE)
            })
        })
    }

    // Unlike a snapshot, these see the state of frozen nodes and of a quorum that is down.
    fn partition_view(&self, topic: &str) -> Result<PartitionView> {
        let image = self.partition_image(topic, 0).context("no such partition")?;
        let isr = image.isr.iter().map(|id| id.get()).collect();
        Ok(PartitionView {
            leader: image.leader.get(),
            leader_epoch: image.leader_epoch.get(),
            isr,
        })
    }

    fn replica_view(&self, node: Node, topic: &str) -> Result<ReplicaView> {
        let facts = self.replica(NodeId(node), topic, 0);
        let facts = facts.with_context(|| format!("b{node} has no replica of {topic}"))?;
        Ok(ReplicaView {
            leads: facts.is_leader,
            leader_epoch: facts.leader_epoch.get(),
            isr: facts.effective_isr.iter().map(|id| id.get()).collect(),
            high_watermark: facts.high_watermark.get(),
            log_end: facts.log_end.get(),
        })
    }

    fn log_values(&self, node: Node, topic: &str) -> Result<Vec<(i64, String)>> {
        let values = self.values(NodeId(node), topic, 0).into_iter();
        Ok(values.map(|(at, value)| (at.get(), String::from_utf8_lossy(&value).into())).collect())
    }
}
