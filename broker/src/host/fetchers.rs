//! Runs the broker's replica fetchers.
//!
//! Assignment changes are queued and applied in order on a separate task, removals before additions
//! (T10). The core may issue a change from inside a fetcher's append, where applying it directly
//! would deadlock. An append that races with a queued change is rejected by the replica, whose role
//! has already changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller::tasks::TaskGroup;
use fetcher::host::{ConnectionConfig, Fetcher, FetcherEnvironment, run_blocking};
use fetcher::{FetcherConfig, FetcherCore, FetcherKey, FetcherManager, Follow};
use parking_lot::Mutex;
use protocol::{BrokerEpoch, NodeId, TopicIdPartition};
use replication::time::Instant;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::core::Broker;
use crate::core::host::{FetcherLink, FollowedPartition};
use crate::core::replica_manager::ReplicaManager;
use crate::metrics::FetcherReport;

/// A change to the fetchers' assignments.
pub(super) enum Change {
    /// Partitions to stop and start fetching.
    Partitions { stop: Vec<TopicIdPartition>, start: Vec<FollowedPartition> },
    /// The value of `num.replica.fetchers`.
    Resize(u32),
}

/// Queues the core's assignment changes for [`run`].
pub(super) struct RealFetcherLink(pub(super) mpsc::UnboundedSender<Change>);

impl FetcherLink for RealFetcherLink {
    fn change(&self, stop: Vec<TopicIdPartition>, start: Vec<FollowedPartition>) {
        // Fails only during shutdown, when nothing is fetched anyway.
        let _ = self.0.send(Change::Partitions { stop, start });
    }

    fn resize(&self, fetchers_per_leader: u32) {
        let _ = self.0.send(Change::Resize(fetchers_per_leader));
    }
}

/// Supplies fetchers with leader addresses, the broker epoch and the time.
pub(super) struct Environment {
    core: Arc<Broker>,
    listener: String,
}

impl FetcherEnvironment for Environment {
    fn endpoint(&self, node: NodeId) -> Option<(String, u16)> {
        let (host, port) = self.core.metadata().endpoint(node, &self.listener)?;
        Some((host.to_string(), port))
    }

    fn broker_epoch(&self) -> BrokerEpoch {
        self.core.lifecycle.epoch()
    }

    fn now(&self) -> Instant {
        self.core.host.clock.now().monotonic
    }
}

/// Settings of all fetchers.
#[derive(Clone, Debug)]
pub(super) struct FetcherSettings {
    pub(super) fetcher: FetcherConfig,
    pub(super) connection: ConnectionConfig,
    pub(super) fetchers_per_leader: u32,
    pub(super) inter_broker_listener: String,
}

type RealFetcher = Fetcher<ReplicaManager, Environment>;

struct Running {
    fetcher: Arc<RealFetcher>,
    environment: Arc<Environment>,
    stop: watch::Sender<bool>,
    task: JoinHandle<Option<()>>,
}

/// The running fetchers.
#[derive(Default)]
pub(super) struct FetcherRegistry(Mutex<BTreeMap<FetcherKey, Running>>);

impl FetcherRegistry {
    /// Takes a snapshot of each fetcher for metrics.
    pub(super) fn reports(&self) -> Vec<FetcherReport> {
        let running = self.0.lock();
        running.iter().map(|(key, running)| report(*key, running)).collect()
    }
}

fn report(key: FetcherKey, running: &Running) -> FetcherReport {
    let counts = running.fetcher.counts();
    let (failed_partitions, lags) = running.fetcher.inspect(|core| {
        let lags = core.partitions();
        let lags = lags.map(|state| (state.partition.topic_partition.clone(), state.lag));
        (core.failed_count(), lags.collect())
    });
    FetcherReport {
        leader: key.leader,
        fetcher_id: key.fetcher_id,
        endpoint: running.environment.endpoint(key.leader),
        requests: counts.requests(),
        bytes: counts.bytes(),
        failed_partitions,
        is_dead: running.task.is_finished(),
        lags,
    }
}

/// Applies assignment changes until the channel closes.
pub(super) async fn run(
    core: Arc<Broker>,
    settings: FetcherSettings,
    mut changes: mpsc::UnboundedReceiver<Change>,
    registry: Arc<FetcherRegistry>,
) {
    let environment = Arc::new(Environment {
        core: core.clone(),
        listener: settings.inter_broker_listener.clone(),
    });
    let mut manager = FetcherManager::new(settings.fetchers_per_leader);
    while let Some(change) = changes.recv().await {
        // A plan waits for any truncation in progress, and may name thousands of partitions.
        let apply = |plan| {
            run_blocking(|| {
                apply_plan(&core, &environment, &settings, &mut registry.0.lock(), plan)
            })
        };
        match change {
            Change::Partitions { stop, start } => {
                apply(manager.unfollow(&stop));
                apply(manager.follow(start.into_iter().map(|followed| Follow {
                    partition: followed.partition,
                    leader: followed.leader,
                    leader_epoch: followed.leader_epoch,
                })));
            }
            Change::Resize(fetchers_per_leader) => apply(manager.resize(fetchers_per_leader)),
        }
    }
    for (_, ended) in std::mem::take(&mut *registry.0.lock()) {
        let _ = ended.stop.send(true);
    }
}

fn apply_plan(
    core: &Arc<Broker>,
    environment: &Arc<Environment>,
    settings: &FetcherSettings,
    running: &mut BTreeMap<FetcherKey, Running>,
    plan: fetcher::Plan,
) {
    for (key, partitions) in &plan.removals {
        if let Some(found) = running.get(key) {
            found.fetcher.remove_partitions(partitions);
        }
    }
    for (key, assignments) in plan.additions {
        let found = running.entry(key).or_insert_with(|| {
            let fetcher = Fetcher::new(
                FetcherCore::new(key.leader, key.fetcher_id, settings.fetcher),
                core.replicas.clone(),
                environment.clone(),
                settings.connection.clone(),
            );
            let (stop, stopped) = watch::channel(false);
            let task =
                TaskGroup::current().spawn("a replica fetcher", fetcher.clone().run(stopped));
            Running { fetcher, environment: environment.clone(), stop, task }
        });
        found.fetcher.add_partitions(assignments);
    }
    for key in plan.idle {
        if let Some(ended) = running.remove(&key) {
            let _ = ended.stop.send(true);
        }
    }
}
