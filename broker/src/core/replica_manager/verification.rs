//! Transaction verification for the batches of a Produce request (KIP-890).

use protocol::ErrorCode;
use protocol::records::first_batch;

use super::{ProduceEntry, ReplicaManager};
use crate::core::partition::{PendingVerification, VerificationRequest};

impl ReplicaManager {
    /// Starts verification for each entry that needs it. Entries that are invalid for other reasons
    /// are skipped, and the append reports their errors.
    pub fn begin_verification(
        &self,
        entries: &[ProduceEntry],
        raises_epoch: bool,
    ) -> Vec<Option<PendingVerification>> {
        let begin = |entry: &ProduceEntry| {
            let batch = first_batch(&entry.records).ok().flatten()?;
            let header = batch.header();
            if !header.attributes().is_transactional() || !header.has_producer_id() {
                return None;
            }
            let partition = self.partition(&entry.partition, entry.topic_id).ok()?;
            partition.begin_verification(&VerificationRequest {
                producer: (header.producer_id(), header.producer_epoch()),
                sequence: header.base_sequence(),
                raises_epoch,
            })
        };
        entries.iter().map(begin).collect()
    }

    /// Records the coordinator's verification result for an entry.
    pub fn complete_verification(
        &self,
        entry: &ProduceEntry,
        pending: &PendingVerification,
        result: ErrorCode,
    ) {
        if let Ok(partition) = self.partition(&entry.partition, entry.topic_id) {
            partition.complete_verification(pending.producer.0, pending.guard, result);
        }
    }
}
