//! Faults that are injected into client requests.

mod builder;
mod rule;
mod table;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use protocol::ApiKey;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

pub use self::rule::InvalidClientFault;
pub use self::table::{ActiveClientFault, ClientFaultTable};
use crate::Target;
use crate::action::{Endpoint, arguments, endpoint};

/// The effect of a client fault.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ClientFaultAction {
    /// Respond with `error`.
    Error,
    /// Apply the request, then close the connection without responding.
    DropResponse,
    /// Delay by `delay_ms`.
    Delay,
    /// Report a throttle time of `delay_ms`, and mute the connection for that long.
    Throttle,
    /// Close the connection without applying the request.
    Disconnect,
    /// Neither apply the request nor respond, and keep the connection open.
    BlackHole,
    /// Serve the metadata from when the fault was injected.
    StaleMetadata,
    /// Hold the request, or its response, until the fault is removed.
    Pause,
    /// Reset open and new connections.
    Unreachable,
    /// Advertise and serve `api` only up to `version`.
    MaxVersion,
    /// Leave `broker` out of Metadata responses.
    HideBroker,
    /// Return at most `max_bytes` for each Fetch.
    LimitFetch,
}

impl ClientFaultAction {
    const ALL: [Self; 12] = [
        Self::Error,
        Self::DropResponse,
        Self::Delay,
        Self::Throttle,
        Self::Disconnect,
        Self::BlackHole,
        Self::StaleMetadata,
        Self::Pause,
        Self::Unreachable,
        Self::MaxVersion,
        Self::HideBroker,
        Self::LimitFetch,
    ];

    /// The API of an action that applies to no other.
    fn only_api(self) -> Option<ApiKey> {
        match self {
            Self::HideBroker => Some(ApiKey::Metadata),
            Self::LimitFetch => Some(ApiKey::Fetch),
            _ => None,
        }
    }

    /// The serialized name, such as `drop-response`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::DropResponse => "drop-response",
            Self::Delay => "delay",
            Self::Throttle => "throttle",
            Self::Disconnect => "disconnect",
            Self::BlackHole => "black-hole",
            Self::StaleMetadata => "stale-metadata",
            Self::Pause => "pause",
            Self::Unreachable => "unreachable",
            Self::MaxVersion => "max-version",
            Self::HideBroker => "hide-broker",
            Self::LimitFetch => "limit-fetch",
        }
    }
}

impl FromStr for ClientFaultAction {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|action| action.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name);
            let hint = format!("expected one of {}", names.join(", "));
            rule::unknown("client fault action", text, &names, &hint)
        })
    }
}

impl<'de> Deserialize<'de> for ClientFaultAction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(crate::target::NumberOrText::new("a client fault action"))
    }
}

/// Whether a fault comes before or after the request takes effect.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum When {
    /// Before the request is applied.
    Before,
    /// After the request is applied.
    After,
}

arguments! {
    /// A fault for the client requests that match every filter that is set.
    pub struct ClientFault {
        /// A name by which later actions can refer to this fault.
        pub name: Option<String>,
        /// `error`, `drop-response`, `disconnect`, `black-hole`, `delay`, `pause`, `throttle`,
        /// `stale-metadata`, `unreachable`, `max-version`, `hide-broker` or `limit-fetch`.
        pub action: ClientFaultAction,
        /// A Kafka API, such as `Produce`.
        pub api: Option<String>,
        /// A topic that the request names, by name or id. It need not exist yet.
        pub topic: Option<String>,
        /// A partition that the request names.
        pub partition: Option<i32>,
        /// The client's `client.id`.
        pub client_id: Option<String>,
        /// The `--service` that sends the request. Only a scenario that runs services knows them.
        pub service: Option<String>,
        /// A group that the request names. Fetch names none; match a consumer's fetches by
        /// `client_id`.
        pub group: Option<String>,
        /// A `transactional.id` that the request names.
        pub transaction: Option<String>,
        /// Match only fetches that return records. The fault must come after the request.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub with_records: bool,
        /// Match only ShareFetch and ShareAcknowledge requests that acknowledge records. An error
        /// then fails only the acknowledgements.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub with_acknowledgements: bool,
        /// The broker that receives the request. The default is `any`.
        #[serde(default, deserialize_with = "endpoint")]
        #[schema(value_type = Option<Endpoint>)]
        pub node: Option<Target>,
        /// The Kafka error to return, such as `NOT_ENOUGH_REPLICAS`.
        pub error: Option<String>,
        /// Whether an `error`, `delay` or `pause` comes `before` (the default) or `after` the
        /// request is applied.
        pub when: Option<When>,
        /// The time of a `delay` or `throttle`, from 1 to 60000. For longer, use `black-hole`.
        pub delay_ms: Option<u64>,
        /// The highest version of `api` for `max-version`, or -1 for a broker without that API.
        pub version: Option<i16>,
        /// Number of requests to affect. The default is all.
        pub count: Option<u64>,
        /// Number of matching requests to let through first.
        #[serde(default)]
        pub skip: u64,
        /// The probability that each later match is affected: above 0 and at most 1.
        pub probability: Option<f64>,
        /// Random seed for `probability`. The same seed affects the same matches.
        #[serde(default)]
        pub seed: u64,
        /// The broker that `hide-broker` leaves out.
        pub broker: Option<i32>,
        /// The size of a response for `limit-fetch`, from 1.
        pub max_bytes: Option<i32>,
    }
}

/// One line, such as `error NOT_ENOUGH_REPLICAS on Produce, topic orders, 3 times`.
impl fmt::Display for ClientFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.action.name())?;
        if let Some(error) = &self.error {
            write!(f, " {}", error.escape_debug())?;
        }
        if let Some(delay_ms) = self.delay_ms {
            write!(f, " {delay_ms} ms")?;
        }
        if let Some(version) = self.version {
            write!(f, " {version}")?;
        }
        self.broker.iter().try_for_each(|broker| write!(f, " {broker}"))?;
        self.max_bytes.iter().try_for_each(|bytes| write!(f, " {bytes} bytes"))?;
        let implied = self.action.only_api().map_or("any API", ApiKey::name);
        write!(f, " on {}", self.api.as_deref().unwrap_or(implied).escape_debug())?;
        let times = |count| if count == 1 { "once".to_owned() } else { format!("{count} times") };
        let details = [
            self.when.filter(|when| *when == When::After).map(|_| "after applying it".to_owned()),
            self.topic.as_ref().map(|topic| format!("topic {topic}")),
            self.partition.map(|partition| format!("partition {partition}")),
            self.group.as_ref().map(|group| format!("group {group}")),
            self.transaction.as_ref().map(|id| format!("transaction {id}")),
            self.with_records.then(|| "with records".to_owned()),
            self.with_acknowledgements.then(|| "with acknowledgements".to_owned()),
            self.client_id.as_ref().map(|client_id| format!("client {client_id}")),
            self.service.as_ref().map(|service| format!("service {service}")),
            self.node.as_ref().map(|node| format!("node {node}")),
            (self.skip > 0).then(|| format!("skipping {}", self.skip)),
            self.probability.map(|chance| format!("probability {chance} (seed {})", self.seed)),
            self.count.map(times),
        ];
        details.iter().flatten().try_for_each(|detail| write!(f, ", {}", detail.escape_debug()))
    }
}
