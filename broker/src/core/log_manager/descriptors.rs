//! Recovery from file descriptor exhaustion (EMFILE, ENFILE).
//!
//! This is not a disk failure, so no log directory goes offline (C08). Requests fail with
//! `KAFKA_STORAGE_ERROR`, which clients and followers retry, and a later tick repairs any
//! interrupted log.

use std::time::Duration;

use replication::time::Now;
use replication::trace::Why;
use storage::LogError;

use super::LogManager;
use crate::core::partition::{DeferredEffects, FilesGuard};

/// Backoff after running out of file descriptors.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Minimum interval between log messages, since every request may hit the limit.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

impl FilesGuard<'_> {
    /// Repairs a log after an interrupted operation, and updates the replication state to match.
    pub(crate) fn repair(&self, now: Now) -> Result<DeferredEffects, LogError> {
        let repair = self.partition().lock().untracked().log.begin_repair();
        let repaired = repair.run(now)?;
        let mut replica = self.partition().lock();
        replica.log.complete_repair(repaired, now)?;
        if replica.state.is_leader() {
            // An epoch without a batch is not on disk.
            let epoch = replica.state.leader_epoch();
            replica.log.assign_leader_epoch(epoch)?;
            return Ok(DeferredEffects::default());
        }
        let facts = replica.facts();
        let effects = replica.state.on_truncated(&facts, Why::RecoveredFromDisk);
        replica.apply_effects(effects)
    }
}

impl LogManager {
    /// Schedules a retry and logs the exhaustion, rate-limited.
    pub(super) fn on_descriptors_exhausted(&self, error: &LogError) {
        let now = self.now().monotonic;
        if self.schedule.lock().scan_by(now + RETRY_BACKOFF) {
            self.wake_maintenance_by(now + RETRY_BACKOFF);
        }
        if storage::internal::is_awaiting_repair(error) {
            // Either the cause has been logged, or a new copy is replacing the log (T13).
            return;
        }
        let mut logged_at = self.exhaustion_logged_at.lock();
        if logged_at.is_none_or(|logged_at| now >= logged_at + LOG_INTERVAL) {
            *logged_at = Some(now);
            tracing::error!(
                %error,
                "out of file descriptors; requests will fail until the limit of open files \
                 (ulimit -n) is raised or files are closed"
            );
        }
    }
}
