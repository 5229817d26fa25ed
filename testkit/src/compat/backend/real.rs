//! [`RealBackend`] and [`KafkaBackend`]: the adapter around any [`RealCluster`].

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};

use super::adapter::Adapted;
use super::without_actions::WithoutActions;
use super::{ClusterRequirements, Node, PartitionView, Process, ReplicaView};
use crate::compat::Released;
use crate::harness::{Harness, Host, as_text};
use crate::history::Recorder;
use crate::metrics::MetricsPage;
use crate::model::{Action, ClusterSetup, Driver, Engine};
use crate::real::internal::start_kafka;
use crate::real::{
    Cluster, ClusterBuilder, FaultId, FaultKind, KafkaCluster, NodeState, RealCluster,
    partitions_of,
};

/// A backend that runs real processes, by default Highwater's.
#[derive(Debug)]
pub struct RealBackend<C = Cluster>(Harness<AnyCluster<C>>);

/// A backend that runs Apache Kafka processes.
pub type KafkaBackend = RealBackend<KafkaCluster>;

/// Makes a host of a cluster that may be a user's own.
#[derive(Debug)]
pub struct AnyCluster<C>(C);

impl<C: RealCluster> Adapted for RealBackend<C> {
    type Host = AnyCluster<C>;

    fn harness(&self) -> &Harness<Self::Host> {
        &self.0
    }

    fn harness_mut(&mut self) -> &mut Harness<Self::Host> {
        &mut self.0
    }
}

impl RealBackend<Cluster> {
    /// Starts a cluster and waits until every broker is live.
    pub fn start(needs: ClusterRequirements) -> Result<Self> {
        Self::start_with(needs, Cluster::builder())
    }

    /// Like [`RealBackend::start`], with a custom builder, for example to select the binary.
    pub fn start_with(needs: ClusterRequirements, builder: ClusterBuilder) -> Result<Self> {
        Self::from_setup(&with_static_quorum(needs), builder)
    }

    /// Starts a Highwater cluster. `builder` selects how the nodes are run.
    pub fn from_setup(setup: &ClusterSetup, builder: ClusterBuilder) -> Result<Self> {
        Harness::traced(builder.setup(setup), AnyCluster).map(Self)
    }

    /// Returns the nodes' JSON Lines trace file, which is deleted when the backend is dropped.
    pub fn trace_file(&self) -> Option<&Path> {
        self.0.trace_file()
    }
}

/// The real backends have always ignored `first_voters`.
fn with_static_quorum(needs: ClusterRequirements) -> ClusterSetup {
    ClusterRequirements { first_voters: 0, ..needs }.into()
}

impl RealBackend<KafkaCluster> {
    /// Starts a Kafka cluster and waits until every broker is live.
    pub fn start_kafka(needs: ClusterRequirements) -> Result<Self> {
        Self::kafka_from_setup(&with_static_quorum(needs))
    }

    /// Starts an Apache Kafka cluster, with one log directory per broker.
    pub fn kafka_from_setup(setup: &ClusterSetup) -> Result<Self> {
        start_kafka(setup, None).map(Self::on)
    }

    /// Restarts or resumes every node and deletes all topics, ready for the next scenario.
    pub fn clear(&mut self) -> Result<()> {
        Ok(self.0.perform(&Action::Reset).map(drop)?)
    }
}

impl<C: RealCluster> RealBackend<C> {
    /// Wraps a running cluster.
    pub fn on(cluster: C) -> Self {
        Self(Harness::new(AnyCluster(cluster)))
    }

    /// Returns the underlying cluster.
    pub fn cluster(&mut self) -> &mut C {
        &mut self.0.host_mut().0
    }

    /// Records subsequent client operations in `recorder`.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.0.record_history(recorder);
    }
}

impl<C: RealCluster> Host for AnyCluster<C> {
    fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver)) {
        if let Some(mut driver) = self.0.driver() {
            return call(driver.as_mut());
        }
        match self.0.ours_mut() {
            Some(ours) => ours.lend(call),
            None => call(&mut WithoutActions(&mut self.0)),
        }
    }

    fn shared_engine(&self) -> Option<&Engine> {
        self.0.ours().map(Cluster::engine)
    }

    fn scrape(&self, node: Node) -> Option<MetricsPage> {
        self.0.ours()?.scrape(node)
    }
}

/// A host that is a [`RealCluster`], or wraps one.
pub trait Real {
    fn real(&self) -> &dyn RealCluster;
    fn real_mut(&mut self) -> &mut dyn RealCluster;
}

impl Real for Cluster {
    fn real(&self) -> &dyn RealCluster {
        self
    }

    fn real_mut(&mut self) -> &mut dyn RealCluster {
        self
    }
}

impl Real for KafkaCluster {
    fn real(&self) -> &dyn RealCluster {
        self
    }

    fn real_mut(&mut self) -> &mut dyn RealCluster {
        self
    }
}

impl<C: RealCluster> Real for AnyCluster<C> {
    fn real(&self) -> &dyn RealCluster {
        &self.0
    }

    fn real_mut(&mut self) -> &mut dyn RealCluster {
        &mut self.0
    }
}

impl<T: Real> Released for T {
    fn released_name(&self) -> Option<&'static str> {
        Some(self.real().kind())
    }

    fn states(&self) -> BTreeMap<Node, Process> {
        let state = |node| match self.real().state(node) {
            NodeState::Runs => Process::Runs,
            NodeState::IsFrozen => Process::IsFrozen,
            NodeState::IsDown | NodeState::HasFailed => Process::IsDown,
        };
        self.real().nodes().into_iter().map(|node| (node, state(node))).collect()
    }

    fn addresses(&self) -> BTreeMap<Node, String> {
        let running = self.states().into_iter().filter(|(_, state)| *state == Process::Runs);
        running.map(|(node, _)| (node, self.real().address(node))).collect()
    }

    fn held_count(&self, fault: u64) -> Option<u64> {
        self.real().ours()?.held(FaultId(fault)).ok()
    }

    fn heal_partitions(&mut self) -> Result<()> {
        if let Some(ours) = self.real().ours() {
            ours.faults()?.heal(|fault| fault.harm == FaultKind::Cut);
        }
        Ok(())
    }

    fn add_topic(
        &mut self,
        topic: &str,
        replicas: &[Node],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.real_mut().create_topic(topic, &[replicas], configs)
    }

    fn partition_view(&self, topic: &str) -> Result<PartitionView> {
        let known = self.real().partition(topic, 0)?;
        Ok(PartitionView {
            leader: known.leader_id,
            leader_epoch: known.leader_epoch,
            isr: known.isr_nodes,
        })
    }

    fn replica_view(&self, node: Node, topic: &str) -> Result<ReplicaView> {
        ensure!(self.real().state(node) == NodeState::Runs, "b{node} is not running");
        let log_end = self.log_values(node, topic)?.last().map_or(0, |(offset, _)| offset + 1);
        let mut client = self.real().client(node)?;
        // Only a leader serves ListOffsets. Metadata may be ahead of the replica's role.
        let leads = client.list_offset(topic, 0, -2).is_ok_and(|(error_code, _)| error_code == 0);
        // Offset 0 may have been deleted, so fall back to the log end.
        let mut reported = client.fetch(topic, 0, 0)?;
        if reported.error_code != 0 {
            reported = client.fetch(topic, 0, log_end)?;
        }
        let high_watermark = if reported.error_code == 0 { reported.high_watermark } else { -1 };
        let known = partitions_of(&client.metadata()?, topic);
        let known = known.into_iter().find(|it| it.partition_index == 0);
        let (leader_epoch, mut isr) =
            known.map_or((-1, Vec::new()), |it| (it.leader_epoch, it.isr_nodes));
        isr.retain(|_| leads);
        isr.sort_unstable();
        Ok(ReplicaView { leads, leader_epoch, isr, high_watermark, log_end })
    }

    fn log_values(&self, node: Node, topic: &str) -> Result<Vec<(i64, String)>> {
        self.real().read_replica(node, topic, 0).map(as_text)
    }
}
