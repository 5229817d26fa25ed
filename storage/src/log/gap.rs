//! Finds a flushed segment that was shortened or removed while its log was closed (C09).
//!
//! This covers the segments that recovery does not validate. The later segments stay, because this
//! replica may be the only one. A follower fetches the records again.

use protocol::Offset;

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

    /// Notes a gap after the segment at this index, unless there is an earlier one.
    pub(super) fn check_for_gap(&mut self, at: usize) -> Result<()> {
        let Some(next) = self.segments.get(at + 1).map(|next| next.base_offset()) else {
            return Ok(());
        };
        if self.gap.is_some() || next <= self.log_start_offset || self.may_be_compacted_below(next)
        {
            return Ok(());
        }
        let end = self.segments[at].stored_end()?;
        if end < next {
            tracing::warn!(dir = %self.dir.display(), "the log lacks records in [{end}, {next})");
            self.gap = Some(end..next);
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
