//! Lets a recorder watch every message and step of a simulation without changing the run.

use anyhow::Result;
use replication::time::Instant;
use testkit_model::driver::LinkFault;

use super::network::{Delivery, SimMessage};
use super::world::Simulation;

/// Watches a [`Simulation`].
pub trait SimProbe: Send {
    /// A message is being sent. [`SimProbe::on_arrival_known`] or [`SimProbe::on_held`] follows, unless it
    /// is lost.
    fn on_send(&mut self, simulation: &Simulation, message: &SimMessage);

    /// The message that was sent last is held by a fault.
    fn on_held(&mut self);

    /// A message that was sent or released will arrive at `at`.
    fn on_arrival_known(&mut self, message: &SimMessage, at: Instant);

    /// A step has completed.
    ///
    /// # Errors
    /// An error fails the step.
    fn after_step(&mut self, simulation: &Simulation) -> Result<()>;
}

impl Simulation {
    /// Replaces the probe.
    pub fn attach_probe(&mut self, probe: Box<dyn SimProbe>) {
        self.probe = Some(probe);
    }

    /// The network faults that actions have injected, with their ids.
    pub fn link_faults(&self) -> Vec<(u64, LinkFault)> {
        self.actions.links.iter().map(|(id, (fault, _))| (*id, *fault)).collect()
    }

    pub(super) fn probe_send(&mut self, message: &SimMessage) {
        if let Some(mut probe) = self.probe.take() {
            probe.on_send(self, message);
            self.probe = Some(probe);
        }
    }

    pub(super) fn probe_delivery(&mut self, delivery: &Delivery) {
        match (&mut self.probe, delivery) {
            (Some(probe), Delivery::Arrives(at, message)) => probe.on_arrival_known(message, *at),
            (Some(probe), Delivery::Held) => probe.on_held(),
            _ => {}
        }
    }

    pub(super) fn probe_step(&mut self) -> Result<()> {
        let Some(mut probe) = self.probe.take() else { return Ok(()) };
        let result = probe.after_step(self);
        self.probe = Some(probe);
        result
    }
}
