//! Quorum configuration and timeouts. The `raft` crate's thread-local randomness is overridden by a
//! function of (seed, node, term, round), which makes simulations reproducible.

use protocol::types::{NodeId, Uuid};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use replication::time::Now;
use std::time::Duration;

use super::QuorumError;

/// Static configuration of a quorum member.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// This member's node id.
    pub node_id: NodeId,
    /// Voters used until the log contains a voter set (`controller.quorum.voters`). In a static
    /// quorum it must include this node. Empty on a node joining a dynamic quorum.
    pub voters: Vec<NodeId>,
    /// Whether voters can be added and removed at run time (Q06).
    pub is_dynamic: bool,
    /// The metadata log's directory id, which with the node id identifies a voter. Zero if not
    /// tracked.
    pub directory_id: Uuid,
    /// `controller.quorum.election.timeout.ms`: a candidate's retry timeout, and the maximum jitter
    /// added to a follower's timeout.
    pub election_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`: how long a follower waits for its leader, and how long
    /// a leader's lease lasts without a majority (Q03).
    pub fetch_timeout: Duration,
    /// Seed for randomized timeouts.
    pub seed: u64,
    /// Maximum size of the entries in one message.
    pub max_message_bytes: u64,
}

impl QuorumConfig {
    /// Kafka's default timeouts (1 s, 2 s) for `node_id` among `voters`.
    pub fn new(node_id: NodeId, voters: Vec<NodeId>) -> Self {
        Self {
            node_id,
            voters,
            is_dynamic: false,
            directory_id: Uuid::ZERO,
            election_timeout: Duration::from_millis(1000),
            fetch_timeout: Duration::from_millis(2000),
            seed: 0,
            max_message_bytes: 1024 * 1024,
        }
    }

    /// Sorts, deduplicates and validates the voters.
    pub(super) fn checked(mut self) -> Result<Self, QuorumError> {
        self.voters.sort_unstable();
        self.voters.dedup();
        if self.voters.iter().any(|voter| voter.get() < 0) {
            return Err(QuorumError::Config(format!("negative voter id in {:?}", self.voters)));
        }
        if !self.is_dynamic && !self.voters.contains(&self.node_id) {
            return Err(QuorumError::Config(format!(
                "node {} is not among the voters {:?}",
                self.node_id, self.voters
            )));
        }
        Ok(self)
    }

    /// The number of voters with a lower id.
    pub(super) fn rank(&self) -> u32 {
        self.voters.iter().filter(|voter| **voter < self.node_id).count() as u32
    }

    /// The Raft tick interval: 100 ms with default timeouts.
    pub fn tick_interval(&self) -> Duration {
        (self.fetch_timeout / 20).clamp(Duration::from_millis(5), Duration::from_millis(100))
    }

    /// The leader's heartbeat interval: 500 ms with default timeouts.
    pub fn heartbeat_interval(&self) -> Duration {
        self.tick_interval() * self.heartbeat_ticks() as u32
    }

    pub(super) fn heartbeat_ticks(&self) -> usize {
        let interval = (self.fetch_timeout / 4).min(Duration::from_millis(500));
        self.ticks(interval).max(1)
    }

    /// Minimum ticks without leader contact before a follower grants votes again.
    pub(super) fn lease_ticks(&self) -> usize {
        self.ticks(self.fetch_timeout).max(self.heartbeat_ticks() + 1)
    }

    fn jitter_ticks(&self) -> usize {
        self.ticks(self.election_timeout).max(1)
    }

    /// Exclusive upper bound of [`QuorumConfig::draw_election_ticks`].
    pub(super) fn max_election_ticks(&self) -> usize {
        self.lease_ticks() + self.jitter_ticks() + 1
    }

    fn ticks(&self, duration: Duration) -> usize {
        (duration.as_micros() / self.tick_interval().as_micros().max(1)) as usize
    }

    /// The randomized election timeout for `term` after `round` campaigns.
    pub(super) fn draw_election_ticks(&self, term: u64, round: u64) -> usize {
        let jitter = self.jitter_ticks() as u64 + 1;
        self.lease_ticks() + (self.draw(term, round) % jitter) as usize
    }

    /// How long a candidate waits for votes: between one and two election timeouts.
    pub(super) fn draw_campaign_timeout(&self, term: u64, round: u64) -> Duration {
        let micros = self.election_timeout.as_micros() as u64;
        let extra = self.draw(term, !round) % micros.max(1);
        self.election_timeout + Duration::from_micros(extra)
    }

    /// Delay before the first campaign after startup. With an empty log, the lowest voter campaigns
    /// immediately; otherwise it first waits for a heartbeat from an existing leader. Voters are
    /// staggered by rank to avoid split votes.
    pub(super) fn startup_delay(&self, empty_log: bool) -> Duration {
        let step = (self.election_timeout / 6).min(Duration::from_millis(150));
        let staggered = step * self.rank();
        if empty_log || self.voters.len() == 1 {
            staggered
        } else {
            self.heartbeat_interval() * 6 / 5 + staggered
        }
    }

    /// Backoff between startup campaigns after `tries` attempts.
    pub(super) fn startup_retry(tries: u32) -> Duration {
        if tries < 40 { Duration::from_millis(25) } else { Duration::from_millis(100) }
    }

    /// A non-zero id that differs between incarnations, even if they share a seed.
    pub(super) fn draw_id(&self, now: Now) -> u64 {
        self.draw(now.wall_clock_ms as u64, now.monotonic.0.as_micros() as u64) | 1
    }

    fn draw(&self, term: u64, round: u64) -> u64 {
        let mut word = self.seed;
        for part in [super::raft_id(self.node_id), term, round] {
            word = SplitMix64::seed_from_u64(word ^ part).next_u64();
        }
        word
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_tick_and_heartbeat_intervals() {
        let config = QuorumConfig::new(NodeId(1), vec![NodeId(1), NodeId(2), NodeId(3)]);
        assert_eq!(config.tick_interval(), Duration::from_millis(100));
        assert_eq!(config.heartbeat_interval(), Duration::from_millis(500));
        assert_eq!(config.lease_ticks(), 20);
    }

    #[test]
    fn drawn_timeouts_stay_in_range_and_differ_between_nodes_and_terms() {
        let voters: Vec<_> = (0..3).map(NodeId).collect();
        let configs: Vec<_> =
            voters.iter().map(|id| QuorumConfig::new(*id, voters.clone())).collect();
        let mut seen = std::collections::BTreeSet::new();
        for config in &configs {
            for term in 0..100 {
                let ticks = config.draw_election_ticks(term, 0);
                assert!(ticks >= config.lease_ticks() && ticks < config.max_election_ticks());
                seen.insert(ticks);
            }
        }
        assert_eq!(seen.len(), 11, "every jitter value occurs: {seen:?}");
        let same_everywhere = (0..100)
            .filter(|term| {
                configs[0].draw_election_ticks(*term, 0) == configs[1].draw_election_ticks(*term, 0)
            })
            .count();
        assert!(same_everywhere < 30, "timeouts collide in {same_everywhere} of 100 terms");
    }

    #[test]
    fn static_quorum_rejects_non_voter() {
        let config = QuorumConfig::new(NodeId(9), vec![NodeId(1), NodeId(2)]);
        assert!(matches!(config.checked(), Err(QuorumError::Config(_))));
    }
}
