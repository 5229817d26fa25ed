//! Selects the node's disk: the plain file system, or one that its supervisor injects faults into.

use controller::quorum::WriteHook;
use storage::faults::{FaultDir, FaultyDisk};
use storage::{DynDisk, LogError, RealDisk};

use crate::config::BrokerConfig;

/// The key that names the node's [`FaultDir`]. Without it, disk faults are off and cost nothing.
pub const FAULT_DIR_KEY: &str = "highwater.storage.faults.dir";

/// Returns the disk of the log directories, and the hook that applies its faults to the metadata
/// log.
pub(super) fn open_disk(config: &BrokerConfig) -> Result<(DynDisk, WriteHook), LogError> {
    let Some(path) = config.properties.get(FAULT_DIR_KEY).filter(|path| !path.is_empty()) else {
        return Ok((DynDisk::new(RealDisk), WriteHook::default()));
    };
    let disk = FaultyDisk::new(&FaultDir::new(path)).map_err(|source| LogError::Storage {
        path: path.into(),
        action: "open the disk fault directory",
        source,
    })?;
    Ok((DynDisk::new(disk.clone()), WriteHook::new(move || disk.before_durable_write())))
}
