//! Log directories and their failure handling (C08, KIP-112, KIP-858).
//!
//! A failure takes only that directory's replicas offline. They return `KAFKA_STORAGE_ERROR`, stop
//! fetching, and are never recreated in another directory (KAFKA-16234). An immediate heartbeat
//! informs the controller, which elects new leaders. The directory stays offline until restart. An
//! I/O error at startup has the same effect. A file that is damaged or missing fails only the requests that
//! read it, and its log is scrubbed (D03). Under Kafka's rules a corrupt file fails the directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use protocol::{BrokerEpoch, Uuid};
use replication::time::Instant;
use storage::internal::{may_be_damage, missing_file};
use storage::{Disk, DynDisk, Identity, LogDir, LogDirError, LogError};

use super::{LogEvent, LogManager, Slot};
use crate::core::partition::Partition;

/// How often a missing file is logged, since clients retry their fetches.
const MISSING_FILE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The missing segment files that have been logged in the current interval.
#[derive(Debug, Default)]
pub(super) struct MissingFiles {
    logged: BTreeSet<PathBuf>,
    until: Option<Instant>,
}

impl MissingFiles {
    fn should_log(&mut self, path: &Path, now: Instant) -> bool {
        if self.until.is_none_or(|until| now >= until) {
            *self = Self { logged: BTreeSet::new(), until: Some(now + MISSING_FILE_LOG_INTERVAL) };
        }
        self.logged.insert(path.to_path_buf())
    }
}

/// The result of opening and locking one entry of `log.dirs`.
#[derive(Debug)]
pub struct DirToLoad<D: Disk = DynDisk> {
    /// The directory's path.
    pub path: PathBuf,
    /// The open directory, or the I/O error.
    pub opened: Result<LogDir<D>, LogError>,
}

/// Opens and locks the directories, assigning missing directory ids from `new_id`. An I/O failure
/// in one does not affect the others.
///
/// # Errors
/// A directory belongs to another node or cluster, is locked by another process, or has an invalid
/// `meta.properties`. As in Kafka, the node must not start.
pub fn open_dirs<D: Disk>(
    disk: &D,
    paths: &[PathBuf],
    identity: &Identity,
    mut new_id: impl FnMut() -> Uuid,
) -> Result<Vec<DirToLoad<D>>, LogDirError> {
    let mut dirs = Vec::with_capacity(paths.len());
    for path in paths {
        let opened = match LogDir::open(disk, path, identity, new_id()) {
            Ok(dir) => Ok(dir),
            Err(LogDirError::Log(error @ LogError::Storage { .. }))
                if !error.is_out_of_descriptors() =>
            {
                Err(error)
            }
            Err(fatal) => return Err(fatal),
        };
        dirs.push(DirToLoad { path: path.clone(), opened });
    }
    Ok(dirs)
}

/// The broker epoch in the clean shutdown markers of all usable directories, or -1 if one is
/// missing, they differ or a log was deleted since. It proves to the controller that no data was
/// lost (C06).
pub fn previous_broker_epoch<D: Disk>(dirs: &[DirToLoad<D>]) -> BrokerEpoch {
    let working = dirs.iter().filter_map(|dir| dir.opened.as_ref().ok());
    let is_complete = || {
        // A directory whose checkpoint is unreadable goes offline when it is loaded.
        let mut logs =
            working.clone().flat_map(|dir| dir.checkpointed_partitions().unwrap_or_default());
        logs.all(|log| working.clone().any(|dir| dir.holds(&log, Uuid::ZERO)))
    };
    let mut epochs = working
        .clone()
        .map(|dir| dir.clean_shutdown().map_or(BrokerEpoch::NONE, |left| left.broker_epoch));
    let first = epochs.next().unwrap_or(BrokerEpoch::NONE);
    let is_clean = first != BrokerEpoch::NONE && epochs.all(|epoch| epoch == first);
    if is_clean && is_complete() { first } else { BrokerEpoch::NONE }
}

/// A log directory and whether it is offline.
#[derive(Debug)]
pub(super) struct DirState {
    pub(super) path: PathBuf,
    /// Zero when the directory could never be opened.
    pub(super) id: Uuid,
    /// `None` if the directory could not be opened. It stays locked after a failure.
    pub(super) dir: Option<Arc<LogDir>>,
    pub(super) offline: bool,
    /// Counts the partition directories renamed as deleted or stray. The directory needs syncing
    /// while this is ahead of `synced_renames`.
    pub(super) renames: u64,
    pub(super) synced_renames: u64,
    /// Logs set aside as strays since the last warning about them.
    pub(super) new_strays: usize,
}

/// A log directory as reported by DescribeLogDirs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirDescription {
    /// The directory's path.
    pub path: String,
    /// Whether the directory has failed.
    pub is_offline: bool,
    /// Total and usable space on its volume, if known.
    pub space: Option<storage::DiskSpace>,
}

impl LogManager {
    /// The online directories with their indexes, for I/O without the lock on the list.
    pub(super) fn open_dirs(&self) -> BTreeMap<usize, Arc<LogDir>> {
        let dirs = self.dirs.lock();
        let online = dirs.iter().enumerate().filter(|(_, state)| !state.offline);
        online.filter_map(|(at, state)| Some((at, state.dir.clone()?))).collect()
    }

    /// Takes the partition's log directory offline after an I/O error (C08). Errors on a removed
    /// partition are expected and ignored, because its files may be deleted while still in use.
    pub(crate) fn on_storage_failure(
        &self,
        partition: &Partition,
        error: &LogError,
        events: &mut Vec<LogEvent>,
    ) {
        let name = &partition.id().topic_partition;
        if partition.is_removed() {
            tracing::debug!(
                partition = %name, %error,
                "ignoring an I/O error on a removed partition"
            );
            return;
        }
        if self.repairs_damage() && may_be_damage(error) {
            tracing::debug!(partition = %name, %error, "a file may be damaged");
            return self.suspect(partition);
        }
        self.on_dir_error(partition.dir(), error, name, events);
    }

    /// Takes directory `dir` offline, unless the error is file descriptor exhaustion or a missing
    /// segment file. `what` is context for the log message.
    pub(super) fn on_dir_error(
        &self,
        dir: usize,
        error: &LogError,
        what: &dyn Display,
        events: &mut Vec<LogEvent>,
    ) {
        if error.is_out_of_descriptors() {
            self.on_descriptors_exhausted(error);
        } else if let Some(path) = missing_file(error) {
            if self.missing_files.lock().should_log(path, self.now().monotonic) {
                tracing::error!(
                    partition = %what, path = %path.display(),
                    "a segment file is missing, so reads that need it fail with KAFKA_STORAGE_ERROR; \
                     restore the file, or delete the records up to the next segment"
                );
            }
        } else {
            self.on_dir_failure(dir, &format!("{what}: {error}"), events);
        }
    }

    /// Fails the enclosing log directory after a read error while sending a response (F08).
    pub(crate) fn on_read_error(&self, path: &Path, error: &io::Error, events: &mut Vec<LogEvent>) {
        if storage::is_out_of_descriptors(error) {
            return;
        }
        let is_short = self.repairs_damage() && error.kind() == io::ErrorKind::UnexpectedEof;
        let mut partitions = is_short.then(|| self.online_partitions()).into_iter().flatten();
        if let Some(partition) = partitions.find(|partition| partition.lock().log.dir() == path) {
            return self.suspect(&partition);
        }
        let dir = self.dirs.lock().iter().position(|state| path.starts_with(&state.path));
        if let Some(dir) = dir {
            self.on_dir_failure(dir, &format!("{}: {error}", path.display()), events);
        }
    }

    /// Marks the directory and all its partitions offline.
    pub(super) fn on_dir_failure(&self, dir: usize, what: &str, events: &mut Vec<LogEvent>) {
        let failed = {
            let mut dirs = self.dirs.lock();
            let Some(state) = dirs.get_mut(dir).filter(|state| !state.offline) else {
                return;
            };
            state.offline = true;
            let path = state.path.display();
            tracing::error!(
                dir = %path,
                "log directory failed; taking its replicas offline: {what}"
            );
            state.dir.clone()
        };
        if let Some(failed) = failed {
            // The page cache can drop a write that has failed (C09).
            failed.set_incarnations(&[]);
        }
        let mut lost: Vec<Arc<Partition>> = Vec::new();
        {
            let mut partitions = self.partitions.write();
            for slot in partitions.values_mut() {
                let Slot::Online(partition) = slot else {
                    continue;
                };
                if partition.dir() == dir {
                    lost.push(partition.clone());
                    *slot = Slot::Offline(partition.id().topic_id);
                }
            }
        }
        events.push(LogEvent::DirFailed(lost));
    }

    /// The ids of the log directories that failed, for the controller.
    pub fn offline_dirs(&self) -> Vec<Uuid> {
        let dirs = self.dirs.lock();
        let offline = dirs.iter().filter(|state| state.offline && !state.id.is_zero());
        offline.map(|state| state.id).collect()
    }

    /// The ids of the online log directories, in `log.dirs` order.
    pub fn online_dirs(&self) -> Vec<Uuid> {
        let dirs = self.dirs.lock();
        dirs.iter().filter(|state| !state.offline).map(|state| state.id).collect()
    }

    /// Whether every log directory has failed. The broker should then exit, so that its partitions
    /// get new leaders (C08).
    pub fn have_all_dirs_failed(&self) -> bool {
        let dirs = self.dirs.lock();
        !dirs.is_empty() && dirs.iter().all(|state| state.offline)
    }

    /// Whether the log directory at `path` failed.
    pub fn has_dir_failed(&self, path: &Path) -> bool {
        self.dirs.lock().iter().any(|state| state.offline && state.path == path)
    }

    /// Whether a missing log assigned to the directory `assigned` might be in an offline directory.
    pub(crate) fn may_be_offline(&self, assigned: Uuid) -> bool {
        let dirs = self.dirs.lock();
        let is_online = dirs.iter().any(|dir| !dir.offline && dir.id == assigned);
        !is_online && dirs.iter().any(|dir| dir.offline)
    }

    /// The id of the directory with index `dir`.
    pub(crate) fn dir_id(&self, dir: usize) -> Uuid {
        self.dirs.lock().get(dir).map_or(Uuid::ZERO, |state| state.id)
    }

    /// The log directories, in the order of `log.dirs`.
    pub fn describe_dirs(&self) -> Vec<DirDescription> {
        let dirs: Vec<_> =
            self.dirs.lock().iter().map(|state| (state.path.clone(), state.offline)).collect();
        let describe = |(path, is_offline): (PathBuf, bool)| DirDescription {
            path: path.display().to_string(),
            is_offline,
            space: self.disk.space(&path).ok().flatten(),
        };
        dirs.into_iter().map(describe).collect()
    }
}
