//! The `ssl.*` settings ([`TlsSettings`]) and, with the `host` feature, the rustls configurations
//! built from them. The settings hold PEM (KIP-651); the `security` crate converts other stores.

#[cfg(feature = "host")]
mod build;
#[cfg(feature = "host")]
mod certificates;
#[cfg(feature = "host")]
mod error;
mod settings;

#[cfg(feature = "host")]
pub use build::{cipher_suite_names, client_config, server_config};
#[cfg(feature = "host")]
pub(crate) use build::{unavailable_options, validate};
#[cfg(feature = "host")]
pub use certificates::{check_names_kept, date_warnings, own_subject, subject_of};
#[cfg(feature = "host")]
pub use error::TlsError;
pub use settings::{ClientAuth, KeyStore, TlsSettings};
