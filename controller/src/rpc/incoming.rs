//! Accepts connections on the controller port and yields those that complete a handshake.
//!
//! A peer that sends nothing, or something other than HTTP/2, holds a socket for a few seconds at
//! most. HTTP/2 keep-alive pings detect peers that go silent later.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::handshake::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_stream::Stream;

use super::tls::ControlStream;

/// The HTTP/2 client connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Time allowed for the preface or the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Polling interval while the preface is incomplete.
const PEEK_INTERVAL: Duration = Duration::from_millis(10);

/// A stream of established connections. Dropping it closes the listener.
pub(super) struct Incoming {
    listener: TcpListener,
    tls: Option<Acceptor>,
    handshakes: JoinSet<Option<ControlStream>>,
}

impl Incoming {
    pub(super) fn new(listener: TcpListener, tls: Option<Acceptor>) -> Self {
        Self { listener, tls, handshakes: JoinSet::new() }
    }
}

impl Stream for Incoming {
    type Item = io::Result<ControlStream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Poll::Ready(accepted) = self.listener.poll_accept(context) {
            match accepted {
                Ok((stream, peer)) => {
                    let tls = self.tls.clone();
                    self.handshakes.spawn(await_handshake(stream, peer, tls));
                }
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
        loop {
            match self.handshakes.poll_join_next(context) {
                Poll::Ready(Some(Ok(Some(stream)))) => return Poll::Ready(Some(Ok(stream))),
                Poll::Ready(Some(_)) => {}
                // With no handshake in progress, the listener wakes this task.
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Waits for the TLS handshake or, on a plaintext listener, the HTTP/2 preface.
async fn await_handshake(
    stream: TcpStream,
    peer: SocketAddr,
    tls: Option<Acceptor>,
) -> Option<ControlStream> {
    stream.set_nodelay(true).ok()?;
    match tls {
        None => {
            let is_http2 =
                tokio::time::timeout(HANDSHAKE_TIMEOUT, has_http2_preface(&stream)).await;
            is_http2.unwrap_or(false).then_some(ControlStream::Plain(stream))
        }
        Some(acceptor) => {
            let accepting = acceptor.accept_node(stream, peer);
            let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await.ok()??;
            Some(ControlStream::Tls(Box::new(stream)))
        }
    }
}

/// Checks for the preface without consuming it.
async fn has_http2_preface(stream: &TcpStream) -> bool {
    let mut first = [0; PREFACE.len()];
    loop {
        match stream.peek(&mut first).await {
            Ok(0) | Err(_) => return false,
            Ok(count) if first[..count] != PREFACE[..count] => return false,
            Ok(count) if count == PREFACE.len() => return true,
            Ok(_) => tokio::time::sleep(PEEK_INTERVAL).await,
        }
    }
}
