//! The clusters that a [`Harness`] can own. Those with sockets are in `real`.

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
