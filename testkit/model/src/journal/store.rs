//! Turns the brokers' reports into a bounded sequence of entries.

use std::collections::{BTreeMap, VecDeque};

use broker::core::journal::Report;
use broker::internal::connection_ports;

use super::retries::Retries;
use super::senders::Identify;
use super::{CoordinatorKind, Delivery, Entry, Event, Page, Partition, Record, Request, Sender};
use crate::NodeId;

pub(super) const MAX_ENTRIES: usize = 100_000;
pub(super) const MAX_BYTES: usize = 64 << 20;
/// The most record data that pending requests keep. Further records are only counted.
pub(super) const MAX_PENDING_BYTES: usize = 32 << 20;
/// The most pending requests, coordinators, assignments or runs of idle requests that are tracked.
const MAX_TRACKED: usize = 10_000;

/// A run of idle requests: their broker, connection, client id, API and member.
type RunKey = (Option<NodeId>, Option<u64>, Option<String>, String, Option<String>);

#[derive(Default)]
pub(super) struct Store {
    /// The time of the change in progress.
    pub(super) now_us: u64,
    entries: VecDeque<Entry>,
    size_bytes: usize,
    /// The number of evicted entries, which is also the index of the first that is kept.
    evicted: u64,
    pub(super) lost: u64,
    /// The requests that have not ended, by their broker and its id for them.
    pending: BTreeMap<(NodeId, u64), Entry>,
    /// The size of their records.
    pending_bytes: usize,
    /// The `Connected` entry of each open connection, by its broker and its id for it.
    pub(super) connections: BTreeMap<(NodeId, u64), Entry>,
    pub(super) identify: Option<Identify>,
    last_connection: u64,
    coordinators: BTreeMap<(CoordinatorKind, String), NodeId>,
    /// The index of the entry that stands for each run.
    idle_runs: BTreeMap<RunKey, u64>,
    /// The index of the entry with the last assignment that each KIP-848 member received.
    assignments: BTreeMap<RunKey, u64>,
    retries: Retries,
}

impl Store {
    pub(super) fn read(&self, from: u64, max_entries: usize) -> Page {
        let skipped = from.saturating_sub(self.evicted).min(self.entries.len() as u64);
        let rest = self.entries.range(skipped as usize..);
        let entries: Vec<Entry> = rest.take(max_entries).cloned().collect();
        Page {
            next: self.evicted + skipped + entries.len() as u64,
            entries,
            pending: self.pending.values().cloned().collect(),
            dropped: self.evicted + self.lost,
        }
    }

    fn next_index(&self) -> u64 {
        self.evicted + self.entries.len() as u64
    }

    pub(super) fn append(&mut self, mut entry: Entry) {
        (entry.index, entry.at_us) = (self.next_index(), self.now_us);
        self.size_bytes += size_bytes(&entry);
        self.entries.push_back(entry);
        while (self.entries.len() > MAX_ENTRIES || self.size_bytes > MAX_BYTES)
            && let Some(oldest) = self.entries.pop_front()
        {
            self.size_bytes -= size_bytes(&oldest);
            self.evicted += 1;
        }
    }

    pub(super) fn on_report(&mut self, node: NodeId, report: Report, lost: u64) {
        self.lost += lost;
        match report {
            Report::Received { .. } if self.pending.len() >= MAX_TRACKED => self.lost += 1,
            Report::Received { id, connection, client_id, mut request } => {
                let connected = connection.map(|id| self.connect(node, id, &client_id));
                let (connection, sender) = connected.unwrap_or_default();
                self.retries.on_received(client_id.as_deref(), &mut request);
                if self.pending_bytes + record_bytes(&request) > MAX_PENDING_BYTES {
                    request.partitions.iter_mut().for_each(|it| it.records = Vec::new());
                }
                self.pending_bytes += record_bytes(&request);
                let entry = Entry::of_request(self.now_us, node, client_id, request);
                let entry = Entry { connection, sender, ..entry };
                self.pending.insert((node, id), entry);
            }
            Report::Updated { id, request } => self.update((node, id), request),
            Report::Closed { connection, reason } => self.disconnect((node, connection), reason),
        }
    }

    pub(super) fn on_node_stopped(&mut self, node: NodeId) {
        let keys = |map: &BTreeMap<(NodeId, u64), Entry>| -> Vec<(NodeId, u64)> {
            map.range((node, 0)..=(node, u64::MAX)).map(|(key, _)| *key).collect()
        };
        for key in keys(&self.pending) {
            let Some(mut entry) = self.pending.remove(&key) else { continue };
            let waited_us = self.now_us.saturating_sub(entry.at_us);
            if let Some(request) = entry.request_mut() {
                request.latency_us += waited_us;
                request.delivery = Delivery::BrokerStopped;
            }
            self.end(entry);
        }
        for key in keys(&self.connections) {
            self.disconnect(key, "the broker stopped".to_owned());
        }
    }

    /// Returns the number and the sender of a connection, and records it if it is new.
    fn connect(
        &mut self,
        node: NodeId,
        id: u64,
        client_id: &Option<String>,
    ) -> (Option<u64>, Sender) {
        if let Some(known) = self.connections.get(&(node, id)) {
            return (known.connection, known.sender.clone());
        }
        self.last_connection += 1;
        let (connection, client_id) = (Some(self.last_connection), client_id.clone());
        let mut entry =
            Entry { node: Some(node), connection, client_id, ..Entry::new(Event::Connected) };
        let identify = self.identify.as_ref().filter(|_| entry.is_from_program());
        let client_id = entry.client_id.as_deref().unwrap_or_default();
        let sender =
            identify.map(|identify| identify(connection_ports(id), client_id)).unwrap_or_default();
        entry.sender = sender.clone();
        self.connections.insert((node, id), entry.clone());
        self.append(entry);
        (connection, sender)
    }

    fn disconnect(&mut self, key: (NodeId, u64), reason: String) {
        if let Some(connected) = self.connections.remove(&key) {
            self.append(connected.with_event(Event::Disconnected { reason }));
        }
    }

    fn update(&mut self, key: (NodeId, u64), mut update: Request) {
        let Some(mut entry) = self.pending.remove(&key) else { return };
        let Some(request) = entry.request_mut() else { return };
        for (new, old) in update.partitions.iter_mut().zip(&mut request.partitions) {
            (new.retry, new.records) = (old.retry, std::mem::take(&mut old.records));
        }
        let is_pending = update.delivery == Delivery::Pending;
        *request = update;
        entry.at_us = self.now_us;
        if is_pending {
            self.pending.insert(key, entry);
        } else {
            self.end(entry);
        }
    }

    fn end(&mut self, mut entry: Entry) {
        self.omit_repeated_assignment(&mut entry);
        let Some(request) = entry.request() else { return };
        self.pending_bytes = self.pending_bytes.saturating_sub(record_bytes(request));
        self.retries.on_ended(entry.client_id.as_deref(), request);
        if self.fold(&entry, request) {
            return;
        }
        let moves = self.coordinator_moves(request);
        let moves: Vec<Entry> = moves.into_iter().map(|event| entry.with_event(event)).collect();
        self.append(entry);
        moves.into_iter().for_each(|moved| self.append(moved));
    }

    /// A coordinator repeats an assignment until the member reports it. That is not a rebalance, and
    /// must not make an idle program look active.
    fn omit_repeated_assignment(&mut self, entry: &mut Entry) {
        let Some(request) = entry.request() else { return };
        if request.api != "ConsumerGroupHeartbeat" || request.assignment.is_none() {
            return;
        }
        let key = run_key(entry, request);
        let position = self.assignments.get(&key).and_then(|index| index.checked_sub(self.evicted));
        let last = position.and_then(|at| self.entries.get(at as usize)?.request());
        let is_repeated = request.topics.is_empty()
            && last.is_some_and(|last| {
                (&last.group, &last.assignment) == (&request.group, &request.assignment)
            });
        if !is_repeated {
            if self.assignments.len() >= MAX_TRACKED {
                self.assignments.clear();
            }
            self.assignments.insert(key, self.next_index());
        } else if let Some(request) = entry.request_mut() {
            request.assignment = None;
        }
    }

    /// Counts a request in the entry of its run, if it only repeats that. Otherwise it begins or
    /// ends a run.
    fn fold(&mut self, entry: &Entry, request: &Request) -> bool {
        let key = run_key(entry, request);
        if !request.is_idle() {
            self.idle_runs.remove(&key);
            return false;
        }
        let position = self.idle_runs.get(&key).and_then(|index| index.checked_sub(self.evicted));
        if let Some(kept) = position.and_then(|at| self.entries.get_mut(at as usize))
            && let Some(first) = kept.request_mut().filter(|first| is_repeat(first, request))
        {
            first.repeats += 1;
            kept.last_repeat_us = Some(self.now_us);
            return true;
        }
        if self.idle_runs.len() >= MAX_TRACKED {
            self.idle_runs.clear();
        }
        self.idle_runs.insert(key, self.next_index());
        false
    }

    fn coordinator_moves(&mut self, request: &Request) -> Vec<Event> {
        let moves = request.coordinators.iter().filter_map(|found| {
            let (kind, key, to) = (found.kind, found.key.clone(), found.node?);
            if self.coordinators.len() >= MAX_TRACKED {
                self.coordinators.pop_first();
            }
            let from = self.coordinators.insert((kind, key.clone()), to)?;
            (from != to).then_some(Event::CoordinatorMoved { kind, key, from, to })
        });
        moves.collect()
    }
}

fn run_key(entry: &Entry, request: &Request) -> RunKey {
    let (api, member) = (request.api.clone(), request.member.clone());
    (entry.node, entry.connection, entry.client_id.clone(), api, member)
}

/// Whether the idle request `next` shows nothing that `first` does not.
fn is_repeat(first: &Request, next: &Request) -> bool {
    let is_known = |new: &Partition| {
        first.partitions.iter().any(|old| {
            (old.partition, old.offset, &old.topic) == (new.partition, new.offset, &new.topic)
                && (new.high_watermark.is_none() || new.high_watermark == old.high_watermark)
        })
    };
    (&first.group, first.generation) == (&next.group, next.generation)
        && (first.partitions == next.partitions || next.partitions.iter().all(is_known))
}

fn record_bytes(request: &Request) -> usize {
    request.partitions.iter().flat_map(|it| &it.records).map(Record::size_bytes).sum()
}

/// The approximate memory that an entry takes.
fn size_bytes(entry: &Entry) -> usize {
    let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let own = match &entry.event {
        Event::Connected => 0,
        Event::Disconnected { reason: text }
        | Event::CoordinatorMoved { key: text, .. }
        | Event::Program { name: text, .. }
        | Event::Step { text } => text.len(),
        Event::Request(request) => {
            let partitions = request.partitions.iter().map(|it| {
                let ranges = size_of_val(&it.acquired[..]) + size_of_val(&it.acknowledgements[..]);
                size_of_val(it) + it.topic.len() + ranges
            });
            let assigned = request.assignment.iter().flatten();
            let assigned = assigned.map(|it| it.topic.len() + size_of_val(&it.partitions[..]));
            let keys = request.coordinators.iter().map(|it| &it.key);
            let names = keys.chain(&request.topics).map(|name| size_of_val(name) + name.len());
            let ids = [&request.group, &request.member, &request.transactional_id].map(text);
            let parts: usize = partitions.chain(assigned).chain(names).chain(ids).sum();
            size_of::<Request>() + parts + record_bytes(request)
        }
    };
    size_of::<Entry>() + text(&entry.client_id) + own
}
