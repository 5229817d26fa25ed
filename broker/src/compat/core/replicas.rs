//! The released `core::replicas` module.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use controller::{ClusterImage, ImageDelta};
use fetcher::{LeaderData, PartitionFailure, ReplicaAccess, ReplicaError, ReplicaLog};
use parking_lot::Mutex;
use protocol::{
    BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicId, TopicIdPartition, TopicPartition,
    Uuid,
};
use replication::EpochEndOffset;
use replication::fetch_session::{FetchContext, FetchSessionCache};
use replication::internal::CopySource;
use replication::time::{Instant, Now};
use replication::trace::{Event, Why};
use replication::truncation::Truncation;
use storage::{Disk, DynDisk, LogDir};

use crate::core::counts::ReplicaCounts;
use crate::core::host::Host;
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{self, PendingVerification};
use crate::core::replica_manager::{
    self, CoordinatorEffects, DelayedRequest, EpochEndResult, MarkerEntry, MarkersWritten,
    OffsetResult, PurgatoryStats,
};
use crate::core::settings::StaticConfigs;

pub use super::partition::Partition;
pub use crate::core::log_manager::{
    DirDescription, DirToLoad, OpenReplicas, StartupError, open_dirs, previous_broker_epoch,
};
pub use partition::{
    DeferredEffects as AfterLock, PendingVerification as Unverified, Replica,
    TransactionEnd as Ending, VerificationGuards as Guards, VerificationRequest as Question,
};
pub use replica_manager::{
    CoordinatorEffects as Unsettled, DelayedRequest as Parked, DeleteRecordsOutcome,
    DeleteRecordsReply, EpochEndResult as EpochEndAnswer, FetchParams, FetchReply, FetchResult,
    LookupError as Missing, OffsetQuery, OffsetResult as OffsetAnswer, ProduceEntry,
    ProduceOutcome, ProduceReply, ProgressWatcher, PurgatoryStats as PurgatoryNumbers,
    ReplicaManagerConfig, special,
};

#[derive(Debug)]
pub struct ReplicaManager<D: Disk> {
    pub(super) inner: Arc<replica_manager::ReplicaManager>,
    /// Handles by the address of their partition, so that `Arc::ptr_eq` identifies a partition.
    handles: Mutex<BTreeMap<usize, Weak<Partition<D>>>>,
}

impl<D: Disk> ReplicaManager<D> {
    pub(super) fn wrap(inner: Arc<replica_manager::ReplicaManager>) -> Arc<Self> {
        Arc::new(Self { inner, handles: Mutex::default() })
    }

    fn handle_for(&self, partition: Arc<partition::Partition>) -> Arc<Partition<D>> {
        let address = Arc::as_ptr(&partition).addr();
        let mut handles = self.handles.lock();
        match handles.get(&address).map(Weak::upgrade) {
            Some(Some(handle)) => return handle,
            // Pruning only as the map doubles keeps the amortized cost low.
            None if handles.len().is_power_of_two() => {
                handles.retain(|_, handle| handle.strong_count() > 0)
            }
            _ => {}
        }
        let handle = Arc::new(Partition::wrap(partition));
        handles.insert(address, Arc::downgrade(&handle));
        handle
    }

    pub fn open(
        open: OpenReplicas<'_, D>,
        config: ReplicaManagerConfig,
        host: Host,
    ) -> Result<Arc<Self>, StartupError> {
        let cast =
            |dir: DirToLoad<D>| DirToLoad { path: dir.path, opened: dir.opened.map(LogDir::cast) };
        let open = OpenReplicas {
            disk: &DynDisk::new(open.disk.clone()),
            dirs: open.dirs.into_iter().map(cast).collect(),
            recovery_threads: open.recovery_threads,
        };
        replica_manager::ReplicaManager::open(open, config, host).map(Self::wrap)
    }

    pub fn partition(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Result<Arc<Partition<D>>, Missing> {
        self.inner.partition(partition, topic_id).map(|found| self.handle_for(found))
    }

    pub fn online_partitions(&self) -> Vec<Arc<Partition<D>>> {
        self.inner.online_partitions().into_iter().map(|found| self.handle_for(found)).collect()
    }

    pub fn node(&self) -> NodeId {
        self.inner.node()
    }

    pub fn seed(&self) -> u64 {
        self.inner.seed()
    }

    pub fn directory(&self) -> Arc<MetadataCache> {
        self.inner.metadata()
    }

    pub fn sessions(&self) -> &FetchSessionCache {
        self.inner.sessions()
    }

    pub fn purgatories(&self) -> [(&'static str, PurgatoryStats); 3] {
        self.inner.purgatories()
    }

    pub fn counts(&self) -> &ReplicaCounts {
        self.inner.counts()
    }

    pub fn expire(&self, now: Now) -> Option<Instant> {
        self.inner.expire(now)
    }

    pub fn static_configs(&self) -> &StaticConfigs {
        self.inner.static_configs()
    }

    pub fn append(
        self: &Arc<Self>,
        acks: i16,
        timeout: Duration,
        produce_version: i16,
        entries: Vec<ProduceEntry>,
        reply: ProduceReply,
    ) -> Option<DelayedRequest> {
        self.inner.append(acks, timeout, produce_version, entries, reply)
    }

    pub fn fetch(
        self: &Arc<Self>,
        params: FetchParams,
        context: FetchContext,
        reply: FetchReply,
    ) -> Option<DelayedRequest> {
        self.inner.fetch(params, context, reply)
    }

    pub fn delete_records(
        self: &Arc<Self>,
        timeout: Duration,
        partitions: Vec<(TopicPartition, Offset)>,
        reply: DeleteRecordsReply,
    ) -> Option<DelayedRequest> {
        self.inner.delete_records(timeout, partitions, reply)
    }

    pub fn append_markers(
        self: &Arc<Self>,
        entries: Vec<MarkerEntry>,
        timeout: Duration,
        reply: MarkersWritten,
    ) {
        self.inner.append_markers(entries, timeout, reply)
    }

    pub fn append_for_coordinator(
        &self,
        partition: &Arc<Partition<D>>,
        epoch: LeaderEpoch,
        batch: &Bytes,
        now: Now,
        unsettled: &mut CoordinatorEffects,
    ) -> Result<Offset, ErrorCode> {
        self.inner.append_for_coordinator(&partition.inner, epoch, batch, now, unsettled)
    }

    pub fn settle(&self, partition: &Partition<D>, unsettled: CoordinatorEffects) {
        self.inner.apply_coordinator_effects(&partition.inner, unsettled)
    }

    pub fn read_for_coordinator(
        &self,
        partition: &Arc<Partition<D>>,
        epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
        unsettled: &mut CoordinatorEffects,
    ) -> Result<Bytes, ErrorCode> {
        self.inner.read_for_coordinator(&partition.inner, epoch, from, max_bytes, unsettled)
    }

    pub fn high_watermark_of(
        &self,
        partition: &Partition<D>,
        epoch: LeaderEpoch,
    ) -> Option<Offset> {
        self.inner.high_watermark_of(&partition.inner, epoch)
    }

    pub fn watch_progress(&self, topic: &str, watcher: ProgressWatcher) {
        self.inner.watch_progress(topic, watcher)
    }

    pub fn on_cleaner_tick(&self) -> Instant {
        self.inner.on_cleaner_tick()
    }

    pub fn on_unreadable_folder(&self, partition_dir: &Path, error: &io::Error) {
        self.inner.on_read_error(partition_dir, error)
    }

    pub fn send_proposals(self: &Arc<Self>, now: Now) -> Option<Instant> {
        self.inner.send_proposals(now)
    }

    pub fn apply_metadata(&self, image: ClusterImage, delta: &ImageDelta) {
        self.inner.apply_metadata(image, delta)
    }

    pub fn list_offset(&self, query: &OffsetQuery) -> OffsetResult {
        self.inner.list_offset(query)
    }

    pub fn end_offset_for_epoch_of(
        &self,
        partition: &TopicPartition,
        current_leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
    ) -> EpochEndResult {
        self.inner.end_offset_for_epoch_of(partition, current_leader_epoch, epoch)
    }

    pub fn give_up_strays(&self) {
        self.inner.remove_strays()
    }

    pub fn log_end_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        self.inner.log_end_offset(partition)
    }

    pub fn on_tick(self: &Arc<Self>) -> Instant {
        self.inner.on_tick()
    }

    pub fn checkpoint_high_watermarks(&self) {
        self.inner.checkpoint_high_watermarks()
    }

    pub fn shut_down(&self, registered: BrokerEpoch) {
        self.inner.shut_down(registered)
    }

    pub fn begin_verification(
        &self,
        entries: &[ProduceEntry],
        raises_epoch: bool,
    ) -> Vec<Option<PendingVerification>> {
        self.inner.begin_verification(entries, raises_epoch)
    }

    pub fn settle_verification(
        &self,
        entry: &ProduceEntry,
        unverified: &PendingVerification,
        verdict: ErrorCode,
    ) {
        self.inner.complete_verification(entry, unverified, verdict)
    }

    pub fn open_log_files(&self) -> usize {
        self.inner.logs().open_log_files()
    }

    pub fn offline_count(&self) -> usize {
        self.inner.logs().offline_count()
    }

    pub fn uncleanable(&self) -> Vec<(usize, TopicIdPartition)> {
        self.inner.logs().uncleanable()
    }

    pub fn offline_dirs(&self) -> Vec<Uuid> {
        self.inner.logs().offline_dirs()
    }

    pub fn online_dirs(&self) -> Vec<Uuid> {
        self.inner.logs().online_dirs()
    }

    pub fn have_all_dirs_failed(&self) -> bool {
        self.inner.logs().have_all_dirs_failed()
    }

    pub fn has_dir_failed(&self, path: &Path) -> bool {
        self.inner.logs().has_dir_failed(path)
    }

    pub fn describe_dirs(&self) -> Vec<DirDescription> {
        self.inner.logs().describe_dirs()
    }
}

impl<D: Disk> ReplicaAccess for ReplicaManager<D> {
    fn log(&self, partition: &TopicIdPartition) -> Result<ReplicaLog, ReplicaError> {
        self.inner.log(partition)
    }

    fn decide_truncation(
        &self,
        partition: &TopicIdPartition,
        diverging: EpochEndOffset,
    ) -> Result<Truncation, ReplicaError> {
        self.inner.decide_truncation(partition, diverging)
    }

    fn truncate_to(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.inner.truncate_to(partition, leader_epoch, offset)
    }

    fn truncate_with_reason(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        why: Why,
    ) -> Result<(), ReplicaError> {
        self.inner.truncate_with_reason(partition, leader_epoch, offset, why)
    }

    fn truncate_fully_and_start_at(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.inner.truncate_fully_and_start_at(partition, leader_epoch, offset)
    }

    fn append_from_leader(
        &self,
        partition: &TopicIdPartition,
        data: LeaderData,
    ) -> Result<ReplicaLog, ReplicaError> {
        self.inner.append_from_leader(partition, data)
    }

    fn restart_copy(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        log_start_offset: Offset,
        removal_offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.inner.restart_copy(partition, leader_epoch, log_start_offset, removal_offset)
    }

    fn copy_from(
        &self,
        partition: &TopicIdPartition,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.inner.copy_from(partition, source)
    }

    fn truncate_or_copy(
        &self,
        partition: &TopicIdPartition,
        offset: Offset,
        why: Why,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.inner.truncate_or_copy(partition, offset, why, source)
    }

    fn hold(&self, partition: &TopicIdPartition) -> Duration {
        self.inner.hold(partition)
    }

    fn trace(&self, event: Event) {
        self.inner.trace(event)
    }

    fn on_partition_failed(&self, partition: &TopicIdPartition, failure: &PartitionFailure) {
        self.inner.on_partition_failed(partition, failure)
    }
}
