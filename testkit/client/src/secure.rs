//! The plain client's socket, under TLS where it is asked for: the same configuration as nodes have, made of
//! PEM files.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use broker::tls::{KeyStore, TlsSettings, client_config};
use controller::handshake::explained;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// Whom a client under TLS trusts, and who it says it is. Clones are the same.
#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
}

impl ClientTls {
    /// Trusts the certificates in a PEM file, and shows the one of `key_store` (a private key, its certificate,
    /// and those that lead to one that brokers trust) to brokers that ask for it.
    ///
    /// # Errors
    /// Files that cannot be read, or are not what they should be.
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
        let config = client_config(&settings)
            .with_context(|| format!("no TLS with what {} has", trusted.display()))?;
        Ok(ClientTls { config })
    }

    /// Agrees on keys with `host`.
    pub(super) fn connect(&self, host: &str, mut socket: TcpStream) -> Result<Socket> {
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name =
            ServerName::try_from(host.clone()).with_context(|| format!("no name: {host}"))?;
        let mut connection = ClientConnection::new(Arc::clone(&self.config), name)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut socket).map_err(|error| in_words(&error))?;
        }
        Ok(Socket::Tls(Box::new(StreamOwned::new(connection, socket))))
    }
}

fn in_words(error: &io::Error) -> anyhow::Error {
    let of_tls = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    match of_tls {
        Some(of_tls) => anyhow::anyhow!("no TLS: {}", explained(of_tls)),
        None => anyhow::anyhow!("no TLS: {error}"),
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

    fn write_vectored(&mut self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.write_vectored(parts),
            Socket::Tls(stream) => stream.write_vectored(parts),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Socket::Plain(stream) => stream.flush(),
            Socket::Tls(stream) => stream.flush(),
        }
    }
}
