//! The released `core::groups` module.

use std::marker::PhantomData;
use std::sync::Arc;

use controller::ImageDelta;
use coordinator::Caller;
use protocol::{ErrorCode, RequestBody};
use replication::time::Instant;
use storage::Disk;

use super::replicas::ReplicaManager;
use crate::core::coordinators::groups::{self, GroupStats};
use crate::core::host::Host;
use crate::core::partition::{PendingVerification, VerificationRequest};

pub use groups::{GroupConfig, GroupReply, GroupStats as GroupCensus, Verified};

#[derive(Debug)]
pub struct GroupCoordinator<D: Disk> {
    pub(super) inner: Arc<groups::GroupCoordinator>,
    disk: PhantomData<D>,
}

impl<D: Disk> GroupCoordinator<D> {
    pub(super) fn wrap(inner: Arc<groups::GroupCoordinator>) -> Self {
        Self { inner, disk: PhantomData }
    }

    pub fn new(
        replicas: Arc<ReplicaManager<D>>,
        host: Host,
        config: GroupConfig,
        seed: u64,
    ) -> Arc<Self> {
        let inner = groups::GroupCoordinator::new(replicas.inner.clone(), host, config, seed);
        Arc::new(Self::wrap(inner))
    }

    pub fn partition_of(&self, group: &str) -> Option<i32> {
        self.inner.partition_of(group)
    }

    pub fn partitions(&self) -> Vec<i32> {
        self.inner.partitions()
    }

    pub fn census(&self) -> GroupStats {
        self.inner.stats()
    }

    pub fn request(
        &self,
        partition: Option<i32>,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        reply: GroupReply,
    ) {
        self.inner.request(partition, caller, version, request, reply)
    }

    pub fn on_metadata(&self, delta: &ImageDelta) {
        self.inner.on_metadata(delta)
    }

    pub fn on_tick(&self) -> Option<Instant> {
        self.inner.on_tick()
    }

    pub fn begin_verification(
        &self,
        partition: i32,
        question: &VerificationRequest,
    ) -> Option<PendingVerification> {
        self.inner.begin_verification(partition, question)
    }

    pub fn settle_verification(
        &self,
        partition: i32,
        unverified: &PendingVerification,
        verdict: ErrorCode,
    ) {
        self.inner.complete_verification(partition, unverified, verdict)
    }

    pub fn request_in_transaction(
        &self,
        partition: i32,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        verified: Option<Verified>,
        reply: GroupReply,
    ) {
        self.inner.request_in_transaction(partition, caller, version, request, verified, reply)
    }
}
