//! The group state of one `__consumer_offsets` partition and its entry points. The crate docs
//! describe the host contract.

mod config;
mod context;
mod downgrades;
mod empty_response;
mod failure;
mod list;
mod output;
mod sessions;
mod share_groups;
mod timers;
mod topics;
mod validation;
mod view;

use std::time::Duration;

use protocol::messages::RequestBody;
use protocol::{ErrorCode, Offset, ProducerId};
use replication::Rules;
use replication::bugs::HistoricalBug;
use replication::time::{Instant, Now};

pub use config::{MigrationPolicy, ShardConfig};
pub use context::Caller;
pub(crate) use context::{Call, Context};
use downgrades::Downgrades;
pub use failure::{append_error, fail_response, reject_request};
pub(crate) use output::Continuation;
pub use output::{Response, ShardOutput, Token, Write};
pub use sessions::Session;
pub(crate) use timers::{TimerKey, Timers};
pub use topics::Topics;
pub use validation::validate_request;
pub use view::{GroupView, MemberView};

use crate::classic;
use crate::consumer;
use crate::group::Groups;
use crate::offsets::{self, Offsets};
use crate::random::Random;
use crate::record::Record;
use crate::share::{self, AdminRequest};

/// An error response built for this version can be encoded in every version.
const FITS_ALL_VERSIONS: i16 = 6;

/// The groups whose ids hash to one `__consumer_offsets` partition.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    random: Random,
    timers: Timers,
    groups: Groups,
    offsets: Offsets,
    share: share::Shared,
    is_loaded: bool,
    /// Used only during loading.
    downgrades: Downgrades,
    rules: Rules,
    /// The last offset of the partition that was replayed or written.
    written: Option<Offset>,
}

impl Shard {
    /// Creates an empty shard. `seed` determines the generated member ids.
    pub fn new(config: ShardConfig, seed: u64) -> Shard {
        Shard {
            config,
            random: Random::new(seed),
            timers: Timers::default(),
            groups: Groups::new(),
            offsets: Offsets::default(),
            share: share::Shared::default(),
            is_loaded: false,
            downgrades: Downgrades::default(),
            rules: Rules::HIGHWATER,
            written: None,
        }
    }

    /// Replaces the configuration. Running timers keep their deadlines.
    pub fn set_config(&mut self, config: ShardConfig) {
        self.config = config;
    }

    /// Selects the rules to follow. Call this before loading.
    pub fn set_rules(&mut self, rules: Rules) {
        self.rules = rules;
    }

    /// Applies one record during loading. `timestamp_ms` is the record's timestamp.
    pub fn replay(&mut self, record: &Record, offset: Offset, timestamp_ms: i64) {
        self.written = Some(offset);
        if !self.is_loaded && !self.rules.has(HistoricalBug::DowngradeRebalanceForgotten) {
            self.downgrades.replay(record, offset);
        }
        match record {
            Record::OffsetCommit(key, value) => {
                self.offsets.replay(&mut self.groups, key, value.as_ref(), offset);
            }
            Record::LegacyOffsetCommit(key, value) => {
                let (key, value) = crate::record::modern_commit(key, value.as_ref());
                self.offsets.replay(&mut self.groups, &key, value.as_ref(), offset);
            }
            Record::GroupMetadata(key, value) => {
                classic::replay(&mut self.groups, key, value.as_ref(), !self.is_loaded);
            }
            other => consumer::replay(&mut self.groups, other, offset, timestamp_ms),
        }
        if let Some(group) = self.groups.get_mut(record.group()) {
            group.written = Some(offset);
        }
    }

    /// Applies one transactional record during loading. Only offset commits can be transactional.
    pub fn replay_transactional(&mut self, producer: ProducerId, record: &Record, offset: Offset) {
        self.written = Some(offset);
        if let Record::OffsetCommit(key, value) = record {
            let (groups, value) = (&mut self.groups, value.as_ref());
            self.offsets.replay_transactional(groups, producer, key, value, offset);
        }
    }

    /// Applies the transaction marker at `offset`, during loading or right after its append.
    pub fn handle_marker(&mut self, producer: ProducerId, commit: bool, offset: Offset) {
        self.written = Some(offset);
        for id in self.offsets.end_transaction(&mut self.groups, producer, commit) {
            if let Some(group) = self.groups.get_mut(&*id) {
                group.written = Some(offset);
            }
        }
    }

    /// The type and state of every group, as reported by ListGroups.
    pub fn group_states(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.groups.values().map(|group| (group.type_name(), group.state_name()))
    }

    /// Each group that has committed an offset for the partition, with that offset.
    pub fn committed_offsets(&self, topic: &str, partition: i32) -> Vec<(String, i64)> {
        self.offsets.of_partition(topic, partition)
    }

    /// Finishes loading and restarts all member sessions.
    pub fn handle_loaded(&mut self, topics: &dyn Topics, now: Now) -> ShardOutput {
        self.is_loaded = true;
        self.offsets.record_seen_topics(topics);
        let unfinished = self.downgrades.finish();
        let next = now.monotonic + self.config.offsets_retention_check_interval;
        self.timers.set(TimerKey::OffsetExpiry, next);
        self.with_scope(topics, now, |groups, _, context| {
            classic::on_loaded(groups, context, &unfinished);
            consumer::on_loaded(groups, context);
            share::on_loaded(groups, context);
        })
    }

    /// Fails all pending requests with `NOT_COORDINATOR` when the shard is unloaded. The shard must
    /// not be used afterwards.
    #[must_use]
    pub fn handle_unloaded(&mut self) -> Vec<Response> {
        self.timers.clear();
        let mut responses = classic::on_unloaded(&mut self.groups);
        responses.extend(share::on_unloaded(&mut self.share));
        responses
    }

    /// Handles OffsetCommit, TxnOffsetCommit, OffsetFetch, OffsetDelete, JoinGroup, SyncGroup,
    /// Heartbeat, LeaveGroup, DescribeGroups, ListGroups, DeleteGroups, ConsumerGroupHeartbeat,
    /// ConsumerGroupDescribe, ShareGroupHeartbeat, ShareGroupDescribe, AlterShareGroupOffsets or
    /// DeleteShareGroupOffsets. The host splits multi-group requests by shard and merges the
    /// responses. DeleteGroups deletes a share group only if it names no other group.
    ///
    /// # Panics
    ///
    /// If the request belongs to any other API.
    pub fn handle_request(
        &mut self,
        token: Token,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        topics: &dyn Topics,
        now: Now,
    ) -> ShardOutput {
        let call = Call { token, caller, version };
        self.with_scope(topics, now, |groups, offsets, context| {
            dispatch(groups, offsets, context, call, request);
        })
    }

    /// Applies a write that was appended at `base_offset` but is not yet committed.
    pub fn handle_written(
        &mut self,
        write: Write,
        base_offset: Offset,
        timestamp_ms: i64,
        topics: &dyn Topics,
        now: Now,
    ) -> ShardOutput {
        for (at, record) in (0..).zip(&write.records) {
            match write.producer {
                None => self.replay(record, base_offset + at, timestamp_ms),
                Some((producer, _)) => {
                    self.replay_transactional(producer, record, base_offset + at)
                }
            }
        }
        for (at, record) in (0..).zip(&write.share_records) {
            self.replay_share(record, base_offset + at);
        }
        self.with_scope(topics, now, |groups, _, context| {
            match write.then {
                Continuation::Classic(then) => classic::on_written(groups, context, then),
                Continuation::Consumer(then) => consumer::on_written(groups, context, then),
                Continuation::Share(then) => share::on_written(groups, context, then),
                Continuation::Nothing => {}
            }
            for (token, response) in write.responses {
                context.output.respond_after_commit(token, response, context.written);
            }
        })
    }

    /// Handles an append that failed with `error` and wrote no records.
    pub fn handle_write_failed(
        &mut self,
        write: Write,
        error: ErrorCode,
        topics: &dyn Topics,
        now: Now,
    ) -> ShardOutput {
        let error = append_error(error);
        self.with_scope(topics, now, |groups, _, context| {
            match write.then {
                Continuation::Classic(then) => {
                    classic::on_write_failed(groups, context, then, error)
                }
                Continuation::Consumer(then) => {
                    consumer::on_write_failed(groups, context, then, error)
                }
                Continuation::Share(then) => share::on_write_failed(groups, context, then, error),
                Continuation::Nothing => {}
            }
            for (token, response) in write.responses {
                // Of the responses that await a write, only JoinGroup's depends on the version.
                let response = fail_response(FITS_ALL_VERSIONS, response, error);
                context.output.respond(token, response);
            }
        })
    }

    /// Fires all due session, rebalance and offset expiration timers.
    pub fn handle_tick(&mut self, topics: &dyn Topics, now: Now) -> ShardOutput {
        let min = Duration::from_millis(1);
        let expiry_interval = self.config.offsets_retention_check_interval.max(min);
        self.with_scope(topics, now, |groups, offsets, context| {
            while let Some(key) = context.timers.pop_due(now.monotonic) {
                match key {
                    TimerKey::OffsetExpiry => {
                        offsets::expire(groups, offsets, context);
                        context.timers.set(key, now.monotonic + expiry_interval);
                    }
                    TimerKey::ClassicJoin { .. }
                    | TimerKey::ClassicSync { .. }
                    | TimerKey::ClassicMember { .. } => classic::on_timer(groups, context, &key),
                    TimerKey::ShareSession { group, member } => {
                        share::expire_session(groups, context, &group, &member)
                    }
                    other => consumer::on_timer(groups, context, other),
                }
            }
        })
    }

    /// When [`Shard::handle_tick`] must be called next.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Handles a topic metadata change by deleting the offsets of deleted topics. Consumer and
    /// share groups update their assignments on their next heartbeat.
    pub fn handle_topics_changed(&mut self, topics: &dyn Topics, now: Now) -> ShardOutput {
        self.with_scope(topics, now, |groups, offsets, context| {
            offsets::on_topics_changed(offsets, context);
            share::on_topics_changed(groups, context);
        })
    }

    /// Exposes the groups to tests.
    #[cfg(test)]
    pub(crate) fn groups(&self) -> &Groups {
        &self.groups
    }

    fn with_scope(
        &mut self,
        topics: &dyn Topics,
        now: Now,
        work: impl FnOnce(&mut Groups, &mut Offsets, &mut Context<'_>),
    ) -> ShardOutput {
        let mut output = ShardOutput::default();
        let mut context = Context {
            config: &self.config,
            rules: self.rules,
            share: &mut self.share,
            topics,
            now,
            random: &mut self.random,
            timers: &mut self.timers,
            output: &mut output,
            written: self.written,
        };
        work(&mut self.groups, &mut self.offsets, &mut context);
        output
    }
}

fn dispatch(
    groups: &mut Groups,
    offsets: &mut Offsets,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: RequestBody,
) {
    if let Some(response) = validate_request(context.config, context.topics, call.version, &request)
    {
        return context.output.respond(call.token, response);
    }
    match request {
        RequestBody::OffsetCommit(request) => {
            offsets::commit(groups, offsets, context, call, request);
        }
        RequestBody::TxnOffsetCommit(request) => {
            offsets::txn_commit(groups, offsets, context, call, request);
        }
        RequestBody::OffsetFetch(request) => {
            offsets::fetch(groups, offsets, context, call, request)
        }
        RequestBody::OffsetDelete(request) => {
            offsets::delete_offsets(groups, offsets, context, call, request);
        }
        RequestBody::DeleteGroups(request) => match request.groups_names.as_slice() {
            [id] if groups.get(&**id).is_some_and(|group| group.as_share().is_some()) => {
                share::admin(groups, context, call.token, AdminRequest::DeleteGroup(id.clone()));
            }
            _ => offsets::delete_groups(groups, offsets, context, call, request),
        },
        RequestBody::JoinGroup(request) => classic::join(groups, context, call, request),
        RequestBody::SyncGroup(request) => classic::sync(groups, context, call, request),
        RequestBody::Heartbeat(request) => classic::heartbeat(groups, context, call, request),
        RequestBody::LeaveGroup(request) => classic::leave(groups, context, call, request),
        RequestBody::DescribeGroups(request) => classic::describe(groups, context, call, request),
        RequestBody::ListGroups(request) => list::list(groups, context, call, request),
        RequestBody::ConsumerGroupHeartbeat(request) => {
            consumer::heartbeat(groups, context, call, request);
        }
        RequestBody::ConsumerGroupDescribe(request) => {
            consumer::describe(groups, context, call, request);
        }
        RequestBody::ShareGroupHeartbeat(request) => {
            share::heartbeat(groups, context, call, &request)
        }
        RequestBody::ShareGroupDescribe(request) => share::describe(groups, context, call, request),
        RequestBody::AlterShareGroupOffsets(request) => {
            share::admin(groups, context, call.token, AdminRequest::AlterOffsets(request));
        }
        RequestBody::DeleteShareGroupOffsets(request) => {
            share::admin(groups, context, call.token, AdminRequest::DeleteOffsets(request));
        }
        other => panic!("{} is not an API of the group coordinator", other.api_key()),
    }
}
