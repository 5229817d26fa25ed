//! The log manager: the broker's log directories and the partition logs in them.
//!
//! It recovers logs at startup, places new ones, writes checkpoints, and runs flushing, retention
//! and compaction. It never calls the replica manager. Anything that affects replication or delayed
//! requests is appended to a list of `LogEvent`s, which the caller handles with no lock held.
//!
//! Lock order: cleaner, scrubber or mover, a partition's files, checkpoints, directories, then a partition or the
//! partition table. Only the first three are held across a sync, and requests and timers never take
//! them (`workers.rs`). The files of several partitions are locked in name order.

mod checkpoints;
mod cleaner;
mod damaged;
mod descriptors;
mod dirs;
mod file_deadlines;
mod flusher;
mod maintenance;
mod moves;
mod placement;
mod recovery;
mod scrubber;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use protocol::{NodeId, TopicId, TopicIdPartition, TopicPartition};
use replication::time::{Instant, Now};
use storage::DynDisk;

use crate::core::counts::ReplicaCounts;
use crate::core::host::Host;
use crate::core::partition::{ChangeQueues, DeferredEffects, Partition, Task};
use crate::core::settings::StaticConfigs;

pub(crate) use descriptors::RETRY_BACKOFF;
pub use dirs::{DirDescription, DirToLoad, open_dirs, previous_broker_epoch};
pub(crate) use maintenance::Periodic;
pub(crate) use placement::{CreateError, DirSizes};
pub use recovery::{LEADER_HIGH_WATERMARKS_KEY, OpenReplicas, StartupError};
pub use workers::DiskWorkers;

/// The broker settings that the log manager uses.
pub(crate) struct LogManagerConfig {
    pub(crate) node: NodeId,
    pub(crate) high_watermark_checkpoint_interval: Duration,
    pub(crate) recovery_point_checkpoint_interval: Duration,
    pub(crate) log_start_checkpoint_interval: Duration,
    pub(crate) retention_check_interval: Duration,
    pub(crate) static_configs: Arc<StaticConfigs>,
    pub(crate) rules: replication::Rules,
    /// Seeds the hash of the cleaner's offset map.
    pub(crate) seed: u64,
}

impl std::fmt::Debug for LogManagerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogManagerConfig")
            .field("node", &self.node)
            .field("static_configs", &controller::config::Redacted(&self.static_configs))
            .finish_non_exhaustive()
    }
}

/// A change to the logs that the layer above must react to.
#[derive(Debug)]
pub(crate) enum LogEvent {
    /// A log directory failed. These partitions were in it, and lookups report them as offline.
    DirFailed(Vec<Arc<Partition>>),
    /// An interrupted operation on this partition's log was repaired.
    Repaired(Arc<Partition>, DeferredEffects),
    /// This partition's log has been found to be damaged (D03).
    Damaged(Arc<Partition>),
    /// A requested flush of this partition's log has completed.
    Flushed(Arc<Partition>),
    /// This replica has moved, and the metadata does not have its directory id yet.
    Moved(TopicIdPartition, protocol::Uuid),
}

/// An entry in the partition table.
#[derive(Clone, Debug)]
pub(crate) enum Slot {
    Online(Arc<Partition>),
    /// The partition's log directory has failed (C08), or cannot hold it. Requests get
    /// `KAFKA_STORAGE_ERROR`.
    Offline(TopicId),
}

impl Slot {
    fn online(&self) -> Option<&Arc<Partition>> {
        match self {
            Slot::Online(partition) => Some(partition),
            Slot::Offline(_) => None,
        }
    }
}

/// Owns the log directories and the table of local partitions.
#[derive(Debug)]
pub struct LogManager {
    disk: DynDisk,
    config: LogManagerConfig,
    host: Host,
    dirs: Mutex<Vec<dirs::DirState>>,
    partitions: RwLock<BTreeMap<TopicPartition, Slot>>,
    /// Logs found at startup whose name is taken by a log with another topic id (I01).
    duplicates: Mutex<Vec<Arc<Partition>>>,
    changes: Arc<ChangeQueues>,
    /// Used only by maintenance, and taken before a partition or the partition table.
    file_deadlines: Mutex<file_deadlines::FileDeadlines>,
    schedule: Mutex<maintenance::Schedule>,
    /// Held while writing checkpoints, and while truncating or creating a log.
    checkpoints: Mutex<()>,
    /// When file descriptor exhaustion was last logged.
    exhaustion_logged_at: Mutex<Option<Instant>>,
    missing_files: Mutex<dirs::MissingFiles>,
    cleaner: Mutex<cleaner::Cleaner>,
    /// Logs with a corrupt or missing file, which the cleaner skips.
    uncleanable: Mutex<BTreeSet<TopicIdPartition>>,
    scrubber: Mutex<scrubber::Scrubber>,
    /// The logs that have failed a read, and wait for the scrubber.
    suspects: Mutex<BTreeSet<TopicPartition>>,
    /// Includes every damaged log. Taken before a partition.
    damaged: Mutex<BTreeMap<TopicIdPartition, Weak<Partition>>>,
    flush_queue: Mutex<flusher::FlushQueue>,
    moves: moves::Moves,
    workers: OnceLock<Box<dyn DiskWorkers>>,
    /// It is in the first log directory that could be loaded, and covers the logs of all.
    leader_high_watermarks: OnceLock<Arc<storage::log_dir::LeaderHighWatermarks>>,
    counts: Arc<ReplicaCounts>,
}

impl LogManager {
    /// Looks up a partition by name.
    pub(crate) fn get(&self, name: &TopicPartition) -> Option<Slot> {
        self.partitions.read().get(name).cloned()
    }

    fn online(&self, name: &TopicPartition) -> Option<Arc<Partition>> {
        match self.get(name)? {
            Slot::Online(partition) => Some(partition),
            Slot::Offline(_) => None,
        }
    }

    /// Takes the partitions queued for `task`, sorted by name. `None` means no longer online.
    pub(crate) fn take_changed(
        &self,
        task: Task,
    ) -> impl Iterator<Item = (TopicPartition, Option<Arc<Partition>>)> {
        self.changes.take(task).into_iter().map(move |name| {
            let partition = self.online(&name).inspect(|partition| partition.on_dequeued(task));
            (name, partition)
        })
    }

    /// The number of times that any log start offset has changed.
    pub(crate) fn log_start_moves(&self) -> u64 {
        self.changes.log_start_moves()
    }

    /// Adds a partition to the table, replacing any entry of the same name.
    pub(crate) fn insert(&self, partition: Arc<Partition>) {
        let name = partition.id().topic_partition.clone();
        self.partitions.write().insert(name, Slot::Online(partition.clone()));
        partition.report_changes_to(&self.changes);
    }

    /// Records that the log of a partition is in an offline directory.
    pub(crate) fn insert_offline(&self, id: &TopicIdPartition) {
        self.partitions.write().insert(id.topic_partition.clone(), Slot::Offline(id.topic_id));
    }

    /// Removes the entry with this name and topic id. Returns the partition if it was online.
    pub(crate) fn remove(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
    ) -> Option<Arc<Partition>> {
        let mut partitions = self.partitions.write();
        let (found_id, online) = match partitions.get(name)? {
            Slot::Online(found) => (found.id().topic_id, Some(found.clone())),
            Slot::Offline(id) => (*id, None),
        };
        if found_id != topic_id {
            return None;
        }
        partitions.remove(name);
        online
    }

    /// Whether there is a log with this name and topic id, possibly among the duplicates.
    pub(crate) fn has_log(&self, name: &TopicPartition, topic_id: TopicId) -> bool {
        let is_it = |log: &Arc<Partition>| {
            log.id().topic_id == topic_id && log.id().topic_partition == *name
        };
        matches!(self.get(name), Some(Slot::Online(log)) if is_it(&log))
            || self.duplicates.lock().iter().any(is_it)
    }

    /// Takes the logs that recovery left out of the table because their name was taken.
    pub(crate) fn take_duplicates(&self) -> Vec<Arc<Partition>> {
        std::mem::take(&mut *self.duplicates.lock())
    }

    /// Whether the table holds this instance of the partition.
    pub(crate) fn is_online(&self, partition: &Arc<Partition>) -> bool {
        let partitions = self.partitions.read();
        let slot = partitions.get(&partition.id().topic_partition);
        matches!(slot, Some(Slot::Online(online)) if Arc::ptr_eq(online, partition))
    }

    /// The partitions in online log directories, sorted by name.
    pub fn online_partitions(&self) -> Vec<Arc<Partition>> {
        let partitions = self.partitions.read();
        partitions.values().filter_map(Slot::online).cloned().collect()
    }

    /// The online partitions of one topic, sorted by index.
    pub(crate) fn online_partitions_of(&self, topic: &str) -> Vec<Arc<Partition>> {
        let names = TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX);
        let partitions = self.partitions.read();
        partitions.range(names).filter_map(|(_, slot)| slot.online().cloned()).collect()
    }

    /// The disk that holds the logs.
    pub(crate) fn disk(&self) -> &DynDisk {
        &self.disk
    }

    /// The number of log files: one per segment. A disk with a file cache keeps fewer open.
    pub fn open_log_files(&self) -> usize {
        let partitions = self.online_partitions();
        partitions.iter().map(|partition| partition.lock().untracked().log.segment_count()).sum()
    }

    /// The number of partitions in failed log directories.
    pub fn offline_count(&self) -> usize {
        let partitions = self.partitions.read();
        partitions.values().filter(|slot| matches!(slot, Slot::Offline(_))).count()
    }

    fn now(&self) -> Now {
        self.host.clock.now()
    }
}
