//! Inbound TLS handshakes, and the settings with which a listener identifies its clients.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use security::mtls::PrincipalMapper;
use security::sasl::{Login, SaslSettings};
use security::scram::UserCredential;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::explain::explain_io_error;
use super::reported::ReportedFailures;

/// How a listener identifies its clients.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Authentication {
    /// SASL, if the listener requires it.
    pub sasl: Option<Arc<SaslSettings>>,
    /// Maps client certificates to principals on a listener without SASL.
    pub mapper: PrincipalMapper,
    /// The credentials with which this node connects to the same listener of other nodes.
    pub login: Option<Login>,
    /// On a controller listener, the SCRAM users that are valid until there is metadata.
    pub initial_users: Vec<UserCredential>,
}

/// Accepts secured connections. Clones share log deduplication state.
#[derive(Clone, Debug)]
pub struct Acceptor {
    /// `None` for SASL_PLAINTEXT.
    config: Option<watch::Receiver<Arc<ServerConfig>>>,
    pub(crate) authentication: Arc<Authentication>,
    reported: Arc<ReportedFailures>,
}

impl Acceptor {
    /// Creates an acceptor that uses the latest `config` for each connection.
    pub fn new(config: watch::Receiver<Arc<ServerConfig>>) -> Self {
        Self { config: Some(config), authentication: Arc::default(), reported: Arc::default() }
    }

    /// Makes a controller listener identify its callers, after the handshake of `tls` if it is set.
    pub fn authenticating(tls: Option<Self>, authentication: Arc<Authentication>) -> Self {
        Self { config: tls.and_then(|tls| tls.config), authentication, reported: Arc::default() }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.config.is_some()
    }

    /// Performs the handshake. Failures are not logged, since there may be many clients.
    ///
    /// # Errors
    /// The I/O or TLS error, with a suggested remedy.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
    ) -> io::Result<TlsStream<S>> {
        let config = self.config.as_ref().map(|config| Arc::clone(&config.borrow()));
        let config = config.ok_or_else(|| io::Error::other("the listener does not use TLS"))?;
        let accepted = TlsAcceptor::from(config).accept(socket).await;
        accepted.map_err(|error| io::Error::new(error.kind(), explain_io_error(&error)))
    }

    /// Like [`Acceptor::accept`], for inter-node listeners. On failure, logs once per address and
    /// cause and returns `None`.
    pub async fn accept_node(
        &self,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> Option<TlsStream<TcpStream>> {
        let peer = peer.ip().to_canonical().to_string();
        match self.accept(socket).await {
            // Keep recorded failures, because several nodes may share an address.
            Ok(stream) => Some(stream),
            // A port probe, or a node shutting down.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => {
                if self.reported.record_failure(&peer, &error.to_string()) {
                    tracing::warn!(peer, "inbound TLS handshake failed: {error}");
                }
                None
            }
        }
    }
}
