//! Produce, fetch, offset and admin requests on any backend.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use protocol::records::BatchBuilder;
use protocol::{Offset, Request, RequestBody, ResponseBody, Uuid};

use super::{Backend, Node, PendingRequest, responses};
use crate::client::{
    delete_records_request, delete_topics_request, elect_leaders_request, epoch_end_request,
    list_offsets_request, metadata_request, produce_request, reassignment_request,
};
use crate::harness::{
    FetchParams, FetchResult, SessionFetchParams, SessionFetchResult, leader_hint, one_fetch,
    topic_id_in,
};

/// The fixed timestamp of records produced by the request helpers.
pub const TIMESTAMP_MS: i64 = 1_700_000_000_000;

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
        let topic_id = self.id_for(node, topic, params)?;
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
        FetchResult::of(response, params.offset)
    }

    /// Starts a long-poll fetch without waiting for the response.
    pub fn send_fetch(
        &mut self,
        node: Node,
        topic: &str,
        params: FetchParams,
        max_wait: Duration,
    ) -> Result<PendingRequest> {
        let topic_id = self.id_for(node, topic, params)?;
        self.send(node, params.version, one_fetch(topic, topic_id, params, max_wait).into())
    }

    /// Waits for the response to a pending fetch at `offset`. Fails on a top-level error.
    pub fn fetched(&mut self, sent: PendingRequest, offset: i64) -> Result<FetchResult> {
        let response = self.answer(sent)?.try_into()?;
        FetchResult::of(response, offset)
    }

    /// Returns the topic id in `node`'s metadata. Fails if the topic is unknown.
    pub fn topic_id(&mut self, node: Node, topic: &str) -> Result<Uuid> {
        topic_id_in(&self.request(node, 12, metadata_request(Some(&[topic])))?)
    }

    fn id_for(&mut self, node: Node, topic: &str, params: FetchParams) -> Result<Uuid> {
        if params.is_by_id() { self.topic_id(node, topic) } else { Ok(Uuid::ZERO) }
    }

    /// Sends a session fetch that does not wait for new data.
    pub fn fetch_in_session(
        &mut self,
        node: Node,
        topic: &str,
        params: SessionFetchParams,
    ) -> Result<SessionFetchResult> {
        let request = params.request(topic, self.id_for(node, topic, params.wanted())?);
        SessionFetchResult::of(self.request(node, params.version, request)?, params.wanted().offset)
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
        responses::of_delete_records(self.call(
            node,
            2,
            delete_records_request(topic, 0, offset),
        )?)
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
