//! The checks of batches beyond their own CRCs, which cover neither the base offset nor the leader
//! epoch (D02).

use std::io;
use std::ops::Range;

use protocol::records::{BatchHeader, BatchViews};
use protocol::{LeaderEpoch, Offset};
use replication::LeaderEpochCache;

use crate::dyn_disk::DynFile;
use crate::scan::{BatchScan, Step};

/// A batch's term in its segment's checksum, which is the wrapping sum of these. Together with the
/// batches' CRCs that covers every byte, and neither an append nor a truncation rereads other batches.
pub(crate) fn batch_checksum(header: &BatchHeader) -> u32 {
    let mut fields = [0; 16];
    fields[..8].copy_from_slice(&header.base_offset().get().to_be_bytes());
    fields[8..12].copy_from_slice(&header.partition_leader_epoch().get().to_be_bytes());
    // See `BatchScan::tolerating_inverted_crcs`.
    fields[12..].copy_from_slice(&header.crc().min(!header.crc()).to_be_bytes());
    crc32c::crc32c(&fields)
}

/// The checksum and the end offset of the batches that a scan has passed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sum {
    pub(crate) position: u64,
    pub(crate) checksum: u32,
    pub(crate) end_offset: Option<Offset>,
}

impl Sum {
    /// Adds the batches of `scan` that start below `limit`. The inner error describes an invalid one.
    pub(crate) fn extend(
        &mut self,
        mut scan: BatchScan<'_, DynFile>,
        limit: u64,
    ) -> io::Result<Result<(), String>> {
        while self.position < limit {
            match scan.next()? {
                Step::Batch(position, batch) => {
                    self.position = position + batch.size_in_bytes() as u64;
                    self.checksum = self.checksum.wrapping_add(batch_checksum(batch.header()));
                    self.end_offset = Some(batch.next_offset());
                }
                Step::Invalid(position, reason) => {
                    return Ok(Err(format!("{reason} at byte {position}")));
                }
                Step::End => break,
            }
        }
        Ok(Ok(()))
    }
}

/// What consecutive batches must satisfy.
#[derive(Clone, Debug)]
pub(crate) struct Sequence<'a> {
    /// The offsets that the remaining batches can have.
    pub(crate) offsets: Range<Offset>,
    /// See [`crate::manifest::Manifest::sparse_below`].
    pub(crate) sparse_below: Offset,
    pub(crate) epochs: &'a LeaderEpochCache,
    /// The highest epoch that can follow those in `epochs`.
    pub(crate) max_epoch: LeaderEpoch,
}

/// The leading batches that form a [`Sequence`].
#[derive(Debug, Default)]
pub(crate) struct ValidPrefix {
    pub(crate) size_bytes: u64,
    /// The offset after the last batch that was accepted.
    pub(crate) end_offset: Option<Offset>,
    /// Why the prefix ends before the input does.
    pub(crate) problem: Option<String>,
    /// The size without the last batch, if that follows a gap or starts an epoch. Only a successor can
    /// confirm such a batch.
    unconfirmed: Option<u64>,
    epoch: Option<LeaderEpoch>,
}

impl Sequence<'_> {
    /// Adds a batch to `prefix`, or ends it and returns false.
    fn accept(&mut self, header: &BatchHeader, prefix: &mut ValidPrefix) -> bool {
        let (base, epoch) = (header.base_offset(), header.partition_leader_epoch());
        let known = self.epochs.epoch_at(header.last_offset());
        let is_new = known == self.epochs.latest_epoch() && known < Some(epoch);
        let has_epoch = epoch != LeaderEpoch::NONE;
        let goes_back = base < self.offsets.start || (has_epoch && Some(epoch) < prefix.epoch);
        let is_wrong_epoch = match is_new {
            true => epoch > self.max_epoch,
            false => known.is_some_and(|known| known != epoch),
        };
        let follows_gap = base > self.offsets.start;
        let is_misplaced =
            (follows_gap && base > self.sparse_below) || header.next_offset() > self.offsets.end;
        if goes_back || is_misplaced || (has_epoch && is_wrong_epoch) {
            // Either batch of a pair that goes back can be the wrong one.
            let blamed = prefix.unconfirmed.take().filter(|_| goes_back);
            prefix.size_bytes = blamed.unwrap_or(prefix.size_bytes);
            let expected = self.offsets.start;
            prefix.problem = Some(format!(
                "a batch of epoch {epoch} at offset {base} does not continue the log at {expected}"
            ));
            return false;
        }
        let starts_epoch = is_new && Some(epoch) != prefix.epoch && epoch != self.max_epoch;
        prefix.unconfirmed = (follows_gap || starts_epoch).then_some(prefix.size_bytes);
        prefix.size_bytes += header.size_in_bytes() as u64;
        prefix.epoch = prefix.epoch.max(Some(epoch));
        self.offsets.start = header.next_offset();
        prefix.end_offset = Some(header.next_offset());
        true
    }

    /// Checks the batches of `scan`, including their CRCs.
    pub(crate) fn check(mut self, mut scan: BatchScan<'_, DynFile>) -> io::Result<ValidPrefix> {
        let mut prefix = ValidPrefix::default();
        loop {
            match scan.next()? {
                Step::Batch(_, batch) if self.accept(batch.header(), &mut prefix) => {}
                Step::Invalid(_, reason) => {
                    return Ok(ValidPrefix { problem: Some(reason), ..prefix });
                }
                _ => return Ok(prefix),
            }
        }
    }
}

/// The number of leading bytes of a fetch response that a follower may append to `log`.
///
/// A leader checks the first batch that it sends to a follower below its `high_watermark`. A doubtful
/// batch is therefore left for the next fetch, in which it comes first.
///
/// # Errors
/// The first batch cannot be right.
pub fn confirmed_bytes(
    log: &crate::Log,
    records: &[u8],
    leader_epoch: LeaderEpoch,
    high_watermark: Offset,
) -> crate::Result<usize> {
    let mut batches = BatchViews::new(records).map_while(Result::ok);
    let Some(first) = batches.next() else { return Ok(records.len()) };
    let end = log.log_end_offset();
    // Compaction removes only committed records, but a new leader's high watermark can be stale.
    let sparse_below = if log.config().compact { Offset(i64::MAX) } else { high_watermark };
    if first.base_offset() > end.max(sparse_below) {
        let base = first.base_offset();
        let reason = format!("the batch at offset {base} follows a gap from offset {end}");
        return Err(crate::LogError::CorruptBatch(reason));
    }
    let (offsets, epochs) = (first.next_offset()..Offset(i64::MAX), log.epochs());
    let mut sequence = Sequence { offsets, sparse_below, epochs, max_epoch: leader_epoch };
    let (size_bytes, epoch) = (first.size_in_bytes() as u64, first.partition_leader_epoch());
    let mut prefix = ValidPrefix { size_bytes, epoch: Some(epoch), ..ValidPrefix::default() };
    if batches.all(|batch| sequence.accept(batch.header(), &mut prefix)) {
        let is_committed = sequence.offsets.start <= high_watermark;
        return Ok(prefix
            .unconfirmed
            .filter(|_| is_committed)
            .map_or(records.len(), |at| at as usize));
    }
    Ok(prefix.size_bytes as usize)
}
