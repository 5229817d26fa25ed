//! Lets another thread follow and act on the cluster of [`crate::foreground`]. Everything is read
//! over the agent links, so the nodes may run on other hosts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use broker::core::details::{CoordinatorView, RecordContents};
use broker::host::agent::{
    CONTENTS, GROUPS, PARTITION, PartitionReport, PartitionRequest, TRACE, TraceBatch,
};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use testkit_model::driver::LinkFault;
use testkit_model::journal::Journal;
use testkit_model::{Action, Engine, Error, Outcome, Snapshot};

use crate::agent::Agents;
use crate::driver::ClusterDriver;
use crate::{Cluster, Faults, LinkFilter, NodeId};

/// Time after which a node's report is left out.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A cluster that is shared with its supervisor and control API. Cheap to clone.
#[derive(Clone)]
pub struct SharedCluster {
    cluster: Arc<Mutex<Cluster>>,
    agents: Agents,
    faults: Faults,
    engine: Engine,
}

impl SharedCluster {
    pub(crate) fn new(cluster: &Arc<Mutex<Cluster>>) -> Result<Self> {
        let locked = cluster.lock();
        Ok(Self {
            cluster: cluster.clone(),
            agents: locked.supervisor.agents()?.clone(),
            faults: locked.faults()?.clone(),
            engine: locked.engine().clone(),
        })
    }

    /// Makes every node stream its trace events from now on, also after a restart. `receive` runs
    /// on the thread of the agent links, so it must not block.
    ///
    /// # Errors
    /// A running node does not confirm the change.
    pub fn stream_trace(
        &self,
        receive: impl Fn(NodeId, TraceBatch) + Send + Sync + 'static,
    ) -> Result<()> {
        self.agents.serve(TRACE, move |node, batch| {
            receive(node, batch);
            Ok(())
        });
        self.agents.publish_all(TRACE, &true)
    }

    /// Makes the brokers report their clients' requests to `journal`, or stops that. The journal of
    /// the control API is separate, and is not affected.
    ///
    /// # Errors
    /// A running node does not confirm the change.
    pub fn observe_clients(&self, journal: Option<Journal>) -> Result<()> {
        self.agents.observe_clients(journal)
    }

    /// See [`Cluster::snapshot`].
    pub fn snapshot(&self, internal: bool) -> Snapshot {
        let source = self.cluster.lock().snapshot_source();
        source.snapshot(internal)
    }

    /// The state for one partition of those `nodes` that respond.
    pub fn partition(
        &self,
        nodes: &[NodeId],
        request: &PartitionRequest,
    ) -> BTreeMap<NodeId, PartitionReport> {
        self.reports(nodes, PARTITION, request)
    }

    /// The requested records in the replicas of those `nodes` that respond.
    pub fn contents(
        &self,
        nodes: &[NodeId],
        request: &PartitionRequest,
    ) -> BTreeMap<NodeId, Vec<RecordContents>> {
        self.reports(nodes, CONTENTS, request)
    }

    /// The groups that each of `nodes` coordinates, if it responds.
    pub fn groups(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, CoordinatorView> {
        self.reports(nodes, GROUPS, &())
    }

    fn reports<T: DeserializeOwned>(
        &self,
        nodes: &[NodeId],
        name: &str,
        request: &impl Serialize,
    ) -> BTreeMap<NodeId, T> {
        let reports = self.agents.call_all(nodes, name, request, REPORT_TIMEOUT);
        reports.into_iter().filter_map(|(node, report)| Some((node, report.ok()?))).collect()
    }

    /// The active network faults, with their ids.
    pub fn link_faults(&self) -> Vec<(u64, LinkFault)> {
        let faults = self.faults.active().into_iter().map(|fault| {
            let LinkFilter { from, to, plane } = fault.filter;
            (fault.id.0, LinkFault { effect: fault.effect, from, to, plane })
        });
        faults.collect()
    }

    /// The ids and descriptions of the client faults that can still match a request.
    pub fn client_faults(&self) -> Vec<(u64, String)> {
        let faults = self.cluster.lock().client_faults();
        let active = faults.into_iter().filter(|active| !active.is_exhausted());
        active.map(|active| (active.id, active.fault.to_string())).collect()
    }

    /// Describes the faults that remote nodes cleared when they lost an earlier supervisor.
    pub fn cleared_faults(&self) -> Vec<String> {
        self.faults.cleared()
    }

    /// A sentence for each fault that a remote node stopped applying for a while.
    pub fn fault_lapses(&self) -> Vec<String> {
        self.faults.lapses()
    }

    /// See [`Cluster::perform`]. Other threads can use the cluster while this waits.
    ///
    /// # Errors
    /// See [`testkit_model::ErrorKind`].
    pub fn perform(&self, action: &Action) -> Result<Outcome, Error> {
        let mut outcome = self.engine.perform(&mut ClusterDriver::shared(&self.cluster), action)?;
        self.faults.add_warnings(&mut outcome.summary, &outcome.fault_ids);
        Ok(outcome)
    }
}
