//! The fetch path for consumers and followers.
//!
//! A read pass yields a position and a file slice for each partition, without copying records. If
//! there is too little data, the request waits in the purgatory. Completion reads again from
//! scratch, but does not update follower state a second time.
//!
//! A fetch completes immediately (F02) if its maximum wait is zero, it names no known partition, it
//! has enough bytes, a partition has an error, the reader's log diverges, or there is a preferred
//! read replica.
//!
//! Partitions missing from the metadata come last in the response. As in Kafka, they do not end a
//! consumer's wait for its other partitions, which would cause a busy loop. They do end a
//! follower's, because the leader's metadata will catch up soon. A partition deleted during the
//! wait keeps its position in the response.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use protocol::{
    BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, Records, TopicPartition, Uuid,
};
use replication::delayed_fetch::ParkedPartition;
use replication::fetch_session::{
    FetchContext, PartitionKey, PartitionResult, PartitionSlot, ResultFacts, SessionPartition,
    TopicKey,
};
use replication::partition::{FetchIsolation, FetchReader};
use replication::purgatory::Watch;
use replication::time::{Instant, Now};
use replication::trace::{Event, Why};
use replication::{EpochEndOffset, FollowerFetch, LogOffsetMetadata, PartitionError};
use storage::{AbortedTransaction, LogError};

use super::append::log_error_code;
use super::delayed::{DelayedFetch, DelayedFetchPartition, DelayedRequest};
use super::read_pass::ReadPass;
use super::{LookupError, ReplicaManager};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{DeferredEffects, Partition, Replica};

/// The request-level parameters of a fetch.
#[derive(Clone, Debug)]
pub struct FetchParams {
    /// The request's version.
    pub version: i16,
    /// The consumer or follower that is fetching.
    pub reader: FetchReader,
    /// The follower's broker epoch; [`BrokerEpoch::NONE`] from consumers and old versions.
    pub replica_epoch: BrokerEpoch,
    /// The upper bound on visible offsets.
    pub isolation: FetchIsolation,
    /// The maximum time to wait for `min_bytes`.
    pub max_wait: Duration,
    /// The amount of data that completes the fetch early.
    pub min_bytes: i32,
    /// The response size limit, which only the first batch may exceed.
    pub max_bytes: i32,
    /// The consumer's rack; empty for none.
    pub client_rack: String,
    /// The request's listener. A preferred read replica must be reachable on it.
    pub listener: Arc<str>,
}

impl FetchParams {
    fn reader_id(&self) -> NodeId {
        match self.reader {
            FetchReader::Replica(id) => id,
            FetchReader::Consumer | FetchReader::OldConsumer => NodeId::NONE,
        }
    }
}

/// The result for one partition.
#[derive(Clone, Debug)]
pub struct FetchResult {
    /// The partition's slot in the fetch session.
    pub slot: PartitionSlot,
    /// The partition as the request names it.
    pub key: PartitionKey,
    /// The topic's name, where it is known.
    pub topic: Option<Arc<str>>,
    /// The error code; `NONE` on success.
    pub error: ErrorCode,
    /// -1 on error.
    pub high_watermark: Offset,
    /// -1 on error.
    pub last_stable_offset: Offset,
    /// -1 on error.
    pub log_start_offset: Offset,
    /// The point where the reader's log diverges from this one.
    pub diverging_epoch: Option<EpochEndOffset>,
    /// Aborted transactions in the fetched range, for `read_committed`. `None` is null on the wire.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// The replica to read from instead.
    pub preferred_read_replica: Option<NodeId>,
    /// The batches.
    pub records: Records,
    /// Current leader and epoch. Set only with `NOT_LEADER_OR_FOLLOWER` or `FENCED_LEADER_EPOCH`
    /// (KIP-951).
    pub current_leader: Option<(NodeId, LeaderEpoch)>,
}

impl PartitionResult for FetchResult {
    fn slot(&self) -> PartitionSlot {
        self.slot
    }

    fn facts(&self) -> ResultFacts {
        ResultFacts {
            records_bytes: self.records.len(),
            high_watermark: self.high_watermark,
            log_start_offset: self.log_start_offset,
            error_code: self.error.code(),
            has_preferred_read_replica: self.preferred_read_replica.is_some(),
            has_diverging_epoch: self.diverging_epoch.is_some(),
        }
    }
}

/// Receives the session context, the results in read order, and a callback that counts the records
/// as sent. Call that before responding, and only if the response includes the records.
pub type FetchReply = Box<dyn FnOnce(FetchContext, Vec<FetchResult>, &dyn Fn()) + Send>;

/// The outcome of reading one partition.
struct PartitionRead {
    result: FetchResult,
    start: Option<LogOffsetMetadata>,
    /// Whether the fetch offset is at the end of the readable range.
    at_end: bool,
    /// Whether the replication throttle withheld the records (KIP-73).
    is_throttled: bool,
    /// The partition's change counter at the time of the read.
    changes: u64,
    deferred: DeferredEffects,
    failure: Option<LogError>,
}

impl PartitionRead {
    fn of(result: FetchResult) -> Self {
        Self {
            result,
            start: None,
            at_end: false,
            is_throttled: false,
            changes: 0,
            deferred: DeferredEffects::default(),
            failure: None,
        }
    }
}

impl ReplicaManager {
    /// Reads the partitions and calls `reply`, immediately or later. If the fetch is delayed,
    /// returns a handle for cancelling the wait.
    pub fn fetch(
        self: &Arc<Self>,
        mut params: FetchParams,
        context: FetchContext,
        reply: FetchReply,
    ) -> Option<DelayedRequest> {
        params.max_bytes = params.max_bytes.min(self.config.fetch_max_bytes);
        params.min_bytes = params.min_bytes.min(params.max_bytes);
        let now = self.now();
        let (mut context, reply) = match self.try_idle_fetch(&params, context, reply, now) {
            Ok(parked) => return parked,
            Err(back) => back,
        };
        let mut pass = self.read_all(&params, &mut context, None, now);
        let enough = pass.bytes >= u64::try_from(params.min_bytes).unwrap_or(0);
        let no_known_partitions = pass.results.is_empty();
        let (results, parked, respond_now) = (pass.results(), pass.parked, pass.respond_now);
        self.apply_pass_effects(pass.deferred, pass.failures);
        if params.max_wait.is_zero() || no_known_partitions || enough || respond_now {
            reply(context, results, &|| self.count_bytes_out(&params, &parked));
            return None;
        }
        let deadline = now.monotonic + params.max_wait;
        let is_idle =
            pass.is_idle && self.may_be_idle(&params, &context) && !context.includes_any(&results);
        let fetch = DelayedFetch { params, partitions: Arc::new(parked), is_idle, context, reply };
        let keys = fetch.keys();
        let watched = if is_idle {
            self.fetches.watch_standing(fetch, &keys, deadline)
        } else {
            self.fetches.watch_checked(fetch, &keys, deadline)
        };
        self.park_fetch(watched, deadline)
    }

    /// Completes a fetch that the purgatory found satisfied, or returns its cancellation handle.
    pub(super) fn park_fetch(
        self: &Arc<Self>,
        watched: Watch<DelayedFetch>,
        deadline: Instant,
    ) -> Option<DelayedRequest> {
        match self.parked(watched, deadline) {
            Ok(handle) => {
                let manager = Arc::downgrade(self);
                Some(DelayedRequest::new(move || {
                    let Some(manager) = manager.upgrade() else { return };
                    if let Some(fetch) = manager.fetches.cancel(&handle) {
                        manager.complete_fetch(fetch);
                    }
                }))
            }
            Err(fetch) => {
                self.complete_fetch(fetch);
                None
            }
        }
    }

    /// Completes a delayed fetch by reading its partitions again.
    pub(super) fn complete_fetch(&self, fetch: DelayedFetch) {
        let DelayedFetch { params, partitions, mut context, reply, .. } = fetch;
        let mut pass = self.read_all(&params, &mut context, Some(&partitions), self.now());
        let results = pass.results();
        self.apply_pass_effects(pass.deferred, pass.failures);
        reply(context, results, &|| self.count_bytes_out(&params, &pass.parked));
    }

    /// Records a response's bytes in the metrics and the replication throttle.
    fn count_bytes_out(&self, params: &FetchParams, read: &[DelayedFetchPartition]) {
        let is_follower = matches!(params.reader, FetchReader::Replica(_));
        for read in read.iter().filter(|read| read.bytes > 0) {
            if is_follower {
                self.counts.replication_bytes_out.add(read.bytes as u64);
                self.record_sent_to_follower(&read.partition, read.bytes);
            } else {
                read.partition.counts().bytes_out.add(read.bytes as u64);
            }
        }
    }

    fn apply_pass_effects(
        &self,
        deferred: Vec<(Arc<Partition>, DeferredEffects)>,
        failures: Vec<(Arc<Partition>, LogError)>,
    ) {
        for (partition, deferred) in deferred {
            self.apply_deferred(&partition, deferred);
        }
        for (partition, error) in failures {
            self.on_storage_failure(&partition, &error);
        }
    }

    /// Reads the partitions in session order. The first with data returns at least one batch, and
    /// later ones share the remaining bytes (F01).
    ///
    /// `waited` is `None` on the first pass, the only one that updates request metrics and follower
    /// state. On later passes it lists the partitions that the fetch waited on.
    pub(super) fn read_all(
        &self,
        params: &FetchParams,
        context: &mut FetchContext,
        waited: Option<&[DelayedFetchPartition]>,
        now: Now,
    ) -> ReadPass {
        let is_first = waited.is_none();
        let slots = || waited.into_iter().flatten().map(|parked| parked.slot).collect();
        let waited_slots: LazyCell<BTreeSet<PartitionSlot>, _> = LazyCell::new(slots);
        let mut pass = ReadPass::with_capacity(context.len());
        let metadata = self.metadata();
        let mut left = usize::try_from(params.max_bytes).unwrap_or(0);
        let mut min_one_batch = true;
        let names = |id: Uuid| metadata.image.topic_name(id).cloned();
        context.for_each(&names, |slot, requested| {
            let found = self.find(requested);
            let partition = match found {
                Ok(partition) => partition,
                Err(missing) => {
                    if is_first {
                        self.counts.unattributed().on_fetched(missing.code());
                    }
                    if !is_first && missing.is_unknown() && waited_slots.contains(&slot) {
                        // Deleted during the wait. This error applies even if the request uses
                        // topic ids.
                        let gone = ErrorCode::UnknownTopicOrPartition;
                        let result = self.with_hint(error_result(slot, requested, gone), requested);
                        return pass.results.push(result);
                    }
                    let result = self.missing_result(params, slot, requested, missing);
                    return pass.add_missing(result, missing, params.reader);
                }
            };
            let limit = left.min(usize::try_from(requested.fetch.max_bytes).unwrap_or(0));
            let request = ReadRequest {
                params,
                metadata: &metadata,
                slot,
                requested,
                limit,
                min_one_batch,
                update_follower: is_first,
                now,
            };
            let read = self.read_one(&partition, &request);
            let bytes = read.result.records.len();
            if is_first {
                partition.counts().on_fetched(read.result.error);
            }
            if bytes > 0 {
                min_one_batch = false;
            }
            left = left.saturating_sub(bytes);
            pass.bytes += bytes as u64;
            pass.respond_now |= read.result.error != ErrorCode::None
                || read.result.diverging_epoch.is_some()
                || read.result.preferred_read_replica.is_some();
            pass.is_idle &= read.at_end && read.result.error == ErrorCode::None;
            pass.parked.push(DelayedFetchPartition {
                slot,
                partition: partition.clone(),
                current_leader_epoch: requested.fetch.current_leader_epoch,
                parked: ParkedPartition {
                    start: read.start,
                    max_bytes: requested.fetch.max_bytes,
                    last_fetched_epoch: requested.fetch.last_fetched_epoch,
                },
                is_throttled: read.is_throttled,
                bytes,
                changes: read.changes,
            });
            pass.results.push(read.result);
            if let Some(error) = read.failure {
                pass.failures.push((partition.clone(), error));
            }
            if !read.deferred.is_empty() {
                pass.deferred.push((partition, read.deferred));
            }
        });
        pass
    }

    fn find(&self, requested: &SessionPartition) -> Result<Arc<Partition>, LookupError> {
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

    fn missing_result(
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

    fn read_one(&self, partition: &Partition, request: &ReadRequest<'_>) -> PartitionRead {
        let refused = |error: ErrorCode| {
            let result = error_result(request.slot, request.requested, error);
            PartitionRead::of(self.with_hint(result, request.requested))
        };
        let mut replica = partition.lock();
        match self.read_locked(replica.untracked(), partition, request) {
            Ok(read) => {
                // Follower progress affects other fetches only if it advances the high watermark.
                if read.deferred.wake.fetch || read.deferred.wake.produce {
                    replica.note_change();
                }
                PartitionRead { changes: replica.changes(), ..read }
            }
            Err(ReadError::Refused(error)) => refused(error.code()),
            Err(ReadError::Failed(error)) => refused(error),
            Err(ReadError::Log(error)) => {
                let read = refused(log_error_code(&error));
                PartitionRead { failure: error.is_file_error().then_some(error), ..read }
            }
        }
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
        let last_epoch = Some(fetch.last_fetched_epoch);
        let diverging = replica.state.check_fetch_offset(
            replica.log.epochs(),
            &facts,
            last_epoch,
            fetch.fetch_offset,
        )?;
        if let Some(end) = diverging {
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
            let deferred = DeferredEffects { events: vec![event], ..DeferredEffects::default() };
            return Ok(PartitionRead { deferred, ..PartitionRead::of(result) });
        }
        let bound = replica.readable_end(params.isolation)?;
        let mut data =
            replica.log.read(fetch.fetch_offset, request.limit, bound, request.min_one_batch)?;
        let is_readable = fetch.fetch_offset < bound.offset;
        if fetch.max_bytes < 0 && is_readable {
            // Matches Kafka, whose segment read rejects a negative size.
            return Err(ReadError::Failed(ErrorCode::UnknownServerError));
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
        // The response has the high watermark from before this fetch advances it (H01).
        let mut result = self.offsets_result(replica, request);
        let deferred = self.update_follower(replica, request, data.start, &facts)?;
        if params.isolation == FetchIsolation::TransactionCommitted && is_readable {
            let upper = data.upper_bound_offset;
            let aborted = replica.log.aborted_transactions(fetch.fetch_offset, upper)?;
            result.aborted_transactions = Some(aborted);
        }
        result.records = data.records;
        let at_end = data.start.offset == bound.offset;
        let start = Some(data.start);
        Ok(PartitionRead { start, at_end, is_throttled, deferred, ..PartitionRead::of(result) })
    }

    /// Records a follower's position, which may expand the ISR and advance the high watermark.
    fn update_follower(
        &self,
        replica: &mut Replica,
        request: &ReadRequest<'_>,
        start: LogOffsetMetadata,
        facts: &replication::partition::LogFacts,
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
        let mut deferred = replica.apply_effects(effects)?;
        // A delayed DeleteRecords may be waiting for this follower's log start offset.
        deferred.wake.delete_records = true;
        Ok(deferred)
    }

    /// A result with the partition's offsets and no records.
    fn offsets_result(&self, replica: &Replica, request: &ReadRequest<'_>) -> FetchResult {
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

    fn preferred_replica(
        &self,
        replica: &Replica,
        request: &ReadRequest<'_>,
        facts: &replication::partition::LogFacts,
    ) -> Option<NodeId> {
        let params = request.params;
        if !self.config.rack_aware_selector
            || params.reader != FetchReader::Consumer
            || params.client_rack.is_empty()
        {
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

/// The inputs for reading one partition.
struct ReadRequest<'a> {
    params: &'a FetchParams,
    metadata: &'a Arc<MetadataCache>,
    slot: PartitionSlot,
    requested: &'a SessionPartition,
    limit: usize,
    min_one_batch: bool,
    update_follower: bool,
    now: Now,
}

enum ReadError {
    Refused(PartitionError),
    Failed(ErrorCode),
    Log(LogError),
}

impl From<PartitionError> for ReadError {
    fn from(error: PartitionError) -> Self {
        ReadError::Refused(error)
    }
}

impl From<LogError> for ReadError {
    fn from(error: LogError) -> Self {
        ReadError::Log(error)
    }
}

/// An error result: all offsets are -1, and records are empty, not null (F06).
fn error_result(
    slot: PartitionSlot,
    requested: &SessionPartition,
    error: ErrorCode,
) -> FetchResult {
    FetchResult {
        slot,
        key: requested.key.clone(),
        topic: requested.topic.clone(),
        error,
        high_watermark: Offset::NONE,
        last_stable_offset: Offset::NONE,
        log_start_offset: Offset::NONE,
        diverging_epoch: None,
        aborted_transactions: None,
        preferred_read_replica: None,
        records: Records::empty(),
        current_leader: None,
    }
}
