//! The clusters that a [`Harness`] can own, and how each is started.

use anyhow::Result;

use super::Harness;
use crate::model::{Driver, Engine};
use crate::sim::{SimSetup, Simulation};

/// A running cluster that lends its [`Driver`]: a [`Simulation`], a `Cluster`, a `KafkaCluster`, or
/// any other driver in a `Box<dyn Driver>`. The trait is sealed.
pub trait Host: crate::compat::Released {
    /// Calls `call` once with the cluster's primitives.
    #[doc(hidden)]
    fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver));

    /// The engine of the cluster's own `perform`, so that both know the same faults and records.
    #[doc(hidden)]
    fn shared_engine(&self) -> Option<&Engine> {
        None
    }

    /// The simulation, if the cluster is one.
    fn simulation(&self) -> Option<&Simulation> {
        None
    }

    /// Scrapes the metrics of a real Highwater node.
    #[cfg(feature = "host")]
    fn scrape(&self, _node: crate::model::NodeId) -> Option<crate::metrics::MetricsPage> {
        None
    }
}

pub(super) fn drive<T>(
    host: &mut (impl Host + ?Sized),
    call: impl FnOnce(&mut dyn Driver) -> T,
) -> T {
    let (mut call, mut result) = (Some(call), None);
    host.lend(&mut |driver| result = call.take().map(|call| call(driver)));
    result.expect("a host lends its driver once")
}

impl Host for Box<dyn Driver + '_> {
    fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver)) {
        call(self.as_mut());
    }
}

impl Host for Simulation {
    fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver)) {
        call(&mut self.driver());
    }

    fn shared_engine(&self) -> Option<&Engine> {
        Some(self.engine())
    }

    fn simulation(&self) -> Option<&Simulation> {
        Some(self)
    }
}

impl Harness<Simulation> {
    /// Starts a simulated cluster and waits until every broker is live.
    ///
    /// # Errors
    /// The setup is invalid, or the cluster does not start.
    pub fn simulated(setup: SimSetup) -> Result<Self> {
        let mut simulation = setup.start()?;
        simulation.wait_until_all_live()?;
        Ok(Self::new(simulation))
    }
}

#[cfg(feature = "host")]
mod real {
    use std::path::Path;

    use anyhow::Result;

    use super::super::trace_tail::TraceTail;
    use super::{Driver, Engine, Harness, Host};
    use crate::metrics::MetricsPage;
    use crate::model::driver::DEFAULT_TIMEOUT;
    use crate::model::{BackendKind, ClusterSetup, NodeId};
    use crate::real::{Cluster, ClusterBuilder, ClusterDriver, KafkaCluster, KafkaDriver};

    impl Host for Cluster {
        fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver)) {
            call(&mut ClusterDriver::from(self));
        }

        fn shared_engine(&self) -> Option<&Engine> {
            Some(self.engine())
        }

        fn scrape(&self, node: NodeId) -> Option<MetricsPage> {
            self.metrics(node).ok()
        }
    }

    impl Host for KafkaCluster {
        fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver)) {
            call(&mut KafkaDriver(&*self));
        }

        fn shared_engine(&self) -> Option<&Engine> {
            Some(self.engine())
        }
    }

    impl Harness<Cluster> {
        /// Starts Highwater nodes with fault injection, metrics and a trace, and waits until every
        /// broker is live. `builder` selects how the nodes are run.
        ///
        /// # Errors
        /// The `highwater` binary is missing, or the cluster does not start.
        pub fn real(setup: &ClusterSetup, builder: ClusterBuilder) -> Result<Self> {
            Self::traced(builder.setup(setup), |cluster| cluster)
        }
    }

    impl<H: Host> Harness<H> {
        pub(crate) fn traced(builder: ClusterBuilder, host: fn(Cluster) -> H) -> Result<Self> {
            let trace = TraceTail::new()?;
            let builder = builder.set("highwater.trace.file", trace.path().display());
            let builder = builder.timeout(DEFAULT_TIMEOUT).with_metrics(true).with_faults(true);
            Ok(Self { trace: Some(trace), ..Self::new(host(builder.start()?)) })
        }

        /// The JSON Lines trace of the nodes that [`Harness::real`] started. The file is deleted
        /// when the harness is dropped.
        pub fn trace_file(&self) -> Option<&Path> {
            self.trace.as_ref().map(TraceTail::path)
        }
    }

    impl Harness<KafkaCluster> {
        /// Starts Apache Kafka, with one log directory per broker, and waits until every broker is
        /// live.
        ///
        /// # Errors
        /// Kafka or Java is not installed, or the cluster does not start.
        pub fn kafka(setup: &ClusterSetup) -> Result<Self> {
            start_kafka(setup).map(Self::new)
        }
    }

    pub(crate) fn start_kafka(setup: &ClusterSetup) -> Result<KafkaCluster> {
        anyhow::ensure!(setup.initial_voters.is_none(), "the kafka backend has a static quorum");
        let settings = Vec::from_iter(setup.properties(BackendKind::Kafka));
        let (script, controllers) = (KafkaCluster::script()?, setup.dedicated_controllers());
        KafkaCluster::start_with_controllers(
            &script,
            setup.brokers,
            controllers,
            setup.racks,
            &settings,
        )
    }
}
#[cfg(feature = "host")]
pub(crate) use real::start_kafka;
