//! The gRPC Control service: checks the caller and the cluster id, decodes requests and encodes
//! replies. It never blocks on the disk.

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::{DescribeClusterResponse, RequestBody, ResponseBody};
use protocol::types::{NodeId, Offset};
use protocol::{ApiKey, ErrorCode};
use replication::Rules;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::admission::Admission;
use super::authorization::CallerCheck;
use super::host::{CallFailure, ControllerHandle, Input};
use super::incoming::Incoming;
use super::proto::control_server::{Control, ControlServer};
use super::proto::metadata_frame::Frame;
use super::proto::{
    CallContext, CallRequest, CallResponse, MetadataBatchFrame, MetadataFrame, MetadataRequest,
    MetadataSnapshotChunk, MetadataStatus, RaftClosed, RaftFrame,
};
use super::{
    FRAME_PAYLOAD_BYTES, MAX_GRPC_MESSAGE_BYTES, MAX_RAFT_MESSAGE_BYTES, METADATA_STATUS_INTERVAL,
    REQUEST_ID_HEADER, RULES_HEADER,
};
use crate::node::receipts::RequestId;
use crate::node::{CallOutcome, MetadataRead, NodeStatus};
use crate::quorum::list_voters;
use crate::state::RequestContext;
use crate::tasks::TaskGroup;

/// Frames buffered per metadata stream.
const METADATA_QUEUE: usize = 16;
/// Approximate size of one log read for a metadata stream.
const METADATA_READ_BYTES: u64 = 1024 * 1024;
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Starts the gRPC server, which runs until `stop` fires or is dropped.
///
/// Not `async`: the body of an `async fn` is compiled again in each crate that awaits it, and this
/// one contains a whole HTTP/2 server.
pub(super) fn spawn(
    tasks: &TaskGroup,
    handle: ControllerHandle,
    listener: tokio::net::TcpListener,
    tls: Option<crate::handshake::Acceptor>,
    stop: oneshot::Receiver<()>,
) -> tokio::task::JoinHandle<Option<()>> {
    const TASK: &str = "the controller's gRPC service";
    tasks.spawn(TASK, async move {
        if let Err(error) = serve(handle, listener, tls, stop).await {
            TaskGroup::current().fail(TASK, &error);
        }
    })
}

async fn serve(
    handle: ControllerHandle,
    listener: tokio::net::TcpListener,
    tls: Option<crate::handshake::Acceptor>,
    stop: oneshot::Receiver<()>,
) -> Result<(), tonic::transport::Error> {
    let incoming = Incoming::new(listener, Admission::new(tls, handle.clone()));
    let service = ControlServer::new(Service { handle })
        .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES);
    Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .serve_with_incoming_shutdown(service, incoming, async {
            let _ = stop.await;
        })
        .await
}

struct Service {
    handle: ControllerHandle,
}

impl Service {
    /// Rejects a node from another cluster with `INCONSISTENT_CLUSTER_ID`, as a gRPC status.
    fn check_cluster(&self, cluster_id: &str) -> Result<(), Status> {
        if self.handle.cluster_id.is_empty() {
            return Err(Status::unavailable("the controller is waiting for the cluster id"));
        }
        if cluster_id == &*self.handle.cluster_id {
            return Ok(());
        }
        let own = &self.handle.cluster_id;
        let code = ErrorCode::InconsistentClusterId.kafka_name();
        let message =
            format!("{code}: cluster id {cluster_id} does not match this cluster's id {own}");
        tracing::warn!(%message, "rejected a node from another cluster");
        Err(Status::failed_precondition(message))
    }

    /// Rejects a controller that follows other rules, or unknown ones.
    fn check_rules(&self, rules: Option<Rules>) -> Result<(), Status> {
        let own = self.handle.rules;
        if rules == Some(own) {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "this controller has highwater.rules={own}; set the same value on every node"
        )))
    }

    /// Rejects a controller that a static quorum does not list. This node has no address to reach it
    /// by, so only the status can stop it from forming a quorum of its own.
    fn check_voter(&self, peer: NodeId) -> Result<(), Status> {
        let voters = self.handle.view.borrow().static_voters.clone();
        if voters.is_empty() || voters.contains(&peer) {
            return Ok(());
        }
        let (own, voters) = (self.handle.status().borrow().node_id, list_voters(&voters));
        Err(Status::permission_denied(format!(
            "controller.quorum.voters lists node {peer}, but node {own} has a metadata log that \
             belongs to voters [{voters}]"
        )))
    }
}

#[tonic::async_trait]
impl Control for Service {
    async fn raft(
        &self,
        request: Request<Streaming<RaftFrame>>,
    ) -> Result<Response<RaftClosed>, Status> {
        let caller = CallerCheck::new(self.handle.policy.as_ref(), &request, "Raft");
        let header = request.metadata().get(RULES_HEADER);
        let rules = header.map_or(Some(Rules::HIGHWATER), |text| text.to_str().ok()?.parse().ok());
        let mut frames = request.into_inner();
        let mut assembled: Vec<u8> = Vec::new();
        let mut is_known = false;
        let mut stopped = std::pin::pin!(self.handle.stopped());
        loop {
            // End the stream when the controller stops, so that the peer reconnects.
            let frame = tokio::select! {
                frame = frames.message() => frame?,
                () = &mut stopped => return Err(Status::unavailable("the controller stopped")),
            };
            let Some(frame) = frame else { break };
            caller.run()?;
            if !is_known {
                self.check_cluster(&frame.cluster_id)?;
                self.check_rules(rules)?;
                self.check_voter(NodeId(frame.from))?;
                self.handle.offer(Input::Address(NodeId(frame.from), frame.address));
                is_known = true;
            }
            if assembled.is_empty() && !frame.more {
                self.handle.offer(Input::Raft(frame.payload));
                continue;
            }
            if assembled.len() + frame.payload.len() > MAX_RAFT_MESSAGE_BYTES {
                return Err(Status::resource_exhausted("Raft message exceeds the size limit"));
            }
            assembled.extend_from_slice(&frame.payload);
            if !frame.more {
                self.handle.offer(Input::Raft(Bytes::from(std::mem::take(&mut assembled))));
            }
        }
        Ok(Response::new(RaftClosed {}))
    }

    async fn call(&self, request: Request<CallRequest>) -> Result<Response<CallResponse>, Status> {
        CallerCheck::new(self.handle.policy.as_ref(), &request, "a controller call").run()?;
        let id = request.metadata().get(REQUEST_ID_HEADER);
        let id = id.and_then(|header| header.to_str().ok()?.parse().ok()).map(RequestId);
        let request = request.into_inner();
        if request.cluster_id.is_empty() && request.api_key == ApiKey::DescribeCluster as i32 {
            // A node without a cluster id is asking for it (see `discovery.rs`).
            let cluster_id = self.handle.cluster_id.to_string();
            let body = DescribeClusterResponse { cluster_id, ..Default::default() };
            return Ok(Response::new(self.success_response(0, &body.into())));
        }
        self.check_cluster(&request.cluster_id)?;
        let version = i16::try_from(request.api_version).unwrap_or(-1);
        let api_key = i16::try_from(request.api_key).ok().and_then(ApiKey::from_i16);
        let Some(api_key) = api_key.filter(|key| key.valid_versions().contains(&version)) else {
            let text = format!("unsupported API key {} or version {version}", request.api_key);
            return Ok(Response::new(self.error_response(ErrorCode::UnsupportedVersion, text)));
        };
        let body = match RequestBody::from_bytes(api_key, version, request.body) {
            Ok(body) => body,
            Err(error) => {
                let error_response =
                    self.error_response(ErrorCode::InvalidRequest, error.to_string());
                return Ok(Response::new(error_response));
            }
        };
        let context = request_context(request.context.unwrap_or_default());
        let reply = self.handle.attempt(id, context, version, body).await;
        Ok(Response::new(self.call_response(version, reply)))
    }

    type MetadataStream = ReceiverStream<Result<MetadataFrame, Status>>;

    async fn metadata(
        &self,
        request: Request<MetadataRequest>,
    ) -> Result<Response<Self::MetadataStream>, Status> {
        let caller = CallerCheck::new(self.handle.policy.as_ref(), &request, "the metadata log");
        caller.run()?;
        let request = request.into_inner();
        self.check_cluster(&request.cluster_id)?;
        let (frames, receiver) = mpsc::channel(METADATA_QUEUE);
        let reader = MetadataReader {
            handle: self.handle.clone(),
            caller,
            next: Offset(request.from_offset.max(0)),
            observer: NodeId(request.node_id),
            frames,
        };
        tokio::spawn(reader.run());
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

impl Service {
    fn error_response(&self, code: ErrorCode, message: String) -> CallResponse {
        let status = *self.handle.status().borrow();
        CallResponse {
            error_code: i32::from(code.code()),
            error_message: message,
            leader_id: status.leader.map_or(-1, NodeId::get),
            leader_epoch: status.epoch,
            body: Bytes::new(),
        }
    }

    fn call_response(&self, version: i16, reply: Result<CallOutcome, CallFailure>) -> CallResponse {
        match reply {
            Ok(CallOutcome::Response(body)) => self.success_response(version, &body),
            Ok(CallOutcome::NotController { leader, epoch }) => CallResponse {
                error_code: i32::from(ErrorCode::NotController.code()),
                error_message: "not the active controller".to_owned(),
                leader_id: leader.map_or(-1, NodeId::get),
                leader_epoch: epoch,
                body: Bytes::new(),
            },
            Ok(CallOutcome::Failed(code)) => {
                self.error_response(code, "the controller rejected the request".to_owned())
            }
            Err(error @ CallFailure::Overloaded) => {
                self.error_response(ErrorCode::RequestTimedOut, error.to_string())
            }
            Err(error @ CallFailure::Stopped) => {
                self.error_response(ErrorCode::NotController, error.to_string())
            }
        }
    }

    fn success_response(&self, version: i16, body: &ResponseBody) -> CallResponse {
        match body.to_bytes(version) {
            Ok(bytes) => {
                let mut response = self.error_response(ErrorCode::None, String::new());
                response.body = bytes;
                response
            }
            Err(error) => self.error_response(ErrorCode::UnknownServerError, error.to_string()),
        }
    }
}

fn request_context(context: CallContext) -> RequestContext {
    RequestContext {
        principal: context.principal,
        client_id: context.client_id,
        client_address: context.client_address,
        listener: context.listener,
        broker_id: NodeId(context.broker_id),
    }
}

/// Feeds committed metadata to one stream at the reader's pace. The quorum status is sent first,
/// after every change, and periodically as a heartbeat.
struct MetadataReader {
    handle: ControllerHandle,
    caller: CallerCheck,
    next: Offset,
    observer: NodeId,
    frames: mpsc::Sender<Result<MetadataFrame, Status>>,
}

impl MetadataReader {
    async fn run(mut self) {
        let mut statuses = self.handle.status();
        let mut last_sent = None;
        loop {
            let status = *statuses.borrow_and_update();
            if let Err(denial) = self.caller.run() {
                let _ = self.frames.send(Err(denial)).await;
                return;
            }
            if !status.is_voter {
                let error_response = Status::unavailable("this controller is not a voter");
                let _ = self.frames.send(Err(error_response)).await;
                return;
            }
            if last_sent != Some(status)
                && self.send(Frame::Status(status_frame(&status))).await.is_err()
            {
                return;
            }
            last_sent = Some(status);
            match self.send_updates().await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(Ended) => return,
            }
            tokio::select! {
                changed = statuses.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(METADATA_STATUS_INTERVAL) => last_sent = None,
                () = self.frames.closed() => return,
            }
        }
    }

    /// Sends newly committed metadata and returns whether there was any.
    async fn send_updates(&mut self) -> Result<bool, Ended> {
        let read = self.handle.read_metadata(self.next, METADATA_READ_BYTES, self.observer).await;
        match read {
            Ok(MetadataRead::Batches(batches)) => {
                let has_updates = !batches.is_empty();
                for batch in batches {
                    self.next = Offset(batch.index as i64 + 1);
                    let frame = MetadataBatchFrame {
                        offset: batch.index as i64,
                        epoch: batch.term as i32,
                        payload: batch.data,
                    };
                    self.send(Frame::Batch(frame)).await?;
                }
                Ok(has_updates)
            }
            Ok(MetadataRead::Snapshot { offset, epoch, mut data }) => {
                loop {
                    let payload = data.split_to(data.len().min(FRAME_PAYLOAD_BYTES));
                    let last = data.is_empty();
                    let (offset, epoch) = (offset.get(), epoch.get());
                    let chunk = MetadataSnapshotChunk { offset, epoch, payload, last };
                    self.send(Frame::Snapshot(chunk)).await?;
                    if last {
                        break;
                    }
                }
                self.next = offset.next();
                Ok(true)
            }
            Err(CallFailure::Overloaded) => Ok(false),
            Err(CallFailure::Stopped) => Err(Ended),
        }
    }

    async fn send(&self, frame: Frame) -> Result<(), Ended> {
        self.frames.send(Ok(MetadataFrame { frame: Some(frame) })).await.map_err(|_| Ended)
    }
}

/// The reader disconnected or the controller stopped.
struct Ended;

fn status_frame(status: &NodeStatus) -> MetadataStatus {
    MetadataStatus {
        node_id: status.node_id.get(),
        leader_id: status.leader.map_or(-1, NodeId::get),
        leader_epoch: status.epoch,
        high_watermark: status.high_watermark.get(),
    }
}
