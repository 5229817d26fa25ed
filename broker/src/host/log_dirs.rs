//! Locks and formats a node's directories at startup.

use controller::quorum::WriteHook;
use protocol::Uuid;
use rand::Rng;
use storage::{DynDisk, Identity, LogDir};

use super::disk_faults::open_disk;
use super::errors::StartError;
use super::kafka_data;
use crate::config::{BrokerConfig, LogConfig};
use crate::core::log_manager::{DirToLoad, StartupError, open_dirs};

/// A node's directories, locked from before the first write until the node stops.
pub(super) struct LockedDirs {
    pub(super) logs: LogDirs,
    /// Applies injected disk faults to the metadata log.
    pub(super) write_hook: WriteHook,
    /// Directories kept only for their locks.
    pub(super) locked: Vec<LogDir>,
}

/// The broker's log directories and their disk.
pub(super) struct LogDirs {
    pub(super) disk: DynDisk,
    /// `log.dirs`, in order. Empty on a controller-only node.
    pub(super) dirs: Vec<DirToLoad>,
}

impl LockedDirs {
    /// The directory ID of the metadata log directory.
    pub(super) fn metadata_directory_id(&self, config: &BrokerConfig) -> Uuid {
        let opened = self.logs.dirs.iter().filter_map(|dir| dir.opened.as_ref().ok());
        let dir = opened.chain(&self.locked).find(|dir| dir.path() == config.log.metadata_dir);
        dir.map_or(Uuid::ZERO, LogDir::directory_id)
    }
}

/// Resolves the directories against the working directory. As in Kafka, clients see and name them
/// by their absolute paths, with no trailing slash.
pub(super) fn make_dirs_absolute(log: &mut LogConfig) {
    for dir in log.dirs.iter_mut().chain([&mut log.metadata_dir]) {
        // Without a working directory, opening the path reports the error.
        if let Ok(absolute) = std::path::absolute(&*dir) {
            *dir = absolute.components().collect();
        }
    }
}

/// Locks the directories, verifies that they belong to this node and formats the empty ones, before
/// any data is written. The metadata directory must be usable; the others may be offline. They must
/// have passed [`kafka_data::verify`].
pub(super) fn lock_dirs(config: &BrokerConfig, cluster_id: &str) -> Result<LockedDirs, StartError> {
    let identity = Identity { cluster_id: cluster_id.to_owned(), node_id: config.node_id };
    let metadata = &config.log.metadata_dir;
    let (disk, write_hook) = open_disk(config)?;
    let logs = open_dirs(&disk, &config.log.dirs, &identity, new_uuid);
    let mut logs = logs.map_err(StartupError::from)?;
    let mut locked = Vec::new();
    if config.roles.controller {
        match logs.iter().position(|dir| dir.path == *metadata) {
            Some(at) if logs[at].opened.is_ok() => {}
            Some(at) => {
                let failed = logs.swap_remove(at);
                if let Err(error) = failed.opened {
                    return Err(StartupError::Dir(error.into()).into());
                }
            }
            None => {
                let dir = LogDir::open(&disk, metadata, &identity, new_uuid());
                locked.push(dir.map_err(StartupError::from)?);
            }
        }
    }
    for dir in logs.iter().filter_map(|dir| dir.opened.as_ref().ok()).chain(&locked) {
        // A disk that has failed is taken offline by its first real use.
        if let Err(error) = storage::internal::adjust_reserve(&disk, dir.path()) {
            tracing::warn!(%error, "failed to adjust the reserve of disk space");
        }
        kafka_data::adopt(dir.path())?;
    }
    if !config.roles.broker {
        locked.extend(logs.drain(..).filter_map(|dir| dir.opened.ok()));
    }
    Ok(LockedDirs { logs: LogDirs { disk, dirs: logs }, write_hook, locked })
}

pub(super) fn new_uuid() -> Uuid {
    let mut bytes = [0; 16];
    rand::rng().fill_bytes(&mut bytes);
    Uuid(bytes)
}
