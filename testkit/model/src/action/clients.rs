//! The arguments of actions by clients that keep state: polling consumers and transactions.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::validate::{partition, target, within};
use super::{MAX_WAIT_MS, Text, error_code};
use crate::Target;
use crate::error::{Error, Result};

const MAX_CLIENT_NAME_BYTES: usize = 249;

/// Sends one Fetch request for all partitions of a topic that one broker leads.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Poll {
    /// Topic name.
    pub topic: String,
    /// The consumer's name. Each consumer continues where its last poll ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// The broker to send to. The default is the leader of partition 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Target>,
    /// The consumer's `fetch.max.wait.ms`. The default is 500.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_wait_ms: Option<u64>,
    /// The consumer's `fetch.min.bytes`. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0)]
    pub min_bytes: Option<i32>,
    /// Whether the isolation level is `read_committed`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_committed: bool,
    /// Whether to create or continue a fetch session (KIP-227).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub session: bool,
    /// Whether to continue without the response. `await-poll` reads and checks it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
    /// The Kafka error that is expected. By default, the request must succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The expected values, ordered by partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<Vec<Text>>,
}

impl Poll {
    /// A poll by the unnamed consumer, with the default settings.
    pub fn new(topic: &str) -> Self {
        Self { topic: topic.to_owned(), ..Self::default() }
    }

    pub(super) fn validate(&self) -> Result<()> {
        partition(&self.topic, 0)?;
        target("node", self.node.as_ref())?;
        self.consumer.iter().try_for_each(|name| client_name("consumer", name))?;
        within("max_wait_ms", self.max_wait_ms.unwrap_or(0), 0, MAX_WAIT_MS)?;
        if let Some(bytes @ ..0) = self.min_bytes {
            let message = format!("min_bytes is {bytes}; expected 0 or more");
            return Err(Error::invalid("min_bytes", message));
        }
        self.error.as_deref().map(error_code).transpose()?;
        super::requests::error_alone(&self.error, self.values.is_some())
    }
}

/// The open transaction of a producer.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Transaction {
    /// The `transactional.id` that an earlier `produce` used.
    pub transaction: String,
}

impl Transaction {
    /// The transaction of the producer with this `transactional.id`.
    pub fn new(id: &str) -> Self {
        Self { transaction: id.to_owned() }
    }
}

pub(super) fn client_name(field: &'static str, name: &str) -> Result<()> {
    if (1..=MAX_CLIENT_NAME_BYTES).contains(&name.len()) {
        return Ok(());
    }
    let length = name.len();
    let message = format!("`{field}` has {length} bytes; use 1 to {MAX_CLIENT_NAME_BYTES}");
    Err(Error::invalid(field, message))
}
