//! The periodic work of a tiered partition. Every replica lists the tier and deletes the local segments
//! that it finds there (R02). The leader also applies retention (R06) and copies segments (R01).

use std::path::PathBuf;
use std::sync::Arc;

use controller::ImageDelta;
use protocol::{LeaderEpoch, Offset};
use replication::partition::{Effects, Wake};
use replication::time::Instant;
use replication::trace::{Event, Why};
use storage::internal::{
    Copied, Coverage, Listing, Retention, complete_epochs, delete_local, expire_local, topic_dir,
    upload,
};
use storage::{FlushScope, LogError};

use super::{Lane, RemoteError, RemoteLogManager};
use crate::core::journal::EVENT_LOGGER;
use crate::core::partition::{Partition, Replica};
use crate::core::replica_manager::ReplicaManager;

pub(super) enum Task {
    Sync(Arc<Partition>),
    Commit(Arc<Partition>, Copied),
    DeleteTopic(PathBuf),
}

fn last_stable(replica: &Replica) -> Offset {
    replica.state.last_stable_offset(&replica.facts()).offset
}

impl ReplicaManager {
    /// Queues the removal of deleted topics. Every broker does, because their replicas may be down.
    pub(in super::super) fn delete_remote_topics(&self, delta: &ImageDelta) {
        let Some(remote) = &self.remote else { return };
        for (id, topic) in &delta.deleted_topics {
            self.add_task(remote, Task::DeleteTopic(topic_dir(&remote.root, &topic.name, *id)));
        }
    }

    /// Queues a task for each of `partitions` that is tiered and has none. Where tiering has been turned
    /// off, the log start offset moves to the local one.
    pub(in super::super) fn sync_remote<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a Arc<Partition>>,
    ) {
        let Some(remote) = &self.remote else { return };
        for partition in partitions {
            let replica = partition.lock();
            let (epoch, start) =
                (replica.state.leader_epoch(), replica.log.local_log_start_offset());
            drop(replica);
            // Without a role, the topic's configs are unknown.
            let settings = self.tier_settings(partition).filter(|_| epoch != LeaderEpoch::NONE);
            let Some(settings) = settings else { continue };
            if !settings.is_enabled {
                self.raise_log_start(partition, epoch, start);
            }
            if (settings.is_enabled || settings.deletes_on_disable)
                && remote.queues.lock().busy.insert(partition.id().clone())
            {
                self.add_task(remote, Task::Sync(partition.clone()));
            }
        }
    }

    fn add_task(&self, remote: &RemoteLogManager, task: Task) {
        let now = self.now().monotonic;
        remote.queues.lock().tasks.push_back((now, task));
        self.wake_lane(Lane::Tasks);
    }

    pub(super) fn run_remote_task(&self, remote: &RemoteLogManager) -> Option<Instant> {
        let now = self.now().monotonic;
        let mut queues = remote.queues.lock();
        if queues.round.is_due(now) {
            let retried = std::mem::take(&mut queues.deleted_topics);
            queues.tasks.extend(retried.into_iter().map(|dir| (now, Task::DeleteTopic(dir))));
            queues.forget_unused_results(now);
            drop(queues);
            self.sync_remote(&self.online_partitions());
            queues = remote.queues.lock();
        }
        let due = queues.tasks.front().map(|(since, _)| *since + queues.fault.latency);
        if due.is_none_or(|due| due > now) {
            return due.into_iter().chain([queues.round.next]).min();
        }
        let (_, task) = queues.tasks.pop_front()?;
        drop(queues);
        let available = remote.check_available();
        let (partition, next) = match task {
            Task::DeleteTopic(dir) => {
                let remove =
                    |()| Ok(storage::remove_partition_dir(self.remote_disk(remote), &dir)?);
                if let Err(error) = available.and_then(remove) {
                    tracing::info!(%error, "will retry removing a deleted topic from the remote tier");
                    remote.queues.lock().deleted_topics.push(dir);
                }
                return Some(now);
            }
            Task::Sync(partition) => {
                let copied = available.and_then(|()| self.sync_partition(remote, &partition));
                let next = copied.map(|it| it.map(|it| Task::Commit(partition.clone(), it)));
                (partition, next)
            }
            Task::Commit(partition, copied) => {
                let next = available.and_then(|()| Ok(copied.commit()?)).map(|path| {
                    let (name, path) = (&partition.id().topic_partition, path.display());
                    let node = self.config.node;
                    tracing::info!(target: EVENT_LOGGER, %node, "{name}: copied a segment to {path}");
                    Some(Task::Sync(partition.clone()))
                });
                (partition, next)
            }
        };
        match next.inspect_err(|error| self.log_remote_failure(remote, partition.id(), error)) {
            Ok(Some(next)) => self.add_task(remote, next),
            _ => drop(remote.queues.lock().busy.remove(partition.id())),
        }
        Some(now)
    }

    /// Brings a replica and the tier up to date with each other. Returns the segment that it has copied.
    fn sync_partition(
        &self,
        remote: &RemoteLogManager,
        partition: &Partition,
    ) -> Result<Option<Copied>, RemoteError> {
        let listing = self.list_remote(remote, partition)?;
        partition.set_listing(listing.clone());
        let Some(settings) = self.tier_settings(partition) else { return Ok(None) };
        if settings.is_copying {
            self.expire_local(partition, &listing, settings.local_retention)?;
        }
        let replica = partition.lock();
        let epoch = replica.state.leader_epoch();
        if !replica.state.is_leader() || listing.fences(epoch) {
            return Ok(None);
        }
        drop(replica);
        if !settings.is_enabled {
            if settings.deletes_on_disable && !listing.is_empty() {
                listing.claim_and_delete(epoch, listing.end())?;
            }
            return Ok(None);
        }
        let retained = self.retained_start(partition, &listing, settings.retention)?;
        let Some(start) = self.raise_log_start(partition, epoch, retained) else { return Ok(None) };
        listing.claim_and_delete(epoch, start)?;
        let mut locked = partition.lock();
        if !settings.is_copying || locked.state.leader_epoch() != epoch {
            return Ok(None);
        }
        let (stable, log) = (last_stable(&locked), &mut locked.untracked().log);
        let from = log.local_log_start_offset();
        let next = listing.select(log.epochs(), from, log.log_end_offset()).end_from(from);
        let upload = upload(log, next, stable, self.now());
        drop(locked);
        let upload = upload.inspect_err(|error| self.on_local_error(partition, error))?;
        Ok(upload.map(|upload| listing.copy(&upload, epoch, self.now())).transpose()?)
    }

    /// The first offset that neither retention nor an earlier leader deletes.
    fn retained_start(
        &self,
        partition: &Partition,
        listing: &Listing,
        retention: Retention,
    ) -> Result<Offset, RemoteError> {
        let replica = partition.lock();
        let log = &replica.log;
        let tiered = listing.select(log.epochs(), log.log_start_offset(), log.log_end_offset());
        let coverage = tiered.coverage(log.local_log_start_offset());
        let untiered_bytes = tiered.untiered_bytes(log);
        drop(replica);
        let start = match coverage {
            Coverage::DeletedBelow(offset) => offset,
            _ => tiered.retained_start(retention, untiered_bytes?, self.now())?,
        };
        if let Coverage::Missing(offset) = coverage {
            let (name, error) = (&partition.id().topic_partition, RemoteError::Missing(offset));
            tracing::error!(partition = %name, "{error}; restore it, or delete the records");
        }
        Ok(start)
    }

    /// Returns the new log start offset, unless `epoch` has ended: `to` may then be from another history.
    fn raise_log_start(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        to: Offset,
    ) -> Option<Offset> {
        let mut replica = Some(partition.lock()).filter(|it| it.state.leader_epoch() == epoch)?;
        let from = replica.log.log_start_offset();
        let to = to.min(replica.state.high_watermark().offset);
        if to <= from {
            return Some(from);
        }
        let name = partition.id().topic_partition.clone();
        let deferred = replica.apply_effects(Effects {
            raise_log_start: Some(to),
            wake: Wake { fetch: true, ..Wake::NONE },
            events: vec![Event::LogStartMoved { partition: name, from, to, why: Why::Retention }],
            ..Effects::default()
        });
        drop(replica);
        let deferred = deferred.inspect_err(|error| self.on_local_error(partition, error)).ok()?;
        self.apply_deferred(partition, deferred);
        Some(to)
    }

    /// Deletes the local segments that are in the tier and beyond local retention.
    fn expire_local(
        &self,
        partition: &Partition,
        listing: &Listing,
        retention: Retention,
    ) -> Result<(), RemoteError> {
        if !listing.is_empty() {
            // Before the files are locked, which a slow tier must not prolong.
            listing.sync()?;
        }
        let delete = || {
            let files = partition.lock_files();
            if partition.is_removed() {
                return Ok(None);
            }
            complete_epochs(&mut partition.lock().untracked().log)?;
            files.flush(FlushScope::Rolled)?;
            let mut replica = partition.lock();
            if replica.state.is_offline() {
                return Ok(None);
            }
            let (stable, log) = (last_stable(&replica), &mut replica.log);
            let from = log.local_log_start_offset();
            let end = listing.select(log.epochs(), from, log.log_end_offset()).end_from(from);
            let Some(prefix) = expire_local(log, retention, (stable, end), self.now())? else {
                return Ok(None);
            };
            let dir = log.dir().to_owned();
            drop(replica);
            prefix.write(self.logs.disk(), &dir)?;
            delete_local(&mut partition.lock().log, &prefix, self.now())
                .map(|()| Some(prefix.offset()))
        };
        if let Some(start) = delete().inspect_err(|error| self.on_local_error(partition, error))? {
            let (name, node) = (&partition.id().topic_partition, self.config.node);
            tracing::info!(target: EVENT_LOGGER, %node, "{name}: the local log starts at {start}");
        }
        Ok(())
    }

    fn on_local_error(&self, partition: &Partition, error: &LogError) {
        if error.is_file_error() {
            self.on_storage_failure(partition, error);
        }
    }
}
