//! Released interfaces and names, kept for source compatibility.

#![allow(deprecated)]

#[cfg(feature = "host")]
mod renames;
#[cfg(feature = "host")]
mod run;
#[cfg(feature = "host")]
mod steps;

use anyhow::Result;
use testkit::backend::SimBackend;
#[cfg(feature = "host")]
use testkit::backend::{KafkaBackend, RealBackend};
#[cfg(feature = "host")]
use testkit::real::ClusterBuilder;

#[cfg(feature = "host")]
pub use self::run::{run, run as tell, run_portable, run_portable as tell_plainly};
#[cfg(feature = "host")]
pub use crate::{Failure as Broken, Runner as Story, unsupported_on_real as keeps_from_reality};

impl crate::file::ScenarioFile {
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
