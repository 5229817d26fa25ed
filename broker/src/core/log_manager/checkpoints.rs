//! The checkpoint files of each log directory, and the clean shutdown that writes them all.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::MutexGuard;
use protocol::{BrokerEpoch, Offset, TopicPartition};
use storage::LogError;

use super::{LogEvent, LogManager};
use crate::core::partition::{Partition, Replica};

impl LogManager {
    /// Takes the checkpoint lock in order to edit single entries. The next periodic write runs even
    /// if the operation fails and no partition changes.
    pub(crate) fn lock_checkpoints(&self) -> MutexGuard<'_, ()> {
        let guard = self.checkpoints.lock();
        self.changes.request_checkpoint();
        guard
    }

    /// Collects one offset per partition, grouped by log directory.
    fn per_dir(
        &self,
        value: impl Fn(&Partition) -> Option<Offset>,
    ) -> BTreeMap<usize, BTreeMap<TopicPartition, Offset>> {
        let mut values: BTreeMap<usize, BTreeMap<TopicPartition, Offset>> = BTreeMap::new();
        for partition in self.online_partitions() {
            let entry = values.entry(partition.dir()).or_default();
            if let Some(offset) = value(&partition) {
                entry.insert(partition.id().topic_partition.clone(), offset);
            }
        }
        values
    }

    /// Writes `value` of every partition that has one, by directory.
    fn write_checkpoints(
        &self,
        value: fn(&Replica) -> Option<Offset>,
        write: fn(&storage::LogDir, &BTreeMap<TopicPartition, Offset>) -> Result<(), LogError>,
        events: &mut Vec<LogEvent>,
    ) {
        let mut failed = Vec::new();
        {
            let _writing = self.checkpoints.lock();
            let values = self.per_dir(|partition| value(&partition.lock()));
            let dirs = self.open_dirs();
            for (at, offsets) in values {
                let Some(dir) = dirs.get(&at) else {
                    continue;
                };
                if let Err(error) = write(dir, &offsets) {
                    failed.push((at, error));
                }
            }
        }
        for (at, error) in failed {
            self.changes.request_checkpoint();
            self.on_dir_error(at, &error, &"checkpoint", events);
        }
    }

    /// Writes `replication-offset-checkpoint` of every directory (H12).
    pub(crate) fn checkpoint_high_watermarks(&self, events: &mut Vec<LogEvent>) {
        self.write_checkpoints(
            |replica| Some(replica.state.high_watermark().offset),
            |dir, offsets| dir.write_high_watermarks(offsets),
            events,
        );
    }

    pub(super) fn checkpoint_recovery_points(&self, events: &mut Vec<LogEvent>) {
        self.write_checkpoints(
            |replica| Some(replica.log.recovery_point()),
            |dir, offsets| dir.write_recovery_points(offsets),
            events,
        );
    }

    pub(crate) fn checkpoint_log_starts(&self, events: &mut Vec<LogEvent>) {
        self.write_checkpoints(
            |replica| replica.log.checkpointed_log_start(),
            |dir, offsets| dir.write_log_start_offsets(offsets),
            events,
        );
    }

    /// Writes `cleaner-offset-checkpoint` of every directory.
    pub(super) fn checkpoint_cleaner_offsets(&self, events: &mut Vec<LogEvent>) {
        self.write_checkpoints(
            |replica| replica.log.cleaner_offset(),
            |dir, offsets| dir.write_cleaner_offsets(offsets),
            events,
        );
    }

    /// Lowers the partition's checkpointed offsets ahead of a truncation to `offset`. Otherwise,
    /// after a crash, they would apply to different records written later. Hold the returned guard
    /// until the truncation is done, so that the old offsets are not checkpointed again.
    ///
    /// # Errors
    /// A storage failure. The log must not be truncated.
    pub(crate) fn lower_checkpoints(
        &self,
        partition: &Partition,
        offset: Offset,
    ) -> Result<MutexGuard<'_, ()>, LogError> {
        let writing = self.lock_checkpoints();
        let point = partition.lock().log.truncation_point(offset)?;
        if let Some(dir) = self.open_dirs().get(&partition.dir()) {
            dir.lower_checkpoints(&partition.id().topic_partition, point)?;
        }
        Ok(writing)
    }

    /// Replaces the partition's checkpoints if a new copy has replaced its log (T13). This must precede
    /// the log's repair.
    pub(crate) fn commit_copy(
        &self,
        partition: &Partition,
        _checkpoints: MutexGuard<'_, ()>,
    ) -> Result<(), LogError> {
        let dirs = self.open_dirs();
        let dir = dirs.get(&partition.dir()).ok_or_else(|| LogError::Storage {
            path: partition.lock().log.dir().to_owned(),
            action: "repair",
            source: std::io::Error::other("its log directory is offline"),
        })?;
        storage::internal::commit_copy(dir, &partition.id().topic_partition).map(drop)
    }

    /// Closes every log, writes the checkpoints, and finally writes the clean shutdown marker.
    pub(crate) fn shut_down(&self, epoch: BrokerEpoch) {
        let partitions = self.online_partitions();
        for (at, dir) in self.open_dirs() {
            let here: Vec<&Arc<Partition>> =
                partitions.iter().filter(|partition| partition.dir() == at).collect();
            if let Err(error) = shut_down_dir(&dir, &here, epoch, self.threads()) {
                tracing::error!(
                    dir = %dir.path().display(), %error,
                    "failed to shut down log directory cleanly"
                );
            }
        }
    }
}

fn shut_down_dir(
    dir: &storage::LogDir,
    partitions: &[&Arc<Partition>],
    epoch: BrokerEpoch,
    threads: usize,
) -> Result<(), LogError> {
    // A fetcher may still be truncating.
    let _files: Vec<_> = partitions.iter().map(|partition| partition.lock_files()).collect();
    let mut locked: Vec<_> = partitions.iter().map(|partition| partition.lock()).collect();
    let high_watermarks = locked
        .iter()
        .map(|replica| {
            let offset = replica.state.high_watermark().offset;
            (replica.state.topic_partition().clone(), offset)
        })
        .collect();
    for replica in &mut locked {
        // Reject further appends: a fetcher may still be processing a response.
        let _effects = replica.state.mark_offline();
    }
    let logs = locked.iter_mut().map(|replica| &mut replica.log).collect();
    dir.shut_down_in_parallel(logs, &high_watermarks, epoch, threads)
}
