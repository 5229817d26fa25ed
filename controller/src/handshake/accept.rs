//! Inbound TLS handshakes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::explain::explain_io_error;
use super::reported::ReportedFailures;

/// Accepts TLS connections. Clones share log deduplication state.
#[derive(Clone, Debug)]
pub struct Acceptor {
    config: watch::Receiver<Arc<ServerConfig>>,
    reported: Arc<ReportedFailures>,
}

impl Acceptor {
    /// Creates an acceptor that uses the latest `config` for each connection.
    pub fn new(config: watch::Receiver<Arc<ServerConfig>>) -> Self {
        Self { config, reported: Arc::default() }
    }

    /// Performs the handshake. Failures are not logged, since there may be many clients.
    ///
    /// # Errors
    /// The I/O or TLS error, with a suggested remedy.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
    ) -> io::Result<TlsStream<S>> {
        let config = Arc::clone(&self.config.borrow());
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
