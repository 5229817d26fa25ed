//! The options and variables with which a command reaches a cluster's brokers or its control API.

use std::path::PathBuf;

use anyhow::{Context, Error, Result, anyhow};
use broker::config::properties;
use clap::Args;
use kafka_tools::{bootstrap_addresses, bootstrap_from_environment};
use testkit::client::{ClientSecurity, ClientTls};
use testkit::real::control::{ControlClient, DEFAULT_ADDRESS};
use testkit::real::error_chain;

const DEFAULT_BROKER: &str = "127.0.0.1:9092";
/// The help text of `--control`.
pub const CONTROL_HELP: &str = "Address of the control API, or its port on loopback \
    [default: $HIGHWATER_CONTROL, or 127.0.0.1:9080]";

/// A client for the control API at `--control`, `HIGHWATER_CONTROL` or the default address.
pub fn control_client(option: Option<&String>) -> ControlClient {
    let variable = std::env::var("HIGHWATER_CONTROL").ok().filter(|value| !value.is_empty());
    ControlClient::new(option.or(variable.as_ref()).map_or(DEFAULT_ADDRESS, String::as_str))
}

/// Addresses and credentials.
#[derive(Debug, Args)]
pub struct ConnectionArguments {
    /// Broker addresses [default: $HIGHWATER_BOOTSTRAP, or 127.0.0.1:9092]
    #[arg(long, visible_alias = "bootstrap-server", value_name = "HOST:PORT,...")]
    bootstrap: Option<String>,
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
        let list = self.bootstrap.clone().or_else(bootstrap_from_environment);
        Ok((bootstrap_addresses(list.as_deref().unwrap_or(DEFAULT_BROKER).trim())?, security))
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
