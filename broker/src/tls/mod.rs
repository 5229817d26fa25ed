//! The `ssl.*` settings ([`TlsSettings`]) and, with the `host` feature, the rustls configurations
//! built from them. Keys and certificates are PEM (KIP-651), in files or inline. JKS and PKCS12
//! stores are rejected with conversion instructions.

#[cfg(feature = "host")]
mod build;
#[cfg(feature = "host")]
mod certificates;
#[cfg(feature = "host")]
mod error;
#[cfg(feature = "host")]
mod pem;
mod settings;

#[cfg(feature = "host")]
pub(crate) use build::validate;
#[cfg(feature = "host")]
pub use build::{cipher_suite_names, client_config, server_config};
#[cfg(feature = "host")]
pub use certificates::{check_names_kept, date_warnings};
#[cfg(feature = "host")]
pub use error::TlsError;
pub use settings::{ClientAuth, KeyStore, TlsSettings};
