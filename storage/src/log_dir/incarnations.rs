//! The evidence that a killed broker has lost no write (C09).
//!
//! A process's unsynced writes stay in the page cache when it is killed. The lock file of a log directory
//! therefore names that cache, and then lists the broker incarnations whose writes are all there. The list
//! is never synced, and counts as empty under another cache: after a reboot, and in a copy of the directory.

use std::io;
use std::path::Path;

use protocol::Uuid;

use super::{LOCK, LogDir};
use crate::checkpoint::META_PROPERTIES;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::IoContext;

/// The controller asks only for the last incarnation that it registered. Later ones crashed before that.
const MAX_INCARNATIONS: usize = 16;

impl<D: Disk> LogDir<D> {
    /// The incarnations of which no write to this directory has been lost, oldest first.
    pub fn incarnations(&self) -> Vec<Uuid> {
        let bytes = self.volume.lock.read_all().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        match self.page_cache_id() {
            Some(id) if lines.next() == Some(&id) => lines.filter_map(Uuid::from_base64).collect(),
            _ => Vec::new(),
        }
    }

    /// Replaces the list. A failure is not an error, so that a node can start on a full disk: the list
    /// then lacks the running incarnation, which counts as having lost data.
    pub fn set_incarnations(&self, incarnations: &[Uuid]) {
        let latest = &incarnations[incarnations.len().saturating_sub(MAX_INCARNATIONS)..];
        let lines = self.page_cache_id().into_iter().chain(latest.iter().map(Uuid::to_base64));
        let text: String = lines.map(|line| line + "\n").collect();
        let lock = &self.volume.lock;
        if let Err(error) = lock.set_len(0).and_then(|()| lock.write_at(&[text.as_bytes()], 0)) {
            tracing::debug!(dir = %self.path.display(), %error, "cannot write the lock file");
        }
    }

    fn page_cache_id(&self) -> Option<String> {
        self.disk.page_cache_id(&self.path.join(META_PROPERTIES))
    }
}

/// Empties the list of a stopped broker's log directory, for a fault that removes records from it.
///
/// # Errors
/// The lock file exists and cannot be written.
pub fn forget_incarnations(disk: &impl Disk, dir: &Path) -> io::Result<()> {
    match disk.open(&dir.join(LOCK), OpenMode::ReadWrite) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        lock => lock?.set_len(0),
    }
}

/// Empties the list before recovery discards records of the log in `partition_dir`.
pub(crate) fn note_lost_writes(disk: &impl Disk, partition_dir: &Path) -> crate::Result<()> {
    let Some(dir) = partition_dir.parent() else { return Ok(()) };
    forget_incarnations(disk, dir).at("truncate", &dir.join(LOCK))
}

#[cfg(test)]
mod tests {
    use protocol::{NodeId, TopicPartition};
    use replication::time::{Instant, Now};

    use super::*;
    use crate::memory::{CrashKind, SimDisk, SimRandom};
    use crate::{Identity, LoadOptions, LogConfig, RealDisk};

    const FIRST: Uuid = Uuid([1; 16]);

    fn open<D: Disk>(disk: &D, path: &Path) -> LogDir<D> {
        let identity = Identity { cluster_id: "cluster".into(), node_id: NodeId(1) };
        LogDir::open(disk, path, &identity, Uuid([7; 16])).unwrap()
    }

    #[test]
    fn the_list_survives_a_kill_but_no_power_loss() {
        let (disk, path) = (SimDisk::new(), Path::new("/data"));
        for seed in 0..20 {
            open(&disk, path).set_incarnations(&[FIRST]);
            disk.crash(CrashKind::KeepPageCache, &mut SimRandom::new(seed));
            assert_eq!(open(&disk, path).incarnations(), [FIRST]);
            // The operating system may write the list to the disk, and not the records.
            disk.open(&path.join(LOCK), OpenMode::ReadWrite).unwrap().sync_data().unwrap();
            disk.crash(CrashKind::LoseUnsynced, &mut SimRandom::new(seed));
            assert_eq!(open(&disk, path).incarnations(), []);
        }
    }

    #[test]
    fn recovery_keeps_the_list_only_if_it_truncates_an_interrupted_append() {
        let now = Now { monotonic: Instant::ZERO, wall_clock_ms: 1 };
        let config_of = |_: &TopicPartition| LogConfig::default();
        // The size of a segment whose first batch is invalid, and the length in that batch's header.
        for (size_bytes, length, is_kept) in
            [(4096, 5000, true), (4000, 5000, false), (4096, 99, false)]
        {
            let (disk, path) = (SimDisk::new(), Path::new("/data"));
            let dir = open(&disk, path);
            dir.set_incarnations(&[FIRST]);
            let listed = [(TopicPartition::new("t", 0), protocol::Offset::ZERO)].into();
            dir.write_recovery_points(&listed).unwrap();
            disk.create_dir_all(&path.join("t-0")).unwrap();
            let segment = path.join("t-0/00000000000000000000.log");
            let segment = disk.open(&segment, OpenMode::Create).unwrap();
            segment.write_at(&[&u32::to_be_bytes(length)], 8).unwrap();
            segment.set_len(size_bytes).unwrap();
            dir.load(LoadOptions { config_of: &config_of, threads: 1 }, now).unwrap();
            assert_eq!(segment.len().unwrap(), 0);
            assert_eq!(dir.incarnations() == [FIRST], is_kept, "{size_bytes} {length}");
        }
    }

    #[test]
    fn a_copy_of_a_real_directory_vouches_for_no_incarnation() {
        let (original, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        open(&RealDisk, original.path()).set_incarnations(&[FIRST]);
        for name in [LOCK, META_PROPERTIES] {
            std::fs::copy(original.path().join(name), copy.path().join(name)).unwrap();
        }
        assert_eq!(open(&RealDisk, original.path()).incarnations(), [FIRST]);
        assert_eq!(open(&RealDisk, copy.path()).incarnations(), []);
    }
}
