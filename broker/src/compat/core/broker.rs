//! The released `BrokerCore<D>`.

use std::sync::Arc;

use controller::{ClusterImage, ImageDelta};
use protocol::{NodeId, RequestBody};
use replication::time::Instant;
use storage::Disk;

use super::groups::GroupCoordinator;
use super::replicas::ReplicaManager;
use super::transactions::TransactionCoordinator;
use crate::core::host::Host;
use crate::core::lifecycle::BrokerLifecycle;
use crate::core::metadata_cache::MetadataCache;
use crate::core::producer_ids::ProducerIds;
use crate::core::quotas::QuotaManager;
use crate::core::{Broker, CallContext, HandlerConfig, Responder};

/// A handle to a [`Broker`].
#[derive(Debug)]
pub struct BrokerCore<D: Disk> {
    pub node: NodeId,
    pub cluster_id: String,
    pub config: HandlerConfig,
    pub host: Host,
    pub replicas: Arc<ReplicaManager<D>>,
    pub lifecycle: Arc<BrokerLifecycle>,
    pub groups: Arc<GroupCoordinator<D>>,
    pub transactions: Arc<TransactionCoordinator<D>>,
    pub quotas: QuotaManager,
    pub producer_ids: Arc<ProducerIds>,
    inner: Arc<Broker>,
}

impl<D: Disk> BrokerCore<D> {
    pub fn new(
        cluster_id: String,
        config: HandlerConfig,
        host: Host,
        replicas: Arc<ReplicaManager<D>>,
        lifecycle: Arc<BrokerLifecycle>,
    ) -> Arc<Self> {
        let inner = Broker::new(cluster_id, config, host, replicas.inner.clone(), lifecycle);
        Self::from_parts(inner, replicas)
    }

    /// A handle to an existing broker.
    pub fn wrap(broker: Arc<Broker>) -> Arc<Self> {
        let replicas = ReplicaManager::wrap(broker.replicas.clone());
        Self::from_parts(broker, replicas)
    }

    fn from_parts(inner: Arc<Broker>, replicas: Arc<ReplicaManager<D>>) -> Arc<Self> {
        Arc::new(Self {
            node: inner.node,
            cluster_id: inner.cluster_id.clone(),
            config: inner.config.clone(),
            host: inner.host.clone(),
            lifecycle: inner.lifecycle.clone(),
            quotas: inner.quotas.clone(),
            producer_ids: inner.producer_ids.clone(),
            groups: Arc::new(GroupCoordinator::wrap(inner.groups.clone())),
            transactions: Arc::new(TransactionCoordinator::wrap(inner.transactions.clone())),
            replicas,
            inner,
        })
    }

    /// The broker behind this handle.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.inner
    }

    pub fn handle(self: &Arc<Self>, context: CallContext, request: RequestBody, reply: Responder) {
        // A delayed request keeps the broker alive. It must keep this handle alive too, so that the
        // holder of a `Weak` can still reach `forget_waiting`.
        let handle = self.clone();
        let reply = Box::new(move |outcome| {
            reply(outcome);
            drop(handle);
        });
        super::reply::handle(&self.inner, context, request, reply);
    }

    pub fn directory(&self) -> Arc<MetadataCache> {
        self.inner.metadata()
    }

    pub fn on_metadata(&self, image: ClusterImage, delta: &ImageDelta, caught_up: bool) {
        self.inner.on_metadata(image, delta, caught_up)
    }

    pub fn on_tick(&self) -> Instant {
        self.inner.on_tick()
    }

    pub fn begin_stop(&self) {
        self.inner.begin_stop()
    }

    pub fn may_stop(&self) -> bool {
        self.inner.may_stop()
    }

    pub fn forget_waiting(&self) {
        self.inner.drop_pending_requests()
    }

    pub fn shut_down(&self) {
        self.inner.shut_down()
    }
}
