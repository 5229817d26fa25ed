//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677).

mod credential;

pub use credential::{ScramCredential, ScramMechanism};
