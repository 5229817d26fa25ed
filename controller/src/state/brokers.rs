//! Broker lifecycle: registration (C02), heartbeats and fencing (C01), controlled shutdown (C03)
//! and unregistration. [`super::directories`] handles log directory failures (C08).
//!
//! The batch that fences a broker or starts its shutdown also removes it from every ISR that has
//! another member (INV-I11).

use std::time::Duration;

use protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use protocol::types::{BrokerEpoch, NodeId, Offset, Uuid};
use protocol::{ErrorCode, UnknownTaggedField};
use replication::bugs::HistoricalBug;
use replication::time::{Instant, Now};

use super::ControllerState;
use crate::image::BrokerImage;
use crate::log_reports::{LogReports, lists_as_intact};
use crate::records::{BrokerChange, Endpoint, FeatureRange, Id, RegisterBroker, UnregisterBroker};
use crate::remote_writers::RemoteWriters;
use crate::stand_in::JoinRequest;

/// A broker's lifecycle state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl ControllerState {
    pub(super) fn on_broker_registration(
        &mut self,
        request: &BrokerRegistrationRequest,
        now: Now,
    ) -> BrokerRegistrationResponse {
        if let Some(join) = JoinRequest::of(request).filter(|_| self.accepts_joins()) {
            return self.on_join(&join, now.monotonic).to_registration();
        }
        match self.register(request, now.monotonic) {
            Ok(broker_epoch) => BrokerRegistrationResponse { broker_epoch, ..Default::default() },
            Err(error) => {
                BrokerRegistrationResponse { error_code: error.code(), ..Default::default() }
            }
        }
    }

    fn register(
        &mut self,
        request: &BrokerRegistrationRequest,
        now: Instant,
    ) -> Result<i64, ErrorCode> {
        if request.cluster_id != self.image.cluster_id() {
            return Err(ErrorCode::InconsistentClusterId);
        }
        // A broker epoch is a metadata offset. One beyond this log's end comes from a different
        // log, for example from before the controllers were wiped, so none of the broker's
        // partitions exist here.
        if request.previous_broker_epoch >= self.next_offset.get() {
            return Err(ErrorCode::InconsistentClusterId);
        }
        if request.broker_id < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_rules(&request.unknown_tagged_fields)?;
        let id = NodeId(request.broker_id);
        self.check_features(request)?;
        self.check_directories(request)?;
        let existing = self.image.broker(id).cloned();
        let same = existing.as_ref().filter(|old| old.incarnation_id == request.incarnation_id);
        if same.is_none() {
            if self.is_id_in_use(id, now) {
                return Err(ErrorCode::DuplicateBrokerRegistration);
            }
            // This is the last check, because it changes the stand-in's settings if it passes.
            self.complete_join(request, now)?;
            self.fence_expired_isrs(now);
        }
        let mut record = registration_record(request);
        if let Some(old) = same {
            // A retry from the same process keeps its epoch and state.
            record.broker_epoch = old.epoch.get();
            record.fenced = old.fenced;
            record.in_controlled_shutdown = old.in_controlled_shutdown;
            // A failed directory stays offline until the broker restarts (C08).
            record.log_dirs.retain(|dir| old.log_dirs.contains(&Uuid::from(*dir)));
        } else {
            record.broker_epoch = self.next_offset.get();
            record.fenced = true;
        }
        let broker_epoch = record.broker_epoch;
        if same.is_none() {
            // The previous incarnation's in-memory state is gone (H11). It may also have lost
            // writes, unless it shut down cleanly in the epoch registered here (C06).
            self.sessions.remove(id);
            self.recoveries.on_registration(id);
            let previous = BrokerEpoch(request.previous_broker_epoch);
            match &existing {
                Some(former) if former.epoch == previous => self.remove_from_isrs(id),
                Some(former) if previous != BrokerEpoch::NONE && previous < former.epoch => {
                    self.handle_restored_broker(id);
                }
                _ => self.handle_unclean_shutdown(id),
            }
            if !existing.as_ref().is_some_and(|former| has_kept_every_write(request, former)) {
                self.distrust_last_leader(id);
            }
        }
        if same.is_none_or(|old| old.to_record() != record) {
            self.emit(record);
        }
        self.sessions.touch(id, broker_epoch.into(), now);
        Ok(broker_epoch)
    }

    /// Whether a process that is not shutting down has a session as broker `id`.
    pub(super) fn is_id_in_use(&self, id: NodeId, now: Instant) -> bool {
        self.image.broker(id).is_some_and(|broker| {
            !broker.in_controlled_shutdown && self.sessions.has_valid_session(id, broker.epoch, now)
        })
    }

    /// A broker must follow the controller's rules. One that does not is fenced when its session ends.
    fn check_rules(&self, fields: &[UnknownTaggedField]) -> Result<(), ErrorCode> {
        if crate::rules::follows(fields, self.rules) {
            Ok(())
        } else {
            Err(ErrorCode::InvalidConfig)
        }
    }

    /// Each feature range that a broker lists must include the finalized level.
    fn check_features(&self, request: &BrokerRegistrationRequest) -> Result<(), ErrorCode> {
        let fits = request.features.iter().all(|feature| {
            let range = feature.min_supported_version..=feature.max_supported_version;
            self.image.features().get(&feature.name).is_none_or(|level| range.contains(level))
        });
        if fits { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
    }

    pub(super) fn on_broker_heartbeat(
        &mut self,
        request: &BrokerHeartbeatRequest,
        now: Now,
    ) -> BrokerHeartbeatResponse {
        let sender = self.check_broker_epoch(request.broker_id, request.broker_epoch);
        let id = match self.check_rules(&request.unknown_tagged_fields).and(sender) {
            Ok(id) => id,
            Err(error) => {
                return BrokerHeartbeatResponse { error_code: error.code(), ..Default::default() };
            }
        };
        let Ok(reports) = LogReports::of(request).transpose() else {
            let error_code = ErrorCode::InvalidRequest.code();
            return BrokerHeartbeatResponse { error_code, ..Default::default() };
        };
        self.sessions.touch(id, request.broker_epoch.into(), now.monotonic);
        self.on_log_reports(id, request, reports, now.monotonic);
        if let Some(record) = RemoteWriters(&self.image).record_for(request) {
            self.emit(record);
        }
        let mut request = request.clone();
        request.want_fence |= self.has_no_dir_left(id, &request.offline_log_dirs);
        // An earlier heartbeat can arrive after the last one, and must not unfence the broker (C03).
        request.want_shut_down |= self.sessions.has_shut_down(id, request.broker_epoch.into());
        let current = self.broker_state(id);
        let next = self.next_broker_state(id, current, &request);
        if next != current {
            match next {
                BrokerControlState::Unfenced => self.unfence(id),
                BrokerControlState::ControlledShutdown => self.begin_controlled_shutdown(id),
                BrokerControlState::ShutdownNow if current == BrokerControlState::Unfenced => {
                    self.shut_down_at_once(id);
                }
                BrokerControlState::Fenced | BrokerControlState::ShutdownNow => self.fence(id),
            }
        }
        self.take_dirs_offline(id, &request.offline_log_dirs);
        self.recover_partitions(now.monotonic, Duration::ZERO);
        self.sessions.set_metadata_offset(id, Offset(request.current_metadata_offset));
        if next == BrokerControlState::ShutdownNow {
            self.sessions.complete_shutdown(id, request.broker_epoch.into());
        }
        BrokerHeartbeatResponse {
            is_caught_up: request.current_metadata_offset >= request.broker_epoch,
            is_fenced: matches!(next, BrokerControlState::Fenced | BrokerControlState::ShutdownNow),
            should_shut_down: next == BrokerControlState::ShutdownNow,
            ..Default::default()
        }
    }

    fn broker_state(&self, id: NodeId) -> BrokerControlState {
        match self.image.broker(id) {
            Some(broker) if broker.fenced => BrokerControlState::Fenced,
            Some(broker) if broker.in_controlled_shutdown => BrokerControlState::ControlledShutdown,
            _ => BrokerControlState::Unfenced,
        }
    }

    fn next_broker_state(
        &self,
        id: NodeId,
        current: BrokerControlState,
        request: &BrokerHeartbeatRequest,
    ) -> BrokerControlState {
        use BrokerControlState::{ControlledShutdown, Fenced, ShutdownNow, Unfenced};
        // The registration's offset is its epoch.
        let has_read_registration = request.current_metadata_offset >= request.broker_epoch;
        match current {
            Fenced if request.want_shut_down => ShutdownNow,
            Fenced if !request.want_fence && has_read_registration => Unfenced,
            Fenced => Fenced,
            Unfenced if request.want_shut_down => {
                if !request.want_fence && self.leads_any(id) {
                    ControlledShutdown
                } else {
                    ShutdownNow
                }
            }
            Unfenced if request.want_fence => Fenced,
            Unfenced => Unfenced,
            ControlledShutdown if self.leads_any(id) => ControlledShutdown,
            ControlledShutdown | ShutdownNow => {
                let needed = self.sessions.shutdown_offset(id).unwrap_or(self.image.offset());
                let lowest = self.sessions.lowest_active_offset(&self.image);
                if lowest.is_none_or(|lowest| needed <= lowest) { ShutdownNow } else { current }
            }
        }
    }

    fn leads_any(&self, id: NodeId) -> bool {
        self.image.partitions().any(|(_, _, partition)| partition.leader == id)
    }

    pub(super) fn broker_change(&self, id: NodeId) -> BrokerChange {
        let epoch = self.image.broker(id).map_or(-1, |broker| broker.epoch.get());
        BrokerChange { broker_id: id.get(), broker_epoch: epoch, ..Default::default() }
    }

    /// Removes a broker from ISRs and leadership, then marks it fenced.
    pub(super) fn fence(&mut self, id: NodeId) {
        self.sessions.end_shutdown(id);
        if self.image.broker(id).is_none_or(|broker| broker.fenced) {
            return;
        }
        self.remove_from_isrs(id);
        self.emit(BrokerChange { fenced: Some(true), ..self.broker_change(id) });
    }

    /// Fences a broker that has no leadership to move. The records show why, but leave it an
    /// ordinary fenced broker, which can be assigned new replicas as in Kafka.
    fn shut_down_at_once(&mut self, id: NodeId) {
        self.emit(BrokerChange { in_controlled_shutdown: Some(true), ..self.broker_change(id) });
        self.fence(id);
        self.emit(BrokerChange { in_controlled_shutdown: Some(false), ..self.broker_change(id) });
    }

    fn unfence(&mut self, id: NodeId) {
        self.emit(BrokerChange { fenced: Some(false), ..self.broker_change(id) });
        for (topic, index) in self.partitions_where(|partition| !partition.has_leader()) {
            let excluded = self.take_skipped((topic, index), id).then_some(id);
            self.elect(topic, index, None, |builder| builder.excluded = excluded);
        }
    }

    fn begin_controlled_shutdown(&mut self, id: NodeId) {
        self.sessions.begin_shutdown(id, self.next_offset);
        self.emit(BrokerChange { in_controlled_shutdown: Some(true), ..self.broker_change(id) });
        self.remove_from_isrs(id);
    }

    /// Fences the stalest broker, or all expired ones if they include a whole ISR.
    pub(super) fn fence_stale_brokers(&mut self, now: Instant) {
        self.fence_expired_isrs(now);
        if let Some(id) = self.sessions.stalest(&self.image, now) {
            self.expire_session(id);
        }
    }

    /// If the sessions of a whole ISR have expired, as after an outage, fences all expired brokers at once.
    /// Every member then enters the ELR (C06). One at a time, the leadership would pass to a broker that is
    /// down, and the comparison of logs would take its log for the only complete one (C09).
    fn fence_expired_isrs(&mut self, now: Instant) {
        let expired = self.sessions.expired(&self.image, now);
        if expired.len() < 2
            || !self.is_elr_enabled()
            || self.rules.has(HistoricalBug::LastKnownLeaderTrusted)
        {
            return;
        }
        let partitions = self.partitions_where(|partition| {
            partition.isr.len() > 1 && partition.isr.iter().all(|id| expired.contains(id))
        });
        if partitions.is_empty() {
            return;
        }
        for id in &expired {
            self.sessions.remove(*id);
            self.emit(BrokerChange { fenced: Some(true), ..self.broker_change(*id) });
        }
        for (topic, index) in partitions {
            self.elect(topic, index, None, |builder| builder.target_isr.clear());
        }
        expired.into_iter().for_each(|id| self.remove_from_isrs(id));
    }

    pub(super) fn expire_session(&mut self, id: NodeId) {
        self.sessions.remove(id);
        self.fence(id);
    }

    pub(super) fn on_unregister_broker(
        &mut self,
        request: &UnregisterBrokerRequest,
        now: Now,
    ) -> UnregisterBrokerResponse {
        let id = NodeId(request.broker_id);
        let Some(broker) = self.image.broker(id).cloned() else {
            return UnregisterBrokerResponse {
                error_code: ErrorCode::BrokerIdNotRegistered.code(),
                error_message: Some(format!("Broker ID {id} is not currently registered")),
                ..Default::default()
            };
        };
        if self.rules.has(HistoricalBug::UnregisteredBrokerStaysEligible) {
            self.remove_from_isrs(id);
        } else {
            // Without a registration, the broker could not later prove that it shut down cleanly.
            self.handle_unclean_shutdown(id);
        }
        self.distrust_last_leader(id);
        self.sessions.remove(id);
        self.forget_settings_of(id, now.monotonic);
        self.emit(UnregisterBroker { broker_id: id.get(), broker_epoch: broker.epoch.get() });
        UnregisterBrokerResponse::default()
    }
}

/// Whether a new incarnation shows that it has every write of the `former` one: that shut down cleanly, or
/// was killed while its operating system kept running (C09). A directory that has failed shows nothing.
fn has_kept_every_write(request: &BrokerRegistrationRequest, former: &BrokerImage) -> bool {
    let is_intact = BrokerEpoch(request.previous_broker_epoch) == former.epoch
        || lists_as_intact(&request.unknown_tagged_fields, former.incarnation_id);
    is_intact && request.log_dirs.iter().all(|dir| former.log_dirs.contains(dir))
}

/// Builds the registration record. The caller sets the epoch and fencing state.
fn registration_record(request: &BrokerRegistrationRequest) -> RegisterBroker {
    let endpoints = request.listeners.iter().map(|listener| Endpoint {
        listener: listener.name.clone(),
        host: listener.host.clone(),
        port: u32::from(listener.port),
        security_protocol: i32::from(listener.security_protocol),
    });
    let features = request.features.iter().map(|feature| FeatureRange {
        name: feature.name.clone(),
        min_version: i32::from(feature.min_supported_version),
        max_version: i32::from(feature.max_supported_version),
    });
    RegisterBroker {
        broker_id: request.broker_id,
        incarnation_id: Some(request.incarnation_id.into()),
        endpoints: endpoints.collect(),
        rack: request.rack.clone(),
        log_dirs: request.log_dirs.iter().copied().map(Id::from).collect(),
        features: features.collect(),
        ..Default::default()
    }
}
