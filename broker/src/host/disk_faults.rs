//! Selects the node's disk: the plain file system, or one that its supervisor injects faults into.

use controller::gate::Gate;
use controller::quorum::WriteHook;
use storage::faults::{FaultDir, FaultyDisk};
use storage::{DynDisk, LogError, RealDisk};

use super::gated_disk::Gated;
use crate::config::BrokerConfig;

/// The key that names the node's [`FaultDir`]. Without it, disk faults are off and cost nothing.
pub const FAULT_DIR_KEY: &str = "highwater.storage.faults.dir";

/// Returns the disk of the log directories, and the hook that applies its faults to the metadata
/// log.
pub(super) fn open_disk(config: &BrokerConfig) -> Result<(DynDisk, WriteHook), LogError> {
    let open = |path: &str| {
        FaultyDisk::new(&FaultDir::new(path)).map_err(|source| LogError::Storage {
            path: path.into(),
            action: "open the disk fault directory",
            source,
        })
    };
    let path = config.properties.get(FAULT_DIR_KEY).filter(|path| !path.is_empty());
    let faulty = path.map(|path| open(path)).transpose()?;
    let disk = faulty.clone().map_or_else(|| DynDisk::new(RealDisk), DynDisk::new);
    let delay = move || faulty.as_ref().map_or(Ok(()), FaultyDisk::before_durable_write);
    let Some(gate) = Gate::current() else { return Ok((disk, WriteHook::new(delay))) };
    let disk = Gated { inner: disk, gate };
    Ok((DynDisk::new(disk.clone()), WriteHook::new(move || disk.sync(|_| delay()))))
}
