//! A simulated network of quorum members. Checks that each epoch has at most one leader and that
//! all members commit prefixes of one log (INV-I13).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use controller::quorum::{
    Committed, HardState, LogEntry, MemoryQuorumStorage, QuorumConfig, QuorumError, QuorumNode,
    QuorumRole, QuorumSnapshot, QuorumStorage,
};
use controller::records::{Kind, MetadataSnapshot, decode_batch, encode_batch};
use controller::voters::{Voter, VoterSet};
use protocol::{NodeId, Uuid};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use replication::time::{Instant, Now};

/// Virtual time per step.
pub const STEP: Duration = Duration::from_millis(5);

/// Storage that loses unsynced appends in a crash and can fail at a chosen write.
#[derive(Clone, Debug, Default)]
pub struct CrashStorage {
    seen: MemoryQuorumStorage,
    durable: MemoryQuorumStorage,
    /// Writes until the crash; `None` for never.
    pub crash_in: Option<u32>,
}

impl CrashStorage {
    /// Empty storage that fails after `writes` writes.
    pub fn crashing_in(writes: u32) -> Self {
        Self { crash_in: Some(writes), ..Default::default() }
    }

    /// The state that survives a crash.
    pub fn after_crash(&self) -> Self {
        Self { seen: self.durable.clone(), durable: self.durable.clone(), crash_in: None }
    }

    fn write(&mut self) -> Result<(), QuorumError> {
        match &mut self.crash_in {
            Some(0) => Err(QuorumError::Io {
                path: "simulated".to_owned(),
                source: std::io::Error::other("crash"),
            }),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl QuorumStorage for CrashStorage {
    fn hard_state(&self) -> HardState {
        self.seen.hard_state()
    }
    fn first_index(&self) -> u64 {
        self.seen.first_index()
    }
    fn last_index(&self) -> u64 {
        self.seen.last_index()
    }
    fn term(&self, index: u64) -> Option<u64> {
        self.seen.term(index)
    }
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, QuorumError> {
        self.seen.entries(low, high, max_bytes)
    }
    fn snapshot(&self) -> Result<Option<QuorumSnapshot>, QuorumError> {
        self.seen.snapshot()
    }
    fn snapshot_position(&self) -> (u64, u64) {
        self.seen.snapshot_position()
    }
    fn append(&mut self, entries: &[LogEntry]) -> Result<(), QuorumError> {
        self.write()?;
        self.seen.append(entries)
    }
    fn set_hard_state(&mut self, state: HardState) -> Result<(), QuorumError> {
        self.write()?;
        self.durable.set_hard_state(state)?;
        self.seen.set_hard_state(state)
    }
    fn install_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.write()?;
        self.durable.install_snapshot(snapshot)?;
        self.seen.install_snapshot(snapshot)
    }
    fn create_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.write()?;
        self.durable.create_snapshot(snapshot)?;
        self.seen.create_snapshot(snapshot)
    }
    fn compact(&mut self, index: u64) -> Result<(), QuorumError> {
        self.durable.compact(index)?;
        self.seen.compact(index)
    }
    fn sync(&mut self) -> Result<(), QuorumError> {
        self.write()?;
        self.durable = self.seen.clone();
        Ok(())
    }
}

pub struct Member<S: QuorumStorage> {
    pub node: QuorumNode<S>,
    /// Applied entries by offset, including those restored from a snapshot.
    pub applied: BTreeMap<u64, Bytes>,
}

struct InFlight {
    due: Instant,
    order: u64,
    from: NodeId,
    to: NodeId,
    message: Bytes,
}

pub struct Network<S: QuorumStorage> {
    pub members: BTreeMap<NodeId, Member<S>>,
    /// All nodes that may run.
    pub voters: Vec<NodeId>,
    /// The number of initial voters in a dynamic quorum. `None` for a static quorum.
    pub first_voters: Option<usize>,
    /// Directory ids of nodes whose disk was replaced.
    pub directories: BTreeMap<NodeId, u8>,
    pub rng: StdRng,
    pub now: Instant,
    /// Message loss probability.
    pub loss_percent: u32,
    /// Maximum message latency.
    pub delay: Duration,
    partitioned: BTreeSet<(NodeId, NodeId)>,
    in_flight: Vec<InFlight>,
    sent: u64,
    seed: u64,
    /// The leader of every epoch that had one.
    pub leaders: BTreeMap<i32, NodeId>,
    /// Set in tests that destroy more disks than the quorum tolerates. Collects the members that
    /// stopped because their log diverged, with the error and their storage.
    pub diverged: Option<BTreeMap<NodeId, (String, S)>>,
    /// The one committed log.
    pub committed: BTreeMap<u64, (u64, Bytes)>,
}

impl Network<CrashStorage> {
    /// Crashes a running member and saves its durable state in `down`.
    pub fn crash(&mut self, id: NodeId, down: &mut BTreeMap<NodeId, CrashStorage>) {
        if self.members.contains_key(&id) {
            let storage = self.stop(id).after_crash();
            down.insert(id, storage);
        }
    }

    /// Restarts a member from its state in `down`.
    pub fn restart(&mut self, id: NodeId, down: &mut BTreeMap<NodeId, CrashStorage>) {
        if let Some(storage) = down.remove(&id) {
            self.start(id, storage);
        }
    }
}

impl<S: QuorumStorage> Network<S> {
    pub fn new(voters: i32, seed: u64) -> Self {
        Self {
            members: BTreeMap::new(),
            voters: (1..=voters).map(NodeId).collect(),
            first_voters: None,
            directories: BTreeMap::new(),
            rng: StdRng::seed_from_u64(seed),
            now: Instant::ZERO,
            loss_percent: 0,
            delay: Duration::from_millis(1),
            partitioned: BTreeSet::new(),
            in_flight: Vec::new(),
            sent: 0,
            seed,
            leaders: BTreeMap::new(),
            diverged: None,
            committed: BTreeMap::new(),
        }
    }

    pub fn clocks(&self) -> Now {
        let wall_clock_ms = 1_000_000 + self.now.0.as_millis() as i64;
        Now { monotonic: self.now, wall_clock_ms }
    }

    pub fn start(&mut self, id: NodeId, storage: S) {
        let mut voters = self.voters.clone();
        if let Some(first) = self.first_voters {
            voters.truncate(first);
            if !voters.contains(&id) {
                voters.clear();
            }
        }
        let mut config = QuorumConfig::new(id, voters);
        config.is_dynamic = self.first_voters.is_some();
        if config.is_dynamic {
            config.directory_id = Uuid([self.directory(id); 16]);
        }
        config.election_timeout = Duration::from_millis(100);
        config.fetch_timeout = Duration::from_millis(200);
        config.max_message_bytes = 256;
        config.seed = self.seed;
        // The snapshot's data is the applied log itself.
        let applied = storage.snapshot().expect("readable").map(|s| decode(&s.data));
        let node = QuorumNode::new(config, storage, self.clocks()).expect("a usable storage");
        let member = Member { node, applied: applied.unwrap_or_default() };
        self.members.insert(id, member);
    }

    /// A member's directory id, which defaults to its node id.
    pub fn directory(&self, id: NodeId) -> u8 {
        self.directories.get(&id).copied().unwrap_or(id.get() as u8)
    }

    /// Stops a member and returns its storage.
    pub fn stop(&mut self, id: NodeId) -> S {
        self.members.remove(&id).expect("a running member").node.into_storage()
    }

    /// Partitions `id` from all other nodes in both directions, or heals that partition.
    pub fn isolate(&mut self, id: NodeId, partitioned: bool) {
        for other in self.voters.clone() {
            for pair in [(id, other), (other, id)] {
                if partitioned {
                    self.partitioned.insert(pair)
                } else {
                    self.partitioned.remove(&pair)
                };
            }
        }
    }

    pub fn heal(&mut self) {
        self.partitioned.clear();
        self.loss_percent = 0;
    }

    pub fn partition_pair(&mut self, a: NodeId, b: NodeId) {
        self.partitioned.extend([(a, b), (b, a)]);
    }

    /// The member that leads in the highest epoch.
    pub fn leader(&self) -> Option<NodeId> {
        let statuses = self.members.iter().map(|(id, member)| (member.node.status(), *id));
        statuses
            .filter(|(status, _)| status.role == QuorumRole::Leader)
            .max_by_key(|(status, _)| status.epoch)
            .map(|(_, id)| id)
    }

    pub fn propose(&mut self, id: NodeId, data: impl Into<Bytes>) -> Option<u64> {
        let now = self.clocks();
        self.members.get_mut(&id)?.node.propose(data.into(), now).ok()
    }

    /// Drains one member. If its storage fails, stops the member and returns the storage.
    pub fn drain(&mut self, id: NodeId) -> Result<(), S> {
        let now = self.clocks();
        let Some(member) = self.members.get_mut(&id) else { return Ok(()) };
        let mut messages = Vec::new();
        let drained = member.node.drain(now, &mut |to, message| messages.push((to, message)));
        for (to, message) in messages {
            self.post(id, to, message);
        }
        match drained {
            Ok(update) => {
                for committed in update.committed {
                    self.on_committed(id, committed);
                }
                self.check_leader(id);
                Ok(())
            }
            Err(_) => Err(self.stop(id)),
        }
    }

    fn post(&mut self, from: NodeId, to: NodeId, message: Bytes) {
        if self.partitioned.contains(&(from, to))
            || self.rng.random_range(0..100) < self.loss_percent
        {
            return;
        }
        let latency = self.rng.random_range(0..=self.delay.as_micros() as u64);
        self.sent += 1;
        let due = self.now + Duration::from_micros(latency);
        self.in_flight.push(InFlight { due, order: self.sent, from, to, message });
    }

    fn on_committed(&mut self, id: NodeId, committed: Committed) {
        let member = self.members.get_mut(&id).expect("running");
        match committed {
            Committed::Entry(entry) => {
                let before = member.applied.last_key_value().map_or(0, |(index, _)| *index);
                assert_eq!(entry.index, before + 1, "node {id} skips or repeats an entry");
                member.applied.insert(entry.index, entry.data.clone());
                let value = (entry.term, entry.data);
                let known = self.committed.entry(entry.index).or_insert_with(|| value.clone());
                assert_eq!(
                    *known, value,
                    "INV-I13: node {id} commits a conflicting entry {}",
                    entry.index
                );
            }
            Committed::Snapshot(snapshot) => {
                member.applied = decode(&snapshot.data);
                for (index, data) in &member.applied {
                    assert_eq!(
                        self.committed[index].1, *data,
                        "INV-I13: conflicting snapshot on {id}"
                    );
                }
            }
        }
    }

    fn check_leader(&mut self, id: NodeId) {
        let status = self.members[&id].node.status();
        if status.role == QuorumRole::Leader {
            let first = *self.leaders.entry(status.epoch).or_insert(id);
            assert_eq!(first, id, "INV-I13: two leaders in epoch {}", status.epoch);
        }
    }

    /// Advances one step, delivering due messages and ticking. Returns the storage of members that
    /// crashed.
    pub fn step(&mut self) -> Vec<(NodeId, S)> {
        let mut crashed = Vec::new();
        let end = self.now + STEP;
        while let Some(at) = self.earliest(end) {
            let in_transit = self.in_flight.swap_remove(at);
            self.now = self.now.max(in_transit.due);
            let now = self.clocks();
            if self.partitioned.contains(&(in_transit.from, in_transit.to)) {
                continue;
            }
            if let Some(member) = self.members.get_mut(&in_transit.to) {
                let stepped = member.node.step(in_transit.message, now);
                if let Err(error @ QuorumError::Diverged(_)) = &stepped {
                    let stopped = (error.to_string(), self.stop(in_transit.to));
                    let diverged = self.diverged.as_mut().unwrap_or_else(|| panic!("{error}"));
                    diverged.insert(in_transit.to, stopped);
                    continue;
                }
                // In a dynamic quorum, a message may be addressed to a replaced disk. In any quorum,
                // it may come from a first leader that was deposed before it committed anything.
                let is_expected = |error: &QuorumError| {
                    error.is_recoverable()
                        && (self.first_voters.is_some() || error.to_string().contains("separately"))
                };
                assert!(stepped.as_ref().err().is_none_or(is_expected), "{stepped:?}");
                crashed.extend(
                    self.drain(in_transit.to).err().map(|storage| (in_transit.to, storage)),
                );
            }
        }
        self.now = end;
        let now = self.clocks();
        for id in self.voters.clone() {
            if let Some(member) = self.members.get_mut(&id) {
                member.node.tick(now);
                crashed.extend(self.drain(id).err().map(|storage| (id, storage)));
            }
        }
        crashed
    }

    fn earliest(&self, end: Instant) -> Option<usize> {
        let due = self.in_flight.iter().enumerate().filter(|(_, in_transit)| in_transit.due < end);
        due.min_by_key(|(_, in_transit)| (in_transit.due, in_transit.order)).map(|(at, _)| at)
    }

    /// Steps until `done` holds or `timeout` passes, and returns whether it holds.
    pub fn run_until(&mut self, timeout: Duration, done: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + timeout;
        while self.now < end {
            if done(self) {
                return true;
            }
            assert!(self.step().is_empty(), "unexpected storage crash");
        }
        done(self)
    }

    pub fn run(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Whether every running member applied everything that was ever committed.
    pub fn is_converged(&self) -> bool {
        let last = self.committed.last_key_value().map_or(0, |(index, _)| *index);
        self.members.values().all(|member| {
            member.node.status().committed == last
                && member.applied.last_key_value().map_or(0, |(index, _)| *index) == last
        })
    }

    /// Snapshots `id` and compacts its log to `keep` entries.
    pub fn snapshot(&mut self, id: NodeId, keep: u64) -> Result<(), QuorumError> {
        let member = self.members.get_mut(&id).expect("running");
        match member.applied.last_key_value() {
            Some((index, _)) => {
                let data = encode(&member.applied);
                member.node.create_snapshot(*index, data, keep)
            }
            None => Ok(()),
        }
    }
}

/// Encodes a `MetadataSnapshot` with the voters, and the applied log in an unknown field.
fn encode(applied: &BTreeMap<u64, Bytes>) -> Bytes {
    let mut log = Vec::new();
    for data in applied.values() {
        log.extend_from_slice(&(data.len() as u32).to_be_bytes());
        log.extend_from_slice(data);
    }
    let length = [0, 7, 14, 21].map(|shift| (log.len() >> shift) as u8 & 0x7f | 0x80);
    let mut bytes = vec![15 << 3 | 2];
    bytes.extend_from_slice(&length);
    bytes.push(0);
    bytes.extend_from_slice(&log);
    let voters = applied.values().rev().find_map(|data| voters_in(data));
    let voters = voters.map(|voters| voters.to_record());
    bytes.extend_from_slice(&MetadataSnapshot { voters, ..Default::default() }.to_bytes());
    bytes.into()
}

fn decode(bytes: &Bytes) -> BTreeMap<u64, Bytes> {
    let length = (0..4).map(|at| usize::from(bytes[1 + at] & 0x7f) << (7 * at)).sum::<usize>();
    let log = bytes.slice(6..6 + length);
    let mut applied = BTreeMap::new();
    let mut at = 0;
    while at < log.len() {
        let length = u32::from_be_bytes(log[at..at + 4].try_into().expect("four bytes")) as usize;
        applied.insert(applied.len() as u64 + 1, log.slice(at + 4..at + 4 + length));
        at += 4 + length;
    }
    applied
}

/// Decodes the voter set in an entry, if any.
pub fn voters_in(entry: &[u8]) -> Option<VoterSet> {
    match decode_batch(entry).ok()?.first()?.kind.as_ref()? {
        Kind::Voters(voters) => Some(VoterSet::from_record(voters)),
        _ => None,
    }
}

/// Encodes `voters` as an entry.
pub fn entry_of(voters: &VoterSet) -> Bytes {
    encode_batch(&[voters.to_record().into()])
}

/// A voter with this directory.
pub fn voter(id: NodeId, directory: u8) -> Voter {
    Voter {
        node_id: id,
        directory_id: Uuid([directory; 16]),
        endpoints: Vec::new(),
        is_observer: false,
    }
}
