//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), without channel binding, as in Kafka.

mod bootstrap;
mod credential;
mod exchange;
mod password;

pub use bootstrap::{UserCredential, UserCredentialError};
pub use credential::{ScramCredential, ScramMechanism};
pub(crate) use exchange::{Challenge, ClientFirst, ScramClient};
pub(crate) use password::Password;

/// A new salt for a credential.
#[cfg(feature = "host")]
pub fn random_salt() -> Vec<u8> {
    rand::random::<[u8; 24]>().to_vec()
}

/// A new nonce for one exchange.
#[cfg(feature = "host")]
pub fn random_nonce() -> String {
    format!("{:032x}", rand::random::<u128>())
}
