//! Everything that is recorded about one partition.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use broker::core::details::{PartitionDetails, RecordContents, RecordKind};
use protocol::TopicPartition;

use super::history::{History, Trim};
use super::messages::{Client, Endpoint, Part};
use super::replica::{Epochs, ReplicaState};

/// The most replicas, and the most clients, that a partition keeps.
pub(super) const MAX_MEMBERS: usize = 32;
/// A replica or client gives way to a new one only after this long without a change.
const MEMBER_IDLE_US: u64 = 10_000_000;
/// The most leader epochs whose acknowledgements and log layouts a partition keeps.
pub(super) const MAX_EPOCHS: usize = 256;

#[derive(Debug)]
pub(crate) struct PartitionHistory {
    pub(crate) name: TopicPartition,
    pub(crate) decided: History<Decided>,
    pub(crate) replicas: BTreeMap<i32, History<ReplicaState>>,
    pub(crate) details: BTreeMap<i32, History<Details>>,
    pub(crate) clients: BTreeMap<Client, History<ClientState>>,
    /// The successful writes of each generation and leader epoch, by offset.
    pub(crate) writes: BTreeMap<(u32, i32), VecDeque<Write>>,
    pub(crate) totals: History<Totals>,
    /// The writes below this offset are unknown, or have been forgotten.
    pub(crate) writes_from: Option<i64>,
    /// By generation, offset and leader epoch, which together identify a record on every replica.
    pub(crate) records: BTreeMap<(u32, i64, i32), Record>,
    /// The epochs in the log of each epoch's leader, from which its followers copy.
    pub(super) layouts: BTreeMap<i32, Epochs>,
    /// The last fetch request and response of each reader, to recognize repetitions.
    pub(super) last_fetches: BTreeMap<(Endpoint, bool), (Endpoint, Part)>,
    /// The times of the last event, and of the last one that was not traffic. An older snapshot
    /// must not undo them.
    pub(super) last_event_us: u64,
    pub(super) last_change_us: u64,
    /// No recorded event or message about the partition is later than this.
    pub(super) last_input_us: u64,
}

/// A partition according to the controller.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Decided {
    pub(crate) exists: bool,
    /// The number of times that a topic of this name has been deleted.
    pub(crate) generation: u32,
    pub(crate) leader: Option<i32>,
    pub(crate) leader_epoch: i32,
    pub(super) partition_epoch: i32,
    pub(crate) replicas: Vec<i32>,
    pub(crate) isr: Vec<i32>,
    pub(crate) elr: Vec<i32>,
    /// Whether the current leader came from an unclean election.
    pub(crate) is_unclean: bool,
    /// Whether the active controller does not know the partition, although it was not deleted.
    pub(crate) is_forgotten: bool,
}

/// A broker's details, whose durations count from `at_us`.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Details {
    pub(crate) at_us: u64,
    pub(crate) of: Arc<PartitionDetails>,
}

/// The last response that a client got.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ClientState {
    pub(crate) node: Option<i32>,
    pub(crate) position: Option<i64>,
    pub(crate) response: Option<Part>,
}

/// A batch that the producer regards as written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub(crate) at_us: u64,
    pub(crate) from: i64,
    pub(crate) end: i64,
    /// False with `acks=0`.
    pub(crate) is_acknowledged: bool,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) acknowledged: i64,
    /// The highest end offset of any write.
    pub(crate) end: i64,
    /// Whether events have been dropped, so that writes may be missing.
    pub(crate) is_incomplete: bool,
}

#[derive(Debug)]
pub(crate) struct Record {
    /// The start of the key.
    pub(crate) key: Option<String>,
    /// The start of the value.
    pub(crate) value: Option<String>,
    /// A hash of the whole value, to find duplicates.
    pub(crate) hash: u64,
    pub(crate) kind: RecordKind,
    /// The whole record, if the source reads it when it is appended.
    pub(crate) contents: Option<Box<RecordContents>>,
    pub(crate) producer_id: i64,
}

/// The history of one replica or client. If there are too many, a new one replaces the one that has
/// been idle longest, or gets `None` if all are active.
pub(super) fn member<K: Ord + Clone, T: Clone + Default + PartialEq>(
    members: &mut BTreeMap<K, History<T>>,
    key: K,
    at_us: u64,
) -> Option<&mut History<T>> {
    if members.len() >= MAX_MEMBERS && !members.contains_key(&key) {
        let (idlest, history) = members.iter().min_by_key(|(_, it)| it.last_change_us())?;
        if at_us.saturating_sub(history.last_change_us()) < MEMBER_IDLE_US {
            return None;
        }
        members.remove(&idlest.clone());
    }
    Some(members.entry(key).or_default())
}

impl PartitionHistory {
    pub(super) fn new(name: TopicPartition) -> Self {
        Self {
            name,
            decided: History::default(),
            replicas: BTreeMap::new(),
            details: BTreeMap::new(),
            clients: BTreeMap::new(),
            writes: BTreeMap::new(),
            totals: History::default(),
            writes_from: None,
            records: BTreeMap::new(),
            layouts: BTreeMap::new(),
            last_fetches: BTreeMap::new(),
            last_event_us: 0,
            last_change_us: 0,
            last_input_us: 0,
        }
    }

    pub(crate) fn exists_at(&self, at_us: u64) -> bool {
        self.decided.at(at_us).is_some_and(|decided| decided.exists)
    }

    /// Whether the partition was deleted, or was only ever requested.
    pub(super) fn is_unused(&self) -> bool {
        self.decided.last().is_none_or(|decided| !decided.exists || decided.is_forgotten)
    }

    pub(crate) fn is_internal(&self) -> bool {
        self.name.topic.starts_with("__")
    }

    pub(super) fn generation(&self) -> u32 {
        self.decided.last().map_or(0, |decided| decided.generation)
    }

    pub(super) fn update_replica(
        &mut self,
        at_us: u64,
        node: i32,
        change: impl FnOnce(&mut ReplicaState),
    ) {
        if let Some(replica) = member(&mut self.replicas, node, at_us) {
            replica.update(at_us, change);
        }
    }

    /// Records a write that `node` reported as successful. A retry of one counts once.
    pub(super) fn add_write(&mut self, node: i32, write: Write) {
        let replica = self.replicas.get(&node).and_then(History::last);
        let Some(epoch) = replica.and_then(|replica| replica.epoch_at(write.from)) else { return };
        let writes = self.writes.entry((self.generation(), epoch)).or_default();
        let Err(index) = writes.binary_search_by_key(&write.from, |known| known.from) else {
            return;
        };
        writes.insert(index, write);
        if self.writes.len() > MAX_EPOCHS {
            self.writes.pop_first();
        }
        // The event of the append itself may have been dropped.
        self.update_replica(write.at_us, node, |it| it.log_end = it.log_end.max(write.end));
        self.totals.update(write.at_us, |totals| {
            let added = if write.is_acknowledged { write.end - write.from } else { 0 };
            totals.acknowledged = totals.acknowledged.saturating_add(added);
            totals.end = totals.end.max(write.end);
        });
    }

    pub(super) fn delete(&mut self, at_us: u64) {
        self.decided.update(at_us, |decided| {
            *decided = Decided { generation: decided.generation + 1, ..Decided::default() };
        });
        self.replicas.values_mut().for_each(|it| it.update(at_us, |it| *it = Default::default()));
        self.details.values_mut().for_each(|it| it.update(at_us, |it| *it = Default::default()));
        self.clients.values_mut().for_each(|it| it.update(at_us, |it| *it = Default::default()));
        self.totals.update(at_us, |totals| *totals = Totals::default());
        self.layouts.clear();
        self.last_input_us = at_us;
        (self.writes_from, self.last_event_us, self.last_change_us) = (None, at_us, at_us);
    }

    /// Forgets the oldest writes and record values, keeping about `share` of each.
    pub(super) fn forget_oldest(&mut self, share: usize) {
        let per_epoch = share.div_ceil(self.writes.len().max(1));
        for writes in self.writes.values_mut() {
            let forgotten = writes.drain(..writes.len().saturating_sub(per_epoch)).next_back();
            self.writes_from = self.writes_from.max(forgotten.map(|write| write.end));
            writes.shrink_to_fit();
        }
        while self.records.len() > share {
            self.records.pop_first();
        }
    }

    pub(super) fn for_each_history(&mut self, visit: &mut dyn FnMut(&mut dyn Trim)) {
        visit(&mut self.decided);
        visit(&mut self.totals);
        self.replicas.values_mut().for_each(|history| visit(history));
        self.details.values_mut().for_each(|history| visit(history));
        self.clients.values_mut().for_each(|history| visit(history));
    }
}
