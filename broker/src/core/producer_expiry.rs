//! Forgets idle producers (`producer.id.expiration.ms`), checking at the interval
//! `producer.id.expiration.check.interval.ms`.

use std::time::Duration;

use controller::config::ConfigLayers;
use parking_lot::Mutex;
use replication::time::{Instant, Now};

use super::log_manager::Periodic;
use super::replica_manager::ReplicaManager;

/// The timer of the expiry check.
#[derive(Debug)]
pub(super) struct ProducerExpiry(Mutex<Periodic>);

impl ProducerExpiry {
    pub(super) fn new(replicas: &ReplicaManager, now: Instant) -> Self {
        let layers =
            ConfigLayers { static_broker: Some(replicas.static_configs()), ..Default::default() };
        let interval = layers.broker_value("producer.id.expiration.check.interval.ms");
        let millis = interval.and_then(|value| value.as_i64()).map_or(1, i64::unsigned_abs);
        Self(Mutex::new(Periodic::new(Duration::from_millis(millis), now)))
    }

    /// Runs the check if it is due. Returns the deadline for the next call.
    pub(super) fn on_tick(&self, replicas: &ReplicaManager, now: Now) -> Instant {
        let (is_due, next) = {
            let mut timer = self.0.lock();
            (timer.is_due(now.monotonic), timer.next)
        };
        if is_due {
            for partition in replicas.online_partitions() {
                let mut locked = partition.lock();
                // Until then, the log's settings may lack a dynamic expiration time.
                if locked.has_role() {
                    locked.untracked().log.remove_expired_producers(now);
                }
            }
        }
        next
    }
}
