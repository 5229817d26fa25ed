//! Voters whose files are damaged or restored (Q08).

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use controller::quorum::{FileQuorumStorage, QuorumStorage};
use protocol::NodeId;

use super::network::Network;
use super::scenarios::LONG;

struct Quorum {
    network: Network<FileQuorumStorage>,
    root: tempfile::TempDir,
}

impl Quorum {
    /// Voter 1 lacks the entry "latest", and all three are down. `on_stopped` sees voter 2's
    /// directory before that entry.
    fn stopped_in_turn(on_stopped: impl FnOnce(&Path)) -> Self {
        let mut quorum = Self { network: Network::new(3, 1), root: tempfile::tempdir().unwrap() };
        quorum.start(&[1, 2, 3]);
        quorum.commit("first");
        quorum.network.stop(NodeId(1));
        quorum.commit("second");
        on_stopped(&quorum.dir(2));
        quorum.commit("latest");
        [2, 3].into_iter().for_each(|id| drop(quorum.network.stop(NodeId(id))));
        quorum.network.run(Duration::from_millis(10));
        quorum
    }

    fn dir(&self, id: i32) -> PathBuf {
        self.root.path().join(id.to_string())
    }

    fn start(&mut self, ids: &[i32]) {
        for id in ids {
            self.network.start(NodeId(*id), FileQuorumStorage::open(self.dir(*id)).unwrap());
        }
    }

    fn commit(&mut self, data: &'static str) {
        let has_leader = |network: &Network<_>| {
            network.leader().is_some_and(|id| network.members[&id].node.status().is_settled_leader)
        };
        assert!(self.network.run_until(LONG, has_leader));
        self.network.propose(self.network.leader().unwrap(), data).unwrap();
        self.assert_all_have(data);
    }

    fn assert_all_have(&mut self, data: &str) {
        let have_it = |network: &Network<FileQuorumStorage>| {
            let mut members = network.members.values();
            members.all(|member| member.applied.values().any(|applied| applied == data))
        };
        assert!(self.network.run_until(LONG, have_it), "{data}");
    }

    /// Damages the last entry of a voter that has lost power, so that it looks like a torn write.
    fn tear(&self, id: i32) {
        let path = self.dir(id).join(format!("{:020}.log", 1));
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(path, bytes).unwrap();
        fs::remove_file(self.dir(id).join("progress")).unwrap();
    }

    /// Voter 2 must not elect a leader with voter 1, even after another restart.
    fn assert_waits_for_the_intact_voter(&mut self) {
        for _ in 0..2 {
            self.start(&[1, 2]);
            self.network.run(Duration::from_secs(3));
            assert_eq!(self.network.leader(), None);
            [1, 2].into_iter().for_each(|id| drop(self.network.stop(NodeId(id))));
        }
        self.start(&[1, 2, 3]);
        self.assert_all_have("latest");
    }
}

#[test]
fn q08_a_voter_with_a_damaged_last_entry_does_not_elect_one_that_lags() {
    let mut quorum = Quorum::stopped_in_turn(|_| {});
    quorum.tear(2);
    quorum.assert_waits_for_the_intact_voter();
}

#[test]
fn q08_a_voter_that_is_restored_from_a_backup_does_not_elect_one_that_lags() {
    let backup = tempfile::tempdir().unwrap();
    let copy = |from: &Path, to: &Path| {
        for entry in fs::read_dir(from).unwrap().flatten() {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    };
    let mut quorum = Quorum::stopped_in_turn(|dir| copy(dir, backup.path()));
    // File times can be as coarse as a timer tick.
    std::thread::sleep(Duration::from_millis(20));
    fs::remove_dir_all(quorum.dir(2)).and_then(|()| fs::create_dir(quorum.dir(2))).unwrap();
    copy(backup.path(), &quorum.dir(2));
    if fs::metadata(quorum.dir(2)).unwrap().created().is_ok() {
        quorum.assert_waits_for_the_intact_voter();
    } else {
        // Without creation times, a copy looks like the original.
        assert!(!FileQuorumStorage::open(quorum.dir(2)).unwrap().may_have_lost_entries());
    }
}

#[test]
fn q08_the_quorum_recovers_by_itself_if_every_voter_has_a_torn_write() {
    let mut quorum = Quorum::stopped_in_turn(|_| {});
    for id in 1..=3 {
        let path = quorum.dir(id).join(format!("{:020}.log", 1));
        fs::write(&path, [fs::read(&path).unwrap(), vec![0, 0, 0, 99]].concat()).unwrap();
    }
    quorum.start(&[1, 2, 3]);
    assert!(quorum.network.members.values().all(|member| member.node.is_recovering()));
    quorum.assert_all_have("latest");
    quorum.commit("later");
}

#[test]
fn q08_a_sole_voter_continues_after_a_torn_write() {
    let mut quorum = Quorum { network: Network::new(1, 1), root: tempfile::tempdir().unwrap() };
    quorum.start(&[1]);
    quorum.commit("first");
    quorum.network.stop(NodeId(1));
    let path = quorum.dir(1).join(format!("{:020}.log", 1));
    fs::write(&path, [fs::read(&path).unwrap(), vec![0, 0, 0, 99]].concat()).unwrap();
    quorum.start(&[1]);
    quorum.commit("later");
}

#[test]
fn q08_a_dynamic_quorum_recovers_from_torn_writes_and_a_replaced_disk() {
    let mut quorum = Quorum { network: Network::new(3, 1), root: tempfile::tempdir().unwrap() };
    quorum.network.first_voters = Some(3);
    quorum.start(&[1, 2, 3]);
    quorum.commit("first");
    (1..=3).for_each(|id| drop(quorum.network.stop(NodeId(id))));
    for id in [1, 2] {
        let path = quorum.dir(id).join(format!("{:020}.log", 1));
        fs::write(&path, [fs::read(&path).unwrap(), vec![0, 0, 0, 99]].concat()).unwrap();
    }
    fs::remove_dir_all(quorum.dir(3)).unwrap();
    quorum.network.directories.insert(NodeId(3), 99);
    quorum.start(&[1, 2, 3]);
    assert!(quorum.network.run_until(LONG, |network| network.leader().is_some()));
}
