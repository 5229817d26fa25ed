//! Why a connection closes, and how that is logged.

use std::io;
use std::time::{Duration, Instant};

use protocol::frame::FrameError;
use protocol::{ApiKey, EncodeError};
use rustix::net::sockopt::set_socket_linger;
use rustix::net::{RecvFlags, recv};

use super::connection::Connection;
use super::log_limiter::LogPermit;
use super::writer::SendError;

/// Maximum unread bytes to discard before closing. Closing with unread bytes sends a TCP reset,
/// which can overtake the responses that must precede the close (P02).
const DRAIN_BYTES: usize = 1024 * 1024;

/// Recognizes other protocols from the four bytes that were misread as a frame size.
fn protocol_hint(error: &FrameError) -> &'static str {
    match error {
        FrameError::TooLarge { size: 0x1603_0000..=0x1603_04ff, .. } => {
            "; this looks like a TLS handshake, but the listener is PLAINTEXT or SASL_PLAINTEXT"
        }
        FrameError::TooLarge { size, .. } if matches!(*size, HTTP_GET | HTTP_POST) => {
            "; this looks like an HTTP request"
        }
        _ => "",
    }
}

/// `GET ` and `POST`, interpreted as frame sizes.
const HTTP_GET: usize = 0x4745_5420;
const HTTP_POST: usize = 0x504f_5354;

/// The reason a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("closed by the client")]
    ByClient,
    #[error("closed by the client in the middle of a request")]
    WithinRequest,
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    #[error("server shutdown")]
    Stopping,
    #[error("the node was killed")]
    Killed,
    #[error("reset by a client fault")]
    Reset,
    #[error("the TLS session keys reached their usage limit")]
    KeyLimitReached,
    #[error("invalid request: {}{}", .0, protocol_hint(.0))]
    InvalidRequest(#[from] FrameError),
    #[error("{api_key} version {version} is not supported on this listener")]
    Unsupported { api_key: ApiKey, version: i16 },
    #[error(
        "a {api_key} request of {size_bytes} bytes exceeds the decoding budget of {budget_bytes} \
         bytes; send fewer or shorter entries per request, or raise socket.request.max.bytes"
    )]
    OverBudget { api_key: ApiKey, size_bytes: usize, budget_bytes: usize },
    #[error("authentication failed: {0}")]
    Unauthenticated(String),
    #[error("closed by the {api_key} handler")]
    ByHandler { api_key: ApiKey },
    #[error("cannot encode the {api_key} response in version {version}: {error}")]
    Encode { api_key: ApiKey, version: i16, error: EncodeError },
    #[error("read failed: {0}")]
    Read(io::Error),
    #[error(transparent)]
    Send(#[from] SendError),
}

impl CloseReason {
    /// Whether a TLS session is ended in an orderly way.
    pub(super) fn allows_close_notify(&self) -> bool {
        !matches!(self, Self::Read(_) | Self::Send(_) | Self::Killed | Self::Reset)
    }
}

impl Connection {
    /// Logs and counts the close.
    pub(super) fn finish(&self, reason: &CloseReason) {
        let (info, counters) = (&self.handle.info, &self.shared.counters);
        match reason {
            CloseReason::InvalidRequest(_)
            | CloseReason::Unsupported { .. }
            | CloseReason::OverBudget { .. }
            | CloseReason::Unauthenticated(_) => {
                let is_request = !matches!(reason, CloseReason::Unauthenticated(_));
                counters.requests_refused.add(u64::from(is_request));
                let (peer, listener) = (info.peer, &info.listener);
                if let Some(LogPermit { suppressed }) =
                    self.shared.log_limiter.try_acquire(Instant::now())
                {
                    tracing::info!(%peer, %listener, suppressed, "closing connection: {reason}");
                } else {
                    tracing::debug!(%peer, %listener, "closing connection: {reason}");
                }
            }
            CloseReason::Send(SendError::Disk { region, error }) => {
                counters.disk_errors.add(1);
                tracing::error!(peer = %info.peer, "closing connection: {reason}");
                self.shared.service.on_disk_error(region, error);
            }
            CloseReason::Encode { .. } => {
                if let Some(LogPermit { suppressed }) =
                    self.shared.log_limiter.try_acquire(Instant::now())
                {
                    tracing::error!(peer = %info.peer, suppressed, "closing connection: {reason}");
                }
            }
            CloseReason::Idle => {
                counters.connections_expired.add(1);
                tracing::debug!(peer = %info.peer, "closing connection: {reason}");
            }
            _ => tracing::debug!(peer = %info.peer, "closing connection: {reason}"),
        }
        self.shared.service.on_close(info, reason);
        match (reason, self.stream.socket()) {
            // If this fails, the client sees an ordinary close.
            (CloseReason::Reset, Ok(socket)) => {
                let _ = set_socket_linger(socket, Some(Duration::ZERO));
            }
            _ => self.drain(),
        }
    }

    /// Discards unread input so that closing the socket does not send a reset.
    fn drain(&self) {
        let Ok(socket) = self.stream.socket() else { return };
        let mut scratch = [0; 4096];
        let mut left = DRAIN_BYTES;
        // `try_read` reads nothing until the runtime has seen the socket become readable.
        while let Ok((_, read @ 1..)) = recv(socket, &mut scratch, RecvFlags::DONTWAIT) {
            left = left.saturating_sub(read);
            if left == 0 {
                return;
            }
        }
    }
}
