//! Identifies the caller on a new connection to the controller port.
//!
//! After the TLS handshake, if any, a SASL listener runs the Kafka protocol's SASL exchange. HTTP/2
//! follows on the same connection. Its sessions do not expire, because Raft and metadata streams
//! have no point at which to authenticate again.

mod kafka_client;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use protocol::ApiKey;
use security::Principal;
use security::sasl::{SaslSettings, ServerSession, ServerStep, unix_time};
use security::scram::{ScramCredential, ScramMechanism, random_nonce, random_salt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tonic::transport::server::Connected;

use self::kafka_client::{KAFKA_CLIENT, response_to};
use super::ControllerHandle;
use super::caller::Caller;
use crate::handshake::{Acceptor, ReportedFailures, Transport};

/// The HTTP/2 client connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Time allowed for all handshakes and the preface.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for the first requests of a Kafka client.
const MAX_KAFKA_REQUEST_BYTES: usize = 4096;

/// The settings and log state of a controller listener.
pub(super) struct Admission {
    /// `None` on a PLAINTEXT listener.
    acceptor: Option<Acceptor>,
    controller: ControllerHandle,
    /// The SCRAM user that this node itself logs in as.
    own: Option<(String, ScramMechanism, ScramCredential)>,
    reported: ReportedFailures,
}

fn refuse<T>(cause: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(cause.into()))
}

impl Admission {
    pub(super) fn new(acceptor: Option<Acceptor>, controller: ControllerHandle) -> Arc<Self> {
        let login = acceptor.as_ref().and_then(|acceptor| acceptor.authentication.login.as_ref());
        let own = login.and_then(|login| {
            let credential = login.scram_credential(&random_salt())?;
            Some((login.user().to_owned(), login.mechanism().scram()?, credential))
        });
        Arc::new(Self { acceptor, controller, own, reported: ReportedFailures::default() })
    }

    /// Completes the handshakes. A refusal is logged once per address and cause.
    pub(super) async fn admit(
        self: Arc<Self>,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> Option<ControlStream> {
        let error = match tokio::time::timeout(HANDSHAKE_TIMEOUT, self.identify(socket, peer)).await
        {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(error)) if error.kind() == io::ErrorKind::Other => error,
            // A port probe, a node shutting down, or a failure that has been logged.
            Ok(Err(_)) | Err(_) => return None,
        };
        self.report(peer, &error.to_string());
        None
    }

    fn report(&self, peer: SocketAddr, cause: &str) {
        let peer = peer.ip().to_canonical().to_string();
        if self.reported.record_failure(&peer, cause) {
            tracing::warn!(peer, "closing a controller connection: {cause}");
        }
    }

    async fn identify(&self, socket: TcpStream, peer: SocketAddr) -> io::Result<ControlStream> {
        socket.set_nodelay(true)?;
        let mut first = [0];
        socket.peek(&mut first).await?;
        let mut stream = match self.acceptor.as_ref().filter(|acceptor| acceptor.uses_tls()) {
            // Only the size of a Kafka request starts with a zero.
            Some(_) if first == [0] => {
                let mut stream = Transport::Plain(socket);
                stream.read_prefix().await?;
                return refuse(explain_request(stream.read_i16().await?));
            }
            Some(acceptor) => {
                let accepted = acceptor.accept_node(socket, peer).await;
                Transport::tls(accepted.ok_or(io::ErrorKind::ConnectionAborted)?)
            }
            None => Transport::Plain(socket),
        };
        let principal = match self.acceptor.as_ref().map(|acceptor| &acceptor.authentication) {
            None => Principal::ANONYMOUS,
            Some(authentication) => match &authentication.sasl {
                Some(settings) => self.authenticate(&mut stream, peer, settings).await?,
                None => {
                    authentication.mapper.principal(stream.peer_certificate()).or_else(refuse)?
                }
            },
        };
        self.read_preface(&mut stream, peer).await?;
        let caller = Caller { principal, address: peer.ip().to_canonical() };
        Ok(ControlStream { stream, unread: PREFACE, caller })
    }

    async fn authenticate(
        &self,
        stream: &mut Transport,
        peer: SocketAddr,
        settings: &Arc<SaslSettings>,
    ) -> io::Result<Principal> {
        let mut session = ServerSession::new(Arc::clone(settings));
        loop {
            let prefix = stream.read_prefix().await?;
            if PREFACE.starts_with(&prefix) {
                return refuse("the listener requires SASL, but the peer did not authenticate");
            }
            let frame = stream.read_frame(prefix, settings.max_receive_bytes).await?;
            let mut step = session.on_frame_at(&frame, Duration::ZERO, unix_time());
            if let ServerStep::FindCredential(user, mechanism) = step {
                let credential = self.find_credential(&user, mechanism).await;
                step = session.on_credential(credential, &random_nonce());
            }
            match step {
                ServerStep::Respond(response) => stream.write_frame(&response).await?,
                // Nodes do not send ApiVersions.
                ServerStep::Serve => self.turn_away(stream, peer, frame).await?,
                ServerStep::FindCredential(..) => return refuse(KAFKA_CLIENT),
                ServerStep::Close(cause) => return refuse(cause),
                ServerStep::Fail { response, cause } => {
                    tokio::time::sleep(settings.failure_delay.min(HANDSHAKE_TIMEOUT / 2)).await;
                    let _ = stream.write_frame(&response.unwrap_or_default()).await;
                    return refuse(format!("SASL authentication failed: {cause}"));
                }
            }
            if let Some(principal) = session.principal() {
                return Ok(principal.clone());
            }
        }
    }

    /// Reads the HTTP/2 preface, or else the requests of a Kafka client until it gives up.
    async fn read_preface(&self, stream: &mut Transport, peer: SocketAddr) -> io::Result<()> {
        let mut prefix = stream.read_prefix().await?;
        while prefix[0] == 0 {
            let frame = stream.read_frame(prefix, MAX_KAFKA_REQUEST_BYTES).await;
            self.turn_away(stream, peer, frame.or_else(|_| refuse(KAFKA_CLIENT))?).await?;
            prefix = stream.read_prefix().await?;
        }
        let mut received = [0; PREFACE.len()];
        let (start, rest) = received.split_at_mut(prefix.len());
        start.copy_from_slice(&prefix);
        if PREFACE.starts_with(start) {
            stream.read_exact(rest).await?;
        }
        if received == *PREFACE { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    /// Responds to a Kafka client's request, or fails if that would not help it to learn the cause.
    async fn turn_away(
        &self,
        stream: &mut Transport,
        peer: SocketAddr,
        frame: Bytes,
    ) -> io::Result<()> {
        let api_key = frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key));
        let Some(response) = response_to(frame) else { return refuse(explain_request(api_key)) };
        self.report(peer, KAFKA_CLIENT);
        stream.write_frame(&response).await
    }

    /// The metadata is available only once the controllers have authenticated each other, so this
    /// node's own login is always valid, and the initial users are until there is metadata.
    async fn find_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<ScramCredential> {
        if let Some((own_user, own_mechanism, credential)) = &self.own
            && (own_user.as_str(), *own_mechanism) == (user, mechanism)
        {
            return Some(credential.clone());
        }
        let image = self.controller.image().await.ok()?;
        if !image.features().is_empty() {
            return image.scram_credential(user, mechanism).cloned();
        }
        let mut initial = self.acceptor.as_ref()?.authentication.initial_users.iter();
        let found = initial.rfind(|initial| initial.user == user && initial.mechanism == mechanism);
        found.map(|initial| initial.credential.clone())
    }
}

/// Explains a Kafka request that arrived in place of TLS or HTTP/2.
fn explain_request(api_key: i16) -> &'static str {
    if api_key == ApiKey::SaslHandshake.to_i16() {
        "unexpected SASL handshake; give the controller listener the same protocol on every node \
         (Kafka clients cannot use it: --bootstrap-controller is not supported)"
    } else {
        KAFKA_CLIENT
    }
}

/// An accepted control plane connection.
#[derive(Debug)]
pub(super) struct ControlStream {
    stream: Transport,
    /// The part of the preface that the HTTP/2 server has yet to read.
    unread: &'static [u8],
    caller: Caller,
}

impl Connected for ControlStream {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for ControlStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.unread.is_empty() {
            true => Pin::new(&mut self.stream).poll_read(context, buffer),
            false => Pin::new(&mut self.unread).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for ControlStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
