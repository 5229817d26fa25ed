//! A small tmpfs that a test can fill or make read-only. Needs the privilege to mount.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::process::stdout_of;

const VOLUME_BYTES: usize = 16 << 20;

/// A mounted tmpfs, unmounted on drop.
pub struct Volume {
    path: PathBuf,
}

impl Volume {
    /// Mounts a volume at `path`, and panics if that is not permitted.
    pub fn mount(path: &Path) -> Volume {
        fs::create_dir_all(path).expect("a mount point");
        let options = ["-t", "tmpfs", "-o", &format!("size={VOLUME_BYTES}"), "none"];
        stdout_of(Command::new("mount").args(options).arg(path));
        Volume { path: path.to_path_buf() }
    }

    /// Uses up all free space.
    pub fn fill(&self) {
        let chunk = vec![7; 64 << 10];
        let mut file = fs::File::create(self.path.join("ballast")).expect("a file on the volume");
        while std::io::Write::write_all(&mut file, &chunk).is_ok() {}
        let small = [7; 512];
        while std::io::Write::write_all(&mut file, &small).is_ok() {}
    }

    /// Undoes [`Volume::fill`].
    pub fn empty(&self) {
        fs::remove_file(self.path.join("ballast")).expect("the filler file is removed");
    }

    /// Remounts the volume read-only.
    pub fn make_read_only(&self) {
        let status = Command::new("mount").args(["-o", "remount,ro"]).arg(&self.path).status();
        assert!(status.is_ok_and(|status| status.success()), "mounted read-only");
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["-l"]).arg(&self.path).status();
    }
}
