//! The [`Disk`] backed by the operating system's file system (Linux and macOS).

use std::fs;
use std::io::{self, IoSlice};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use super::{DirEntry, Disk, DiskFile, DiskSpace, OpenMode};

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

/// An open file of a [`RealDisk`].
#[derive(Clone, Debug)]
pub struct RealFile(Arc<fs::File>, Syncs);

/// Whether a sync reaches the operating system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Syncs {
    Real,
    Skipped,
}

/// The callback installed by [`watch_syncs`].
static SYNC_WATCHER: OnceLock<fn(Duration)> = OnceLock::new();

/// Installs a process-wide callback that receives the duration of each file data sync. Only the
/// first call has an effect.
pub fn watch_syncs(watcher: fn(Duration)) {
    let _ = SYNC_WATCHER.set(watcher);
}

/// A value that the kernel chooses at random when it starts.
static BOOT_ID: LazyLock<Option<String>> = LazyLock::new(|| {
    let text = if cfg!(target_os = "linux") {
        fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?
    } else {
        let mut sysctl = std::process::Command::new("/usr/sbin/sysctl");
        String::from_utf8(sysctl.args(["-n", "kern.bootsessionuuid"]).output().ok()?.stdout).ok()?
    };
    Some(text.trim().to_owned()).filter(|id| !id.is_empty())
});

impl Disk for RealDisk {
    type File = RealFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(false);
            }
            OpenMode::Truncate => {
                options.write(true).create(true).truncate(true);
            }
        }
        Ok(RealFile(Arc::new(options.open(path)?), Syncs::Real))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
            }
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir(dir).or_else(|error| if dir.is_dir() { Ok(()) } else { Err(error) })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    /// `syncfs` reports all write errors from Linux 5.17 on, but not through overlayfs. On network and
    /// FUSE file systems it need not reach the storage.
    #[cfg(target_os = "linux")]
    fn can_sync_tree(&self, dir: &Path) -> bool {
        // The magic numbers of ext4, XFS, Btrfs and tmpfs.
        const LOCAL: [u32; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994];
        let system = rustix::system::uname();
        let release = system.release().to_string_lossy();
        let version = release.split('.').map_while(|number| number.parse::<u32>().ok());
        version.ge([5, 17])
            && rustix::fs::statfs(dir).is_ok_and(|volume| LOCAL.contains(&(volume.f_type as u32)))
    }

    #[cfg(target_os = "linux")]
    fn sync_tree(&self, _dir: &Path, witness: Option<&fs::File>) -> io::Result<()> {
        Ok(rustix::fs::syncfs(witness.ok_or(io::ErrorKind::Unsupported)?)?)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    /// The device number is left out, because it can change when a container restarts.
    fn page_cache_id(&self, path: &Path) -> Option<String> {
        let (boot, file) = (BOOT_ID.as_ref()?, fs::metadata(path).ok()?);
        Some(format!("{boot} {} {}.{:09}", file.ino(), file.ctime(), file.ctime_nsec()))
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        let volume = rustix::fs::statvfs(path)?;
        let bytes =
            |blocks: u64| i64::try_from(blocks.saturating_mul(volume.f_frsize)).unwrap_or(i64::MAX);
        Ok(Some(DiskSpace {
            total_bytes: bytes(volume.f_blocks),
            usable_bytes: bytes(volume.f_bavail),
        }))
    }
}

impl RealFile {
    pub(crate) fn std(&self) -> &fs::File {
        &self.0
    }

    pub(crate) fn without_syncs(self) -> Self {
        Self(self.0, Syncs::Skipped)
    }

    /// Syncs after an injected `delay`, which counts towards the reported duration.
    pub(crate) fn sync_after(&self, delay: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let began = Instant::now();
        let result = delay().and_then(|()| match self.1 {
            Syncs::Real => self.0.sync_data(),
            Syncs::Skipped => Ok(()),
        });
        if let Some(watcher) = SYNC_WATCHER.get() {
            watcher(began.elapsed());
        }
        result
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        if let [part] = parts {
            return self.0.write_all_at(part, position);
        }
        // The kernel takes at most 1024 slices at a time.
        const MAX_SLICES: usize = 1024;
        let mut position = position;
        for group in parts.chunks(MAX_SLICES) {
            let mut slices: Vec<IoSlice<'_>> =
                group.iter().map(|part| IoSlice::new(part)).collect();
            let mut rest = &mut slices[..];
            IoSlice::advance_slices(&mut rest, 0);
            while !rest.is_empty() {
                let written = match rustix::io::pwritev(&*self.0, rest, position) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(written) => written,
                    Err(rustix::io::Errno::INTR) => continue,
                    Err(error) => return Err(error.into()),
                };
                position += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync_after(|| Ok(()))
    }

    fn try_lock(&self) -> io::Result<bool> {
        match rustix::fs::flock(&*self.0, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(true),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn as_std(&self) -> Option<&fs::File> {
        Some(&self.0)
    }
}
