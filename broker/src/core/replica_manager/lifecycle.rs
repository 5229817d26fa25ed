//! Startup, periodic work and shutdown of the replica manager.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::{Mutex, RwLock};
use protocol::BrokerEpoch;
use replication::fetch_session::{FetchSessionCache, SeededSessionIds, SessionCacheConfig};
use replication::purgatory::Purgatory;
use replication::time::Instant;
use replication::trace::FetchCompletion;

use super::remote::RemoteLogManager;
use super::throttle::Throttles;
use super::{ReplicaManager, ReplicaManagerConfig};
use crate::core::counts::ReplicaCounts;
use crate::core::host::Host;
use crate::core::log_manager::{
    LogManager, LogManagerConfig, OpenReplicas, Periodic, StartupError,
};
use crate::core::metadata_cache::MetadataCache;
use crate::core::settings::SettingsReader;

impl ReplicaManager {
    /// Loads and recovers the logs. No replica has a role until metadata is applied.
    ///
    /// # Errors
    /// See [`StartupError`].
    pub fn open(
        open: OpenReplicas<'_>,
        config: ReplicaManagerConfig,
        host: Host,
    ) -> Result<Arc<Self>, StartupError> {
        let now = host.clock.now();
        let metadata = MetadataCache::empty();
        let counts = Arc::<ReplicaCounts>::default();
        let settings = SettingsReader::new(
            &metadata.image,
            config.node,
            &config.static_configs,
            config.replica_lag_time_max,
        );
        let log_config = LogManagerConfig {
            node: config.node,
            high_watermark_checkpoint_interval: config.high_watermark_checkpoint_interval,
            recovery_point_checkpoint_interval: config.recovery_point_checkpoint_interval,
            log_start_checkpoint_interval: config.log_start_checkpoint_interval,
            retention_check_interval: config.retention_check_interval,
            seed: config.seed,
            static_configs: config.static_configs.clone(),
            rules: controller::internal::rules_of(&config.static_configs),
        };
        let logs =
            LogManager::open(open, log_config, &settings, host.clone(), counts.clone(), now)?;
        let sessions = FetchSessionCache::new(
            SessionCacheConfig {
                slots: config.fetch_session_slots,
                ..SessionCacheConfig::default()
            },
            Box::new(SeededSessionIds::new(config.seed)),
        );
        Ok(Arc::new(Self {
            isr_check: Mutex::new(Periodic::new(config.replica_lag_time_max / 2, now.monotonic)),
            throttles: Arc::new(Throttles::new(config.replication_quota_window)),
            remote: RemoteLogManager::new(&config, &host, logs.disk()),
            config,
            host,
            logs,
            metadata: RwLock::new(Arc::new(metadata)),
            produces: Purgatory::new(),
            fetches: Purgatory::new(),
            delayed_fetches: AtomicU64::new(0),
            ready_fetches: Default::default(),
            deletions: Purgatory::new(),
            sessions,
            progress: RwLock::default(),
            alter_partition: Mutex::default(),
            assignments: Mutex::default(),
            pending_creations: Mutex::default(),
            counts,
            #[cfg(test)]
            reads_all_partitions: Default::default(),
        }))
    }

    /// Runs all due work. Returns the deadline for the next call. This includes flushes and log
    /// maintenance, unless the host has set [`DiskWorkers`](crate::core::log_manager::DiskWorkers).
    pub fn on_tick(self: &Arc<Self>) -> Instant {
        let now = self.now();
        let expiry = self.expire(now);
        let (is_isr_check_due, next_isr_check) = {
            let mut check = self.isr_check.lock();
            (check.is_due(now.monotonic), check.next)
        };
        if is_isr_check_due {
            self.shrink_isrs(now);
        }
        let proposals = self.send_proposals(now);
        let assignments = self.send_assignments(now);
        let mut disk_jobs = [None, None];
        match self.logs.workers() {
            None => disk_jobs = [self.on_flush_tick(), Some(self.on_maintenance_tick())],
            Some(workers) if self.logs.is_scan_due(now.monotonic) => workers.wake_maintenance(),
            Some(_) => {}
        }
        let remote_jobs = self.remote.as_ref().and_then(|remote| remote.run_jobs(self));
        let deadlines = [expiry, proposals, assignments, remote_jobs].into_iter().chain(disk_jobs);
        deadlines.flatten().fold(next_isr_check, Instant::min)
    }

    /// Runs the log maintenance that is due, blocking on disk I/O. Returns the deadline for the
    /// next call.
    pub fn on_maintenance_tick(&self) -> Instant {
        let now = self.now();
        self.with_logs(|logs, events| logs.on_tick(now, events));
        let moves = self.with_logs(|logs, events| logs.on_move_tick(&self.metadata(), events));
        let scrub = self.with_logs(|logs, events| logs.on_scrub_tick(now, events));
        self.retry_creations(now)
            .into_iter()
            .chain(moves)
            .chain(scrub)
            .fold(self.logs.next_deadline(), Instant::min)
    }

    /// Drops all delayed requests without responding or touching the disk.
    pub(in crate::core) fn drop_pending_requests(&self) {
        drop(self.produces.drain());
        drop(self.fetches.drain());
        drop(self.ready_fetches.drain());
        drop(self.deletions.drain());
    }

    /// Completes delayed requests and shuts the logs down cleanly. Nothing may be appended
    /// afterwards.
    ///
    /// The clean shutdown marker records `registered`, or the epoch in the metadata if that is
    /// newer: metadata can arrive before the registration response.
    pub fn shut_down(&self, registered: BrokerEpoch) {
        self.logs.stop_cleaner();
        self.logs.stop_moves();
        for produce in self.produces.drain() {
            self.complete_produce(produce);
        }
        for fetch in self.fetches.drain() {
            self.complete_fetch(fetch, Some(FetchCompletion::Shutdown));
        }
        self.complete_ready_fetches();
        for deletion in self.deletions.drain() {
            self.complete_delete_records(deletion);
        }
        let epoch = self.metadata().local_epoch.max(registered);
        self.logs.shut_down(epoch);
    }
}
