//! Completion rules for delayed acks=all Produce (H07) and DeleteRecords (I02) requests.
//!
//! A request completes when every partition is settled or its timeout expires. For Produce:
//!
//! | condition | result |
//! |---|---|
//! | the replica was removed or its log directory failed | the error a new request would get |
//! | this broker lost leadership after the append | `NOT_LEADER_OR_FOLLOWER` |
//! | committed, but the maximal ISR is below the minimum | `NOT_ENOUGH_REPLICAS_AFTER_APPEND` |
//! | committed | success |
//! | still pending at the deadline | `REQUEST_TIMED_OUT` |
//!
//! [`check_enough_replicas`](crate::PartitionState::check_enough_replicas) checks the role and then
//! calls [`ack_status`]. The host keeps one [`Settlement`] per partition of the request.

use protocol::{ErrorCode, Offset};

use crate::{AckStatus, PartitionError};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::delayed_produce::*;

/// The completion state of one partition of a delayed request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Settlement {
    /// The result is not known yet.
    Pending,
    /// The final error code; 0 means success.
    Settled(i16),
}

impl Settlement {
    /// Evaluates `check` if the partition is pending, and returns whether it is settled afterwards.
    ///
    /// A result is final: losing leadership later does not revoke an acknowledgement.
    pub fn advance(&mut self, check: impl FnOnce() -> Settlement) -> bool {
        if !self.is_settled() {
            *self = check();
        }
        self.is_settled()
    }

    /// Whether the result is known.
    pub fn is_settled(self) -> bool {
        self != Settlement::Pending
    }

    /// The error code for the response. A partition that is still pending has timed out.
    pub fn error(self) -> ErrorCode {
        match self {
            Settlement::Pending => ErrorCode::RequestTimedOut,
            Settlement::Settled(code) => ErrorCode::from_code(code),
        }
    }
}

impl From<AckStatus> for Settlement {
    fn from(status: AckStatus) -> Self {
        match status {
            AckStatus::Waiting => Settlement::Pending,
            AckStatus::Acknowledged => Settlement::Settled(ErrorCode::None.code()),
            AckStatus::Failed(error) => Settlement::Settled(error.code().code()),
        }
    }
}

/// The status of an acks=all write that ends at `required_offset` (exclusive), on a broker that has
/// been the leader since the append. `maximal_isr` is the size of the maximal ISR.
pub fn ack_status(
    required_offset: Offset,
    high_watermark: Offset,
    maximal_isr: usize,
    effective_min_isr: usize,
) -> AckStatus {
    if high_watermark < required_offset {
        AckStatus::Waiting
    } else if maximal_isr < effective_min_isr {
        AckStatus::Failed(PartitionError::NotEnoughReplicasAfterAppend {
            in_sync: maximal_isr,
            min: effective_min_isr,
        })
    } else {
        AckStatus::Acknowledged
    }
}

/// Settles one partition of a DeleteRecords request once the low watermark, the lowest log start
/// offset of the live replicas, reaches `required_offset`.
pub fn settle_delete_records(
    required_offset: Offset,
    low_watermark: Result<Offset, i16>,
) -> Settlement {
    match low_watermark {
        Err(error_code) => Settlement::Settled(error_code),
        Ok(low) if low >= required_offset => Settlement::Settled(ErrorCode::None.code()),
        Ok(_) => Settlement::Pending,
    }
}
