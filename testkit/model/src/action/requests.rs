//! The arguments of actions that send one kind of Kafka request and check the response.

use std::ops::RangeInclusive;
use std::str::FromStr;

use protocol::Uuid;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Text, arguments};
use crate::error::{Error, Result};
use crate::target::number_or_text;
use crate::{NodeId, Target};

/// The last Fetch version that identifies a topic by name.
pub(crate) const FETCH_BY_NAME: i16 = 12;
const FETCH_VERSIONS: RangeInclusive<i16> = 4..=17;
const LIST_OFFSETS_VERSIONS: RangeInclusive<i16> = 1..=9;

/// A leader epoch and the offset at which it ends. Both are -1 for an unknown epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EpochOffset {
    /// The leader epoch.
    pub epoch: i32,
    /// The offset after the epoch's last record.
    pub end_offset: i64,
}

/// The position that `list-offsets` looks up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    #[default]
    Latest,
    /// The first record at or after this Unix time in milliseconds, or a special timestamp.
    #[serde(untagged)]
    Timestamp(i64),
}

const OFFSET_SPECS: &str = "earliest, latest or a timestamp in milliseconds";

impl FromStr for OffsetSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.parse::<i64>()) {
            ("earliest", _) => Ok(Self::Earliest),
            ("latest", _) => Ok(Self::Latest),
            (_, Ok(timestamp)) => Ok(Self::Timestamp(timestamp)),
            _ => Err(format!("invalid position {text:?}; expected {OFFSET_SPECS}")),
        }
    }
}

number_or_text!(OffsetSpec, "^(-?[0-9]+|earliest|latest)$", OFFSET_SPECS);

arguments! {
    /// Fetches as a consumer, up to the broker's high watermark.
    #[derive(Default)]
    pub struct Consume {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The broker to send to. The default is the leader.
        pub node: Option<Target>,
        /// The first offset. The default is the log start offset.
        pub offset: Option<i64>,
        /// The current leader epoch that the client knows, for the broker to validate.
        pub leader_epoch: Option<i32>,
        /// The epoch of the last record that the consumer has read, to detect truncation.
        pub last_epoch: Option<i32>,
        /// The consumer's `client.rack`.
        pub rack: Option<String>,
        /// The Fetch version, from 4 to 17. The default is 12.
        pub version: Option<i16>,
        /// The topic id to send from version 13 on. The default is the one that the broker knows.
        pub topic_id: Option<String>,
        /// The broker to pose as. The leader takes the request for that follower's progress.
        pub replica: Option<NodeId>,
        /// Whether to stop at the last stable offset and drop aborted records.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub read_committed: bool,
        /// Keeps only the records with this key.
        pub key: Option<Text>,
        /// Whether to long-poll, and continue without the response. `await-consume` reads and
        /// checks it. Up to 500 can be pending.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub pending: bool,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
        /// The expected values.
        pub values: Option<Vec<Text>>,
        /// The expected high watermark.
        pub high_watermark: Option<i64>,
        /// The expected last stable offset.
        pub last_stable_offset: Option<i64>,
        /// With `read_committed`, the expected first offset of each aborted transaction, in order.
        pub aborted: Option<Vec<i64>>,
        /// The expected log start offset.
        pub log_start: Option<i64>,
        /// The expected diverging `epoch` and its `end_offset`. By default, the response must have
        /// none.
        pub diverging: Option<EpochOffset>,
        /// The expected preferred read replica. By default, the response must have none.
        pub redirect: Option<NodeId>,
        /// The `node` and `epoch` of the leader that the response is expected to name, with its
        /// endpoint (KIP-951). Both are -1 for none.
        pub current_leader: Option<CurrentLeader>,
    }

    /// The leader that accompanies a leadership error.
    #[derive(Copy, Default)]
    pub struct CurrentLeader {
        /// The leader's id, or -1.
        pub node: NodeId,
        /// Its leader epoch, or -1.
        pub epoch: i32,
    }

    /// Waits for the log cleaner.
    #[derive(Default)]
    pub struct Compact {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The offset of the record or marker that must disappear.
        pub offset: i64,
        /// Whether to write no filler records, and to wait for every in-sync replica.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub only_wait: bool,
    }

    /// Looks up an offset.
    #[derive(Default)]
    pub struct ListOffsets {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// `earliest`, `latest`, a Unix time in milliseconds, or one of Kafka's special timestamps,
        /// such as -3 for the record with the largest timestamp.
        pub at: OffsetSpec,
        /// The broker to send to. The default is the leader.
        pub node: Option<Target>,
        /// The current leader epoch that the client knows, for the broker to validate.
        pub leader_epoch: Option<i32>,
        /// The ListOffsets version, from 1 to 9. The default is 7.
        pub version: Option<i16>,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
        /// The expected offset.
        pub offset: Option<i64>,
    }

    /// Looks up where a leader epoch ends, with OffsetForLeaderEpoch.
    #[derive(Default)]
    pub struct EpochEnd {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The epoch to look up.
        pub epoch: i32,
        /// The broker to send to. The default is the leader.
        pub node: Option<Target>,
        /// The current leader epoch that the client knows, for the broker to validate.
        pub leader_epoch: Option<i32>,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
        /// The expected `epoch` and `end_offset`. Both are -1 for an unknown epoch.
        pub found: Option<EpochOffset>,
    }

    /// Requests a leader election.
    #[derive(Default)]
    pub struct Elect {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// Whether a replica outside the ISR may be elected, instead of the preferred replica.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub unclean: bool,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
    }

    /// Starts to move a partition to other brokers.
    #[derive(Default)]
    pub struct Reassign {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The new replicas, preferred leader first.
        pub replicas: Vec<NodeId>,
    }

    /// Cancels a partition's reassignment.
    #[derive(Default)]
    pub struct CancelReassignment {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
    }

    /// Changes `eligible.leader.replicas.version`.
    #[derive(Default)]
    pub struct SetElr {
        /// Whether the feature is on.
        pub enabled: bool,
    }

    /// Advances a partition's log start offset.
    #[derive(Default)]
    pub struct DeleteRecords {
        /// Topic name.
        pub topic: String,
        /// Partition index. The default is 0.
        #[serde(default)]
        pub partition: i32,
        /// The first offset to keep. The default is the high watermark.
        pub before: Option<i64>,
        /// The broker to send to. The default is the leader.
        pub node: Option<Target>,
        /// The Kafka error that is expected. By default, the request must succeed.
        pub error: Option<String>,
        /// The expected log start offset.
        pub log_start: Option<i64>,
    }

    /// Deletes a topic.
    #[derive(Default)]
    pub struct DeleteTopic {
        /// Topic name.
        pub topic: String,
    }
}

fn version(version: Option<i16>, supported: &RangeInclusive<i16>) -> Result<()> {
    let Some(version) = version.filter(|version| !supported.contains(version)) else {
        return Ok(());
    };
    let (min, max) = (supported.start(), supported.end());
    Err(Error::invalid("version", format!("version is {version}; expected {min} to {max}")))
}

/// Rejects an expectation that would never be checked.
pub(super) fn error_alone(error: &Option<String>, expects_result: bool) -> Result<()> {
    if error.is_some() && expects_result {
        let message = "a request that fails has no other result; expect either `error` or a result";
        return Err(Error::invalid("error", message));
    }
    Ok(())
}

impl Consume {
    pub(super) fn validate(&self) -> Result<()> {
        version(self.version, &FETCH_VERSIONS)?;
        if let Some(id) = &self.topic_id
            && (self.version <= Some(FETCH_BY_NAME) || Uuid::from_base64(id).is_none())
        {
            let message = "`topic_id` takes 22 characters of base64; set `version` to 13 or more";
            return Err(Error::invalid("topic_id", message));
        }
        if self.aborted.is_some() && !self.read_committed {
            let message = "only a read_committed consumer gets `aborted`; set `read_committed`";
            return Err(Error::invalid("aborted", message));
        }
        let expects_offset =
            self.high_watermark.or(self.log_start).or(self.last_stable_offset).is_some();
        let expects_hint =
            self.diverging.is_some() || self.redirect.is_some() || self.aborted.is_some();
        error_alone(&self.error, self.values.is_some() || expects_offset || expects_hint)
    }
}

impl ListOffsets {
    pub(super) fn validate(&self) -> Result<()> {
        version(self.version, &LIST_OFFSETS_VERSIONS)?;
        error_alone(&self.error, self.offset.is_some())
    }
}

impl EpochEnd {
    pub(super) fn validate(&self) -> Result<()> {
        error_alone(&self.error, self.found.is_some())
    }
}

impl Reassign {
    pub(super) fn validate(&self) -> Result<()> {
        let distinct: std::collections::BTreeSet<_> = self.replicas.iter().collect();
        if distinct.is_empty() || distinct.len() < self.replicas.len() {
            return Err(Error::invalid("replicas", "`replicas` must list brokers, each once"));
        }
        Ok(())
    }
}

impl DeleteRecords {
    pub(super) fn validate(&self) -> Result<()> {
        error_alone(&self.error, self.log_start.is_some())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::Action;

    #[test]
    fn mistakes_name_their_field() {
        let unchecked = json!({ "topic": "t", "error": "OFFSET_OUT_OF_RANGE", "values": [] });
        for (name, arguments, field) in [
            ("consume", json!({ "topic": "t", "version": 18 }), "version"),
            ("consume", json!({ "topic": "t", "version": 13, "topic_id": "x" }), "topic_id"),
            ("consume", json!({ "topic": "t", "aborted": [] }), "aborted"),
            ("produce", json!({ "topic": "t", "values": ["a"], "sequence": 0 }), "producer"),
            ("produce", json!({ "topic": "t", "tombstone": true }), "tombstone"),
            ("create-topic", json!({ "topic": "t", "error": "REQUEST_TIMED_OUT" }), "error"),
            ("wait", json!({ "delayed_fetches": 1 }), "node"),
            ("consume", unchecked, "error"),
            ("list-offsets", json!({ "topic": "t", "at": 5, "version": 0 }), "version"),
            ("epoch-end", json!({ "topic": "t", "epoch": 0, "partition": -1 }), "partition"),
            ("elect", json!({ "topic": "t", "error": "NO_SUCH_ERROR" }), "error"),
            ("reassign", json!({ "topic": "t", "replicas": [1, 1] }), "replicas"),
            ("delete-topic", json!({ "topic": "../t" }), "topic"),
        ] {
            let error = Action::from_parts(name, arguments).unwrap().validate().unwrap_err();
            assert_eq!(error.field, Some(field), "{error}");
        }
        assert!(
            Action::from_parts("list-offsets", json!({ "topic": "t", "at": "first" })).is_err()
        );
    }
}
