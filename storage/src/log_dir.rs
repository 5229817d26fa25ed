//! One entry of `log.dirs`: its identity, partitions and shutdown state.
//!
//! `meta.properties` binds the directory to one node of one cluster. Any other is rejected, since
//! mixing their data would corrupt both. The directory is locked while in use, and the clean
//! shutdown marker is durably removed before any log changes.

mod incarnations;
mod leader_high_watermarks;
mod load;
pub(crate) mod ownership;

use std::collections::BTreeSet;
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use protocol::{BrokerEpoch, NodeId, Offset, TopicId, TopicPartition, Uuid};
use replication::time::Now;

use crate::checkpoint::{self, CleanShutdown, MetaProperties, PartitionOffsets};
use crate::config::LogConfig;
use crate::dir_checkpoints::DirCheckpoints;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError};
use crate::files::{DirKind, STRAY_SUFFIX, dir_kind, retired_dir_name, topic_id_hex};
use crate::log::{FlushTicket, Log, LogMove, OpenLog, Startup, Volume};
use crate::own_files::{find_stored_data, rename_to_kept};
use crate::parallel::map_in_parallel;

pub use incarnations::forget_incarnations;
pub(crate) use incarnations::note_lost_writes;
pub(crate) use leader_high_watermarks::LEADER_HIGH_WATERMARKS;
pub use leader_high_watermarks::{HighWatermarkEntry, LeaderHighWatermarks};
pub use load::{LoadOptions, LoadedLogs};

pub(crate) const LOCK: &str = ".lock";
/// Exists only if the volume ignores case.
const LOCK_IN_UPPER_CASE: &str = ".LOCK";

/// The cluster and node that a log directory must belong to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node's id.
    pub node_id: NodeId,
}

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogDirError {
    /// The disk failed, or a file is damaged.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Another process uses the directory.
    #[error("{path} is in use by another process")]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has data but no `meta.properties`, so its owner is unknown.
    #[error(
        "{path} holds a node's data but has no meta.properties; found {found}. Restore \
         meta.properties, move that entry away, or use another directory"
    )]
    NotFormatted {
        /// The directory.
        path: PathBuf,
        /// One of the entries found.
        found: String,
    },
    /// The directory belongs to another cluster.
    #[error("{path} belongs to cluster {found}, this is cluster {expected}")]
    WrongCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster id in `meta.properties`.
        found: String,
        /// The id that this node expects.
        expected: String,
    },
    /// The directory belongs to another node of the cluster.
    #[error("{path} belongs to node {found}, this is node {expected}")]
    WrongNode {
        /// The directory.
        path: PathBuf,
        /// The node id in `meta.properties`.
        found: NodeId,
        /// The id that this node expects.
        expected: NodeId,
    },
}

/// A formatted log directory, locked by this process.
#[derive(Debug)]
pub struct LogDir<D: Disk = DynDisk> {
    pub(crate) disk: DynDisk,
    path: PathBuf,
    meta: MetaProperties,
    clean_shutdown: Option<CleanShutdown>,
    pub(crate) checkpoints: DirCheckpoints,
    is_case_insensitive: bool,
    /// The directories with files of a log that loading did not open.
    unproven: Mutex<BTreeSet<TopicPartition>>,
    pub(crate) volume: Volume,
    disk_type: PhantomData<fn() -> D>,
}

impl<D: Disk> LogDir<D> {
    /// Changes the type parameter, which is only a marker: the files stay on the same disk.
    #[doc(hidden)]
    pub fn cast<E: Disk>(self) -> LogDir<E> {
        LogDir {
            disk: self.disk,
            path: self.path,
            meta: self.meta,
            clean_shutdown: self.clean_shutdown,
            checkpoints: self.checkpoints,
            is_case_insensitive: self.is_case_insensitive,
            unproven: self.unproven,
            volume: self.volume,
            disk_type: PhantomData,
        }
    }

    /// Opens the directory at `path` for `identity`, formatting it with `new_directory_id` if it is
    /// absent or holds no node's data.
    ///
    /// # Errors
    /// See [`LogDirError`].
    pub fn open(
        disk: &D,
        path: &Path,
        identity: &Identity,
        new_directory_id: Uuid,
    ) -> Result<Self, LogDirError> {
        let disk = &DynDisk::new(disk.clone());
        disk.create_dir_all(path).at("create", path)?;
        let lock_path = path.join(LOCK);
        let lock = disk.open(&lock_path, OpenMode::Create).at("create", &lock_path)?;
        if !lock.try_lock().at("lock", &lock_path)? {
            return Err(LogDirError::Locked { path: path.to_path_buf() });
        }
        let mut meta = match checkpoint::read_meta_properties(disk, path)? {
            Some(meta) => meta,
            None => format(disk, path, identity, new_directory_id)?,
        };
        check_owner(path, &meta, identity)?;
        if meta.directory_id.is_zero() {
            // Formatted before directories had ids (KIP-858).
            meta.directory_id = new_directory_id;
            checkpoint::write_meta_properties(disk, path, &meta)?;
        }
        let clean_shutdown = checkpoint::read_clean_shutdown(disk, path)?;
        let checkpoints = DirCheckpoints::new(disk.clone(), path.to_path_buf());
        let is_case_insensitive = disk.exists(&path.join(LOCK_IN_UPPER_CASE)).at("stat", path)?;
        let (disk, path) = (disk.clone(), path.to_path_buf());
        Ok(Self {
            disk,
            path,
            meta,
            clean_shutdown,
            checkpoints,
            is_case_insensitive,
            unproven: Mutex::default(),
            volume: Volume::new(lock),
            disk_type: PhantomData,
        })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory id (KIP-858).
    pub fn directory_id(&self) -> Uuid {
        self.meta.directory_id
    }

    /// The clean shutdown marker found on opening. `None` after a crash or for a new directory.
    pub fn clean_shutdown(&self) -> Option<CleanShutdown> {
        self.clean_shutdown
    }

    /// Whether the partition has a directory here: live, stray, or partly created before
    /// descriptors ran out. A stray without a topic id does not count, because it is never restored.
    pub fn holds(&self, partition: &TopicPartition, topic_id: TopicId) -> bool {
        let exists = |dir: PathBuf| self.disk.exists(&dir).unwrap_or(false);
        exists(self.path.join(partition.to_string()))
            || (!topic_id.is_zero() && exists(self.stray_path(partition, topic_id)))
    }

    /// Whether the volume ignores case in file names, as macOS does by default.
    pub fn is_case_insensitive(&self) -> bool {
        self.is_case_insensitive
    }

    /// The partition whose directory takes the name of `partition`'s, because they differ only in
    /// case and the volume ignores that.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn partition_in_other_case(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<TopicPartition>, LogError> {
        if !self.is_case_insensitive {
            return Ok(None);
        }
        partition_in_other_case(&self.disk, &self.path, partition).at("list", &self.path)
    }

    /// Checks that a log of `partition` here would not share its directory with another one.
    ///
    /// # Errors
    /// If there is a [`LogDir::partition_in_other_case`], or on storage failure.
    pub fn check_name(&self, partition: &TopicPartition) -> Result<(), LogError> {
        let Some(other) = self.partition_in_other_case(partition)? else { return Ok(()) };
        let reason = format!("the volume is case-insensitive, and {other} has this directory");
        Err(io::Error::new(io::ErrorKind::AlreadyExists, reason))
            .at("create", &self.path.join(partition.to_string()))
    }

    /// The partitions in the high watermark checkpoint. After a clean shutdown, these are the logs
    /// that the directory held.
    ///
    /// # Errors
    /// The checkpoint cannot be read.
    pub fn checkpointed_partitions(&self) -> Result<Vec<TopicPartition>, LogError> {
        Ok(self.checkpoints.read(checkpoint::HIGH_WATERMARKS)?.into_keys().collect())
    }

    /// The path to which [`Log::rename_to_stray`] moves a partition.
    fn stray_path(&self, partition: &TopicPartition, topic_id: TopicId) -> PathBuf {
        self.path.join(retired_dir_name(partition, &topic_id_hex(topic_id), STRAY_SUFFIX))
    }

    /// Frees the name of a new log from a directory that loading did not open, unless that has the
    /// log's topic id. Records of another topic, or of an unknown one, must not become the log's (I01).
    fn resolve_unproven(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Result<(), LogError> {
        let mut unproven = self.unproven.lock();
        let dir = self.path.join(partition.to_string());
        if unproven.contains(partition)
            && self.disk.exists(&dir).at("stat", &dir)?
            && ownership::stored_topic_id(&self.disk, &dir)? != Some(topic_id)
        {
            let kept = rename_to_kept(&self.disk, &dir)?;
            tracing::warn!(
                %partition, kept = %kept.display(),
                "a directory without this partition's topic id had its name; it was renamed"
            );
        }
        unproven.remove(partition);
        Ok(())
    }

    /// Restores the partition's stray directory, if there is one and no live directory exists.
    fn restore_stray(&self, partition: &TopicPartition, topic_id: TopicId) -> Result<(), LogError> {
        let (stray_path, dir) =
            (self.stray_path(partition, topic_id), self.path.join(partition.to_string()));
        let exists = |path: &Path| self.disk.exists(path).at("stat", path);
        if topic_id.is_zero() || !exists(&stray_path)? || exists(&dir)? {
            return Ok(());
        }
        self.disk.rename(&stray_path, &dir).at("rename", &stray_path)?;
        tracing::info!(%partition, %topic_id, "restored stray log for reassigned replica");
        Ok(())
    }

    /// Renames the partition's stray directory, if there is one, so that it is never restored.
    pub(crate) fn abandon_stray(
        &self,
        partition: &TopicPartition,
        topic_id: protocol::Uuid,
        now: Now,
    ) -> Result<(), LogError> {
        let stray_path = self.stray_path(partition, topic_id);
        if !self.disk.exists(&stray_path).at("stat", &stray_path)? {
            return Ok(());
        }
        let unique = format!("{:032x}", now.wall_clock_ms);
        let path = self.path.join(retired_dir_name(partition, &unique, STRAY_SUFFIX));
        self.disk.rename(&stray_path, &path).at("rename", &stray_path)
    }

    /// Creates a partition's log and `partition.metadata`, or restores its stray log if the topic
    /// id matches.
    ///
    /// No directory is synced, so that many new partitions can share one sync. Call
    /// [`LogDir::sync_dir`] before allowing writes. The partition directory itself is synced before the
    /// first append. An earlier crash leaves no log or an empty one, with or without a topic id.
    ///
    /// # Errors
    /// [`LogError::CorruptFile`] if the directory exists with another topic id, or a storage
    /// failure.
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
        now: Now,
    ) -> Result<Log<D>, LogDirError> {
        let mut log = self.create_log_unsynced(partition, topic_id, config, now)?;
        if !topic_id.is_zero() {
            log.assign_topic_id(topic_id)?;
        }
        Ok(log)
    }

    /// Like [`LogDir::create_log`], but leaves `partition.metadata` to the log's pending sync, so
    /// that the syncs of many new logs can run concurrently.
    ///
    /// # Errors
    /// See [`LogDir::create_log`].
    pub fn create_log_unsynced(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
        now: Now,
    ) -> Result<Log<D>, LogDirError> {
        self.check_name(partition)?;
        self.checkpoints.remove_stale(partition)?;
        self.resolve_unproven(partition, topic_id)?;
        self.restore_stray(partition, topic_id)?;
        let open = OpenLog {
            disk: &self.disk,
            dir: self.path.join(partition.to_string()),
            topic_partition: partition.clone(),
            config,
            log_start_offset: Offset::ZERO,
            recovery_point: Offset::ZERO,
            high_watermark: Offset::ZERO,
            cleaner_offset: None,
            clean_shutdown: false,
        };
        let keeps_manifest = self.checkpoints.is_checked.load(Ordering::Relaxed);
        let mut log = Log::open_or_create(open, Startup::new(keeps_manifest), now)?;
        if !topic_id.is_zero() {
            log.assign_topic_id_unsynced(topic_id)?;
        }
        Ok(log.cast())
    }

    /// Syncs the log directory, making new partition directories durable.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn sync_dir(&self) -> Result<(), LogError> {
        self.disk.sync_dir(&self.path).at("sync", &self.path)
    }

    /// Writes the high watermarks of the directory's partitions (H12).
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write_high_watermarks(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::HIGH_WATERMARKS, offsets)
    }

    /// Checkpoints each partition's [`Log::recovery_point`].
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write_recovery_points(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::RECOVERY_POINTS, offsets)
    }

    /// Checkpoints each partition's [`Log::checkpointed_log_start`].
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write_log_start_offsets(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::LOG_START_OFFSETS, offsets)
    }

    /// Checkpoints each partition's [`Log::cleaner_offset`].
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write_cleaner_offsets(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::CLEANER_OFFSETS, offsets)
    }

    /// Checkpoints the offsets of a log that is moving here. Call this between [`LogMove::sync`] and
    /// [`Log::switch_to`].
    ///
    /// # Errors
    /// After a storage failure, the log must not switch.
    pub fn adopt_checkpoints(&self, copy: &LogMove) -> Result<(), LogError> {
        copy.checkpoints().try_for_each(|(name, of, offset)| self.checkpoints.set(name, of, offset))
    }

    /// Caps the partition's checkpointed offsets at `offset`. Call this before truncating to
    /// `offset` or above, so that stale checkpoints never apply to rewritten offsets.
    ///
    /// # Errors
    /// After a storage failure, the log must not be truncated.
    pub fn lower_checkpoints(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), LogError> {
        self.checkpoints.lower(partition, offset)
    }

    /// Shuts down cleanly: closes the logs, writes the checkpoints, then writes the marker.
    ///
    /// # Errors
    /// After a storage failure there is no marker, so the next startup runs recovery.
    pub fn shut_down<'a>(
        &self,
        logs: impl Iterator<Item = &'a mut Log<D>>,
        high_watermarks: &PartitionOffsets,
        broker_epoch: BrokerEpoch,
    ) -> Result<(), LogError> {
        self.shut_down_in_parallel(logs.collect(), high_watermarks, broker_epoch, 1)
    }

    /// Like [`LogDir::shut_down`], closing the logs on up to `threads` threads.
    ///
    /// # Errors
    /// See [`LogDir::shut_down`].
    pub fn shut_down_in_parallel(
        &self,
        logs: Vec<&mut Log<D>>,
        high_watermarks: &PartitionOffsets,
        broker_epoch: BrokerEpoch,
        threads: usize,
    ) -> Result<(), LogError> {
        let closing = map_in_parallel(logs, threads, |log| log.begin_close().map(|it| (it, log)));
        // The other logs are flushed even if one has failed.
        let tickets: Vec<_> = closing.iter().flatten().flat_map(|(ticket, _)| ticket).collect();
        FlushTicket::sync_all(&tickets, &[self], threads).into_iter().collect::<Result<(), _>>()?;
        let mut points = PartitionOffsets::new();
        let mut starts = PartitionOffsets::new();
        for closed in closing {
            let (ticket, log) = closed?;
            if let Some(ticket) = ticket {
                log.complete_flush(&ticket);
            }
            points.insert(log.topic_partition().clone(), log.recovery_point());
            starts
                .extend(log.checkpointed_log_start().map(|at| (log.topic_partition().clone(), at)));
        }
        self.write_recovery_points(&points)?;
        self.write_log_start_offsets(&starts)?;
        self.write_high_watermarks(high_watermarks)?;
        checkpoint::write_clean_shutdown(&self.disk, &self.path, broker_epoch)
    }
}

/// Like [`LogDir::partition_in_other_case`], for a log directory that is not open.
///
/// # Errors
/// The directory cannot be read.
pub fn partition_in_other_case(
    disk: &DynDisk,
    log_dir: &Path,
    partition: &TopicPartition,
) -> io::Result<Option<TopicPartition>> {
    let name = partition.to_string();
    if !disk.exists(&log_dir.join(&name))? {
        return Ok(None);
    }
    let entries = disk.list(log_dir)?;
    if entries.iter().any(|entry| entry.name == name) {
        return Ok(None);
    }
    let other = entries.iter().find(|entry| entry.name.eq_ignore_ascii_case(&name));
    Ok(other.and_then(|entry| match dir_kind(&entry.name) {
        DirKind::Partition(other) => Some(other),
        _ => None,
    }))
}

/// Returns the index of the first directory with the fewest partitions.
pub fn choose_dir(partition_counts: &[usize]) -> Option<usize> {
    (0..partition_counts.len()).min_by_key(|at| partition_counts[*at])
}

fn format(
    disk: &DynDisk,
    path: &Path,
    identity: &Identity,
    directory_id: Uuid,
) -> Result<MetaProperties, LogDirError> {
    if let Some(found) = find_stored_data(disk, path)? {
        return Err(LogDirError::NotFormatted { path: path.to_path_buf(), found });
    }
    let meta = MetaProperties {
        cluster_id: identity.cluster_id.clone(),
        node_id: identity.node_id,
        directory_id,
    };
    checkpoint::write_meta_properties(disk, path, &meta)?;
    Ok(meta)
}

fn check_owner(path: &Path, meta: &MetaProperties, identity: &Identity) -> Result<(), LogDirError> {
    let path = path.to_path_buf();
    if meta.cluster_id != identity.cluster_id {
        let (found, expected) = (meta.cluster_id.clone(), identity.cluster_id.clone());
        return Err(LogDirError::WrongCluster { path, found, expected });
    }
    if meta.node_id != identity.node_id {
        return Err(LogDirError::WrongNode {
            path,
            found: meta.node_id,
            expected: identity.node_id,
        });
    }
    Ok(())
}
