//! Faults that are injected into client requests.

mod builder;
mod rule;
mod table;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

pub use self::rule::InvalidClientFault;
pub use self::table::{ActiveClientFault, ClientFaultTable};
use crate::Target;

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
}

impl ClientFaultAction {
    const ALL: [Self; 7] = [
        Self::Error,
        Self::DropResponse,
        Self::Delay,
        Self::Throttle,
        Self::Disconnect,
        Self::BlackHole,
        Self::StaleMetadata,
    ];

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

/// A fault for the client requests that match every filter that is set.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ClientFault {
    /// A name by which later actions can refer to this fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The effect.
    pub action: ClientFaultAction,
    /// A Kafka API, such as `Produce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// A topic that the request names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// A partition that the request names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The client's `client.id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// A group that the request names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The broker that receives the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Target>,
    /// The Kafka error to return, such as `NOT_ENOUGH_REPLICAS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For `error` and `delay`. The default is `before`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<When>,
    /// For `delay` and `throttle`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// Number of requests to affect. The default is all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// Number of matching requests to let through first.
    #[serde(default)]
    pub skip: u64,
    /// The probability that a matching request is affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probability: Option<f64>,
    /// Random seed for `probability`.
    #[serde(default)]
    pub seed: u64,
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
        write!(f, " on {}", self.api.as_deref().unwrap_or("any API").escape_debug())?;
        let times = |count| if count == 1 { "once".to_owned() } else { format!("{count} times") };
        let details = [
            self.when.filter(|when| *when == When::After).map(|_| "after applying it".to_owned()),
            self.topic.as_ref().map(|topic| format!("topic {topic}")),
            self.partition.map(|partition| format!("partition {partition}")),
            self.group.as_ref().map(|group| format!("group {group}")),
            self.client_id.as_ref().map(|client_id| format!("client {client_id}")),
            self.node.as_ref().map(|node| format!("node {node}")),
            (self.skip > 0).then(|| format!("skipping {}", self.skip)),
            self.probability.map(|chance| format!("probability {chance} (seed {})", self.seed)),
            self.count.map(times),
        ];
        details.iter().flatten().try_for_each(|detail| write!(f, ", {}", detail.escape_debug()))
    }
}
