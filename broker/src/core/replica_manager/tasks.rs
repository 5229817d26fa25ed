//! Runs one piece of periodic work on demand, so that a simulation can choose when it happens.

use std::sync::Arc;
use std::time::Duration;

use protocol::{NodeId, Offset};
use storage::FlushScope;

use super::ReplicaManager;
use crate::core::partition::{Partition, Task};

/// Work that a broker otherwise does when a timer fires or a client requests it.
#[derive(Clone, Debug)]
pub enum ReplicaTask {
    /// Checks the ISR as if these followers had not caught up for `replica.lag.time.max.ms`.
    ExpireFollowers(Vec<NodeId>),
    /// Writes `leader-epoch-checkpoint`, and syncs the rolled segments.
    CheckpointEpochs,
    /// Writes `log-start-offset-checkpoint`.
    CheckpointLogStarts,
    /// Writes `replication-offset-checkpoint`.
    CheckpointHighWatermarks,
    /// Raises a leader's log start offset to its high watermark.
    DeleteRecords,
    /// Deletes the segments that breach retention.
    Retention,
}

/// Runs `task` for `partition`. Checkpoints of a log directory, and retention, cover all its logs.
pub fn run_task(replicas: &Arc<ReplicaManager>, partition: &Partition, task: &ReplicaTask) {
    let now = replicas.now();
    match task {
        ReplicaTask::ExpireFollowers(followers) => {
            for follower in followers {
                replication::internal::expire_follower(&mut partition.lock().state, *follower);
            }
            partition.enqueue(Task::IsrCheck);
            replicas.shrink_isrs(now);
        }
        ReplicaTask::CheckpointEpochs => {
            let flushed = partition.lock_files().flush(FlushScope::Rolled);
            flushed.unwrap_or_else(|error| replicas.on_storage_failure(partition, &error));
        }
        ReplicaTask::CheckpointLogStarts => {
            replicas.with_logs(|logs, events| logs.checkpoint_log_starts(events));
        }
        ReplicaTask::CheckpointHighWatermarks => replicas.checkpoint_high_watermarks(),
        ReplicaTask::DeleteRecords => {
            let all = vec![(partition.id().topic_partition.clone(), Offset::NONE)];
            replicas.delete_records(Duration::ZERO, all, Box::new(drop));
        }
        ReplicaTask::Retention => {
            replicas.with_logs(|logs, events| logs.delete_old_segments(now, events));
        }
    }
}
