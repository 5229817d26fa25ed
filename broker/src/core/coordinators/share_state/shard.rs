//! Adapts the share coordinator's state machine to the coordinator runtime, and runs its periodic
//! snapshots and pruning.
//!
//! A record takes effect when it is appended, and each response waits until every record before it
//! is committed. After a write timeout the caller gets an error but the record stays in effect,
//! because only a new leader can find that it was lost.

use std::sync::atomic::Ordering;

use coordinator::append_error;
use coordinator::share_state::{
    SharePartitionKey, ShareStateShard, StateRecord, StateRequest, StateResult,
};
use protocol::{ErrorCode, Offset};
use replication::time::Instant;

use super::{Shared, StateReply};
use crate::core::coordinators::runtime::{Context, LogEntry, Shard, single_record_batch};
use crate::core::internal_topics::{SHARE_STATE_TOPIC, has_share_state_configs};

/// The share partitions of one `__share_group_state` partition.
pub(super) struct StateShard {
    pub(super) machine: ShareStateShard,
    next_cold_snapshots: Option<Instant>,
    next_prune: Option<Instant>,
    /// The prune offset as of the last pass. Staying one pass behind gives the snapshots time to
    /// reach the disk, so that a power loss cannot take them after the records that they replace.
    prunable: Offset,
}

/// Something that waits for the high watermark.
pub(super) enum Uncommitted {
    Record(Offset),
    Response(StateReply, StateResult),
}

impl StateShard {
    pub(super) fn new(updates_per_snapshot: usize) -> Self {
        Self {
            machine: ShareStateShard::new(updates_per_snapshot),
            next_cold_snapshots: None,
            next_prune: None,
            prunable: Offset::ZERO,
        }
    }

    pub(super) fn on_request(
        &mut self,
        key: &SharePartitionKey,
        request: &StateRequest,
        reply: StateReply,
        context: &mut Context<'_, Self>,
    ) {
        if let Err(error) = context.check_active() {
            return context.reject(reply, Err(error.into()));
        }
        let metadata = context.metadata.replicas.metadata();
        let exists = metadata.image.partition(key.topic_id, key.partition).is_some();
        let now_ms = context.now.wall_clock_ms;
        let result = match self.machine.handle_request(key, request, exists, now_ms) {
            Ok((record, response)) => match self.write(record, context) {
                Ok(()) => Ok(response),
                Err(error) => return context.respond(reply, Err(append_error(error).into())),
            },
            Err(error) => Err(error),
        };
        match self.machine.last_uncommitted() {
            Some(offset) => {
                let token = context.next_token();
                context.await_commit(offset, token, Uncommitted::Response(reply, result));
            }
            None => context.respond(reply, result),
        }
    }

    /// Deletes the state of topics that no longer exist. The next prune retries after a failure.
    pub(super) fn delete_orphans(&mut self, context: &mut Context<'_, Self>) {
        if context.check_active().is_ok() {
            let metadata = context.metadata.replicas.metadata();
            let tombstones = self.machine.tombstones(|id| metadata.image.topic(id).is_some());
            let _ = self.write(tombstones, context);
        }
    }

    /// Appends and applies the records, up to the first failure, which the runtime logs.
    fn write(
        &mut self,
        records: impl IntoIterator<Item = StateRecord>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ErrorCode> {
        let compression = context.metadata.settings.compression;
        for record in records {
            let batch = single_record_batch(record.encode(), compression, context.now);
            let offset = context.write(batch)?;
            self.machine.handle_written(offset, record);
            context.metadata.records_written.fetch_add(1, Ordering::Relaxed);
            let token = context.next_token();
            context.await_commit(offset, token, Uncommitted::Record(offset));
        }
        Ok(())
    }

    fn prune(&mut self, context: &mut Context<'_, Self>) {
        let offset = std::mem::replace(&mut self.prunable, self.machine.prune_offset());
        // After a failure, the next pass prunes these records as well.
        if let Ok(count) = context.prune(offset) {
            context.metadata.records_pruned.fetch_add(count, Ordering::Relaxed);
        }
    }
}

impl Shard for StateShard {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const NAME: &'static str = "share coordinator";
    const SURVIVES_EPOCH_BUMP: bool = true;
    const AWAITS_COMMIT_AFTER_LOAD: bool = true;
    const TICK_SKIPS_BUSY: bool = true;
    const REPLAYS_MARKERS: bool = false;

    type Metadata = Shared;
    type Response = StateResult;
    type Uncommitted = Uncommitted;
    type Effects = ();

    fn owns_topic(shared: &Shared) -> bool {
        has_share_state_configs(&shared.replicas.metadata().image)
    }

    /// Fails on a record of unknown type instead of skipping it, because pruning would delete it.
    fn replay(&mut self, entry: LogEntry) -> Result<(), String> {
        if let LogEntry::Record { offset, key, value, .. } = entry {
            let record = StateRecord::decode(key, value).map_err(|error| error.to_string())?;
            self.machine.replay(offset, record.ok_or("not a record of the share coordinator")?);
        }
        Ok(())
    }

    fn on_loaded(&mut self, context: &mut Context<'_, Self>) {
        let (settings, now) = (&context.metadata.settings, context.now.monotonic);
        self.next_cold_snapshots = Some(now + settings.cold_snapshot_interval);
        self.next_prune = Some(now + settings.prune_interval);
        self.prunable = self.machine.prune_offset();
        self.delete_orphans(context);
    }

    fn on_tick(&mut self, context: &mut Context<'_, Self>) {
        context.expire(|item, context| match item {
            Uncommitted::Record(_) => Some(item),
            Uncommitted::Response(reply, _) => {
                context.respond(reply, Err(ErrorCode::CoordinatorNotAvailable.into()));
                None
            }
        });
        let (settings, now) = (&context.metadata.settings, context.now);
        if self.next_cold_snapshots.is_some_and(|at| at <= now.monotonic) {
            let interval = settings.cold_snapshot_interval;
            self.next_cold_snapshots = Some(now.monotonic + interval);
            // The share partitions that a failure leaves out are still cold at the next pass.
            let _ = self.write(self.machine.cold_snapshots(interval, now.wall_clock_ms), context);
        }
        if self.next_prune.is_some_and(|at| at <= now.monotonic) {
            self.next_prune = Some(now.monotonic + settings.prune_interval);
            self.delete_orphans(context);
            self.prune(context);
        }
    }

    fn on_committed(&mut self, items: Vec<Uncommitted>, context: &mut Context<'_, Self>) {
        for item in items {
            match item {
                Uncommitted::Record(offset) => self.machine.handle_committed(offset),
                Uncommitted::Response(reply, result) => context.respond(reply, result),
            }
        }
    }

    fn on_unloaded(&mut self, items: Vec<Uncommitted>, context: &mut Context<'_, Self>) {
        for item in items {
            if let Uncommitted::Response(reply, _) = item {
                context.respond(reply, Err(ErrorCode::NotCoordinator.into()));
            }
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.next_cold_snapshots.min(self.next_prune)
    }
}
