//! Starts each backend from a [`ClusterSetup`].

use std::collections::BTreeMap;

use anyhow::Result;

#[cfg(feature = "host")]
use super::RealBackend;
use super::{ClusterRequirements, SimBackend};
use crate::invariants::FaultModel;
use crate::model::{BackendKind, ClusterSetup};
#[cfg(feature = "host")]
use crate::real::{Cluster, ClusterBuilder, KafkaCluster};
use crate::sim::{SimConfig, SimSetup};

impl From<ClusterRequirements> for ClusterSetup {
    fn from(needs: ClusterRequirements) -> Self {
        let mut setup = ClusterSetup::with_brokers(needs.nodes);
        (setup.log_dirs, setup.racks) = (needs.log_dirs, needs.racks);
        setup.initial_voters = Some(needs.first_voters).filter(|voters| *voters > 0);
        needs.settings.iter().fold(setup, |setup, (key, value)| setup.set(key, value))
    }
}

impl SimBackend {
    /// Starts a simulated cluster whose invariant checker allows for the faults in `model`.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn from_setup(setup: &ClusterSetup, model: FaultModel, seed: u64) -> Result<Self> {
        Self::on(SimSetup::of(setup.clone(), seed).with_model(model).start()?)
    }

    /// The simulator's configuration for `setup`, apart from its dedicated controllers.
    ///
    /// # Errors
    /// None: invalid values are reported when the simulation starts.
    pub fn config_for(setup: &ClusterSetup, model: FaultModel, seed: u64) -> Result<SimConfig> {
        Ok(SimConfig::from(&SimSetup::of(setup.clone(), seed).with_model(model)))
    }
}

#[cfg(feature = "host")]
impl RealBackend<Cluster> {
    /// Starts a Highwater cluster. `builder` selects how the nodes are run.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn from_setup(setup: &ClusterSetup, builder: ClusterBuilder) -> Result<Self> {
        Self::from_builder(builder.setup(setup))
    }
}

#[cfg(feature = "host")]
impl RealBackend<KafkaCluster> {
    /// Starts an Apache Kafka cluster, with one log directory per broker.
    ///
    /// # Errors
    /// Fails if Kafka or Java is not installed, or the cluster does not start.
    pub fn kafka_from_setup(setup: &ClusterSetup) -> Result<Self> {
        anyhow::ensure!(setup.initial_voters.is_none(), "the kafka backend has a static quorum");
        let settings = Vec::from_iter(setup.properties(BackendKind::Kafka));
        Ok(Self::on(KafkaCluster::start_with_controllers(
            &KafkaCluster::script()?,
            setup.brokers,
            setup.dedicated_controllers(),
            setup.racks,
            &settings,
        )?))
    }
}

/// The configuration of every node of a Highwater or Kafka cluster.
pub fn real_settings(setup: &ClusterSetup) -> BTreeMap<&str, &str> {
    setup.properties(BackendKind::Real)
}
