//! What the journal shows about the program: its input, output, groups and transactions, and when it
//! last did something.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use testkit::model::journal::{Applied, Delivery, Entry, Event, ProgramChange, Request};

use super::shares::{Shares, is_for_share_group};
use crate::output::is_fatal_produce_error;

/// A topic and a partition index.
pub(super) type PartitionId = (String, i32);

/// The requests that a client repeats if it has not seen them succeed.
const WRITES: [&str; 4] = ["Produce", "OffsetCommit", "TxnOffsetCommit", "EndTxn"];
/// The requests that an idle program does not send.
const WORK: [&str; 6] =
    ["Produce", "JoinGroup", "SyncGroup", "LeaveGroup", "InitProducerId", "AddPartitionsToTxn"];

/// The errors after which a producer cannot even abort its transaction.
const FATAL_TO_TRANSACTION: [&str; 3] =
    ["TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "CLUSTER_AUTHORIZATION_FAILED", "INVALID_TXN_STATE"];
/// After this many aborts in a row, a transactional id's writes are no progress until it commits.
const MAX_ABORTS: usize = 3;
/// A rebalance that takes longer may be waiting for a member that no client remembers.
const REBALANCE_TIME: Duration = Duration::from_secs(2);

/// A summary of the journal. Times are those that the caller passed with the entries.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// The last request other than an empty poll, a heartbeat or a lookup.
    pub(super) last_active: Duration,
    /// The last time that a record was written or read for the first time, or an offset committed.
    pub(super) last_progress: Duration,
    /// The last time that a fault hit a request, a step ran, or an instance was started.
    pub(super) last_disturbance: Duration,
    /// The longest time between two writes that no disturbance explains.
    pub(super) longest_pause: Duration,
    /// When the newest instance first connected.
    pub(super) connected_at: Option<Duration>,
    /// Since when a running instance has been waiting for a rebalance.
    pub(super) joining_since: Option<Duration>,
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
    /// The next offset that a fetch would read, since the program last started from nothing.
    pub(super) positions: BTreeMap<PartitionId, i64>,
    /// The offset of each group that has looked it up or committed it since then. It is 0 if the
    /// group has none.
    pub(super) committed: BTreeMap<PartitionId, BTreeMap<String, i64>>,
    pub(super) shares: Shares,
    /// The topics of which a consumer group has assigned partitions.
    pub(super) subscribed: BTreeSet<String>,
    pub(super) groups: BTreeSet<String>,
    /// The topics that any instance has tried to fetch.
    pub(super) fetched: BTreeSet<String>,
    /// The topics that the program has sent records to.
    pub(super) written: BTreeSet<String>,
    /// The APIs in [`WRITES`] whose last request failed, and whether the error was retriable. Produce
    /// has an entry for each partition.
    unretried: BTreeMap<(String, Option<PartitionId>), bool>,
    last_write: Option<Duration>,
    /// The highest position and the highest committed offset in the whole run.
    furthest: BTreeMap<PartitionId, (i64, i64)>,
    transactions: BTreeMap<String, Transaction>,
    /// The connection on which each group's members were last seen.
    members: BTreeMap<(String, String), u64>,
    /// The groups that may have a member whose id no client has received.
    lost_joins: BTreeSet<String>,
    open_connections: BTreeSet<u64>,
    /// The connections that were open, or already closed, when an instance last died.
    before_death: BTreeSet<u64>,
    connections: BTreeSet<u64>,
    alive: usize,
    /// The instances that have been sent SIGTERM.
    stopping: BTreeSet<String>,
}

/// The state of a transactional id.
#[derive(Debug, Default)]
struct Transaction {
    /// The connection on which it was last used.
    connection: Option<u64>,
    has_records: bool,
    /// The transactions with records that were aborted since the last commit.
    aborts: usize,
    /// Whether its last request got one of [`FATAL_TO_TRANSACTION`].
    is_abandoned: bool,
    /// The new offsets that it commits, with their groups.
    offsets: Vec<(PartitionId, String, i64)>,
}

impl Transaction {
    fn is_open(&self) -> bool {
        self.has_records || !self.offsets.is_empty()
    }
}

impl Activity {
    /// Takes account of a completed entry.
    pub(super) fn observe(&mut self, entry: &Entry, now: Duration) {
        if entry.is_from_program() && self.shares.observe(entry) {
            (self.last_progress, self.milestones) = (now, self.milestones + 1);
        }
        match &entry.event {
            Event::Program { name, change } => self.on_program(name, change, now),
            Event::Step { .. } => {
                self.has_seen_step |= self.connected_at.is_some();
                self.disturb(now);
            }
            _ if !entry.is_from_program() => {}
            Event::Connected => {
                self.connected_at.get_or_insert(now);
                self.connections.extend(entry.connection);
                self.open_connections.extend(entry.connection);
            }
            Event::Disconnected { .. } => {
                self.open_connections.retain(|open| Some(*open) != entry.connection);
            }
            Event::Request(request) => self.on_request(request, entry.connection, now),
            _ => {}
        }
    }

    /// Takes account of all requests that have not completed. Returns whether one can still change a
    /// log.
    pub(super) fn observe_pending(&mut self, entries: &[Entry], now: Duration) -> bool {
        let (mut is_writing, mut is_joining) = (false, false);
        for entry in entries.iter().filter(|it| it.is_from_program()) {
            let Some(request) = entry.request() else { continue };
            let api = request.api.as_str();
            self.has_fetched |= request.is_fetch();
            self.on_member(request, entry.connection);
            is_writing |= WRITES.contains(&api);
            is_joining |= self.alive > 0 && matches!(api, "JoinGroup" | "SyncGroup");
            // An idle program may commit the same offsets so often that one commit is always pending.
            if WORK.contains(&api) {
                self.last_active = now;
            }
        }
        self.joining_since = is_joining.then(|| self.joining_since.unwrap_or(now));
        is_writing
    }

    /// Restarts the clocks, because something was done to the program or its cluster.
    pub(super) fn disturb(&mut self, now: Duration) {
        (self.last_disturbance, self.last_write) = (now, None);
        self.transactions.values_mut().for_each(|transaction| transaction.aborts = 0);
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
        self.transactions.values().any(Transaction::is_open)
    }

    /// Whether a transactional id's producer has died or failed for good, or `None` if the id is not
    /// the program's.
    pub(super) fn is_orphaned_transaction(&self, id: &str) -> Option<bool> {
        let transaction = self.transactions.get(id)?;
        Some(
            transaction.is_abandoned
                || transaction.connection.is_some_and(|it| self.is_orphaned(it)),
        )
    }

    /// The groups and ids of the members that nobody has used since an instance died. A lost
    /// JoinGroup response also leaves a member behind, which shows when it holds up a rebalance. If
    /// its id was in that response only, all members of the group are returned as `None`.
    pub(super) fn orphaned_members(&self, now: Duration) -> Vec<(String, Option<String>)> {
        let is_blocked = self.joining_since.is_some_and(|since| now >= since + REBALANCE_TIME);
        let orphans = self.members.iter().filter(|(_, connection)| {
            self.is_orphaned(**connection)
                || (is_blocked && !self.open_connections.contains(connection))
        });
        let named = orphans.map(|((group, member), _)| (group.clone(), Some(member.clone())));
        let unnamed = self.lost_joins.iter().filter(|_| is_blocked).map(|it| (it.clone(), None));
        named.chain(unnamed).collect()
    }

    /// The journal does not say which instance a connection belongs to. Those of a dead instance
    /// were opened before its death, and are closed.
    fn is_orphaned(&self, connection: u64) -> bool {
        self.before_death.contains(&connection) && !self.open_connections.contains(&connection)
    }

    pub(super) fn forget_transaction(&mut self, id: &str) {
        self.transactions.remove(id);
    }

    /// Forgets a member, or all members of the group.
    pub(super) fn forget_members(&mut self, group: &str, member: Option<&str>) {
        self.lost_joins.retain(|it| it != group || member.is_some());
        self.members.retain(|it, _| it.0 != group || member.is_some_and(|member| member != it.1));
    }

    fn on_program(&mut self, name: &str, change: &ProgramChange, now: Duration) {
        match change {
            ProgramChange::Started => {
                if self.alive == 0 {
                    self.has_fetched = false;
                    self.positions.clear();
                    self.committed.clear();
                    self.unretried.clear();
                }
                (self.alive, self.connected_at) = (self.alive + 1, None);
            }
            ProgramChange::Stopped => drop(self.stopping.insert(name.to_owned())),
            ProgramChange::Exited { .. } | ProgramChange::Killed => {
                let is_clean = matches!(change, ProgramChange::Exited { status: Some(0) });
                let was_stopped = self.stopping.remove(name) && *change != ProgramChange::Killed;
                self.has_succeeded = is_clean || was_stopped;
                self.alive = self.alive.saturating_sub(1);
                // A program that exits with 0 is responsible for its own transactions.
                if !is_clean || self.alive > 0 {
                    self.before_death.clone_from(&self.connections);
                }
            }
            _ => {}
        }
        self.disturb(now);
    }

    fn on_request(&mut self, request: &Request, connection: Option<u64>, now: Duration) {
        let api = request.api.as_str();
        let is_failed = !request.errors.is_empty() || is_lost(request);
        if !request.faults.is_empty() {
            self.milestones += 1;
            self.disturb(now);
        }
        // A client keeps looking up a topic that does not exist, and probes for unsupported APIs.
        let is_lookup = matches!(api, "Metadata" | "ApiVersions" | "GetTelemetrySubscriptions");
        let moves_records = request.session_epoch.is_some() && !request.is_empty_poll();
        if WORK.contains(&api)
            || moves_records
            || request.assignment.is_some()
            || (is_failed && !is_lookup)
        {
            self.last_active = now;
        }
        if WRITES.contains(&api) {
            self.on_write(request);
        }
        if !is_for_share_group(api) {
            self.subscribed.extend(request.assignment.iter().flatten().map(|it| it.topic.clone()));
        }
        self.on_member(request, connection);
        self.on_partitions(request, now);
        self.on_transaction(request, connection, now);
    }

    fn on_member(&mut self, request: &Request, connection: Option<u64>) {
        let api = request.api.as_str();
        self.groups.extend(request.group.clone());
        if api == "JoinGroup"
            && is_lost(request)
            && request.member.as_ref().is_none_or(String::is_empty)
        {
            self.lost_joins.extend(request.group.clone());
        }
        if let (Some(group), Some(member), Some(connection)) =
            (&request.group, &request.member, connection)
        {
            // A transaction's offsets are committed on the producer's connection, and share sessions
            // have their own.
            if api == "LeaveGroup" && request.succeeded() {
                self.forget_members(group, Some(member));
            } else if !member.is_empty()
                && api != "TxnOffsetCommit"
                && request.session_epoch.is_none()
            {
                self.members.insert((group.clone(), member.clone()), connection);
            }
        }
    }

    fn on_write(&mut self, request: &Request) {
        let mut parts = vec![(None, request.errors.first())];
        if request.api == "Produce" {
            let partitions = request.partitions.iter();
            parts = partitions
                .map(|it| (Some((it.topic.clone(), it.partition)), it.error.as_ref()))
                .collect();
        }
        for (partition, error) in parts {
            let key = (request.api.clone(), partition);
            if error.is_some() || is_lost(request) {
                self.unretried.insert(key, !error.is_some_and(|it| is_fatal_produce_error(it)));
            } else {
                self.unretried.remove(&key);
            }
        }
    }

    fn on_partitions(&mut self, request: &Request, now: Duration) {
        self.has_fetched |= request.is_fetch();
        let transaction =
            request.transactional_id.as_ref().and_then(|id| self.transactions.get(id));
        let is_futile = transaction.is_some_and(|it| it.aborts >= MAX_ABORTS);
        for it in &request.partitions {
            self.has_worked |= it.end_offset.is_some();
            if request.api == "Fetch" {
                self.fetched.insert(it.topic.clone());
            }
            let (id, group) = ((it.topic.clone(), it.partition), request.group.as_deref());
            let is_received = request.acknowledged(it);
            match (request.api.as_str(), group) {
                ("Produce", _) => {
                    self.written.insert(id.0);
                    if it.applied {
                        let pause = now.saturating_sub(self.last_write.replace(now).unwrap_or(now));
                        self.longest_pause = self.longest_pause.max(pause);
                        if !is_futile {
                            self.last_progress = now;
                        }
                    }
                }
                ("Fetch", _) if it.error.is_none() => {
                    let next = it.end_offset.filter(|_| is_received).or(it.offset);
                    next.into_iter().for_each(|next| self.on_position(id.clone(), next, now));
                }
                ("OffsetFetch", Some(group)) if is_received => {
                    self.on_offset(id, group, it.offset.unwrap_or(0).max(0), now);
                }
                ("OffsetCommit", Some(group)) if it.applied => {
                    self.on_offset(id, group, it.offset.unwrap_or(0), now);
                }
                _ => {}
            }
        }
    }

    fn on_position(&mut self, id: PartitionId, position: i64, now: Duration) {
        let (furthest, _) = self.furthest.entry(id.clone()).or_default();
        if position > *furthest {
            (*furthest, self.last_progress) = (position, now);
        }
        if self.positions.insert(id, position) != Some(position) {
            self.last_active = now;
        }
    }

    fn on_offset(&mut self, id: PartitionId, group: &str, offset: i64, now: Duration) {
        let (_, furthest) = self.furthest.entry(id.clone()).or_default();
        if offset > *furthest {
            (*furthest, self.last_progress) = (offset, now);
            self.milestones += 1;
        }
        if self.committed.entry(id).or_default().insert(group.to_owned(), offset) != Some(offset) {
            self.last_active = now;
        }
    }

    fn on_transaction(&mut self, request: &Request, connection: Option<u64>, now: Duration) {
        let Some(id) = &request.transactional_id else { return };
        let mut transaction = self.transactions.remove(id).unwrap_or_default();
        let was_open = transaction.is_open();
        transaction.is_abandoned =
            request.errors.iter().any(|it| FATAL_TO_TRANSACTION.contains(&it.as_str()));
        let group = request.group.clone().unwrap_or_default();
        for it in request.partitions.iter().filter(|it| it.applied) {
            let id = (it.topic.clone(), it.partition);
            let committed = self.committed.get(&id).and_then(|groups| groups.get(&group));
            match (request.api.as_str(), it.offset) {
                ("Produce", _) => transaction.has_records = true,
                ("TxnOffsetCommit", Some(offset)) if committed != Some(&offset) => {
                    transaction.offsets.push((id, group.clone(), offset));
                }
                _ => {}
            }
        }
        if request.applied != Applied::No {
            transaction.connection = connection;
        }
        if was_open || transaction.is_open() {
            self.last_active = now;
        }
        if request.applied == Applied::Yes && matches!(&*request.api, "EndTxn" | "InitProducerId") {
            match (std::mem::take(&mut transaction.has_records), request.commit) {
                (true, Some(true)) => (transaction.aborts, self.last_progress) = (0, now),
                (true, _) => transaction.aborts += 1,
                (false, _) => {}
            }
            let offsets = std::mem::take(&mut transaction.offsets);
            for (id, group, offset) in offsets.into_iter().filter(|_| request.commit == Some(true))
            {
                self.on_offset(id, &group, offset, now);
            }
        }
        self.transactions.insert(id.clone(), transaction);
    }
}

/// Whether the client waited for a response that never came.
fn is_lost(request: &Request) -> bool {
    matches!(request.delivery, Delivery::Closed | Delivery::BrokerStopped)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Observes one entry per second, starting at 1.
    fn observed(entries: &[Value]) -> Activity {
        let mut activity = Activity::default();
        for (index, entry) in entries.iter().enumerate() {
            let entry: Entry = serde_json::from_value(entry.clone()).expect("a valid entry");
            activity.observe(&entry, Duration::from_secs(index as u64 + 1));
        }
        activity
    }

    fn on(connection: u64, mut entry: Value) -> Value {
        let common = json!({
            "index": 0, "at_us": 0, "node": 1, "connection": connection, "client_id": "app",
            "event": "request", "applied": "yes", "delivery": "delivered",
        });
        for (key, value) in common.as_object().into_iter().flatten() {
            entry.as_object_mut().expect("a map").entry(key).or_insert(value.clone());
        }
        entry
    }

    fn program(change: Value) -> Value {
        json!({ "index": 0, "at_us": 0, "event": "program", "name": "main", "change": change })
    }

    fn at(offset: i64) -> Value {
        json!([{ "topic": "t", "partition": 0, "offset": offset, "applied": true }])
    }

    #[test]
    fn repeated_commits_and_lookups_are_not_activity() {
        let commit = on(1, json!({ "api": "OffsetCommit", "group": "g", "partitions": at(4) }));
        let fetch = on(1, json!({ "api": "Fetch", "partitions": at(4) }));
        let lookup = on(1, json!({ "api": "Metadata", "errors": ["UNKNOWN_TOPIC_OR_PARTITION"] }));
        let activity = observed(&[fetch.clone(), commit.clone(), commit, fetch, lookup]);
        assert_eq!(activity.last_active, Duration::from_secs(2));
    }

    #[test]
    fn records_in_a_lost_response_were_not_read() {
        let partitions = json!([{ "topic": "t", "partition": 0, "offset": 1, "end_offset": 4 }]);
        for (delivery, position) in [("delivered", 4), ("closed", 1)] {
            let fetch = json!({ "api": "Fetch", "delivery": delivery, "partitions": partitions });
            assert_eq!(observed(&[on(1, fetch)]).positions[&("t".to_owned(), 0)], position);
        }
    }

    #[test]
    fn a_client_backs_off_until_it_has_written_to_the_partition_that_failed() {
        let produce = |partition: i32, error: Option<&str>| {
            let partitions = json!([{ "topic": "t", "partition": partition, "error": error }]);
            on(1, json!({ "api": "Produce", "partitions": partitions }))
        };
        let failed = produce(0, Some("NOT_ENOUGH_REPLICAS"));
        assert!(observed(&[failed.clone(), produce(1, None)]).is_backing_off());
        assert!(!observed(&[failed, produce(0, None)]).expects_retry());
        let rejected = observed(&[produce(0, Some("TOPIC_AUTHORIZATION_FAILED"))]);
        assert!(rejected.expects_retry() && !rejected.is_backing_off());
    }

    #[test]
    fn a_transaction_commits_its_offsets_only_when_it_commits() {
        let send = json!({
            "api": "TxnOffsetCommit", "transactional_id": "x", "group": "g", "partitions": at(4),
        });
        assert!(observed(&[on(1, send.clone())]).has_open_transaction());
        for commit in [false, true] {
            let end = json!({ "api": "EndTxn", "transactional_id": "x", "commit": commit });
            let activity = observed(&[on(1, send.clone()), on(1, end)]);
            assert!(!activity.has_open_transaction());
            assert_eq!(activity.committed.len(), usize::from(commit));
        }
    }

    #[test]
    fn writes_are_no_progress_while_every_transaction_aborts() {
        let write =
            on(1, json!({ "api": "Produce", "transactional_id": "x", "partitions": at(0) }));
        let end =
            |commit| on(1, json!({ "api": "EndTxn", "transactional_id": "x", "commit": commit }));
        let mut entries = Vec::new();
        (0..10).for_each(|_| entries.extend([write.clone(), end(false)]));
        assert_eq!(observed(&entries).last_progress, Duration::from_secs(5));
        entries.extend([write.clone(), end(true)]);
        assert_eq!(observed(&entries).last_progress, Duration::from_secs(22));
        entries.push(write);
        assert_eq!(observed(&entries).last_progress, Duration::from_secs(23));
    }

    #[test]
    fn a_forgotten_member_is_an_orphan_once_it_holds_up_a_rebalance() {
        let join = |connection, member| {
            on(connection, json!({ "api": "JoinGroup", "group": "g", "member": member }))
        };
        let connected = on(2, json!({ "event": "connected" }));
        let mut activity =
            observed(&[program(json!("started")), join(1, "a"), join(1, "b"), connected]);
        let now = Duration::from_secs(10);
        activity.observe_pending(&[serde_json::from_value(join(2, "b")).expect("valid")], now);
        assert_eq!(activity.orphaned_members(now), []);
        assert_eq!(
            activity.orphaned_members(now + REBALANCE_TIME),
            [("g".to_owned(), Some("a".to_owned()))]
        );
        activity.forget_members("g", Some("a"));
        let lost = on(3, json!({ "api": "JoinGroup", "group": "g", "delivery": "closed" }));
        activity.observe(&serde_json::from_value(lost).expect("valid"), now);
        assert_eq!(activity.orphaned_members(now + REBALANCE_TIME), [("g".to_owned(), None)]);
    }

    #[test]
    fn a_transaction_that_cannot_be_aborted_is_an_orphan() {
        for (error, is_orphan) in
            [("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", true), ("NOT_COORDINATOR", false)]
        {
            let end = json!({ "api": "EndTxn", "transactional_id": "x", "applied": "no", "errors": [error] });
            assert_eq!(observed(&[on(1, end)]).is_orphaned_transaction("x"), Some(is_orphan));
        }
    }

    #[test]
    fn only_a_dead_instance_leaves_orphans() {
        let work = |connection, name: &str| {
            [
                json!({ "event": "connected" }),
                json!({ "api": "JoinGroup", "group": "g", "member": name }),
                json!({ "api": "Produce", "transactional_id": name, "partitions": at(0) }),
            ]
            .map(|entry| on(connection, entry))
        };
        let (started, closed) =
            (program(json!("started")), on(1, json!({ "event": "disconnected", "reason": "" })));
        let first = [std::slice::from_ref(&started), &work(1, "a")].concat();
        let exited = program(json!({ "exited": { "status": 0 } }));
        let activity = observed(&[&first[..], &[exited, closed.clone()]].concat());
        assert_eq!(activity.is_orphaned_transaction("a"), Some(false));
        let killed = [program(json!("killed")), closed];
        let activity = observed(&[&first[..], &[started], &work(2, "b"), &killed].concat());
        let orphaned = ["a", "b", "c"].map(|id| activity.is_orphaned_transaction(id));
        assert_eq!(orphaned, [Some(true), Some(false), None]);
        assert_eq!(
            activity.orphaned_members(Duration::ZERO),
            [("g".to_owned(), Some("a".to_owned()))]
        );
    }
}
