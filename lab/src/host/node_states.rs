//! Timeline entries for the nodes of a real cluster that go down, freeze or run again. A killed
//! process emits no event, and the fault may not have come from the page.

use std::collections::BTreeMap;

use testkit::model::snapshot::State;
use testkit::model::{NodeId, Snapshot};

/// The state of each node in the previous snapshot.
#[derive(Default)]
pub(super) struct NodeStates(BTreeMap<NodeId, State>);

impl NodeStates {
    /// Describes each change since the previous snapshot.
    pub(super) fn update(&mut self, snapshot: &Snapshot) -> Vec<String> {
        let changes = snapshot.nodes.iter().filter_map(|node| {
            self.0.insert(node.id, node.state).filter(|before| *before != node.state)?;
            let role = if node.broker { "Broker" } else { "Controller" };
            let change = match node.state {
                State::Running => "runs again",
                State::Frozen => "freezes",
                _ => "goes down",
            };
            Some(format!("{role} {} {change}", node.id))
        });
        changes.collect()
    }
}

#[cfg(test)]
mod tests {
    use testkit::model::snapshot::Node;

    use super::*;

    #[test]
    fn each_change_is_described_once() {
        let mut states = NodeStates::default();
        let mut see = |state| {
            let (mut snapshot, mut node) = (Snapshot::default(), Node::default());
            (node.id, node.broker, node.state) = (2, true, state);
            snapshot.nodes.push(node);
            states.update(&snapshot)
        };
        assert!(see(State::Running).is_empty());
        assert_eq!(see(State::Down), ["Broker 2 goes down"]);
        assert!(see(State::Down).is_empty());
        assert_eq!(see(State::Running), ["Broker 2 runs again"]);
        assert_eq!(see(State::Frozen), ["Broker 2 freezes"]);
    }
}
