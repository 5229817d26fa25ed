//! Detects, during loading, groups that were downgraded to classic (KIP-848) and have not
//! rebalanced since.
//!
//! The rebalance that follows a downgrade is not persisted until the next generation is written. A
//! failover in between would leave the departed members' partitions unassigned until some other
//! rebalance. Kafka 4.4.0 has this gap; here the new coordinator restarts the rebalance.
//!
//! A downgrade is one batch in which the classic group record directly follows the consumer group's
//! epoch tombstone. Any later classic group record completes it. Compaction removes the tombstone
//! only after `delete.retention.ms`, which is longer than any rebalance.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Offset;

use crate::record::Record;

/// Downgrades observed during loading.
#[derive(Debug, Default)]
pub(super) struct Downgrades {
    /// The offset of each consumer group's latest epoch tombstone.
    ended: BTreeMap<String, Offset>,
    unfinished: BTreeSet<String>,
}

impl Downgrades {
    /// Observes a loaded record.
    pub(super) fn replay(&mut self, record: &Record, offset: Offset) {
        match record {
            Record::ConsumerGroupMetadata(key, None) => {
                self.ended.insert(key.group_id.clone(), offset);
            }
            Record::GroupMetadata(key, value) => {
                let ended = self.ended.remove(&key.group);
                if value.is_some() && ended.is_some_and(|ended| ended.next() == offset) {
                    self.unfinished.insert(key.group.clone());
                } else {
                    self.unfinished.remove(&key.group);
                }
            }
            _ => {}
        }
    }

    /// Returns the groups that still need a rebalance and resets the tracker.
    pub(super) fn finish(&mut self) -> BTreeSet<String> {
        std::mem::take(self).unfinished
    }
}
