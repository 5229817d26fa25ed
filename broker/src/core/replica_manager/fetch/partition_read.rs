//! Reads one partition for a fetch: validates the request, locates the records, records a
//! follower's progress and subscribes the fetch session.

use std::sync::Arc;

use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, Records, TopicPartition, Uuid};
use replication::bugs::HistoricalBug;
use replication::delayed_fetch::{ParkedPartition, PartitionStatus, ReadableEnd, try_complete};
use replication::fetch_session::{
    PartitionResult, PartitionSlot, SessionPartition, Subscriber, TopicKey, WatchedRead,
};
use replication::internal::{CompactionReport, FollowerReport, must_report_at_removal_offset};
use replication::partition::{FetchIsolation, FetchReader, LogFacts};
use replication::time::Now;
use replication::trace::{Event, Why};
use replication::{EpochEndOffset, FollowerFetch, LogOffsetMetadata, removal};
use storage::LogError;
use storage::internal::{check_first_batch, damage, is_epoch_lost};

use super::types::{FetchParams, FetchResult, error_result};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{DeferredEffects, Partition, Replica, Task};
use crate::core::replica_manager::read_error::ReadError;
use crate::core::replica_manager::remote::ReadKey;
use crate::core::replica_manager::{LookupError, ReplicaManager};

/// The inputs for reading one partition.
pub(super) struct ReadRequest<'a> {
    pub(super) params: &'a FetchParams,
    pub(super) metadata: &'a Arc<MetadataCache>,
    pub(super) slot: PartitionSlot,
    pub(super) requested: &'a SessionPartition,
    pub(super) limit: usize,
    pub(super) min_one_batch: bool,
    pub(super) update_follower: bool,
    pub(super) now: Now,
}

/// The outcome of reading one partition.
pub(super) struct PartitionRead {
    pub(super) result: FetchResult,
    /// What a delayed fetch waits on, unless a subscription has taken it. `None` if the result
    /// completes the fetch.
    pub(super) watched: Option<WatchedRead>,
    /// Whether the fetch offset is at the end of the readable range.
    at_end: bool,
    /// No returned record is at or above this offset. `None` if there are no records.
    pub(super) end_offset: Option<Offset>,
    /// Set if a follower receives records from below the removal offset, or has diverged from a
    /// compacted log (T13), or must start from the remote tier (R04).
    pub(super) report: Option<Box<FollowerReport>>,
    /// The remote read whose records the next read will return.
    pub(super) awaited: Option<Box<ReadKey>>,
    /// Whether the records are from the tier. A second read would not find them.
    pub(super) is_remote_result: bool,
    pub(super) deferred: DeferredEffects,
    pub(super) failure: Option<LogError>,
}

impl PartitionRead {
    pub(super) fn of(result: FetchResult) -> Self {
        let deferred = DeferredEffects::default();
        Self {
            result,
            watched: None,
            at_end: false,
            end_offset: None,
            report: None,
            awaited: None,
            is_remote_result: false,
            deferred,
            failure: None,
        }
    }
}

impl ReplicaManager {
    pub(super) fn find(&self, requested: &SessionPartition) -> Result<Arc<Partition>, LookupError> {
        let topic_id = match &requested.key.topic {
            TopicKey::Id(id) => *id,
            TopicKey::Name(_) => Uuid::ZERO,
        };
        let name = requested.topic.clone().ok_or(LookupError::UnknownId)?;
        let found = self.partition(&TopicPartition::new(name, requested.key.partition), topic_id);
        // Once a session has resolved the topic name, it reports an unknown name, not an unknown id
        // (S07).
        found.map_err(|missing| match missing {
            LookupError::UnknownId => LookupError::UnknownName,
            other => other,
        })
    }

    pub(super) fn missing_result(
        &self,
        params: &FetchParams,
        slot: PartitionSlot,
        requested: &SessionPartition,
        missing: LookupError,
    ) -> FetchResult {
        let mut error = missing.code();
        if missing == LookupError::NotReplica
            && matches!(params.reader, FetchReader::Replica(_))
            && requested.fetch.current_leader_epoch != LeaderEpoch::NONE
        {
            error = ErrorCode::NotLeaderOrFollower;
        }
        let mut result = error_result(slot, requested, error);
        if missing.is_unknown() {
            result.aborted_transactions = Some(Vec::new());
        }
        self.with_hint(result, requested)
    }

    fn with_hint(&self, mut result: FetchResult, requested: &SessionPartition) -> FetchResult {
        if let Some(topic) = &requested.topic {
            let partition = TopicPartition::new(topic.clone(), requested.key.partition);
            result.current_leader = self.leader_hint(result.error, &partition);
        }
        result
    }

    pub(super) fn read_one(
        &self,
        partition: &Partition,
        request: &ReadRequest<'_>,
        subscriber: Option<Subscriber<'_>>,
    ) -> PartitionRead {
        let refused = |error: ErrorCode| {
            let result = error_result(request.slot, request.requested, error);
            PartitionRead::of(self.with_hint(result, request.requested))
        };
        let mut replica = partition.lock();
        let mut read = match self.read_locked(replica.untracked(), partition, request) {
            Ok(read) => read,
            Err(error) => {
                let read = refused(error.code());
                return PartitionRead { failure: error.into_storage_failure(), ..read };
            }
        };
        // Follower progress affects other fetches only if it advances the high watermark.
        if read.deferred.wake.fetch || read.deferred.wake.produce {
            replica.note_change();
        }
        let follower = match request.params.reader {
            FetchReader::Replica(id) if request.update_follower && read.watched.is_some() => {
                Some(id)
            }
            _ => None,
        };
        if let Some(follower) = follower {
            replica.on_follower_fetch(follower);
            if !read.at_end {
                partition.enqueue(Task::IsrCheck);
            }
        }
        if let Some(subscriber) = subscriber
            && let Some(watched) = read.watched.take()
        {
            let is_idle = self.is_idle(&replica, request, &read);
            replica.subscribe(subscriber.subscribe(watched, is_idle), follower.filter(|_| is_idle));
        }
        read
    }

    /// Whether the session may skip the partition until it changes. Repeating the read must add
    /// nothing to a response (S04), and only refresh a follower's fetch times.
    fn is_idle(&self, replica: &Replica, request: &ReadRequest<'_>, read: &PartitionRead) -> bool {
        let state = &replica.state;
        let is_repeatable = match request.params.reader {
            FetchReader::Replica(id) => state.is_follower_idle(id, replica.log.log_end_offset()),
            // A redirect depends on follower progress, which is not reported as a change.
            _ => !(state.is_leader() && self.may_redirect(request.params)),
        };
        is_repeatable && read.at_end && !request.requested.must_include(&read.result.facts())
    }

    fn read_locked(
        &self,
        replica: &mut Replica,
        partition: &Partition,
        request: &ReadRequest<'_>,
    ) -> Result<PartitionRead, ReadError> {
        let (params, fetch) = (request.params, &request.requested.fetch);
        replica.state.check_fetch(params.reader, fetch.current_leader_epoch)?;
        let facts = replica.facts();
        if let Some(preferred) = self.preferred_replica(replica, request, &facts) {
            let mut result = self.offsets_result(replica, request);
            result.preferred_read_replica = Some(preferred);
            return Ok(PartitionRead::of(result));
        }
        if is_epoch_lost(&replica.log, fetch.last_fetched_epoch) {
            return Err(ReadError::Refused(ErrorCode::UnknownLeaderEpoch));
        }
        let last_epoch = Some(fetch.last_fetched_epoch);
        let diverging = replica.state.check_fetch_offset(
            replica.log.epochs(),
            &facts,
            last_epoch,
            fetch.fetch_offset,
        )?;
        let is_follower = matches!(params.reader, FetchReader::Replica(_));
        if let Some(end) = diverging.or_else(|| end_at_removal_offset(replica, request)) {
            let mut deferred = DeferredEffects::default();
            if diverging.is_none() {
                // The fetch counts as the start of a copy, so it cannot expand the ISR.
                deferred =
                    self.update_follower(replica, request, facts.log_start.into(), &facts)?;
            }
            let log = &replica.log;
            let mut result = self.offsets_result(replica, request);
            result.diverging_epoch = Some(end);
            result.aborted_transactions = None;
            let event = Event::FetchDiverged {
                partition: partition.id().topic_partition.clone(),
                reader: params.reader_id(),
                fetch_offset: fetch.fetch_offset,
                last_fetched_epoch: fetch.last_fetched_epoch,
                epoch: end.epoch,
                end_offset: end.end_offset,
                why: Why::LogsDiverge,
            };
            deferred.events.insert(0, event);
            let is_compacted = log.config().compact || log.removal_offset() > Offset::ZERO;
            let report = (is_follower && is_compacted).then(|| compaction_report(log));
            return Ok(PartitionRead { deferred, report, ..PartitionRead::of(result) });
        }
        if fetch.fetch_offset < replica.log.local_log_start_offset() {
            return self.read_tiered(replica, partition, request);
        }
        let bound = replica.readable_end(params.isolation)?;
        let mut data =
            replica.log.read(fetch.fetch_offset, request.limit, bound, request.min_one_batch)?;
        let is_readable = fetch.fetch_offset < bound.offset;
        if fetch.max_bytes < 0 && is_readable {
            // Matches Kafka, whose segment read rejects a negative size.
            return Err(ReadError::Refused(ErrorCode::UnknownServerError));
        }
        if data.first_batch_incomplete {
            // Omit a batch that does not fit; a later fetch will return it (F01).
            data.records = Records::empty();
        }
        let is_throttled = !data.records.is_empty()
            && self.withholds(partition, replica, params.reader, request.now);
        if is_throttled {
            data.records = Records::empty();
        }
        if !data.records.is_empty() && may_have_rejected_batch(replica, request) {
            check_first_batch(&replica.log, &data)?;
        }
        // The response has the high watermark from before this fetch advances it (H01).
        let mut result = self.offsets_result(replica, request);
        let deferred = self.update_follower(replica, request, data.start, &facts)?;
        if params.isolation == FetchIsolation::TransactionCommitted && is_readable {
            let upper = data.upper_bound_offset;
            let aborted = replica.log.aborted_transactions(fetch.fetch_offset, upper)?;
            result.aborted_transactions = Some(aborted);
        }
        let end_offset =
            (!data.records.is_empty()).then(|| data.upper_bound_offset.min(bound.offset));
        let is_below_removal = end_offset.is_some()
            && is_follower
            && removal::to_report(replica.log.removal_offset(), fetch.fetch_offset).is_some()
            && !self.logs.rules().has(HistoricalBug::UncoordinatedCompaction);
        let report = is_below_removal.then(|| compaction_report(&replica.log));
        let may_delete = is_follower && report.is_none() && fetch.fetch_offset > facts.log_start;
        if may_delete && damage(&replica.log).is_some() {
            // The log may start here only because it has lost the records that this follower has (D03).
            result.log_start_offset = facts.log_start.min(replica.state.deleted_below());
        }
        result.records = data.records;
        let parked = ParkedPartition {
            start: Some(data.start),
            max_bytes: fetch.max_bytes,
            last_fetched_epoch: fetch.last_fetched_epoch,
        };
        let watched = WatchedRead {
            partition: partition.id().clone(),
            current_leader_epoch: fetch.current_leader_epoch,
            parked,
            is_throttled,
        };
        let at_end = data.start.offset == bound.offset && {
            let status = PartitionStatus::Readable(readable_end(replica, &watched, bound));
            try_complete(1, [(parked, status)]).is_none()
        };
        let watched = Some(watched);
        Ok(PartitionRead {
            watched,
            at_end,
            end_offset,
            report,
            deferred,
            ..PartitionRead::of(result)
        })
    }

    /// Records a follower's position, which may expand the ISR and advance the high watermark. In
    /// that case the returned effects complete the acks=all requests that it has passed (H07).
    fn update_follower(
        &self,
        replica: &mut Replica,
        request: &ReadRequest<'_>,
        start: LogOffsetMetadata,
        facts: &LogFacts,
    ) -> Result<DeferredEffects, ReadError> {
        let FetchReader::Replica(id) = request.params.reader else {
            return Ok(DeferredEffects::default());
        };
        if !request.update_follower {
            return Ok(DeferredEffects::default());
        }
        let progress = FollowerFetch {
            fetch_offset: start,
            log_start_offset: request.requested.fetch.log_start_offset,
            leader_log_end: facts.log_end.offset,
            broker_epoch: request.params.replica_epoch,
            at: request.now.monotonic,
        };
        let effects =
            replica.state.on_follower_fetch(id, &progress, facts, request.metadata.as_ref())?;
        let (epochs, brokers) = (replica.log.epochs(), request.metadata.as_ref());
        let adopted = replica.state.adopt_deletion(id, epochs, facts, brokers);
        let mut deferred = replica.apply_effects(effects.then(adopted))?;
        // A delayed DeleteRecords may be waiting for this follower's log start offset.
        deferred.wake.delete_records = true;
        Ok(deferred)
    }

    /// A result with the partition's offsets and no records.
    pub(super) fn offsets_result(
        &self,
        replica: &Replica,
        request: &ReadRequest<'_>,
    ) -> FetchResult {
        let facts = replica.facts();
        FetchResult {
            high_watermark: replica.state.high_watermark().offset,
            last_stable_offset: replica.state.last_stable_offset(&facts).offset,
            log_start_offset: facts.log_start,
            error: ErrorCode::None,
            aborted_transactions: (request.params.isolation
                == FetchIsolation::TransactionCommitted)
                .then(Vec::new),
            ..error_result(request.slot, request.requested, ErrorCode::None)
        }
    }

    /// Whether a leader may redirect this reader to a preferred read replica (K01).
    pub(super) fn may_redirect(&self, params: &FetchParams) -> bool {
        self.config.rack_aware_selector
            && params.reader == FetchReader::Consumer
            && !params.client_rack.is_empty()
    }

    fn preferred_replica(
        &self,
        replica: &Replica,
        request: &ReadRequest<'_>,
        facts: &LogFacts,
    ) -> Option<NodeId> {
        let params = request.params;
        if !self.may_redirect(params) {
            return None;
        }
        let racks = |id: NodeId| {
            request.metadata.endpoint(id, &params.listener)?;
            let broker = request.metadata.alive(id)?;
            broker.rack.as_deref().map(str::to_owned)
        };
        replica.state.preferred_read_replica(
            &params.client_rack,
            request.requested.fetch.fetch_offset,
            facts,
            &racks,
            request.now.monotonic,
        )
    }
}

/// Whether a follower may have rejected the batch that it fetches, or left it for this fetch (D02). An
/// in-sync follower fetches no committed records, and rarely the same offset twice.
fn may_have_rejected_batch(replica: &Replica, request: &ReadRequest<'_>) -> bool {
    let FetchReader::Replica(id) = request.params.reader else { return false };
    let offset = request.requested.fetch.fetch_offset;
    let follower = replica.state.follower(id).filter(|_| request.update_follower);
    offset < replica.state.high_watermark().offset
        || follower.is_some_and(|follower| follower.log_end.offset == offset)
}

/// The diverging epoch for a follower that may have to copy the log, although it is not below the
/// removal offset (T13). Such a response is sent at once, with the report, and truncates nothing.
fn end_at_removal_offset(replica: &Replica, request: &ReadRequest<'_>) -> Option<EpochEndOffset> {
    let (log, fetch) = (&replica.log, &request.requested.fetch);
    let FetchReader::Replica(id) = request.params.reader else { return None };
    let removal_offset = log.removal_offset();
    if fetch.fetch_offset != removal_offset || removal_offset <= log.log_start_offset() {
        return None;
    }
    let end = log.epochs().end_offset_for(fetch.last_fetched_epoch, log.log_end_offset());
    let follower = (id, request.params.replica_epoch);
    must_report_at_removal_offset(&replica.state, follower, end, removal_offset).then_some(end)
}

fn compaction_report(log: &storage::Log) -> Box<FollowerReport> {
    let report = CompactionReport::new(log.removal_offset(), log.cleaner_offset(), log.epochs());
    Box::new(FollowerReport::Compaction(report))
}

/// The limits of `read`, given that the replica is readable up to `end`.
pub(super) fn readable_end(
    replica: &Replica,
    read: &WatchedRead,
    end: LogOffsetMetadata,
) -> ReadableEnd {
    let last_epoch = read.parked.last_fetched_epoch;
    let epoch_end = (last_epoch > LeaderEpoch::NONE).then(|| {
        let found = replica.log.epochs().end_offset_for(last_epoch, replica.log.log_end_offset());
        (found.epoch, found.end_offset)
    });
    ReadableEnd { end, epoch_end, is_throttled: read.is_throttled }
}
