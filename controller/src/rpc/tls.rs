//! Outbound control plane connections, with the TLS and SASL of the controller listener.

use std::io;
use std::time::Duration;

use crate::handshake::{Acceptor, Connected as Encrypted, Connector};
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;
use tower::util::BoxService;

/// Replaces the usual connect timeout, since SASL adds up to three round trips.
const SASL_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// TLS and SASL settings of the controller listener, for inbound and outbound connections.
#[derive(Clone, Debug, Default)]
pub struct ControlSecurity {
    /// Inbound handshakes, or `None` for PLAINTEXT.
    pub server: Option<Acceptor>,
    /// Outbound handshakes, or `None` for PLAINTEXT.
    pub client: Option<Connector>,
}

/// Creates a channel that connects on first use.
pub(crate) fn connect_lazy(endpoint: Endpoint, tls: Option<&Connector>) -> Channel {
    match tls {
        None => endpoint.connect_lazy(),
        Some(connector) => with_timeout(endpoint, connector)
            .connect_with_connector_lazy(tls_service(connector.clone())),
    }
}

/// Connects a channel immediately.
pub(super) async fn connect(
    endpoint: Endpoint,
    tls: Option<&Connector>,
) -> Result<Channel, tonic::transport::Error> {
    match tls {
        // A connector's timeout includes the name lookup, but the plain one does not.
        None => super::retry_while_stalled(|| endpoint.connect()).await,
        Some(connector) => {
            with_timeout(endpoint, connector)
                .connect_with_connector(tls_service(connector.clone()))
                .await
        }
    }
}

fn with_timeout(endpoint: Endpoint, connector: &Connector) -> Endpoint {
    if connector.uses_sasl() { endpoint.connect_timeout(SASL_CONNECT_TIMEOUT) } else { endpoint }
}

/// One service type for lazy and eager channels, so that tonic's client stack is instantiated once.
fn tls_service(connector: Connector) -> BoxService<Uri, TokioIo<Encrypted>, io::Error> {
    BoxService::new(service_fn(move |uri| connect_socket(uri, connector.clone())))
}

async fn connect_socket(uri: Uri, connector: Connector) -> io::Result<TokioIo<Encrypted>> {
    let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
    connector.connect(host, uri.port_u16().unwrap_or_default()).await.map(TokioIo::new)
}
