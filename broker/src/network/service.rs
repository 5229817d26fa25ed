//! The interface between the network layer and the request handlers.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::RequestBody;
use protocol::{ApiKey, FileRegion};
use security::Principal;
use security::scram::{ScramCredential, ScramMechanism};

use super::request_slot::{Cancellation, Reply};

/// The immutable properties of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// Unique within the server.
    pub id: u64,
    /// The name of the listener that accepted it, as in `listeners`.
    pub listener: Arc<str>,
    /// The client's address.
    pub peer: SocketAddr,
    /// The local address the client connected to.
    pub local: SocketAddr,
}

/// The origin and header of a request.
#[derive(Debug)]
pub struct RequestContext {
    /// The connection that received the request.
    pub connection: Arc<ConnectionInfo>,
    /// The API.
    pub api_key: ApiKey,
    /// The version of the request and its response.
    pub api_version: i16,
    /// Echoed in the response header.
    pub correlation_id: i32,
    /// The client's `client.id`.
    pub client_id: Option<String>,
    /// The frame's size without its prefix, in bytes.
    pub size_bytes: usize,
    /// Signals a disconnect, which cancels a delayed request (P05).
    pub cancellation: Cancellation,
}

/// Handles requests. It is called on connection tasks: serially for one connection, concurrently
/// across connections. Calls must not block except for brief disk I/O.
pub trait RequestService: Send + Sync + 'static {
    /// Whether the listener supports this API version. An unsupported request closes the connection
    /// (P02). Unknown versions of ApiVersions are handled before this check.
    fn serves(&self, listener: &str, api_key: ApiKey, api_version: i16) -> bool;

    /// Handles one request. Replying inline avoids a task switch, but the reply may also be sent
    /// later from any thread. Dropping the [`Reply`] closes the connection.
    fn call(&self, context: RequestContext, body: RequestBody, reply: Reply);

    /// Like [`RequestService::call`], with the connection's principal. This is what the network
    /// layer calls; a service that does not identify its clients need not implement it.
    fn call_as(
        &self,
        _principal: &Principal,
        context: RequestContext,
        body: RequestBody,
        reply: Reply,
    ) {
        self.call(context, body, reply);
    }

    /// The stored credential of a SCRAM user.
    fn scram_credential(&self, _user: &str, _mechanism: ScramMechanism) -> Option<ScramCredential> {
        None
    }

    /// Applies the connection rate quota (KIP-612). Returns zero to accept the connection, or the
    /// delay after which it is closed without being served.
    fn hold_connection(&self, _address: IpAddr) -> Duration {
        Duration::ZERO
    }

    /// Reports that a connection is closing.
    fn on_close(&self, _connection: &ConnectionInfo, _reason: &dyn std::fmt::Display) {}

    /// Reports a disk error, as opposed to a client error, while sending `region` (F08). The
    /// connection is closed.
    fn on_disk_error(&self, _region: &Arc<dyn FileRegion>, _error: &io::Error) {}
}
