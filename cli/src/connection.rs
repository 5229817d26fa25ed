//! The options of `health` and `check` that say how to reach a cluster.

use std::path::PathBuf;

use anyhow::{Context, Error, Result, anyhow};
use broker::config::properties;
use clap::Args;
use kafka_tools::bootstrap_addresses;
use testkit::client::{ClientSecurity, ClientTls};
use testkit::real::error_chain;

/// Addresses and credentials.
#[derive(Debug, Args)]
pub struct ConnectionArguments {
    /// Broker addresses
    #[arg(
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT,...",
        default_value = "127.0.0.1:9092"
    )]
    bootstrap: String,
    /// Connect with TLS, trusting the CA certificates in this PEM file.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// PEM file with the private key and certificate chain for client authentication.
    #[arg(long, value_name = "FILE", requires = "ca")]
    certificate: Option<PathBuf>,
    /// Kafka client properties file with `security.protocol` and the `ssl.*` and `sasl.*` settings.
    #[arg(long, value_name = "FILE", conflicts_with = "ca")]
    command_config: Option<PathBuf>,
}

impl ConnectionArguments {
    /// Returns the addresses, and how to secure a connection to them.
    ///
    /// # Errors
    /// An address is invalid, or a file is unreadable or invalid.
    pub fn read(&self) -> Result<(Vec<String>, ClientSecurity)> {
        let mut security = ClientSecurity::default();
        if let Some(path) = &self.command_config {
            let option = || format!("--command-config {}", path.display());
            let settings = properties::read_file(path).with_context(option)?;
            security = ClientSecurity::from_properties(&settings).with_context(option)?;
        }
        if let Some(ca) = &self.ca {
            security.tls = Some(ClientTls::from_files(ca, self.certificate.as_deref())?);
        }
        Ok((bootstrap_addresses(self.bootstrap.trim())?, security))
    }

    /// Adds the option that takes the SASL settings to an error that names them.
    pub fn explain(&self, error: Error) -> Error {
        let text = error_chain(&*error);
        if self.command_config.is_some() || !text.contains("requires SASL") {
            return error;
        }
        anyhow!("{text}; put these settings in a file, and pass it with --command-config FILE")
    }
}
