//! Runs the core's disk jobs on blocking threads, so that async workers never wait for a sync.

use std::sync::Arc;
use std::time::Duration;

use controller::gate::Gate;
use controller::tasks::{TaskGroup, propagate_panic};
use fetcher::host::run_blocking;
use replication::time::Instant;
use storage::{DynDisk, RealDisk};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use super::gated_disk::Gated;
use crate::core::Broker;
use crate::core::log_manager::DiskWorkers;
use crate::core::replica_manager::ReplicaManager;
use crate::core::replica_manager::remote::{Lane, set_remote_disk};

/// Concurrent syncs per job: enough to create `__consumer_offsets` in one round. Each needs one file
/// descriptor, and the threads exist only while there is work.
const SYNC_THREADS: usize = 64;

/// Caps `remote.log.reader.threads`.
const MAX_READER_THREADS: usize = 64;

/// Wakes the disk jobs.
#[derive(Clone, Debug, Default)]
struct RealDiskWorkers {
    flusher: Arc<Notify>,
    maintenance: Arc<Notify>,
}

impl DiskWorkers for RealDiskWorkers {
    fn wake_flusher(&self) {
        self.flusher.notify_one();
    }

    fn wake_maintenance(&self) {
        self.maintenance.notify_one();
    }

    fn threads(&self) -> usize {
        SYNC_THREADS
    }

    fn block(&self, work: &mut dyn FnMut()) {
        run_blocking(work);
    }
}

/// One step of a job. Returns the deadline for the next, if there is one.
type Job = fn(&ReplicaManager) -> Option<Instant>;

/// Starts the flusher, log maintenance, the log cleaner and the remote log manager. They end when
/// `stopped` is set.
pub(super) fn start(
    core: &Arc<Broker>,
    group: &TaskGroup,
    stopped: &watch::Receiver<bool>,
) -> Vec<JoinHandle<Option<()>>> {
    let workers = RealDiskWorkers::default();
    core.replicas.logs().set_workers(Box::new(workers.clone()));
    let spawn =
        |name, job: Job, wake| group.spawn(name, run_job(core.clone(), job, wake, stopped.clone()));
    let mut jobs = vec![
        spawn("the log flusher", ReplicaManager::on_flush_tick, workers.flusher),
        spawn(
            "log maintenance",
            |replicas| Some(replicas.on_maintenance_tick()),
            workers.maintenance,
        ),
        spawn("the log cleaner", |replicas| Some(replicas.on_cleaner_tick()), Arc::default()),
    ];
    if let Some(remote) = &core.replicas.remote {
        // The tier is shared, so it has neither this node's disk faults nor its file cache.
        let disk = DynDisk::new(RealDisk);
        let gated = Gate::current().map(|gate| DynDisk::new(Gated { inner: disk.clone(), gate }));
        set_remote_disk(core, gated.unwrap_or(disk));
        let lanes: [Arc<Notify>; 2] = Default::default();
        let tasks: Job = |replicas| replicas.remote.as_ref()?.on_tick(replicas, Lane::Tasks);
        let reads: Job = |replicas| replicas.remote.as_ref()?.on_tick(replicas, Lane::Reads);
        jobs.push(spawn("the remote log tasks", tasks, lanes[Lane::Tasks as usize].clone()));
        for _ in 0..remote.reader_threads.min(MAX_READER_THREADS) {
            jobs.push(spawn("a remote log reader", reads, lanes[Lane::Reads as usize].clone()));
        }
        remote.set_waker(Box::new(move |lane| lanes[lane as usize].notify_one()));
    }
    jobs
}

/// Calls `job` on a blocking thread at each deadline it returns and whenever `wake` is notified,
/// until `stopped` is set.
async fn run_job(
    core: Arc<Broker>,
    job: Job,
    wake: Arc<Notify>,
    mut stopped: watch::Receiver<bool>,
) {
    while !*stopped.borrow() {
        let replicas = core.replicas.clone();
        let ran = tokio::task::spawn_blocking(move || job(&replicas)).await;
        let Some(next) = propagate_panic(ran) else { return };
        let pause = next.map_or(Duration::MAX, |at| at.since(core.host.clock.now().monotonic));
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = wake.notified() => {}
            changed = stopped.changed() => if changed.is_err() { return },
        }
    }
}
