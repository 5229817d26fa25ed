//! The transport of a connection: plaintext, userspace TLS or kernel TLS.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use controller::handshake::Acceptor;
use protocol::Part;
use rustix::io::Errno;
use rustix::net::RecvFlags;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use super::arrival::poll_receive;
use super::encrypted_writer::send_encrypted;
use super::kernel_tls::{KernelStream, KernelTls};
use super::record_reader::RecordReader;
use super::writer::{SendError, Sent, send_parts};
use crate::platform;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

const CLOSE_NOTIFY_TIMEOUT: Duration = Duration::from_millis(500);

/// The TLS configuration of a listener.
#[derive(Clone, Debug)]
pub(super) struct ListenerTls {
    pub(super) acceptor: Acceptor,
    /// Kernel TLS capabilities, if offloading is enabled and available.
    pub(super) kernel: Option<Arc<KernelTls>>,
}

/// A stream, and the verified leaf certificate of its client.
pub(super) type Accepted = (Stream, Option<CertificateDer<'static>>);

/// An accepted connection, ready for requests.
#[derive(Debug)]
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<RecordReader>>),
    KernelTls(KernelStream),
    /// The socket was removed by [`Stream::detach`]. All I/O fails until it is put back.
    Detached,
}

fn not_connected() -> io::Error {
    io::ErrorKind::NotConnected.into()
}

impl Stream {
    /// Performs the TLS handshake, if any, and switches to kernel TLS when possible. Also returns
    /// the client's certificate.
    pub(super) async fn accept(
        socket: TcpStream,
        tls: Option<ListenerTls>,
    ) -> io::Result<Accepted> {
        let Some(tls) = tls else { return Ok((Stream::Plain(socket), None)) };
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(socket)).await {
            Ok(stream) => stream,
            Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
        }
    }

    /// Sends `close_notify` so that a TLS client does not suspect a truncation attack. Gives up
    /// quickly if the client is not reading.
    pub(super) async fn close_notify(&mut self) {
        match self {
            // With kernel TLS, sending an alert needs a socket call that has no safe wrapper.
            Stream::Plain(_) | Stream::KernelTls(_) | Stream::Detached => {}
            Stream::Tls(stream) => {
                let (_, connection) = stream.get_mut();
                connection.send_close_notify();
                let _ = tokio::time::timeout(CLOSE_NOTIFY_TIMEOUT, stream.flush()).await;
            }
        }
    }

    /// Whether the session keys have reached their usage limit.
    pub(super) fn key_limit_reached(&self) -> bool {
        matches!(self, Stream::KernelTls(stream) if stream.key_limit_reached())
    }

    /// Sends all parts; see [`send_parts`] and [`send_encrypted`].
    pub(super) async fn send(
        &mut self,
        parts: Vec<Part>,
        timeout: Duration,
        sent: &mut Sent,
    ) -> Result<(), SendError> {
        match self {
            Stream::Plain(socket) => send_parts(socket, parts, timeout, sent).await,
            Stream::Tls(stream) => send_encrypted(&mut **stream, parts, timeout, sent).await,
            Stream::KernelTls(stream) => {
                let result = send_parts(&stream.socket, parts, timeout, sent).await;
                stream.record_sent(sent.bytes);
                result
            }
            Stream::Detached => Err(SendError::Client(not_connected())),
        }
    }

    /// Whether [`Stream::poll_read_timestamped`] initializes the buffer that it is given.
    pub(super) fn needs_initialized_buffer(&self) -> bool {
        match self {
            Stream::Plain(_) => platform::current().has_receive_timestamps(),
            Stream::KernelTls(_) => true,
            Stream::Tls(_) | Stream::Detached => false,
        }
    }

    /// Like `poll_read`, and sets `received_at` if it read input with a kernel receive timestamp.
    /// Kernel TLS reports none.
    pub(super) fn poll_read_timestamped(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        received_at: &mut Option<Instant>,
    ) -> Poll<io::Result<()>> {
        let has_timestamps = platform::current().has_receive_timestamps();
        match self {
            Stream::Plain(socket) if has_timestamps => {
                poll_receive(socket, context, buffer, received_at)
            }
            Stream::Tls(stream) if has_timestamps => {
                stream.get_mut().0.request_timestamp();
                let poll = Pin::new(&mut **stream).poll_read(context, buffer);
                *received_at = stream.get_mut().0.take_timestamp();
                poll
            }
            _ => Pin::new(self).poll_read(context, buffer),
        }
    }

    /// Whether the client has disconnected and left no unread input. Consumes nothing.
    pub(super) fn is_disconnected(&self) -> bool {
        let Ok(socket) = self.socket() else { return true };
        let mut byte = [0];
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        match rustix::net::recv(socket, &mut byte, flags) {
            Ok((_, length)) => length == 0,
            Err(error) => !matches!(error, Errno::AGAIN | Errno::INTR),
        }
    }

    /// The underlying socket.
    pub(super) fn socket(&self) -> io::Result<&TcpStream> {
        match self {
            Stream::Plain(socket) => Ok(socket),
            Stream::Tls(stream) => Ok(stream.get_ref().0.socket()),
            Stream::KernelTls(stream) => Ok(&stream.socket),
            Stream::Detached => Err(not_connected()),
        }
    }

    /// Removes the socket of a plaintext stream and deregisters it from the runtime.
    pub(super) fn detach(&mut self) -> io::Result<std::net::TcpStream> {
        match std::mem::replace(self, Stream::Detached) {
            Stream::Plain(socket) => socket.into_std(),
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

impl ListenerTls {
    async fn accept(&self, socket: TcpStream) -> io::Result<Accepted> {
        let reader = match self.kernel {
            Some(_) => RecordReader::by_records(socket),
            None => RecordReader::unbounded(socket),
        };
        let stream = self.acceptor.accept(reader).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
        let stream = match &self.kernel {
            Some(kernel) => kernel.take_over(stream).await?,
            None => Err(stream),
        };
        let stream = stream.map_or_else(|stream| Stream::Tls(Box::new(stream)), Stream::KernelTls);
        Ok((stream, certificate))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Stream::Tls(stream) => Pin::new(&mut **stream).poll_read(context, buffer),
            Stream::KernelTls(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Detached => Poll::Ready(Err(not_connected())),
        }
    }
}
