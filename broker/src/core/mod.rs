//! The broker's state and decisions, shared by the real host and the simulator. This code is
//! synchronous and owns no sockets, clocks or threads.
//!
//! The host drives a [`Broker`] with committed metadata ([`Broker::on_metadata`]) and time
//! ([`Broker::on_tick`]), and provides the services in [`host`]. Requests arrive from the layer
//! above.
//!
//! Each layer calls only those below it:
//!
//! | layer | responsibility |
//! |---|---|
//! | `share` | share partitions on their leader, and share fetches |
//! | [`coordinators`] | groups, transactions and the state of share partitions, on one runtime |
//! | [`replica_manager`] | produce, fetch, roles, ISR changes, delayed requests |
//! | [`log_manager`] | log directories, recovery, checkpoints, retention, compaction |
//! | [`partition`] | one replica's state and log, under one lock |
//!
//! Files are accessed through [`storage::DynDisk`], so all hosts share one compiled copy.

mod authorization;
#[doc(hidden)]
pub mod client_faults;
pub mod coordinators;
pub mod counts;
#[doc(hidden)]
pub mod details;
mod dynamic_config;
pub(crate) mod gather;
pub mod host;
pub mod internal_topics;
#[doc(hidden)]
pub mod journal;
pub mod lifecycle;
pub mod log_manager;
mod log_reporter;
pub mod metadata_cache;
pub mod partition;
mod producer_expiry;
pub mod producer_ids;
pub mod quotas;
pub mod replica_manager;
pub mod reply;
mod scheduler;
pub mod settings;
#[doc(hidden)]
pub mod share;
pub(crate) mod share_settings;
pub(crate) mod topic_creation;
mod topic_growth;
#[doc(hidden)]
pub mod view;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use controller::{ClusterImage, ImageDelta};
use parking_lot::Mutex;
use protocol::{NodeId, Offset};
use replication::quota::QuotaWindow;
use replication::time::Instant;
use security::Principal;

use authorization::Authorization;
use client_faults::ClientFaults;
use coordinators::groups::{GroupConfig, GroupCoordinator};
use coordinators::share_state::{Persister, ShareCoordinator};
use coordinators::transactions::{Dependencies, TransactionCoordinator, TransactionSettings};
use host::Host;
use journal::{JournalLink, Observation};
use lifecycle::{BrokerLifecycle, LifecycleState};
use log_reporter::LogReporter;
use metadata_cache::MetadataCache;
use producer_expiry::ProducerExpiry;
use producer_ids::ProducerIds;
use quotas::{Meter, QuotaManager};
use replica_manager::{DelayedRequest, ReplicaManager};
use scheduler::Scheduler;
use share::ShareManager;
use share::fetch::ShareFetches;
use share_settings::ShareSettings;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::core::root_names::*;

/// Broker settings used in request handling.
#[derive(Clone, Debug)]
pub struct HandlerConfig {
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `num.partitions`, for auto-created topics.
    pub num_partitions: i32,
    /// `default.replication.factor`, for auto-created topics.
    pub default_replication_factor: i16,
    /// `offsets.topic.num.partitions`.
    pub offsets_topic_partitions: i32,
    /// `offsets.topic.replication.factor`.
    pub offsets_topic_replication_factor: i16,
    /// `transaction.state.log.num.partitions`.
    pub transaction_topic_partitions: i32,
    /// `transaction.state.log.replication.factor`.
    pub transaction_topic_replication_factor: i16,
    /// `max.request.partition.size.limit`.
    pub max_request_partitions: i32,
    /// Group coordinator settings.
    pub groups: GroupConfig,
    /// Transaction coordinator settings.
    pub transactions: TransactionSettings,
    /// `quota.window.num` and `quota.window.size.seconds`.
    pub quota_window: QuotaWindow,
    /// `request.timeout.ms`: the timeout for requests forwarded to the controller.
    pub request_timeout: Duration,
}

/// The connection of a request: who is on the other end, and when they disconnect.
pub trait ClientGone: Send + Sync {
    /// Calls `callback` on disconnect, or immediately if the client has already disconnected.
    fn on_gone(&self, callback: Box<dyn FnOnce() + Send>);

    /// The authenticated client. The default is the anonymous user.
    fn principal(&self) -> &Principal {
        static ANONYMOUS: Principal = Principal::ANONYMOUS;
        &ANONYMOUS
    }

    /// The connection's id, which is unique while the broker runs. The default is none.
    fn connection(&self) -> Option<u64> {
        None
    }

    /// Whether the client is known to have disconnected.
    fn is_gone(&self) -> bool {
        false
    }

    #[doc(hidden)]
    fn observation(&self) -> Observation {
        Observation::default()
    }
}

/// The header and connection details of a request.
pub struct CallContext {
    /// The version of the request and its response.
    pub api_version: i16,
    /// The client id from the request header.
    pub client_id: Option<String>,
    /// The listener that received the request.
    pub listener: Arc<str>,
    /// The client's address without its port.
    pub peer: String,
    /// The size of the request frame.
    pub request_bytes: usize,
    /// Measures quota usage. `None` when no quotas are configured.
    pub meter: Option<Arc<Meter>>,
    /// Disconnect notification, used to release delayed requests (P05).
    pub gone: Box<dyn ClientGone>,
}

impl CallContext {
    /// The authenticated client.
    pub fn principal(&self) -> &Principal {
        self.gone.principal()
    }

    /// What the client journal and the trace know about the request.
    pub(crate) fn observation(&self) -> Observation {
        self.gone.observation()
    }

    /// Cancels the delayed request if the client disconnects.
    pub fn cancel_with_client(&self, parked: Option<DelayedRequest>) {
        if let Some(parked) = parked {
            self.gone.on_gone(Box::new(move || parked.cancel()));
        }
    }
}

impl fmt::Debug for CallContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallContext")
            .field("api_version", &self.api_version)
            .field("client_id", &self.client_id)
            .field("listener", &self.listener)
            .finish_non_exhaustive()
    }
}

/// The components of one broker.
#[derive(Debug)]
pub struct Broker {
    /// The broker's id.
    pub node: NodeId,
    /// The cluster's id.
    pub cluster_id: String,
    /// Request handling settings.
    pub config: HandlerConfig,
    /// Services provided by the host.
    pub host: Host,
    /// The replica manager.
    pub replicas: Arc<ReplicaManager>,
    /// Registration and heartbeats.
    pub lifecycle: Arc<BrokerLifecycle>,
    /// The group coordinator.
    pub groups: Arc<GroupCoordinator>,
    /// The transaction coordinator.
    pub transactions: Arc<TransactionCoordinator>,
    /// The share coordinator.
    pub(crate) share_state: Arc<ShareCoordinator>,
    /// The client of all brokers' share coordinators.
    pub(crate) persister: Arc<Persister>,
    /// The share partitions that this broker leads.
    #[doc(hidden)]
    pub shares: Arc<ShareManager>,
    /// Client quotas.
    pub quotas: QuotaManager,
    /// The producer id allocator.
    pub producer_ids: Arc<ProducerIds>,
    /// Injected client faults.
    #[doc(hidden)]
    pub client_faults: Arc<ClientFaults>,
    /// The link to the client journal.
    #[doc(hidden)]
    pub journal: JournalLink,
    /// The release of Apache Kafka that clients see, if one is set.
    pub(crate) kafka_version: Option<protocol::KafkaVersion>,
    /// The static settings of share groups.
    pub(crate) share_settings: Arc<ShareSettings>,
    /// `None` unless an authorizer is configured.
    pub(crate) authorization: Option<Authorization>,
    /// Share sessions and share fetches.
    pub(crate) share_fetches: Arc<ShareFetches>,
    /// Delayed callbacks of request handlers.
    pub(crate) scheduler: Scheduler,
    /// Topics with an auto-creation request in flight.
    pub(crate) creating_topics: Arc<Mutex<BTreeSet<String>>>,
    /// When this broker was created.
    pub(crate) started_at: Instant,
    producer_expiry: ProducerExpiry,
    topic_growth: topic_growth::TopicGrowth,
    verifies_transactions: AtomicBool,
    log_reporter: LogReporter,
    strays_removed: Mutex<bool>,
    /// Whether the metadata has reached this incarnation's registration.
    joined: Mutex<bool>,
}

impl Broker {
    /// Creates a broker and its coordinators.
    pub fn new(
        cluster_id: String,
        config: HandlerConfig,
        host: Host,
        replicas: Arc<ReplicaManager>,
        lifecycle: Arc<BrokerLifecycle>,
    ) -> Arc<Self> {
        if replicas.logs().has_case_insensitive_dir() {
            lifecycle.report_case_insensitive_dir();
        }
        lifecycle.report_rules(replicas.logs().rules());
        let seed = replicas.seed();
        let share_settings = Arc::new(ShareSettings::read(replicas.static_configs()));
        let share_state =
            ShareCoordinator::new(&replicas, host.clone(), share_settings.coordinator.clone());
        let persister = Arc::new(Persister::default());
        let shares = ShareManager::new(
            host.clone(),
            replicas.clone(),
            persister.clone(),
            share_settings.clone(),
        );
        let groups =
            GroupCoordinator::new(replicas.clone(), host.clone(), config.groups.clone(), seed);
        groups.enable_share_groups(&share_settings, persister.clone());
        let producer_ids = Arc::new(ProducerIds::new(host.clone()));
        let dependencies = Dependencies {
            replicas: replicas.clone(),
            groups: groups.clone(),
            producer_ids: producer_ids.clone(),
            lifecycle: lifecycle.clone(),
        };
        let transactions =
            TransactionCoordinator::new(dependencies, host.clone(), config.transactions.clone());
        let started_at = host.clock.now().monotonic;
        let broker = Arc::new(Self {
            share_fetches: ShareFetches::new(replicas.clone(), shares.clone()),
            log_reporter: LogReporter::new(replicas.clone(), lifecycle.clone()),
            groups,
            transactions,
            share_state,
            persister,
            shares,
            node: replicas.node(),
            cluster_id,
            quotas: QuotaManager::new(config.quota_window),
            authorization: Authorization::new(replicas.static_configs()),
            kafka_version: controller::internal::kafka_version_of(replicas.static_configs()),
            scheduler: Scheduler::new(host.clone()),
            producer_expiry: ProducerExpiry::new(&replicas, started_at),
            topic_growth: topic_growth::TopicGrowth::new(started_at),
            started_at,
            verifies_transactions: AtomicBool::new(config.transactions.verifies),
            config,
            share_settings,
            producer_ids,
            host,
            replicas,
            lifecycle,
            client_faults: Arc::default(),
            journal: JournalLink::default(),
            creating_topics: Arc::default(),
            strays_removed: Mutex::new(false),
            joined: Mutex::new(false),
        });
        broker.persister.attach(&broker);
        broker
    }

    /// The current metadata snapshot.
    pub fn metadata(&self) -> Arc<MetadataCache> {
        self.replicas.metadata()
    }

    /// Applies committed metadata, in order. `caught_up` means that no later commit is known. The
    /// first time it is set, logs unknown to the cluster are set aside as strays (I01).
    ///
    /// Replicas get no role until the metadata includes this incarnation's registration. Otherwise
    /// a broker that lost records in a crash could resume leading in its old epoch (C02, H11).
    pub fn on_metadata(&self, image: ClusterImage, delta: &ImageDelta, caught_up: bool) {
        let offset: Offset = image.offset();
        if delta.quotas_changed {
            self.quotas.set_limits(&|key| image.quota_limits(key));
        }
        self.apply_dynamic_configs(&image, delta);
        self.share_fetches.on_metadata(&image);
        if let Some(authorization) = &self.authorization
            && (*self.joined.lock() || self.lifecycle.is_registered_in(&image))
        {
            authorization.on_metadata(&image);
        }
        if *self.joined.lock() {
            self.replicas.apply_metadata(image, delta);
            self.log_reporter.on_metadata(delta);
            self.share_state.on_metadata(delta);
            self.shares.on_metadata(delta);
            self.groups.on_metadata(delta);
            self.transactions.on_metadata();
        } else if self.lifecycle.is_registered_in(&image) {
            *self.joined.lock() = true;
            let everything = ImageDelta::between(&ClusterImage::default(), &image);
            self.log_reporter.find_missing_logs(&image);
            self.replicas.apply_metadata(image, &everything);
            self.log_reporter.on_metadata(&everything);
            self.share_state.on_metadata(&everything);
            self.groups.on_metadata(&everything);
            self.transactions.on_metadata();
        } else {
            self.lifecycle.on_metadata(offset);
            return;
        }
        if caught_up && offset.get() >= self.lifecycle.epoch().get() {
            let mut removed = self.strays_removed.lock();
            if !*removed && self.lifecycle.epoch() != protocol::BrokerEpoch::NONE {
                self.replicas.remove_strays();
                *removed = true;
            }
        }
        self.lifecycle.on_metadata(offset);
    }

    /// Runs all due work. Returns the deadline for the next call.
    pub fn on_tick(&self) -> Instant {
        let next = self.replicas.on_tick();
        let next = next.min(self.producer_expiry.on_tick(&self.replicas, self.host.clock.now()));
        self.log_reporter.on_tick();
        self.topic_growth.on_tick(self);
        self.lifecycle.on_dirs_offline(self.replicas.logs().offline_dirs());
        if let Some(writer) =
            self.replicas.remote.as_ref().and_then(|remote| remote.wanted_writer())
        {
            self.lifecycle.request_remote_writer(writer);
        }
        let lifecycle = self.lifecycle.on_tick(self.host.clock.now());
        let wanted =
            lifecycle.into_iter().chain(self.groups.on_tick()).chain(self.transactions.on_tick());
        let wanted = wanted.chain(self.shares.on_tick()).chain(self.share_state.on_tick());
        wanted.chain(self.scheduler.on_tick()).fold(next, Instant::min)
    }

    /// Reports the end of a connection, by its [`ClientGone::connection`]. The share sessions that it
    /// opened end with it.
    #[doc(hidden)]
    pub fn on_connection_closed(&self, connection: u64) {
        self.share_fetches.on_connection_closed(connection);
    }

    /// Begins controlled shutdown, which moves leadership away (C03). The host keeps ticking until
    /// [`Broker::may_stop`], then calls [`Broker::shut_down`].
    pub fn begin_stop(&self) {
        self.lifecycle.begin_stop();
    }

    /// Whether controlled shutdown has ended.
    pub fn may_stop(&self) -> bool {
        self.lifecycle.state() == LifecycleState::Stopped
    }

    /// Drops all pending requests without responding or writing to disk.
    ///
    /// Pending requests form reference cycles with the broker. A host that kills a broker
    /// in-process calls this to release its memory and file locks.
    pub fn drop_pending_requests(&self) {
        self.client_faults.close();
        self.replicas.drop_pending_requests();
        self.groups.drop_pending_requests();
        self.transactions.drop_pending_requests();
        self.shares.drop_pending_requests();
        self.persister.drop_pending_requests();
        self.share_state.drop_pending_requests();
        self.producer_ids.drop_pending_requests();
        self.scheduler.clear();
    }

    /// Closes all logs and writes the clean shutdown marker.
    pub fn shut_down(&self) {
        self.client_faults.close();
        self.replicas.shut_down(self.lifecycle.last_epoch());
    }
}
