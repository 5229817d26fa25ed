//! The facts of one client, and what each of its requests adds to them.

use std::collections::BTreeMap;

use protocol::{ApiKey, ErrorCode};

use super::fact::{Fact, Kind, STALL_US, fold};
use super::sentences::{self, group, name, offsets, records};
use super::share;
use super::view::Role;
use super::waits::{Leaders, MAX_TRACKED, PartitionWaits, RECENT_US, Wait};
use crate::NodeId;
use crate::journal::history::{Attempt, Batch, BatchState, Call, Change, Part};
use crate::journal::{Delivery, Entry, ProgramChange, Request, has_failed};
use crate::text::quote;

/// Beyond this, the older half is folded, and then the oldest facts are dropped.
pub(super) const MAX_FACTS: usize = 2000;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Identity {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) transactional_id: Option<String>,
    /// The instance of a named service.
    pub(super) instance: Option<String>,
    /// The id of a group that is not one of consumers.
    pub(super) worker_group: Option<String>,
}

impl Identity {
    pub(super) fn of(request: Call<'_>) -> Self {
        let role = match request.api {
            _ if request.transactional_id.is_some() => Role::Producer,
            ApiKey::Produce => Role::Producer,
            ApiKey::Fetch => Role::Consumer,
            _ if request.group.is_some() => Role::Consumer,
            _ => Role::Client,
        };
        Self {
            role,
            transactional_id: request.transactional_id.clone(),
            ..Self::plain(request.entry)
        }
    }

    /// The identity of an entry's client or instance, in no role.
    pub(super) fn plain(entry: &Entry) -> Self {
        let instance = entry.sender.named_instance().cloned();
        Self { name: entry.client_name(), instance, ..Self::default() }
    }

    /// Whether this is the client that performs actions.
    pub(super) fn is_own(&self) -> bool {
        [testkit_client::CLIENT_ID, broker::internal::INPUT_CLIENT_ID].contains(&&*self.name)
    }
}

/// Whether a slow response holds up its client. A fetch is meant to wait, unless a fault delays it.
pub(super) fn blocks_client(request: &Request) -> bool {
    !request.is_fetch() || !request.faults.is_empty()
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) identity: Identity,
    /// In order of `at_us`.
    pub(super) facts: Vec<Fact>,
    /// The amount of each kind in the facts that were dropped, and the time of the last one.
    pub(super) dropped: BTreeMap<Kind, usize>,
    pub(super) dropped_until_us: Option<u64>,
    pub(super) first_us: u64,
    pub(super) last_us: u64,
    pub(super) group: Option<String>,
    pub(super) is_share_consumer: bool,
    /// The number of a share group's records that it holds.
    pub(super) unacknowledged: usize,
    /// The instance that sent its last request.
    process: Option<String>,
    /// The wait for any progress since a failure or an outage.
    pub(super) trouble: Option<Wait>,
    pub(super) partitions: PartitionWaits,
    /// The waits for the requests that have not ended.
    pub(super) pending: Vec<Wait>,
    /// When a retry last overtook a request. The client no longer waits for older ones.
    overtook_us: u64,
    is_scripted: bool,
    in_transaction: bool,
    /// The broker of each open connection that it has used.
    connections: BTreeMap<u64, Option<NodeId>>,
    /// When it last used each broker, and whether it has fetched from it.
    brokers: BTreeMap<NodeId, (u64, bool)>,
    /// The offset below which it has fetched each partition.
    positions: BTreeMap<(String, i32), i64>,
}

impl Lane {
    pub(super) fn new(identity: Identity, is_scripted: bool, at_us: u64) -> Self {
        Self { identity, first_us: at_us, last_us: at_us, is_scripted, ..Self::default() }
    }

    pub(super) fn uses(&self, connection: Option<u64>) -> bool {
        connection.is_some_and(|id| self.connections.contains_key(&id))
    }

    pub(super) fn has_exited(&self) -> bool {
        self.facts.last().is_some_and(|fact| fact.kind == Kind::Exit)
    }

    pub(super) fn on_pending(&mut self, request: Call<'_>) {
        let since_us = request.entry.at_us.saturating_sub(request.latency_us);
        if since_us >= self.overtook_us && !self.has_exited() {
            self.pending.push(Wait::for_response(request));
        }
    }

    pub(super) fn on_outage(&mut self, at_us: u64, node: NodeId, what: &str) {
        let Some((used_us, needs_fetch)) = self.brokers.remove(&node) else { return };
        // An idle consumer's requests are folded, so only its connection shows that it is there.
        let is_polling = self.identity.role == Role::Consumer
            && self.connections.values().any(|it| *it == Some(node));
        let is_using = is_polling || at_us.saturating_sub(used_us) <= RECENT_US;
        if is_using && !self.is_scripted && !self.has_exited() {
            let text = format!("Cannot reach broker {node}, which {what}");
            self.push(Fact::new(Kind::Outage, at_us, text));
            let cause = format!("broker {node} {what}");
            self.partitions.on_outage(at_us, node, &cause);
            self.begin_trouble(at_us, cause, needs_fetch);
        }
    }

    pub(super) fn on_leaders(&mut self, at_us: u64, leaders: Leaders<'_>) {
        if !self.is_scripted {
            self.partitions.on_leaders(at_us, leaders).into_iter().for_each(|it| self.push(it));
        }
    }

    pub(super) fn on_thaw(&mut self, at_us: u64, node: NodeId) {
        let waiting = self.partitions.open().count();
        let stalls = self.partitions.on_session_served(at_us, Some(node));
        if self.partitions.open().count() < waiting {
            self.end_trouble(at_us);
            // The journal will not show that it fetches from this broker again.
            self.brokers.insert(node, (at_us, true));
        }
        stalls.into_iter().for_each(|stall| self.push(stall));
    }

    /// Only the lane of a service's instance gets this.
    pub(super) fn on_process(&mut self, at_us: u64, change: &ProgramChange) {
        self.end_trouble(at_us);
        let kind = match change {
            ProgramChange::Frozen => {
                self.begin_trouble(at_us, "the process is frozen".to_owned(), false);
                Kind::Note
            }
            ProgramChange::Started | ProgramChange::Thawed => Kind::Note,
            // The signal that ended it is already there.
            ProgramChange::Exited { status: None } if self.has_exited() => return,
            _ => Kind::Exit,
        };
        self.push(Fact::new(kind, at_us, format!("The process {change}")));
    }

    /// `is_last` means that its client id has no connection left, in any role.
    pub(super) fn on_disconnected(&mut self, at_us: u64, id: u64, by_client: bool, is_last: bool) {
        // A client in trouble closes a connection in order to open another.
        let is_done = self.connections.remove(&id).is_some() && self.trouble.is_none();
        let has_left = by_client && self.connections.is_empty() && (is_done || is_last);
        if has_left && !self.is_scripted && !self.has_exited() {
            self.end_waits(at_us);
            let open = if self.in_transaction { ", with its transaction open" } else { "" };
            self.push(Fact::new(Kind::Exit, at_us, format!("Disconnected{open}")));
        }
    }

    pub(super) fn on_gap(&mut self, at_us: u64) {
        self.end_waits(at_us);
        (self.pending, self.in_transaction) = (Vec::new(), false);
        self.connections.clear();
        self.brokers.clear();
        self.unacknowledged = 0;
    }

    /// A process that has ended waits for nothing.
    pub(super) fn on_death(&mut self, at_us: u64, instance: &str) {
        if self.process.as_deref() == Some(instance) {
            self.end_waits(at_us);
            self.pending.clear();
            self.brokers.clear();
        }
    }

    /// `in_transaction` is whether the transaction of the request is open and has records. `died_us`
    /// is when its sender ended, if that was before the response.
    pub(super) fn on_request(
        &mut self,
        request: Call<'_>,
        change: &Change,
        in_transaction: Option<bool>,
        died_us: Option<u64>,
        is_evidence: bool,
    ) {
        let (at_us, is_fetch) = (request.entry.at_us, request.is_fetch());
        let since_us = at_us.saturating_sub(request.latency_us);
        // A broker can notice late that a client has left, or has retried on another connection.
        let exit = self
            .facts
            .pop_if(|it| it.kind == Kind::Exit && request.delivery == Delivery::ClientGone);
        let is_awaited = exit.is_none() && since_us >= self.overtook_us && died_us.is_none();
        let wait = died_us.filter(|_| blocks_client(&request) && since_us >= self.overtook_us);
        if let Some(stall) = wait.and_then(|died_us| Wait::for_response(request).end(died_us)) {
            self.facts.insert(self.facts.partition_point(|fact| fact.at_us <= stall.at_us), stall);
        } else if died_us.is_none() {
            self.process.clone_from(&request.entry.sender.instance);
        }
        self.note_use(request);
        let mut facts = Vec::new();
        let has_ended = request.delivery != Delivery::Pending;
        if has_ended && is_awaited && blocks_client(&request) && request.latency_us >= STALL_US {
            self.push(Wait::for_response(request).stall_until(at_us));
        }
        self.in_transaction = in_transaction.unwrap_or(self.in_transaction);
        let is_abandoned = request.delivery == Delivery::ClientGone && blocks_client(&request);
        let is_rebalancing = request.has_error(ErrorCode::RebalanceInProgress)
            && !matches!(request.api, ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit);
        let is_failure = has_ended && !is_rebalancing && (has_failed(&request) || is_abandoned);
        for (part, attempt) in request.parts().zip(&change.attempts) {
            self.on_batch(part, attempt, &mut facts);
        }
        if request.api == ApiKey::Fetch {
            request.parts().for_each(|part| self.on_fetched(part, &mut facts));
        }
        if has_ended && request.session_epoch.is_some() {
            request.parts().for_each(|it| share::add_facts(it, change, &mut facts));
        }
        if request.succeeded() {
            facts.extend(self.on_success(at_us, request));
        }
        if self.is_progress(request, &facts) {
            self.end_trouble(at_us);
        }
        let is_blocked = is_failure && is_awaited && !self.is_scripted;
        let stalls = self.partitions.on_request(request, is_blocked);
        stalls.into_iter().for_each(|stall| self.push(stall));
        let note = |text| Fact::new(Kind::Note, at_us, text);
        if is_failure {
            facts.push(Fact::new(Kind::Error, at_us, sentences::failure(request)));
            // An admin request with the same client id may be another client's.
            // A share consumer fetches on after a failed acknowledgement.
            if is_awaited
                && Identity::of(request).role != Role::Client
                && request.api != ApiKey::ShareAcknowledge
            {
                self.begin_trouble(at_us, sentences::cause(request), is_fetch);
            }
        } else if is_rebalancing {
            facts.push(note(format!("Learned that {} is rebalancing", group(request))));
        } else if !request.faults.is_empty() || (is_evidence && facts.is_empty()) {
            let (subject, broker) = (sentences::subject(request), request.broker());
            facts.insert(
                0,
                note(format!("Sent {subject} to {broker}{}", sentences::injected(request))),
            );
        }
        if let Some(last) = facts.last_mut().filter(|_| is_evidence) {
            last.evidence = Some(request.entry.event.to_string());
        }
        facts.into_iter().chain(exit).for_each(|fact| self.push(fact));
    }

    fn note_use(&mut self, request: Call<'_>) {
        self.last_us = self.last_us.max(request.entry.at_us);
        self.first_us = self.first_us.min(request.entry.at_us.saturating_sub(request.latency_us));
        if request.group.is_some() && self.identity.role == Role::Consumer {
            self.group.clone_from(&request.group);
            self.is_share_consumer =
                request.session_epoch.is_some() || request.api == ApiKey::ShareGroupHeartbeat;
        }
        if request.delivery == Delivery::Delivered || request.delivery == Delivery::NotExpected {
            self.connections.extend(request.entry.connection.map(|id| (id, request.entry.node)));
            if let Some(node) = request.entry.node {
                let (used_us, has_fetched) = self.brokers.entry(node).or_default();
                (*used_us, *has_fetched) =
                    (request.entry.at_us, *has_fetched || request.is_fetch());
            }
            // A client that reconnects at once had not exited.
            if self.has_exited() {
                self.facts.pop_if(|exit| request.entry.at_us.saturating_sub(exit.at_us) < STALL_US);
            }
        }
        if self.connections.len().max(self.brokers.len()) > MAX_TRACKED {
            self.connections.pop_first();
            self.brokers.pop_first();
        }
    }

    /// Whether a request, which led to `facts`, shows that the client is working again.
    fn is_progress(&self, request: Call<'_>, facts: &[Fact]) -> bool {
        let is_work = |it: &Fact| {
            matches!(it.kind, Kind::Write | Kind::Read | Kind::Duplicate | Kind::Redelivery)
        };
        let needs_fetch = self.trouble.as_ref().is_some_and(|wait| wait.needs_fetch);
        let is_success = match (self.identity.role, request.api) {
            (Role::Producer, api) => {
                [ApiKey::Produce, ApiKey::EndTxn, ApiKey::InitProducerId].contains(&api)
            }
            _ => request.is_fetch() || !needs_fetch,
        };
        (is_success && request.succeeded()) || facts.iter().any(is_work)
    }

    fn on_batch(&mut self, part: Part<'_>, attempt: &Attempt, facts: &mut Vec<Fact>) {
        let Part { call: request, partition: batch } = part;
        let (at_us, name, records) = (request.entry.at_us, name(batch), records(batch));
        let (is_written, earlier, attempt) =
            (part.is_done(), attempt.earlier.as_ref(), &attempt.batch);
        // Without a sequence number, equal batches in flight are separate writes unless one fails.
        let retry = match (batch.sequence, earlier.map(|it| it.overtook_us)) {
            (None, None) => None,
            (None, Some(Some(_))) => (!is_written).then(|| "before the first request ended".into()),
            _ => batch.retry.then(|| format!("on {}", request.broker())),
        };
        let retry = retry.map(|when| format!("Sent {records} to {name} again, {when}"));
        if attempt.overtook_us.is_some() && self.trouble.is_none() {
            let oldest = self.pending.drain(..).min_by_key(|wait| wait.since_us);
            (self.overtook_us, self.trouble) = (at_us, oldest);
        }
        let earlier = earlier.filter(|_| retry.is_some() || batch.sequence.is_some());
        facts.extend(retry.map(|text| Fact::new(Kind::Retry, at_us, text)));
        if is_written {
            let location =
                attempt.offset.map(|from| format!(" at {}", offsets(from, batch.end_offset)));
            let unconfirmed = if request.acks == Some(0) { ", unconfirmed (acks=0)" } else { "" };
            let text =
                format!("Wrote {records} to {name}{}{unconfirmed}", location.unwrap_or_default());
            let summary = format!("Wrote {{}} records to {}{unconfirmed}", quote(&batch.topic));
            let amount = batch.record_count;
            facts.push(Fact { amount, ..Fact::routine(Kind::Write, at_us, text, summary) });
        }
        facts.extend(earlier.and_then(|earlier| repetition(part, attempt, earlier)));
    }

    fn on_fetched(&mut self, part: Part<'_>, facts: &mut Vec<Fact>) {
        let Part { call: request, partition: read } = part;
        let Some(from) = read.offset.filter(|_| request.acknowledged(read)) else { return };
        if self.positions.len() > MAX_TRACKED {
            self.positions.pop_first();
        }
        let position = self.positions.entry((read.topic.clone(), read.partition)).or_insert(from);
        if read.end_offset.is_none() {
            *position = from.max(*position);
            return;
        }
        // The end of a fetch is only an upper bound, so just its first offset is certain.
        let passed = std::mem::replace(position, from.saturating_add(1));
        let (at_us, name) = (request.entry.at_us, name(read));
        if from < passed && !self.identity.is_own() {
            let text = format!("Went back to offset {from} of {name}, which it had fetched before");
            facts.push(Fact::new(Kind::Rewind, at_us, text));
        }
        let text = format!("Fetched {} of {name}", offsets(from, read.end_offset));
        let summary = format!("Fetched {{}} times from {}", quote(&read.topic));
        facts.push(Fact::routine(Kind::Read, at_us, text, summary));
    }

    /// What a successful request to a coordinator achieved.
    fn on_success(&mut self, at_us: u64, request: Call<'_>) -> Option<Fact> {
        let fact = |kind, text| Some(Fact::new(kind, at_us, text));
        let routine = |kind, text, summary| Some(Fact::routine(kind, at_us, text, summary));
        let (positions, group) = (|| sentences::positions(request), || group(request));
        match request.api {
            ApiKey::EndTxn if request.commit == Some(true) => routine(
                Kind::Commit,
                "Committed its transaction".to_owned(),
                "Committed {} transactions".to_owned(),
            ),
            ApiKey::EndTxn => fact(Kind::Abort, "Aborted its transaction".to_owned()),
            ApiKey::OffsetCommit => routine(
                Kind::Commit,
                format!("Committed {} for {}", positions()?, group()),
                format!("Committed offsets {{}} times for {}", group()),
            ),
            ApiKey::TxnOffsetCommit => routine(
                Kind::Note,
                format!("Added {} to its transaction, for {}", positions()?, group()),
                format!("Added offsets to {{}} transactions, for {}", group()),
            ),
            ApiKey::OffsetFetch => {
                fact(Kind::Note, format!("Found that {} is at {}", group(), positions()?))
            }
            ApiKey::InitProducerId => {
                let (id, epoch) = (request.producer_id?, request.producer_epoch?);
                fact(Kind::Note, format!("Got producer id {id} with epoch {epoch}"))
            }
            _ if request.is_leave() => fact(Kind::Note, format!("Left {}", group())),
            ApiKey::SyncGroup if self.identity.worker_group.is_some() => {
                fact(Kind::Rebalance, format!("Received its assignment in {}", group()))
            }
            _ if request.assignment.is_some() => {
                fact(Kind::Rebalance, sentences::assignment(request))
            }
            _ => None,
        }
    }

    fn begin_trouble(&mut self, since_us: u64, cause: String, needs_fetch: bool) {
        if !self.is_scripted {
            let wait = self.trouble.get_or_insert(Wait::new(since_us, cause, needs_fetch));
            wait.needs_fetch |= needs_fetch;
        }
    }

    fn end_trouble(&mut self, at_us: u64) {
        if let Some(stall) = self.trouble.take().and_then(|wait| wait.end(at_us)) {
            self.push(stall);
        }
    }

    fn end_waits(&mut self, at_us: u64) {
        self.end_trouble(at_us);
        self.partitions.retain(at_us, |_, _| false).into_iter().for_each(|stall| self.push(stall));
    }

    fn push(&mut self, mut fact: Fact) {
        fact.at_us = fact.at_us.max(self.facts.last().map_or(0, |last| last.at_us));
        (fact.in_transaction, fact.unacknowledged) = (self.in_transaction, self.unacknowledged);
        self.facts.push(fact);
        if self.facts.len() > MAX_FACTS {
            self.compact();
        }
    }

    /// Folds the older half. If that frees too little, drops the oldest facts too.
    fn compact(&mut self) {
        let newer = self.facts.split_off(MAX_FACTS / 2);
        let mut older = fold(self.facts.iter(), u64::MAX);
        older.sort_by_key(|fact| fact.at_us);
        let excess = older.len().saturating_sub(MAX_FACTS / 4);
        for fact in older.extract_if(..excess, |fact| fact.evidence.is_none()) {
            *self.dropped.entry(fact.kind).or_default() += fact.amount;
            self.dropped_until_us = self.dropped_until_us.max(Some(fact.at_us));
        }
        self.facts = older;
        self.facts.extend(newer);
    }
}

/// Describes the copies that two attempts have left in the log.
fn repetition(part: Part<'_>, attempt: &Batch, earlier: &Batch) -> Option<Fact> {
    let (name, amount) = (name(part.partition), earlier.record_count.min(attempt.record_count));
    let fact = |kind, text| Some(Fact { amount, ..Fact::new(kind, part.call.entry.at_us, text) });
    let (offset, is_idempotent) = (attempt.offset?, part.partition.sequence.is_some());
    match earlier.offset {
        Some(first) if first == offset && is_idempotent => {
            let text = format!("No duplicate: {name} has this sequence once, at offset {first}");
            fact(Kind::Note, text)
        }
        Some(first) if first < offset && earlier.survives_until(attempt, is_idempotent) => {
            let text = format!("Duplicate: {name} has the batch at offsets {first} and {offset}");
            fact(Kind::Duplicate, text)
        }
        // The first copy was truncated, or the broker would have recognized the sequence.
        first
            if first >= Some(offset) || is_idempotent || earlier.state == BatchState::Rejected =>
        {
            None
        }
        _ => {
            let reason = "the first attempt may also be in the log";
            fact(
                Kind::PossibleDuplicate,
                format!("Offset {offset} of {name} may be a duplicate: {reason}"),
            )
        }
    }
}
