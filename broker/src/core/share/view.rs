//! Snapshots of the loaded share partitions, for metrics and for the simulator's checker.

use std::sync::Arc;

use protocol::{LeaderEpoch, Offset, TopicIdPartition};
use replication::share_partition::{InFlightRange, ShareCounts, SharePartition};

use super::handle::Phase;
use super::{ShareManager, SharePartitionHandle};

/// A share partition as its leader has it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SharePartitionView {
    /// The group id.
    pub group: Arc<str>,
    /// The partition.
    pub partition: TopicIdPartition,
    /// The leader epoch in which it was loaded.
    pub leader_epoch: LeaderEpoch,
    /// The share coordinator's state epoch.
    pub state_epoch: i32,
    /// The lowest offset that is not finished.
    pub start_offset: Offset,
    /// The offset after the last in-flight record.
    pub end_offset: Offset,
    /// The in-flight records, in order. Offsets that were not read since the load are missing.
    pub in_flight: Vec<InFlightRange>,
}

/// The values behind the share partition metrics.
#[derive(Clone, Debug)]
pub(crate) struct ShareStats {
    /// Records since the broker started.
    pub(crate) counts: ShareCounts,
    pub(crate) partitions: Vec<SharePartitionStats>,
}

#[derive(Clone, Debug)]
pub(crate) struct SharePartitionStats {
    pub(crate) group: Arc<str>,
    pub(crate) partition: TopicIdPartition,
    pub(crate) start_offset: Offset,
    /// The distance from the start offset to the end offset.
    pub(crate) in_flight_records: i64,
    /// The offsets below the high watermark that are not finished.
    pub(crate) lag: i64,
}

impl ShareManager {
    fn map_loaded<T>(
        &self,
        view: impl Fn(&SharePartitionHandle, i32, &SharePartition) -> T,
    ) -> Vec<T> {
        let loaded = |handle: Arc<SharePartitionHandle>| match &handle.entry.lock().phase {
            Phase::Active { state_epoch, partition } => {
                Some(view(&handle, *state_epoch, partition))
            }
            _ => None,
        };
        self.handles().into_iter().filter_map(loaded).collect()
    }

    pub(crate) fn stats(&self) -> ShareStats {
        let loaded = self.map_loaded(|handle, _, partition| {
            let stats = SharePartitionStats {
                group: handle.key().group.clone(),
                partition: handle.id().clone(),
                start_offset: partition.start_offset(),
                in_flight_records: partition.end_offset().distance_from(partition.start_offset()),
                lag: 0,
            };
            (stats, partition.delivery_complete_count())
        });
        let with_lag = |(stats, finished): (SharePartitionStats, i64)| {
            let id = &stats.partition;
            let found = self.replicas.partition(&id.topic_partition, id.topic_id).ok()?;
            let end = found.lock().state.high_watermark().offset;
            let lag = (end.distance_from(stats.start_offset) - finished).max(0);
            Some(SharePartitionStats { lag, ..stats })
        };
        let partitions = loaded.into_iter().filter_map(with_lag).collect();
        ShareStats { counts: *self.counts.lock(), partitions }
    }

    /// The share partitions that are loaded on this broker.
    pub fn views(&self) -> Vec<SharePartitionView> {
        self.map_loaded(|handle, state_epoch, partition| SharePartitionView {
            group: handle.key().group.clone(),
            partition: handle.id().clone(),
            leader_epoch: handle.leader_epoch(),
            state_epoch,
            start_offset: partition.start_offset(),
            end_offset: partition.end_offset(),
            in_flight: partition.in_flight().collect(),
        })
    }
}
