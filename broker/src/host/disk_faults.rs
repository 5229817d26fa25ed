//! Selects the node's disk: durable or temporary, with or without its supervisor's faults.

use std::path::{self, Component, Path};

use controller::gate::Gate;
use controller::quorum::WriteHook;
use storage::faults::{FaultDir, FaultyDisk};
use storage::{DynDisk, LogError, RealDisk, TemporaryDisk};

use super::gated_disk::Gated;
use crate::config::{BrokerConfig, LogConfig};
use crate::open_files;

/// The key that names the node's [`FaultDir`]. Without it, disk faults are off and cost nothing.
pub const FAULT_DIR_KEY: &str = "highwater.storage.faults.dir";

/// The key that names a directory which is deleted when the cluster stops. A node that has all its
/// data in there skips its syncs.
pub const TEMPORARY_DIR_KEY: &str = "highwater.storage.temporary.dir";

/// Returns the disk of the log directories, and the hook that makes the metadata log behave alike.
pub(super) fn open_disk(config: &BrokerConfig) -> Result<(DynDisk, WriteHook), LogError> {
    let path_of = |key: &str| config.properties.get(key).filter(|it| !it.is_empty()).map(Path::new);
    let is_temporary = path_of(TEMPORARY_DIR_KEY).is_some_and(|dir| holds_all(dir, &config.log));
    let open = |path: &Path| {
        let attach = if is_temporary { FaultyDisk::temporary } else { FaultyDisk::new };
        attach(&FaultDir::new(path)).map_err(|source| LogError::Storage {
            path: path.into(),
            action: "open the disk fault directory",
            source,
        })
    };
    let faulty = path_of(FAULT_DIR_KEY).map(open).transpose()?;
    let disk = match faulty.clone() {
        Some(faulty) => DynDisk::new(faulty),
        None if is_temporary => DynDisk::new(TemporaryDisk::default()),
        None => DynDisk::new(RealDisk),
    };
    let delay = move || faulty.as_ref().map_or(Ok(()), FaultyDisk::before_durable_write);
    let (disk, hook) = match Gate::current() {
        Some(gate) => {
            let disk = Gated { inner: disk, gate };
            (DynDisk::new(disk.clone()), WriteHook::new(move || disk.sync(|_| delay())))
        }
        None => (disk, WriteHook::new(delay)),
    };
    let hook = if is_temporary { hook.without_syncs() } else { hook };
    Ok((disk.with_cache(open_files::cache()), hook))
}

/// Whether every directory of `log`, whose paths are absolute, is inside `root`.
fn holds_all(root: &Path, log: &LogConfig) -> bool {
    let Ok(root) = path::absolute(root) else { return false };
    log.dirs.iter().chain([&log.metadata_dir]).all(|dir| {
        let inside = dir.strip_prefix(&root);
        inside.is_ok_and(|rest| rest.components().all(|part| part != Component::ParentDir))
    })
}
