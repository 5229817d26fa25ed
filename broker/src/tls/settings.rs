//! A listener's `ssl.*` settings, as plain data.

use std::fmt;

/// `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// No client certificate is requested.
    #[default]
    None,
    /// A certificate is checked if the client has one.
    Requested,
    /// Clients must present a trusted certificate.
    Required,
}

/// A private key and its certificate chain, in PEM format.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyStore {
    /// The private key, encrypted or not.
    pub key: String,
    /// The leaf certificate, followed by any intermediates.
    pub chain: String,
    /// `ssl.key.password`, for an encrypted key.
    pub password: Option<String>,
}

impl fmt::Debug for KeyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyStore(hidden)")
    }
}

/// The TLS settings of one listener.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TlsSettings {
    /// This node's identity. Required to accept connections.
    pub key_store: Option<KeyStore>,
    /// Trusted CA certificates, in PEM format.
    pub trusted: Option<String>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// `TLSv1.2`, `TLSv1.3` or both. Empty means both.
    pub protocols: Vec<String>,
    /// Enabled cipher suites, by their Java names. Empty means all that rustls supports.
    pub cipher_suites: Vec<String>,
    /// Whether to verify the peer's host name (`ssl.endpoint.identification.algorithm=https`).
    pub checks_host_names: bool,
    /// `ssl.allow.dn.changes`: whether a reload may change the distinguished name.
    pub may_change_dn: bool,
    /// `ssl.allow.san.changes`: whether a reload may drop subject alternative names.
    pub may_change_san: bool,
    /// The file or configuration key that supplied the key store, for messages.
    pub key_source: String,
    /// The file or configuration key that supplied the trust store, for messages.
    pub trust_source: String,
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSettings")
            .field("key_store", &self.key_store)
            // One file may serve as both stores, so this can contain the private key too.
            .field("trusted", &self.trusted.as_ref().map(|_| controller::config::HIDDEN))
            .field("client_auth", &self.client_auth)
            .field("protocols", &self.protocols)
            .field("cipher_suites", &self.cipher_suites)
            .field("checks_host_names", &self.checks_host_names)
            .field("may_change_dn", &self.may_change_dn)
            .field("may_change_san", &self.may_change_san)
            .field("key_source", &self.key_source)
            .field("trust_source", &self.trust_source)
            .finish()
    }
}
