//! Locks and formats a node's directories at startup, and determines its cluster ID.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};

use protocol::Uuid;
use rand::RngCore;
use storage::{DynDisk, Identity, LogDir, RealDisk, checkpoint};

use super::errors::StartError;
use crate::config::BrokerConfig;
use crate::core::log_manager::{DirToLoad, StartupError, open_dirs};

/// Determines the cluster ID when none is configured. It is read from a formatted log directory if
/// there is one. Otherwise it is derived from the initial quorum, so that all nodes agree on it
/// without a format step.
///
/// # Errors
/// A `meta.properties` file is malformed.
pub fn cluster_id_of(config: &BrokerConfig) -> Result<String, storage::LogError> {
    for dir in &config.log.dirs {
        match checkpoint::read_meta_properties(&RealDisk, dir) {
            Ok(Some(meta)) => return Ok(meta.cluster_id),
            // Unformatted or offline; try the next directory.
            Ok(None) | Err(storage::LogError::Storage { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    // Bootstrap servers come first: a controller that joins later has no
    // `controller.quorum.voters`.
    let first = ["controller.quorum.bootstrap.servers", "controller.quorum.voters"];
    let named = first.iter().filter_map(|key| config.properties.get(*key));
    let voters = named.map(String::as_str).find(|text| !text.is_empty()).unwrap_or_default();
    let mut bytes = [0; 16];
    for (at, half) in bytes.chunks_mut(8).enumerate() {
        let mut hasher = DefaultHasher::new();
        (at, "highwater", voters).hash(&mut hasher);
        half.copy_from_slice(&hasher.finish().to_be_bytes());
    }
    Ok(Uuid(bytes).to_base64())
}

/// A node's directories, locked from before the first write until the node stops.
pub(super) struct LockedDirs {
    /// `log.dirs`, in order. Empty on a controller-only node.
    pub(super) logs: Vec<DirToLoad>,
    /// Directories kept only for their locks.
    pub(super) locked: Vec<LogDir>,
}

impl LockedDirs {
    /// The directory ID of the metadata log directory.
    pub(super) fn metadata_directory_id(&self, config: &BrokerConfig) -> Uuid {
        let opened = self.logs.iter().filter_map(|dir| dir.opened.as_ref().ok());
        let dir = opened.chain(&self.locked).find(|dir| dir.path() == config.log.metadata_dir);
        dir.map_or(Uuid::ZERO, LogDir::directory_id)
    }
}

/// Locks the directories, verifies that they belong to this node and formats the empty ones, before
/// any data is written. The metadata directory must be usable; the others may be offline.
pub(super) fn lock_dirs(config: &BrokerConfig, cluster_id: &str) -> Result<LockedDirs, StartError> {
    let identity = Identity { cluster_id: cluster_id.to_owned(), node_id: config.node_id };
    let metadata = &config.log.metadata_dir;
    let disk = DynDisk::new(RealDisk);
    let logs = open_dirs(&disk, &config.log.dirs, &identity, new_uuid);
    let logs = logs.map_err(StartupError::from)?;
    let mut dirs = LockedDirs { logs, locked: Vec::new() };
    if config.roles.controller {
        match dirs.logs.iter().position(|dir| dir.path == *metadata) {
            Some(at) if dirs.logs[at].opened.is_ok() => {}
            Some(at) => {
                let failed = dirs.logs.swap_remove(at);
                if let Err(error) = failed.opened {
                    return Err(StartupError::Dir(error.into()).into());
                }
            }
            None => {
                let dir = LogDir::open(&disk, metadata, &identity, new_uuid());
                dirs.locked.push(dir.map_err(StartupError::from)?);
            }
        }
    }
    if !config.roles.broker {
        dirs.locked.extend(dirs.logs.drain(..).filter_map(|dir| dir.opened.ok()));
    }
    Ok(dirs)
}

pub(super) fn new_uuid() -> Uuid {
    let mut bytes = [0; 16];
    rand::rng().fill_bytes(&mut bytes);
    Uuid(bytes)
}
