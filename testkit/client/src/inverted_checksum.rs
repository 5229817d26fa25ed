//! The damage that `corrupt-records` does: every bit of a batch's stored checksum is inverted, or
//! half of them.
//!
//! Accidental damage almost never has that form, so a test's own checkers can see through it.

use bytes::Bytes;
use protocol::records::{BatchError, BatchView, BatchViews};

/// The position of the big-endian checksum in a batch.
pub const CHECKSUM_POSITION: usize = 17;

/// The bits that are inverted with `repair`. A broker ignores only a checksum that is wholly inverted.
pub const REPAIRABLE_MASK: u32 = 0xffff;

/// The checksum that a batch was written with.
///
/// # Errors
/// The batch has any other damage than an inverted checksum.
pub fn original_checksum(batch: &BatchView<'_>) -> Result<u32, BatchError> {
    match batch.check_crc() {
        Err(BatchError::Checksum { stored, computed })
            if matches!(stored ^ computed, u32::MAX | REPAIRABLE_MASK) =>
        {
            Ok(computed)
        }
        checked => checked.map(|()| batch.header().crc()),
    }
}

/// Copies batches, with each inverted checksum restored.
pub fn restore_checksums(batches: &[u8]) -> Bytes {
    let (mut restored, mut start) = (batches.to_vec(), 0);
    for batch in BatchViews::new(batches).map_while(Result::ok) {
        if let Ok(checksum) = original_checksum(&batch) {
            restored[start + CHECKSUM_POSITION..][..4].copy_from_slice(&checksum.to_be_bytes());
        }
        start += batch.as_bytes().len();
    }
    restored.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_inverted_checksum_is_restored() {
        let batch = crate::batch_of(&[b"a"]).unwrap();
        let intact = [&batch[..], &batch[..]].concat();
        let (mut damaged, checksum) = (intact.clone(), batch.len() + CHECKSUM_POSITION);
        damaged[checksum..][..4].iter_mut().for_each(|byte| *byte = !*byte);
        assert_eq!(restore_checksums(&damaged), intact);
        damaged[checksum] ^= 1;
        assert_eq!(restore_checksums(&damaged), damaged);
    }
}
