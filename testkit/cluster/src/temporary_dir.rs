//! The directory of a cluster whose data is not kept.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// Partition directories are at `node1/data/topic-0`.
const PARTITION_DEPTH: usize = 3;
/// Freeing a directory's block can wait for the device, so this exceeds the number of cores.
const MAX_THREADS: usize = 8;
const MIN_DIRS_PER_THREAD: usize = 64;

/// A temporary directory that removes its partition directories in parallel when it is dropped.
#[derive(Debug)]
pub(crate) struct TemporaryDir(TempDir);

impl TemporaryDir {
    pub(crate) fn new() -> io::Result<Self> {
        tempfile::Builder::new().prefix("highwater-").tempdir().map(Self)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for TemporaryDir {
    /// Failures are ignored, because [`TempDir`] then removes whatever is left.
    fn drop(&mut self) {
        let mut dirs = vec![self.path().to_owned()];
        for _ in 0..PARTITION_DEPTH {
            dirs = dirs.iter().flat_map(|dir| subdirectories(dir)).collect();
        }
        let per_thread = dirs.len().div_ceil(MAX_THREADS).max(MIN_DIRS_PER_THREAD);
        std::thread::scope(|scope| {
            for share in dirs.chunks(per_thread) {
                let _ = std::thread::Builder::new().spawn_scoped(scope, || remove(share));
            }
        });
    }
}

/// Leaves out symbolic links, which can lead out of the cluster's directory.
fn subdirectories(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    dirs.map(|entry| entry.path()).collect()
}

fn remove(dirs: &[PathBuf]) {
    for dir in dirs {
        // Linux frees the block when the last handle closes. Without one, it does so while it holds
        // the parent's lock, for which the other threads wait.
        let _handle = File::open(dir);
        let _ = fs::remove_dir_all(dir);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_removed_except_the_targets_of_links() {
        let outside = tempfile::tempdir().unwrap();
        let kept = outside.path().join("t-0/segment");
        fs::create_dir(kept.parent().unwrap()).unwrap();
        fs::write(&kept, "kept").unwrap();
        let temporary = TemporaryDir::new().unwrap();
        let root = temporary.path().to_owned();
        for partition in 0..3 * MIN_DIRS_PER_THREAD {
            let dir = root.join(format!("node1/data/t-{partition}"));
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("segment"), "removed").unwrap();
        }
        std::os::unix::fs::symlink(outside.path(), root.join("node1/linked")).unwrap();

        drop(temporary);

        assert!(!root.exists());
        assert!(kept.exists());
    }
}
