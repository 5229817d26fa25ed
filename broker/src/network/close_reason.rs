//! Why a connection closes, worded for the log.

use std::io;

use protocol::frame::FrameError;
use protocol::{ApiKey, EncodeError};

use super::writer::SendError;

/// Recognizes other protocols from the four bytes that were misread as a frame size.
fn protocol_hint(error: &FrameError) -> &'static str {
    match error {
        FrameError::TooLarge { size: 0x1603_0000..=0x1603_04ff, .. } => {
            "; this looks like a TLS handshake, but the listener is PLAINTEXT"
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
    #[error("closed by the {api_key} handler")]
    ByHandler { api_key: ApiKey },
    #[error("cannot encode the {api_key} response in version {version}: {error}")]
    Encode { api_key: ApiKey, version: i16, error: EncodeError },
    #[error("read failed: {0}")]
    Read(io::Error),
    #[error(transparent)]
    Send(#[from] SendError),
}
