//! An index of the partitions whose files need maintenance, updated from the queue of changed
//! partitions so that a scan does not visit idle ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::TopicPartition;
use replication::time::Instant;
use storage::Log;
use storage::internal::{is_manifest_owed, is_manifest_stale};

use super::LogManager;
use crate::core::partition::{Partition, Task};

/// Recovery does not need these writes, so thousands of new leaders must not saturate the disk.
const MAX_EPOCH_CHECKPOINTS_PER_SCAN: usize = 16;

#[derive(Debug, Default)]
pub(super) struct FileDeadlines {
    /// The same entries, in two orders.
    by_name: BTreeMap<TopicPartition, Instant>,
    by_time: BTreeSet<(Instant, TopicPartition)>,
    /// The partitions whose `leader-epoch-checkpoint` or manifest is out of date.
    new_epochs: BTreeSet<TopicPartition>,
}

impl FileDeadlines {
    fn set(&mut self, name: TopicPartition, deadline: Option<Instant>, has_new_epochs: bool) {
        let before = match deadline {
            Some(at) => self.by_name.insert(name.clone(), at),
            None => self.by_name.remove(&name),
        };
        if before != deadline {
            if let Some(at) = before {
                self.by_time.remove(&(at, name.clone()));
            }
            self.by_time.extend(deadline.map(|at| (at, name.clone())));
        }
        if has_new_epochs {
            self.new_epochs.insert(name);
        } else {
            self.new_epochs.remove(&name);
        }
    }
}

/// The result of a scan.
pub(super) struct DueFiles {
    /// The partitions to maintain now, sorted by name.
    pub(super) partitions: Vec<Arc<Partition>>,
    /// The earliest deadline of the others.
    pub(super) next: Option<Instant>,
    /// Whether some epoch checkpoints were left for the next scan.
    pub(super) has_more_epochs: bool,
}

impl LogManager {
    pub(super) fn due_files(&self, now: Instant) -> DueFiles {
        let mut index = self.file_deadlines.lock();
        for (name, partition) in self.take_changed(Task::Files) {
            let (deadline, has_new_epochs) = partition.map_or((None, false), |partition| {
                let deadline = files_deadline(&partition, now);
                let log = &partition.lock().log;
                (deadline, log.has_unflushed_epochs() || is_manifest_stale(log))
            });
            index.set(name, deadline, has_new_epochs);
        }
        let overdue = index.by_time.iter().take_while(|(at, _)| *at <= now).map(|(_, name)| name);
        let epochs = index.new_epochs.iter().take(MAX_EPOCH_CHECKPOINTS_PER_SCAN);
        let names: BTreeSet<&TopicPartition> = overdue.chain(epochs).collect();
        let partitions: Vec<_> = names.into_iter().filter_map(|name| self.online(name)).collect();
        DueFiles {
            partitions,
            next: index.by_time.iter().map(|(at, _)| *at).find(|at| *at > now),
            has_more_epochs: index.new_epochs.len() > MAX_EPOCH_CHECKPOINTS_PER_SCAN,
        }
    }
}

/// When a partition's files next need maintenance.
pub(super) fn files_deadline(partition: &Partition, now: Instant) -> Option<Instant> {
    let log: &Log = &partition.lock().log;
    // The pending sync of a new log belongs to its creation.
    let needs_sync = log.has_pending_sync() && partition.is_durable();
    if log.is_interrupted() || log.has_unflushed_segments() || needs_sync || is_manifest_owed(log) {
        return Some(now);
    }
    log.next_flush().into_iter().chain(log.next_file_removal()).min()
}
