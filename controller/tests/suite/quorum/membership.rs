//! Dynamic membership (Q06, KIP-853), in fixed scenarios and under random faults.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use controller::quorum::QuorumRole;
use controller::voters::VoterSet;
use protocol::NodeId;
use rand::Rng;

use super::network::{CrashStorage, Network, entry_of, voter};

const LONG: Duration = Duration::from_secs(5);
type DynamicQuorum = Network<CrashStorage>;

/// Starts `all` nodes and commits a voter set of the lowest `first`.
fn named(all: i32, first: usize, seed: u64) -> (DynamicQuorum, NodeId) {
    let mut network = Network::new(all, seed);
    network.first_voters = Some(first);
    for id in network.voters.clone() {
        network.start(id, CrashStorage::default());
    }
    let settled = |network: &DynamicQuorum| leader_of(network).is_some();
    assert!(network.run_until(LONG, settled), "a leader");
    let set = VoterSet::new(network.voters[..first].iter().map(|id| voter(*id, id.get() as u8)));
    change(&mut network, &set);
    let leader = leader_of(&network).expect("a leader");
    (network, leader)
}

fn leader_of(network: &DynamicQuorum) -> Option<NodeId> {
    let leads = |id: &NodeId| network.members[id].node.status().is_settled_leader;
    network.leader().filter(leads)
}

fn set_of(network: &DynamicQuorum, id: NodeId) -> VoterSet {
    network.members[&id].node.voter_set().clone()
}

/// Proposes `set` and waits for it to commit.
fn change(network: &mut DynamicQuorum, set: &VoterSet) {
    let leader = leader_of(network).expect("a leader");
    let index = network.propose(leader, entry_of(set)).expect("no other change is pending");
    assert!(network.propose(leader, entry_of(set)).is_none(), "one change at a time");
    let _ = network.drain(leader);
    let done = |network: &DynamicQuorum| network.committed.contains_key(&index);
    assert!(network.run_until(LONG, done), "the change is committed");
}

fn commit(network: &mut DynamicQuorum, data: &'static str) {
    let leader = leader_of(network).expect("a leader");
    let index = network.propose(leader, data).expect("leads");
    let _ = network.drain(leader);
    let done = |network: &DynamicQuorum| network.committed.contains_key(&index);
    assert!(network.run_until(LONG, done), "{data} is committed");
}

/// Adds `id` as a learner and promotes it once it has caught up.
fn join(network: &mut DynamicQuorum, id: NodeId) {
    let leader = leader_of(network).expect("a leader");
    let learner = voter(id, network.directory(id));
    let with = set_of(network, leader).with_learner(learner).expect("a free id");
    change(network, &with);
    let caught_up = |network: &DynamicQuorum| {
        let progress = network.members[&leader].node.catch_up();
        progress.is_some_and(|progress| progress.matched == progress.last)
    };
    assert!(network.run_until(LONG, caught_up), "{id} catches up");
    change(network, &with.with_learner_promoted());
}

fn leave(network: &mut DynamicQuorum, id: NodeId, directory: u8) {
    let leader = leader_of(network).expect("a leader");
    let without = set_of(network, leader).without(id, voter(id, directory).directory_id);
    change(network, &without.expect("a voter"));
}

#[test]
fn new_voter_catches_up_by_snapshot_and_counts_toward_majority() {
    let (mut network, leader) = named(2, 1, 3);
    for _ in 0..40 {
        commit(&mut network, "a decision");
    }
    network.snapshot(leader, 2).expect("storage works");
    assert!(network.members[&NodeId(2)].applied.is_empty(), "a non-member receives nothing");
    join(&mut network, NodeId(2));
    assert!(network.run_until(LONG, DynamicQuorum::is_converged));
    assert!(network.members[&NodeId(2)].node.is_voter(NodeId(2)));
    let storage = network.stop(NodeId(2)).after_crash();
    let index = network.propose(leader, "alone").expect("still the leader");
    network.run(Duration::from_secs(1));
    assert!(!network.committed.contains_key(&index), "one of two is not a majority");
    network.start(NodeId(2), storage);
    let converged =
        |network: &DynamicQuorum| leader_of(network).is_some() && network.is_converged();
    assert!(network.run_until(LONG, converged), "membership is recovered from disk");
}

#[test]
fn removed_leader_transfers_leadership_after_commit() {
    for seed in 0..20 {
        let (mut network, leader) = named(3, 2 + seed as usize % 2, seed);
        let epoch = network.members[&leader].node.status().epoch;
        leave(&mut network, leader, leader.get() as u8);
        let moved = |network: &DynamicQuorum| leader_of(network).is_some_and(|id| id != leader);
        let now = network.clocks();
        assert!(!network.members[&leader].node.can_propose(), "{now:?}");
        for _ in 0..100 {
            let now = network.clocks();
            network.members.get_mut(&leader).expect("runs").node.maybe_leave(now);
            if network.run_until(Duration::from_millis(10), moved) {
                break;
            }
        }
        let new = leader_of(&network).filter(|id| *id != leader).expect("a new leader");
        let status = network.members[&new].node.status();
        assert_eq!(status.epoch, epoch + 1, "seed {seed}: the transfer is the only election");
        network.stop(leader);
        commit(&mut network, "without the one that left");
    }
}

#[test]
fn sole_remaining_voter_leads_after_restart() {
    let (mut network, leader) = named(2, 2, 9);
    let other = *network.voters.iter().find(|id| **id != leader).expect("another");
    leave(&mut network, other, other.get() as u8);
    network.stop(other);
    let storage = network.stop(leader).after_crash();
    network.start(leader, storage);
    let leads = |network: &DynamicQuorum| leader_of(network).is_some();
    assert!(network.run_until(LONG, leads), "no other vote is needed");
    commit(&mut network, "alone");
}

#[test]
fn voter_that_missed_its_removal_is_notified_without_epoch_bump() {
    let (mut network, leader) = named(3, 3, 5);
    let away = *network.voters.iter().find(|id| **id != leader).expect("another");
    let storage = network.stop(away).after_crash();
    leave(&mut network, away, away.get() as u8);
    let before = network.members[&leader].node.status();
    network.start(away, storage);
    network.run(Duration::from_secs(3));
    let after = network.members[&leader].node.status();
    assert_eq!((after.role, after.epoch), (QuorumRole::Leader, before.epoch));
    let removed = &network.members[&away].node;
    assert!(!removed.is_voter(away), "the node was notified");
    assert_eq!(removed.status().role, QuorumRole::Follower, "it stops campaigning");
}

#[test]
fn node_with_replaced_disk_is_a_different_voter() {
    let (mut network, leader) = named(3, 3, 7);
    let replaced = *network.voters.iter().find(|id| **id != leader).expect("another");
    let third = *network.voters.iter().find(|id| **id != leader && **id != replaced).expect("two");
    network.stop(replaced);
    network.directories.insert(replaced, 99);
    network.start(replaced, CrashStorage::default());
    network.run(Duration::from_millis(300));
    let storage = network.stop(third).after_crash();
    let index = network.propose(leader, "by one of three").expect("still the leader");
    network.run(Duration::from_secs(1));
    assert!(!network.committed.contains_key(&index), "a replaced disk does not count");
    network.start(third, storage);
    assert!(network.run_until(LONG, |network| leader_of(network).is_some()));
    leave(&mut network, replaced, replaced.get() as u8);
    join(&mut network, replaced);
    assert!(
        network.run_until(LONG, DynamicQuorum::is_converged),
        "rejoins with its new directory id"
    );
}

#[test]
fn learner_unaware_of_promotion_still_votes() {
    let (mut network, leader) = named(2, 1, 11);
    let learner = NodeId(2);
    let with = set_of(&network, leader).with_learner(voter(learner, 2)).expect("a free id");
    change(&mut network, &with);
    assert!(network.run_until(LONG, DynamicQuorum::is_converged), "it catches up");
    network.isolate(learner, true);
    change(&mut network, &with.with_learner_promoted());
    assert!(!network.members[&learner].node.is_voter(learner), "the promotion was not delivered");
    let steps_down = |network: &DynamicQuorum| network.leader().is_none();
    assert!(network.run_until(LONG, steps_down), "one of two is not a majority");
    network.heal();
    assert!(
        network.run_until(LONG, |network| leader_of(network).is_some()),
        "two voters elect a leader"
    );
    assert!(network.run_until(LONG, DynamicQuorum::is_converged));
}

struct ChaosRun {
    network: DynamicQuorum,
    down: BTreeMap<NodeId, CrashStorage>,
    changes: u32,
}

impl ChaosRun {
    fn any(&mut self) -> NodeId {
        let at = self.network.rng.random_range(0..self.network.voters.len());
        self.network.voters[at]
    }

    fn random_step(&mut self) {
        let id = self.any();
        match self.network.rng.random_range(0..100) {
            0..25 => {
                let _ = self.network.propose(id, Bytes::from_static(b"decision"));
            }
            25..50 => self.change(id),
            50..53 => self.network.crash(id, &mut self.down),
            53..63 => self.network.restart(id, &mut self.down),
            63..65 => self.network.isolate(id, true),
            65..67 => {
                let other = self.any();
                self.network.partition_pair(id, other);
            }
            67..73 => {
                let loss = self.network.loss_percent;
                self.network.heal();
                self.network.loss_percent = loss;
            }
            73..76 if self.network.members.contains_key(&id) => {
                let keep = self.network.rng.random_range(0..10);
                self.network.snapshot(id, keep).expect("storage works");
            }
            _ => {}
        }
        let now = self.network.clocks();
        self.network.members.values_mut().for_each(|member| member.node.maybe_leave(now));
        let crashed = self.network.step();
        assert!(crashed.is_empty(), "unexpected storage crash");
    }

    /// Makes each leader add, promote or remove a member, based on its own view.
    fn change(&mut self, id: NodeId) {
        let leaders: Vec<NodeId> = self.network.members.keys().copied().collect();
        for leader in leaders {
            let node = &self.network.members[&leader].node;
            if !node.status().is_settled_leader {
                continue;
            }
            let set = node.voter_set().clone();
            let next = if set.is_empty() {
                let first = self.network.first_voters.unwrap_or_default();
                let first = self.network.voters[..first].iter();
                Ok(VoterSet::new(first.map(|id| voter(*id, id.get() as u8))))
            } else if node.catch_up().is_some_and(|progress| progress.matched == progress.last) {
                Ok(set.with_learner_promoted())
            } else if set.learner().is_some() {
                Ok(VoterSet::new(set.voters().cloned()))
            } else if set.get(id).is_some() {
                set.without(id, voter(id, id.get() as u8).directory_id)
            } else {
                set.with_learner(voter(id, id.get() as u8))
            };
            if let Ok(next) = next
                && self.network.propose(leader, entry_of(&next)).is_some()
            {
                self.changes += 1;
            }
        }
    }
}

/// Whether there is a leader and all its voters have applied every committed entry.
fn voters_converged(network: &DynamicQuorum) -> bool {
    let last = network.committed.last_key_value().map_or(0, |(index, _)| *index);
    leader_of(network).is_some_and(|leader| {
        let node = &network.members[&leader].node;
        let voters = network.voters.iter().filter(|id| node.is_voter(**id));
        let mut applied = voters.map(|id| network.members[id].applied.len() as u64);
        node.status().committed == last && applied.all(|count| count == last)
    })
}

#[test]
fn random_membership_changes_preserve_election_and_log_safety() {
    let mut changes = 0;
    for seed in 0..150 {
        let mut network = Network::new(5, seed);
        network.first_voters = Some(1 + seed as usize % 3);
        network.delay = Duration::from_millis(1 + seed % 40);
        network.loss_percent = (seed % 4) as u32 * 8;
        for id in network.voters.clone() {
            network.start(id, CrashStorage::default());
        }
        let mut chaos = ChaosRun { network, down: BTreeMap::new(), changes: 0 };
        for _ in 0..800 {
            chaos.random_step();
        }
        chaos.network.heal();
        for id in chaos.network.voters.clone() {
            chaos.network.restart(id, &mut chaos.down);
        }
        let mut is_converged = false;
        for _ in 0..400 {
            let now = chaos.network.clocks();
            chaos.network.members.values_mut().for_each(|member| member.node.maybe_leave(now));
            is_converged = chaos.network.run_until(Duration::from_millis(50), voters_converged);
            if is_converged {
                break;
            }
        }
        assert!(is_converged, "seed {seed} converges");
        changes += chaos.changes;
    }
    assert!(changes > 150 * 5, "too few membership changes: {changes}");
}
