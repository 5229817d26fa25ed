//! Moves replicas between log directories (KIP-113).
//!
//! A request only records the wanted directory. The maintenance job copies the logs, one at a time
//! (`mover.rs`), and [`storage::LogMove`] describes why each step is crash-safe. A log is not
//! compacted while it waits or moves, because a segment swap restarts its copy.

mod mover;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{ErrorCode, TopicIdPartition, TopicPartition, Uuid};
use storage::MoveProgress;
use storage::moves::{MovedLog, recover_moves};

use super::{DirToLoad, LogManager, Slot, StartupError};
use crate::core::partition::Partition;

/// Bounds the directories remembered for replicas that are not on this broker yet.
const MAX_PREFERENCES: usize = 10_000;

/// The requested and running moves. Lock order: `mover`, any other lock, then `requests`.
#[derive(Debug, Default)]
pub(super) struct Moves {
    requests: Mutex<BTreeMap<TopicPartition, FutureReplica>>,
    /// The directory ids in which to create replicas that are assigned to this broker later.
    preferences: Mutex<BTreeMap<TopicPartition, Uuid>>,
    /// Held during disk I/O.
    mover: Mutex<mover::Mover>,
}

/// A replica's copy in the log directory that it is moving to.
#[derive(Clone, Debug)]
pub(crate) struct FutureReplica {
    pub(crate) partition: Arc<Partition>,
    /// The index of the destination.
    pub(crate) dir: usize,
    pub(crate) progress: MoveProgress,
}

/// The moves that were in progress when the broker stopped.
pub(super) struct InterruptedMoves {
    restart: Vec<(TopicPartition, usize)>,
    moved: Vec<MovedLog>,
}

impl LogManager {
    /// The index of the online log directory at `path`.
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND` or `KAFKA_STORAGE_ERROR`.
    pub(crate) fn find_dir(&self, path: &str) -> Result<usize, ErrorCode> {
        let dirs = self.dirs.lock();
        // Kafka lists directories without a trailing slash, and accepts only that form.
        let is_named = |dir: &Path| {
            dir.as_os_str() == path || (dir == Path::new(path) && !path.ends_with('/'))
        };
        match dirs.iter().position(|state| is_named(&state.path)) {
            None => Err(ErrorCode::LogDirNotFound),
            Some(at) if dirs[at].offline => Err(ErrorCode::KafkaStorageError),
            Some(at) => Ok(at),
        }
    }

    /// Requests that the replica be in directory `dir`. This replaces any earlier request, so
    /// naming the current directory cancels a move.
    pub(crate) fn request_move(&self, partition: Arc<Partition>, dir: usize) {
        let name = partition.id().topic_partition.clone();
        let mut requests = self.moves.requests.lock();
        if !requests.get(&name).is_some_and(|request| request.is_for(&partition, dir)) {
            requests
                .insert(name, FutureReplica { partition, dir, progress: MoveProgress::default() });
        }
        drop(requests);
        self.wake_maintenance_by(self.now().monotonic);
    }

    /// Remembers where to create a replica that is not on this broker yet.
    pub(crate) fn prefer_dir(&self, name: TopicPartition, dir: usize) {
        let id = self.dir_id(dir);
        let mut preferences = self.moves.preferences.lock();
        if preferences.len() >= MAX_PREFERENCES && !preferences.contains_key(&name) {
            preferences.pop_first();
        }
        preferences.insert(name, id);
    }

    /// Takes the id of the directory that was requested for a new replica.
    pub(super) fn take_preferred_dir(&self, name: &TopicPartition) -> Option<Uuid> {
        self.moves.preferences.lock().remove(name)
    }

    /// The moves that have not switched to their destination yet, sorted by partition.
    pub(crate) fn future_replicas(&self) -> Vec<FutureReplica> {
        self.moves.requests.lock().values().filter(|it| it.is_pending()).cloned().collect()
    }

    pub(super) fn is_moving(&self, partition: &Partition) -> bool {
        self.moves.requests.lock().contains_key(&partition.id().topic_partition)
    }

    /// Resolves interrupted moves before any log is loaded. A directory that fails starts offline.
    pub(super) fn recover_moves(
        &self,
        dirs: &mut [DirToLoad],
    ) -> Result<InterruptedMoves, StartupError> {
        let opened: Vec<_> = dirs.iter().map(|dir| dir.opened.as_ref().ok()).collect();
        let recovered = recover_moves(&self.disk, &opened);
        for (at, error) in recovered.failed {
            if error.is_out_of_descriptors() {
                return Err(StartupError::NoDescriptor(error));
            }
            dirs[at].opened = Err(error);
        }
        Ok(InterruptedMoves { restart: recovered.restart, moved: recovered.moved })
    }

    /// Continues interrupted moves once the logs are loaded.
    pub(super) fn resume_moves(&self, moves: InterruptedMoves) {
        for (name, dir) in moves.restart {
            if let Some(Slot::Online(partition)) = self.get(&name) {
                self.request_move(partition, dir);
            }
        }
        for moved in &moves.moved {
            // The metadata may still name the source, where an empty log must not be created.
            if self.get(&moved.partition).is_none() {
                self.insert_offline(&id_of(moved));
            }
        }
        self.moves.mover.lock().moved = moves.moved;
    }
}

impl FutureReplica {
    fn is_for(&self, partition: &Arc<Partition>, dir: usize) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.dir == dir
    }

    fn is_pending(&self) -> bool {
        self.dir != self.partition.dir() && !self.partition.is_removed()
    }
}

fn id_of(moved: &MovedLog) -> TopicIdPartition {
    TopicIdPartition { topic_id: moved.topic_id, topic_partition: moved.partition.clone() }
}
