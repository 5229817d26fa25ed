//! TLS options for commands that connect to a cluster as a client.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use testkit::client::ClientTls;

/// Client TLS options.
#[derive(Debug, Args)]
pub struct TlsArguments {
    /// Connect with TLS, trusting the CA certificates in this PEM file.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// PEM file with the private key and certificate chain for client authentication.
    #[arg(long, value_name = "FILE", requires = "ca")]
    certificate: Option<PathBuf>,
}

impl TlsArguments {
    /// Loads the TLS configuration, or returns `None` for plaintext.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn read(&self) -> Result<Option<ClientTls>> {
        let certificate = self.certificate.as_deref();
        self.ca.as_ref().map(|ca| ClientTls::from_files(ca, certificate)).transpose()
    }
}
