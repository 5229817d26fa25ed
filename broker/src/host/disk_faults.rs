//! Selects the node's disk: durable or temporary, with or without its supervisor's faults.

use std::path::{self, Component, Path, PathBuf};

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

/// The file that appears in that directory when the cluster stops for good. Its brokers then stop
/// without closing their logs.
pub const DISCARD_MARKER: &str = "discard";

fn path_of<'a>(config: &'a BrokerConfig, key: &str) -> Option<&'a Path> {
    config.properties.get(key).filter(|it| !it.is_empty()).map(Path::new)
}

/// The temporary directory, if it has all the node's data.
fn temporary_dir(config: &BrokerConfig) -> Option<&Path> {
    path_of(config, TEMPORARY_DIR_KEY).filter(|dir| holds_all(dir, &config.log))
}

/// Where [`DISCARD_MARKER`] would be, if the node's data is temporary.
pub(super) fn discard_marker(config: &BrokerConfig) -> Option<PathBuf> {
    temporary_dir(config).map(|dir| dir.join(DISCARD_MARKER))
}

/// Returns the disk of the log directories, and the hook that makes the metadata log behave alike.
pub(super) fn open_disk(config: &BrokerConfig) -> Result<(DynDisk, WriteHook), LogError> {
    let is_temporary = temporary_dir(config).is_some();
    let open = |path: &Path| {
        let attach = if is_temporary { FaultyDisk::temporary } else { FaultyDisk::new };
        attach(&FaultDir::new(path)).map_err(|source| LogError::Storage {
            path: path.into(),
            action: "open the disk fault directory",
            source,
        })
    };
    let faulty = path_of(config, FAULT_DIR_KEY).map(open).transpose()?;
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
    let disk = if is_temporary { storage::internal::mark_temporary(disk) } else { disk };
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
