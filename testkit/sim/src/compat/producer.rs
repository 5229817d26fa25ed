//! The released settings of a simulated producer.

use std::time::Duration;

use protocol::TopicIdPartition;

use crate::{ProducerConfig, Simulation};

/// The released form of [`ProducerConfig`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct ProducerSettings {
    pub acks: i16,
    pub idempotent: bool,
    pub may_begin_anew: bool,
    pub retries: u32,
    pub records: usize,
    pub keys: u64,
    pub tombstone_one_in: u64,
    pub interval: Duration,
    pub batches: u64,
    pub timeout: Duration,
}

impl Default for ProducerSettings {
    fn default() -> Self {
        let config = ProducerConfig::default();
        Self {
            acks: config.acks,
            idempotent: config.idempotent,
            may_begin_anew: config.resets_producer_id,
            retries: config.retries,
            records: config.records,
            keys: config.keys,
            tombstone_one_in: config.tombstone_one_in,
            interval: config.interval,
            batches: config.batches,
            timeout: config.timeout,
        }
    }
}

impl From<ProducerSettings> for ProducerConfig {
    fn from(settings: ProducerSettings) -> Self {
        Self {
            acks: settings.acks,
            idempotent: settings.idempotent,
            resets_producer_id: settings.may_begin_anew,
            retries: settings.retries,
            records: settings.records,
            keys: settings.keys,
            tombstone_one_in: settings.tombstone_one_in,
            interval: settings.interval,
            batches: settings.batches,
            timeout: settings.timeout,
            has_timestamps: true,
        }
    }
}

#[doc(hidden)]
impl Simulation {
    pub fn add_producer(&mut self, partition: TopicIdPartition, settings: ProducerSettings) -> u32 {
        self.start_producer(partition, settings.into())
    }
}
