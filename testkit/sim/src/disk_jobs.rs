//! A broker's background disk jobs while its syncs are stalled.
//!
//! On a fast disk, the broker's tick runs flushes and log maintenance. After a stall has begun they
//! run apart from it, as on the real host: each completes late, and the broker keeps serving in the
//! meantime. Syncs outside these jobs, such as those of log creation, block the whole node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker::core::log_manager::DiskWorkers;
use broker::core::replica_manager::ReplicaManager;
use protocol::NodeId;
use replication::time::Instant;

use super::links::{Action, Outbox};
use super::world::Simulation;

const NEVER: Instant = Instant(Duration::MAX);
/// The flusher and log maintenance. Each step returns the deadline for the next.
const JOBS: [fn(&ReplicaManager) -> Option<Instant>; 2] =
    [ReplicaManager::on_flush_tick, |replicas| Some(replicas.on_maintenance_tick())];

/// The broker's handle for waking the jobs.
#[derive(Clone)]
struct Workers {
    woken: Arc<[AtomicBool; 2]>,
    outbox: Outbox,
}

impl std::fmt::Debug for Workers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Workers")
    }
}

impl Workers {
    fn wake(&self, job: usize) {
        if !self.woken[job].swap(true, Ordering::Relaxed) {
            self.outbox.push(Action::WakeBy(Instant::ZERO));
        }
    }
}

impl DiskWorkers for Workers {
    fn wake_flusher(&self) {
        self.wake(0);
    }

    fn wake_maintenance(&self) {
        self.wake(1);
    }

    fn threads(&self) -> usize {
        1
    }

    fn block(&self, work: &mut dyn FnMut()) {
        work();
    }
}

/// The schedule of one process's jobs.
pub(super) struct DiskJobs {
    workers: Workers,
    /// When each job's next step starts.
    due: [Instant; 2],
    /// When each job's step in progress takes effect.
    completes: [Option<Instant>; 2],
}

impl DiskJobs {
    /// Makes the steps in progress take effect no later than `deadline`.
    pub(super) fn complete_by(&mut self, deadline: Instant) {
        self.completes.iter_mut().flatten().for_each(|at| *at = deadline.min(*at));
    }
}

impl Simulation {
    /// Runs the job steps that complete now. Returns when to call again.
    pub(super) fn run_disk_jobs(&mut self, id: NodeId) -> Instant {
        let now = self.now();
        let Some(node) = self.nodes.get_mut(&id) else { return NEVER };
        let Some(process) = &mut node.running else { return NEVER };
        let (replicas, is_suspended) = (&process.broker.replicas, node.is_maintenance_suspended);
        if process.disk_jobs.is_none() && (is_suspended || !node.sync_latency.is_zero()) {
            let workers = Workers { woken: Arc::default(), outbox: process.outbox.clone() };
            replicas.logs().set_workers(Box::new(workers.clone()));
            process.disk_jobs = Some(DiskJobs { workers, due: [now; 2], completes: [None; 2] });
        }
        let Some(jobs) = process.disk_jobs.as_mut() else { return NEVER };
        let mut next = NEVER;
        // Acknowledgements wait for the first job, so it is never suspended.
        for (at, job) in JOBS.into_iter().enumerate().take(if is_suspended { 1 } else { 2 }) {
            let woken = &jobs.workers.woken[at];
            if jobs.due[at] <= now || woken.load(Ordering::Relaxed) {
                jobs.completes[at].get_or_insert(now + node.sync_latency);
            }
            if jobs.completes[at].take_if(|completes| *completes <= now).is_some() {
                woken.store(false, Ordering::Relaxed);
                let syncs = node.disk.syncs();
                jobs.due[at] = job(replicas).unwrap_or(NEVER);
                // The delay has already accounted for these syncs.
                node.syncs_seen += node.disk.syncs() - syncs;
            }
            next = next.min(jobs.completes[at].unwrap_or(jobs.due[at]));
        }
        next
    }
}
