//! Produce, fetch, offset and admin requests on any backend.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::records::BatchBuilder;
use protocol::{Offset, Request, RequestBody, ResponseBody, Uuid};

use super::{Backend, Node, PendingRequest, rack_of, responses};
use crate::client::{
    ReadRecord, delete_records_request, delete_topics_request, elect_leaders_request,
    epoch_end_request, error_name, fetch_partition, list_offsets_request, metadata_request,
    produce_request, read_batches, reassignment_request,
};

/// First Fetch version that identifies topics by id (KIP-516).
pub(super) const FETCH_BY_ID: i16 = 13;
/// First Fetch version that carries the follower's broker epoch (KIP-903).
const FETCH_WITH_STATE: i16 = 15;
/// The fixed timestamp of records produced by the request helpers.
pub const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// The parameters of a single-partition Fetch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchParams {
    /// API version. From 16, leadership errors include the current leader (KIP-951).
    pub version: i16,
    /// The follower's id, or -1 for a consumer.
    pub replica: Node,
    /// The follower's broker epoch (version 15 and later), or -1.
    pub replica_epoch: i64,
    /// Fetch offset.
    pub offset: i64,
    /// Current leader epoch, or -1.
    pub current_epoch: i32,
    /// Last fetched epoch, or -1.
    pub last_epoch: i32,
    /// The node whose rack the consumer is in, or 0 for no rack.
    pub near: Node,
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

/// A partition's result in a Produce response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProduceResult {
    /// Kafka's error code; 0 for success.
    pub error_code: i16,
    /// Offset of the batch's first record.
    pub base_offset: i64,
    /// Current leader and epoch, if the response includes them (KIP-951).
    pub leader: Option<(Node, i32)>,
}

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
    pub leader: Option<(Node, i32)>,
    /// The preferred read replica (KIP-392).
    pub preferred: Option<Node>,
    /// The nodes whose endpoints the response includes.
    pub endpoints: Vec<Node>,
    /// Offsets and values.
    pub records: Vec<(i64, String)>,
}

impl dyn Backend + '_ {
    /// Sends a request and waits for its response.
    pub fn call(
        &mut self,
        node: Node,
        version: i16,
        request: impl Into<RequestBody>,
    ) -> Result<ResponseBody> {
        let sent = self.send(node, version, request.into())?;
        self.answer(sent)
    }

    /// Like `call`, with a typed response.
    pub(super) fn request<R: Request>(
        &mut self,
        node: Node,
        version: i16,
        request: R,
    ) -> Result<R::Response> {
        let body: RequestBody = request.into();
        Ok(self.call(node, version, body)?.try_into()?)
    }

    /// Sends one batch without waiting for the response.
    pub fn send_write(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        values: &[&str],
        timeout: Duration,
    ) -> Result<PendingRequest> {
        let batch = build_batch(BatchBuilder::new(Offset::ZERO), values)?;
        let request = produce_request(topic, 0, acks, batch, timeout);
        self.send(node, 12, request.into())
    }

    /// Waits for the response to a pending Produce request.
    pub fn written(&mut self, sent: PendingRequest) -> Result<ProduceResult> {
        let result = responses::of_produce(self.answer(sent)?)?;
        let leader = &result.current_leader;
        let leader = leader_hint(leader.leader_id, leader.leader_epoch);
        Ok(ProduceResult { error_code: result.error_code, base_offset: result.base_offset, leader })
    }

    /// Fetches without waiting for new data. Fails on a top-level error.
    pub fn fetch(&mut self, node: Node, topic: &str, params: FetchParams) -> Result<FetchResult> {
        let topic_id =
            if params.version < FETCH_BY_ID { Uuid::ZERO } else { self.topic_id(node, topic)? };
        self.fetch_by_id(node, topic, topic_id, params)
    }

    /// Like `fetch`, with an explicit topic id, which may belong to a deleted topic.
    pub fn fetch_by_id(
        &mut self,
        node: Node,
        topic: &str,
        topic_id: Uuid,
        params: FetchParams,
    ) -> Result<FetchResult> {
        let request = one_fetch(topic, topic_id, params, Duration::ZERO);
        let response = self.request(node, params.version, request)?;
        fetched(response, params.offset)
    }

    /// Starts a long-poll fetch without waiting for the response.
    pub fn send_fetch(
        &mut self,
        node: Node,
        topic: &str,
        params: FetchParams,
        max_wait: Duration,
    ) -> Result<PendingRequest> {
        let topic_id =
            if params.version < FETCH_BY_ID { Uuid::ZERO } else { self.topic_id(node, topic)? };
        self.send(node, params.version, one_fetch(topic, topic_id, params, max_wait).into())
    }

    /// Waits for the response to a pending fetch at `offset`. Fails on a top-level error.
    pub fn fetched(&mut self, sent: PendingRequest, offset: i64) -> Result<FetchResult> {
        let response: FetchResponse = self.answer(sent)?.try_into()?;
        fetched(response, offset)
    }

    /// Returns the topic id in `node`'s metadata. Fails if the topic is unknown.
    pub fn topic_id(&mut self, node: Node, topic: &str) -> Result<Uuid> {
        let request = metadata_request(Some(&[topic]));
        let response = self.request(node, 12, request)?;
        let known = response.topics.first().context("the response has no topic")?;
        ensure!(
            known.error_code == 0,
            "no metadata for topic {topic}: error {}",
            error_name(known.error_code)
        );
        Ok(known.topic_id)
    }

    /// Sends ListOffsets. Returns the error code and offset.
    pub fn list_offset(
        &mut self,
        node: Node,
        topic: &str,
        version: i16,
        current_epoch: i32,
        timestamp: i64,
    ) -> Result<(i16, i64)> {
        let request = list_offsets_request(topic, 0, current_epoch, timestamp);
        responses::of_list_offsets(self.call(node, version, request)?)
    }

    /// Sends OffsetForLeaderEpoch. Returns the error code, epoch and end offset.
    pub fn epoch_end(
        &mut self,
        node: Node,
        topic: &str,
        current_epoch: i32,
        epoch: i32,
    ) -> Result<(i16, i32, i64)> {
        let request = epoch_end_request(topic, 0, current_epoch, epoch);
        responses::of_epoch_end(self.call(node, 4, request)?)
    }

    /// Deletes the records below `offset` (-1 for the high watermark). Returns the error code and
    /// low watermark.
    pub fn delete_records(&mut self, node: Node, topic: &str, offset: i64) -> Result<(i16, i64)> {
        let request = delete_records_request(topic, 0, offset);
        let response = self.request(node, 2, request)?;
        let result = response.topics.first().and_then(|topic| topic.partitions.first());
        let result = result.context("the response has no partition")?;
        Ok((result.error_code, result.low_watermark))
    }

    /// Requests a preferred or unclean election. Returns the partition's error code.
    pub fn elect(&mut self, node: Node, topic: &str, unclean: bool) -> Result<i16> {
        let request = elect_leaders_request(topic, 0, i8::from(unclean));
        let result = responses::of_elect_leaders(self.call(node, 2, request)?)?;
        result.context("the response has no partition")
    }

    /// Starts a reassignment. Returns the partition's error code.
    pub fn reassign(&mut self, node: Node, topic: &str, replicas: &[Node]) -> Result<i16> {
        let request = reassignment_request(topic, 0, replicas);
        responses::of_reassignment(self.call(node, 0, request)?)
    }

    /// Deletes a topic. Returns its error code.
    pub fn delete_topic(&mut self, node: Node, topic: &str) -> Result<i16> {
        let request = delete_topics_request(&[topic]);
        let response = self.request(node, 5, request)?;
        Ok(response.responses.first().context("the response has no topic")?.error_code)
    }
}

/// Finishes a batch with one record per value, at [`TIMESTAMP_MS`].
pub(super) fn build_batch(mut builder: BatchBuilder, values: &[impl AsRef<[u8]>]) -> Result<Bytes> {
    for value in values {
        builder.append(TIMESTAMP_MS, None, Some(value.as_ref()), [])?;
    }
    Ok(builder.build()?)
}

/// Converts records to the offset and value pairs that scenarios compare.
pub(super) fn as_text(records: Vec<ReadRecord>) -> Vec<(i64, String)> {
    let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
    records
        .into_iter()
        .map(|record| (record.offset, text(record.value.unwrap_or_default())))
        .collect()
}

fn leader_hint(leader: Node, epoch: i32) -> Option<(Node, i32)> {
    (leader >= 0 || epoch >= 0).then_some((leader, epoch))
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

fn fetched(response: FetchResponse, offset: i64) -> Result<FetchResult> {
    let endpoints = response.node_endpoints.iter().map(|endpoint| endpoint.node_id).collect();
    let data = fetch_partition(response)?;
    Ok(FetchResult { endpoints, ..fetched_partition(data, offset)? })
}

/// Decodes a partition's data, skipping records below `offset`.
pub(super) fn fetched_partition(data: PartitionData, offset: i64) -> Result<FetchResult> {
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
