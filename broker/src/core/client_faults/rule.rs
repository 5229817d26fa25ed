//! Client faults in the form that brokers apply.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{INPUT_CLIENT_ID, is_internal_client};

/// Selects requests. A field that is `None` matches everything.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Filter {
    /// The API key.
    pub api: Option<i16>,
    /// The client's `client.id`.
    pub client_id: Option<String>,
    /// The broker that receives the request.
    pub node: Option<i32>,
    /// A topic that the request names.
    pub topic: Option<String>,
    /// A partition that the request names.
    pub partition: Option<i32>,
    /// A group that the request names.
    pub group: Option<String>,
    /// A transactional id that the request names.
    pub transaction: Option<String>,
    /// Whether the response must have records of a selected partition.
    pub with_records: bool,
    /// Whether the request must acknowledge records of a selected partition.
    #[serde(default)]
    pub with_acknowledgements: bool,
}

impl Filter {
    /// Whether this selects the client `client_id` on the broker `node`.
    pub fn matches_connection(&self, node: i32, client_id: &str) -> bool {
        self.matches_node(node) && self.matches_client(client_id)
    }

    pub(crate) fn matches_node(&self, node: i32) -> bool {
        self.node.is_none_or(|wanted| wanted == node)
    }

    pub(crate) fn matches_client(&self, client_id: &str) -> bool {
        self.client_id.as_deref().is_none_or(|wanted| wanted == client_id)
            && !is_internal_client(client_id)
            && client_id != INPUT_CLIENT_ID
    }
}

/// What happens to a request that is hit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Effect {
    /// Fail the matching entries with this code, without applying them.
    ErrorBefore(i16),
    /// Apply the request, then report this code for the matching entries.
    ErrorAfter(i16),
    /// Wait before applying the request.
    DelayBefore(Duration),
    /// Wait before responding.
    DelayAfter(Duration),
    /// Report this throttle time and mute the connection for it.
    Throttle(Duration),
    /// Apply the request, then close the connection.
    DropResponse,
    /// Close the connection.
    Disconnect,
    /// Hold the connection until the fault is removed, then close it.
    BlackHole,
    /// Respond from this encoded metadata snapshot.
    StaleMetadata(Vec<u8>),
    /// Hold the request until the fault is removed.
    PauseBefore,
    /// Apply the request, then hold its response until the fault is removed.
    PauseAfter,
    /// Reset the connection.
    Unreachable,
    /// Advertise and serve the filter's API only up to this version, or not at all if it is -1.
    MaxVersion(i16),
    /// Respond to Metadata as if this broker were fenced.
    HideBroker(i32),
    /// Lower the `max_bytes` of a Fetch to this.
    LimitFetch(i32),
}

impl Effect {
    /// The name of the action that has this effect.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::ErrorBefore(_) | Self::ErrorAfter(_) => "error",
            Self::DelayBefore(_) | Self::DelayAfter(_) => "delay",
            Self::Throttle(_) => "throttle",
            Self::DropResponse => "drop-response",
            Self::Disconnect => "disconnect",
            Self::BlackHole => "black-hole",
            Self::StaleMetadata(_) => "stale-metadata",
            Self::PauseBefore | Self::PauseAfter => "pause",
            Self::Unreachable => "unreachable",
            Self::MaxVersion(_) => "max-version",
            Self::HideBroker(_) => "hide-broker",
            Self::LimitFetch(_) => "limit-fetch",
        }
    }
}

/// When the hits of a rule are decided. Earlier phases come first, whatever the rules' age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Whether the broker reads the request at all. Injecting such a rule resets open connections.
    Connection,
    /// Before the request is handled.
    Request,
    /// Once the response is ready.
    Response,
}

/// One client fault.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rule {
    /// The fault's id, which is never reused.
    pub id: u64,
    /// The requests that it applies to.
    pub filter: Filter,
    /// What it does to them.
    pub effect: Effect,
}

impl Rule {
    /// Creates a rule.
    pub fn new(id: u64, filter: Filter, effect: Effect) -> Self {
        Self { id, filter, effect }
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.effect {
            Effect::Unreachable | Effect::MaxVersion(_) => Phase::Connection,
            Effect::PauseAfter => Phase::Response,
            _ if self.filter.with_records => Phase::Response,
            _ => Phase::Request,
        }
    }

    /// Rules are tried in ascending order of this key.
    pub(crate) fn order(&self) -> (Phase, u64) {
        (self.phase(), self.id)
    }
}

/// The client faults of a cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RuleSet {
    /// The faults that have not been removed.
    pub rules: Vec<Rule>,
    /// The ids of removed pauses whose requests must not be resumed.
    pub discarded: Vec<u64>,
}

impl RuleSet {
    /// Creates a set.
    pub fn new(rules: Vec<Rule>, discarded: Vec<u64>) -> Self {
        Self { rules, discarded }
    }
}
