//! An election among voters whose votes take longer to persist than the election timeout.

use std::time::Duration;

use bytes::Bytes;
use controller::quorum::{MemoryQuorumStorage, QuorumConfig, QuorumNode, QuorumStorage};
use protocol::NodeId;
use replication::time::{Instant, Now};

/// A sync of the file and one of its directory, at 1 s each.
const VOTE_WRITE: Duration = Duration::from_secs(2);

fn at(monotonic: Instant) -> Now {
    Now { monotonic, wall_clock_ms: 1_000_000 + monotonic.0.as_millis() as i64 }
}

/// Returns the epoch of the first leader that commits, if there is one within a minute.
fn elect(seed: u64) -> Option<i32> {
    let voters: Vec<NodeId> = (0..3).map(NodeId).collect();
    let start = |id: &NodeId| {
        let config = QuorumConfig { seed, ..QuorumConfig::new(*id, voters.clone()) };
        let node = QuorumNode::new(config, MemoryQuorumStorage::default(), at(Instant::ZERO));
        (node.expect("valid"), Instant::ZERO)
    };
    let mut nodes: Vec<_> = voters.iter().map(start).collect();
    let mut in_flight: Vec<(Instant, NodeId, Bytes)> = Vec::new();
    for step in 0..6000 {
        let now = Instant(Duration::from_millis(10 * step));
        for (id, (node, busy_until)) in voters.iter().zip(&mut nodes) {
            if now < *busy_until {
                continue;
            }
            for (_, _, message) in in_flight.extract_if(.., |(due, to, _)| to == id && *due <= now)
            {
                node.step(message, at(now)).expect("valid");
            }
            node.tick(at(now));
            let (before, mut sent) = (node.storage().hard_state(), Vec::new());
            node.drain(at(now), &mut |to, message| sent.push((to, message))).expect("drained");
            let has_written = node.storage().hard_state() != before;
            let elapsed = if has_written { VOTE_WRITE } else { Duration::ZERO };
            *busy_until = now + elapsed;
            node.on_drained(elapsed, at(*busy_until));
            in_flight.extend(sent.into_iter().map(|(to, message)| (*busy_until, to, message)));
            if node.status().is_settled_leader {
                return Some(node.status().epoch);
            }
        }
    }
    None
}

#[test]
fn first_campaign_succeeds_although_votes_outlast_the_election_timeout() {
    for seed in 0..10 {
        assert_eq!(elect(seed), Some(1), "seed {seed}");
    }
}
