//! Broker registration and heartbeats (C01), fencing until metadata has caught up with the
//! registration (C02), and controlled shutdown (C03).
//!
//! | state | exits when |
//! |---|---|
//! | registering | the controller assigns a broker epoch |
//! | fenced | a heartbeat response unfences the broker |
//! | running | the broker is fenced, its epoch is stale, or shutdown begins |
//! | stopping | the controller approves the shutdown, or is unreachable |
//! | stopped | never |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::image::CASE_INSENSITIVE_FEATURE;
use controller::internal::{RemoteWriters, report_damage, rules_field};
use controller::log_reports::{LogReport, LogReports, PartitionKey, intact_incarnations_field};
use controller::state::default_features;
use parking_lot::Mutex;
use protocol::messages::broker_registration_request::{Feature, Listener};
use protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse,
};
use protocol::{
    BrokerEpoch, ErrorCode, NodeId, Offset, RequestBody, ResponseBody, TopicId, UnknownTaggedField,
    Uuid,
};
use replication::Rules;
use replication::time::{Instant, Now};

use crate::core::host::{CallError, Host};

#[cfg(test)]
mod tests;

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
/// Controller request timeout during controlled shutdown.
const STOPPING_CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Controlled shutdown is abandoned after this long without a controller response. The whole
/// cluster is probably stopping, so leadership has nowhere to move.
const SHUTDOWN_SILENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Backoff after a failed request.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// What a registration's `INVALID_CONFIG` means.
pub(crate) const OTHER_RULES: &str =
    "; the controllers have another highwater.rules, and every node needs the same value";

/// Bounds the size of a heartbeat. Further reports follow in the next ones.
const MAX_REPORTS_PER_HEARTBEAT: usize = 5000;

/// The broker's lifecycle state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LifecycleState {
    /// Not yet registered with the controller.
    Registering,
    /// Registered, but ineligible for leadership and ISR membership.
    Fenced,
    /// Registered and unfenced.
    Running,
    /// In controlled shutdown, while leadership moves to other brokers.
    Stopping,
    /// Controlled shutdown has ended, and the broker may exit.
    Stopped,
}

/// An endpoint that the broker advertises.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedListener {
    /// The listener's name.
    pub name: String,
    /// The host that clients connect to.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Kafka's security protocol id; 0 is `PLAINTEXT`.
    pub security_protocol: i16,
}

/// Registration and heartbeat settings, fixed for one incarnation.
#[derive(Clone, Debug)]
pub struct LifecycleConfig {
    /// The broker id.
    pub node: NodeId,
    /// The id of the cluster to join.
    pub cluster_id: String,
    /// The incarnation id, which changes on every restart.
    pub incarnation: Uuid,
    /// The advertised endpoints.
    pub listeners: Vec<AdvertisedListener>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The ids of the log directories that were online at startup.
    pub log_dirs: Vec<Uuid>,
    /// `log.dir.failure.timeout.ms`: the broker exits if it cannot report a directory failure
    /// within this time, because the partitions it leads there would stay unavailable.
    pub dir_failure_timeout: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`. Controller requests time out after half of it.
    pub session_timeout: Duration,
    /// The broker epoch at the last clean shutdown; -1 after a crash.
    pub previous_broker_epoch: BrokerEpoch,
    /// The earlier incarnations of which no write has been lost, although they were killed (C09).
    pub intact_incarnations: Vec<Uuid>,
}

#[derive(Debug)]
struct Inner {
    state: LifecycleState,
    epoch: BrokerEpoch,
    in_flight: bool,
    /// In system time, because the session also runs out while the broker is stalled. The host's
    /// clock is never ahead of that, so any of its readings means "immediately".
    next_call: Instant,
    /// The start of controlled shutdown, or the last controller response since then.
    last_contact: Option<Instant>,
    /// The offset of the last applied metadata record.
    metadata_offset: Offset,
    offline_dirs: Vec<Uuid>,
    /// The offline directories reported by the in-flight request.
    in_flight_dirs: Vec<Uuid>,
    /// When the oldest unreported directory failure occurred.
    unreported_since: Option<Instant>,
    /// The last registration error, kept so that retries do not log it again.
    last_rejection: Option<ErrorCode>,
    /// Logs that were missing at startup. Reported until the broker is unfenced (C09).
    missing_logs: Vec<PartitionKey>,
    /// The damaged logs that must leave the ISR and ELR, with their partition epochs (D03).
    damaged_logs: Vec<(PartitionKey, i32)>,
    /// The logs of leaderless partitions, repeated in heartbeats (C09).
    log_reports: BTreeMap<(TopicId, i32), LogReport>,
    /// The position in `log_reports` at which the next heartbeat starts.
    next_report: usize,
    /// Whether an election or a copy is waiting for a report that has not been sent yet.
    has_urgent_report: bool,
    /// Whether a log directory is on a volume that ignores case in file names.
    has_case_insensitive_dir: bool,
    /// The latest writer id that the broker needs for the remote tier (R03).
    remote_writer: Option<i64>,
    /// Tagged fields for each registration. They carry the join of a ZooKeeper stand-in.
    registration_fields: Vec<UnknownTaggedField>,
    rules: Rules,
}

/// The lifecycle of one broker.
#[derive(Debug)]
pub struct BrokerLifecycle {
    config: LifecycleConfig,
    host: Host,
    inner: Mutex<Inner>,
}

impl BrokerLifecycle {
    /// Creates a lifecycle that registers on its first tick.
    pub fn new(config: LifecycleConfig, host: Host) -> Arc<Self> {
        let inner = Inner {
            state: LifecycleState::Registering,
            epoch: BrokerEpoch::NONE,
            in_flight: false,
            next_call: Instant::ZERO,
            last_contact: None,
            metadata_offset: Offset::NONE,
            offline_dirs: Vec::new(),
            in_flight_dirs: Vec::new(),
            unreported_since: None,
            last_rejection: None,
            missing_logs: Vec::new(),
            damaged_logs: Vec::new(),
            log_reports: BTreeMap::new(),
            next_report: 0,
            has_case_insensitive_dir: false,
            remote_writer: None,
            registration_fields: Vec::new(),
            rules: Rules::HIGHWATER,
            has_urgent_report: false,
        };
        Arc::new(Self { config, host, inner: Mutex::new(inner) })
    }

    /// The broker's lifecycle state.
    pub fn state(&self) -> LifecycleState {
        self.inner.lock().state
    }

    /// The error of the last registration attempt that the controller rejected, until one succeeds.
    pub fn last_rejection(&self) -> Option<ErrorCode> {
        self.inner.lock().last_rejection
    }

    /// The current broker epoch.
    pub fn epoch(&self) -> BrokerEpoch {
        self.inner.lock().epoch
    }

    /// The latest broker epoch for which the logs have lost nothing: the current one or, before
    /// registration, that of the last clean shutdown (C06).
    pub fn last_epoch(&self) -> BrokerEpoch {
        self.epoch().max(self.config.previous_broker_epoch)
    }

    /// Whether `image` contains this incarnation's registration.
    pub fn is_registered_in(&self, image: &controller::ClusterImage) -> bool {
        image
            .broker(self.config.node)
            .is_some_and(|broker| broker.incarnation_id == self.config.incarnation)
    }

    /// Whether the applied metadata includes the current registration.
    pub fn has_caught_up(&self) -> bool {
        self.inner.lock().is_caught_up()
    }

    /// Records the applied metadata offset. A fenced broker that has caught up with its
    /// registration requests unfencing immediately (C02).
    pub fn on_metadata(&self, offset: Offset) {
        let now = self.host.clock.now().monotonic;
        let mut inner = self.inner.lock();
        inner.metadata_offset = offset;
        if inner.state == LifecycleState::Fenced && inner.is_caught_up() {
            inner.next_call = now;
            drop(inner);
            (self.host.wake_by)(now);
        }
    }

    /// Reports newly failed log directories in an immediate heartbeat (C08). Directories that were
    /// offline at startup are ignored, because the registration already omits them.
    pub fn on_dirs_offline(&self, mut dirs: Vec<Uuid>) {
        let now = self.host.clock.now().monotonic;
        dirs.retain(|dir| self.config.log_dirs.contains(dir));
        let mut inner = self.inner.lock();
        if inner.offline_dirs != dirs {
            inner.offline_dirs = dirs;
            inner.unreported_since.get_or_insert(now);
            inner.next_call = now;
            drop(inner);
            (self.host.wake_by)(now);
        }
    }

    /// Sets the logs that were missing at startup. Call this before [`Self::on_metadata`] lets the
    /// broker request unfencing.
    pub(crate) fn set_missing_logs(&self, missing: Vec<PartitionKey>) {
        self.inner.lock().missing_logs = missing;
    }

    /// Sets the damaged logs to report. A change triggers an immediate heartbeat.
    pub(crate) fn set_damaged_logs(&self, damaged: Vec<(PartitionKey, i32)>) {
        let is_urgent = !damaged.is_empty() && self.inner.lock().damaged_logs != damaged;
        self.inner.lock().damaged_logs = damaged;
        self.update_log_reports(Vec::new(), is_urgent);
    }

    /// Adds or, for `None`, withdraws log reports. `is_urgent` triggers an immediate heartbeat.
    pub(crate) fn update_log_reports(
        &self,
        updates: Vec<((TopicId, i32), Option<LogReport>)>,
        is_urgent: bool,
    ) {
        let mut inner = self.inner.lock();
        for (key, report) in updates {
            match report {
                Some(report) => inner.log_reports.insert(key, report),
                None => inner.log_reports.remove(&key),
            };
        }
        inner.has_urgent_report |= is_urgent;
        drop(inner);
        if is_urgent {
            (self.host.wake_by)(self.host.clock.now().monotonic);
        }
    }

    /// Whether a log directory failure (C08) has gone unreported for `log.dir.failure.timeout.ms`.
    pub fn is_dir_failure_unreported(&self, now: Instant) -> bool {
        let since = self.inner.lock().unreported_since;
        since.is_some_and(|since| now.since(since) >= self.config.dir_failure_timeout)
    }

    /// Begins controlled shutdown (C03). An unregistered broker stops immediately.
    pub fn begin_stop(&self) {
        let now = self.host.clock.now().monotonic;
        {
            let mut inner = self.inner.lock();
            inner.state = match inner.state {
                LifecycleState::Registering | LifecycleState::Stopped => LifecycleState::Stopped,
                _ => LifecycleState::Stopping,
            };
            inner.next_call = now;
            inner.last_contact = Some(now);
            // Do not wait for an in-flight request, whose controller may be down.
            inner.in_flight = false;
        }
        (self.host.wake_by)(now);
    }

    /// Sends a registration or heartbeat if one is due. Returns the deadline for the next call.
    pub fn on_tick(self: &Arc<Self>, now: Now) -> Option<Instant> {
        let (request, timeout) = {
            let mut inner = self.inner.lock();
            if inner.state == LifecycleState::Stopped || inner.in_flight {
                return None;
            }
            let remaining = inner.next_call.since(now.monotonic + self.host.clock.stalled());
            if !remaining.is_zero() && !inner.has_urgent_report {
                return Some(now.monotonic + remaining);
            }
            inner.in_flight = true;
            inner.has_urgent_report = false;
            inner.in_flight_dirs = inner.offline_dirs.clone();
            let timeout = match inner.state {
                LifecycleState::Stopping => STOPPING_CALL_TIMEOUT,
                _ => self.config.session_timeout / 2,
            };
            (self.request(&mut inner), timeout)
        };
        let version = match &request {
            RequestBody::BrokerRegistration(_) => REGISTRATION_VERSION,
            _ => HEARTBEAT_VERSION,
        };
        let lifecycle = self.clone();
        let reply = Box::new(move |result: Result<ResponseBody, CallError>| {
            lifecycle.on_response(result);
        });
        self.host.controller.call(None, version, request, timeout, reply);
        None
    }

    fn request(&self, inner: &mut Inner) -> RequestBody {
        if inner.state == LifecycleState::Registering {
            return RequestBody::BrokerRegistration(self.registration(inner));
        }
        let mut heartbeat = BrokerHeartbeatRequest {
            broker_id: self.config.node.get(),
            broker_epoch: inner.epoch.get(),
            current_metadata_offset: inner.metadata_offset.get(),
            want_fence: !inner.is_caught_up(),
            want_shut_down: inner.state == LifecycleState::Stopping,
            offline_log_dirs: inner.offline_dirs.clone(),
            ..BrokerHeartbeatRequest::default()
        };
        inner.next_reports().attach_to(&mut heartbeat);
        heartbeat
            .unknown_tagged_fields
            .extend(inner.remote_writer.map(RemoteWriters::heartbeat_field));
        heartbeat.unknown_tagged_fields.extend(rules_field(inner.rules));
        RequestBody::BrokerHeartbeat(heartbeat)
    }

    /// Makes the heartbeats request a writer id for the remote tier, the first of them at once.
    pub(super) fn request_remote_writer(&self, writer: i64) {
        let mut inner = self.inner.lock();
        inner.has_urgent_report |= inner.remote_writer.replace(writer) != Some(writer);
    }

    /// Makes the registration report a case-insensitive volume. Call this before the first tick.
    pub(super) fn report_case_insensitive_dir(&self) {
        self.inner.lock().has_case_insensitive_dir = true;
    }

    /// Makes each request name these rules. Call this before the first tick.
    pub(super) fn report_rules(&self, rules: Rules) {
        self.inner.lock().rules = rules;
    }

    /// Adds tagged fields to each registration. Call this before the first tick.
    pub(crate) fn set_registration_fields(&self, fields: Vec<UnknownTaggedField>) {
        self.inner.lock().registration_fields = fields;
    }

    fn registration(&self, inner: &Inner) -> BrokerRegistrationRequest {
        let listeners = self.config.listeners.iter().map(|listener| Listener {
            name: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
            security_protocol: listener.security_protocol,
            ..Listener::default()
        });
        let features = default_features().into_iter().map(|feature| Feature {
            name: feature.name,
            min_supported_version: feature.min_level,
            max_supported_version: feature.max_level,
            ..Feature::default()
        });
        let case_insensitive = inner
            .has_case_insensitive_dir
            .then(|| Feature { name: CASE_INSENSITIVE_FEATURE.to_owned(), ..Feature::default() });
        let log_dirs = self.config.log_dirs.iter().filter(|dir| !inner.offline_dirs.contains(dir));
        let fields = inner.registration_fields.iter().cloned().chain(rules_field(inner.rules));
        let fields = fields.chain(intact_incarnations_field(&self.config.intact_incarnations));
        BrokerRegistrationRequest {
            broker_id: self.config.node.get(),
            cluster_id: self.config.cluster_id.clone(),
            incarnation_id: self.config.incarnation,
            listeners: listeners.collect(),
            features: features.chain(case_insensitive).collect(),
            rack: self.config.rack.clone(),
            log_dirs: log_dirs.copied().collect(),
            // When re-registering, the logs are intact as of the epoch that this process last held.
            previous_broker_epoch: inner.epoch.max(self.config.previous_broker_epoch).get(),
            unknown_tagged_fields: fields.collect(),
            ..BrokerRegistrationRequest::default()
        }
    }

    fn on_response(&self, result: Result<ResponseBody, CallError>) {
        let (stalled, now) = (self.host.clock.stalled(), self.host.clock.now().monotonic);
        let next = {
            let mut inner = self.inner.lock();
            inner.in_flight = false;
            inner.track_contact(result.is_ok(), now);
            let next = match result {
                Ok(ResponseBody::BrokerRegistration(response)) => {
                    self.on_registered(&mut inner, &response, now)
                }
                Ok(ResponseBody::BrokerHeartbeat(response)) => {
                    self.on_heartbeat_response(&mut inner, &response, now)
                }
                Ok(_) => now + RETRY_BACKOFF,
                Err(error) => {
                    tracing::debug!(%error, "controller request failed");
                    now + RETRY_BACKOFF
                }
            };
            inner.next_call = next + stalled;
            if inner.has_urgent_report { now } else { next }
        };
        (self.host.wake_by)(next);
    }

    fn on_registered(
        &self,
        inner: &mut Inner,
        response: &BrokerRegistrationResponse,
        now: Instant,
    ) -> Instant {
        let error = ErrorCode::from_code(response.error_code);
        if error != ErrorCode::None {
            if inner.last_rejection.replace(error) != Some(error) {
                log_rejection(error);
            }
            return now + RETRY_BACKOFF;
        }
        if inner.last_rejection.take().is_some() {
            tracing::info!(
                epoch = response.broker_epoch,
                "registered with the controller after retrying"
            );
        }
        if inner.state == LifecycleState::Registering {
            inner.epoch = BrokerEpoch(response.broker_epoch);
            inner.state = LifecycleState::Fenced;
        }
        if inner.is_caught_up() { now } else { now + self.config.heartbeat_interval }
    }

    fn on_heartbeat_response(
        &self,
        inner: &mut Inner,
        response: &BrokerHeartbeatResponse,
        now: Instant,
    ) -> Instant {
        let error = ErrorCode::from_code(response.error_code);
        match error {
            ErrorCode::None => inner.mark_dirs_reported(),
            ErrorCode::StaleBrokerEpoch
            | ErrorCode::BrokerIdNotRegistered
            | ErrorCode::InvalidConfig
                if matches!(inner.state, LifecycleState::Stopping | LifecycleState::Stopped) =>
            {
                // Without a registration, the broker has no leadership to hand over.
                inner.state = LifecycleState::Stopped;
            }
            ErrorCode::StaleBrokerEpoch
            | ErrorCode::BrokerIdNotRegistered
            | ErrorCode::InvalidConfig => {
                // The registration was replaced or removed, or the controllers' rules have changed.
                tracing::warn!(error = error.kafka_name(), "heartbeat rejected; registering again");
                inner.state = LifecycleState::Registering;
                return now + RETRY_BACKOFF;
            }
            _ => return now + RETRY_BACKOFF,
        }
        match inner.state {
            LifecycleState::Stopping if response.should_shut_down => {
                inner.state = LifecycleState::Stopped;
            }
            LifecycleState::Stopping => return now + RETRY_BACKOFF,
            LifecycleState::Fenced | LifecycleState::Running => {
                inner.state = if response.is_fenced {
                    LifecycleState::Fenced
                } else {
                    inner.missing_logs = Vec::new();
                    LifecycleState::Running
                };
            }
            LifecycleState::Registering | LifecycleState::Stopped => {}
        }
        if inner.state == LifecycleState::Fenced && inner.is_caught_up() {
            // The unfencing record may be about to commit, so retry soon.
            return now + RETRY_BACKOFF;
        }
        now + self.config.heartbeat_interval
    }
}

/// Logs why the registration was rejected.
fn log_rejection(error: ErrorCode) {
    match error {
        ErrorCode::DuplicateBrokerRegistration => tracing::info!(
            "this broker's previous session is still active; retrying registration until it expires"
        ),
        ErrorCode::InconsistentClusterId => tracing::error!(
            "this broker's data belongs to a different controller quorum, even if the cluster ids match; \
             check controller.quorum.voters or controller.quorum.bootstrap.servers"
        ),
        ErrorCode::InvalidConfig => tracing::error!("registration rejected{OTHER_RULES}"),
        _ => tracing::warn!(error = error.kafka_name(), "registration rejected; retrying"),
    }
}

impl Inner {
    /// The reports for the next heartbeat. If they do not all fit, they take turns.
    fn next_reports(&mut self) -> LogReports {
        let mut reports = LogReports::default();
        reports.missing.clone_from(&self.missing_logs);
        report_damage(&mut reports, &self.damaged_logs);
        let count = self.log_reports.len().min(MAX_REPORTS_PER_HEARTBEAT);
        let logs = self.log_reports.values().cycle().skip(self.next_report);
        reports.logs = logs.take(count).cloned().collect();
        self.next_report = (self.next_report + count) % self.log_reports.len().max(1);
        reports
    }

    /// Records that the controller acknowledged the offline directories in the last heartbeat.
    fn mark_dirs_reported(&mut self) {
        if self.in_flight_dirs == self.offline_dirs {
            self.unreported_since = None;
        }
    }

    /// Ends controlled shutdown if the controller has been unreachable for too long.
    fn track_contact(&mut self, responded: bool, now: Instant) {
        if self.state != LifecycleState::Stopping {
            return;
        }
        match self.last_contact {
            Some(since) if !responded && now.since(since) >= SHUTDOWN_SILENCE_TIMEOUT => {
                self.state = LifecycleState::Stopped;
            }
            Some(_) if !responded => {}
            _ => self.last_contact = Some(now),
        }
    }

    /// Whether the registration record has been applied. The broker epoch is that record's offset.
    fn is_caught_up(&self) -> bool {
        self.epoch != BrokerEpoch::NONE && self.metadata_offset.get() >= self.epoch.get()
    }
}
