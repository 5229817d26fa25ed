//! A request and its outcome, as the client journal lists them. Names are part of its JSON format.

use protocol::ApiKey;
use serde::{Deserialize, Serialize};

use super::{Acknowledgement, Acquired, Data, ShareConfig};

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// One request, and what its client experienced. A field that the API does not have is empty.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Request {
    /// The API's name, such as `Produce`.
    pub api: String,
    /// The API version.
    pub version: i16,
    /// The time from its arrival to its end, including injected delays.
    pub latency_us: u64,
    /// Whether it took effect.
    pub applied: Applied,
    /// Whether the client got a response.
    pub delivery: Delivery,
    /// The distinct errors anywhere in the response that the client got.
    #[serde(skip_serializing_if = "is_default")]
    pub errors: Vec<String>,
    /// The client faults that hit it.
    #[serde(skip_serializing_if = "is_default")]
    pub faults: Vec<FaultHit>,
    /// The number of later idle requests that this one stands for.
    #[serde(skip_serializing_if = "is_default")]
    pub repeats: u64,
    /// The group id.
    #[serde(skip_serializing_if = "is_default")]
    pub group: Option<String>,
    /// The member id, from the response if it has one.
    #[serde(skip_serializing_if = "is_default")]
    pub member: Option<String>,
    /// The generation or member epoch, from the response if it has one.
    #[serde(skip_serializing_if = "is_default")]
    pub generation: Option<i32>,
    /// The protocol type of a JoinGroup, such as `connect`, unless it is `consumer`.
    #[serde(skip_serializing_if = "is_default")]
    pub protocol_type: Option<String>,
    /// The assignment that the member received.
    #[serde(skip_serializing_if = "is_default")]
    pub assignment: Option<Vec<Assigned>>,
    /// The transactional id.
    #[serde(skip_serializing_if = "is_default")]
    pub transactional_id: Option<String>,
    /// The producer id. For InitProducerId, it is the assigned one.
    #[serde(skip_serializing_if = "is_default")]
    pub producer_id: Option<i64>,
    /// The epoch that goes with `producer_id`.
    #[serde(skip_serializing_if = "is_default")]
    pub producer_epoch: Option<i16>,
    /// Whether an EndTxn request commits or aborts.
    #[serde(skip_serializing_if = "is_default")]
    pub commit: Option<bool>,
    /// The `acks` of a Produce request: -1, 0 or 1.
    #[serde(skip_serializing_if = "is_default")]
    pub acks: Option<i16>,
    /// The isolation level of a Fetch or ListOffsets request.
    #[serde(skip_serializing_if = "is_default")]
    pub read_committed: Option<bool>,
    /// Whether a Fetch, ListOffsets or OffsetForLeaderEpoch request names a current leader epoch.
    #[serde(skip_serializing_if = "is_default")]
    pub with_leader_epoch: bool,
    /// Whether a Fetch continues a fetch session.
    #[serde(skip_serializing_if = "is_default")]
    pub incremental: bool,
    /// The keys of a FindCoordinator request.
    #[serde(skip_serializing_if = "is_default")]
    pub coordinators: Vec<Coordinator>,
    /// The topics of a Metadata or CreateTopics request, or the new subscription in a heartbeat.
    #[serde(skip_serializing_if = "is_default")]
    pub topics: Vec<String>,
    /// The partitions that the request or its response names.
    #[serde(skip_serializing_if = "is_default")]
    pub partitions: Vec<Partition>,
    /// The number of partitions beyond the first 1,000, which are not listed.
    #[serde(skip_serializing_if = "is_default")]
    pub omitted_partitions: usize,
    /// The share session epoch: 0 opens a session, and -1 closes it.
    #[serde(skip_serializing_if = "is_default")]
    pub session_epoch: Option<i32>,
    /// The settings of the group of a ShareFetch.
    #[serde(skip_serializing_if = "is_default")]
    pub share_config: Option<ShareConfig>,
    /// The number of acquired and acknowledged ranges beyond the first 1,000, which are not listed.
    #[serde(skip_serializing_if = "is_default")]
    pub omitted_ranges: usize,
    /// The name and version of the client's library, from ApiVersions version 3 on (KIP-511).
    #[serde(skip_serializing_if = "is_default")]
    pub client_software: Option<String>,
}

impl Request {
    /// The API.
    pub fn api_key(&self) -> Option<ApiKey> {
        ApiKey::ALL.into_iter().find(|key| key.name() == self.api)
    }

    /// Whether the client got a response without errors.
    pub fn succeeded(&self) -> bool {
        self.delivery == Delivery::Delivered && self.errors.is_empty()
    }

    /// Whether the client got a response without an error for `partition`.
    pub fn acknowledged(&self, partition: &Partition) -> bool {
        self.delivery == Delivery::Delivered && partition.error.is_none()
    }

    /// Whether it is a Fetch or a ShareFetch.
    pub fn is_fetch(&self) -> bool {
        matches!(self.api.as_str(), "Fetch" | "ShareFetch")
    }

    /// Whether it is a fetch that neither returned nor acknowledged records.
    pub fn is_empty_poll(&self) -> bool {
        let is_empty = |it: &Partition| it.end_offset.is_none() && it.acknowledgements.is_empty();
        self.is_fetch() && self.partitions.iter().all(is_empty)
    }

    /// Whether it is a heartbeat with which a member also joins, gets its assignment and leaves.
    pub fn is_member_heartbeat(&self) -> bool {
        matches!(self.api.as_str(), "ConsumerGroupHeartbeat" | "ShareGroupHeartbeat")
    }

    /// Whether a member leaves its group with it.
    pub fn is_leave(&self) -> bool {
        self.api == "LeaveGroup"
            || (self.is_member_heartbeat() && self.generation.is_some_and(|epoch| epoch < 0))
    }

    /// Whether it is an empty poll or a heartbeat that changed nothing, and no fault hit it.
    pub fn is_idle(&self) -> bool {
        let has_no_news = match self.api.as_str() {
            "Fetch" => self.is_empty_poll(),
            "ShareFetch" => self.is_empty_poll() && self.session_epoch > Some(0),
            "Heartbeat" => true,
            _ if self.is_member_heartbeat() => {
                self.assignment.is_none() && self.topics.is_empty() && self.generation > Some(0)
            }
            _ => false,
        };
        has_no_news && self.succeeded() && self.faults.is_empty()
    }
}

/// Whether a request took effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Applied {
    /// It never reached its handler, or was rejected.
    No,
    /// At least a part of it did.
    Yes,
    /// It is in progress, it timed out, or its broker stopped.
    #[default]
    Unknown,
}

/// Whether a client got the response to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Delivery {
    /// The response was passed to the client's open connection.
    #[default]
    Delivered,
    /// There is no response, because the request has `acks=0`.
    NotExpected,
    /// The broker closed the connection instead of responding.
    Closed,
    /// The client disconnected first.
    ClientGone,
    /// The broker stopped first.
    BrokerStopped,
    /// The request has not ended.
    Pending,
}

/// A client fault that hit a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FaultHit {
    /// The fault's id.
    pub id: u64,
    /// Its action, such as `drop-response`.
    pub action: String,
}

/// The partitions of one topic in a member's assignment.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Assigned {
    /// The topic name.
    pub topic: String,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

/// What a coordinator's key names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CoordinatorKind {
    /// A group.
    #[default]
    Group,
    /// A transactional id.
    Transaction,
}

/// One key of a FindCoordinator request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Coordinator {
    /// What the key names.
    pub kind: CoordinatorKind,
    /// The group id or transactional id.
    pub key: String,
    /// The coordinator that the client got.
    #[serde(skip_serializing_if = "is_default")]
    pub node: Option<i32>,
}

/// One partition of a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Partition {
    /// The topic name, or its id if the broker does not know it.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The error that the client got.
    #[serde(skip_serializing_if = "is_default")]
    pub error: Option<String>,
    /// Whether the leader appended the batch or applied the acknowledgements, or the coordinator
    /// stored the offset.
    #[serde(skip_serializing_if = "is_default")]
    pub applied: bool,
    /// A batch's base offset, a fetch's position, the first acquired offset, or the offset that is
    /// committed or returned.
    #[serde(skip_serializing_if = "is_default")]
    pub offset: Option<i64>,
    /// The exclusive end of the records that were appended or read, even if the response was lost.
    /// It is an upper bound if a size limit ended the read.
    #[serde(skip_serializing_if = "is_default")]
    pub end_offset: Option<i64>,
    /// The high watermark in a Fetch response.
    #[serde(skip_serializing_if = "is_default")]
    pub high_watermark: Option<i64>,
    /// The last stable offset in a Fetch response.
    #[serde(skip_serializing_if = "is_default")]
    pub last_stable_offset: Option<i64>,
    /// The base sequence of an idempotent producer's batch.
    #[serde(skip_serializing_if = "is_default")]
    pub sequence: Option<i32>,
    /// Whether the client has sent this batch before.
    #[serde(skip_serializing_if = "is_default")]
    pub retry: bool,
    /// The number of records in the batch.
    #[serde(skip_serializing_if = "is_default")]
    pub record_count: usize,
    /// The batch's first records: all of them, within the bounds of a request.
    #[serde(skip_serializing_if = "is_default")]
    pub records: Vec<Record>,
    /// What a ShareFetch acquired, even if the client did not get it.
    #[serde(skip_serializing_if = "is_default")]
    pub acquired: Vec<Acquired>,
    /// The acknowledgements in a ShareFetch or ShareAcknowledge.
    #[serde(skip_serializing_if = "is_default")]
    pub acknowledgements: Vec<Acknowledgement>,
    /// The error that the client got for them.
    #[serde(skip_serializing_if = "is_default")]
    pub acknowledge_error: Option<String>,
}

/// A produced record.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Record {
    /// The key.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Option<Data>,
    /// The value; `None` for a tombstone.
    pub value: Option<Data>,
    /// The headers' names and values.
    #[serde(skip_serializing_if = "is_default")]
    pub headers: Vec<(String, Option<Data>)>,
}

impl Record {
    /// The approximate memory that it takes.
    pub fn size_bytes(&self) -> usize {
        let size = |data: &Option<Data>| data.as_ref().map_or(0, |data| data.bytes().len());
        let header = |it: &(String, Option<Data>)| size_of_val(it) + it.0.len() + size(&it.1);
        let headers: usize = self.headers.iter().map(header).sum();
        size_of::<Self>() + size(&self.key) + size(&self.value) + headers
    }
}
