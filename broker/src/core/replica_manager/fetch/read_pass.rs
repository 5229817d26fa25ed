//! One pass over a fetch's partitions, in session order. The first with data returns at least one
//! batch, and later ones share the remaining bytes (F01).

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::{ErrorCode, Offset, Uuid};
use replication::fetch_session::{
    FetchContext, PartitionSlot, ReadView, SessionPartition, SessionWait, Subscriber, WatchedRead,
};
use replication::partition::FetchReader;
use replication::time::Now;
use security::acl::{Access, Operation, ResourceType};
use storage::LogError;

use super::partition_read::ReadRequest;
use super::types::{FetchParams, FetchResult, FollowerReports, error_result};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{DeferredEffects, Partition};
use crate::core::replica_manager::remote::ReadKey;
use crate::core::replica_manager::{LookupError, ReplicaManager};

/// With more partitions, a second pass costs more than the round trip that it may save.
const MAX_REREAD: usize = 32;

/// The partitions that returned records, with their sizes.
pub(super) type BytesRead = Vec<(Arc<Partition>, usize)>;

/// One partition of a fetch that has no subscriptions.
pub(super) struct WatchedPartition {
    pub(super) slot: PartitionSlot,
    pub(super) partition: Arc<Partition>,
    pub(super) read: WatchedRead,
}

/// What a fetch waits for.
pub(super) enum FetchWait {
    Partitions(Vec<WatchedPartition>),
    Session(SessionWait),
}

/// The offsets that one partition's read returned.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServedRange {
    /// Index into the pass's results.
    pub(super) at: usize,
    pub(super) fetch_offset: Offset,
    pub(super) end_offset: Offset,
}

/// Why a partition is being read.
enum Visit<'a> {
    /// The request has arrived. Only this read updates request metrics and follower state.
    First(Option<Subscriber<'a>>),
    /// A delayed fetch is completing. The function returns whether it waited for the partition.
    Again(&'a dyn Fn() -> bool),
}

pub(super) struct ReadPass<'a> {
    manager: &'a ReplicaManager,
    params: &'a FetchParams,
    access: Option<&'a Access>,
    metadata: Arc<MetadataCache>,
    now: Now,
    results: Vec<FetchResult>,
    /// Results for denied partitions and those absent from the metadata. They come last.
    unknown: Vec<FetchResult>,
    watched: Vec<WatchedPartition>,
    bytes_read: BytesRead,
    /// See [`FollowerReports`].
    pub(super) follower_reports: FollowerReports,
    /// The remote reads that the fetch has started.
    pub(super) awaited: Vec<ReadKey>,
    /// One entry for each of `results`, if the request is traced.
    served: Option<Vec<ServedRange>>,
    total_bytes: usize,
    respond_now: bool,
    deferred: Vec<(Arc<Partition>, DeferredEffects)>,
    failures: Vec<(Arc<Partition>, LogError)>,
}

impl<'a> ReadPass<'a> {
    pub(super) fn new(
        manager: &'a ReplicaManager,
        params: &'a FetchParams,
        access: Option<&'a Access>,
        now: Now,
        is_traced: bool,
    ) -> Self {
        Self {
            manager,
            params,
            access,
            metadata: manager.metadata(),
            now,
            results: Vec::new(),
            unknown: Vec::new(),
            watched: Vec::new(),
            bytes_read: Vec::new(),
            follower_reports: FollowerReports::new(),
            awaited: Vec::new(),
            served: is_traced.then(Vec::new),
            total_bytes: 0,
            respond_now: false,
            deferred: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// Reads for a request that has just arrived, and returns what it would wait for.
    pub(super) fn read(&mut self, context: &mut FetchContext) -> FetchWait {
        let metadata = self.metadata.clone();
        let names = |id: Uuid| metadata.image.topic_name(id).cloned();
        let now = self.now.monotonic;
        let wait = self.view().and_then(|view| {
            context.read_active(view, now, &names, &mut |slot, requested, subscriber| {
                self.visit(slot, requested, Visit::First(Some(subscriber)));
            })
        });
        if let Some(wait) = wait {
            return FetchWait::Session(wait);
        }
        context.for_each(&names, |slot, requested| self.visit(slot, requested, Visit::First(None)));
        FetchWait::Partitions(std::mem::take(&mut self.watched))
    }

    /// Reads for a delayed fetch that is completing.
    pub(super) fn read_again(&mut self, context: &mut FetchContext, wait: &FetchWait) {
        let metadata = self.metadata.clone();
        let names = |id: Uuid| metadata.image.topic_name(id).cloned();
        let FetchWait::Partitions(watched) = wait else {
            return context.read_active_again(&names, &mut |slot, requested, has_waited| {
                self.visit(slot, requested, Visit::Again(&|| has_waited));
            });
        };
        let slots: LazyCell<BTreeSet<PartitionSlot>, _> =
            LazyCell::new(|| watched.iter().map(|watched| watched.slot).collect());
        context.for_each(&names, |slot, requested| {
            self.visit(slot, requested, Visit::Again(&|| slots.contains(&slot)));
        });
    }

    /// The view under which a session may skip idle partitions.
    fn view(&self) -> Option<ReadView> {
        #[cfg(test)]
        if self.manager.reads_all_partitions.load(std::sync::atomic::Ordering::Relaxed) {
            return None;
        }
        let FetchParams { reader, replica_epoch, isolation, .. } = *self.params;
        let may_redirect = self.manager.may_redirect(self.params);
        Some(ReadView { reader, replica_epoch, isolation, may_redirect })
    }

    /// Whether the fetch responds without waiting (F02).
    pub(super) fn is_complete(&self, wait: &FetchWait) -> bool {
        let (has_skipped, has_postponed) = match wait {
            FetchWait::Session(wait) => (wait.skipped() > 0, wait.has_postponed()),
            FetchWait::Partitions(_) => (false, false),
        };
        if !self.awaited.is_empty() && self.total_bytes == 0 {
            // As in Kafka, even a fetch with a maximum wait of zero waits for the tier.
            return self.respond_now;
        }
        self.respond_now
            || has_postponed
            || self.params.max_wait.is_zero()
            || (self.results.is_empty() && !has_skipped)
            || self.total_bytes >= usize::try_from(self.params.min_bytes).unwrap_or(0)
    }

    /// Whether the fetch has advanced a high watermark, has only records to report, and is cheap to
    /// read again.
    pub(super) fn commits_and_returns_records(&self) -> bool {
        let commits = self.deferred.iter().any(|(_, deferred)| deferred.wake.produce);
        commits && self.total_bytes > 0 && !self.respond_now && self.results.len() <= MAX_REREAD
    }

    /// Applies the effects of the reads, and returns the results in response order. As in Kafka,
    /// unknown topic ids precede unknown partitions.
    ///
    /// No session or partition is locked any more, so this is where a follower's fetch completes
    /// the delayed produce requests that its offset has committed.
    pub(super) fn finish(mut self) -> (Vec<FetchResult>, BytesRead, Vec<ServedRange>) {
        for (partition, deferred) in self.deferred {
            self.manager.apply_deferred(&partition, deferred);
        }
        for (partition, error) in self.failures {
            self.manager.on_storage_failure(&partition, &error);
        }
        self.unknown.sort_by_key(|result| result.error != ErrorCode::UnknownTopicId);
        self.results.append(&mut self.unknown);
        (self.results, self.bytes_read, self.served.unwrap_or_default())
    }

    fn push(&mut self, result: FetchResult, requested: &SessionPartition, end: Option<Offset>) {
        if let Some(served) = &mut self.served {
            let (at, fetch_offset) = (self.results.len(), requested.fetch.fetch_offset);
            served.push(ServedRange { at, fetch_offset, end_offset: end.unwrap_or(fetch_offset) });
        }
        self.results.push(result);
    }

    /// A follower needs ClusterAction, and a consumer Read. An unknown topic id is reported as such.
    fn is_denied(&self, requested: &SessionPartition) -> bool {
        self.access.is_some_and(|access| match (self.params.reader, &requested.topic) {
            (FetchReader::Replica(_), _) => !access.authorize_cluster(Operation::ClusterAction),
            (_, Some(topic)) => !access.authorize(Operation::Read, ResourceType::Topic, topic),
            (_, None) => false,
        })
    }

    fn visit(&mut self, slot: PartitionSlot, requested: &SessionPartition, visit: Visit<'_>) {
        if self.is_denied(requested) {
            // Without a subscription the partition stays active, so every fetch checks it again.
            let mut result = error_result(slot, requested, ErrorCode::TopicAuthorizationFailed);
            result.aborted_transactions = Some(Vec::new());
            return self.unknown.push(result);
        }
        let partition = match self.manager.find(requested) {
            Ok(partition) => partition,
            Err(missing) => return self.add_missing(slot, requested, missing, &visit),
        };
        let (is_first, subscriber) = match visit {
            Visit::First(subscriber) => (true, subscriber),
            Visit::Again(_) => (false, None),
        };
        let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let left = size(self.params.max_bytes).saturating_sub(self.total_bytes);
        let request = ReadRequest {
            params: self.params,
            metadata: &self.metadata,
            slot,
            requested,
            limit: left.min(size(requested.fetch.max_bytes)),
            min_one_batch: self.total_bytes == 0,
            update_follower: is_first,
            now: self.now,
        };
        let read = self.manager.read_one(&partition, &request, subscriber);
        let result = read.result;
        if is_first {
            partition.counts().on_fetched(result.error);
        }
        if !result.records.is_empty() {
            self.total_bytes += result.records.len();
            self.bytes_read.push((partition.clone(), result.records.len()));
        }
        self.respond_now |= result.error != ErrorCode::None
            || result.diverging_epoch.is_some()
            || result.preferred_read_replica.is_some()
            || read.is_remote_result;
        self.awaited.extend(read.awaited.map(|key| *key));
        self.push(result, requested, read.end_offset);
        self.follower_reports.extend(read.report.map(|report| (slot, *report)));
        if let Some(read) = read.watched.filter(|_| is_first) {
            self.watched.push(WatchedPartition { slot, partition: partition.clone(), read });
        }
        if let Some(error) = read.failure {
            self.failures.push((partition.clone(), error));
        }
        if !read.deferred.is_empty() {
            self.deferred.push((partition, read.deferred));
        }
    }

    fn add_missing(
        &mut self,
        slot: PartitionSlot,
        requested: &SessionPartition,
        missing: LookupError,
        visit: &Visit<'_>,
    ) {
        match visit {
            Visit::First(_) => self.manager.counts.unattributed().on_fetched(missing.code()),
            Visit::Again(has_waited) if missing.is_unknown() && has_waited() => {
                // Deleted during the wait. This error applies even if the request uses topic ids.
                let gone = ErrorCode::UnknownTopicOrPartition;
                return self.push(error_result(slot, requested, gone), requested, None);
            }
            Visit::Again(_) => {}
        }
        let result = self.manager.missing_result(self.params, slot, requested, missing);
        if missing.is_unknown() {
            self.respond_now |= matches!(self.params.reader, FetchReader::Replica(_));
            self.unknown.push(result);
        } else {
            self.respond_now = true;
            self.push(result, requested, None);
        }
    }
}
