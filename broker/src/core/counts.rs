//! Counters behind the replica manager's metrics, following Kafka's `BrokerTopicMetrics`.
//!
//! A topic's counters are owned by its local partitions. When the last one is dropped, they are
//! folded into the unattributed counters, so the total over all topics never decreases.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use protocol::ErrorCode;

use crate::counting::Counter;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::core::count_names::*;

macro_rules! topic_counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The counters of one topic.
        #[derive(Debug, Default)]
        pub struct TopicCounters {
            $($(#[$doc])* pub $name: Counter,)*
        }

        /// A snapshot of the counters of one or more topics.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct TopicTotals {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl TopicCounters {
            /// Takes a snapshot.
            pub fn totals(&self) -> TopicTotals {
                TopicTotals { $($name: self.$name.get(),)* }
            }

            fn add(&self, totals: TopicTotals) {
                $(self.$name.add(totals.$name);)*
            }
        }

        impl TopicTotals {
            /// Adds another topic's values to these.
            pub fn add(&mut self, other: TopicTotals) {
                $(self.$name += other.$name;)*
            }
        }
    };
}

topic_counters! {
    /// Records appended as the leader.
    messages_in,
    /// Bytes appended as the leader.
    bytes_in,
    /// Record bytes sent to consumers.
    bytes_out,
    /// Bytes of batches rejected as too large.
    bytes_rejected,
    /// Produce requests, counted once per partition.
    produce_requests,
    /// Requests that failed with an unexpected error, counted once per partition.
    failed_produce_requests,
    /// Consumer and follower fetches, counted once per partition.
    fetch_requests,
    /// Requests that failed with an unexpected error, counted once per partition.
    failed_fetch_requests,
}

impl TopicCounters {
    /// Records an appended batch.
    pub fn on_appended(&self, records: i64, bytes: usize) {
        self.messages_in.add(u64::try_from(records).unwrap_or(0));
        self.bytes_in.add(bytes as u64);
    }

    /// Records the result of producing a batch of `bytes` bytes.
    pub fn on_produced(&self, error: ErrorCode, bytes: usize) {
        self.produce_requests.add(1);
        match error {
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
                self.bytes_rejected.add(bytes as u64);
            }
            ErrorCode::None
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::CorruptMessage
            | ErrorCode::KafkaStorageError => {}
            _ => self.failed_produce_requests.add(1),
        }
    }

    /// Records the result of fetching one partition.
    pub fn on_fetched(&self, error: ErrorCode) {
        self.fetch_requests.add(1);
        match error {
            ErrorCode::None
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::OffsetOutOfRange
            | ErrorCode::KafkaStorageError => {}
            _ => self.failed_fetch_requests.add(1),
        }
    }
}

/// A topic's counters, shared by its local partitions.
#[derive(Debug)]
pub struct TopicCounts {
    counters: TopicCounters,
    removed: Arc<TopicCounters>,
}

impl std::ops::Deref for TopicCounts {
    type Target = TopicCounters;
    fn deref(&self) -> &TopicCounters {
        &self.counters
    }
}

impl Drop for TopicCounts {
    fn drop(&mut self) {
        self.removed.add(self.counters.totals());
    }
}

/// Log cleaner metrics.
#[derive(Debug, Default)]
pub struct CleanerCounts {
    /// Completed cleanings.
    pub cleaned: Counter,
    /// Percentage of the bytes read that the last cleaning wrote back.
    pub recopy_percent: Counter,
    /// Duration of the last cleaning.
    pub last_clean_ms: Counter,
    /// Highest dirty ratio in the last scan, as a percentage.
    pub max_dirty_percent: Counter,
    /// Longest delay beyond `max.compaction.lag.ms` in the last scan.
    pub max_compaction_delay_ms: Counter,
    /// Always 0, because a cleaner that dies stops the node.
    pub dead: Counter,
    /// Monotonic time of the last scan.
    pub last_run_ms: Counter,
}

/// The replica and log counters of one broker.
#[derive(Debug, Default)]
pub struct ReplicaCounts {
    topics: Mutex<BTreeMap<Arc<str>, Weak<TopicCounts>>>,
    removed: Arc<TopicCounters>,
    /// Bytes appended as a follower.
    pub replication_bytes_in: Counter,
    /// Record bytes sent to followers.
    pub replication_bytes_out: Counter,
    /// The log cleaner.
    pub cleaner: CleanerCounts,
    /// Compacted logs that kept expired tombstones and markers for a follower in the last scan.
    pub logs_awaiting_followers: Counter,
    /// Damaged logs that a new copy has replaced.
    pub(crate) log_repairs: Counter,
}

impl ReplicaCounts {
    /// The counters of `topic`. They exist for as long as a partition holds them.
    pub fn topic(&self, topic: &Arc<str>) -> Arc<TopicCounts> {
        let mut topics = self.topics.lock();
        if let Some(known) = topics.get(topic).and_then(Weak::upgrade) {
            return known;
        }
        topics.retain(|_, counts| counts.strong_count() > 0);
        let counts = Arc::new(TopicCounts {
            counters: TopicCounters::default(),
            removed: self.removed.clone(),
        });
        topics.insert(topic.clone(), Arc::downgrade(&counts));
        counts
    }

    /// Counters for requests to non-local partitions, and for topics that have been removed.
    pub fn unattributed(&self) -> &TopicCounters {
        &self.removed
    }

    /// A snapshot of each local topic, and the total including the unattributed counters.
    pub fn totals(&self) -> (BTreeMap<Arc<str>, TopicTotals>, TopicTotals) {
        // Keep the counters alive while summing; a topic dropped meanwhile would be counted twice.
        let here: Vec<_> = {
            let topics = self.topics.lock();
            let alive =
                topics.iter().filter_map(|(name, counts)| Some((name.clone(), counts.upgrade()?)));
            alive.collect()
        };
        let mut all = self.removed.totals();
        let mut totals = BTreeMap::new();
        for (name, counts) in here {
            let counters = counts.totals();
            all.add(counters);
            totals.insert(name, counters);
        }
        (totals, all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_includes_removed_topics() {
        let counts = ReplicaCounts::default();
        let (kept, removed) = (counts.topic(&"kept".into()), counts.topic(&"gone".into()));
        assert!(
            Arc::ptr_eq(&removed, &counts.topic(&"gone".into())),
            "partitions share their topic's counters"
        );
        kept.on_appended(2, 200);
        removed.on_appended(1, 100);
        drop(removed);
        let (topics, all) = counts.totals();
        assert_eq!(topics.keys().map(|name| &**name).collect::<Vec<_>>(), ["kept"]);
        assert_eq!((all.messages_in, all.bytes_in), (3, 300));
        assert_eq!(counts.topic(&"gone".into()).totals(), TopicTotals::default());
    }

    /// As in Kafka, routine client errors do not count as failed requests.
    #[test]
    fn only_unexpected_errors_count_as_failed() {
        let counters = TopicCounters::default();
        for error in [ErrorCode::None, ErrorCode::NotLeaderOrFollower, ErrorCode::MessageTooLarge] {
            counters.on_produced(error, 10);
        }
        counters.on_produced(ErrorCode::NotEnoughReplicas, 10);
        counters.on_fetched(ErrorCode::OffsetOutOfRange);
        counters.on_fetched(ErrorCode::UnknownServerError);
        let totals = counters.totals();
        assert_eq!((totals.produce_requests, totals.failed_produce_requests), (4, 1));
        assert_eq!((totals.fetch_requests, totals.failed_fetch_requests), (2, 1));
        assert_eq!(totals.bytes_rejected, 10);
    }
}
