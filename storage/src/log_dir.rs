//! One of a broker's `log.dirs`: whose it is, which partitions it holds, and how it was left.
//!
//! A directory belongs to one node of one cluster and says so in `meta.properties`; that of another
//! is refused, since mixing two would destroy both. It is locked while in use. The marker of a clean
//! stop is removed, durably, before any log may change.

use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use protocol::{BrokerEpoch, NodeId, Offset, TopicId, TopicPartition, Uuid};
use replication::time::Now;

use crate::checkpoint::{self, CleanShutdown, MetaProperties, PartitionOffsets};
use crate::config::LogConfig;
use crate::dir_checkpoints::DirCheckpoints;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, LogError};
use crate::files::{
    FolderKind, METADATA_FOLDER, STRAY_SUFFIX, folder_kind, retired_folder_name, unique_of,
};
use crate::log::{Log, OpenLog, remove_folder};

const LOCK: &str = ".lock";

/// Who opens the directories.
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
    /// There are files and no `meta.properties`: nobody knows whose they are.
    #[error("{path} is not empty and has no meta.properties; it holds {found}")]
    NotFormatted {
        /// The directory.
        path: PathBuf,
        /// A name found in it.
        found: String,
    },
    /// The directory belongs to another cluster.
    #[error("{path} belongs to cluster {found}, this is cluster {expected}")]
    WrongCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster id in `meta.properties`.
        found: String,
        /// Our own.
        expected: String,
    },
    /// The directory belongs to another node of the cluster.
    #[error("{path} belongs to node {found}, this is node {expected}")]
    WrongNode {
        /// The directory.
        path: PathBuf,
        /// The node id in `meta.properties`.
        found: NodeId,
        /// Our own.
        expected: NodeId,
    },
}

/// A log directory, formatted, locked and ours.
#[derive(Debug)]
pub struct LogDir<D: Disk = DynDisk> {
    disk: DynDisk,
    path: PathBuf,
    meta: MetaProperties,
    clean_shutdown: Option<CleanShutdown>,
    checkpoints: DirCheckpoints,
    /// Holds the lock for as long as it lives.
    _lock: DynFile,
    disk_type: PhantomData<fn() -> D>,
}

/// What a directory held.
#[derive(Debug)]
pub struct LoadedLogs<D: Disk = DynDisk> {
    /// The partitions, by name.
    pub logs: Vec<Log<D>>,
    /// Their high watermarks as last written (H12); those that are missing start at the log start.
    pub high_watermarks: PartitionOffsets,
    /// Folders of deleted partitions whose removal was completed.
    pub removed: Vec<String>,
    /// Folders that were left as they are: unknown names, `-future` and `-stray` ones.
    pub left_alone: Vec<String>,
}

/// How to open the partitions of a directory.
pub struct LoadOptions<'a> {
    /// The settings of each partition's topic.
    pub config_of: &'a (dyn Fn(&TopicPartition) -> LogConfig + Sync),
    /// `num.recovery.threads.per.data.dir`; 1 keeps everything on the caller's thread.
    pub threads: usize,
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
            _lock: self._lock,
            disk_type: PhantomData,
        }
    }

    /// Opens the directory at `path` for `identity`, formatting it with `new_directory_id` if it is
    /// empty or absent.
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
        let (disk, path) = (disk.clone(), path.to_path_buf());
        Ok(Self {
            disk,
            path,
            meta,
            clean_shutdown,
            checkpoints,
            _lock: lock,
            disk_type: PhantomData,
        })
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its id (KIP-858).
    pub fn directory_id(&self) -> Uuid {
        self.meta.directory_id
    }

    /// How the last broker left it; `None` after a crash, and for a new directory.
    pub fn clean_shutdown(&self) -> Option<CleanShutdown> {
        self.clean_shutdown
    }

    /// Opens all partitions, recovering them after an unclean stop, and completes the removal of
    /// deleted ones. The marker of the clean stop is gone afterwards.
    ///
    /// # Errors
    /// A storage failure of any partition: the directory is not usable as a whole.
    pub fn load(&self, options: LoadOptions<'_>, now: Now) -> Result<LoadedLogs<D>, LogDirError> {
        let starts = self.checkpoints.read(checkpoint::LOG_START_OFFSETS)?;
        let points = self.checkpoints.read(checkpoint::RECOVERY_POINTS)?;
        let cleaned = self.checkpoints.read(checkpoint::CLEANER_OFFSETS)?;
        let high_watermarks = self.checkpoints.read(checkpoint::HIGH_WATERMARKS)?;
        checkpoint::remove_clean_shutdown(&self.disk, &self.path)?;
        if self.clean_shutdown.is_none() {
            // A killed process may have made folders of partitions and not got to syncing their names, and
            // the logs found in them are relied on from now on.
            self.sync_names()?;
        }
        let mut loaded = LoadedLogs {
            logs: Vec::new(),
            high_watermarks,
            removed: Vec::new(),
            left_alone: Vec::new(),
        };
        let mut work = Vec::new();
        for entry in self.disk.list(&self.path).at("list", &self.path)? {
            if !entry.is_dir {
                continue;
            }
            if entry.name == METADATA_FOLDER {
                // The controllers' own log; it is theirs to open.
                continue;
            }
            match folder_kind(&entry.name) {
                FolderKind::Partition(partition) => {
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
                FolderKind::Deleted => {
                    remove_folder(&self.disk, &self.path.join(&entry.name))?;
                    loaded.removed.push(entry.name);
                }
                FolderKind::Future | FolderKind::Stray | FolderKind::Other => {
                    tracing::warn!(dir = %self.path.display(), folder = entry.name, "left alone");
                    loaded.left_alone.push(entry.name);
                }
            }
        }
        loaded.logs = open_all(work, options.threads, now)?.into_iter().map(Log::cast).collect();
        Ok(loaded)
    }

    /// Whether a folder of this partition is here: its log, one that was set aside, or what was made of it when
    /// there was no descriptor left.
    pub fn holds(&self, partition: &TopicPartition, topic_id: TopicId) -> bool {
        let folders = [self.path.join(partition.to_string()), self.aside(partition, topic_id)];
        folders.iter().any(|folder| self.disk.exists(folder).unwrap_or(false))
    }

    /// Where [`Log::set_aside`] puts the log of a partition.
    fn aside(&self, partition: &TopicPartition, topic_id: TopicId) -> PathBuf {
        self.path.join(retired_folder_name(partition, &unique_of(topic_id), STRAY_SUFFIX))
    }

    /// Gives a log that was set aside its name again, if there is one and nothing stands in its place.
    fn take_back(&self, partition: &TopicPartition, topic_id: TopicId) -> Result<(), LogError> {
        let (aside, dir) = (self.aside(partition, topic_id), self.path.join(partition.to_string()));
        let is_there = |path: &Path| self.disk.exists(path).at("look at", path);
        if topic_id.is_zero() || !is_there(&aside)? || is_there(&dir)? {
            return Ok(());
        }
        self.disk.rename(&aside, &dir).at("rename", &aside)?;
        tracing::info!(%partition, %topic_id, "the replica is to be here again: its log is taken back");
        Ok(())
    }

    /// Makes the log of a new partition, with its `partition.metadata`; or takes back the one that was set
    /// aside when this broker found that partition of that topic id on disk and not in its cluster.
    ///
    /// Of its names nothing is durable yet, so that many can be made for one sync of the directory:
    /// before anybody may write to it, [`LogDir::sync_names`] is called. The names in the log's own folder
    /// are made durable by its first batch, which brings an epoch. A crash before that leaves nothing, or an
    /// empty log with or without a topic id.
    ///
    /// # Errors
    /// A storage failure; [`LogError::CorruptFile`] when a folder of another topic id is in the way.
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
        now: Now,
    ) -> Result<Log<D>, LogDirError> {
        self.checkpoints.forget(partition)?;
        self.take_back(partition, topic_id)?;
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
        let mut log = Log::open(open, now)?;
        if !topic_id.is_zero() {
            log.assign_topic_id(topic_id)?;
        }
        Ok(log.cast())
    }

    /// Makes the names of the partitions' folders durable.
    ///
    /// # Errors
    /// A storage failure.
    pub fn sync_names(&self) -> Result<(), LogError> {
        self.disk.sync_dir(&self.path).at("sync", &self.path)
    }

    /// Writes the high watermarks of the directory's partitions (H12).
    ///
    /// # Errors
    /// A storage failure.
    pub fn write_high_watermarks(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::HIGH_WATERMARKS, offsets)
    }

    /// Writes recovery points, as [`Log::recovery_point`] gives them.
    ///
    /// # Errors
    /// A storage failure.
    pub fn write_recovery_points(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::RECOVERY_POINTS, offsets)
    }

    /// Writes log start offsets, as [`Log::checkpointed_log_start`] gives them.
    ///
    /// # Errors
    /// A storage failure.
    pub fn write_log_start_offsets(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::LOG_START_OFFSETS, offsets)
    }

    /// Writes how far the cleaner got, as [`Log::cleaner_offset`] gives it.
    ///
    /// # Errors
    /// A storage failure.
    pub fn write_cleaner_offsets(&self, offsets: &PartitionOffsets) -> Result<(), LogError> {
        self.checkpoints.write(checkpoint::CLEANER_OFFSETS, offsets)
    }

    /// Before the log of `partition` is cut at `offset` or above it: what the checkpoints say of later offsets is
    /// true no more, and has to be off the disk before anything else is written there.
    ///
    /// # Errors
    /// A storage failure; then the log must not be cut.
    pub fn lower_checkpoints(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), LogError> {
        self.checkpoints.lower(partition, offset)
    }

    /// A clean stop: closes the logs, writes all checkpoints and, last, the marker.
    ///
    /// # Errors
    /// A storage failure; then there is no marker and the next start recovers.
    pub fn shut_down<'a>(
        &self,
        logs: impl Iterator<Item = &'a mut Log<D>>,
        high_watermarks: &PartitionOffsets,
        broker_epoch: BrokerEpoch,
    ) -> Result<(), LogError> {
        let mut points = PartitionOffsets::new();
        let mut starts = PartitionOffsets::new();
        for log in logs {
            log.close()?;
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

/// Index of the directory for a new partition: the one with the fewest, of several the first.
pub fn choose_dir(partition_counts: &[usize]) -> Option<usize> {
    (0..partition_counts.len()).min_by_key(|at| partition_counts[*at])
}

fn format(
    disk: &DynDisk,
    path: &Path,
    identity: &Identity,
    directory_id: Uuid,
) -> Result<MetaProperties, LogDirError> {
    let ours = [LOCK, "lost+found", "meta.properties.tmp"];
    let entries = disk.list(path).at("list", path)?;
    if let Some(found) = entries.into_iter().find(|entry| !ours.contains(&entry.name.as_str())) {
        return Err(LogDirError::NotFormatted { path: path.to_path_buf(), found: found.name });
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

fn open_all(
    work: Vec<OpenLog<'_, DynDisk>>,
    threads: usize,
    now: Now,
) -> Result<Vec<Log>, LogError> {
    // Without `host` the target may have no threads.
    if cfg!(not(feature = "host")) || threads <= 1 || work.len() <= 1 {
        return work.into_iter().map(|open| Log::open(open, now)).collect();
    }
    let share = work.len().div_ceil(threads);
    let mut work = work.into_iter();
    let shares: Vec<Vec<OpenLog<'_, DynDisk>>> = std::iter::from_fn(|| {
        let next: Vec<_> = work.by_ref().take(share).collect();
        (!next.is_empty()).then_some(next)
    })
    .collect();
    std::thread::scope(|scope| {
        let running: Vec<_> = shares
            .into_iter()
            .map(|share| {
                scope.spawn(move || {
                    share
                        .into_iter()
                        .map(|open| Log::open(open, now))
                        .collect::<Result<Vec<_>, _>>()
                })
            })
            .collect();
        let mut logs = Vec::new();
        for thread in running {
            match thread.join() {
                Ok(opened) => logs.extend(opened?),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        Ok(logs)
    })
}
