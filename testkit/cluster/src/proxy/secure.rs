//! Links under TLS: the proxy ends the dialer's TLS and begins another one to the target, so that it reads
//! frames in between as on any other link.
//!
//! To each side it is who the other one is: it shows a dialer the target's own certificate, and the target
//! the dialer's, both out of the nodes' settings, so neither side has to be told of it. What the nodes
//! ask of each other holds as without it: who shows no certificate that the target trusts is refused by
//! it. The certificates are those of the start: what nodes are given later (KIP-226) the proxy does not see.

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
pub(super) type Reads = ReadHalf<Stream>;
pub(super) type Writes = WriteHalf<Stream>;

/// What can be read and written.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// As whom the proxy meets both ends of a link. Clones are the same.
#[derive(Clone)]
pub struct LinkTls {
    accepts: Acceptor,
    /// By who dials.
    connects: Arc<BTreeMap<NodeId, Connector>>,
}

impl fmt::Debug for LinkTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LinkTls")
    }
}

impl LinkTls {
    /// To a node with `target`'s settings, from nodes with these.
    ///
    /// # Errors
    /// Keys and certificates that are not to be read, or do not go together.
    pub fn new<'a>(
        target: &TlsSettings,
        dialers: impl IntoIterator<Item = (NodeId, &'a TlsSettings)>,
    ) -> Result<LinkTls> {
        let accepts = server_config(target).context("the target's TLS")?;
        let mut connects = BTreeMap::new();
        for (node, settings) in dialers {
            let config = client_config(settings);
            let config = config.with_context(|| format!("the TLS of node {node}"))?;
            // Whoever reads a watch keeps its value, also when nobody can change it any more.
            connects.insert(node, Connector::new(watch::channel(config).1));
        }
        let accepts = Acceptor::new(watch::channel(accepts).1);
        Ok(LinkTls { accepts, connects: Arc::new(connects) })
    }

    /// Agrees on keys with who dialed.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
        Ok(Box::new(self.accepts.accept(stream).await?))
    }

    /// Connects to the target as the dialer.
    pub(super) async fn connect(
        &self,
        dialer: Option<NodeId>,
        address: &str,
    ) -> io::Result<Stream> {
        let connector = dialer.and_then(|node| self.connects.get(&node));
        let connector = connector
            .ok_or_else(|| io::Error::other("who is no node has no certificate to go on with"))?;
        let (host, port) = address.rsplit_once(':').ok_or_else(|| {
            io::Error::other(format!("{address} is no address of a host and a port"))
        })?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = port.parse().map_err(io::Error::other)?;
        Ok(Box::new(connector.connect(host, port).await?))
    }
}
