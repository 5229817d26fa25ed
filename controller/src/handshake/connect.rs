//! Outbound TLS handshakes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::explain::{as_tls_error, explain_io_error};
use super::reported::ReportedFailures;

/// Opens TLS connections. Clones share log deduplication state.
#[derive(Clone, Debug)]
pub struct Connector {
    config: watch::Receiver<Arc<ClientConfig>>,
    reported: Arc<ReportedFailures>,
}

impl Connector {
    /// Creates a connector that uses the latest `config` for each connection.
    pub fn new(config: watch::Receiver<Arc<ClientConfig>>) -> Self {
        Self { config, reported: Arc::default() }
    }

    /// Connects to a node and performs the handshake.
    ///
    /// # Errors
    /// The I/O or TLS error. Handshake failures are logged once per peer and cause.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<Connected> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let socket = TcpStream::connect((host, port)).await?;
        socket.set_nodelay(true)?;
        let peer = UnconfirmedPeer {
            peer: format!("{host}:{port}"),
            reported: Arc::clone(&self.reported),
        };
        let config = Arc::clone(&self.config.borrow());
        match TlsConnector::from(config).connect(name, socket).await {
            Ok(stream) => Ok(Connected { stream, unconfirmed: Some(peer) }),
            Err(error) => Err(peer.report_failure(error)),
        }
    }
}

/// A peer that has not sent application data yet.
#[derive(Debug)]
struct UnconfirmedPeer {
    peer: String,
    reported: Arc<ReportedFailures>,
}

impl UnconfirmedPeer {
    /// Logs the failure if it is new, and returns it with a suggested remedy.
    fn report_failure(&self, error: io::Error) -> io::Error {
        let cause = explain_io_error(&error);
        if self.reported.record_failure(&self.peer, &cause) {
            tracing::warn!(peer = self.peer, "TLS handshake with another node failed: {cause}");
        }
        io::Error::new(error.kind(), cause)
    }

    fn report_success(&self) {
        if self.reported.record_success(&self.peer) {
            tracing::info!(peer = self.peer, "TLS connection to another node recovered");
        }
    }
}

/// A TLS connection to another node.
#[derive(Debug)]
pub struct Connected {
    stream: TlsStream<TcpStream>,
    /// Set until the first received byte confirms that the peer accepted the local certificate.
    unconfirmed: Option<UnconfirmedPeer>,
}

impl AsyncRead for Connected {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer);
        let Some(unconfirmed) = &this.unconfirmed else { return read };
        match read {
            Poll::Ready(Ok(())) if buffer.filled().len() > before => {
                unconfirmed.report_success();
                this.unconfirmed = None;
                read
            }
            Poll::Ready(Err(error)) if as_tls_error(&error).is_some() => {
                Poll::Ready(Err(unconfirmed.report_failure(error)))
            }
            other => other,
        }
    }
}

impl AsyncWrite for Connected {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}
