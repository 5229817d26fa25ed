//! Outbound TLS and SASL handshakes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use security::sasl::{ClientHandshake, ClientStep, Login, unix_time};
use security::scram::random_nonce;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use super::explain::{as_tls_error, explain_io_error};
use super::reported::ReportedFailures;
use super::transport::Transport;

/// Opens secured connections. Clones share log deduplication state.
#[derive(Clone, Debug)]
pub struct Connector {
    /// `None` for SASL_PLAINTEXT.
    config: Option<watch::Receiver<Arc<ClientConfig>>>,
    /// The SASL credentials, and the client id that the handshake carries.
    sasl: Option<(Login, Arc<str>)>,
    reported: Arc<ReportedFailures>,
}

impl Connector {
    /// Creates a connector that uses the latest `config` for each connection.
    pub fn new(config: watch::Receiver<Arc<ClientConfig>>) -> Self {
        Self { config: Some(config), sasl: None, reported: Arc::default() }
    }

    /// Creates a connector that authenticates with SASL, after the handshake of `tls` if it is set.
    pub fn authenticating(tls: Option<Self>, login: Login, client_id: &str) -> Self {
        let sasl = Some((login, client_id.into()));
        Self { config: tls.and_then(|tls| tls.config), sasl, reported: Arc::default() }
    }

    pub(crate) fn uses_sasl(&self) -> bool {
        self.sasl.is_some()
    }

    /// Connects to a node and performs the handshakes.
    ///
    /// # Errors
    /// The I/O, TLS or SASL error. Handshake failures are logged once per peer and cause.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<Connected> {
        let socket = TcpStream::connect((host, port)).await?;
        socket.set_nodelay(true)?;
        let peer = UnconfirmedPeer {
            peer: format!("{host}:{port}"),
            reported: Arc::clone(&self.reported),
        };
        let mut stream = match self.config.as_ref().map(|config| Arc::clone(&config.borrow())) {
            None => Transport::Plain(socket),
            Some(config) => {
                let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                let connected = TlsConnector::from(config).connect(name, socket).await;
                Transport::tls(connected.map_err(|error| peer.report_failure(error))?)
            }
        };
        let mut renew_after = None;
        if let Some((login, client_id)) = &self.sasl {
            let authenticated = authenticate(&mut stream, login, client_id).await;
            renew_after = authenticated.map_err(|error| peer.report_sasl_failure(login, error))?;
        }
        Ok(Connected { stream, renew_after, unconfirmed: Some(peer) })
    }
}

/// Runs the Kafka protocol's SASL exchange, and returns when the session has to be renewed.
async fn authenticate(
    stream: &mut Transport,
    login: &Login,
    client_id: &str,
) -> io::Result<Option<Duration>> {
    let (mut handshake, mut frame) =
        ClientHandshake::start_at(login, client_id, random_nonce(), unix_time())
            .map_err(io::Error::other)?;
    loop {
        stream.write_frame(&frame).await?;
        let prefix = stream.read_prefix().await?;
        let response = stream.read_frame(prefix, ClientHandshake::MAX_RESPONSE_BYTES).await?;
        match handshake.on_response(response).map_err(io::Error::other)? {
            ClientStep::Send(next) => frame = next,
            ClientStep::Done { renew_after } => return Ok(renew_after),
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

    fn report_sasl_failure(&self, login: &Login, error: io::Error) -> io::Error {
        if as_tls_error(&error).is_some() {
            return self.report_failure(error);
        }
        let cause = format!("cannot authenticate as {:?}: {error}", login.user());
        // The other kinds mean that the peer closed the connection, usually because it is stopping.
        let is_rejection = error.kind() == io::ErrorKind::Other;
        if is_rejection && self.reported.record_failure(&self.peer, &cause) {
            tracing::warn!(peer = self.peer, "SASL handshake with another node failed: {cause}");
        }
        io::Error::new(error.kind(), cause)
    }

    fn report_success(&self) {
        if self.reported.record_success(&self.peer) {
            tracing::info!(peer = self.peer, "secured connection to another node recovered");
        }
    }
}

/// A secured connection to another node.
#[derive(Debug)]
pub struct Connected {
    stream: Transport,
    renew_after: Option<Duration>,
    /// Set until the first received byte confirms that the peer accepted the local certificate.
    unconfirmed: Option<UnconfirmedPeer>,
}

impl Connected {
    /// How long the connection may be used, if its SASL session expires.
    pub fn renew_after(&self) -> Option<Duration> {
        self.renew_after
    }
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
