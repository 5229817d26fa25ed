//! Opens all logs of a log directory at startup.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use protocol::{Offset, TopicPartition};
use replication::time::Now;

use super::ownership::{Evidence, Owner};
use super::{LogDir, LogDirError};
use crate::checkpoint::{self, PartitionOffsets};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError};
use crate::files::{DirKind, METADATA_DIR, dir_kind};
use crate::log::replace::commit_copy;
use crate::log::{Log, OpenLog, Startup};
use crate::own_files::remove_partition_dir;
use crate::parallel::map_in_parallel;

/// Loading verifies this much, in equal shares for the logs. The scrub finds damage to the others later.
const VERIFIED_BYTES: u64 = 64 << 20;

/// The result of [`LogDir::load`].
#[derive(Debug)]
pub struct LoadedLogs<D: Disk = DynDisk> {
    /// The logs, sorted by directory name.
    pub logs: Vec<Log<D>>,
    /// Checkpointed high watermarks. Partitions without one start at the log start offset (H12).
    pub high_watermarks: PartitionOffsets,
    /// Directories of deleted partitions that loading removed.
    pub removed: Vec<String>,
    /// Ignored directories: `-future`, `-moved`, `-stray`, and those of users.
    pub left_alone: Vec<String>,
}

/// Options for [`LogDir::load`].
pub struct LoadOptions<'a> {
    /// Returns a partition's log configuration.
    pub config_of: &'a (dyn Fn(&TopicPartition) -> LogConfig + Sync),
    /// `num.recovery.threads.per.data.dir`; 1 keeps everything on the caller's thread.
    pub threads: usize,
}

impl<D: Disk> LogDir<D> {
    /// Removes the clean shutdown marker, finishes pending deletions and opens all logs, recovering
    /// them after an unclean shutdown.
    ///
    /// # Errors
    /// A storage failure in any partition makes the whole directory unusable.
    pub fn load(&self, options: LoadOptions<'_>, now: Now) -> Result<LoadedLogs<D>, LogDirError> {
        self.load_logs(options, &[], Startup::new(true), now)
    }

    pub(crate) fn load_logs(
        &self,
        options: LoadOptions<'_>,
        log_dirs: &[PathBuf],
        mut startup: Startup,
        now: Now,
    ) -> Result<LoadedLogs<D>, LogDirError> {
        self.checkpoints.is_checked.store(startup.keeps_manifest, Ordering::Relaxed);
        startup.has_lost_start = self.check_checkpoints(startup.keeps_manifest)?;
        let mut starts = self.checkpoints.read(checkpoint::LOG_START_OFFSETS)?;
        let mut points = self.checkpoints.read(checkpoint::RECOVERY_POINTS)?;
        let mut cleaned = self.checkpoints.read(checkpoint::CLEANER_OFFSETS)?;
        let high_watermarks = self.checkpoints.read(checkpoint::HIGH_WATERMARKS)?;
        checkpoint::remove_clean_shutdown(&self.disk, &self.path)?;
        if self.clean_shutdown.is_none() {
            // A killed process may have left partition directories unsynced. Make them durable
            // before relying on their logs.
            self.sync_dir()?;
        }
        let mut loaded = LoadedLogs {
            logs: Vec::new(),
            high_watermarks,
            removed: Vec::new(),
            left_alone: Vec::new(),
        };
        let mut work = Vec::new();
        let entries = self.disk.list(&self.path).at("list", &self.path)?;
        let evidence = Evidence {
            log_dir: &self.path,
            listed: points.keys().chain(loaded.high_watermarks.keys()).cloned().collect(),
            is_clean: self.clean_shutdown.is_some(),
            log_dirs,
        };
        let owners = evidence.owners(&self.disk, &entries)?;
        let unproven =
            owners.iter().filter(|(_, owner)| matches!(owner, Owner::Unproven | Owner::Ambiguous));
        *self.unproven.lock() = unproven.map(|(name, _)| name.clone()).collect();
        for entry in entries {
            if !entry.is_dir {
                continue;
            }
            if entry.name == METADATA_DIR {
                // The controller opens the metadata log itself.
                continue;
            }
            match dir_kind(&entry.name) {
                DirKind::Partition(partition) if owners[&partition] == Owner::Broker => {
                    if self.clean_shutdown.is_none()
                        && let Some(high_watermark) = commit_copy(self, &partition)?
                    {
                        loaded.high_watermarks.insert(partition.clone(), high_watermark);
                        for known in [&mut starts, &mut points, &mut cleaned] {
                            known.remove(&partition);
                        }
                    }
                    let offset_in = |known: &PartitionOffsets| {
                        known.get(&partition).copied().unwrap_or(Offset::ZERO)
                    };
                    work.push(OpenLog {
                        disk: &self.disk,
                        dir: self.path.join(&entry.name),
                        config: (options.config_of)(&partition),
                        log_start_offset: offset_in(&starts),
                        recovery_point: offset_in(&points),
                        high_watermark: offset_in(&loaded.high_watermarks),
                        cleaner_offset: cleaned.get(&partition).copied(),
                        clean_shutdown: self.clean_shutdown.is_some(),
                        topic_partition: partition,
                    });
                }
                DirKind::Deleted => {
                    remove_partition_dir(&self.disk, &self.path.join(&entry.name))?;
                    loaded.removed.push(entry.name);
                }
                DirKind::Partition(_) | DirKind::SetAside | DirKind::Other => {
                    loaded.left_alone.push(entry.name);
                }
            }
        }
        if let Some(first) = loaded.left_alone.first() {
            let count = loaded.left_alone.len();
            tracing::warn!(dir = %self.path.display(), count, first, "skipping directories that are not live partitions");
        }
        startup.verified_bytes = VERIFIED_BYTES / work.len().max(1) as u64;
        let mut has_lost_committed = false;
        let open = |open| Log::open_existing(open, startup, now);
        for opened in map_in_parallel(work, options.threads, open) {
            let log = opened?;
            let (partition, clean) = (log.topic_partition(), log.cleaner_offset());
            if clean != cleaned.get(partition).copied() {
                // The records that replace the lost ones must not count as clean after a restart.
                self.checkpoints.set(checkpoint::CLEANER_OFFSETS, partition, clean)?;
            }
            if let Some(high_watermark) = loaded.high_watermarks.get_mut(partition) {
                has_lost_committed |= *high_watermark > log.log_end_offset();
                *high_watermark = log.log_end_offset().min(*high_watermark);
            }
            loaded.logs.push(log.cast());
        }
        if has_lost_committed {
            self.set_incarnations(&[]);
            // The records that replace the lost ones must not count as committed either.
            self.write_high_watermarks(&loaded.high_watermarks)?;
        }
        Ok(loaded)
    }

    /// Returns whether the log start offsets are corrupt. As in Kafka, a corrupt checkpoint fails a
    /// directory whose logs have no manifests.
    fn check_checkpoints(&self, keeps_manifests: bool) -> Result<bool, LogError> {
        let read = |name| checkpoint::read_offsets(&self.disk, &self.path, name).map(|_| false);
        if !keeps_manifests {
            read(checkpoint::RECOVERY_POINTS)?;
            read(checkpoint::HIGH_WATERMARKS)?;
        }
        match read(checkpoint::LOG_START_OFFSETS) {
            // An earlier release changes entries, but not the checksum. A downgrade must condemn no log.
            Err(LogError::CorruptFile { reason, .. }) if keeps_manifests => {
                Ok(!reason.ends_with(checkpoint::CHECKSUM_MISMATCH))
            }
            read => read,
        }
    }
}
