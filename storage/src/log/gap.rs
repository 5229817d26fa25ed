//! Finds a flushed segment that was shortened or removed while its log was closed (C09).
//!
//! This covers the segments that recovery does not validate. The later segments stay, because this
//! replica may be the only one. A follower fetches the records again.

use std::ops::Range;

use protocol::Offset;
use replication::time::Now;

use super::Log;
use crate::disk::Disk;
use crate::error::{LogError, Result};
use crate::segment::Segment;

impl<D: Disk> Log<D> {
    /// Whether compaction can explain a gap that ends at `next`. Kafka's cleaner leaves such gaps,
    /// although Highwater's does not.
    pub(super) fn may_be_compacted_below(&self, next: Offset) -> bool {
        (self.config.compact && next <= self.recovery_point)
            || self.cleaner_offset.is_some_and(|cleaned| next <= cleaned)
    }

    /// Takes a torn batch for the end of its segment, from the first gap on. A log that is already
    /// reported as damaged can thus be loaded and truncated.
    pub(super) fn skip_gap<T>(
        &self,
        segment: &Segment,
        read: Result<Option<T>>,
    ) -> Result<Option<T>> {
        match (read, first_gap(self)) {
            (Err(LogError::CorruptFile { .. }), Some(gap)) if gap < segment.next_offset() => {
                Ok(None)
            }
            (read, _) => read,
        }
    }

    /// The offsets that are missing after the segment at this index.
    pub(super) fn gap_after(&self, at: usize) -> Result<Option<Range<Offset>>> {
        let Some(next) = self.segments.get(at + 1).map(Segment::base_offset) else {
            return Ok(None);
        };
        if next <= self.log_start_offset || self.may_be_compacted_below(next) {
            return Ok(None);
        }
        let end = self.segments[at].stored_end()?;
        Ok((end < next).then_some(end..next))
    }

    /// Notes a gap after the segment at this index, unless there is an earlier one.
    pub(super) fn check_for_gap(&mut self, at: usize) -> Result<()> {
        if self.gap.is_none()
            && let Some(gap) = self.gap_after(at)?
        {
            let Range { start, end } = gap;
            tracing::warn!(dir = %self.dir.display(), "the log lacks records in [{start}, {end})");
            self.gap = Some(gap);
        }
        Ok(())
    }

    /// Creates an empty segment in place of lost first ones, so that they are a gap. Otherwise the log
    /// start offset would rise, and the followers of this replica would delete their copies.
    ///
    /// The leader epochs show where the log started, unless it has `.deleted` files. Those are removed
    /// only after the epochs have been checkpointed.
    pub(super) fn fill_lost_start(&self, bases: &mut Vec<Offset>, now: Now) -> Result<()> {
        let (Some(&first), Some(earliest)) = (bases.first(), self.epochs.earliest()) else {
            return Ok(());
        };
        let start = earliest.start_offset.max(self.log_start_offset);
        // A log whose records are all deleted keeps an entry for the last of them, until it flushes a new one.
        let was_emptied = start == first - 1 && self.recovery_point == first;
        let was_flushed = first <= self.recovery_point;
        if start < first && was_flushed && !was_emptied {
            Segment::create(&self.disk, &self.dir, start, now.wall_clock_ms)?;
            bases.insert(0, start);
        }
        Ok(())
    }
}

/// The start of the first gap that loading has found, unless it has left the log since. The
/// topic's cleanup policy is known only after loading.
pub fn first_gap<D: Disk>(log: &Log<D>) -> Option<Offset> {
    let gap = log.gap.as_ref().filter(|gap| !log.may_be_compacted_below(gap.end))?;
    (gap.end > log.local_log_start_offset()).then_some(gap.start)
}
