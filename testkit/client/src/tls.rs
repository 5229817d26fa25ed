//! Client TLS configuration from PEM files, and a socket that is either plaintext or TLS.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use broker::tls::{KeyStore, TlsSettings, client_config};
use controller::handshake::explain_error;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// Trusted certificates and an optional client identity. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
}

impl ClientTls {
    /// Trusts the certificates in the PEM file `trusted`. For mutual TLS, `key_store` is a PEM file
    /// with the client's private key and certificate chain.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn from_files(trusted: &Path, key_store: Option<&Path>) -> Result<ClientTls> {
        let read = |path: &Path| {
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        let key_store = match key_store {
            Some(path) => {
                let text = read(path)?;
                Some(KeyStore { key: text.clone(), chain: text, password: None })
            }
            None => None,
        };
        let settings = TlsSettings {
            key_store,
            trusted: Some(read(trusted)?),
            checks_host_names: true,
            ..TlsSettings::default()
        };
        ClientTls::from_settings(&settings).with_context(|| {
            format!("invalid TLS configuration with CA file {}", trusted.display())
        })
    }

    /// Uses the stores, protocols and host name verification of `settings`.
    ///
    /// # Errors
    /// Fails if a store is invalid.
    pub fn from_settings(settings: &TlsSettings) -> Result<ClientTls> {
        Ok(ClientTls { config: client_config(settings)? })
    }

    /// Performs the TLS handshake with `host`.
    pub(super) fn connect(&self, host: &str, mut socket: TcpStream) -> Result<Socket> {
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host.clone())
            .with_context(|| format!("invalid TLS server name: {host}"))?;
        let mut connection = ClientConnection::new(Arc::clone(&self.config), name)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut socket).map_err(handshake_error)?;
        }
        Ok(Socket::Tls(Box::new(StreamOwned::new(connection, socket))))
    }
}

/// Explains a TLS error. In TLS 1.3, a refused client certificate only fails the first read.
pub(super) fn explain_tls(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref::<rustls::Error>().map(explain_error)
}

fn handshake_error(error: io::Error) -> anyhow::Error {
    match explain_tls(&error) {
        Some(cause) => anyhow::anyhow!("TLS handshake failed: {cause}"),
        None => anyhow::Error::new(error).context("TLS handshake failed"),
    }
}

/// A connection to a broker.
#[derive(Debug)]
pub(super) enum Socket {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.read(buffer),
            Socket::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.write(bytes),
            Socket::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Socket::Plain(stream) => stream.flush(),
            Socket::Tls(stream) => stream.flush(),
        }
    }
}
