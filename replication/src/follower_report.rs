//! What a leader adds to a follower's Fetch response, in tagged fields that Kafka does not have.

use bytes::{Buf, BufMut};
use protocol::messages::fetch_response::PartitionData;
use protocol::{LeaderEpoch, Offset, UnknownTaggedField};

use crate::log_copy::CompactionReport;
use crate::removal;

const LOCAL_LOG_START_TAG: u32 = removal::TAG + 2;

/// Accompanies `OFFSET_MOVED_TO_TIERED_STORAGE` (R04). Kafka's follower requests these values with
/// ListOffsets and OffsetForLeaderEpoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalLogStart {
    /// The leader's local log start offset.
    pub offset: Offset,
    /// The epoch of the record before it, which identifies the leader's history in the tier.
    pub previous_epoch: LeaderEpoch,
}

impl LocalLogStart {
    /// The report in a partition of a Fetch response.
    pub fn read(data: &PartitionData) -> Option<Self> {
        let field = data.unknown_tagged_fields.iter().find(|it| it.tag == LOCAL_LOG_START_TAG)?;
        let mut bytes = &field.data[..];
        let offset = Offset(bytes.try_get_i64().ok().filter(|offset| *offset > 0)?);
        Some(Self { offset, previous_epoch: LeaderEpoch(bytes.try_get_i32().ok()?) })
    }
}

/// The report for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowerReport {
    /// The follower may have to copy a compacted log again (T13).
    Compaction(CompactionReport),
    /// The follower must start from the remote tier.
    LocalLogStart(LocalLogStart),
}

impl FollowerReport {
    /// Adds the report to a partition of a Fetch response.
    pub fn write(&self, data: &mut PartitionData) {
        match self {
            FollowerReport::Compaction(report) => report.write(data),
            FollowerReport::LocalLogStart(start) => {
                let mut bytes = start.offset.get().to_be_bytes().to_vec();
                bytes.put_i32(start.previous_epoch.get());
                let field = UnknownTaggedField { tag: LOCAL_LOG_START_TAG, data: bytes.into() };
                data.unknown_tagged_fields.push(field);
            }
        }
    }
}
