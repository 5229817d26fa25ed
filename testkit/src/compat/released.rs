//! What the adapter needs from a host beyond its driver: queries through a shared reference, and
//! the operations whose released meaning differs between the simulator and real clusters.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::backend::{Backend, Node, PartitionView, Process, ReplicaView};
use crate::model::{Action, Driver, Engine, Error, Outcome, Tally};
use crate::sim::Simulation;

/// The supertrait of [`Host`](crate::harness::Host). A bare driver has none of these operations.
pub trait Released {
    /// A user's own [`Backend`], which reports events itself.
    fn own_backend(&mut self) -> Option<&mut dyn Backend> {
        None
    }

    fn own_backend_ref(&self) -> Option<&dyn Backend> {
        None
    }

    /// Performs an action on a user's own [`Backend`], with `engine` if it has no actions.
    fn own_perform(&mut self, _: &Engine, _: &Action) -> Option<Result<Outcome, Error>> {
        None
    }

    /// Counts the records that [`Released::own_perform`] produced.
    fn own_tally(&mut self, _: &Engine) -> Option<Result<Tally, Error>> {
        None
    }

    fn simulation_mut(&mut self) -> Option<&mut Simulation> {
        None
    }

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

impl Released for Box<dyn Driver + '_> {}
