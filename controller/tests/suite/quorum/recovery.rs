//! Voters that lose their log, and the first election of a cluster (Q08).

use std::collections::BTreeMap;
use std::time::Duration;

use controller::quorum::{QuorumStorage, QuorumWait};
use protocol::NodeId;

use super::network::{CrashStorage, Network};
use super::scenarios::{LONG, commit, settled};

type Quorum = Network<CrashStorage>;
const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

fn waiting_for(network: &Quorum, id: NodeId) -> Option<QuorumWait> {
    network.members[&id].node.waiting_for(network.clocks())
}

/// Runs until every running member follows one leader, and returns that leader.
#[track_caller]
fn converge(network: &mut Quorum) -> NodeId {
    let follows = |network: &Quorum| {
        network.leader().is_some_and(|id| network.members[&id].node.status().is_settled_leader)
            && network.is_converged()
            && network.members.keys().all(|id| waiting_for(network, *id).is_none())
    };
    assert!(network.run_until(LONG, follows), "the quorum converges");
    network.leader().expect("a leader")
}

/// Stops voter 1, commits "latest" on the other two and stops them. Returns all three disks.
fn stopped_in_turn(seed: u64) -> (Quorum, BTreeMap<NodeId, CrashStorage>) {
    let (mut network, _) = settled(3, seed);
    let mut down = BTreeMap::new();
    network.crash(ONE, &mut down);
    let leader = converge(&mut network);
    commit(&mut network, leader, "latest");
    converge(&mut network);
    network.crash(TWO, &mut down);
    network.crash(THREE, &mut down);
    network.run(Duration::from_millis(10));
    (network, down)
}

fn assert_all_have_latest(network: &mut Quorum) {
    converge(network);
    for (id, member) in &network.members {
        assert!(member.applied.values().any(|data| data == "latest"), "node {id}");
    }
}

#[test]
fn lowest_voter_leads_a_new_cluster_whichever_starts_last() {
    for (seed, last) in (0..12).zip([ONE, TWO, THREE].into_iter().cycle()) {
        let mut network = Quorum::new(3, seed);
        for id in [ONE, TWO, THREE].into_iter().filter(|id| *id != last) {
            network.start(id, CrashStorage::default());
        }
        // Every voter is campaigning by then.
        network.run(Duration::from_millis(100 + 7 * seed));
        network.start(last, CrashStorage::default());
        assert_eq!(converge(&mut network), ONE, "seed {seed}");
    }
}

#[test]
fn a_voter_that_has_heard_from_all_others_names_the_one_it_waits_for() {
    let mut network = Quorum::new(3, 1);
    network.partition_pair(ONE, THREE);
    for id in [ONE, TWO, THREE] {
        network.start(id, CrashStorage::default());
    }
    network.run(Duration::from_millis(200));
    assert_eq!(waiting_for(&network, ONE), Some(QuorumWait::Formation(vec![3])));
    assert_eq!(waiting_for(&network, TWO), Some(QuorumWait::FirstLeader(1)));

    network.isolate(TWO, true);
    network.run(network.members[&TWO].node.config().election_timeout * 4);
    assert_eq!(waiting_for(&network, TWO), Some(QuorumWait::Formation(vec![1, 3])));
    network.heal();
    converge(&mut network);
}

#[test]
fn empty_voter_does_not_elect_a_stale_leader() {
    for seed in 0..10 {
        let (mut network, mut down) = stopped_in_turn(seed);
        network.restart(ONE, &mut down);
        network.start(THREE, CrashStorage::default());
        assert!(!network.run_until(LONG, |network| network.leader().is_some()), "seed {seed}");
        assert_eq!(waiting_for(&network, THREE), Some(QuorumWait::Recovery(vec![2])));
        assert_eq!(waiting_for(&network, ONE), Some(QuorumWait::Leader(vec![1, 2, 3])));
        network.restart(TWO, &mut down);
        assert_all_have_latest(&mut network);
    }
}

#[test]
fn recovered_voter_counts_toward_the_majority_again() {
    let (mut network, mut down) = stopped_in_turn(1);
    down.insert(THREE, CrashStorage::default());
    for id in [ONE, TWO, THREE] {
        network.restart(id, &mut down);
    }
    assert_eq!(converge(&mut network), TWO);
    network.crash(TWO, &mut down);
    network.crash(THREE, &mut down);
    network.restart(THREE, &mut down);
    let leader = converge(&mut network);
    commit(&mut network, leader, "without voter 2");
}

#[test]
fn partly_recovered_voter_stays_out_of_elections_after_a_restart() {
    let (mut network, leader) = settled(3, 2);
    let mut down = BTreeMap::new();
    network.isolate(TWO, true);
    for _ in 0..100 {
        commit(&mut network, leader, "only on voters 1 and 3");
    }
    commit(&mut network, leader, "latest");
    network.stop(THREE);
    network.run(Duration::from_millis(10));
    network.heal();
    network.partition_pair(ONE, TWO);
    // The disk fails after the first few entries.
    network.start(THREE, CrashStorage::crashing_in(6));
    let (_, partial) = (0..200).find_map(|_| network.step().pop()).expect("a crash");
    let partial = partial.after_crash();
    assert!((1..100).contains(&partial.last_index()), "{}", partial.last_index());
    network.crash(ONE, &mut down);
    network.heal();
    network.start(THREE, partial);
    assert!(!network.run_until(LONG, |network| network.leader().is_some()));
    network.restart(ONE, &mut down);
    assert_all_have_latest(&mut network);
}

#[test]
fn empty_voter_does_not_acknowledge_a_deposed_leader() {
    let (mut network, old) = settled(3, 3);
    // The leader is paused while the others elect a successor and commit.
    let paused = network.members.remove(&old).expect("running");
    let new = converge(&mut network);
    commit(&mut network, new, "latest");
    let wiped = if new == TWO { THREE } else { TWO };
    network.stop(wiped);
    network.isolate(new, true);
    network.start(wiped, CrashStorage::default());
    network.members.insert(old, paused);
    network.propose(old, "conflicting").expect("it still believes that it leads");
    network.run(Duration::from_secs(1));
    network.heal();
    assert_all_have_latest(&mut network);
}

#[test]
fn sole_surviving_log_is_restored_to_an_empty_majority() {
    for seed in 0..10 {
        let (mut network, mut down) = stopped_in_turn(seed);
        network.start(ONE, CrashStorage::default());
        network.start(TWO, CrashStorage::default());
        assert!(!network.run_until(LONG, |network| network.leader().is_some()), "seed {seed}");
        assert_eq!(waiting_for(&network, ONE), Some(QuorumWait::Formation(vec![3])));
        network.restart(THREE, &mut down);
        assert_all_have_latest(&mut network);
    }
}

#[test]
fn leader_resends_the_log_to_a_wiped_voter_that_was_unreachable() {
    let (mut network, leader) = settled(3, 4);
    commit(&mut network, leader, "latest");
    converge(&mut network);
    network.stop(THREE);
    network.members.get_mut(&leader).expect("running").node.report_unreachable(THREE);
    network.start(THREE, CrashStorage::default());
    assert_all_have_latest(&mut network);
}

#[test]
fn voter_restored_from_a_backup_catches_up_with_a_running_leader() {
    let (mut network, leader) = settled(3, 5);
    let backup = network.members[&THREE].node.storage().after_crash();
    commit(&mut network, leader, "latest");
    converge(&mut network);
    network.stop(THREE);
    network.start(THREE, backup);
    assert_all_have_latest(&mut network);
}

#[test]
fn a_new_cluster_forms_only_once_every_voter_has_responded() {
    for late in (1..=5).map(NodeId) {
        let mut network = Quorum::new(5, 6);
        for id in network.voters.clone().into_iter().filter(|id| *id != late) {
            network.start(id, CrashStorage::default());
        }
        assert!(!network.run_until(LONG, |network| network.leader().is_some()), "without {late}");
        network.start(late, CrashStorage::default());
        assert_eq!(converge(&mut network), ONE);
    }
}

/// Runs until `id` stops, and checks that it explains why and has kept its log.
fn assert_stops_with_its_log(network: &mut Quorum, id: NodeId, cause: &str) -> CrashStorage {
    assert!(network.run_until(LONG, |network| !network.members.contains_key(&id)));
    let (error, storage) = network.diverged.as_mut().and_then(|all| all.remove(&id)).unwrap();
    assert!(error.contains(cause) && error.contains("__cluster_metadata-0"), "{error}");
    let entries = storage.entries(1, storage.last_index() + 1, u64::MAX).expect("readable");
    assert!(entries.iter().any(|entry| entry.data == "latest"));
    storage.after_crash()
}

#[test]
fn returning_disk_refuses_a_quorum_that_was_formed_without_it_and_can_restore_it() {
    let (mut old, leader) = settled(3, 7);
    commit(&mut old, leader, "latest");
    converge(&mut old);
    // The new log reuses the survivor's epoch and offsets.
    let mut network = Quorum::new(3, 7);
    network.diverged = Some(BTreeMap::new());
    // The time of the first election distinguishes the two logs.
    network.run(Duration::from_secs(1));
    for id in [ONE, TWO, THREE] {
        network.start(id, CrashStorage::default());
    }
    let leader = converge(&mut network);
    commit(&mut network, leader, "unrelated");
    network.members.insert(THREE, old.members.remove(&THREE).expect("running"));
    let survivor = assert_stops_with_its_log(&mut network, THREE, "formed from empty logs");
    assert_eq!(converge(&mut network), leader, "the running quorum is not disturbed");

    let mut restored = Quorum::new(3, 7);
    restored.start(THREE, survivor);
    restored.start(ONE, CrashStorage::default());
    restored.start(TWO, CrashStorage::default());
    assert_all_have_latest(&mut restored);
}

#[test]
fn voter_stops_if_a_restored_backup_elects_a_leader_without_its_committed_entries() {
    let (mut network, leader) = settled(3, 8);
    network.diverged = Some(BTreeMap::new());
    let backups = [ONE, TWO].map(|id| (id, network.members[&id].node.storage().after_crash()));
    let index = commit(&mut network, leader, "latest");
    converge(&mut network);
    network.isolate(THREE, true);
    network.committed.retain(|offset, _| *offset < index);
    for (id, backup) in backups {
        network.stop(id);
        network.start(id, backup);
    }
    assert!(network.run_until(LONG, |network| network.committed.contains_key(&index)));
    network.heal();
    let leader = network.leader().expect("a leader");
    assert_stops_with_its_log(&mut network, THREE, &format!("the leader, node {leader},"));
    network.start(THREE, CrashStorage::default());
    converge(&mut network);
}
