//! The parameters and results of a fetch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, Records};
use replication::EpochEndOffset;
use replication::fetch_session::{
    FetchContext, PartitionKey, PartitionResult, PartitionSlot, ResultFacts, SessionPartition,
};
use replication::internal::FollowerReport;
use replication::partition::{FetchIsolation, FetchReader};
use storage::AbortedTransaction;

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
    pub(super) fn reader_id(&self) -> NodeId {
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

/// What a follower must learn about the logs that it cannot simply continue (T13, R04).
pub(crate) type FollowerReports = BTreeMap<PartitionSlot, FollowerReport>;

/// A [`FetchReply`] that also receives the reports for a follower.
pub(crate) type OnFetched =
    Box<dyn FnOnce(FetchContext, Vec<FetchResult>, FollowerReports, &dyn Fn()) + Send>;

/// An error result: all offsets are -1, and records are empty, not null (F06).
pub(crate) fn error_result(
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

/// The high watermarks and last stable offsets from before a fetch advanced them. A fetch that has
/// records on arrival reports these, as in Kafka (H01), even if batching reads it again.
#[derive(Default)]
pub(super) struct InitialOffsets(Vec<(PartitionSlot, Offset, Offset)>);

impl InitialOffsets {
    pub(super) fn of(results: &[FetchResult]) -> Self {
        Self(results.iter().map(|it| (it.slot, it.high_watermark, it.last_stable_offset)).collect())
    }

    pub(super) fn restore(self, results: &mut [FetchResult]) {
        for (slot, high_watermark, last_stable_offset) in self.0 {
            let is_same = |it: &&mut FetchResult| it.slot == slot && it.error == ErrorCode::None;
            if let Some(result) = results.iter_mut().find(is_same) {
                result.high_watermark = high_watermark;
                result.last_stable_offset = last_stable_offset;
            }
        }
    }
}
