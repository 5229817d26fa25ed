//! Creating and deleting logs, and choosing the log directory for a new one.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{Offset, TopicIdPartition, TopicPartition, Uuid};
use replication::partition::{LogFacts, PartitionState};
use replication::time::Now;
use storage::{FlushScope, Log, LogDirError, LogError};

use super::dirs::DirState;
use super::{LogEvent, LogManager};
use crate::core::partition::{Partition, Replica, VerificationGuards};
use crate::core::settings::TopicSettings;

/// Why a log could not be created.
pub(crate) enum CreateError {
    /// Its log directory is offline, or cannot hold it.
    Offline,
    /// File descriptors are exhausted; the caller should retry.
    NoDescriptor,
}

/// The number of partitions in each log directory, counted at most once per batch of creations.
#[derive(Default)]
pub(crate) struct DirSizes(Option<BTreeMap<usize, usize>>);

impl DirSizes {
    /// The first of `candidates` with the fewest partitions.
    fn smallest(&mut self, logs: &LogManager, candidates: &[usize]) -> Option<usize> {
        if candidates.len() < 2 {
            return candidates.first().copied();
        }
        let sizes = self.0.get_or_insert_with(|| {
            let mut sizes = BTreeMap::new();
            for partition in logs.online_partitions() {
                *sizes.entry(partition.dir()).or_default() += 1;
            }
            sizes
        });
        let sizes: Vec<usize> =
            candidates.iter().map(|at| sizes.get(at).copied().unwrap_or(0)).collect();
        storage::choose_dir(&sizes).map(|chosen| candidates[chosen])
    }

    fn on_created(&mut self, dir: usize) {
        if let Some(sizes) = &mut self.0 {
            *sizes.entry(dir).or_default() += 1;
        }
    }
}

impl LogManager {
    /// Creates a log and adds its partition to the table. It goes to the directory that already
    /// holds it, else to a requested or the `assigned` one, else to the one with the fewest
    /// partitions.
    pub(crate) fn create_replica(
        &self,
        settings: Arc<TopicSettings>,
        id: &TopicIdPartition,
        assigned: Uuid,
        sizes: &mut DirSizes,
        now: Now,
        events: &mut Vec<LogEvent>,
    ) -> Result<Arc<Partition>, CreateError> {
        let assigned = self.take_preferred_dir(&id.topic_partition).unwrap_or(assigned);
        let (dir, log) = match self.create_log(id, assigned, sizes, &settings, now) {
            Ok(Some(created)) => created,
            Ok(None) => {
                tracing::error!(partition = %id.topic_partition, "every log directory is offline");
                return Err(CreateError::Offline);
            }
            Err((_, LogDirError::Log(error))) if error.is_out_of_descriptors() => {
                self.on_descriptors_exhausted(&error);
                return Err(CreateError::NoDescriptor);
            }
            Err((dir, error)) => {
                let name = &id.topic_partition;
                self.on_dir_failure(
                    dir,
                    &format!("failed to create the log for {name}: {error}"),
                    events,
                );
                self.insert_offline(id);
                return Err(CreateError::Offline);
            }
        };
        let replica = self.new_replica(log, id, &settings, None);
        let counts = self.counts.topic(&id.topic_partition.topic);
        let partition = Arc::new(Partition::new(id.clone(), dir, replica, settings, counts));
        // The log may have been on the disk already.
        self.note_damage(&partition);
        self.insert(partition.clone());
        sizes.on_created(dir);
        Ok(partition)
    }

    /// Whether an online log directory is on a volume that ignores case in file names.
    pub(crate) fn has_case_insensitive_dir(&self) -> bool {
        let dirs = self.dirs.lock();
        let mut online = dirs.iter().filter(|state| !state.offline).flat_map(|state| &state.dir);
        online.any(|dir| dir.is_case_insensitive())
    }

    /// The partition that has the directory of `name` on a case-insensitive volume, if any.
    pub(crate) fn partition_in_other_case(
        &self,
        name: &TopicPartition,
        events: &mut Vec<LogEvent>,
    ) -> Result<Option<TopicPartition>, CreateError> {
        for (at, dir) in self.open_dirs() {
            match dir.partition_in_other_case(name) {
                Ok(None) => {}
                Ok(other) => return Ok(other),
                Err(error) => {
                    self.on_dir_error(at, &error, name, events);
                    if error.is_out_of_descriptors() {
                        return Err(CreateError::NoDescriptor);
                    }
                }
            }
        }
        Ok(None)
    }

    /// Wraps a log in a replica that has no role yet.
    pub(super) fn new_replica(
        &self,
        mut log: Log,
        id: &TopicIdPartition,
        settings: &TopicSettings,
        checkpoint: Option<protocol::Offset>,
    ) -> Replica {
        log.defer_flushes();
        let table = self.leader_high_watermarks.get();
        let (high_watermark_entry, recorded) = table.map(|table| table.entry_of(&log)).unzip();
        let recorded = recorded.flatten().filter(|recorded| Some(*recorded) > checkpoint);
        if let Some(recorded) = recorded {
            log.on_high_watermark(recorded);
        }
        let checkpoint = recorded.or(checkpoint);
        let facts = LogFacts {
            log_start: log.log_start_offset(),
            log_end: log.log_end(),
            first_unstable: None,
        };
        let mut state = PartitionState::new(
            self.config.node,
            id.topic_partition.clone(),
            settings.partition,
            &facts,
            checkpoint,
        );
        replication::internal::set_rules(&mut state, self.rules());
        storage::internal::set_rules(&mut log, self.rules());
        Replica { state, log, guards: VerificationGuards::default(), high_watermark_entry }
    }

    /// The rules that this broker follows.
    pub(crate) fn rules(&self) -> replication::Rules {
        self.config.rules
    }

    #[allow(clippy::type_complexity)]
    fn create_log(
        &self,
        id: &TopicIdPartition,
        assigned: Uuid,
        sizes: &mut DirSizes,
        settings: &TopicSettings,
        now: Now,
    ) -> Result<Option<(usize, Log)>, (usize, LogDirError)> {
        let _checkpoints = self.lock_checkpoints();
        let dirs = self.open_dirs();
        let candidates: Vec<usize> = dirs.keys().copied().collect();
        let holds = |at: &usize| dirs[at].holds(&id.topic_partition, id.topic_id);
        let holder = candidates.iter().copied().find(|at| candidates.len() > 1 && holds(at));
        let Some(at) = holder
            .or_else(|| candidates.iter().copied().find(|at| dirs[at].directory_id() == assigned))
            .or_else(|| sizes.smallest(self, &candidates))
        else {
            return Ok(None);
        };
        // A deleted log of the same name must be gone for good before its name is reused.
        self.sync_renames_in(at, &dirs[&at]).map_err(|error| (at, error.into()))?;
        let (name, config) = (&id.topic_partition, settings.log.clone());
        storage::internal::abandon_stray_under(&dirs[&at], (name, id.topic_id), self.rules(), now)
            .map_err(|error| (at, error.into()))?;
        let log = dirs[&at].create_log_unsynced(name, id.topic_id, config, now);
        log.map(|log| Some((at, log))).map_err(|error| (at, error))
    }

    /// Prepares partitions for a role, so that their appends need no sync. Runs their logs' pending
    /// syncs together, then syncs the log directories of those whose directory entries may not
    /// be durable: new ones, and those found at startup, which a killed process may have created.
    /// If file descriptors are exhausted, they stay marked as not durable.
    pub(crate) fn sync_dirs<'a>(
        &self,
        partitions: impl Iterator<Item = &'a Arc<Partition>>,
        events: &mut Vec<LogEvent>,
    ) {
        let (pending, mut ready): (Vec<_>, Vec<_>) =
            partitions.cloned().partition(|partition| partition.lock().log.has_pending_sync());
        for (partition, synced) in self.flush_pending(pending) {
            match synced {
                Ok(()) => ready.push(partition),
                Err(error) => self.on_storage_failure(&partition, &error, events),
            }
        }
        let mut by_dir: BTreeMap<usize, Vec<&Partition>> = BTreeMap::new();
        for partition in ready.iter().filter(|partition| !partition.is_durable()) {
            by_dir.entry(partition.dir()).or_default().push(partition);
        }
        for (at, created) in by_dir {
            match self.open_dirs().get(&at).map_or(Ok(()), |dir| dir.sync_dir()) {
                Ok(()) => created.into_iter().for_each(Partition::mark_durable),
                Err(error) => {
                    self.on_dir_error(at, &error, &"syncing new partition directories", events)
                }
            }
        }
    }

    /// Makes the renames of [`LogManager::discard`] durable, with one sync per log directory.
    /// Returns the failures by directory index.
    pub(super) fn sync_renames(&self) -> Vec<(usize, LogError)> {
        let dirs = self.open_dirs().into_iter();
        dirs.filter_map(|(at, dir)| Some((at, self.sync_renames_in(at, &dir).err()?))).collect()
    }

    /// Logs one warning for each directory that has new strays, since a deleted topic leaves many.
    pub(super) fn report_strays(&self) {
        for dir in self.dirs.lock().iter_mut().filter(|dir| dir.new_strays > 0) {
            let partitions = std::mem::take(&mut dir.new_strays);
            tracing::warn!(
                dir = %dir.path.display(), partitions,
                "replicas are not assigned to this broker; their logs were set aside as *-stray and can be deleted manually"
            );
        }
    }

    fn sync_renames_in(&self, at: usize, dir: &storage::LogDir) -> Result<(), LogError> {
        let DirState { renames, synced_renames, .. } = self.dirs.lock()[at];
        if renames > synced_renames {
            dir.sync_dir()?;
            let synced = &mut self.dirs.lock()[at].synced_renames;
            *synced = renames.max(*synced);
        }
        Ok(())
    }

    /// Schedules deletion of a removed partition's log, or renames it as a stray if it has records
    /// but has had no role since startup.
    ///
    /// A stray usually means that the topic was deleted or reassigned while the broker was down.
    /// But a broker pointed at the wrong controllers sees every log that way, so strays are never
    /// deleted automatically.
    pub(crate) fn discard(&self, removed: &Partition, now: Now, events: &mut Vec<LogEvent>) {
        removed.mark_removed();
        let files = removed.lock_files();
        let is_stray = {
            let replica = removed.lock();
            !replica.has_role() && replica.log.log_end_offset() != Offset::ZERO
        };
        let flushed = if is_stray { files.flush(FlushScope::All) } else { Ok(()) };
        let renamed = match flushed {
            // Descriptor exhaustion is harmless here: a restored log always runs crash recovery.
            Err(error) if !error.is_out_of_descriptors() => Err(error),
            _ => removed.lock().log.rename_unsynced(is_stray),
        };
        drop(files);
        self.dirs.lock()[removed.dir()].renames += 1;
        match renamed {
            Ok(path) if is_stray => {
                let TopicIdPartition { topic_id, topic_partition } = removed.id();
                tracing::info!(
                    partition = %topic_partition, %topic_id, path = %path.display(),
                    "set the log aside as a stray"
                );
                self.dirs.lock()[removed.dir()].new_strays += 1;
            }
            Ok(path) => {
                let delay = removed.settings().log.file_delete_delay;
                self.schedule.lock().remove_later(path, now.monotonic + delay);
                self.wake_maintenance_by(now.monotonic + delay);
            }
            Err(error) => {
                self.on_dir_error(removed.dir(), &error, &removed.id().topic_partition, events)
            }
        }
    }
}
