//! Recognizes a batch that a producer sends again, on whichever broker.
//!
//! A client may add records to a batch before it retries, so a batch is identified by its first.
//! Without a sequence number, it is a retry only if the earlier attempt was not acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Delivery, Partition, Request};

/// Beyond this many batches, arbitrary ones are forgotten.
const MAX_BATCHES: usize = 100_000;

/// The fingerprints of earlier batches.
#[derive(Default)]
pub(super) struct Retries {
    /// Those of idempotent producers, with their epoch and sequence.
    sequenced: BTreeSet<(u64, Option<i16>, i32)>,
    /// Those without an acknowledgement, with their producer epoch.
    unacknowledged: BTreeMap<u64, Option<i16>>,
}

fn fingerprint(client_id: Option<&str>, producer_id: Option<i64>, batch: &Partition) -> u64 {
    let mut hasher = DefaultHasher::new();
    (client_id, producer_id, &batch.topic, batch.partition, batch.records.first())
        .hash(&mut hasher);
    hasher.finish()
}

impl Retries {
    /// Marks the retries in a request that has arrived.
    pub(super) fn on_received(&mut self, client_id: Option<&str>, request: &mut Request) {
        let epoch = request.producer_epoch;
        for batch in request.partitions.iter_mut().filter(|it| it.record_count > 0) {
            let key = fingerprint(client_id, request.producer_id, batch);
            let failed = self.unacknowledged.insert(key, epoch);
            batch.retry = match batch.sequence {
                // An epoch bump restarts the sequences.
                Some(sequence) => {
                    !self.sequenced.insert((key, epoch, sequence))
                        || failed.is_some_and(|earlier| earlier != epoch)
                }
                None => failed.is_some(),
            };
            if self.sequenced.len() > MAX_BATCHES {
                self.sequenced.pop_first();
            }
            if self.unacknowledged.len() > MAX_BATCHES {
                self.unacknowledged.pop_first();
            }
        }
    }

    /// Forgets the batches that their producer has no reason to retry.
    pub(super) fn on_ended(&mut self, client_id: Option<&str>, request: &Request) {
        for batch in request.partitions.iter().filter(|it| it.record_count > 0) {
            if request.acknowledged(batch) || request.delivery == Delivery::NotExpected {
                self.unacknowledged.remove(&fingerprint(client_id, request.producer_id, batch));
            }
        }
    }
}
