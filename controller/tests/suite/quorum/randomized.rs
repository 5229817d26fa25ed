//! Random schedules of mid-write crashes, message loss, delays, partitions, leadership transfers
//! and snapshots. Log safety (INV-I13) is checked at every step, and the quorum must converge once
//! healed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use protocol::NodeId;
use rand::Rng;

use super::network::{CrashStorage, Network};

struct ChaosRun {
    network: Network<CrashStorage>,
    down: BTreeMap<NodeId, CrashStorage>,
    proposed: u32,
    /// Disks wiped so far, or `None` if this run wipes none.
    wipes: Option<u32>,
}

impl ChaosRun {
    fn new(voters: i32, seed: u64) -> Self {
        let mut network = Network::new(voters, seed);
        network.delay = Duration::from_millis(1 + seed % 40);
        network.loss_percent = (seed % 4) as u32 * 8;
        for id in network.voters.clone() {
            network.start(id, CrashStorage::default());
        }
        Self { network, down: BTreeMap::new(), proposed: 0, wipes: None }
    }

    fn any(&mut self) -> NodeId {
        let at = self.network.rng.random_range(0..self.network.voters.len());
        self.network.voters[at]
    }

    fn random_step(&mut self) {
        let id = self.any();
        match self.network.rng.random_range(0..100) {
            0..40 => self.propose(id),
            40..43 => self.network.crash(id, &mut self.down),
            43..46 => self.crash_in_a_write(id),
            46..56 => self.network.restart(id, &mut self.down),
            56..58 => self.network.isolate(id, true),
            58..60 => {
                let other = self.any();
                self.network.partition_pair(id, other);
            }
            60..66 => {
                let loss = self.network.loss_percent;
                self.network.heal();
                self.network.loss_percent = loss;
            }
            66..68 => self.hand_over(id),
            68..72 if self.network.members.contains_key(&id) => {
                let keep = self.network.rng.random_range(0..10);
                if self.network.snapshot(id, keep).is_err() {
                    self.network.crash(id, &mut self.down);
                }
            }
            72..75 => self.wipe(id),
            _ => {}
        }
        let crashed = self.network.step();
        self.down.extend(crashed.into_iter().map(|(id, storage)| (id, storage.after_crash())));
    }

    fn propose(&mut self, id: NodeId) {
        let data = Bytes::from(format!("decision {}", self.proposed));
        if self.network.propose(id, data).is_some() {
            self.proposed += 1;
        }
    }

    /// Restarts `id` with empty storage, if every other voter has an intact log.
    fn wipe(&mut self, id: NodeId) {
        let is_intact = |other: &NodeId| {
            let member = self.network.members.get(other);
            member.is_some_and(|member| !member.node.is_recovering() && !member.applied.is_empty())
        };
        let is_tolerated = self.network.voters.iter().filter(|other| **other != id).all(is_intact);
        if let Some(wipes) = self.wipes.as_mut().filter(|_| is_tolerated) {
            *wipes += 1;
            self.network.crash(id, &mut self.down);
            self.down.remove(&id);
            self.network.start(id, CrashStorage::default());
        }
    }

    /// Schedules a crash between the writes of one drain: vote, entries and sync.
    fn crash_in_a_write(&mut self, id: NodeId) {
        if self.network.members.contains_key(&id) {
            let mut storage = self.network.stop(id).after_crash();
            storage.crash_in = Some(self.network.rng.random_range(0..6));
            self.network.start(id, storage);
        }
    }

    fn hand_over(&mut self, id: NodeId) {
        let now = self.network.clocks();
        if let Some(member) = self.network.members.get_mut(&id) {
            member.node.resign(&BTreeSet::new(), now);
        }
    }

    fn heal_and_converge(mut self, seed: u64) -> (u32, usize) {
        self.network.heal();
        for id in self.network.voters.clone() {
            // Restart every node, which also clears scheduled storage crashes.
            self.network.crash(id, &mut self.down);
            self.network.restart(id, &mut self.down);
        }
        let converged = |network: &Network<CrashStorage>| {
            network.is_converged()
                && network
                    .leader()
                    .is_some_and(|id| network.members[&id].node.status().is_settled_leader)
        };
        assert!(
            self.network.run_until(Duration::from_secs(20), converged),
            "seed {seed} converges"
        );
        (self.proposed, self.network.committed.len())
    }
}

fn chaos(voters: i32, seed: u64) -> (u32, usize) {
    let mut chaos = ChaosRun::new(voters, seed);
    for _ in 0..600 {
        chaos.random_step();
    }
    chaos.heal_and_converge(seed)
}

#[test]
fn random_faults_preserve_election_and_log_safety() {
    let mut committed = 0;
    for seed in 0..150 {
        committed += chaos(3, seed).1;
    }
    assert!(committed > 150 * 15, "too few committed entries: {committed}");
}

#[test]
fn five_voters_preserve_log_safety() {
    for seed in 1000..1040 {
        chaos(5, seed);
    }
}

#[test]
fn wiping_one_voter_at_a_time_preserves_log_safety() {
    let mut wipes = 0;
    for seed in 0..150 {
        let mut chaos = ChaosRun::new(if seed % 5 == 4 { 5 } else { 3 }, seed);
        chaos.wipes = Some(0);
        for _ in 0..1000 {
            chaos.random_step();
        }
        wipes += chaos.wipes.unwrap_or(0);
        chaos.heal_and_converge(seed);
    }
    assert!(wipes > 150, "too few wipes: {wipes}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(chaos(3, 77), chaos(3, 77));
}
