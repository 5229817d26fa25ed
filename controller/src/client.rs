//! The broker's client for the controller quorum. One [`ControllerClient`] per process tracks the
//! leader and retries across leader changes.
//!
//! Delivery is at least once: a request is resent if its connection fails. Broker requests tolerate
//! retries because they carry a broker epoch, partition epoch or incarnation id (Q07). Administrative
//! requests carry an id, by which the controller recognizes a retry.

mod routing;
mod stream;

use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::messages::{Request, RequestBody, ResponseBody, WrongApi};
use protocol::types::{NodeId, Offset};
use protocol::{DecodeError, EncodeError, ErrorCode};
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

use crate::node::receipts::{RequestId, needs_request_id};
pub use crate::rpc::proto::CallContext;
use crate::rpc::proto::control_client::ControlClient;
use crate::rpc::proto::{CallRequest, CallResponse};
use crate::rpc::{MAX_GRPC_MESSAGE_BYTES, REQUEST_ID_HEADER};
use routing::{Router, Target};

pub use stream::{MetadataStream, MetadataUpdate};

/// An attempt gets one more `attempt_timeout` for each this many bytes of its request.
const BYTES_PER_ATTEMPT_TIMEOUT: usize = 8 * 1024;

/// Configuration of a [`ControllerClient`].
#[derive(Clone, Debug)]
pub struct ControllerClientConfig {
    /// The cluster id. Controllers reject a mismatch.
    pub cluster_id: String,
    /// This node's id.
    pub node_id: NodeId,
    /// Controller ids and `host:port` gRPC addresses. Use distinct negative ids where the real ones
    /// are unknown (`controller.quorum.bootstrap.servers`).
    pub controllers: Vec<(NodeId, String)>,
    /// Timeout of one attempt, after which another controller is tried. Large requests get longer.
    pub attempt_timeout: Duration,
    /// Initial retry backoff. Doubles up to `longest_backoff`.
    pub backoff: Duration,
    /// Maximum retry backoff.
    pub longest_backoff: Duration,
    /// The TLS connector, if the controller listener uses TLS.
    pub tls: Option<crate::handshake::Connector>,
}

impl ControllerClientConfig {
    /// Uses Kafka's defaults for `controller.quorum.request.timeout.ms` (2 s per attempt) and
    /// `controller.quorum.retry.backoff.ms` (20 ms).
    pub fn new(
        cluster_id: impl Into<String>,
        node_id: NodeId,
        controllers: Vec<(NodeId, String)>,
    ) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            node_id,
            controllers,
            attempt_timeout: Duration::from_millis(2000),
            backoff: Duration::from_millis(20),
            longest_backoff: Duration::from_millis(500),
            tls: None,
        }
    }
}

/// A failed controller call.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No response arrived in time. The request may or may not have taken effect.
    #[error("controller request timed out; last error: {last}")]
    TimedOut {
        /// The error from the last attempt.
        last: String,
    },
    /// The active controller rejected the whole request.
    #[error("the controller rejected the request: {} ({message})", code.kafka_name())]
    Refused {
        /// The Kafka error code.
        code: ErrorCode,
        /// The controller's error message.
        message: String,
    },
    /// The controllers belong to another cluster.
    #[error("{0}")]
    WrongCluster(String),
    /// The request cannot be encoded in this version.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The response cannot be decoded.
    #[error("invalid controller response: {0}")]
    Decode(#[from] DecodeError),
    /// The response is for a different API.
    #[error(transparent)]
    WrongApi(#[from] WrongApi),
    /// No controllers are configured, or an address is invalid.
    #[error("invalid controller addresses: {0}")]
    Address(String),
}

/// A client for the controller quorum. Clones are cheap and share connections and routing state.
#[derive(Clone)]
pub struct ControllerClient {
    shared: Arc<Shared>,
}

struct Shared {
    config: ControllerClientConfig,
    router: Mutex<Router>,
    /// Why the metadata stream is not following a quorum with a leader.
    stream_error: Mutex<Option<String>>,
    /// The failure of the latest attempt at a call.
    call_error: Mutex<Option<String>>,
}

/// The failure of a single attempt.
enum AttemptError {
    /// Retry, possibly on another controller.
    Retry(String),
    Final(CallError),
}

impl ControllerClient {
    /// Creates a client that connects on first use.
    ///
    /// # Errors
    /// [`CallError::Address`] if `config.controllers` is empty or has an invalid address.
    pub fn new(config: ControllerClientConfig) -> Result<Self, CallError> {
        if config.controllers.is_empty() {
            return Err(CallError::Address("none configured".to_owned()));
        }
        let router =
            Router::new(&config.controllers, config.tls.as_ref()).map_err(CallError::Address)?;
        let shared = Shared {
            config,
            router: Mutex::new(router),
            stream_error: Mutex::new(Some("no controller has responded yet".to_owned())),
            call_error: Mutex::new(None),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Why the metadata stream is not up to date, or `None` while its controller has a leader.
    pub fn stream_error(&self) -> Option<String> {
        self.shared.stream_error.lock().clone()
    }

    /// The controller and cause of the latest attempt at a call, if that attempt failed.
    pub fn call_error(&self) -> Option<String> {
        self.shared.call_error.lock().clone()
    }

    /// The last known leader.
    pub fn leader(&self) -> Option<NodeId> {
        self.shared.router.lock().leader.map(|(id, _)| id)
    }

    /// Sends this node's own request to the active controller, retrying for up to `timeout`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<R: Request>(
        &self,
        api_version: i16,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, CallError> {
        let body = request.into();
        let response = self.call_as(&self.own_context(), api_version, &body, timeout).await?;
        Ok(R::Response::try_from(response)?)
    }

    /// Like [`ControllerClient::call`], for any request body and on behalf of `context`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call_as(
        &self,
        context: &CallContext,
        api_version: i16,
        body: &RequestBody,
        timeout: Duration,
    ) -> Result<ResponseBody, CallError> {
        let api_key = body.api_key();
        let request = CallRequest {
            cluster_id: self.shared.config.cluster_id.clone(),
            api_key: i32::from(api_key as i16),
            api_version: i32::from(api_version),
            body: body.to_bytes(api_version)?,
            context: Some(context.clone()),
        };
        let id = needs_request_id(api_key).then(random_id);
        let bytes = self.call_bytes(id, request, timeout).await?;
        Ok(ResponseBody::from_bytes(api_key, api_version, bytes)?)
    }

    /// The context for requests that originate on this node.
    pub fn own_context(&self) -> CallContext {
        CallContext { broker_id: self.shared.config.node_id.get(), ..Default::default() }
    }

    /// Boxes the call so that the gRPC client is compiled once, not in each crate that awaits it.
    #[inline(never)]
    fn call_bytes(
        &self,
        id: Option<RequestId>,
        request: CallRequest,
        timeout: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, CallError>> + Send + '_>> {
        Box::pin(self.call_with_retries(id, request, timeout))
    }

    async fn call_with_retries(
        &self,
        id: Option<RequestId>,
        request: CallRequest,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let deadline = Instant::now() + timeout;
        let mut backoff = self.shared.config.backoff;
        let header = id.and_then(|id| AsciiMetadataValue::try_from(id.0.to_string()).ok());
        // A large request takes longer to send and to handle, and so would each retry.
        let scale = u32::try_from(1 + request.body.len() / BYTES_PER_ATTEMPT_TIMEOUT);
        let longest = self.shared.config.attempt_timeout.saturating_mul(scale.unwrap_or(u32::MAX));
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let attempt = remaining.min(longest);
            let target = self.shared.router.lock().target();
            let mut timed = tonic::Request::new(request.clone());
            timed.set_timeout(attempt);
            if let Some(header) = &header {
                timed.metadata_mut().insert(REQUEST_ID_HEADER, header.clone());
            }
            let call = async {
                let mut client = self.shared.client(&target);
                client.call(timed).await
            };
            let outcome = match tokio::time::timeout(attempt, call).await {
                Ok(Ok(response)) => self.shared.handle_response(target.id, response.into_inner()),
                Ok(Err(status)) => self.shared.handle_status(target.id, &status),
                Err(_) => {
                    self.shared.router.lock().try_next(target.id);
                    Err(AttemptError::Retry("attempt timed out".to_owned()))
                }
            };
            *self.shared.call_error.lock() = outcome.as_ref().err().map(|error| match error {
                AttemptError::Retry(reason) => format!("{}: {reason}", target.address),
                AttemptError::Final(error) => format!("{}: {error}", target.address),
            });
            let last = match outcome {
                Ok(bytes) => return Ok(bytes),
                Err(AttemptError::Final(error)) => return Err(error),
                Err(AttemptError::Retry(reason)) => reason,
            };
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining <= backoff {
                return Err(CallError::TimedOut { last });
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(self.shared.config.longest_backoff);
        }
    }

    /// Streams committed metadata starting at `from` (0 for everything). Reconnects after failures
    /// and leader changes until dropped.
    pub fn metadata_stream(&self, from: Offset) -> MetadataStream {
        MetadataStream::start(self.shared.clone(), from)
    }
}

/// Draws an id from the keys of the standard hasher, which the operating system has seeded.
fn random_id() -> RequestId {
    let hasher = RandomState::new();
    RequestId(u128::from(hasher.hash_one(0)) << 64 | u128::from(hasher.hash_one(1)))
}

impl Shared {
    fn client(&self, target: &Target) -> ControlClient<Channel> {
        ControlClient::new(target.channel.clone())
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES)
    }

    fn handle_response(
        &self,
        target: NodeId,
        response: CallResponse,
    ) -> Result<Bytes, AttemptError> {
        let code = i16::try_from(response.error_code)
            .map_or(ErrorCode::UnknownServerError, ErrorCode::from_code);
        match code {
            ErrorCode::None => {
                self.router.lock().record_success(target, response.leader_epoch);
                Ok(response.body)
            }
            ErrorCode::NotController => {
                let mut router = self.router.lock();
                router.try_next(target);
                router.update_leader(response.leader_id, response.leader_epoch);
                Err(AttemptError::Retry(response.error_message))
            }
            // The controller is overloaded.
            ErrorCode::RequestTimedOut => Err(AttemptError::Retry(response.error_message)),
            code => {
                let message = response.error_message;
                Err(AttemptError::Final(CallError::Refused { code, message }))
            }
        }
    }

    fn handle_status<T>(&self, target: NodeId, status: &tonic::Status) -> Result<T, AttemptError> {
        let message = status.message().to_owned();
        match status.code() {
            tonic::Code::FailedPrecondition => {
                Err(AttemptError::Final(CallError::WrongCluster(message)))
            }
            tonic::Code::OutOfRange => Err(AttemptError::Final(CallError::Refused {
                code: ErrorCode::MessageTooLarge,
                message,
            })),
            _ => {
                self.router.lock().try_next(target);
                Err(AttemptError::Retry(message))
            }
        }
    }
}
