//! What the adapter needs from a host beyond its driver: queries through a shared reference, and
//! the operations whose released meaning differs between the simulator and real clusters.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::backend::{Node, PartitionView, Process, ReplicaView};
use crate::harness::Host;
#[cfg(feature = "host")]
use crate::real::{Cluster, KafkaCluster};
use crate::sim::Simulation;

/// A bare driver has none of these operations.
pub trait Released {
    fn released_name(&self) -> Option<&'static str> {
        None
    }

    fn states(&self) -> BTreeMap<Node, Process> {
        BTreeMap::new()
    }

    /// The addresses of the running nodes.
    fn addresses(&self) -> BTreeMap<Node, String> {
        BTreeMap::new()
    }

    fn held_count(&self, _fault: u64) -> Option<u64> {
        None
    }

    fn heal_partitions(&mut self) -> Result<()> {
        use_actions()
    }

    fn add_topic(
        &mut self,
        _topic: &str,
        _replicas: &[Node],
        _configs: &[(&str, &str)],
    ) -> Result<()> {
        use_actions()
    }

    fn partition_view(&self, _topic: &str) -> Result<PartitionView> {
        use_actions()
    }

    fn replica_view(&self, _node: Node, _topic: &str) -> Result<ReplicaView> {
        use_actions()
    }

    fn log_values(&self, _node: Node, _topic: &str) -> Result<Vec<(i64, String)>> {
        use_actions()
    }
}

fn use_actions<T>() -> Result<T> {
    bail!("a harness around a bare driver supports only actions and snapshots")
}

struct BareDriver;

impl Released for BareDriver {}

/// A host whose [`Released`] operations can be found.
pub trait ReleasedHost: Host {
    fn released(&self) -> &dyn Released;

    fn with_released(&mut self, call: &dyn Fn(&mut dyn Released) -> Result<()>) -> Result<()>;
}

impl<H: Host + Released> ReleasedHost for H {
    fn released(&self) -> &dyn Released {
        self
    }

    fn with_released(&mut self, call: &dyn Fn(&mut dyn Released) -> Result<()>) -> Result<()> {
        call(self)
    }
}

impl ReleasedHost for dyn Host + '_ {
    fn released(&self) -> &dyn Released {
        let Some(host) = self.as_any() else { return &BareDriver };
        #[cfg(feature = "host")]
        if let Some(cluster) = host.downcast_ref::<Cluster>() {
            return cluster;
        } else if let Some(kafka) = host.downcast_ref::<KafkaCluster>() {
            return kafka;
        }
        match host.downcast_ref::<Simulation>() {
            Some(simulation) => simulation,
            None => &BareDriver,
        }
    }

    fn with_released(&mut self, call: &dyn Fn(&mut dyn Released) -> Result<()>) -> Result<()> {
        let Some(host) = self.as_any_mut() else { return use_actions() };
        #[cfg(feature = "host")]
        if let Some(cluster) = host.downcast_mut::<Cluster>() {
            return call(cluster);
        } else if let Some(kafka) = host.downcast_mut::<KafkaCluster>() {
            return call(kafka);
        }
        host.downcast_mut::<Simulation>().map_or_else(use_actions, |simulation| call(simulation))
    }
}
