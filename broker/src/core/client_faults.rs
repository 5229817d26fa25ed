//! The client faults that a broker applies, and the requests that they hold.
//!
//! A broker only matches requests. Whether a match is a hit is decided by an [`Arbiter`] that all
//! brokers share, so counts are exact across brokers and restarts. Only a test supervisor or the
//! simulator can install faults.

pub mod rule;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use controller::ClusterImage;
use controller::records::MetadataSnapshot;
use parking_lot::Mutex;
use protocol::messages::MetadataResponse;
use protocol::{ApiKey, Message};
use serde::{Deserialize, Serialize};

use super::metadata_cache::MetadataCache;
#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::core::client_faults::{Effect, Filter, Rule};

/// The `client.id` of requests that inspect or administer a cluster. Client faults skip them.
pub const INTERNAL_CLIENT_ID: &str = "highwater-internal";

/// The `client.id` with which a scenario streams input. Client faults skip it, but the journal has it.
pub(crate) const INPUT_CLIENT_ID: &str = "highwater-input";

/// The agent state that holds the [`rule::RuleSet`].
pub const RULES_KEY: &str = "client-faults";
/// The agent request with which a node gets a [`Verdict`] for a fault id and a connection.
pub const CLAIM_CALL: &str = "claim-client-fault";
/// The agent request that returns a broker's metadata offset and snapshot.
pub const METADATA_CALL: &str = "metadata-snapshot";

/// Whether `client_id` belongs to Highwater's own tools or to a broker.
pub fn is_internal_client(client_id: &str) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let broker = client_id.strip_prefix("broker-").and_then(|rest| rest.split_once('-'));
    client_id == INTERNAL_CLIENT_ID
        || broker.is_some_and(|(node, role)| {
            is_number(node)
                && (role == "transactions" || role.strip_prefix("fetcher-").is_some_and(is_number))
        })
}

/// Whether clients send requests of `api`. Only brokers call the share coordinator.
pub fn is_client_api(api: ApiKey) -> bool {
    use ApiKey::*;
    !matches!(
        api,
        InitializeShareGroupState
            | ReadShareGroupState
            | WriteShareGroupState
            | DeleteShareGroupState
            | ReadShareGroupStateSummary
    )
}

/// The decision for one matching request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The fault applies to the request, and the hit has been counted.
    pub is_hit: bool,
    /// The fault will not hit again, so later matches need no verdict.
    pub is_exhausted: bool,
}

/// Counts the matches of all brokers.
pub trait Arbiter: Send + Sync {
    /// Counts one match of the fault `id`. Calls `reply` once, inline or from any thread.
    fn claim(&self, id: u64, reply: Box<dyn FnOnce(Verdict) + Send>);

    /// Like [`Arbiter::claim`], for an arbiter that spares some connections.
    #[doc(hidden)]
    fn claim_on(&self, id: u64, _connection: Option<u64>, reply: Box<dyn FnOnce(Verdict) + Send>) {
        self.claim(id, reply);
    }
}

/// A rule on one broker.
pub(crate) struct InstalledRule {
    pub(crate) rule: rule::Rule,
    /// The decoded snapshot of [`rule::Effect::StaleMetadata`].
    pub(crate) stale: Option<Snapshot>,
    arbiter: Arc<dyn Arbiter>,
    is_exhausted: AtomicBool,
}

impl InstalledRule {
    fn new(rule: rule::Rule, arbiter: Arc<dyn Arbiter>) -> Self {
        let stale = match &rule.effect {
            rule::Effect::StaleMetadata(bytes) => Snapshot::decode(bytes)
                .inspect_err(|error| tracing::error!(rule.id, error, "invalid metadata snapshot"))
                .ok(),
            _ => None,
        };
        Self { rule, stale, arbiter, is_exhausted: AtomicBool::new(false) }
    }

    pub(crate) fn can_hit(&self) -> bool {
        !self.is_exhausted.load(Ordering::Relaxed)
    }
}

/// The metadata that [`rule::Effect::StaleMetadata`] serves.
pub(crate) enum Snapshot {
    Image(Box<MetadataCache>),
    /// Apache Kafka's response for all topics.
    Response(Box<MetadataResponse>),
}

impl Snapshot {
    /// The first Metadata version with topic ids in requests.
    pub(crate) const RESPONSE_VERSION: i16 = 12;

    /// The result starts with a throttle time of zero, which no protobuf message does.
    pub(crate) fn encode_response(mut response: MetadataResponse) -> Result<Vec<u8>, String> {
        response.throttle_time_ms = 0;
        Ok(response.to_bytes(Self::RESPONSE_VERSION).map_err(|error| error.to_string())?.to_vec())
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.first() == Some(&0) {
            let response =
                MetadataResponse::from_bytes(bytes.to_vec().into(), Self::RESPONSE_VERSION);
            return Ok(Self::Response(Box::new(response.map_err(|error| error.to_string())?)));
        }
        let snapshot = MetadataSnapshot::from_bytes(bytes).map_err(|error| error.to_string())?;
        let image = ClusterImage::from_snapshot(&snapshot).map_err(|error| error.to_string())?;
        Ok(Self::Image(Box::new(MetadataCache { image, ..MetadataCache::empty() })))
    }
}

/// Continues a held request. The argument is false if the fault does not apply any more.
pub(crate) type Resume = Box<dyn FnOnce(bool) + Send>;

/// Identifies a held request: the id of the fault that holds it, and a sequence number.
pub(crate) type HoldKey = (u64, u64);

#[derive(Default)]
struct State {
    /// In the order in which they are tried.
    rules: Vec<Arc<InstalledRule>>,
    /// See [`rule::RuleSet::discarded`].
    discarded: Vec<u64>,
    /// Held requests keep the broker alive, so timers and connections refer to them only by key.
    held: BTreeMap<HoldKey, Resume>,
    last_hold: u64,
    is_closed: bool,
}

/// The client faults of one broker.
#[derive(Default)]
pub struct ClientFaults {
    /// Whether any rule can still hit. Only written under the lock.
    is_active: AtomicBool,
    state: Mutex<State>,
}

impl fmt::Debug for ClientFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientFaults").field("is_active", &self.is_active).finish_non_exhaustive()
    }
}

/// The fault id under which requests wait for a verdict. Removing a fault does not end that wait,
/// because its hit may already have been counted.
const AWAITING_VERDICT: u64 = u64::MAX;

impl ClientFaults {
    /// Replaces the rules, and resumes the requests that removed rules were holding.
    ///
    /// Returns filters for the open connections that the host must now reset.
    pub fn set_rules(&self, set: rule::RuleSet, arbiter: &Arc<dyn Arbiter>) -> Vec<rule::Filter> {
        let mut state = self.state.lock();
        let (known, mut resets) = (std::mem::take(&mut state.rules), Vec::new());
        let install = |new: rule::Rule| {
            if let Some(known) = known.iter().find(|known| known.rule.id == new.id) {
                return known.clone();
            }
            if new.phase() == rule::Phase::Connection {
                resets.push(new.filter.clone());
            }
            Arc::new(InstalledRule::new(new, arbiter.clone()))
        };
        state.rules = set.rules.into_iter().map(install).collect();
        state.rules.sort_by_key(|installed| installed.rule.order());
        state.discarded = set.discarded;
        self.update_activity(&state);
        let freed: Vec<HoldKey> =
            state.held.keys().copied().filter(|(id, _)| !state.may_hold(*id)).collect();
        drop(state);
        for key in freed {
            self.resume(key, false);
        }
        resets
    }

    /// Whether the pause `id` was removed without resuming its requests.
    pub(crate) fn is_discarded(&self, id: u64) -> bool {
        self.state.lock().discarded.contains(&id)
    }

    /// Whether a fault makes the broker `node` unreachable for this client.
    #[cfg(feature = "host")]
    pub(crate) fn is_unreachable(&self, node: i32, client_id: &str) -> bool {
        let refuses = |installed: &Arc<InstalledRule>| {
            matches!(installed.rule.effect, rule::Effect::Unreachable)
                && installed.rule.filter.matches_connection(node, client_id)
        };
        self.is_active() && self.rules().iter().any(refuses)
    }

    /// Whether requests must be matched. This is all that a request costs otherwise.
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    fn update_activity(&self, state: &State) {
        self.is_active.store(state.rules.iter().any(|rule| rule.can_hit()), Ordering::Release);
    }

    /// The rules that can still hit, in the order in which they are tried.
    pub(crate) fn rules(&self) -> Vec<Arc<InstalledRule>> {
        self.state.lock().rules.iter().filter(|rule| rule.can_hit()).cloned().collect()
    }

    /// Reports a match to the arbiter, then calls `resume` with whether it is a hit.
    pub(crate) fn claim(
        self: &Arc<Self>,
        rule: Arc<InstalledRule>,
        connection: Option<u64>,
        resume: Resume,
    ) {
        let Some(key) = self.hold(AWAITING_VERDICT, resume) else { return };
        let (faults, arbiter, id) = (self.clone(), rule.arbiter.clone(), rule.rule.id);
        let on_verdict = move |verdict: Verdict| {
            if verdict.is_exhausted {
                rule.is_exhausted.store(true, Ordering::Relaxed);
                faults.update_activity(&faults.state.lock());
            }
            faults.resume(key, verdict.is_hit);
        };
        arbiter.claim_on(id, connection, Box::new(on_verdict));
    }

    /// Holds a request until [`ClientFaults::resume`] or the removal of the fault `id`. Returns
    /// `None` if the fault is already gone, or the broker has stopped.
    pub(crate) fn hold(&self, id: u64, resume: Resume) -> Option<HoldKey> {
        let mut state = self.state.lock();
        if state.is_closed {
            return None;
        }
        if !state.may_hold(id) {
            drop(state);
            resume(false);
            return None;
        }
        state.last_hold += 1;
        let key = (id, state.last_hold);
        state.held.insert(key, resume);
        Some(key)
    }

    /// Continues a request if it is still held.
    pub(crate) fn resume(&self, key: HoldKey, applies: bool) {
        let resume = self.state.lock().held.remove(&key);
        if let Some(resume) = resume {
            resume(applies);
        }
    }

    /// Drops all held requests, now and later, so that none reaches a broker that has stopped.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        let held = std::mem::take(&mut state.held);
        drop(state);
        drop(held);
    }
}

impl State {
    fn may_hold(&self, id: u64) -> bool {
        id == AWAITING_VERDICT || self.rules.iter().any(|installed| installed.rule.id == id)
    }
}
