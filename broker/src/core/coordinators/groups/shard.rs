//! Adapts the group state machine to the coordinator runtime.
//!
//! Records take effect when they are appended. A response that depends on uncommitted records is
//! delayed until the high watermark passes them, so no client sees state a failover could undo.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use coordinator::{
    Caller, Record, Response, Session, ShardOutput, ShareGroupConfig, ShareRecord, StateFailures,
    StateOperation, Token, Write, append_error, fail_response, reject_request,
};
use protocol::messages::HeartbeatResponse;
use protocol::records::{BatchBuilder, Codec, ProducerStamp};
use protocol::{ErrorCode, Offset, RequestBody, ResponseBody};
use replication::time::{Instant, Now};

use super::topics::TopicsView;
use super::transactional::{GroupMarker, Verified, marker_response};
use super::{GroupConfig, GroupReply};
use crate::core::coordinators::runtime::{Context, LogEntry, Shard};
use crate::core::internal_topics::GROUP_TOPIC;

/// The groups of one `__consumer_offsets` partition.
pub(super) struct GroupShard {
    pub(super) machine: coordinator::Shard,
    compression: Codec,
    /// The API version and callback of each request that has no response yet.
    pending: BTreeMap<Token, (i16, GroupReply)>,
    /// Counts the epoch bumps of share groups, over all shards.
    share_rebalances: Arc<AtomicU64>,
}

/// What waits for the high watermark.
pub(super) enum Uncommitted {
    Response(Box<DelayedResponse>),
    Operation(StateOperation),
}

/// A response that waits for the high watermark.
pub(super) struct DelayedResponse {
    version: i16,
    reply: GroupReply,
    response: ResponseBody,
}

impl DelayedResponse {
    fn await_commit(self, offset: Offset, token: Token, context: &mut Context<'_, GroupShard>) {
        context.await_commit(offset, token, Uncommitted::Response(Box::new(self)));
    }

    fn fail(self, error: ErrorCode, context: &mut Context<'_, GroupShard>) {
        context.respond(self.reply, fail_response(self.version, self.response, error));
    }
}

impl GroupShard {
    pub(super) fn new(
        config: &GroupConfig,
        share: ShareGroupConfig,
        rules: replication::Rules,
        seed: u64,
        share_rebalances: Arc<AtomicU64>,
    ) -> Self {
        let mut machine = coordinator::Shard::new(config.shard.clone(), seed);
        machine.set_share_config(share);
        machine.set_rules(rules);
        Self {
            machine,
            compression: config.compression,
            pending: BTreeMap::new(),
            share_rebalances,
        }
    }

    /// Handles a request. If it writes transactional offsets, `verified` must still be valid.
    pub(super) fn on_request(
        &mut self,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        verified: Option<Verified>,
        reply: GroupReply,
        context: &mut Context<'_, Self>,
    ) {
        if let Err(error) = context.check_active() {
            // Heartbeats succeed during loading; the member's next request reports the state.
            if error == ErrorCode::CoordinatorLoadInProgress
                && matches!(request, RequestBody::Heartbeat(_))
            {
                context.reject(reply, HeartbeatResponse::default().into());
            } else if let Some(response) = reject_request(version, &request, error) {
                context.reject(reply, response);
            }
            return;
        }
        // Markers are written under the same lock, so none lands between this check and the write.
        if let Some(Verified { producer, guard }) = verified
            && let Err(error) = context.partition.check_verified(producer, guard)
        {
            if let Some(response) = reject_request(version, &request, error) {
                context.respond(reply, response);
            }
            return;
        }
        let token = context.next_token();
        self.pending.insert(token, (version, reply));
        let output = self.machine.handle_request(
            token,
            caller,
            version,
            request,
            context.metadata,
            context.now,
        );
        self.apply(output, context);
        // A request schedules regex resolution as a timer that is due at once. Run it while the
        // member's permissions are known; a later tick would match every topic.
        if context.metadata.access.is_some() {
            self.run_due_timers(context);
        }
    }

    fn run_due_timers(&mut self, context: &mut Context<'_, Self>) {
        if self.next_deadline().is_some_and(|at| at <= context.now.monotonic) {
            let output = self.machine.handle_tick(context.metadata, context.now);
            self.apply(output, context);
        }
    }

    /// Expires one member after another, because each must see the records of the last.
    pub(super) fn expire_sessions(
        &mut self,
        group: &str,
        is_selected: &dyn Fn(&Session) -> bool,
        context: &mut Context<'_, Self>,
    ) -> Result<Vec<String>, ErrorCode> {
        context.check_active()?;
        let selected = self.machine.sessions(group).into_iter().filter(is_selected);
        let members: Vec<String> = selected.map(|session| session.member_id).collect();
        for member in &members {
            let output =
                self.machine.handle_session_expired(group, member, context.metadata, context.now);
            self.apply(output, context);
        }
        // A consumer group keeps a member if its removal cannot be appended.
        if self.machine.sessions(group).iter().any(is_selected) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        Ok(members)
    }

    /// Appends a transaction marker, and commits or aborts the offsets that it covers.
    pub(super) fn on_marker(
        &mut self,
        marker: &GroupMarker,
        reply: GroupReply,
        context: &mut Context<'_, Self>,
    ) {
        let active = context.check_active();
        if let Err(error) = active.and_then(|()| context.partition.begin_marker(marker.ending)) {
            return context.reject(reply, marker_response(error));
        }
        match context.append(&marker.batch) {
            Err(error) => context.respond(reply, marker_response(error)),
            Ok(offset) => {
                self.machine.handle_marker(marker.ending.producer.0, marker.commit, offset);
                let (token, response) = (context.next_token(), marker_response(ErrorCode::None));
                DelayedResponse { version: 0, reply, response }
                    .await_commit(offset, token, context);
            }
        }
    }

    /// Called when topics or partitions have been created or deleted.
    pub(super) fn on_topics_changed(&mut self, context: &mut Context<'_, Self>) {
        if context.check_active().is_ok() {
            let output = self.machine.handle_topics_changed(context.metadata, context.now);
            self.apply(output, context);
        }
    }

    /// Called when every call of a share group's operation has a response.
    pub(super) fn on_state_result(
        &mut self,
        operation: &StateOperation,
        failures: &StateFailures,
        context: &mut Context<'_, Self>,
    ) {
        if context.check_active().is_ok() {
            let (topics, now) = (context.metadata, context.now);
            let output = self.machine.handle_state_result(operation, failures, topics, now);
            self.apply(output, context);
        }
    }

    /// Fails an operation that was not sent.
    pub(super) fn fail_operation(
        &mut self,
        operation: &StateOperation,
        context: &mut Context<'_, Self>,
    ) {
        let keys = operation.changes.iter().map(|change| (change.topic_id, change.partition));
        let failures = keys.map(|key| (key, ErrorCode::CoordinatorNotAvailable.into())).collect();
        self.on_state_result(operation, &failures, context);
    }

    /// Appends the writes in order and feeds each result back into the state machine.
    fn apply(&mut self, mut output: ShardOutput, context: &mut Context<'_, Self>) {
        let (topics, now) = (context.metadata, context.now);
        let mut writes = VecDeque::new();
        loop {
            writes.extend(output.writes);
            self.respond(output.responses, context);
            for operation in output.state_operations {
                let token = context.next_token();
                context.await_commit(operation.seen, token, Uncommitted::Operation(operation));
            }
            let Some(write) = writes.pop_front() else { return };
            output = match context.write(encode(&write, self.compression, now)) {
                Ok(base) => {
                    let is_bump = |record| matches!(record, &ShareRecord::Metadata(_, Some(_)));
                    if write.share_records.iter().any(is_bump) {
                        self.share_rebalances.fetch_add(1, Ordering::Relaxed);
                    }
                    self.machine.handle_written(write, base, now.wall_clock_ms, topics, now)
                }
                Err(error) => self.machine.handle_write_failed(write, error, topics, now),
            };
        }
    }

    fn respond(&mut self, responses: Vec<Response>, context: &mut Context<'_, Self>) {
        for Response { token, response, seen } in responses {
            let Some((version, reply)) = self.pending.remove(&token) else {
                tracing::error!(?token, "group coordinator responded to a request twice");
                continue;
            };
            match seen {
                None => context.respond(reply, response),
                Some(offset) => DelayedResponse { version, reply, response }
                    .await_commit(offset, token, context),
            }
        }
    }
}

impl Shard for GroupShard {
    const TOPIC: &'static str = GROUP_TOPIC;
    const NAME: &'static str = "group coordinator";
    const SURVIVES_EPOCH_BUMP: bool = true;
    const AWAITS_COMMIT_AFTER_LOAD: bool = false;
    // One expensive request must not stall the broker's other timers.
    const TICK_SKIPS_BUSY: bool = true;
    const REPLAYS_MARKERS: bool = true;

    type Metadata = TopicsView;
    type Response = ResponseBody;
    type Uncommitted = Uncommitted;
    type Effects = Vec<StateOperation>;

    fn replay(&mut self, entry: LogEntry) -> Result<(), String> {
        match entry {
            LogEntry::Marker { offset, producer, commit } => {
                self.machine.handle_marker(producer, commit, offset);
            }
            LogEntry::Record { offset, timestamp_ms, key, value, transaction } => {
                let record = Record::decode(key.clone(), value.clone());
                let Some(record) = record.map_err(|error| error.to_string())? else {
                    // Skip unknown record types: streams groups and later Kafka releases.
                    let record =
                        ShareRecord::decode(key, value).map_err(|error| error.to_string())?;
                    if let Some(record) = record {
                        self.machine.replay_share(&record, offset);
                    }
                    return Ok(());
                };
                match transaction {
                    Some(producer) => self.machine.replay_transactional(producer, &record, offset),
                    None => self.machine.replay(&record, offset, timestamp_ms),
                }
            }
        }
        Ok(())
    }

    fn on_loaded(&mut self, context: &mut Context<'_, Self>) {
        let output = self.machine.handle_loaded(context.metadata, context.now);
        self.apply(output, context);
    }

    fn on_tick(&mut self, context: &mut Context<'_, Self>) {
        self.run_due_timers(context);
        context.expire(|item, context| {
            match item {
                Uncommitted::Response(delayed) => {
                    delayed.fail(append_error(ErrorCode::RequestTimedOut), context)
                }
                Uncommitted::Operation(operation) => self.fail_operation(&operation, context),
            }
            None
        });
    }

    fn on_committed(&mut self, items: Vec<Uncommitted>, context: &mut Context<'_, Self>) {
        for item in items {
            match item {
                Uncommitted::Response(delayed) => context.respond(delayed.reply, delayed.response),
                Uncommitted::Operation(operation) => context.effects().push(operation),
            }
        }
    }

    fn on_unloaded(&mut self, items: Vec<Uncommitted>, context: &mut Context<'_, Self>) {
        for Response { token, response, .. } in self.machine.handle_unloaded() {
            if let Some((_, reply)) = self.pending.remove(&token) {
                context.respond(reply, response);
            }
        }
        for item in items {
            if let Uncommitted::Response(delayed) = item {
                delayed.fail(ErrorCode::NotCoordinator, context);
            }
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.machine.next_deadline()
    }
}

/// Encodes the records as one batch.
fn encode(write: &Write, compression: Codec, now: Now) -> Result<Bytes, String> {
    let mut builder = BatchBuilder::new(Offset::ZERO).compression(compression);
    if let Some((id, epoch)) = write.producer {
        let stamp = ProducerStamp { id, epoch, ..ProducerStamp::NONE };
        builder = builder.producer(stamp).transactional();
    }
    let share_records = write.share_records.iter().map(ShareRecord::encode);
    for encoded in write.records.iter().map(Record::encode).chain(share_records) {
        let (key, value) = encoded.map_err(|error| error.to_string())?;
        builder
            .append(now.wall_clock_ms, Some(&key), value.as_deref(), [])
            .map_err(|error| error.to_string())?;
    }
    builder.build().map_err(|error| error.to_string())
}
