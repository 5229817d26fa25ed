//! Caches the positions of the active segment's latest batches, so that caught-up fetches and high
//! watermark updates need no disk reads.

use std::collections::VecDeque;

use protocol::Offset;

/// Batches cached per log.
const CAPACITY: usize = 128;

/// A batch's offset range and byte range within its segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchLocation {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) position: u32,
    pub(crate) size_bytes: u32,
}

/// A contiguous run of batches at the end of the segment.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches(VecDeque<BatchLocation>);

impl RecentBatches {
    pub(crate) fn push(&mut self, batch: BatchLocation) {
        if self.0.len() == CAPACITY {
            self.0.pop_front();
        }
        self.0.push_back(batch);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The first batch that ends at or after `offset`, if the run reaches back that far.
    pub(crate) fn find(&self, offset: Offset) -> Option<BatchLocation> {
        if self.0.front()?.base_offset > offset {
            return None;
        }
        let at = self.0.partition_point(|batch| batch.last_offset < offset);
        self.0.get(at).copied()
    }
}
