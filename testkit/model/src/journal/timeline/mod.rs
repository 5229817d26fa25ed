//! Turns journal entries into one timeline for each client: its writes, reads, errors, retries,
//! stalls, duplicates, rebalances and commits. The lab and `explore`'s report draw the result.
//!
//! | module | responsibility |
//! |---|---|
//! | `fact` | one thing that happened, and how repetitions are folded |
//! | `lane` | the facts of one client, and what each of its requests adds |
//! | `sentences` | the words for requests and errors |
//! | `share` | what a share consumer acquires and acknowledges |
//! | `view` | the timelines at one moment |
//! | `waits` | what a client is waiting for, as a whole and for each partition |
//!
//! ```
//! use testkit_model::journal::timeline::Timelines;
//!
//! let entry = r#"{"event": "request", "node": 1, "client_id": "app", "api": "EndTxn",
//!     "transactional_id": "pay", "commit": true}"#;
//! let mut timelines = Timelines::default();
//! timelines.add(&serde_json::from_str(entry)?);
//! let view = timelines.view(0, 0, Vec::new());
//! assert_eq!(view.clients[0].items[0].text, "Committed its transaction");
//! # Ok::<(), serde_json::Error>(())
//! ```

mod fact;
mod lane;
mod sentences;
mod share;
#[cfg(test)]
mod tests;
mod view;
pub(crate) mod waits;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use self::fact::{Kind, Tone};
use self::lane::{Identity, Lane};
pub use self::view::{Client, Item, Mark, MarkKind, Role, State, Status, View};
use self::waits::{Leaders, MAX_TRACKED};
use super::history::{Call, ClientHistory, TransactionState::Open};
use super::{Delivery, Entry, Event, ProgramChange, has_failed};
use crate::NodeId;
use crate::text::quote;

/// A further client replaces the one that has been silent longest.
const MAX_LANES: usize = 64;
const MAX_MARKS: usize = 1000;
const MAX_CONNECTIONS: usize = 10_000;

/// The timelines of a cluster's clients. Memory is bounded, however many entries are added.
///
/// A client is a `client.id` in one role, and a producer is also its transactional id.
#[derive(Debug, Default)]
pub struct Timelines {
    /// In the order of their first request.
    lanes: Vec<Lane>,
    /// The client id of each open connection.
    connections: BTreeMap<u64, String>,
    history: ClientHistory,
    /// When each of the last instances ended.
    deaths: VecDeque<(String, u64)>,
    /// The groups that are not of consumers.
    worker_groups: BTreeSet<String>,
    marks: VecDeque<Mark>,
    is_scripted: bool,
    dropped_lanes: usize,
    dropped_marks: usize,
}

impl Timelines {
    /// For clients that send only what a script says. They do not retry by themselves, so silence
    /// after a failure is not a stall.
    pub fn scripted() -> Self {
        Self { is_scripted: true, ..Self::default() }
    }

    /// Adds the next entry.
    pub fn add(&mut self, entry: &Entry) {
        self.add_entry(entry, false);
    }

    /// Adds an entry that explains a finding. It is highlighted, and never folded or dropped.
    pub fn add_evidence(&mut self, entry: &Entry) {
        self.add_entry(entry, true);
    }

    /// Replaces the requests that have not ended.
    pub fn set_pending(&mut self, pending: &[Entry]) {
        self.lanes.iter_mut().for_each(|lane| lane.pending.clear());
        pending.iter().for_each(|entry| self.add_pending(entry));
    }

    /// Records that a broker has stopped or is frozen, as `what` says. The journal itself shows
    /// only connections that close.
    pub fn add_outage(&mut self, at_us: u64, node: NodeId, what: &str) {
        self.lanes.iter_mut().for_each(|lane| lane.on_outage(at_us, node, what));
    }

    pub(crate) fn set_leaders(&mut self, at_us: u64, leaders: Leaders<'_>) {
        self.lanes.iter_mut().for_each(|lane| lane.on_leaders(at_us, leaders));
    }

    /// Records that a frozen broker runs again. The journal does not show the empty polls that it
    /// resumes.
    pub fn add_thaw(&mut self, at_us: u64, node: NodeId) {
        self.lanes.iter_mut().for_each(|lane| lane.on_thaw(at_us, node));
    }

    /// Records that entries are missing from `at_us` on, so that no stall is inferred across them.
    pub fn add_gap(&mut self, at_us: u64) {
        self.connections.clear();
        self.history = ClientHistory::default();
        self.lanes.iter_mut().for_each(|lane| lane.on_gap(at_us));
    }

    fn add_entry(&mut self, entry: &Entry, is_evidence: bool) {
        let name = entry.client_name();
        let name = name.as_str();
        let mark =
            |kind, text| Mark { evidence: is_evidence, ..Mark::new(entry.at_us, kind, text) };
        match &entry.event {
            Event::Connected => {
                self.connections.extend(entry.connection.map(|id| (id, name.to_owned())));
                if self.connections.len() > MAX_CONNECTIONS {
                    self.connections.pop_first();
                }
            }
            Event::Disconnected { reason } => {
                self.history.add(entry.index as usize, entry);
                self.on_disconnected(entry, name, reason);
            }
            Event::Request(_) => {
                let Some(request) = Call::of(entry) else { return };
                let change = self.history.add(request.position, entry);
                let transaction = change
                    .transaction
                    .as_ref()
                    .and_then(|(id, _)| self.history.transactions().get(id));
                let is_open = transaction.map(|it| it.state == Open && !it.topics.is_empty());
                if request.delivery == Delivery::Pending {
                    self.add_pending(entry);
                }
                let is_notable = is_evidence || has_failed(&request) || !request.faults.is_empty();
                let has_left = request.delivery == Delivery::ClientGone
                    && self.connections.values().all(|other| other != name);
                let (held, died_us) = (self.held_by(name), self.death_during(request));
                if let Some(lane) = self.lane_of(request, is_notable) {
                    lane.unacknowledged = held * usize::from(lane.identity.role == Role::Consumer);
                    lane.on_request(request, &change, is_open, died_us, is_evidence);
                    if let Some(connection) = entry.connection.filter(|_| has_left) {
                        lane.on_disconnected(entry.at_us, connection, true, true);
                    }
                }
            }
            Event::CoordinatorMoved { .. } => {
                self.add_mark(mark(MarkKind::Leader, sentences::of_event(&entry.event)));
            }
            Event::Program { name, change } => {
                if matches!(change, ProgramChange::Killed | ProgramChange::Exited { .. }) {
                    self.lanes.iter_mut().for_each(|lane| lane.on_death(entry.at_us, name));
                    self.deaths.push_back((name.clone(), entry.at_us));
                    self.deaths.drain(..self.deaths.len().saturating_sub(MAX_MARKS));
                }
                let lane = entry
                    .sender
                    .named_instance()
                    .and_then(|_| self.lane(Identity::plain(entry), entry.at_us));
                if let Some(lane) = lane {
                    lane.on_process(entry.at_us, change);
                }
                let text = format!("Program {} {change}", quote(name));
                self.add_mark(Mark { change: Some(*change), ..mark(MarkKind::Program, text) });
            }
            Event::Step { .. } => {
                self.add_mark(mark(MarkKind::Action, sentences::of_event(&entry.event)));
            }
        }
    }

    /// The number of the share groups' records that the client with this name holds.
    fn held_by(&mut self, name: &str) -> usize {
        self.history.prune_shares(10 * MAX_TRACKED, name)
    }

    /// When the sender of a request ended, if it was waiting for the response then.
    fn death_during(&self, request: Call<'_>) -> Option<u64> {
        let since_us = request.entry.at_us.saturating_sub(request.latency_us);
        let later = self.deaths.range(self.deaths.partition_point(|(_, at)| *at < since_us)..);
        let sender = request.entry.sender.instance.as_ref();
        later.filter(|(name, _)| Some(name) == sender).map(|(_, at_us)| *at_us).next()
    }

    fn add_mark(&mut self, mark: Mark) {
        self.marks.push_back(mark);
        if self.marks.len() > MAX_MARKS
            && let Some(oldest) = self.marks.iter().position(|mark| !mark.evidence)
        {
            self.marks.remove(oldest);
            self.dropped_marks += 1;
        }
    }

    fn add_pending(&mut self, entry: &Entry) {
        if let Some(request) = Call::of(entry).filter(|request| lane::blocks_client(request))
            && self.death_during(request).is_none()
            && let Some(lane) = self.lane_of(request, !request.faults.is_empty())
        {
            lane.on_pending(request);
        }
    }

    fn on_disconnected(&mut self, entry: &Entry, name: &str, reason: &str) {
        let (Some(connection), Some(node)) = (entry.connection, entry.node) else { return };
        self.connections.remove(&connection);
        let is_last = self.connections.values().all(|other| other != name);
        let is_outage =
            ["the broker stopped", "the node was killed", "server shutdown"].contains(&reason);
        // A process that is killed resets its connections.
        let by_client =
            reason.starts_with("closed by the client") || reason.starts_with("read failed");
        let held = self.held_by(name);
        for lane in self.lanes.iter_mut().filter(|lane| lane.identity.name == name) {
            lane.unacknowledged = lane.unacknowledged.min(held);
            if is_outage {
                lane.on_outage(entry.at_us, node, "stopped");
            }
            lane.on_disconnected(entry.at_us, connection, by_client, is_last);
        }
    }

    /// Finds or starts the lane of a request. One that has no role, such as Metadata, matters only
    /// if it `is_notable`, and then belongs to the lane that used its connection or was active last.
    fn lane_of(&mut self, request: Call<'_>, is_notable: bool) -> Option<&mut Lane> {
        let (entry, mut identity) = (request.entry, Identity::of(request));
        if request.protocol_type.is_some() && self.worker_groups.len() < MAX_LANES {
            self.worker_groups.extend(request.group.clone());
        }
        identity.worker_group = request.group.clone().filter(|it| self.worker_groups.contains(it));
        if identity.worker_group.is_some() {
            identity.role = Role::Client;
        } else if identity.role == Role::Client {
            if !is_notable {
                return None;
            }
            let namesakes = self.lanes.iter().filter(|lane| lane.identity.name == identity.name);
            let last = namesakes.max_by_key(|lane| (lane.uses(entry.connection), lane.last_us));
            identity = last.map_or(identity, |lane| lane.identity.clone());
        }
        self.lane(identity, entry.at_us)
    }

    fn lane(&mut self, identity: Identity, at_us: u64) -> Option<&mut Lane> {
        if let Some(index) = self.lanes.iter().position(|lane| lane.identity == identity) {
            return self.lanes.get_mut(index);
        }
        if self.lanes.len() >= MAX_LANES {
            let lanes = self.lanes.iter().enumerate();
            let (index, _) = lanes.min_by_key(|(_, lane)| (!lane.has_exited(), lane.last_us))?;
            self.lanes.remove(index);
            self.dropped_lanes += 1;
        }
        let is_scripted = self.is_scripted || identity.is_own();
        self.lanes.push(Lane::new(identity, is_scripted, at_us));
        self.lanes.last_mut()
    }
}
