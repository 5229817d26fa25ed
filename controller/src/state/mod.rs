//! The active controller: Kafka requests and time in, metadata records and responses out.
//!
//! It operates on a working image that includes uncommitted records. The caller proposes batches in
//! order and releases a response once all preceding records have committed. Each batch takes the
//! next log offset, which lets a registration know its broker epoch (C02). On failover the state is
//! discarded and the next leader rebuilds it from the committed image (Q07). It reads no clock and
//! all randomness is seeded.
//!
//! Broker sessions (`heartbeat`) and log reports (`recovery`) are not replicated and restart with
//! each leader.

mod acls;
mod alter_partition;
mod authorization;
mod brokers;
mod client_quotas;
mod configs;
mod create_partitions;
mod credentials;
mod delete_topics;
mod directories;
mod duplicates;
mod elections;
mod eligible;
mod features;
mod heartbeat;
mod mutation_quota;
mod partition_change;
mod producer_ids;
mod reassignment;
mod recovery;
pub(crate) mod settings;
mod stand_in;
pub(crate) mod stepping;
mod topics;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::{ApiVersionsResponse, RequestBody, ResponseBody};
use protocol::types::{BrokerEpoch, LeaderEpoch, NodeId, Offset};
use protocol::{ApiKey, ErrorCode};
use rand::SeedableRng;
use rand::rngs::StdRng;
use replication::Rules;
use replication::time::{Instant, Now};
use security::acl::{Access, Authorizer};

use crate::config::{ConfigLayers, ConfigResource};
use crate::image::{ClusterImage, ImageDelta};
use crate::records::{ClusterBoot, FeatureLevel, MetadataRecord};
use crate::stalls::RunningTime;
use crate::voters::VoterSet;
pub(crate) use eligible::ELR_FEATURE;
use heartbeat::BrokerSessions;
use mutation_quota::MutationQuotas;
use recovery::Recoveries;
use settings::compensates_for_stalls;

pub use settings::{
    ControllerConfig, FeatureSupport, METADATA_VERSION, METADATA_VERSION_MIN, RequestContext,
    default_features,
};

/// The result of handling a request.
#[derive(Clone, Debug)]
pub struct Decision {
    /// One batch, already part of the working image; empty when nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The response. Valid only after these and all earlier records commit.
    pub response: ResponseBody,
}

/// The error for one item of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ApiError {
    code: ErrorCode,
    message: Option<String>,
}

impl ApiError {
    fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError { code, message: Some(message.into()) }
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        ApiError { code, message: None }
    }
}

/// Converts a result to a response's error code and message.
fn code_and_message(outcome: Result<(), ApiError>) -> (i16, Option<String>) {
    match outcome {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), error.message),
    }
}

/// The working state of the active controller.
#[derive(Clone, Debug)]
pub struct ControllerState {
    config: ControllerConfig,
    rules: Rules,
    image: ClusterImage,
    epoch: LeaderEpoch,
    next_offset: Offset,
    /// The batch being built. Its records are already applied to `image`.
    batch: Vec<MetadataRecord>,
    sessions: BrokerSessions,
    /// `None` without stall compensation.
    running_time: Option<RunningTime>,
    recoveries: Recoveries,
    rng: StdRng,
    next_rebalance: Instant,
    next_unclean_check: Instant,
    mutations: MutationQuotas,
    authorizer: Option<Arc<Authorizer>>,
    /// The permissions of the current request's client. `None` allows everything.
    access: Option<Access>,
}

/// Whether [`ControllerState`] handles this API.
pub fn is_served(api_key: ApiKey) -> bool {
    matches!(
        api_key,
        ApiKey::BrokerRegistration
            | ApiKey::BrokerHeartbeat
            | ApiKey::UnregisterBroker
            | ApiKey::AlterPartition
            | ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::ElectLeaders
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterConfigs
            | ApiKey::AllocateProducerIds
            | ApiKey::AssignReplicasToDirs
            | ApiKey::UpdateFeatures
            | ApiKey::AlterClientQuotas
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterUserScramCredentials
    )
}

impl ControllerState {
    /// Activates in quorum epoch `epoch`. The committed image must be at the log end, because the
    /// first batch takes the next offset. Also returns the bootstrap records if the cluster is new.
    pub fn become_active(
        config: ControllerConfig,
        committed: ClusterImage,
        epoch: LeaderEpoch,
        now: Now,
    ) -> (Self, Vec<MetadataRecord>) {
        Self::activate(config, committed, epoch, &[], now)
    }

    /// Like [`Self::become_active`]. A new cluster's first batch also includes `bootstrap`.
    pub(crate) fn activate(
        config: ControllerConfig,
        committed: ClusterImage,
        epoch: LeaderEpoch,
        bootstrap: &[MetadataRecord],
        now: Now,
    ) -> (Self, Vec<MetadataRecord>) {
        let sessions = BrokerSessions::new(&committed, config.session_timeout, now.monotonic);
        let rng = StdRng::seed_from_u64(config.seed ^ (epoch.get() as u64).rotate_left(32));
        let mut state = ControllerState {
            next_offset: committed.offset().next(),
            next_rebalance: now.monotonic + config.leader_imbalance_check_interval,
            next_unclean_check: now.monotonic + config.unclean_election_interval,
            running_time: compensates_for_stalls(&config.properties)
                .then(|| RunningTime::new(now.monotonic)),
            authorizer: Authorizer::configured(&config.properties),
            rules: crate::rules::rules_of(&config.properties),
            access: None,
            image: committed,
            config,
            epoch,
            batch: Vec::new(),
            sessions,
            recoveries: Recoveries::default(),
            rng,
            mutations: MutationQuotas::default(),
        };
        if state.image.cluster_id().is_empty() {
            state.boot();
            bootstrap.iter().for_each(|record| state.emit(record.clone()));
        }
        state.apply_adopted_settings(now.monotonic);
        state.recover_stranded_partitions();
        let records = state.take_batch();
        (state, records)
    }

    /// Handles one request. The caller should check [`is_served`]; other APIs get an ApiVersions
    /// response with `UNSUPPORTED_VERSION`.
    pub fn on_request(
        &mut self,
        context: &RequestContext,
        api_version: i16,
        request: &RequestBody,
        now: Now,
    ) -> Decision {
        use RequestBody as Body;
        let now = Now { monotonic: self.without_stalls(now.monotonic), ..now };
        self.begin_mutations(context, api_version, request, now.monotonic);
        self.access = self.access_of(context, request.api_key(), now);
        let mut response: ResponseBody = match request {
            Body::BrokerRegistration(request) => self.on_broker_registration(request, now).into(),
            Body::BrokerHeartbeat(request) => self.on_broker_heartbeat(request, now).into(),
            Body::UnregisterBroker(request) => self.on_unregister_broker(request, now).into(),
            Body::AlterPartition(request) => self.on_alter_partition(api_version, request).into(),
            Body::CreateTopics(request) => self.on_create_topics(request).into(),
            Body::DeleteTopics(request) => self.on_delete_topics(api_version, request).into(),
            Body::CreatePartitions(request) => self.on_create_partitions(request).into(),
            Body::ElectLeaders(request) => self.on_elect_leaders(api_version, request).into(),
            Body::AlterPartitionReassignments(request) => {
                self.on_alter_reassignments(request).into()
            }
            Body::ListPartitionReassignments(request) => self.on_list_reassignments(request).into(),
            Body::IncrementalAlterConfigs(request) => {
                self.on_incremental_alter_configs(request).into()
            }
            Body::AlterConfigs(request) => self.on_alter_configs(request).into(),
            Body::AllocateProducerIds(request) => self.on_allocate_producer_ids(request).into(),
            Body::AssignReplicasToDirs(request) => self.on_assign_replicas_to_dirs(request).into(),
            Body::UpdateFeatures(request) => self.on_update_features(api_version, request).into(),
            Body::AlterClientQuotas(request) => self.on_alter_client_quotas(request).into(),
            Body::CreateAcls(request) => self.on_create_acls(request).into(),
            Body::DeleteAcls(request) => self.on_delete_acls(request).into(),
            Body::AlterUserScramCredentials(request) => self.on_alter_credentials(request).into(),
            _ => ApiVersionsResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                ..Default::default()
            }
            .into(),
        };
        self.access = None;
        if let Some(throttle) = self.end_mutations() {
            response.set_throttle_time_ms(i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX));
        }
        Decision { records: self.take_batch(), response }
    }

    /// Runs periodic work: fences expired brokers (C01), completes recoveries (C09),
    /// rebalances to preferred leaders and runs unclean elections where enabled (C05).
    pub fn on_tick(&mut self, now: Now) -> Vec<MetadataRecord> {
        let now = Now { monotonic: self.without_stalls(now.monotonic), ..now };
        self.fence_stale_brokers(now.monotonic);
        self.recover_partitions(now.monotonic, Duration::ZERO);
        if self.config.auto_leader_rebalance && now.monotonic >= self.next_rebalance {
            self.next_rebalance = now.monotonic + self.config.leader_imbalance_check_interval;
            self.elect_preferred_leaders();
        }
        if now.monotonic >= self.next_unclean_check {
            self.next_unclean_check = now.monotonic + self.config.unclean_election_interval;
            self.elect_unclean_leaders();
        }
        self.take_batch()
    }

    /// Emits a new voter set (Q06). The caller validates the change.
    pub fn decide_voters(&mut self, voters: &VoterSet) -> Vec<MetadataRecord> {
        self.decide(voters.to_record())
    }

    /// Applies one record and returns it as a batch of its own.
    pub(crate) fn decide(&mut self, record: impl Into<MetadataRecord>) -> Vec<MetadataRecord> {
        self.emit(record);
        self.take_batch()
    }

    /// Discards the working state, including uncommitted changes.
    pub fn resign(self) {}

    /// The working image, including uncommitted records.
    pub fn image(&self) -> &ClusterImage {
        &self.image
    }

    /// The offset of the next batch.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The quorum epoch in which this state is active.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Converts the host's time to the time of all timers in this state.
    fn without_stalls(&mut self, now: Instant) -> Instant {
        self.running_time.as_mut().map_or(now, |time| time.read(now))
    }

    fn boot(&mut self) {
        self.emit(ClusterBoot { cluster_id: self.config.cluster_id.clone() });
        for feature in self.config.features.clone() {
            if feature.initial_level > 0 {
                if feature.name == ELR_FEATURE {
                    self.prepare_for_elr();
                }
                let level = i32::from(feature.initial_level);
                self.emit(FeatureLevel { name: feature.name, level });
            }
        }
    }

    /// Adds a record to the current batch and applies it, so that later steps see it.
    fn emit(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        if let Err(error) = self.image.apply(&record, &mut ImageDelta::default()) {
            panic!("generated a record that does not apply: {error}: {record:?}");
        }
        self.batch.push(record);
    }

    /// Completes and returns the current batch.
    fn take_batch(&mut self) -> Vec<MetadataRecord> {
        self.log_emptied_partitions();
        let records = std::mem::take(&mut self.batch);
        if !records.is_empty() {
            self.image.offset = self.next_offset;
            self.image.epoch = self.epoch;
            self.next_offset = self.next_offset.next();
        }
        records
    }

    /// Runs `change`, then rolls back its records if `validate_only` is set.
    fn apply_or_validate<T>(
        &mut self,
        validate_only: bool,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if !validate_only {
            return change(self);
        }
        let before = self.image.clone();
        let result = change(self);
        self.image = before;
        self.batch.clear();
        result
    }

    /// Returns `STALE_BROKER_EPOCH` unless `broker` is registered with `epoch`.
    fn check_broker_epoch(&self, broker: i32, epoch: i64) -> Result<NodeId, ErrorCode> {
        let id = NodeId(broker);
        match self.image.broker(id) {
            Some(registered) if registered.epoch == BrokerEpoch(epoch) => Ok(id),
            _ => Err(ErrorCode::StaleBrokerEpoch),
        }
    }

    /// Returns `UNSUPPORTED_VERSION` if the cluster's `metadata.version` is too low for `feature`.
    fn require_metadata_version(&self, level: i16, feature: &str) -> Result<(), ApiError> {
        if self.image.features.get("metadata.version").is_some_and(|current| *current < level) {
            let message = format!("{feature} needs metadata.version {level}; upgrade the feature");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
        Ok(())
    }

    /// The broker-level layers that topic configs fall back to.
    fn config_layers(&self) -> ConfigLayers<'_> {
        ConfigLayers {
            dynamic_broker: self.image.configs(&ConfigResource::broker(self.config.node_id)),
            dynamic_default: self.image.configs(&ConfigResource::default_broker()),
            static_broker: Some(&self.config.properties),
        }
    }
}
