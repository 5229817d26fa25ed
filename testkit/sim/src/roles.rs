//! The roles of simulated nodes: all combined, or brokers with dedicated controllers.
//!
//! Every node contains both a broker and a controller. The one that its roles exclude never runs.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use broker::config::Roles;
use protocol::NodeId;

use super::clock::{SimClock, VirtualTime};
use super::links::SimTrace;
use super::node::SimNode;
use super::world::{SimConfig, Simulation};

/// Id of the first dedicated controller, as in a real cluster.
const FIRST_CONTROLLER_ID: i32 = 3000;

impl Simulation {
    /// Like [`Simulation::new`], but runs the quorum on dedicated controllers with ids from 3000, so
    /// that every broker can fail without losing it. With 0, all nodes are combined.
    ///
    /// # Errors
    /// If the quorum is dynamic, or a node fails to start.
    pub fn with_controllers(config: SimConfig, controllers: i32) -> Result<Self> {
        ensure!(
            controllers == 0 || config.settings.first_voters == 0,
            "dedicated controllers form a static quorum; set first_voters to 0"
        );
        Self::build(config, controllers, SimTrace::default())
    }

    pub(super) fn controller_ids(&self) -> Vec<NodeId> {
        self.nodes.values().filter(|node| node.is_controller()).map(|node| node.id).collect()
    }
}

impl SimNode {
    /// Whether the node has the broker role.
    pub fn is_broker(&self) -> bool {
        self.roles.broker
    }

    /// Whether the node has the controller role.
    pub fn is_controller(&self) -> bool {
        self.roles.controller
    }
}

pub(super) fn create_nodes(
    brokers: i32,
    controllers: i32,
    time: &VirtualTime,
) -> BTreeMap<NodeId, SimNode> {
    let mut nodes = BTreeMap::new();
    for id in (1..=brokers).chain(FIRST_CONTROLLER_ID..FIRST_CONTROLLER_ID + controllers) {
        let broker = id <= brokers;
        let roles = Roles { broker, controller: !broker || controllers == 0 };
        nodes.insert(NodeId(id), SimNode::new(NodeId(id), roles, SimClock::new(time.clone())));
    }
    nodes
}
