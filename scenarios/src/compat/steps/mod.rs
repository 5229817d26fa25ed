//! The released steps that actions have replaced. Each prints its line and calls the [`Backend`],
//! which may be a user's own.

mod controllers;
mod faults;
mod producers;
mod requests;
mod state;
mod transactions;

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Backend, Capability, Node, backend_of, backend_ref};

use super::Scenario;
use crate::runner::{Runner, TOPIC};

impl Runner<'_> {
    pub(super) fn backend(&mut self) -> &mut dyn Backend {
        backend_of(&mut self.cluster)
    }

    fn backend_ref(&self) -> &dyn Backend {
        backend_ref(&self.cluster)
    }

    /// For a request whose handle the script gets, which other steps pass to the harness.
    fn requests(&mut self) -> &mut dyn Backend {
        &mut self.cluster
    }

    fn until_backend(
        &mut self,
        what: &str,
        mut reached: impl FnMut(&mut dyn Backend) -> bool,
    ) -> Result<()> {
        self.backend().wait(what, &mut reached)?;
        self.report(&format!("now {what}"), ())
    }

    /// Creates the topic that a [`Scenario`] describes. The action would wait for more, which would
    /// shift the times in a user's transcripts.
    pub(super) fn create_topic_of(&mut self, scenario: &Scenario) -> Result<()> {
        self.watch(TOPIC, 0);
        self.backend().create_topic(TOPIC, scenario.replicas, scenario.configs)?;
        self.step(&format!("create a topic with replicas {:?}", scenario.replicas))
    }

    /// Returns whether the script may use a capability. Pipelining needs only a client, so portable
    /// runs allow it too.
    pub fn can(&self, capability: Capability) -> bool {
        (!self.is_portable() || capability == Capability::Connections)
            && self.backend_ref().can(capability)
    }

    /// Lets the cluster run for `time`.
    pub fn run_for(&mut self, time: Duration) -> Result<()> {
        self.step(&format!("wait {time:?}"))?;
        self.backend().pass(time)
    }

    /// Returns the simulated time since the cluster started, or `None` on other backends.
    pub fn exact_time(&self) -> Option<Duration> {
        if self.can(Capability::ExactMoments) { self.backend_ref().exact_time() } else { None }
    }

    /// Waits long enough for every broker to send a heartbeat.
    pub fn pass_heartbeats(&mut self) -> Result<()> {
        self.backend().pass_heartbeats()
    }

    /// Counts `node`'s events of one kind. Complete only with [`Capability::Events`].
    pub fn count(&mut self, node: Node, kind: &str) -> Result<usize> {
        self.flush()?;
        Ok(self.events.iter().filter(|event| event.node == node && event.kind == kind).count())
    }
}
