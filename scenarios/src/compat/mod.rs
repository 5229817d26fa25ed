//! Released interfaces and names, kept for source compatibility.

#![allow(deprecated)]

#[cfg(feature = "host")]
mod renames;
#[cfg(feature = "host")]
mod run;
#[cfg(feature = "host")]
mod scenario;
#[cfg(feature = "host")]
mod steps;

use anyhow::Result;
use testkit::backend::{ClusterRequirements, SimBackend};
#[cfg(feature = "host")]
use testkit::backend::{KafkaBackend, RealBackend};
use testkit::invariants::FaultModel;
use testkit::model::ClusterSetup;
#[cfg(feature = "host")]
use testkit::real::ClusterBuilder;

#[cfg(feature = "host")]
pub use self::run::{run, run as tell, run_portable, run_portable as tell_plainly};
#[cfg(feature = "host")]
pub use self::scenario::{
    Scenario, find, list, select, unsupported_on_real, unsupported_on_real as keeps_from_reality,
};
#[cfg(feature = "host")]
pub use crate::{Failure as Broken, Runner as Story};

fn leak(text: &str) -> &'static str {
    text.to_owned().leak()
}

fn requirements(cluster: &ClusterSetup, model: FaultModel) -> ClusterRequirements {
    let settings = cluster.settings().into_iter().map(|(key, value)| (leak(key), leak(value)));
    ClusterRequirements {
        nodes: cluster.brokers,
        settings: Vec::from_iter(settings).leak(),
        log_dirs: cluster.log_dirs,
        power_fails: model.lossy_crashes,
        racks: cluster.racks,
        first_voters: cluster.initial_voters.unwrap_or(0),
    }
}

impl crate::file::ScenarioFile {
    /// The file's cluster, apart from dedicated controllers. The settings are leaked, so call this
    /// once per file.
    #[doc(hidden)]
    pub fn requirements(&self) -> ClusterRequirements {
        requirements(&self.cluster, self.fault_model())
    }

    /// Starts the file's cluster in the simulator.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn start_simulated(&self, seed: u64) -> Result<SimBackend> {
        SimBackend::on(self.simulation(seed)?)
    }

    /// Starts the file's cluster on Highwater nodes. `builder` selects how they are run.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    #[cfg(feature = "host")]
    pub fn start_real(&self, builder: ClusterBuilder) -> Result<RealBackend> {
        RealBackend::from_setup(&self.cluster, builder)
    }

    /// Starts the file's cluster on Apache Kafka.
    ///
    /// # Errors
    /// Fails if Kafka or Java is not installed, or the cluster does not start.
    #[cfg(feature = "host")]
    pub fn start_kafka(&self) -> Result<KafkaBackend> {
        KafkaBackend::kafka_from_setup(&self.cluster)
    }
}
