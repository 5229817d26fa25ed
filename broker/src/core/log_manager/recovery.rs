//! Loads and recovers logs at startup. The replicas have no role until metadata is applied. Logs
//! are never truncated to the high watermark here; only leader epochs decide truncation (T01).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use controller::internal::remote_dir_key;
use parking_lot::{Mutex, RwLock};
use protocol::{Offset, TopicIdPartition, TopicPartition, Uuid};
use replication::bugs::HistoricalBug;
use replication::time::Now;
use replication::trace::{Event, Why};
use storage::checkpoint::{RECOVERY_POINTS, read_offsets};
use storage::internal::{has_lost_segments, load_logs};
use storage::log_dir::LoadedLogs;
use storage::{Disk, DynDisk, LoadOptions, LogDir, LogDirError};

use super::dirs::{DirState, DirToLoad};
use super::maintenance::Schedule;
use super::scrubber::Scrubber;
use super::{LogManager, LogManagerConfig, Slot};
use crate::core::counts::ReplicaCounts;
use crate::core::host::Host;
use crate::core::partition::Partition;
use crate::core::settings::{SettingsReader, TopicSettings};

/// Whether a leader records each high watermark, so that it survives a kill (H12).
pub const LEADER_HIGH_WATERMARKS_KEY: &str = "highwater.leader.high.watermarks.enable";

/// Returns the settings of a topic.
type SettingsOf<'a> = &'a (dyn Fn(&TopicPartition) -> Arc<TopicSettings> + Sync);

/// A failure to load the logs at startup.
#[derive(Debug, thiserror::Error)]
pub enum StartupError {
    /// A directory belongs to another node or cluster, is locked, or is not a Kafka log directory.
    #[error(transparent)]
    Dir(#[from] LogDirError),
    /// The open file limit is too low for the logs. This is fatal, because taking a healthy
    /// directory offline would abandon intact replicas.
    #[error("{0}; the limit of open files (ulimit -n) is too low for this broker's logs")]
    NoDescriptor(storage::LogError),
    /// All directories failed.
    #[error("no log directory can be used: {}", .failures.join("; "))]
    NoDir {
        /// The error of each directory.
        failures: Vec<String>,
    },
    /// A replica exists in two directories, and the correct copy cannot be determined.
    #[error("partition {partition} exists in both {first} and {second}; remove one of them")]
    TwoLogs {
        /// The partition.
        partition: TopicPartition,
        /// The first directory.
        first: PathBuf,
        /// The second directory.
        second: PathBuf,
    },
}

/// The log directories to load.
pub struct OpenReplicas<'a, D: Disk = DynDisk> {
    /// The disk.
    pub disk: &'a D,
    /// `log.dirs`, as returned by [`super::open_dirs`].
    pub dirs: Vec<DirToLoad<D>>,
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads: usize,
}

/// A log without a topic id will be replaced by an empty one (I01).
fn usable_end(partition: &Partition) -> Offset {
    let log = &partition.lock().log;
    log.topic_id().map_or(Offset::ZERO, |_| log.log_end_offset())
}

impl LogManager {
    /// Loads the directories, recovering logs after an unclean shutdown (T12). A directory with an
    /// I/O error starts offline (C08).
    pub(crate) fn open(
        mut open: OpenReplicas<'_>,
        config: LogManagerConfig,
        reader: &SettingsReader<'_>,
        host: Host,
        counts: Arc<ReplicaCounts>,
        now: Now,
    ) -> Result<Self, StartupError> {
        let manager = Self {
            disk: open.disk.clone(),
            schedule: Mutex::new(Schedule::new(&config, now.monotonic)),
            config,
            host,
            checkpoints: Mutex::default(),
            dirs: Mutex::default(),
            partitions: RwLock::default(),
            duplicates: Mutex::default(),
            changes: Arc::default(),
            file_deadlines: Mutex::default(),
            exhaustion_logged_at: Mutex::default(),
            missing_files: Mutex::default(),
            cleaner: Mutex::default(),
            uncleanable: Mutex::default(),
            scrubber: Mutex::new(Scrubber::new(now.monotonic)),
            suspects: Mutex::default(),
            damaged: Mutex::default(),
            flush_queue: Mutex::default(),
            moves: Default::default(),
            workers: OnceLock::new(),
            leader_high_watermarks: OnceLock::new(),
            counts,
        };
        let moves = manager.recover_moves(&mut open.dirs)?;
        let resolved = Mutex::new(BTreeMap::new());
        let settings_of = &|name: &TopicPartition| {
            let resolve = || Arc::new(reader.topic(&name.topic));
            resolved.lock().entry(name.topic.clone()).or_insert_with(resolve).clone()
        };
        let mut failures = Vec::new();
        let paths = Vec::from_iter(open.dirs.iter().map(|dir| dir.path.clone()));
        for (at, DirToLoad { path, opened }) in open.dirs.into_iter().enumerate() {
            let id = opened.as_ref().map_or(Uuid::ZERO, LogDir::directory_id);
            let loaded = match &opened {
                Ok(dir) => {
                    manager.load_dir(dir, &paths, settings_of, open.recovery_threads, now)?
                }
                Err(error) => Err(error.to_string()),
            };
            let offline = loaded.is_err();
            if !offline && let Ok(dir) = &opened {
                manager.open_leader_high_watermarks(dir);
            }
            manager.dirs.lock().push(DirState {
                path: path.clone(),
                id,
                dir: opened.ok().map(Arc::new),
                offline,
                renames: 0,
                synced_renames: 0,
                new_strays: 0,
            });
            match loaded {
                Ok(loaded) => manager.register_logs(at, loaded, settings_of, now)?,
                Err(error) => {
                    tracing::error!(dir = %path.display(), "log directory is offline: {error}");
                    failures.push(error);
                }
            }
        }
        if manager.have_all_dirs_failed() || manager.dirs.lock().is_empty() {
            return Err(StartupError::NoDir { failures });
        }
        manager.resume_moves(moves);
        Ok(manager)
    }

    /// The logs that end below their checkpointed recovery point, or have lost their topic id or
    /// earlier segments. They may lack committed records (C09). Call this before the first
    /// tick, which can replace the checkpoint.
    ///
    /// Each comes with its directory's id if the partition has a second log.
    pub(crate) fn shortened_logs(&self) -> BTreeSet<(TopicIdPartition, Option<Uuid>)> {
        let duplicates = self.duplicates.lock().clone();
        let logs = [self.online_partitions(), duplicates.clone()].concat();
        let mut damaged = BTreeSet::new();
        for (at, dir) in self.open_dirs() {
            // Loading has just read this file, and takes the directory offline if it cannot.
            let points = read_offsets(&self.disk, dir.path(), RECOVERY_POINTS).unwrap_or_default();
            for log in logs.iter().filter(|log| log.dir() == at) {
                let point = points.get(&log.id().topic_partition);
                let is_short = point.is_some_and(|point| usable_end(log) < *point);
                if is_short || has_lost_segments(&log.lock().log) {
                    let is_duplicate = duplicates.iter().any(|other| other.id() == log.id());
                    damaged.insert((log.id().clone(), is_duplicate.then(|| dir.directory_id())));
                }
            }
        }
        damaged
    }

    /// Whether loading found no shortened or duplicate log. Otherwise the broker counts as having lost
    /// data, even if it stops before reporting that.
    pub(crate) fn are_logs_intact(&self) -> bool {
        self.shortened_logs().is_empty() && self.duplicates.lock().is_empty()
    }

    /// Records in each directory that `incarnation` now writes to it. Returns the earlier incarnations of
    /// which no directory has lost a write (C09), which are none unless `are_logs_intact`.
    pub(crate) fn begin_incarnation(&self, incarnation: Uuid, are_logs_intact: bool) -> Vec<Uuid> {
        if self.rules().has(HistoricalBug::LastKnownLeaderTrusted) {
            return Vec::new();
        }
        let dirs = self.open_dirs();
        let lists = dirs.values().filter(|_| are_logs_intact).map(|dir| dir.incarnations());
        let common = lists.reduce(|mut common, list| {
            common.retain(|earlier| list.contains(earlier));
            common
        });
        let earlier = common.unwrap_or_default();
        let all = [&earlier[..], &[incarnation]].concat();
        dirs.values().for_each(|dir| dir.set_incarnations(&all));
        earlier
    }

    fn open_leader_high_watermarks(&self, dir: &LogDir) {
        let value = self.config.static_configs.get(LEADER_HIGH_WATERMARKS_KEY);
        let is_enabled = value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
            // In Kafka, a restarted leader has only the checkpoint.
            && !self.rules().has(HistoricalBug::LastKnownLeaderTrusted);
        if !is_enabled || self.leader_high_watermarks.get().is_some() {
            return;
        }
        match dir.open_leader_high_watermarks() {
            Ok(table) => drop(self.leader_high_watermarks.set(table)),
            Err(error) => {
                let dir = dir.path().display();
                tracing::warn!(%dir, %error, "cannot open the table of the leaders' high watermarks");
            }
        }
    }

    /// Loads one directory. The outer error is fatal; the inner one only takes the directory
    /// offline.
    fn load_dir(
        &self,
        dir: &LogDir,
        log_dirs: &[PathBuf],
        settings_of: SettingsOf<'_>,
        threads: usize,
        now: Now,
    ) -> Result<Result<LoadedLogs, String>, StartupError> {
        let config_of = |partition: &TopicPartition| settings_of(partition).log.clone();
        let has_tier = remote_dir_key(&self.config.static_configs).is_some();
        match load_logs(
            dir,
            LoadOptions { config_of: &config_of, threads },
            log_dirs,
            has_tier,
            self.rules(),
            now,
        ) {
            Ok(loaded) => Ok(Ok(loaded)),
            Err(LogDirError::Log(error)) if error.is_out_of_descriptors() => {
                Err(StartupError::NoDescriptor(error))
            }
            Err(LogDirError::Log(error)) => Ok(Err(error.to_string())),
            Err(fatal) => Err(fatal.into()),
        }
    }

    fn register_logs(
        &self,
        at: usize,
        loaded: LoadedLogs,
        settings_of: SettingsOf<'_>,
        now: Now,
    ) -> Result<(), StartupError> {
        let LoadedLogs { logs, high_watermarks, .. } = loaded;
        for log in logs {
            let name = log.topic_partition().clone();
            let id = TopicIdPartition {
                topic_id: log.topic_id().unwrap_or(Uuid::ZERO),
                topic_partition: name.clone(),
            };
            let settings = settings_of(&name);
            let checkpoint = high_watermarks.get(&name).copied();
            // Only committed records leave the local log.
            let checkpoint = checkpoint.max(Some(log.local_log_start_offset()));
            let replica = self.new_replica(log, &id, &settings, checkpoint);
            let event = Event::LogRecovered {
                partition: name.clone(),
                log_start: replica.log.log_start_offset(),
                log_end: replica.log.log_end_offset(),
                high_watermark: replica.state.high_watermark().offset,
                why: Why::RecoveredFromDisk,
            };
            self.host.trace.emit(now, self.config.node, event);
            let counts = self.counts.topic(&name.topic);
            let partition = Arc::new(Partition::new(id, at, replica, settings, counts));
            self.note_damage(&partition);
            self.register_log(name, partition)?;
        }
        Ok(())
    }

    /// Adds a recovered log to the table. Two logs share a name if the topic was recreated, or the
    /// replica assigned again, while one directory was offline. The metadata later decides which to
    /// keep.
    fn register_log(
        &self,
        name: TopicPartition,
        partition: Arc<Partition>,
    ) -> Result<(), StartupError> {
        let other = match self.partitions.write().entry(name) {
            Entry::Vacant(vacant) => {
                vacant.insert(Slot::Online(partition.clone()));
                partition.report_changes_to(&self.changes);
                return Ok(());
            }
            Entry::Occupied(occupied) => match occupied.get() {
                Slot::Online(other) => other.clone(),
                Slot::Offline(_) => return Ok(()),
            },
        };
        // A creation that failed leaves an empty log without a topic id.
        let is_unidentified = |log: &Partition| {
            log.id().topic_id.is_zero() && log.lock().log.log_end_offset() > Offset::ZERO
        };
        if is_unidentified(&other) || is_unidentified(&partition) {
            let path = |at: usize| self.dirs.lock()[at].path.clone();
            return Err(StartupError::TwoLogs {
                partition: partition.id().topic_partition.clone(),
                first: path(other.dir()),
                second: path(partition.dir()),
            });
        }
        self.duplicates.lock().push(partition);
        Ok(())
    }
}
