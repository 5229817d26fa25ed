//! Modifies a batch in place. The CRC does not cover the base offset or partition leader epoch;
//! changing timestamps recomputes it.
//!
//! Every function expects a slice that starts with a parsed batch, and panics if it is shorter than
//! a header.

use super::error::BatchError;
use super::header::{Attributes, TimestampType, at};
use super::view::BatchView;

/// Sets the base offset; the CRC does not cover it.
pub fn set_base_offset(batch: &mut [u8], base_offset: crate::Offset) {
    put(batch, at::BASE_OFFSET, &base_offset.0.to_be_bytes());
}

/// Sets the partition leader epoch; the CRC does not cover it.
pub fn set_partition_leader_epoch(batch: &mut [u8], epoch: crate::LeaderEpoch) {
    put(batch, at::LEADER_EPOCH, &epoch.0.to_be_bytes());
}

/// Sets the max timestamp and timestamp type of the first batch in `batch`, updating the CRC if
/// needed. Returns whether anything changed.
pub fn set_max_timestamp(
    batch: &mut [u8],
    timestamp_type: TimestampType,
    max_timestamp: i64,
) -> Result<bool, BatchError> {
    let view = BatchView::parse(batch)?;
    if view.timestamp_type() == timestamp_type && view.max_timestamp() == max_timestamp {
        return Ok(false);
    }
    let size = view.size_in_bytes();
    let attributes: Attributes = view.attributes().with_timestamp_type(timestamp_type);
    let batch = &mut batch[..size];
    put(batch, at::ATTRIBUTES, &attributes.0.to_be_bytes());
    put(batch, at::MAX_TIMESTAMP, &max_timestamp.to_be_bytes());
    write_crc(batch);
    Ok(true)
}

/// Computes the CRC of `batch`, exactly one batch, and stores it.
pub(super) fn write_crc(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[at::ATTRIBUTES..]);
    put(batch, at::CRC, &crc.to_be_bytes());
}

fn put(batch: &mut [u8], at: usize, bytes: &[u8]) {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
}
