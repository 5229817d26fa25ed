//! Queues changed partitions for the periodic tasks and the simulator's checker, so that they do
//! not visit idle ones.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use protocol::TopicPartition;

use super::Partition;

/// A task that has a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Task {
    /// Flushes, repairs and file deletion.
    Files,
    /// The check for lagging followers (H09).
    IsrCheck,
    /// The simulator's checker, which also learns of untracked access. Nothing is queued for it until
    /// it first takes its queue.
    Inspection,
}

const QUEUES: usize = 3;
const PERIODIC_TASKS: [Task; 2] = [Task::Files, Task::IsrCheck];

/// The partitions of one broker that each task has yet to visit.
#[derive(Debug, Default)]
pub(crate) struct ChangeQueues {
    names: [Mutex<BTreeSet<TopicPartition>>; QUEUES],
    /// Whether [`Task::Inspection`] runs.
    is_inspected: AtomicBool,
    log_start_moves: AtomicU64,
    /// Whether the high watermark checkpoints may be out of date. They list every partition, so one
    /// flag replaces a queue.
    needs_checkpoint: AtomicBool,
}

impl ChangeQueues {
    /// Empties a queue. Call [`Partition::on_dequeued`] before examining each partition.
    pub(crate) fn take(&self, task: Task) -> BTreeSet<TopicPartition> {
        if matches!(task, Task::Inspection) {
            self.is_inspected.store(true, Ordering::Relaxed);
        }
        std::mem::take(&mut *self.names[task as usize].lock())
    }

    /// Makes the next periodic checkpoint of the high watermarks run.
    pub(crate) fn request_checkpoint(&self) {
        // Loading first keeps busy partitions from contending for the cache line.
        if !self.needs_checkpoint.load(Ordering::Acquire) {
            self.needs_checkpoint.store(true, Ordering::Release);
        }
    }

    /// Clears the request. Call this before reading the high watermarks.
    pub(crate) fn take_checkpoint_request(&self) -> bool {
        self.needs_checkpoint.swap(false, Ordering::AcqRel)
    }

    /// The number of times that any log start offset has changed.
    pub(crate) fn log_start_moves(&self) -> u64 {
        self.log_start_moves.load(Ordering::Acquire)
    }
}

/// A partition's link to the queues.
#[derive(Debug, Default)]
pub(super) struct QueueEntry {
    queues: OnceLock<Arc<ChangeQueues>>,
    /// Lets a busy partition skip the queues' locks.
    is_queued: [AtomicBool; QUEUES],
}

impl Partition {
    /// Queues the partition for every task, now and after each change. It must already be in the
    /// partition table, where the tasks look it up.
    pub(crate) fn report_changes_to(&self, queues: &Arc<ChangeQueues>) {
        let _ = self.queue_entry.queues.set(queues.clone());
        self.enqueue_for_all();
    }

    /// Makes the task's next run visit this partition.
    pub(crate) fn enqueue(&self, task: Task) {
        if let Some(queues) = self.queue_entry.queues.get()
            && !self.queue_entry.is_queued[task as usize].swap(true, Ordering::AcqRel)
        {
            queues.names[task as usize].lock().insert(self.id.topic_partition.clone());
        }
    }

    /// Records that the task has taken the partition from its queue.
    pub(crate) fn on_dequeued(&self, task: Task) {
        self.queue_entry.is_queued[task as usize].swap(false, Ordering::AcqRel);
    }

    pub(super) fn enqueue_for_all(&self) {
        PERIODIC_TASKS.into_iter().for_each(|task| self.enqueue(task));
        self.enqueue_for_inspection();
        if let Some(queues) = self.queue_entry.queues.get() {
            queues.request_checkpoint();
        }
    }

    pub(super) fn enqueue_for_inspection(&self) {
        let queues = self.queue_entry.queues.get();
        if queues.is_some_and(|queues| queues.is_inspected.load(Ordering::Relaxed)) {
            self.enqueue(Task::Inspection);
        }
    }

    pub(super) fn on_log_start_moved(&self) {
        if let Some(queues) = self.queue_entry.queues.get() {
            queues.log_start_moves.fetch_add(1, Ordering::Release);
        }
    }
}
