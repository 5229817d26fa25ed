//! Client faults on real nodes. The supervisor publishes their rules over the agent link, and
//! decides which of the matches that brokers report are hits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use broker::core::client_faults::rule::RuleSet;
use broker::core::client_faults::{CLAIM_CALL, METADATA_CALL, RULES_KEY};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use testkit_model::{ActiveClientFault, ClientFault, ClientFaultTable, Error, ErrorKind, internal};

use crate::agent::Agents;
use crate::{ActiveLinkFault, Cluster, FaultId, Faults, NodeId};

/// Time allowed for a broker to return its metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// The client faults of a cluster. They can be read and removed without the cluster.
#[derive(Default)]
pub(crate) struct ClientFaults {
    pub(crate) table: Arc<ClientFaultTable>,
    /// Set by the first fault. Locked while publishing, so that nodes end up with the latest rules.
    agents: Mutex<Option<Agents>>,
}

impl std::fmt::Debug for ClientFaults {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.table.fmt(f)
    }
}

/// Brokers read the rules. The host of a remote node logs the descriptions if it clears them.
#[derive(Serialize)]
struct Published {
    #[serde(flatten)]
    rules: RuleSet,
    descriptions: BTreeMap<u64, String>,
    takes_connection: bool,
}

/// A broker's request for a verdict. A remote one may be older, and send only the fault's id.
#[derive(Deserialize)]
#[serde(untagged)]
enum Claim {
    OnConnection(u64, Option<u64>),
    Plain(u64),
}

impl ClientFaults {
    fn connect(&self, agents: &Agents) {
        self.agents.lock().get_or_insert_with(|| {
            let (table, links) = (self.table.clone(), agents.clone());
            agents.serve(CLAIM_CALL, move |node, claim| {
                let (id, connection) = match claim {
                    Claim::OnConnection(id, connection) => (id, connection),
                    Claim::Plain(id) => (id, None),
                };
                let journal = links.journal().zip(connection);
                let sender = journal.map(|(journal, id)| internal::sender(&journal, node, id));
                Ok(internal::decide(&table, id, &sender.unwrap_or_default()))
            });
            agents.clone()
        });
    }

    fn publish(&self) -> Result<()> {
        let agents = self.agents.lock();
        let active = self.table.list().into_iter().filter(|it| !it.is_exhausted());
        let descriptions = active.map(|it| (it.id, format!("client {}", it.fault))).collect();
        let published =
            Published { rules: self.table.rule_set(), descriptions, takes_connection: true };
        let publish = |agents: &Agents| agents.publish_all(RULES_KEY, &published);
        agents
            .as_ref()
            .map_or(Ok(()), publish)
            .context("cannot send the client faults to the nodes")
    }

    pub(crate) fn remove(&self, id: u64, discard: bool) -> Result<Option<ActiveClientFault>> {
        let Some(removed) = self.table.release(id, discard) else { return Ok(None) };
        self.publish()?;
        Ok(Some(removed))
    }

    pub(crate) fn clear(&self) -> Result<usize> {
        let removed = self.table.clear();
        if removed > 0 {
            self.publish()?;
        }
        Ok(removed)
    }
}

/// A fault that is no longer active.
pub(crate) enum RemovedFault {
    Network(ActiveLinkFault),
    Client(Box<ActiveClientFault>),
}

impl Faults {
    /// Injects a fault into matching client requests and returns its id. When this returns, every
    /// running broker applies it, and so will any broker that starts later.
    pub(crate) fn add_client_fault(
        &self,
        fault: &ClientFault,
        agents: &Agents,
        brokers: &[NodeId],
    ) -> Result<u64> {
        let metadata = || newest_metadata(agents, brokers);
        self.client.connect(agents);
        let id = self.client.table.insert(fault, brokers, &metadata, &mut || self.next_id().0)?;
        if let Err(error) = self.client.publish() {
            // Brokers that did get the rule drop it at its first match, which finds no fault.
            self.client.table.remove(id);
            return Err(error);
        }
        Ok(id)
    }

    /// The number of messages that a network or client fault has affected, if it is active.
    pub(crate) fn hits(&self, id: u64) -> Option<u64> {
        let network = self.find(FaultId(id)).map(|fault| fault.hits);
        network.or_else(|| self.client.table.get(id).map(|fault| fault.hits))
    }

    /// Removes the network or client fault with this id, if there is one. The messages or
    /// requests that it holds are delivered, unless `discard` is set.
    pub(crate) fn remove_any(&self, id: FaultId, discard: bool) -> Result<Option<RemovedFault>> {
        if let Some(fault) = self.client.remove(id.0, discard)? {
            return Ok(Some(RemovedFault::Client(Box::new(fault))));
        }
        Ok(self.remove(id, discard).map(RemovedFault::Network))
    }

    /// Removes all network and client faults, and returns their number.
    pub(crate) fn remove_all(&self) -> Result<usize> {
        self.gaps.lock().forget_past();
        Ok(self.remove_if(|_| true) + self.client.clear()?)
    }
}

impl Cluster {
    pub(crate) fn add_client_fault(&self, fault: &ClientFault) -> Result<u64> {
        let brokers: Vec<NodeId> = self.plan.brokers().map(|node| node.id).collect();
        self.faults()?.add_client_fault(fault, self.supervisor.agents()?, &brokers)
    }

    /// The client fault with this id, and its hit count.
    ///
    /// ```no_run
    /// use testkit_cluster::Cluster;
    /// use testkit_model::{Action, ClientFault};
    ///
    /// let mut cluster = Cluster::builder().with_faults(true).start()?;
    /// let fault = ClientFault::disconnect().api("Metadata").count(1);
    /// let id = cluster.perform(&Action::ClientFault(fault))?.fault_ids[0];
    /// assert!(cluster.client(1)?.metadata().is_err());
    /// assert_eq!(cluster.client_fault(id).map(|fault| fault.hits), Some(1));
    /// # anyhow::Ok(())
    /// ```
    pub fn client_fault(&self, id: u64) -> Option<ActiveClientFault> {
        self.faults().ok()?.client.table.get(id)
    }

    /// The client faults, oldest first.
    pub fn client_faults(&self) -> Vec<ActiveClientFault> {
        self.faults().map(|faults| faults.client.table.list()).unwrap_or_default()
    }
}

/// The most recent metadata snapshot among the brokers that respond.
fn newest_metadata(agents: &Agents, brokers: &[NodeId]) -> Result<Vec<u8>> {
    let snapshots =
        agents.call_all::<(i64, Vec<u8>)>(brokers, METADATA_CALL, &(), METADATA_TIMEOUT);
    let newest = snapshots.into_values().flatten().max_by_key(|(offset, _)| *offset);
    let (_, snapshot) = newest.ok_or_else(|| {
        Error::new(ErrorKind::WrongState, "stale-metadata needs a running broker to copy from")
    })?;
    Ok(snapshot)
}
