//! Assertions on the log's invariants. They stay on in release builds, so that a bug stops the node
//! before it serves or acknowledges a damaged log.
//!
//! Each takes constant time, and states only what its operation establishes whatever the files and
//! the batches contain. Bad input is a [`crate::LogError`], never a panic.

use protocol::{LeaderEpoch, Offset};
use replication::bugs::{self, HistoricalBug};

use super::Log;
use crate::disk::Disk;

/// Like `assert!`, and names the log and its offsets.
macro_rules! assert_log {
    ($log:expr, $condition:expr, $($problem:tt)*) => {
        assert!(
            $condition,
            "{} (start {}, end {}, recovery point {}): {}",
            $log.topic_partition,
            $log.log_start_offset,
            $log.log_end_offset(),
            $log.recovery_point,
            format_args!($($problem)*),
        )
    };
}

impl<D: Disk> Log<D> {
    /// After opening or truncating, nothing refers to an offset beyond the log end.
    pub(super) fn assert_nothing_beyond_end(&self) {
        let end = self.log_end_offset();
        assert_log!(self, self.log_start_offset <= end, "the log starts after its end");
        assert_log!(self, self.recovery_point <= end, "the recovery point is beyond the end");
        let (cleaned, snapshot) = (self.cleaner_offset, self.snapshots.last().copied());
        assert_log!(self, cleaned <= Some(end), "the cleaner offset is {cleaned:?}");
        assert_log!(self, snapshot <= Some(end), "a producer snapshot is at {snapshot:?}");
    }

    /// After a truncation to `target` has removed records (INV-I9).
    pub(super) fn assert_truncated(&self, target: Offset) {
        self.assert_nothing_beyond_end();
        let (end, epoch) = (self.log_end_offset(), self.epochs.latest());
        assert_log!(self, end <= target, "records survived the truncation to {target}");
        let is_trimmed = epoch.is_none_or(|epoch| epoch.start_offset < end)
            || bugs::is_active(HistoricalBug::EpochsOutliveTruncation);
        assert_log!(self, is_trimmed, "{epoch:?} survived the truncation");
        assert_log!(self, self.has_pending_sync(), "the truncation would never be synced");
    }

    /// Before writing batches that start at `base_offset`.
    pub(super) fn assert_may_append(&self, base_offset: Offset) {
        assert_log!(self, base_offset >= self.log_end_offset(), "appending at {base_offset}");
        assert_log!(self, !self.has_pending_sync(), "appending before a truncation is durable");
    }

    /// After writing batches up to `end`, of which the last is from `epoch` (INV-I9, INV-I14).
    pub(super) fn assert_appended(&self, end: Offset, epoch: LeaderEpoch) {
        assert_log!(self, self.log_end_offset() == end, "the append ended at {end}");
        let latest = self.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        assert_log!(self, latest >= epoch, "the epoch cache lacks epoch {epoch}");
        let covered = self.producers.map_end_offset();
        assert_log!(self, covered == end, "the producer state ends at {covered}");
    }

    /// Before completing a flush that began when the log ended at `end`. A truncation that did not
    /// cancel the flush would make the recovery point cover records that were never synced.
    pub(super) fn assert_not_truncated_since(&self, end: Offset) {
        assert_log!(self, end <= self.log_end_offset(), "the log shrank from {end} during a flush");
    }

    /// After retention has deleted segments (I02).
    pub(super) fn assert_kept_uncommitted(&self, high_watermark: Offset) {
        let is_kept = self.segments[0].base_offset() <= high_watermark;
        assert_log!(self, is_kept, "retention passed the high watermark {high_watermark}");
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use protocol::TopicPartition;
    use protocol::records::BatchBuilder;
    use replication::time::{Instant, Now};

    use super::*;
    use crate::memory::SimDisk;
    use crate::{LeaderAppendOptions, LogConfig, OpenLog};

    const NOW: Now = Now { monotonic: Instant::ZERO, wall_clock_ms: 0 };

    /// A log with three records.
    fn log() -> Log<SimDisk> {
        let open = OpenLog {
            disk: &SimDisk::new(),
            dir: "/data/t-0".into(),
            topic_partition: TopicPartition::new("t", 0),
            config: LogConfig::default(),
            log_start_offset: Offset::ZERO,
            recovery_point: Offset::ZERO,
            high_watermark: Offset::ZERO,
            cleaner_offset: None,
            clean_shutdown: false,
        };
        let mut log = Log::open(open, NOW).unwrap();
        for _ in 0..3 {
            let mut batch = BatchBuilder::new(Offset::ZERO);
            batch.append(0, None, Some(b"value"), []).unwrap();
            let (batch, options) = (batch.build().unwrap(), LeaderAppendOptions::CLIENT);
            log.append_as_leader(&batch, LeaderEpoch(0), options, NOW).unwrap();
        }
        log
    }

    #[test]
    fn a_truncation_that_does_not_cancel_a_flush_stops_the_node() {
        let mut log = log();
        let ticket = log.begin_flush().unwrap().unwrap();
        log.truncate_to(Offset(1), NOW).unwrap();
        log.complete_flush(&ticket);
        log.truncations -= 1;
        let panic = catch_unwind(AssertUnwindSafe(|| log.complete_flush(&ticket))).unwrap_err();
        assert_eq!(
            panic.downcast_ref::<String>().unwrap(),
            "t-0 (start 0, end 1, recovery point 0): the log shrank from 3 during a flush"
        );
    }
}
