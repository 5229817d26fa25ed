//! `.reserve`: space that a node gives up when it starts on a full disk.
//!
//! Recovery, the metadata log and the manifests must be written before retention can free anything.

use std::path::Path;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::segment::remove_if_exists;

pub(crate) const RESERVE: &str = ".reserve";
const RESERVE_BYTES: i64 = 4 << 20;

/// Removes the reserve of the log directory `dir` if its volume is nearly full, and creates it if there
/// is room. A temporary cluster has none.
///
/// # Errors
/// Returns an error on storage failure.
pub fn adjust_reserve(disk: &DynDisk, dir: &Path) -> Result<()> {
    let space = disk.space(dir).at("stat", dir)?;
    let Some(space) = space.filter(|_| !disk.is_temporary()) else { return Ok(()) };
    let (path, bytes) = (dir.join(RESERVE), RESERVE_BYTES.min(space.total_bytes / 8));
    if space.usable_bytes < bytes {
        if remove_if_exists(disk, &path)? {
            tracing::warn!(dir = %dir.display(), "the disk is full; using its reserve of {bytes} bytes");
            // Some file systems free the blocks only then.
            disk.sync_dir(dir).at("sync", dir)?;
        }
    } else if space.usable_bytes >= 3 * bytes && !disk.exists(&path).at("stat", &path)? {
        let file = disk.open(&path, OpenMode::Create).at("create", &path)?;
        file.write_at(&[&vec![0xff; bytes as usize]], 0).at("write", &path)?;
    }
    Ok(())
}
