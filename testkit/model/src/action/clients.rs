//! The arguments of actions by clients that keep state: consumers and transactions.

use super::{Text, arguments};
use crate::Target;
use crate::error::{Error, Result};

arguments! {
    /// Sends one Fetch request for all partitions of a topic that one broker leads.
    #[derive(Default)]
    pub struct Poll {
        /// Topic name.
        pub topic: String,
        /// The consumer's name. Each consumer starts at the log start, and continues where its last
        /// poll ended.
        pub consumer: Option<String>,
        /// The broker to send to. The default is the leader of partition 0.
        pub node: Option<Target>,
        /// The consumer's `fetch.max.wait.ms`. The default is 500.
        pub max_wait_ms: Option<u64>,
        /// The consumer's `fetch.min.bytes`. The default is 1.
        #[schema(minimum = 0)]
        pub min_bytes: Option<i32>,
        /// The current leader epoch that the client knows, for the broker to validate.
        pub leader_epoch: Option<i32>,
        /// Whether to stop at the last stable offset and drop aborted records.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub read_committed: bool,
        /// Whether to create or continue a fetch session (KIP-227). It outlasts a partition's
        /// error. After any other failure, the next poll creates a new one.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub session: bool,
        /// Whether to continue without the response. `await-poll` reads and checks it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub pending: bool,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
        /// The expected values, ordered by partition.
        pub values: Option<Vec<Text>>,
        /// The expected number of partitions in the request.
        pub requested_partitions: Option<usize>,
        /// The expected number of partitions in the response.
        pub returned_partitions: Option<usize>,
    }
}

impl Poll {
    /// A poll by the unnamed consumer, with the default settings.
    pub fn new(topic: &str) -> Self {
        Self { topic: topic.to_owned(), ..Self::default() }
    }

    pub(super) fn validate(&self) -> Result<()> {
        if let Some(bytes @ ..0) = self.min_bytes {
            let message = format!("min_bytes is {bytes}; expected 0 or more");
            return Err(Error::invalid("min_bytes", message));
        }
        super::requests::error_alone(&self.error, self.values.is_some())
    }
}

arguments! {
    /// Adds a polling consumer to a group.
    #[derive(Default)]
    pub struct JoinGroup {
        /// Topic name.
        pub topic: String,
        /// The group id.
        pub group: String,
        /// The consumer's name in `poll`, which becomes its `client.id`.
        pub consumer: String,
    }

    /// Commits a group member's positions.
    #[derive(Default)]
    pub struct CommitOffsets {
        /// Topic name.
        pub topic: String,
        /// The consumer's name in `join-group`.
        pub consumer: String,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
    }
}

impl JoinGroup {
    pub(super) fn validate(&self) -> Result<()> {
        super::coordinators::coordinator_key("group", &self.group)
    }
}

arguments! {
    /// The open transaction of a producer.
    #[derive(Default)]
    pub struct Transaction {
        /// The producer's `transactional.id`. For `commit` and `abort`, an earlier `produce` must
        /// have used it.
        pub transaction: String,
    }
}

impl Transaction {
    /// The transaction of the producer with this `transactional.id`.
    pub fn new(id: &str) -> Self {
        Self { transaction: id.to_owned() }
    }
}
