//! Builds Fetch requests field by field, and reads their responses and the metadata that they need.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::Uuid;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse, MetadataResponse};

use crate::client::{ReadRecord, error_name, fetch_partition, rack_of, read_batches};
use crate::model::NodeId;

/// First Fetch version that identifies topics by id (KIP-516).
const FETCH_BY_ID: i16 = 13;

/// First Fetch version that carries the follower's broker epoch (KIP-903).
const FETCH_WITH_STATE: i16 = 15;

/// The parameters of a single-partition Fetch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchParams {
    /// API version. From 16, leadership errors include the current leader (KIP-951).
    pub version: i16,
    /// The follower's id, or -1 for a consumer.
    pub replica: NodeId,
    /// The follower's broker epoch (version 15 and later), or -1.
    pub replica_epoch: i64,
    /// Fetch offset.
    pub offset: i64,
    /// Current leader epoch, or -1.
    pub current_epoch: i32,
    /// Last fetched epoch, or -1.
    pub last_epoch: i32,
    /// The node whose rack the consumer is in, or 0 for no rack.
    pub near: NodeId,
}

/// A consumer fetch from offset 0, without epochs.
pub const CONSUMER: FetchParams = FetchParams {
    version: 12,
    replica: -1,
    replica_epoch: -1,
    offset: 0,
    current_epoch: -1,
    last_epoch: -1,
    near: 0,
};

/// A partition's result in a Fetch response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FetchResult {
    /// Kafka's error code; 0 for success.
    pub error_code: i16,
    /// The high watermark.
    pub high_watermark: i64,
    /// The log start offset.
    pub log_start: i64,
    /// The diverging epoch and its end offset.
    pub diverging: Option<(i32, i64)>,
    /// Current leader and epoch, if the response includes them (KIP-951).
    pub leader: Option<(NodeId, i32)>,
    /// The preferred read replica (KIP-392).
    pub preferred: Option<NodeId>,
    /// The nodes whose endpoints the response includes.
    pub endpoints: Vec<NodeId>,
    /// Offsets and values.
    pub records: Vec<(i64, String)>,
}

/// The parameters of a fetch that creates, continues or closes a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionFetchParams {
    /// The request's version.
    pub version: i16,
    /// The session's id; 0 for none.
    pub id: i32,
    /// Session epoch: 0 creates a session and -1 closes it.
    pub epoch: i32,
    /// New parameters for the partition, or `None` to keep those cached in the session.
    pub partition: Option<FetchParams>,
    /// Whether to remove the partition from the session.
    pub forgets: bool,
}

/// The response to a session fetch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SessionFetchResult {
    /// The top-level error code; 0 for success.
    pub error_code: i16,
    /// The session's id; 0 for none.
    pub id: i32,
    /// The partition's result, unless the response omits it.
    pub partition: Option<FetchResult>,
}

impl FetchParams {
    /// Whether the version identifies topics by id instead of by name (KIP-516).
    pub fn is_by_id(&self) -> bool {
        self.version >= FETCH_BY_ID
    }
}

impl FetchResult {
    /// Reads the response to [`one_fetch`], skipping records below `offset`.
    ///
    /// # Errors
    /// The response has a top-level error or no partition.
    pub fn of(response: FetchResponse, offset: i64) -> Result<Self> {
        let endpoints = response.node_endpoints.iter().map(|endpoint| endpoint.node_id).collect();
        Ok(Self { endpoints, ..fetched_partition(fetch_partition(response)?, offset)? })
    }
}

impl SessionFetchParams {
    /// The parameters of the partition, whether or not the request lists it.
    pub fn wanted(&self) -> FetchParams {
        FetchParams { version: self.version, ..self.partition.unwrap_or(CONSUMER) }
    }

    /// Builds a request for partition 0 that does not wait for new data.
    pub fn request(&self, topic: &str, topic_id: Uuid) -> FetchRequest {
        let mut request = one_fetch(topic, topic_id, self.wanted(), Duration::ZERO);
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
        if self.forgets {
            request.forgotten_topics_data.push(ForgottenTopic {
                topic: request.topics[0].topic.clone(),
                topic_id,
                partitions: vec![0],
                ..ForgottenTopic::default()
            });
        }
        request.topics.retain(|_| self.partition.is_some());
        request
    }
}

impl SessionFetchResult {
    /// Reads a response, skipping records below `offset`.
    ///
    /// # Errors
    /// The records are malformed.
    pub fn of(response: FetchResponse, offset: i64) -> Result<Self> {
        let (error_code, id) = (response.error_code, response.session_id);
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = data.map(|data| fetched_partition(data, offset)).transpose()?;
        Ok(Self { error_code, id, partition })
    }
}

/// Returns the id in the response to a Metadata request for one topic.
///
/// # Errors
/// The broker does not know the topic.
pub fn topic_id_in(response: &MetadataResponse) -> Result<Uuid> {
    let known = response.topics.first().context("the response has no topic")?;
    let (name, code) = (known.name.as_deref().unwrap_or_default(), known.error_code);
    ensure!(code == 0, "no metadata for topic {name}: error {}", error_name(code));
    Ok(known.topic_id)
}

/// Returns the ids of the brokers in a Metadata response, sorted.
pub fn broker_ids(response: &MetadataResponse) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = response.brokers.iter().map(|broker| broker.node_id).collect();
    ids.sort_unstable();
    ids
}

/// Builds a sessionless Fetch request for partition 0.
pub fn one_fetch(
    topic: &str,
    topic_id: Uuid,
    params: FetchParams,
    max_wait: Duration,
) -> FetchRequest {
    let has_state = params.version >= FETCH_WITH_STATE;
    FetchRequest {
        replica_id: if has_state { -1 } else { params.replica },
        replica_state: ReplicaState {
            replica_id: if has_state { params.replica } else { -1 },
            replica_epoch: if has_state { params.replica_epoch } else { -1 },
            ..ReplicaState::default()
        },
        max_wait_ms: max_wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: 1 << 20,
        rack_id: if params.near == 0 { String::new() } else { rack_of(params.near) },
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: if params.version < FETCH_BY_ID { topic.into() } else { String::new() },
            topic_id,
            partitions: vec![FetchPartition {
                partition: 0,
                current_leader_epoch: params.current_epoch,
                fetch_offset: params.offset,
                last_fetched_epoch: params.last_epoch,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// Decodes a partition's data, skipping records below `offset`.
fn fetched_partition(data: PartitionData, offset: i64) -> Result<FetchResult> {
    let mut records = Vec::new();
    read_batches(data.records.unwrap_or_default().read()?, offset, &mut records)?;
    let diverging = &data.diverging_epoch;
    let leader = &data.current_leader;
    Ok(FetchResult {
        error_code: data.error_code,
        high_watermark: data.high_watermark,
        log_start: data.log_start_offset,
        diverging: (diverging.epoch >= 0).then_some((diverging.epoch, diverging.end_offset)),
        leader: leader_hint(leader.leader_id, leader.leader_epoch),
        preferred: Some(data.preferred_read_replica).filter(|node| *node >= 0),
        endpoints: Vec::new(),
        records: as_text(records),
    })
}

/// Converts records to the offset and value pairs that scenarios compare.
pub(crate) fn as_text(records: Vec<ReadRecord>) -> Vec<(i64, String)> {
    let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
    records
        .into_iter()
        .map(|record| (record.offset, text(record.value.unwrap_or_default())))
        .collect()
}

pub(crate) fn leader_hint(leader: NodeId, epoch: i32) -> Option<(NodeId, i32)> {
    (leader >= 0 || epoch >= 0).then_some((leader, epoch))
}
