//! Per-log configuration. A topic config change replaces the whole [`LogConfig`] and takes effect
//! at the next append or retention pass.

use std::time::Duration;

/// Settings of one log. Negative limits mean "none", as in Kafka.
#[derive(Clone, PartialEq, Debug)]
pub struct LogConfig {
    /// `segment.bytes`: a segment never grows beyond this.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment is rolled when a batch is this much newer than its first batch.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the maximum per-segment jitter subtracted from `segment_ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: a segment is rolled when an index would exceed this.
    pub segment_index_bytes: usize,
    /// `index.interval.bytes`: bytes of batches between two entries of an index.
    pub index_interval_bytes: u32,
    /// `max.message.bytes`: the largest batch a leader appends.
    pub max_message_bytes: usize,
    /// `retention.ms`; negative means no time limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative does not limit the size.
    pub retention_bytes: i64,
    /// Whether `cleanup.policy` includes `delete`. If not, only segments below the log start offset
    /// are deleted.
    pub delete: bool,
    /// Whether `cleanup.policy` includes `compact`, which allows offset gaps between batches.
    pub compact: bool,
    /// `min.cleanable.dirty.ratio`: the dirty fraction above which the log is cleaned.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: the minimum age at which a record may be compacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: the age at which a dirty record forces cleaning, regardless of the
    /// dirty ratio. It also caps the roll interval of a compacted log.
    pub max_compaction_lag_ms: i64,
    /// `delete.retention.ms`: how long a tombstone is retained after its first cleaning.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`: how long a removed segment stays on disk as `.deleted`.
    pub file_delete_delay: Duration,
    /// `flush.messages`: fsync after this many records.
    pub flush_messages: i64,
    /// `flush.ms`: fsync when the oldest unflushed record has waited this long.
    pub flush_ms: i64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration: Duration,
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            max_message_bytes: 1_048_588,
            retention_ms: 7 * 24 * 3600 * 1000,
            retention_bytes: -1,
            delete: true,
            compact: false,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 24 * 3600 * 1000,
            file_delete_delay: Duration::from_secs(60),
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            producer_id_expiration: Duration::from_secs(24 * 3600),
        }
    }
}

impl LogConfig {
    /// The roll interval: `segment.ms`, capped at `max.compaction.lag.ms` for compacted logs
    /// because only sealed segments are cleaned.
    pub(crate) fn max_segment_ms(&self) -> i64 {
        if self.compact && self.max_compaction_lag_ms > 0 {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }
}
