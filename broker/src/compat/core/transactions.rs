//! The released `core::transactions` module.

use std::marker::PhantomData;
use std::sync::Arc;

use coordinator::transactions::{
    ListFilter, ProducerIdAndEpoch, Transaction, TransactionListing, TxnPartition, TxnRequest,
};
use protocol::ErrorCode;
use replication::time::Instant;
use storage::Disk;

use super::groups::GroupCoordinator;
use super::replicas::ReplicaManager;
use crate::core::coordinators::transactions::{self, Dependencies, VerificationReply};
use crate::core::host::Host;
use crate::core::lifecycle::BrokerLifecycle;
use crate::core::producer_ids::ProducerIds;

pub use transactions::{TransactionReply, TransactionSettings, VerificationReply as VerdictReply};

pub struct Neighbours<D: Disk> {
    pub replicas: Arc<ReplicaManager<D>>,
    pub groups: Arc<GroupCoordinator<D>>,
    pub producer_ids: Arc<ProducerIds>,
    pub lifecycle: Arc<BrokerLifecycle>,
}

#[derive(Debug)]
pub struct TransactionCoordinator<D: Disk> {
    pub(super) inner: Arc<transactions::TransactionCoordinator>,
    disk: PhantomData<D>,
}

impl<D: Disk> TransactionCoordinator<D> {
    pub(super) fn wrap(inner: Arc<transactions::TransactionCoordinator>) -> Self {
        Self { inner, disk: PhantomData }
    }

    pub fn new(neighbours: Neighbours<D>, host: Host, settings: TransactionSettings) -> Arc<Self> {
        let dependencies = Dependencies {
            replicas: neighbours.replicas.inner.clone(),
            groups: neighbours.groups.inner.clone(),
            producer_ids: neighbours.producer_ids,
            lifecycle: neighbours.lifecycle,
        };
        let inner = transactions::TransactionCoordinator::new(dependencies, host, settings);
        Arc::new(Self::wrap(inner))
    }

    pub fn settings(&self) -> &TransactionSettings {
        self.inner.settings()
    }

    pub fn request(self: &Arc<Self>, id: &str, request: TxnRequest, reply: TransactionReply) {
        self.inner.request(id, request, reply)
    }

    pub fn describe(&self, id: &str) -> Result<Option<Transaction>, ErrorCode> {
        self.inner.describe(id)
    }

    pub fn list(&self, filter: &ListFilter) -> Result<Vec<TransactionListing>, ErrorCode> {
        self.inner.list(filter)
    }

    pub fn on_metadata(self: &Arc<Self>) {
        self.inner.on_metadata()
    }

    pub fn on_tick(self: &Arc<Self>) -> Option<Instant> {
        self.inner.on_tick()
    }

    pub fn ask_about(
        self: &Arc<Self>,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: Vec<TxnPartition>,
        add: bool,
        reply: VerificationReply,
    ) {
        self.inner.verify_partitions(id, producer, partitions, add, reply)
    }
}
