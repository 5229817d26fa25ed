//! Waits on a running cluster. All of them fail as soon as a node exits unexpectedly.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use protocol::messages::MetadataResponse;
use testkit_client::{Client, ClientSecurity};
use testkit_model::wait::until;
use testkit_model::{Action, Condition, Error, Outcome};

use crate::observe::live_nodes;
use crate::{Cluster, ClusterDriver, KafkaCluster, KafkaDriver, NodeId};

const ALL_LIVE: &str = "all brokers to be live on all nodes";

impl Cluster {
    /// Performs [`Action::Wait`], and fails early with a node's output if it exits unexpectedly.
    ///
    /// # Errors
    /// A node exits, or see [`Cluster::perform`].
    pub fn wait(&mut self, condition: Condition) -> Result<Outcome, Error> {
        let engine = self.engine.clone();
        engine.perform(&mut ClusterDriver::from(self).failing_on_exit(), &Action::Wait(condition))
    }

    /// Waits for what a [`Condition`] cannot express: until `probe` returns `Ok(Ok(value))`. It
    /// returns `Ok(Err(state))` to describe what it observed instead. Its errors are retried too.
    ///
    /// # Errors
    /// A node exits unexpectedly, or the timeout expires. The message then includes the last state.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        mut probe: impl FnMut(&Cluster) -> Result<Result<T, String>>,
    ) -> Result<T> {
        Ok(until(&mut ClusterDriver::from(self).failing_on_exit(), what, |driver| {
            let observed = driver.with(|cluster| probe(cluster));
            Ok(observed.unwrap_or_else(|error| Err(format!("{error:#}"))))
        })?)
    }

    /// Waits until every running broker reports exactly the running brokers as live. Unlike
    /// [`Condition::live`], this does not accept a restarted broker's previous registration.
    ///
    /// # Errors
    /// See [`Cluster::wait_for`].
    pub fn wait_until_all_live(&mut self) -> Result<()> {
        let (mut brokers, timeout) = (self.responsive_brokers(), self.plan.spec.timeout);
        for (node, address) in &mut brokers {
            *address = self.plan.supervisor_address(self.layout(*node));
        }
        let (security, check) = (self.plan.supervisor_security(), all_live(&brokers));
        self.wait_for(ALL_LIVE, |_| Ok(check_each(&brokers, &security, timeout, &check)))
    }
}

impl KafkaCluster {
    /// See [`Cluster::wait_until_all_live`].
    ///
    /// # Errors
    /// A node exits or the wait times out.
    pub fn wait_until_all_live(&self) -> Result<()> {
        self.wait_for_metadata(ALL_LIVE, &all_live(&self.responsive_brokers()))
    }

    pub(crate) fn wait_for_metadata(&self, what: &str, check: MetadataCheck<'_>) -> Result<()> {
        let brokers = self.responsive_brokers();
        Ok(until(&mut KafkaDriver(self), what, |_| {
            self.check_alive()?;
            Ok(check_each(&brokers, &ClientSecurity::default(), Self::TIMEOUT, check))
        })?)
    }
}

/// Accepts a broker's metadata, or describes what is wrong with it.
type MetadataCheck<'a> = &'a dyn Fn(&MetadataResponse) -> Result<(), String>;

fn check_each(
    brokers: &BTreeMap<NodeId, String>,
    security: &ClientSecurity,
    timeout: Duration,
    check: MetadataCheck<'_>,
) -> Result<(), String> {
    brokers.iter().try_for_each(|(node, address)| {
        let client = Client::connect_with(address, timeout, security);
        let response = client.and_then(|client| client.internal().metadata());
        let checked = response.map_err(|error| format!("{error:#}")).and_then(|it| check(&it));
        checked.map_err(|state| format!("node {node}: {state}"))
    })
}

fn all_live(
    brokers: &BTreeMap<NodeId, String>,
) -> impl Fn(&MetadataResponse) -> Result<(), String> {
    move |metadata| match live_nodes(metadata) {
        live if live.iter().eq(brokers.keys()) => Ok(()),
        live => Err(format!("the live brokers are {live:?}")),
    }
}
