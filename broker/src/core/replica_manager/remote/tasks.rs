//! The queue of periodic tasks: which one runs next, and what is reported when it fails (R08).
//!
//! Listing a partition takes time in proportion to its segments. A large one is therefore listed less
//! often, and copies many segments between two listings, which keeps the cost of a copy constant.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use controller::ImageDelta;
use controller::internal::RemoteWriters;
use replication::time::Instant;
use storage::internal::RemoteError;

use super::replica_task::{Copying, ReplicaTask, apply_tiering};
use super::{Lane, RemoteLogManager};
use crate::core::journal::EVENT_LOGGER;
use crate::core::partition::Partition;
use crate::core::replica_manager::ReplicaManager;

/// A partition is listed again after one copy for each of this many segments.
pub(super) const SEGMENTS_PER_COPY: usize = 32;
/// Rounds skip a partition for this long per segment after it has been listed.
pub(super) const PAUSE_PER_SEGMENT: Duration = Duration::from_micros(500);
/// A lasting stall is logged this often, because its cause can change while its reason does not.
const STALL_WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(super) enum Task {
    Sync(Arc<Partition>),
    Commit(Arc<Partition>, Copying),
    DeleteTopic(PathBuf),
}

impl RemoteLogManager {
    /// Queues the removal of deleted topics. Every broker does, because their replicas may be down.
    pub(crate) fn delete_topics(&self, delta: &ImageDelta) {
        for (id, topic) in &delta.deleted_topics {
            self.add_task(Task::DeleteTopic(self.tier().topic_dir(&topic.name, *id)));
        }
    }

    /// Queues a task for the partition, unless it has one.
    pub(super) fn schedule(&self, partition: &Arc<Partition>) {
        let was_busy = std::mem::replace(&mut partition.remote().is_busy, true);
        if !was_busy {
            self.add_task(Task::Sync(partition.clone()));
        }
    }

    fn add_task(&self, task: Task) {
        let now = self.now().monotonic;
        self.queues.lock().tasks.push_back((now, task));
        self.wake(Lane::Tasks);
    }

    pub(super) fn run_task(&self, replicas: &ReplicaManager) -> Option<Instant> {
        let now = self.now().monotonic;
        let mut queues = self.queues.lock();
        if queues.round.is_due(now) {
            let retried = std::mem::take(&mut queues.deleted_topics);
            queues.tasks.extend(retried.into_iter().map(|dir| (now, Task::DeleteTopic(dir))));
            queues.forget_unused_results(now);
            drop(queues);
            let mut due = replicas.online_partitions();
            due.retain(|partition| partition.remote().paused_until <= Some(now));
            due.iter().for_each(|partition| apply_tiering(replicas, partition));
            queues = self.queues.lock();
        }
        let due = queues.tasks.front().map(|(since, _)| *since + queues.fault.latency);
        if due.is_none_or(|due| due > now) {
            return due.into_iter().chain([queues.round.next]).min();
        }
        let (_, task) = queues.tasks.pop_front()?;
        drop(queues);
        let (partition, copying) = match task {
            Task::Sync(partition) => (partition, None),
            Task::Commit(partition, copying) => (partition, Some(copying)),
            Task::DeleteTopic(dir) => {
                if let Err(error) = self.delete_topic(replicas, &dir) {
                    tracing::info!(%error, "will retry removing a deleted topic from the remote tier");
                    self.queues.lock().deleted_topics.push(dir);
                }
                return Some(now);
            }
        };
        let task = ReplicaTask { remote: self, replicas, partition: &partition };
        let run = |()| copying.map_or_else(|| task.sync(), |copying| task.commit(copying));
        match self.check_available().and_then(run) {
            Ok(Some(next)) => self.add_task(next),
            Ok(None) => partition.remote().is_busy = false,
            Err(error) => {
                self.report(&partition, Some(error));
                partition.remote().is_busy = false;
            }
        }
        Some(now)
    }

    fn delete_topic(&self, replicas: &ReplicaManager, dir: &Path) -> Result<(), RemoteError> {
        self.check_available()?;
        let tier = self.tier();
        if tier.delete_topic(dir)? {
            let (node, dir) = (self.node, dir.display());
            tracing::info!(target: EVENT_LOGGER, %node, "deleted {dir}: the topic was deleted");
        } else if !RemoteWriters(&replicas.metadata().image).is_empty() {
            tier.check_present()?;
        }
        Ok(())
    }

    /// Sets why a partition cannot make progress, and logs that if it has changed or has lasted.
    pub(super) fn report(&self, partition: &Partition, error: Option<RemoteError>) {
        let reason = error.as_ref().map(RemoteError::reason);
        let (now, mut state) = (self.now().monotonic, partition.remote());
        let is_due = reason.is_some() && state.next_warning <= Some(now);
        if partition.is_removed() || (state.stall == reason && !is_due) {
            return;
        }
        (state.stall, state.next_warning) = (reason, Some(now + STALL_WARNING_INTERVAL));
        drop(state);
        let (name, node) = (&partition.id().topic_partition, self.node);
        match error {
            Some(error) => {
                tracing::warn!(target: EVENT_LOGGER, %node, "{name}: tiered storage is stalled: {error}")
            }
            None => {
                tracing::info!(target: EVENT_LOGGER, %node, "{name}: tiered storage has resumed")
            }
        }
    }
}
