//! OAUTHBEARER (RFC 7628) with Kafka's default tokens, which are unsecured JWTs (KIP-255).
//!
//! These tokens have no signature, so a client can claim any user. They are for tests only.

mod issuer;
mod message;
mod options;
mod validator;

pub(super) use issuer::TokenIssuer;
pub(super) use message::{ACKNOWLEDGEMENT, InitialResponse};
pub(super) use validator::{TokenRejection, TokenValidator};
