//! Accepts connections on the controller port and yields those that complete a handshake.
//!
//! A peer that sends nothing, or something other than HTTP/2, holds a socket for a few seconds at
//! most. HTTP/2 keep-alive pings detect peers that go silent later.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::Sleep;
use tokio_stream::Stream;

use super::admission::{Admission, ControlStream};

/// Pause after a failed accept. The connection stays in the backlog, so a retry would fail at once.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A stream of established connections. Dropping it closes the listener.
pub(super) struct Incoming {
    listener: TcpListener,
    admission: Arc<Admission>,
    handshakes: JoinSet<Option<ControlStream>>,
    backoff: Option<Pin<Box<Sleep>>>,
    /// Whether the current run of failed accepts has been logged.
    is_failing: bool,
}

impl Incoming {
    pub(super) fn new(listener: TcpListener, admission: Arc<Admission>) -> Self {
        Self { listener, admission, handshakes: JoinSet::new(), backoff: None, is_failing: false }
    }

    /// Starts a handshake for every waiting connection, and arranges to be woken for the next.
    fn accept_all(&mut self, context: &mut Context<'_>) {
        while self.backoff.as_mut().is_none_or(|backoff| backoff.as_mut().poll(context).is_ready())
        {
            self.backoff = None;
            match self.listener.poll_accept(context) {
                Poll::Pending => return,
                Poll::Ready(Ok((stream, peer))) => {
                    self.is_failing = false;
                    self.handshakes.spawn(Arc::clone(&self.admission).admit(stream, peer));
                }
                // The peer gave up while it was in the backlog.
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Poll::Ready(Err(error)) => {
                    if !std::mem::replace(&mut self.is_failing, true) {
                        tracing::warn!(%error, "the controller cannot accept connections; retrying");
                    }
                    self.backoff = Some(Box::pin(tokio::time::sleep(ACCEPT_BACKOFF)));
                }
            }
        }
    }
}

impl Stream for Incoming {
    type Item = io::Result<ControlStream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.accept_all(context);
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
