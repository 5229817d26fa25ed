//! A checksum of a range of a log, with which a replica compares its records with their remote copy
//! before it deletes them (R02).

use protocol::Offset;

use super::Log;
use crate::error::{LogError, Result};

/// Bounds the time for which one step needs the partition lock.
const BATCHES_PER_STEP: usize = 1024;

/// The checksum of the batches up to an offset. It does not depend on where segments begin.
#[derive(Clone, Debug)]
pub struct Digest {
    next: Offset,
    end: Offset,
    /// `None` if the range is damaged or was once compacted, since replicas then differ anyway.
    checksum: Option<u32>,
}

impl Digest {
    /// The checksum of the offsets `[from, to)`. `step` calls [`Digest::step`] with the log.
    pub(crate) fn of(
        (from, to): (Offset, Offset),
        mut step: impl FnMut(&mut Digest) -> Result<()>,
    ) -> Result<Option<u32>> {
        let mut digest = Digest { next: from, end: to, checksum: Some(0) };
        while digest.next < to && digest.checksum.is_some() {
            match step(&mut digest) {
                Err(LogError::CorruptFile { .. }) => return Ok(None),
                Err(error) if error.missing_file().is_some() => return Ok(None),
                other => other?,
            }
        }
        Ok(digest.checksum)
    }

    /// Adds the next batches of `log`.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn step(&mut self, log: &Log) -> Result<()> {
        log.check_not_interrupted()?;
        let first = log.segments[log.segment_at(self.next)].locate(self.next)?;
        self.next = first.map_or(self.next, |batch| batch.base_offset.min(self.next));
        let mut count = 0;
        log.for_each_batch(self.next, self.end, |_, _, header| {
            let is_whole = self.next + i64::from(header.count()) == header.next_offset()
                && header.delete_horizon().is_none();
            let extend = |checksum| crc32c::crc32c_append(checksum, &header.crc().to_be_bytes());
            self.checksum = self.checksum.filter(|_| is_whole).map(extend);
            self.next = header.next_offset();
            count += 1;
            Ok(count < BATCHES_PER_STEP)
        })?;
        self.checksum = self.checksum.filter(|_| count > 0);
        Ok(())
    }
}
