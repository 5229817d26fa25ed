//! Transactional offset commits: verification (KIP-890) and transaction markers.
//!
//! Markers are written under the shard's lock, so they are totally ordered with the offsets they
//! commit or abort.

use bytes::Bytes;
use coordinator::Caller;
use protocol::messages::WriteTxnMarkersResponse;
use protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::{ErrorCode, ProducerEpoch, ProducerId, RequestBody, ResponseBody};

use super::{GroupCoordinator, GroupReply};
use crate::core::partition::{PendingVerification, TransactionEnd, VerificationRequest};

/// Proof that the transaction coordinator verified a producer's transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Verified {
    /// The producer id and epoch.
    pub producer: (ProducerId, ProducerEpoch),
    /// The guard from [`GroupCoordinator::begin_verification`], or `None` if none was needed.
    pub guard: Option<u64>,
}

/// A transaction marker for one `__consumer_offsets` partition.
pub(crate) struct GroupMarker {
    pub(crate) ending: TransactionEnd,
    pub(crate) commit: bool,
    pub(crate) batch: Bytes,
}

impl GroupCoordinator {
    /// Starts verification for a transactional offset commit; see
    /// [`crate::core::partition::Partition::begin_verification`].
    pub fn begin_verification(
        &self,
        partition: i32,
        request: &VerificationRequest,
    ) -> Option<PendingVerification> {
        self.runtime.get(partition)?.partition.begin_verification(request)
    }

    /// Records the transaction coordinator's verification result.
    pub fn complete_verification(
        &self,
        partition: i32,
        pending: &PendingVerification,
        result: ErrorCode,
    ) {
        if let Some(handle) = self.runtime.get(partition) {
            let (producer, guard) = (pending.producer.0, pending.guard);
            handle.partition.complete_verification(producer, guard, result);
        }
    }

    /// Handles TxnOffsetCommit, rejecting it if its verification is no longer valid.
    pub fn request_in_transaction(
        &self,
        partition: i32,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        verified: Option<Verified>,
        reply: GroupReply,
    ) {
        self.submit((Some(partition), self.topics()), caller, version, request, verified, reply);
    }

    /// Writes a marker and calls `reply` when it is committed or has failed.
    pub(crate) fn write_marker(
        &self,
        partition: i32,
        marker: &GroupMarker,
        reply: impl FnOnce(ErrorCode) + Send + 'static,
    ) {
        let Some(handle) = self.runtime.get(partition) else {
            return reply(ErrorCode::NotLeaderOrFollower);
        };
        let reply: GroupReply = Box::new(move |response| reply(error_in(response)));
        self.run(&handle, &self.topics(), |shard, context| shard.on_marker(marker, reply, context));
    }
}

/// Wraps a marker's result in a response, so that it can wait for the high watermark like any
/// other.
pub(super) fn marker_response(error: ErrorCode) -> ResponseBody {
    let partition = WritableTxnMarkerPartitionResult {
        error_code: error.code(),
        ..WritableTxnMarkerPartitionResult::default()
    };
    let topic = WritableTxnMarkerTopicResult {
        partitions: vec![partition],
        ..WritableTxnMarkerTopicResult::default()
    };
    let marker = WritableTxnMarkerResult { topics: vec![topic], ..Default::default() };
    WriteTxnMarkersResponse { markers: vec![marker], ..Default::default() }.into()
}

/// Extracts a marker's error. Coordinator errors become `NOT_LEADER_OR_FOLLOWER`, because the
/// sender addresses a partition leader.
fn error_in(response: ResponseBody) -> ErrorCode {
    let ResponseBody::WriteTxnMarkers(response) = response else {
        return ErrorCode::UnknownServerError;
    };
    let mut partitions = response.markers.iter().flat_map(|marker| &marker.topics);
    let found = partitions.next().and_then(|topic| topic.partitions.first());
    match found.map(|partition| ErrorCode::from_code(partition.error_code)) {
        Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => {
            ErrorCode::NotLeaderOrFollower
        }
        Some(error) => error,
        None => ErrorCode::UnknownServerError,
    }
}
