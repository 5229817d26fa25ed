//! The remote log manager (KIP-405): the queues of the jobs that access the remote tier.
//!
//! Requests, timers and fetchers only add jobs and collect results. A host with threads runs each
//! [`Lane`] on its own, so that neither a copy nor a slow read delays anything else. Otherwise ticks run
//! both. The queues' lock is taken last, and is never held during I/O.
//!
//! | file | responsibility |
//! |---|---|
//! | `tasks.rs` | copying, retention across both tiers, and deletion |
//! | `reads.rs` | reads for consumers, ListOffsets and followers, and their results |
//! | `follower.rs` | starting a follower from the tier |

mod follower;
mod reads;
mod tasks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use controller::config::ConfigLayers;
use parking_lot::Mutex;
use protocol::TopicIdPartition;
use replication::time::Instant;
use serde::{Deserialize, Serialize};
use storage::internal::Listing;
use storage::{DynDisk, LogError};

use super::ReplicaManager;
use crate::core::Broker;
use crate::core::journal::EVENT_LOGGER;
use crate::core::log_manager::Periodic;
use crate::core::partition::Partition;
use crate::core::settings::{StaticConfigs, TierSettings, broker_layers, milliseconds};
pub(super) use reads::{Found, Query, ReadKey};
pub use reads::{RemoteBatches, read_remote};

/// The timeout of a consumer's read.
pub(super) const FETCH_TIMEOUT: &str = "remote.fetch.max.wait.ms";

/// Clients retry a failed read at once, so failures are logged at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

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
        broker.replicas.wake_lane(Lane::Tasks);
        broker.replicas.wake_lane(Lane::Reads);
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
    root: PathBuf,
    disk: OnceLock<DynDisk>,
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
    /// When the next failure may be logged.
    next_warning: Instant,
    tasks: VecDeque<(Instant, tasks::Task)>,
    /// The partitions that have a task queued or running.
    busy: BTreeSet<TopicIdPartition>,
    /// The directories of deleted topics, for the next round.
    deleted_topics: Vec<PathBuf>,
    reads: VecDeque<(Instant, ReadKey)>,
    results: BTreeMap<ReadKey, reads::Read>,
}

#[derive(Debug, thiserror::Error)]
enum RemoteError {
    #[error("the remote tier is unavailable (injected fault)")]
    Unavailable,
    #[error("the remote tier has no segment with offset {0} for this log")]
    Missing(protocol::Offset),
    #[error(transparent)]
    Log(#[from] LogError),
}

impl std::fmt::Debug for RemoteLogManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteLogManager").field("root", &self.root).finish_non_exhaustive()
    }
}

impl RemoteLogManager {
    pub(super) fn new(configs: &StaticConfigs, now: Instant) -> Option<Self> {
        let layers = ConfigLayers { static_broker: Some(configs), ..ConfigLayers::default() };
        let root = configs.get(&controller::internal::remote_dir_key(configs)?)?;
        let number = |key| layers.broker_value(key).and_then(|it| it.as_i64()).unwrap_or(1);
        let queues = Queues {
            fault: RemoteStorageFault::default(),
            round: Periodic::new(milliseconds(number("remote.log.manager.task.interval.ms")), now),
            next_warning: now,
            tasks: VecDeque::new(),
            busy: BTreeSet::new(),
            deleted_topics: Vec::new(),
            reads: VecDeque::new(),
            results: BTreeMap::new(),
        };
        Some(Self {
            root: std::path::absolute(root.trim()).unwrap_or_else(|_| root.trim().into()),
            disk: OnceLock::new(),
            waker: OnceLock::new(),
            reader_threads: number("remote.log.reader.threads") as usize,
            max_pending_reads: number("remote.log.reader.max.pending.tasks") as usize,
            queues: Mutex::new(queues),
        })
    }

    /// Moves the jobs out of ticks. `waker` requests a call to [`ReplicaManager::on_remote_tick`].
    pub(crate) fn set_waker(&self, waker: Waker) {
        let _ = self.waker.set(waker);
    }

    fn check_available(&self) -> Result<(), RemoteError> {
        if self.queues.lock().fault.is_unavailable { Err(RemoteError::Unavailable) } else { Ok(()) }
    }
}

impl ReplicaManager {
    /// Runs at most one job, blocking on the tier. Returns the deadline for the next call.
    pub(crate) fn on_remote_tick(&self, lane: Lane) -> Option<Instant> {
        let remote = self.remote.as_ref()?;
        match lane {
            Lane::Tasks => self.run_remote_task(remote),
            Lane::Reads => self.run_remote_read(remote),
        }
    }

    /// Runs both lanes, unless the host does.
    pub(super) fn run_remote_jobs(&self) -> Option<Instant> {
        self.remote.as_ref().filter(|remote| remote.waker.get().is_none())?;
        [Lane::Tasks, Lane::Reads].into_iter().filter_map(|lane| self.on_remote_tick(lane)).min()
    }

    fn wake_lane(&self, lane: Lane) {
        match self.remote.as_ref().and_then(|remote| remote.waker.get()) {
            Some(wake) => wake(lane),
            None => (self.host.wake_by)(self.now().monotonic),
        }
    }

    /// The topic's current settings, or `None` if the partition has been removed.
    pub(super) fn tier_settings(&self, partition: &Partition) -> Option<TierSettings> {
        let metadata = self.metadata();
        let topic = metadata.image.topic_name(partition.id().topic_id)?;
        (!partition.is_removed()).then(|| self.settings_reader(&metadata).tier(topic))
    }

    /// The value of a broker's dynamic timeout.
    pub(super) fn remote_timeout(&self, key: &str) -> Duration {
        let metadata = self.metadata();
        let layers = broker_layers(&metadata.image, self.config.node, self.static_configs());
        milliseconds(layers.broker_value(key).and_then(|it| it.as_i64()).unwrap_or_default())
    }

    fn log_remote_failure(
        &self,
        remote: &RemoteLogManager,
        id: &TopicIdPartition,
        error: &RemoteError,
    ) {
        let now = self.now().monotonic;
        let mut queues = remote.queues.lock();
        if now >= queues.next_warning {
            queues.next_warning = now + WARNING_INTERVAL;
            drop(queues);
            let (name, node) = (&id.topic_partition, self.config.node);
            tracing::warn!(target: EVENT_LOGGER, %node, "{name}: tiered storage failed: {error}");
        }
    }

    fn remote_disk<'a>(&'a self, remote: &'a RemoteLogManager) -> &'a DynDisk {
        remote.disk.get().unwrap_or(self.logs.disk())
    }

    fn list_remote(
        &self,
        remote: &RemoteLogManager,
        partition: &Partition,
    ) -> Result<Arc<Listing>, LogError> {
        let (store, known) = ((self.remote_disk(remote), &*remote.root), partition.listing());
        Listing::read(store, partition.id(), known.as_deref(), self.now()).map(Arc::new)
    }
}
