//! The runtime's side of one locked shard: load progress, appends and the commit queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordinator::{RecordError, Token};
use protocol::records::{BatchBuilder, Codec};
use protocol::{ErrorCode, LeaderEpoch, Offset};
use replication::time::{Instant, Now};

use super::loader::replay;
use super::{Runtime, Shard};
use crate::core::partition::Partition;
use crate::core::replica_manager::CoordinatorEffects;

/// Creates the shard with no state.
type NewShard<S> = Box<dyn Fn() -> S + Send>;
type Reply<S> = Box<dyn FnOnce(<S as Shard>::Response) + Send>;

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Records below `next` have been replayed.
    Loading {
        next: Offset,
    },
    /// Fully replayed, and waiting for the high watermark to reach `end`.
    AwaitingCommit {
        end: Offset,
    },
    Active,
    /// Loading failed or leadership was lost.
    Unloaded,
}

/// The runtime's state for one shard.
pub(super) struct ShardState<S: Shard> {
    phase: Phase,
    epoch: LeaderEpoch,
    new_shard: NewShard<S>,
    /// The log's removal offset when the load began.
    removal_offset: Offset,
    /// Items and their deadlines, keyed by the offset that the high watermark must pass.
    uncommitted: BTreeMap<(Offset, Token), (S::Uncommitted, Instant)>,
    next_token: u64,
}

impl<S: Shard> ShardState<S> {
    pub(super) fn new(epoch: LeaderEpoch, new_shard: NewShard<S>) -> Self {
        let phase = Phase::Loading { next: Offset::ZERO };
        Self {
            phase,
            epoch,
            new_shard,
            removal_offset: Offset::ZERO,
            uncommitted: BTreeMap::new(),
            next_token: 0,
        }
    }

    pub(super) fn check_active(&self) -> Result<(), ErrorCode> {
        match self.phase {
            Phase::Active => Ok(()),
            Phase::Loading { .. } | Phase::AwaitingCommit { .. } => {
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            Phase::Unloaded => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Removes the items that wait for an offset below `end`.
    fn take_below(&mut self, end: Offset) -> Vec<S::Uncommitted> {
        let mut items = Vec::new();
        while let Some(entry) = self.uncommitted.first_entry().filter(|entry| entry.key().0 < end) {
            items.push(entry.remove().0);
        }
        items
    }
}

/// Work that must wait until the shard is unlocked.
#[must_use]
pub(super) struct Deferred<S: Shard> {
    pub(super) log_effects: CoordinatorEffects,
    pub(super) responses: Vec<(Reply<S>, S::Response)>,
    pub(super) effects: S::Effects,
    pub(super) next_tick: Option<Instant>,
}

/// A shard's access to the runtime while it handles one input.
pub(in crate::core::coordinators) struct Context<'a, S: Shard> {
    pub partition: &'a Arc<Partition>,
    pub metadata: &'a S::Metadata,
    pub now: Now,
    runtime: &'a Runtime<S>,
    state: &'a mut ShardState<S>,
    deferred: Deferred<S>,
    is_rejected: bool,
}

impl<'a, S: Shard> Context<'a, S> {
    pub(super) fn new(
        runtime: &'a Runtime<S>,
        partition: &'a Arc<Partition>,
        state: &'a mut ShardState<S>,
        metadata: &'a S::Metadata,
    ) -> Self {
        let deferred = Deferred {
            log_effects: CoordinatorEffects::default(),
            responses: Vec::new(),
            effects: S::Effects::default(),
            next_tick: None,
        };
        let now = runtime.host.clock.now();
        Self { partition, metadata, now, runtime, state, deferred, is_rejected: false }
    }

    /// Fails with the error for a request to a shard that is loading or unloaded.
    pub fn check_active(&self) -> Result<(), ErrorCode> {
        self.state.check_active()
    }

    /// A request identifier that is unique within this shard.
    pub fn next_token(&mut self) -> Token {
        self.state.next_token += 1;
        Token(self.state.next_token - 1)
    }

    pub fn effects(&mut self) -> &mut S::Effects {
        &mut self.deferred.effects
    }

    /// Sends `response` once the shard is unlocked.
    pub fn respond(&mut self, reply: Reply<S>, response: S::Response) {
        self.deferred.responses.push((reply, response));
    }

    /// Responds to an input that changed nothing, and therefore schedules no tick.
    pub fn reject(&mut self, reply: Reply<S>, response: S::Response) {
        self.is_rejected = true;
        self.respond(reply, response);
    }

    /// Appends a batch as the leader and returns its base offset.
    pub fn append(&mut self, batch: &Bytes) -> Result<Offset, ErrorCode> {
        let (epoch, effects) = (self.state.epoch, &mut self.deferred.log_effects);
        self.runtime.replicas.append_for_coordinator(
            self.partition,
            epoch,
            batch,
            self.now,
            effects,
        )
    }

    /// Appends the shard's own records, logging a failure to encode or write them.
    pub fn write(&mut self, encoded: Result<Bytes, String>) -> Result<Offset, ErrorCode> {
        let batch = encoded.map_err(|error| {
            tracing::error!(error, "{} failed to encode a record", S::NAME);
            ErrorCode::UnknownServerError
        });
        batch.and_then(|batch| self.append(&batch)).inspect_err(|error| {
            let partition = &self.partition.id().topic_partition;
            // The shard is about to be unloaded after a leader change, and the client retries.
            if *error == ErrorCode::NotLeaderOrFollower {
                tracing::debug!(%partition, %error, "{} failed to append records", S::NAME);
            } else {
                tracing::warn!(%partition, %error, "{} failed to append records", S::NAME);
            }
        })
    }

    /// Deletes the records below `offset`, which must be committed, and returns their number.
    pub fn prune(&mut self, offset: Offset) -> Result<u64, ErrorCode> {
        let (epoch, effects) = (self.state.epoch, &mut self.deferred.log_effects);
        self.runtime.replicas.prune_for_coordinator(self.partition, epoch, offset, effects)
    }

    /// Queues `item` until the high watermark passes `offset`. `token` orders items at one offset.
    pub fn await_commit(&mut self, offset: Offset, token: Token, item: S::Uncommitted) {
        let deadline = self.now.monotonic + self.runtime.commit_timeout;
        self.state.uncommitted.insert((offset, token), (item, deadline));
    }

    /// Passes each item whose commit timeout has elapsed to `on_timeout`. An item that it returns
    /// keeps waiting, without a deadline.
    pub fn expire(
        &mut self,
        mut on_timeout: impl FnMut(S::Uncommitted, &mut Self) -> Option<S::Uncommitted>,
    ) {
        let queued = self.state.uncommitted.iter();
        let expired = queued.filter(|(_, (_, deadline))| *deadline <= self.now.monotonic);
        for key in expired.map(|(key, _)| *key).collect::<Vec<_>>() {
            if let Some((item, _)) = self.state.uncommitted.remove(&key)
                && let Some(item) = on_timeout(item, self)
            {
                self.state.uncommitted.insert(key, (item, Instant(Duration::MAX)));
            }
        }
    }

    pub(super) fn bump_epoch(&mut self, epoch: LeaderEpoch) {
        self.state.epoch = self.state.epoch.max(epoch);
    }

    pub(super) fn tick(&mut self, shard: &mut S) {
        match self.state.phase {
            Phase::Loading { next } => self.load(shard, next),
            Phase::Active => shard.on_tick(self),
            Phase::AwaitingCommit { .. } | Phase::Unloaded => {}
        }
    }

    pub(super) fn unload(&mut self, shard: &mut S) {
        self.state.phase = Phase::Unloaded;
        let items = self.state.take_below(Offset(i64::MAX));
        shard.on_unloaded(items, self);
    }

    /// Ends an input: delivers what has been committed and computes the next tick.
    pub(super) fn finish(mut self, shard: &mut S) -> Deferred<S> {
        if self.is_rejected {
            return self.deferred;
        }
        if let Phase::AwaitingCommit { end } = self.state.phase
            && self.high_watermark().is_some_and(|high_watermark| high_watermark >= end)
        {
            self.activate(shard);
        }
        // A commit can trigger further appends, which a single-replica ISR commits immediately.
        while !self.state.uncommitted.is_empty()
            && let Some(high_watermark) = self.high_watermark()
        {
            let committed = self.state.take_below(high_watermark);
            if committed.is_empty() {
                break;
            }
            shard.on_committed(committed, &mut self);
        }
        let timeouts = self.state.uncommitted.values().map(|(_, deadline)| *deadline);
        self.deferred.next_tick = match self.state.phase {
            Phase::Loading { .. } => {
                Some(self.now.monotonic + self.deferred.log_effects.pause().unwrap_or_default())
            }
            Phase::Active => timeouts.chain(shard.next_deadline()).min(),
            Phase::AwaitingCommit { .. } | Phase::Unloaded => None,
        };
        self.deferred
    }

    fn high_watermark(&self) -> Option<Offset> {
        self.runtime.replicas.high_watermark_of(self.partition, self.state.epoch)
    }

    fn activate(&mut self, shard: &mut S) {
        self.state.phase = Phase::Active;
        shard.on_loaded(self);
    }

    /// Replays one buffer of records, starting at `next`.
    fn load(&mut self, shard: &mut S, next: Offset) {
        let Runtime { replicas, load_bytes, .. } = self.runtime;
        let (epoch, effects) = (self.state.epoch, &mut self.deferred.log_effects);
        let removal_offset = || self.partition.lock().log.removal_offset();
        if next == Offset::ZERO {
            self.state.removal_offset = removal_offset();
        }
        let read = replicas.read_for_coordinator(self.partition, epoch, next, *load_bytes, effects);
        let is_pruned = next > Offset::ZERO && self.partition.lock().log.log_start_offset() > next;
        if is_pruned || removal_offset() > next.max(self.state.removal_offset) {
            // A tombstone or marker has been removed, possibly one for a replayed record (T13).
            *shard = (self.state.new_shard)();
            self.state.phase = Phase::Loading { next: Offset::ZERO };
            return;
        }
        let replayed = match read {
            Ok(bytes) => replay(&bytes, next, S::REPLAYS_MARKERS, &mut |entry| shard.replay(entry)),
            // A file cannot be opened for now: resume from the same offset after a backoff.
            Err(_) if effects.pause().is_some() => return,
            Err(error) => Err(error.kafka_name().to_owned()),
        };
        let partition = &self.partition.id().topic_partition;
        match replayed {
            Ok(Some(next)) => self.state.phase = Phase::Loading { next },
            Ok(None) => {
                tracing::debug!(%partition, %epoch, end = %next, "{} finished loading", S::NAME);
                if S::AWAITS_COMMIT_AFTER_LOAD {
                    self.state.phase = Phase::AwaitingCommit { end: next };
                } else {
                    self.activate(shard);
                }
            }
            Err(error) => {
                tracing::error!(%partition, %error, "{} failed to load its partition", S::NAME);
                replicas.logs().suspect(self.partition);
                self.unload(shard);
            }
        }
    }
}

/// Builds the batch for [`Context::write`] from one encoded record.
pub(in crate::core::coordinators) fn single_record_batch(
    record: Result<(Bytes, Option<Bytes>), RecordError>,
    compression: Codec,
    now: Now,
) -> Result<Bytes, String> {
    let (key, value) = record.map_err(|error| error.to_string())?;
    let mut builder = BatchBuilder::new(Offset::ZERO).compression(compression);
    builder
        .append(now.wall_clock_ms, Some(&key), value.as_deref(), [])
        .map_err(|error| error.to_string())?;
    builder.build().map_err(|error| error.to_string())
}
