//! The arguments of actions on topics and partitions.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{CurrentLeader, NewRecord, arguments};
use crate::target::number_or_text;
use crate::{NodeId, Target};

/// A record or configuration value. A number or boolean is read as its text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct Text(pub String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde_json::Value;
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Self(text)),
            scalar @ (Value::Number(_) | Value::Bool(_)) => Ok(Self(scalar.to_string())),
            _ => Err(serde::de::Error::custom("expected a string, number or boolean")),
        }
    }
}

impl utoipa::PartialSchema for Text {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
        let types = SchemaType::from_iter([Type::String, Type::Number, Type::Boolean]);
        ObjectBuilder::new().schema_type(types).into()
    }
}

impl ToSchema for Text {}

/// The producer's `acks` setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub enum Acks {
    /// No response.
    #[serde(rename = "0")]
    None,
    /// The leader responds after its own append.
    #[serde(rename = "1")]
    Leader,
    /// The leader responds once the ISR has the records.
    #[default]
    #[serde(rename = "all")]
    All,
}

impl FromStr for Acks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "0" => Ok(Self::None),
            "1" => Ok(Self::Leader),
            "all" | "-1" => Ok(Self::All),
            _ => Err(format!("invalid acks {text:?}; expected 0, 1 or all")),
        }
    }
}

number_or_text!(Acks, "^(0|1|-1|all)$", "0, 1 or all");

arguments! {
    /// Creates a topic.
    #[derive(Default)]
    pub struct CreateTopic {
        /// Topic name.
        pub topic: String,
        /// One list of brokers per partition, preferred leader first.
        pub replicas: Option<Vec<Vec<NodeId>>>,
        /// Number of partitions, up to 10,000, if `replicas` is omitted. The default is 1.
        pub partitions: Option<i32>,
        /// Replicas per partition, if `replicas` is omitted. The default is up to 3.
        pub replication_factor: Option<i16>,
        /// Topic configuration.
        #[serde(default)]
        pub config: BTreeMap<String, Text>,
        /// The broker to send one request to. By default, any broker is tried until one succeeds.
        pub node: Option<Target>,
        /// With `node`, the Kafka error that is expected.
        pub error: Option<String>,
    }

    /// Changes a topic's configuration.
    #[derive(Default)]
    pub struct SetConfig {
        /// Topic name.
        pub topic: String,
        /// Topic configuration.
        pub config: BTreeMap<String, Text>,
    }

    /// Produces one batch.
    #[derive(Default)]
    pub struct Produce {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// One value per record: up to 100,000 values and 8 MiB, or 1 MiB over HTTP and on the
        /// command line.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub values: Vec<Text>,
        /// Instead of `values`, records that each have a `value` and optionally a `key` and
        /// `headers`. The same limits apply.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub records: Vec<NewRecord>,
        /// The key of every record that has none of its own. By default, they have none.
        pub key: Option<Text>,
        /// Headers for every record, which are sent in the order of their names.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        pub headers: BTreeMap<String, Text>,
        /// Whether to send one record with `key` and a null value, instead of `values`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub tombstone: bool,
        /// The Unix time of every record, in milliseconds. The default is now.
        pub timestamp: Option<i64>,
        /// `0`, `1` or `all`. The default is `all`.
        #[serde(default)]
        pub acks: Acks,
        /// The broker to send to. The default is the leader.
        pub node: Option<Target>,
        /// A `transactional.id`. The batch joins that producer's open transaction, or starts one.
        pub transaction: Option<String>,
        /// The name of an idempotent producer, which gets a producer id when it is first used.
        pub producer: Option<String>,
        /// The epoch of the `producer` or `transaction`. The default is the one that it was given.
        pub producer_epoch: Option<i16>,
        /// The first record's sequence number. The default follows that producer's last batch.
        pub sequence: Option<i32>,
        /// The Kafka error that is expected instead of an acknowledgement.
        pub error: Option<String>,
        /// The offset that the first record is expected to get.
        pub offset: Option<i64>,
        /// The `node` and `epoch` of the leader that the response is expected to name, with its
        /// endpoint (KIP-951). Both are -1 for none.
        pub current_leader: Option<CurrentLeader>,
        /// Whether to continue without the response. `await-produce` reads and checks it. Up to 500
        /// can be pending.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub pending: bool,
        /// The request's timeout. The default is 10 seconds.
        pub timeout_ms: Option<u64>,
    }

    /// Reads a topic's committed records from its leaders.
    #[derive(Default)]
    pub struct ReadCommitted {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is all partitions, in order.
        pub partition: Option<i32>,
        /// How long to wait for the leaders. The default is 60 seconds.
        pub timeout_ms: Option<u64>,
    }

    /// Reads one replica's log.
    #[derive(Default)]
    pub struct ReadReplica {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The replica's broker. The default is the leader.
        pub node: Option<Target>,
        /// Whether to fetch the records that are only in the remote tier too, or fail.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub tier: bool,
    }

    /// Moves a partition's leadership.
    #[derive(Default)]
    pub struct MoveLeader {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The new leader. The default is the next in-sync replica.
        pub to: Option<NodeId>,
    }

    /// Damages a batch on one replica's disk.
    #[derive(Default)]
    pub struct CorruptRecords {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The offset of any record in the batch. It must be below the high watermark.
        pub offset: i64,
        /// The replica's broker. The default is the leader.
        pub node: Option<Target>,
        /// Lets the broker find the damage and repair the replica. The default is false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub repair: bool,
    }

    /// Makes a partition lose its last records.
    #[derive(Default)]
    pub struct LoseRecords {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// Number of records to lose, up to 100,000.
        pub count: u64,
    }
}
