//! A leader that resigns between its election and its first commit.

use std::collections::BTreeSet;

use controller::node::{ControllerNode, NodeConfig};
use controller::quorum::{MemoryQuorumStorage, QuorumConfig};
use controller::state::ControllerConfig;
use protocol::NodeId;
use replication::time::{Instant, Now};

use crate::effects::RecordedEffects;

#[test]
fn leadership_transfer_before_activation_completes() {
    let now = Now { monotonic: Instant::ZERO, wall_clock_ms: 0 };
    let voters = [NodeId(0), NodeId(1)];
    let mut nodes = voters.map(|id| {
        let quorum = QuorumConfig::new(id, voters.to_vec());
        let config = NodeConfig::new(quorum, ControllerConfig::new("cluster", id, 1));
        ControllerNode::new(config, MemoryQuorumStorage::default(), now).expect("a controller")
    });
    nodes[0].on_tick(now);
    for at in (0..2).cycle().take(40) {
        if at == 0 {
            nodes[0].resign(&BTreeSet::new(), now);
        }
        let mut effects = RecordedEffects::default();
        nodes[at].drain_into(now, &mut effects).expect("storage works");
        for (_, message) in effects.messages {
            nodes[1 - at].on_raft_message(message, now).expect("a valid message");
        }
    }
    assert!(nodes[1].is_active());
}
