//! What the journal shows about one service: its input, output, groups and transactions, and when it
//! last did something.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use testkit::model::internal::ApiKey::{self, *};
use testkit::model::internal::TransactionState::{Aborted, Committed, InDoubt, Open};
use testkit::model::internal::{Call, ClientHistory, PartitionId, Transaction, TransactionId};
use testkit::model::journal::{Entry, Event, ProgramChange};

use crate::output::is_fatal_produce_error;

/// The requests that an idle program does not send.
const WORK: [ApiKey; 6] =
    [Produce, JoinGroup, SyncGroup, LeaveGroup, InitProducerId, AddPartitionsToTxn];
/// After this many aborts in a row, a transactional id's writes are no progress until it commits.
const MAX_ABORTS: usize = 3;
/// Outlasts the default session timeout, for which a forgotten member holds up a rebalance.
const MAX_REBALANCE_TIME: Duration = Duration::from_secs(60);

/// A summary of the journal. Times are those that the caller passed with the entries.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// The last request other than an empty poll, a heartbeat or a lookup.
    pub(super) last_active: Duration,
    /// The last time that a record was written or read for the first time, or an offset committed.
    pub(super) last_progress: Duration,
    /// The last time that a record was read for the first time, or an offset committed. Unlike a
    /// write, that cannot be a repetition.
    pub(super) last_advance: Duration,
    /// The last time that a fault hit a request, a step ran, or an instance was started.
    pub(super) last_disturbance: Duration,
    /// The longest time between two writes that no disturbance explains.
    pub(super) longest_pause: Duration,
    /// When the newest instance first connected.
    pub(super) connected_at: Option<Duration>,
    /// Since when a running instance has been waiting for a rebalance.
    joining_since: Option<Duration>,
    /// A progress or disturbance, and the longest such wait after it.
    longest_join: (Duration, Duration),
    /// The number of fault hits and of advances of a committed offset.
    pub(super) milestones: u64,
    /// Whether the program has fetched since it last started from nothing.
    pub(super) has_fetched: bool,
    /// Whether the program has written or read any record.
    pub(super) has_worked: bool,
    /// Whether a step has acted on the cluster while the program was connected.
    pub(super) has_seen_step: bool,
    /// Whether the last instance to end exited with 0, or was sent SIGTERM.
    pub(super) has_succeeded: bool,
    /// Whether `terminate-command` replaces instances, which may then have no time to end a transaction.
    pub(super) is_replaced: bool,
    /// The next offset that a fetch would read, since the program last started from nothing.
    pub(super) positions: BTreeMap<PartitionId, i64>,
    /// The offset of each group that has looked it up or committed it since then. It is 0 if the
    /// group has none.
    pub(super) committed: BTreeMap<PartitionId, BTreeMap<String, i64>>,
    pub(super) history: ClientHistory,
    /// The topics that any instance has tried to fetch.
    pub(super) fetched: BTreeSet<String>,
    /// The topics that any instance has looked up or subscribed to by name.
    pub(super) named: BTreeSet<String>,
    /// The topics that the program has sent records to.
    pub(super) written: BTreeSet<String>,
    /// The topics whose traffic is neither activity nor progress, such as heartbeats.
    pub(super) ignored: BTreeSet<String>,
    /// The writing APIs whose last request failed, and whether the error was retriable. Produce has
    /// an entry for each partition.
    unretried: BTreeMap<(ApiKey, Option<PartitionId>), bool>,
    last_write: Option<Duration>,
    /// The highest position and the highest committed offset in the whole run.
    furthest: BTreeMap<PartitionId, (i64, i64)>,
    /// For each transactional id, the transactions with records that were aborted since its last commit.
    aborts: BTreeMap<String, usize>,
    open_connections: BTreeSet<u64>,
    /// The connections of the instances that have died.
    dead_connections: BTreeSet<u64>,
    /// Each connection, with its instance if that is known.
    connections: BTreeMap<u64, Option<String>>,
    alive: usize,
}

impl Activity {
    /// Takes account of a completed entry.
    pub(super) fn observe(&mut self, entry: &Entry, now: Duration) {
        if entry.node.is_some() && !entry.is_from_program() {
            return;
        }
        let id = entry.request().and_then(|it| it.transactional_id.as_deref());
        let open = id.and_then(|id| self.open_transaction(id));
        let added = self.history.add(entry.index as usize, entry);
        if added.is_share_progress {
            (self.last_progress, self.last_advance) = (now, now);
            self.milestones += 1;
        }
        match &entry.event {
            Event::Program { name, change } => {
                self.on_program(name, *change, added.interruption.is_some(), now)
            }
            Event::Step { .. } => {
                self.has_seen_step |= self.connected_at.is_some();
                self.disturb(now);
            }
            Event::Connected => {
                // A service that starts slowly has yet to be idle.
                if self.connected_at.is_none() {
                    (self.connected_at, self.last_active) = (Some(now), now);
                }
                let instance = entry.sender.instance.clone();
                self.connections.extend(entry.connection.map(|id| (id, instance)));
                self.open_connections.extend(entry.connection);
            }
            Event::Disconnected { .. } => {
                self.open_connections.retain(|open| Some(*open) != entry.connection);
            }
            _ => Call::of(entry).into_iter().for_each(|call| self.on_request(call, now)),
        }
        id.into_iter().for_each(|id| self.on_transaction(id, open.as_ref(), now));
        for commit in added.commits {
            self.on_offset(commit.partition, &commit.group, commit.offset, now);
        }
    }

    /// Takes account of all requests that have not completed. Returns whether one can still change a
    /// log.
    pub(super) fn observe_pending<'a>(
        &mut self,
        calls: impl Iterator<Item = Call<'a>>,
        now: Duration,
    ) -> bool {
        let (mut is_writing, mut is_joining) = (false, false);
        for call in calls {
            self.has_fetched |= call.is_fetch();
            self.history.add_membership(call);
            is_writing |= call.is_write();
            is_joining |= self.alive > 0 && matches!(call.api, JoinGroup | SyncGroup);
            // An idle program may commit the same offsets so often that one commit is always pending.
            if self.is_work(call) {
                self.last_active = now;
            }
        }
        self.joining_since = is_joining.then(|| self.joining_since.unwrap_or(now));
        let since = self.last_progress.max(self.last_disturbance);
        let wait =
            self.joining_since.map_or(Duration::ZERO, |at| now.saturating_sub(at.max(since)));
        self.longest_join = (since, wait.max(self.rebalance_time()).min(MAX_REBALANCE_TIME));
        is_writing
    }

    /// The longest wait for a rebalance since the last progress or disturbance. A program is not at
    /// fault for one such wait, but it is if it only ever rejoins.
    pub(super) fn rebalance_time(&self) -> Duration {
        let (since, wait) = self.longest_join;
        if since == self.last_progress.max(self.last_disturbance) { wait } else { Duration::ZERO }
    }

    fn is_work(&self, call: Call<'_>) -> bool {
        let is_checked = call.partitions.iter().any(|it| !self.ignored.contains(&it.topic));
        WORK.contains(&call.api) && (is_checked || call.partitions.is_empty())
    }

    /// Whether it is known to read topics that it does not write.
    pub(super) fn consumes(&self) -> bool {
        !self.history.groups().is_empty() || !self.fetched.is_subset(&self.written)
    }

    /// Restarts the clocks, because something was done to the program or its cluster.
    pub(super) fn disturb(&mut self, now: Duration) {
        (self.last_disturbance, self.last_write) = (now, None);
        self.aborts.clear();
    }

    /// Whether the last Produce, commit or EndTxn failed, so that the program may repeat it.
    pub(super) fn expects_retry(&self) -> bool {
        !self.unretried.is_empty()
    }

    /// Whether one of those failures is retriable, so that the client may be in its backoff.
    pub(super) fn is_backing_off(&self) -> bool {
        self.unretried.values().any(|is_retriable| *is_retriable)
    }

    /// Whether a transaction has records or new offsets, and the program has not ended it.
    pub(super) fn has_open_transaction(&self) -> bool {
        self.history.transactions().iter().any(|it| self.is_open(it))
    }

    fn is_open(&self, transaction: &Transaction) -> bool {
        let mut offsets =
            transaction.offsets.iter().filter(|it| !self.ignored.contains(&it.partition.0));
        let has_offsets = offsets.any(|it| {
            self.committed.get(&it.partition).and_then(|all| all.get(&it.group)) != Some(&it.offset)
        });
        matches!(transaction.state, Open | InDoubt)
            && (has_offsets || !transaction.topics.is_subset(&self.ignored))
    }

    fn open_transaction(&self, id: &str) -> Option<TransactionId> {
        self.history.transactions().latest(id).filter(|it| self.is_open(it)).map(|it| it.id.clone())
    }

    /// Whether a transactional id's producer has died or failed for good, or `None` if the id is not
    /// the program's.
    pub(super) fn is_orphaned_transaction(&self, id: &str) -> Option<bool> {
        let transaction = self.history.transactions().latest(id)?;
        Some(
            transaction.is_abandoned
                || transaction.connection.is_some_and(|it| self.is_orphaned(it)),
        )
    }

    /// Whether an instance that may still be running was the last to use a transactional id.
    pub(super) fn has_live_producer(&self, id: &str) -> bool {
        let connection = self.history.transactions().latest(id).map(|latest| latest.connection);
        self.alive > 0 && connection.is_some_and(|id| !id.is_some_and(|id| self.is_orphaned(id)))
    }

    /// The groups and ids of the members of dead instances.
    pub(super) fn orphaned_members(&self) -> Vec<(String, String)> {
        let orphans = self.history.groups().iter().flat_map(|(id, group)| {
            let members = group.members.iter();
            let dead =
                members.filter(|(_, it)| it.connection.is_some_and(|id| self.is_orphaned(id)));
            dead.map(|(member, _)| (id.clone(), member.clone()))
        });
        orphans.collect()
    }

    /// Whether a connection is a dead instance's, and its broker has noticed that it is closed.
    fn is_orphaned(&self, connection: u64) -> bool {
        self.dead_connections.contains(&connection) && !self.open_connections.contains(&connection)
    }

    /// Takes account of the death of an instance. A connection of unknown origin may be a survivor's.
    fn on_death(&mut self, name: &str) {
        let is_own = |(_, owner): &(&u64, &Option<String>)| {
            owner.as_ref().map_or(self.alive == 0, |owner| owner == name)
        };
        self.dead_connections.extend(self.connections.iter().filter(is_own).map(|(id, _)| *id));
    }

    fn on_program(
        &mut self,
        name: &str,
        change: ProgramChange,
        is_interruption: bool,
        now: Duration,
    ) {
        match change {
            ProgramChange::Started => {
                if self.is_replaced && is_interruption {
                    self.on_death(name);
                }
                if self.alive == 0 {
                    self.has_fetched = false;
                    self.positions.clear();
                    self.committed.clear();
                    self.unretried.clear();
                }
                (self.alive, self.connected_at) = (self.alive + 1, None);
            }
            ProgramChange::Exited { .. } | ProgramChange::Killed => {
                let is_clean = matches!(change, ProgramChange::Exited { status: Some(0) });
                self.has_succeeded = !is_interruption;
                self.alive = self.alive.saturating_sub(1);
                // A program that exits with 0 is responsible for its own transactions.
                if !is_clean || self.alive > 0 {
                    self.on_death(name);
                }
            }
            _ => {}
        }
        self.disturb(now);
    }

    fn on_request(&mut self, call: Call<'_>, now: Duration) {
        self.named.extend(call.topics.iter().cloned());
        if !call.faults.is_empty() {
            self.milestones += 1;
            self.disturb(now);
        }
        // A client keeps looking up a topic that does not exist, and probes for unsupported APIs.
        let has_failed = (!call.errors.is_empty() || call.is_lost()) && !call.is_lookup();
        let moves_records = call.session_epoch.is_some() && !call.is_empty_poll();
        if self.is_work(call) || moves_records || call.assignment.is_some() || has_failed {
            self.last_active = now;
        }
        if call.api != Produce && call.is_write() {
            self.on_write(call, None, call.errors.first());
        }
        self.on_partitions(call, now);
    }

    fn on_write(&mut self, call: Call<'_>, partition: Option<PartitionId>, error: Option<&String>) {
        let key = (call.api, partition);
        if error.is_some() || call.is_lost() {
            self.unretried.insert(key, !error.is_some_and(|it| is_fatal_produce_error(it)));
        } else {
            self.unretried.remove(&key);
        }
    }

    fn on_partitions(&mut self, call: Call<'_>, now: Duration) {
        self.has_fetched |= call.is_fetch();
        let aborts = call.transactional_id.as_ref().and_then(|id| self.aborts.get(id));
        let is_futile = aborts.is_some_and(|aborts| *aborts >= MAX_ABORTS);
        for part in call.parts() {
            let (it, id) = (part.partition, part.id());
            self.has_worked |= it.end_offset.is_some();
            match call.api {
                Produce => {
                    self.written.insert(it.topic.clone());
                    self.on_write(call, Some(id), it.error.as_ref());
                    if part.is_written() && !self.ignored.contains(&it.topic) {
                        let pause = now.saturating_sub(self.last_write.replace(now).unwrap_or(now));
                        self.longest_pause = self.longest_pause.max(pause);
                        if !is_futile {
                            self.last_progress = now;
                        }
                    }
                }
                Fetch => {
                    self.fetched.insert(it.topic.clone());
                    let next = it.end_offset.filter(|_| part.is_acknowledged()).or(it.offset);
                    if let Some(next) = next.filter(|_| it.error.is_none()) {
                        self.on_position(id, next, now);
                    }
                }
                OffsetFetch if part.is_acknowledged() => {
                    self.on_offset(id, part.group(), part.offset().max(0), now);
                }
                _ => {}
            }
        }
    }

    fn on_position(&mut self, id: PartitionId, position: i64, now: Duration) {
        if self.ignored.contains(&id.0) {
            self.positions.insert(id, position);
            return;
        }
        let (furthest, _) = self.furthest.entry(id.clone()).or_default();
        if position > *furthest {
            (*furthest, self.last_progress, self.last_advance) = (position, now, now);
        }
        if self.positions.insert(id, position) != Some(position) {
            self.last_active = now;
        }
    }

    fn on_offset(&mut self, id: PartitionId, group: &str, offset: i64, now: Duration) {
        if self.ignored.contains(&id.0) {
            self.committed.entry(id).or_default().insert(group.to_owned(), offset);
            return;
        }
        let (_, furthest) = self.furthest.entry(id.clone()).or_default();
        if offset > *furthest {
            (*furthest, self.last_progress, self.last_advance) = (offset, now, now);
            self.milestones += 1;
        }
        if self.committed.entry(id).or_default().insert(group.to_owned(), offset) != Some(offset) {
            self.last_active = now;
        }
    }

    /// `open` is the transaction that was open before a request of the transactional id.
    fn on_transaction(&mut self, id: &str, open: Option<&TransactionId>, now: Duration) {
        if open.is_some() || self.open_transaction(id).is_some() {
            self.last_active = now;
        }
        let transaction = open.and_then(|it| self.history.transactions().get(it));
        match transaction.filter(|it| !it.topics.is_empty()).map(|it| it.state) {
            Some(Committed) => {
                self.aborts.remove(id);
                self.last_progress = now;
            }
            Some(Aborted) => *self.aborts.entry(id.to_owned()).or_default() += 1,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
