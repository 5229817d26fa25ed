//! The remote log manager (KIP-405): the queues of the jobs that access the remote tier.
//!
//! Requests, timers and fetchers only add jobs and collect results. A host with threads runs each
//! [`Lane`] on its own, so that neither a copy nor a slow read delays anything else. Otherwise ticks run
//! both. The queues' lock is taken last, and is never held during I/O.
//!
//! | file | responsibility |
//! |---|---|
//! | `tasks.rs` | the queue of periodic tasks, and stalls |
//! | `replica_task.rs` | one replica's copies and deletions |
//! | `reads.rs` | reads for consumers, ListOffsets and followers, and their results |
//! | `follower.rs` | starting a follower from the tier |

mod follower;
mod reads;
mod replica_task;
mod tasks;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use controller::ClusterImage;
use controller::config::ConfigLayers;
use controller::internal::RemoteWriters;
use parking_lot::Mutex;
use protocol::{LeaderEpoch, NodeId};
use replication::time::{Instant, Now};
use serde::{Deserialize, Serialize};
use storage::internal::{Listing, RemoteError, Tier, Writer};
use storage::{DynDisk, LogError};

use super::{ReplicaManager, ReplicaManagerConfig};
use crate::core::Broker;
use crate::core::host::Host;
use crate::core::log_manager::Periodic;
use crate::core::partition::Partition;
use crate::core::settings::milliseconds;
pub(super) use follower::restore;
pub(super) use reads::{Found, Query, ReadKey};
pub use reads::{RemoteBatches, read_remote};
pub(super) use replica_task::apply_tiering;

/// The timeout of a consumer's read.
pub(super) const FETCH_TIMEOUT: &str = "remote.fetch.max.wait.ms";

/// A partition counts as stalled if the controller takes longer than this to record a writer.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

/// An injected fault of the remote tier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RemoteStorageFault {
    /// Every access starts this long after it was requested.
    pub latency: Duration,
    /// Every access fails.
    pub is_unavailable: bool,
}

/// Sets the fault until the broker stops. It applies to the jobs that are already waiting too.
pub fn set_remote_storage_fault(broker: &Broker, fault: RemoteStorageFault) {
    if let Some(remote) = &broker.replicas.remote {
        remote.queues.lock().fault = fault;
        remote.wake(Lane::Tasks);
        remote.wake(Lane::Reads);
    }
}

/// Puts the remote tier on `disk`, instead of the disk of the logs. Only the first call has an effect.
pub fn set_remote_disk(broker: &Broker, disk: DynDisk) {
    if let Some(remote) = &broker.replicas.remote {
        let _ = remote.disk.set(disk);
    }
}

/// A queue of jobs. [`Lane::Tasks`] must run on one thread at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lane {
    Tasks,
    Reads,
}

type Waker = Box<dyn Fn(Lane) + Send + Sync>;

/// Exists only on a broker with `remote.log.storage.system.enable`.
pub(crate) struct RemoteLogManager {
    node: NodeId,
    host: Host,
    root: PathBuf,
    disk: OnceLock<DynDisk>,
    log_disk: DynDisk,
    wanted_writer: Mutex<Option<i64>>,
    waker: OnceLock<Waker>,
    /// `remote.log.reader.threads`.
    pub(crate) reader_threads: usize,
    max_pending_reads: usize,
    queues: Mutex<Queues>,
}

/// Jobs are in the order of the time at which they were added.
struct Queues {
    fault: RemoteStorageFault,
    round: Periodic,
    /// When the next failed read may be logged.
    next_warning: Instant,
    tasks: VecDeque<(Instant, tasks::Task)>,
    /// The directories of deleted topics, for the next round.
    deleted_topics: Vec<PathBuf>,
    reads: VecDeque<(Instant, ReadKey)>,
    results: BTreeMap<ReadKey, reads::Read>,
}

impl std::fmt::Debug for RemoteLogManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteLogManager").field("root", &self.root).finish_non_exhaustive()
    }
}

impl RemoteLogManager {
    pub(super) fn new(
        config: &ReplicaManagerConfig,
        host: &Host,
        log_disk: &DynDisk,
    ) -> Option<Self> {
        let (configs, now) = (&*config.static_configs, host.clock.now().monotonic);
        let layers = ConfigLayers { static_broker: Some(configs), ..ConfigLayers::default() };
        let root = configs.get(&controller::internal::remote_dir_key(configs)?)?;
        let number = |key| layers.broker_value(key).and_then(|it| it.as_i64()).unwrap_or(1);
        let queues = Queues {
            fault: RemoteStorageFault::default(),
            round: Periodic::new(milliseconds(number("remote.log.manager.task.interval.ms")), now),
            next_warning: now,
            tasks: VecDeque::new(),
            deleted_topics: Vec::new(),
            reads: VecDeque::new(),
            results: BTreeMap::new(),
        };
        Some(Self {
            node: config.node,
            host: host.clone(),
            root: std::path::absolute(root.trim()).unwrap_or_else(|_| root.trim().into()),
            disk: OnceLock::new(),
            log_disk: log_disk.clone(),
            wanted_writer: Mutex::default(),
            waker: OnceLock::new(),
            reader_threads: number("remote.log.reader.threads") as usize,
            max_pending_reads: number("remote.log.reader.max.pending.tasks") as usize,
            queues: Mutex::new(queues),
        })
    }

    /// Moves the jobs out of ticks. `waker` requests a call to [`Self::on_tick`].
    pub(crate) fn set_waker(&self, waker: Waker) {
        let _ = self.waker.set(waker);
    }

    /// Runs at most one job, blocking on the tier. Returns the deadline for the next call.
    pub(crate) fn on_tick(&self, replicas: &ReplicaManager, lane: Lane) -> Option<Instant> {
        match lane {
            Lane::Tasks => self.run_task(replicas),
            Lane::Reads => self.run_read(replicas),
        }
    }

    /// Runs both lanes, unless the host does.
    pub(super) fn run_jobs(&self, replicas: &ReplicaManager) -> Option<Instant> {
        let lanes = [Lane::Tasks, Lane::Reads].into_iter().filter(|_| self.waker.get().is_none());
        lanes.filter_map(|lane| self.on_tick(replicas, lane)).min()
    }

    /// The latest writer id that a replica needs, which the heartbeats must request (R03).
    pub(crate) fn wanted_writer(&self) -> Option<i64> {
        *self.wanted_writer.lock()
    }

    /// The replica's writer in `epoch`, once the metadata has it. The first call requests one.
    fn writer(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        image: &ClusterImage,
    ) -> Result<Option<Writer>, RemoteError> {
        let (writers, now) = (RemoteWriters(image), self.now().monotonic);
        let known = partition.remote().writer.filter(|(writer, _)| writer.epoch == epoch);
        match known {
            Some((writer, _)) if writers.contains(writer.id) => return Ok(Some(writer)),
            Some((_, since)) if now.since(since) < REGISTRATION_TIMEOUT => {}
            Some(_) => return Err(RemoteError::Unregistered),
            None => {
                let id = writers.next_id(self.node).ok_or(RemoteError::Unregistered)?;
                partition.remote().writer = Some((Writer { id, epoch }, now));
                *self.wanted_writer.lock() = Some(id);
                (self.host.wake_by)(now);
            }
        }
        Ok(None)
    }

    fn check_available(&self) -> Result<(), RemoteError> {
        if self.queues.lock().fault.is_unavailable { Err(RemoteError::Injected) } else { Ok(()) }
    }

    fn wake(&self, lane: Lane) {
        match self.waker.get() {
            Some(wake) => wake(lane),
            None => (self.host.wake_by)(self.now().monotonic),
        }
    }

    fn now(&self) -> Now {
        self.host.clock.now()
    }

    fn tier(&self) -> Tier {
        Tier { disk: self.disk.get().unwrap_or(&self.log_disk).clone(), root: self.root.clone() }
    }

    fn list(&self, partition: &Partition, image: &ClusterImage) -> Result<Listing, LogError> {
        let known = partition.remote().listing();
        let is_recorded = |writer| RemoteWriters(image).contains(writer);
        self.tier().list(partition.id(), known.as_deref(), &is_recorded, self.now())
    }
}

/// Whether some of the replica's records are only in the tier.
fn has_remote_records(partition: &Partition) -> bool {
    let log = &partition.lock().log;
    log.log_start_offset() < log.local_log_start_offset()
}
