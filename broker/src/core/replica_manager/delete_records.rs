//! DeleteRecords: the leader commits the offset to the metadata, and responds once every live replica
//! has made it its durable log start offset (I02).

use std::sync::Arc;
use std::time::Duration;

use protocol::{ErrorCode, Offset, TopicPartition, Uuid};
use replication::{LogFacts, PartitionError};
use storage::internal::{durable_log_start, is_manifest_owed};

use super::ReplicaManager;
use super::append::log_error_code;
use super::delayed::{DelayedDeleteRecords, DelayedRequest, WaitingDeletion};
use crate::core::internal_topics::is_internal_in;
use crate::core::partition::{Partition, Replica};

/// How long a request waits at least for the controller and the leader's own manifest.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The result for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeleteRecordsOutcome {
    /// The error code; `NONE` on success.
    pub error: ErrorCode,
    /// The lowest log start offset among live replicas; -1 on any error except a timeout.
    pub low_watermark: Offset,
}

impl DeleteRecordsOutcome {
    /// An error result.
    pub fn refused(error: ErrorCode) -> Self {
        Self { error, low_watermark: Offset::NONE }
    }
}

/// Receives the results, in request order.
pub type DeleteRecordsReply = Box<dyn FnOnce(Vec<DeleteRecordsOutcome>) + Send>;

impl ReplicaManager {
    /// Deletes the records below the given offsets; -1 stands for the high watermark.
    pub fn delete_records(
        self: &Arc<Self>,
        timeout: Duration,
        partitions: Vec<(TopicPartition, Offset)>,
        reply: DeleteRecordsReply,
    ) -> Option<DelayedRequest> {
        let mut outcomes = Vec::with_capacity(partitions.len());
        let mut waiting = Vec::new();
        for (name, requested) in &partitions {
            match self.delete_below(name, *requested) {
                Ok((partition, required)) => {
                    waiting.push(WaitingDeletion { at: outcomes.len(), partition, required });
                    outcomes.push(DeleteRecordsOutcome::refused(ErrorCode::RequestTimedOut));
                }
                Err(error) => outcomes.push(DeleteRecordsOutcome::refused(error)),
            }
        }
        let manager = Arc::downgrade(self);
        let low_watermark = Arc::new(move |partition: &Partition, required| {
            let manager = manager.upgrade().ok_or(PartitionError::NotLeaderOrFollower)?;
            if partition.is_removed() {
                return Err(PartitionError::NotLeaderOrFollower);
            }
            let metadata = manager.metadata();
            let replica = partition.lock();
            let durable =
                LogFacts { log_start: durable_log_start(&replica.log), ..replica.facts() };
            replica.state.deletion_progress(required, &durable, metadata.as_ref())
        });
        // Kafka responds at once in this case, so the request's timeout may be zero.
        let awaits_no_follower =
            waiting.iter().all(|WaitingDeletion { partition, required, .. }| {
                let (metadata, replica) = (self.metadata(), partition.lock());
                let deleted = LogFacts { log_start: *required, ..replica.facts() };
                let low = replica.state.low_watermark(&deleted, metadata.as_ref());
                low.is_ok_and(|low| low >= *required)
            });
        let timeout = if awaits_no_follower { timeout.max(COMMIT_TIMEOUT) } else { timeout };
        let deletion = DelayedDeleteRecords { waiting, outcomes, low_watermark, reply };
        if deletion.is_complete() {
            self.complete_delete_records(deletion);
            return None;
        }
        let keys = deletion.keys();
        let deadline = self.now().monotonic + timeout;
        match self.park(&self.deletions, deletion, &keys, deadline) {
            Ok(handle) => {
                let manager = Arc::downgrade(self);
                Some(DelayedRequest::new(move || {
                    if let Some(manager) = manager.upgrade() {
                        drop(manager.deletions.cancel(&handle));
                    }
                }))
            }
            Err(deletion) => {
                self.complete_delete_records(deletion);
                None
            }
        }
    }

    pub(super) fn complete_delete_records(&self, deletion: DelayedDeleteRecords) {
        let (outcomes, reply) = deletion.finish();
        reply(outcomes);
    }

    fn delete_below(
        &self,
        name: &TopicPartition,
        requested: Offset,
    ) -> Result<(Arc<Partition>, Offset), ErrorCode> {
        let metadata = self.metadata();
        if is_internal_in(&metadata.image, &name.topic) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let partition = self.partition(name, Uuid::ZERO).map_err(super::LookupError::code)?;
        if !partition.settings().log.delete {
            return Err(ErrorCode::PolicyViolation);
        }
        let mut replica = partition.lock();
        let facts = replica.facts();
        let target =
            replica.state.delete_records_target(requested, &facts).map_err(|error| error.code())?;
        let effects = replica.state.delete_records(target, &facts, metadata.as_ref());
        let deferred = replica.apply_effects(effects);
        self.flush_log_start(&partition, &replica);
        drop(replica);
        let deferred = deferred.map_err(|error| {
            if error.is_file_error() {
                self.on_storage_failure(&partition, &error);
            }
            log_error_code(&error)
        })?;
        self.apply_deferred(&partition, deferred);
        Ok((partition, target))
    }

    /// Has a leader's new log start offset written to its manifest.
    pub(super) fn flush_log_start(&self, partition: &Arc<Partition>, replica: &Replica) {
        if is_manifest_owed(&replica.log) {
            self.logs.request_flush(partition);
        }
    }
}
