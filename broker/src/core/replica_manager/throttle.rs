//! Replication throttling (KIP-73), which keeps reassignments from starving clients.
//!
//! For partitions in `leader.replication.throttled.replicas`, a leader withholds records from
//! out-of-sync followers while it exceeds `leader.replication.throttled.rate`. For those in
//! `follower.replication.throttled.replicas`, a lagging follower pauses while it exceeds
//! `follower.replication.throttled.rate`. In-sync replicas count towards the rates but are never
//! throttled, so acks=all is not delayed.
//!
//! Differences from Kafka: a follower detects the excess one response later and then pauses exactly
//! as long as needed, and only record bytes are counted.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use controller::ConfigResource;
use parking_lot::Mutex;
use protocol::NodeId;
use replication::partition::FetchReader;
use replication::quota::{Measured, QuotaWindow, Rate};
use replication::time::{Instant, Now};

use super::ReplicaManager;
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{Partition, Replica};

const NO_LIMIT: u64 = u64::MAX;

/// The rate limit for one direction.
#[derive(Debug)]
struct Throttle {
    /// Bytes per second.
    limit: AtomicU64,
    rate: Mutex<Rate>,
}

impl Throttle {
    fn new() -> Self {
        Throttle { limit: AtomicU64::new(NO_LIMIT), rate: Mutex::default() }
    }

    fn is_on(&self) -> bool {
        self.limit.load(Ordering::Relaxed) != NO_LIMIT
    }

    fn record(&self, window: &QuotaWindow, bytes: usize, now: Instant) {
        self.rate.lock().record(window, bytes as f64, now);
    }

    /// The time until the rate is back within the limit.
    fn excess(&self, window: &QuotaWindow, now: Instant) -> Duration {
        let measured: Measured = self.rate.lock().measure_since_start(window, now);
        measured.excess((self.limit.load(Ordering::Relaxed) as f64).max(1.0))
    }
}

/// A broker's leader and follower throttles.
#[derive(Debug)]
pub(super) struct Throttles {
    window: QuotaWindow,
    as_leader: Throttle,
    as_follower: Throttle,
}

impl Throttles {
    pub(super) fn new(window: QuotaWindow) -> Self {
        Throttles { window, as_leader: Throttle::new(), as_follower: Throttle::new() }
    }
}

impl ReplicaManager {
    /// Updates the limits from this broker's dynamic configs, falling back to the cluster default.
    pub(super) fn apply_throttles(&self, metadata: &MetadataCache) {
        let own = metadata.image.configs(&ConfigResource::broker(self.config.node));
        let common = metadata.image.configs(&ConfigResource::default_broker());
        for (key, throttle) in [
            ("leader.replication.throttled.rate", &self.throttles.as_leader),
            ("follower.replication.throttled.rate", &self.throttles.as_follower),
        ] {
            let text = own.and_then(|own| own.get(key)).or(common.and_then(|all| all.get(key)));
            let limit = text.and_then(|text| text.trim().parse::<i64>().ok());
            let limit = limit.filter(|limit| *limit != i64::MAX).map(|limit| limit.max(0) as u64);
            throttle.limit.store(limit.unwrap_or(NO_LIMIT), Ordering::Relaxed);
        }
    }

    /// Whether the leader throttle currently withholds records from this reader.
    pub(super) fn withholds(
        &self,
        partition: &Partition,
        replica: &Replica,
        reader: FetchReader,
        now: Now,
    ) -> bool {
        let throttle = &self.throttles.as_leader;
        let FetchReader::Replica(follower) = reader else {
            return false;
        };
        throttle.is_on()
            && is_leader_throttled(partition)
            && !is_in_sync(replica, follower)
            && !throttle.excess(&self.throttles.window, now.monotonic).is_zero()
    }

    pub(super) fn record_sent_to_follower(&self, partition: &Partition, bytes: usize) {
        let throttle = &self.throttles.as_leader;
        if throttle.is_on() && is_leader_throttled(partition) {
            throttle.record(&self.throttles.window, bytes, self.now().monotonic);
        }
    }

    pub(super) fn record_fetched_from_leader(&self, partition: &Partition, bytes: usize) {
        let throttle = &self.throttles.as_follower;
        if throttle.is_on() && is_follower_throttled(partition) {
            throttle.record(&self.throttles.window, bytes, self.now().monotonic);
        }
    }

    /// How long to pause fetching a lagging partition.
    pub(super) fn follower_throttle_time(&self, partition: &Partition) -> Duration {
        let throttle = &self.throttles.as_follower;
        if !throttle.is_on() || !is_follower_throttled(partition) {
            return Duration::ZERO;
        }
        throttle.excess(&self.throttles.window, self.now().monotonic)
    }
}

fn is_leader_throttled(partition: &Partition) -> bool {
    partition.settings().throttled_leaders.contains(partition.id().topic_partition.partition)
}

fn is_follower_throttled(partition: &Partition) -> bool {
    partition.settings().throttled_followers.contains(partition.id().topic_partition.partition)
}

fn is_in_sync(replica: &Replica, follower: NodeId) -> bool {
    replica.state.isr().is_some_and(|isr| isr.effective().contains(&follower))
}
