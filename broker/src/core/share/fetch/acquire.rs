//! One pass over a share fetch's partitions, in session order. Each is read and then acquired from,
//! with what the earlier ones have left of the response's bytes and records. The first with records
//! returns at least one batch (F01).
//!
//! No lock spans the read and the acquisition. If another member takes the records in between, or if
//! they are all aborted, the fetch offset has moved and the partition is read again.

use std::sync::Arc;
use std::time::Duration;

use protocol::Records;
use replication::fetch_session::SharePartitionId;
use replication::partition::FetchIsolation;
use replication::share_partition::{AcquireMode, AcquireRequest, AcquiredRange, ShareError};

use crate::core::partition::Partition;
use crate::core::replica_manager::{ReplicaManager, SharePosition, ShareReadLimits};
use crate::core::share::{NextFetch, ShareManager, SharePartitionHandle};

/// The most reads of one partition in a pass. A fetch that still has nothing responds empty, and
/// the next one continues.
const MAX_READS: usize = 16;

/// The request-level parameters of a share fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareFetchParams {
    /// The maximum time to wait for `min_bytes`.
    pub(crate) max_wait: Duration,
    /// The amount of data that completes the fetch early.
    pub(crate) min_bytes: u64,
    /// The response size limit, which only the first batch may exceed.
    pub(crate) max_bytes: usize,
    /// The limit on acquired records. `mode` decides whether a batch may exceed it.
    pub(crate) max_records: i32,
    /// The preferred number of records in an acquired range.
    pub(crate) batch_size: i32,
    pub(crate) mode: AcquireMode,
    /// The group's `share.isolation.level`.
    pub(crate) isolation: FetchIsolation,
    /// The group's `share.partition.max.record.locks`.
    pub(crate) max_record_locks: usize,
}

impl ShareFetchParams {
    /// The parameters of a fetch that only waits.
    pub(super) fn idle(max_wait: Duration) -> Self {
        Self {
            max_wait,
            min_bytes: 0,
            max_bytes: 0,
            max_records: 0,
            batch_size: 0,
            mode: AcquireMode::BatchOptimized,
            isolation: FetchIsolation::HighWatermark,
            max_record_locks: 0,
        }
    }
}

/// The result for one partition.
#[derive(Debug)]
pub(crate) struct ShareFetchResult {
    pub(crate) id: SharePartitionId,
    pub(crate) error: Option<ShareError>,
    /// The batches that hold the acquired records, and any between them.
    pub(crate) records: Records,
    pub(crate) acquired: Vec<AcquiredRange>,
}

impl ShareFetchResult {
    fn empty(id: SharePartitionId) -> Self {
        Self { id, error: None, records: Records::empty(), acquired: Vec::new() }
    }

    pub(crate) fn failed(id: SharePartitionId, error: ShareError) -> Self {
        Self { error: Some(error), ..Self::empty(id) }
    }

    /// Whether the result is worth a response before the maximum wait has elapsed.
    pub(super) fn has_news(&self) -> bool {
        self.error.is_some() || !self.acquired.is_empty()
    }
}

/// A share partition and its log.
pub(crate) struct Target {
    pub(super) share: Arc<SharePartitionHandle>,
    pub(super) log: Arc<Partition>,
}

impl Target {
    pub(super) fn id(&self) -> SharePartitionId {
        (self.share.key().topic_id, self.share.key().partition)
    }

    /// Where `member` would read. `None` while the share partition is loading or has no lock to spare.
    pub(super) fn position(
        &self,
        member: &str,
        isolation: FetchIsolation,
    ) -> Result<Option<SharePosition>, ShareError> {
        match self.share.next_fetch(member) {
            NextFetch::Ready { fetch_offset, in_flight_end } => {
                let leader_epoch = self.share.leader_epoch();
                Ok(Some(SharePosition { leader_epoch, isolation, fetch_offset, in_flight_end }))
            }
            NextFetch::Waiting => Ok(None),
            NextFetch::Failed(error) => Err(error),
        }
    }
}

pub(super) struct AcquirePass<'a> {
    replicas: &'a ReplicaManager,
    shares: &'a Arc<ShareManager>,
    params: &'a ShareFetchParams,
    /// Its `max_records` is what is left of the request's.
    request: AcquireRequest,
    total_bytes: usize,
}

impl<'a> AcquirePass<'a> {
    pub(super) fn new(
        replicas: &'a ReplicaManager,
        shares: &'a Arc<ShareManager>,
        params: &'a ShareFetchParams,
        member: Arc<str>,
    ) -> Self {
        let ShareFetchParams { mode, max_records, batch_size, .. } = *params;
        let request = AcquireRequest { member, mode, max_records, batch_size };
        Self { replicas, shares, params, request, total_bytes: 0 }
    }

    /// As in Kafka, a share partition that cannot be acquired from yet has no result.
    pub(super) fn run(mut self, targets: &[Target]) -> Vec<ShareFetchResult> {
        let results = targets.iter().filter_map(|target| {
            let failed = |error| Some(ShareFetchResult::failed(target.id(), error));
            self.visit(target).unwrap_or_else(failed)
        });
        results.collect()
    }

    fn visit(&mut self, target: &Target) -> Result<Option<ShareFetchResult>, ShareError> {
        let mut result = ShareFetchResult::empty(target.id());
        let mut previous = None;
        for _ in 0..MAX_READS {
            let Some(position) = target.position(&self.request.member, self.params.isolation)?
            else {
                self.replicas.check_share_log(&target.log)?;
                return Ok(previous.map(|_| result));
            };
            if self.request.max_records <= 0
                || previous.replace(position.fetch_offset) == Some(position.fetch_offset)
            {
                break;
            }
            let limits = ShareReadLimits {
                max_bytes: self.params.max_bytes.saturating_sub(self.total_bytes),
                min_one_batch: self.total_bytes == 0,
                max_records: i64::from(self.request.max_records)
                    .min(self.params.max_record_locks as i64),
            };
            let Some(read) = self.replicas.read_for_share(&target.log, &position, &limits)? else {
                break;
            };
            let offsets = read.offsets();
            if offsets.fetch_offset >= offsets.readable_end {
                break;
            }
            result.acquired = self.shares.acquire(&target.share, &self.request, &offsets);
            if !result.acquired.is_empty() {
                result.records = read.records(&result.acquired);
                self.count(target, &result);
                break;
            }
        }
        Ok(Some(result))
    }

    fn count(&mut self, target: &Target, result: &ShareFetchResult) {
        let sizes =
            result.acquired.iter().map(|it| it.last_offset.get() - it.first_offset.get() + 1);
        let records = i32::try_from(sizes.sum::<i64>()).unwrap_or(i32::MAX);
        self.request.max_records = self.request.max_records.saturating_sub(records);
        self.total_bytes += result.records.len();
        target.log.counts().bytes_out.add(result.records.len() as u64);
    }
}
