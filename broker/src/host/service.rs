//! Connects the network layer to the request handlers.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fetcher::host::{MAX_INLINE_PARTITIONS, run_blocking};
use protocol::{ApiKey, FileRegion, RequestBody};
use security::Principal;
use security::scram::{ScramCredential, ScramMechanism};

use super::health::Health;
use crate::core::reply::{Outcome, Responder};
use crate::core::{Broker, CallContext, ClientGone};
use crate::handlers::{self, client_service::ClientService};
use crate::internal::connection_id;
use crate::network::{Cancellation, ConnectionInfo, Reply, RequestContext, RequestService};

/// Exposes the broker as a [`RequestService`].
pub(super) struct CoreService(pub(super) Arc<Broker>, pub(super) Arc<Health>);

struct ClientConnection {
    id: u64,
    cancellation: Cancellation,
    principal: Principal,
}

impl ClientGone for ClientConnection {
    fn on_gone(&self, callback: Box<dyn FnOnce() + Send>) {
        self.cancellation.on_cancel(callback);
    }

    fn principal(&self) -> &Principal {
        &self.principal
    }

    fn connection(&self) -> Option<u64> {
        Some(self.id)
    }

    fn is_gone(&self) -> bool {
        self.cancellation.is_cancelled()
    }
}

/// The number of logs that a request names. Each costs system calls, however small the request is.
fn partitions_accessed(body: &RequestBody) -> usize {
    match body {
        RequestBody::Produce(request) => {
            request.topic_data.iter().map(|topic| topic.partition_data.len()).sum()
        }
        RequestBody::Fetch(request) => {
            request.topics.iter().map(|topic| topic.partitions.len()).sum()
        }
        RequestBody::ShareFetch(request) => {
            request.topics.iter().map(|topic| topic.partitions.len()).sum()
        }
        RequestBody::ListOffsets(request) => {
            request.topics.iter().map(|topic| topic.partitions.len()).sum()
        }
        _ => 0,
    }
}

/// Converts the network layer's view of a request to that of the handlers.
pub(super) fn adapt(
    service: &dyn ClientService,
    principal: &Principal,
    context: RequestContext,
    reply: Reply,
) -> (CallContext, Responder) {
    let context = CallContext {
        api_version: context.api_version,
        client_id: context.client_id,
        listener: context.connection.listener.clone(),
        peer: context.connection.peer.ip().to_string(),
        request_bytes: context.size_bytes,
        meter: None,
        gone: Box::new(ClientConnection {
            id: connection_id(&context.connection),
            cancellation: context.cancellation,
            principal: principal.clone(),
        }),
    };
    let client_id = context.client_id.as_deref().unwrap_or_default();
    let is_unreachable = service.client_faults().is_unreachable(service.node(), client_id);
    let responder = Box::new(move |outcome| match outcome {
        Outcome::Response(response) => reply.send(response),
        Outcome::Throttled(response, throttle) => reply.send_and_mute(response, throttle),
        Outcome::NoResponse => reply.no_response(),
        Outcome::Close if is_unreachable => reply.reset(),
        Outcome::Close => reply.close(),
    });
    (context, responder)
}

impl RequestService for CoreService {
    fn serves(&self, _listener: &str, api_key: ApiKey, api_version: i16) -> bool {
        handlers::serves(api_key, api_version)
    }

    fn call(&self, context: RequestContext, body: RequestBody, reply: Reply) {
        self.call_as(&Principal::ANONYMOUS, context, body, reply);
    }

    fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        self.0.metadata().image.scram_credential(user, mechanism).cloned()
    }

    fn call_as(
        &self,
        principal: &Principal,
        context: RequestContext,
        body: RequestBody,
        reply: Reply,
    ) {
        if let Some(response) = self.1.respond(&self.0, &body) {
            return reply.send(response);
        }
        let (context, responder) = adapt(&*self.0, principal, context, reply);
        if partitions_accessed(&body) > MAX_INLINE_PARTITIONS {
            run_blocking(|| handlers::handle_request(&self.0, context, body, responder));
        } else {
            handlers::handle_request(&self.0, context, body, responder);
        }
    }

    fn on_close(&self, connection: &ConnectionInfo, reason: &dyn std::fmt::Display) {
        self.0.journal.on_close(connection_id(connection), reason);
        self.0.on_connection_closed(connection_id(connection));
    }

    fn hold_connection(&self, address: IpAddr) -> Duration {
        self.0.quotas.on_connection(address, || self.0.host.clock.now().monotonic)
    }

    /// A `sendfile` error does not always identify the failing side, so the region is read again.
    /// If that fails too, the disk is at fault and its log directory goes offline (F08).
    fn on_disk_error(&self, region: &Arc<dyn FileRegion>, error: &io::Error) {
        tracing::error!(%error, "cannot read a log segment while sending a fetch response");
        let (core, region) = (Arc::clone(&self.0), Arc::clone(region));
        tokio::task::spawn_blocking(move || {
            if let (Err(error), Some(dir)) = (region.read(), region.dir()) {
                core.replicas.on_read_error(dir, &error);
            }
        });
    }
}
