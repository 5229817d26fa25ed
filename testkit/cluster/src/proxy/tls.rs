//! TLS termination, which lets the proxy parse frames on encrypted links.
//!
//! The proxy presents the target's certificate to the dialer and the dialer's to the target, taking
//! both from the nodes' settings. Neither needs to trust the proxy, and the target still rejects
//! untrusted certificates. Certificates are loaded once, so the proxy does not follow dynamic
//! updates (KIP-226).

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;

use anyhow::{Context, Result};
use broker::tls::{TlsSettings, client_config, server_config};
use controller::handshake::{Acceptor, Connector};
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::NodeId;

/// A connection, encrypted or not.
pub(super) type Stream = Box<dyn Duplex>;
pub(super) type Reader = ReadHalf<Stream>;
pub(super) type Writer = WriteHalf<Stream>;

/// A bidirectional byte stream.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The TLS identities that the proxy presents to the two ends of a link.
#[derive(Clone)]
pub struct LinkTls {
    acceptor: Acceptor,
    /// Keyed by the dialing node.
    connectors: Arc<BTreeMap<NodeId, Connector>>,
}

impl fmt::Debug for LinkTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LinkTls")
    }
}

impl LinkTls {
    /// Loads the identities of a target and of the nodes that connect to it.
    ///
    /// # Errors
    /// A key or certificate is unreadable, or they do not match.
    pub fn new<'a>(
        target: &TlsSettings,
        dialers: impl IntoIterator<Item = (NodeId, &'a TlsSettings)>,
    ) -> Result<LinkTls> {
        let acceptor = server_config(target).context("invalid TLS settings for the target")?;
        let mut connectors = BTreeMap::new();
        for (node, settings) in dialers {
            let config = client_config(settings);
            let config = config.with_context(|| format!("invalid TLS settings for node {node}"))?;
            // A watch receiver keeps its value after the sender is dropped.
            connectors.insert(node, Connector::new(watch::channel(config).1));
        }
        let acceptor = Acceptor::new(watch::channel(acceptor).1);
        Ok(LinkTls { acceptor, connectors: Arc::new(connectors) })
    }

    /// Performs the server handshake with the dialer.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
        Ok(Box::new(self.acceptor.accept(stream).await?))
    }

    /// Connects to the target as the dialer.
    pub(super) async fn connect(
        &self,
        dialer: Option<NodeId>,
        address: &str,
    ) -> io::Result<Stream> {
        let connector = dialer.and_then(|node| self.connectors.get(&node));
        let connector = connector.ok_or_else(|| {
            io::Error::other("no client certificate for a peer that is not a node")
        })?;
        let (host, port) = address.rsplit_once(':').ok_or_else(|| {
            io::Error::other(format!("invalid address {address}; expected HOST:PORT"))
        })?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = port.parse().map_err(io::Error::other)?;
        Ok(Box::new(connector.connect(host, port).await?))
    }
}
