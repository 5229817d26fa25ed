//! Applies the faults of the remote tier that the supervisor publishes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Agent;
use crate::core::Broker;
use crate::internal::{RemoteStorageFault, set_remote_storage_fault};

/// The key under which the supervisor publishes [`TierFaults`].
pub const TIER_FAULTS_KEY: &str = "tier-faults";

/// The fault of each broker that has one, by node id.
pub type TierFaults = BTreeMap<i32, RemoteStorageFault>;

pub(in crate::host) fn attach_tier_faults(agent: &Agent, broker: &Arc<Broker>) {
    let (node, broker) = (broker.node.get(), Arc::downgrade(broker));
    agent.subscribe(TIER_FAULTS_KEY, move |faults: TierFaults| {
        if let Some(broker) = broker.upgrade() {
            set_remote_storage_fault(&broker, faults.get(&node).copied().unwrap_or_default());
        }
    });
}
