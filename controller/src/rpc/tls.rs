//! Plaintext and TLS connections for the control plane.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::handshake::{Acceptor, Connected as Encrypted, Connector};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;
use tower::util::BoxService;

/// TLS settings of the controller listener, for inbound and outbound connections.
#[derive(Clone, Debug, Default)]
pub struct ControlSecurity {
    /// Inbound TLS, or `None` for plaintext.
    pub server: Option<Acceptor>,
    /// Outbound TLS, or `None` for plaintext.
    pub client: Option<Connector>,
}

/// An accepted control plane connection.
#[derive(Debug)]
pub(super) enum ControlStream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Connected for ControlStream {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for ControlStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            ControlStream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            ControlStream::Tls(stream) => Pin::new(&mut **stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for ControlStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            ControlStream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            ControlStream::Tls(stream) => Pin::new(&mut **stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            ControlStream::Plain(stream) => Pin::new(stream).poll_flush(context),
            ControlStream::Tls(stream) => Pin::new(&mut **stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            ControlStream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            ControlStream::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(context),
        }
    }
}

/// Creates a channel that connects on first use.
pub(crate) fn connect_lazy(endpoint: Endpoint, tls: Option<&Connector>) -> Channel {
    match tls {
        None => endpoint.connect_lazy(),
        Some(connector) => endpoint.connect_with_connector_lazy(tls_service(connector.clone())),
    }
}

/// Connects a channel immediately.
pub(super) async fn connect(
    endpoint: Endpoint,
    tls: Option<&Connector>,
) -> Result<Channel, tonic::transport::Error> {
    match tls {
        None => endpoint.connect().await,
        Some(connector) => endpoint.connect_with_connector(tls_service(connector.clone())).await,
    }
}

/// One service type for lazy and eager channels, so that tonic's client stack is instantiated once.
fn tls_service(connector: Connector) -> BoxService<Uri, TokioIo<Encrypted>, io::Error> {
    BoxService::new(service_fn(move |uri| connect_socket(uri, connector.clone())))
}

async fn connect_socket(uri: Uri, connector: Connector) -> io::Result<TokioIo<Encrypted>> {
    let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
    connector.connect(host, uri.port_u16().unwrap_or_default()).await.map(TokioIo::new)
}
