//! The host's threads for disk I/O.
//!
//! Requests and timers never sync. They leave that to two jobs: the flusher, which acknowledgements
//! wait for, and maintenance, which nothing waits for. A host with threads runs each job on its own.
//! Without [`DiskWorkers`], as in the simulator, ticks run both.

use std::fmt;

use replication::time::Instant;

use super::LogManager;

/// Runs the replica manager's disk jobs outside its ticks.
pub trait DiskWorkers: fmt::Debug + Send + Sync {
    /// Requests a call to [`on_flush_tick`](crate::core::replica_manager::ReplicaManager::on_flush_tick).
    fn wake_flusher(&self);
    /// Requests a call to
    /// [`on_maintenance_tick`](crate::core::replica_manager::ReplicaManager::on_maintenance_tick).
    fn wake_maintenance(&self);
    /// How many syncs may run concurrently.
    fn threads(&self) -> usize;
    /// Calls `work`, which waits for the disk, once, on the calling thread, after handing that
    /// thread's other duties to another.
    fn block(&self, work: &mut dyn FnMut());
}

impl LogManager {
    /// Moves the disk jobs out of ticks. Only the first call has an effect.
    pub fn set_workers(&self, workers: Box<dyn DiskWorkers>) {
        let _ = self.workers.set(workers);
    }

    pub(crate) fn workers(&self) -> Option<&dyn DiskWorkers> {
        self.workers.get().map(Box::as_ref)
    }

    /// Runs disk I/O that the caller, which may be an async task, has to wait for.
    pub(crate) fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
        let Some(workers) = self.workers() else { return work() };
        let (mut work, mut result) = (Some(work), None);
        workers.block(&mut || result = work.take().map(|work| work()));
        result.expect("`DiskWorkers::block` calls its argument once")
    }

    pub(super) fn threads(&self) -> usize {
        self.workers().map_or(1, DiskWorkers::threads)
    }

    /// Makes maintenance notice that its schedule now has an entry at `at`.
    pub(super) fn wake_maintenance_by(&self, at: Instant) {
        match self.workers() {
            Some(workers) => workers.wake_maintenance(),
            None => (self.host.wake_by)(at),
        }
    }
}
