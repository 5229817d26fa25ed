//! SaslHandshake and SaslAuthenticate outside an authentication exchange, which the network layer
//! conducts. Both fail with `ILLEGAL_SASL_STATE`.

use protocol::ErrorCode;
use protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};

pub(super) fn handshake() -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() }
}

pub(super) fn authenticate() -> SaslAuthenticateResponse {
    let message = "the connection is already authenticated, or its listener does not use SASL";
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(message.to_owned()),
        ..Default::default()
    }
}
