//! The directory of a cluster whose data is not kept.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use broker::host::DISCARD_MARKER;
use tempfile::TempDir;

use crate::ExitGuard;

/// Partition directories are at `node1/data/topic-0`.
const PARTITION_DEPTH: usize = 3;
/// Removing this many takes about a tenth of a second, because each can wait for the device.
const MAX_AWAITED_DIRS: usize = 512;
/// Nodes in child processes outlive their parent for a moment, and may still create files.
const REMOVE_AFTER_EXIT: &str = r#"rm -rf -- "$1"; sleep 2; rm -rf -- "$1""#;

/// A temporary directory that only its owner can enter, and whose path is gone once it is dropped.
/// If it has many partitions, it is renamed and a background process removes it. So does one if this
/// process is killed.
#[derive(Debug)]
pub(crate) struct TemporaryDir {
    dir: TempDir,
    _guard: ExitGuard,
}

impl TemporaryDir {
    pub(crate) fn new() -> io::Result<Self> {
        let private = Permissions::from_mode(0o700);
        let dir = tempfile::Builder::new().prefix("highwater-").permissions(private).tempdir()?;
        let guard = ExitGuard::new(REMOVE_AFTER_EXIT, &[dir.path().as_os_str()]);
        Ok(Self { dir, _guard: guard })
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Announces that no node will start again. If that fails, they close their logs as usual.
    pub(crate) fn discard(&self) {
        let _ = File::create(self.path().join(DISCARD_MARKER));
    }

    fn is_large(&self) -> bool {
        let mut dirs = vec![self.path().to_owned()];
        for _ in 0..PARTITION_DEPTH {
            dirs = dirs.iter().flat_map(|dir| subdirectories(dir)).collect();
        }
        dirs.len() > MAX_AWAITED_DIRS
    }
}

impl Drop for TemporaryDir {
    /// [`TempDir`] then removes whatever is left at the path.
    fn drop(&mut self) {
        // Nothing outlives the first process of a container.
        if std::process::id() == 1 || !self.is_large() {
            return;
        }
        let renamed = self.path().with_extension("deleted");
        if fs::rename(self.path(), &renamed).is_ok() && !start_removal(&renamed) {
            let _ = fs::remove_dir_all(&renamed);
        }
    }
}

/// Up to a limit that suffices for [`TemporaryDir::is_large`]. Leaves out symbolic links.
fn subdirectories(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    dirs.take(MAX_AWAITED_DIRS + 1).map(|entry| entry.path()).collect()
}

/// Returns whether `rm` has started. The shell exits at once, so no child is left to wait for.
fn start_removal(dir: &Path) -> bool {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"command -v rm && { rm -rf -- "$1" & }"#, "sh"]).arg(dir);
    // Its own process group keeps Ctrl-C from reaching it.
    shell.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    /// Drops a directory that links to `outside`. Returns where it was, and whether it was large.
    fn drop_with(partitions: usize, outside: &Path) -> (PathBuf, bool) {
        let temporary = TemporaryDir::new().unwrap();
        let root = temporary.path().to_owned();
        for partition in 0..partitions {
            let dir = root.join(format!("node{}/data/t-{partition}", partition % 3));
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("segment"), "removed").unwrap();
        }
        std::os::unix::fs::symlink(outside, root.join("node1/linked")).unwrap();
        (root, temporary.is_large())
    }

    #[test]
    fn everything_is_removed_except_the_targets_of_links() {
        let outside = tempfile::tempdir().unwrap();
        let kept = outside.path().join("t-0/segment");
        fs::create_dir(kept.parent().unwrap()).unwrap();
        fs::write(&kept, "kept").unwrap();

        let (root, is_large) = drop_with(MAX_AWAITED_DIRS, outside.path());
        assert!(!is_large && !root.exists() && !root.with_extension("deleted").exists());

        let (root, is_large) = drop_with(MAX_AWAITED_DIRS + 1, outside.path());
        assert!(is_large && !root.exists());
        let deadline = Instant::now() + Duration::from_secs(60);
        while root.with_extension("deleted").exists() {
            assert!(Instant::now() < deadline, "the renamed directory is still there");
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(kept.exists());
    }
}
