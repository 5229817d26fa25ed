//! Errors from loading keys and certificates.

use controller::handshake::explain_error;
use security::stores::StoreError;

/// An error in the TLS settings.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A listener has no key.
    #[error("a listener with TLS needs a private key and a certificate")]
    NoKey,
    /// A trust store is required but not configured.
    #[error("there are no trusted certificates")]
    NothingTrusted,
    /// PEM data is malformed or lacks the expected item.
    #[error("{0}")]
    Pem(String),
    /// The private key cannot be decrypted.
    #[error("the private key cannot be decrypted: {0}")]
    Password(String),
    /// An unsupported protocol version or cipher suite.
    #[error("{name} is not one of {}", .allowed.join(", "))]
    Unknown {
        /// The configured name.
        name: String,
        /// The supported names.
        allowed: Vec<String>,
    },
    /// A reloaded certificate changes the node's identity.
    #[error("{0}")]
    Names(String),
    /// rustls rejected the combination of key, certificates and options.
    #[error("{}", explain_error(.0))]
    Rustls(#[from] rustls::Error),
}

impl From<StoreError> for TlsError {
    fn from(error: StoreError) -> TlsError {
        match error {
            StoreError::KeyPassword(reason) => TlsError::Password(reason),
            other => TlsError::Pem(other.to_string()),
        }
    }
}

impl TlsError {
    /// Whether a store is missing, as opposed to invalid.
    pub fn is_missing(&self) -> bool {
        matches!(self, TlsError::NoKey | TlsError::NothingTrusted)
    }
}
