//! TLS termination, which lets the proxy parse frames on encrypted links.
//!
//! The proxy presents the target's certificate to the dialer and the dialer's to the target, taking
//! both from the nodes' settings. Neither needs to trust the proxy, and the target still rejects
//! untrusted certificates. A peer thereby gets a node's principal, so it must have one already.
//! Certificates are loaded once, so the proxy does not follow dynamic updates (KIP-226).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;

use anyhow::{Context, Result};
use broker::tls::{ClientAuth, TlsSettings, client_config, own_subject, server_config, subject_of};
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
    /// The subjects of the dialers' certificates, with `None` for a dialer that has none. Unset if
    /// the target requests no certificate.
    subjects: Option<Arc<BTreeSet<Option<String>>>>,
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
        let (mut connectors, mut subjects) = (BTreeMap::new(), BTreeSet::new());
        for (node, settings) in dialers {
            subjects.insert(own_subject(settings));
            let config = client_config(settings);
            let config = config.with_context(|| format!("invalid TLS settings for node {node}"))?;
            // A watch receiver keeps its value after the sender is dropped.
            connectors.insert(node, Connector::new(watch::channel(config).1));
        }
        let acceptor = Acceptor::new(watch::channel(acceptor).1);
        let subjects = (target.client_auth != ClientAuth::None).then(|| Arc::new(subjects));
        Ok(LinkTls { acceptor, connectors: Arc::new(connectors), subjects })
    }

    /// Performs the server handshake with the dialer.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
        let stream = self.acceptor.accept(stream).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let subject = certificate.and_then(|certificate| subject_of(certificate));
        if self.subjects.as_ref().is_some_and(|subjects| !subjects.contains(&subject)) {
            return Err(io::Error::other("the peer does not have the certificate of a node"));
        }
        Ok(Box::new(stream))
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

#[cfg(test)]
mod tests {
    use broker::config::client_tls_settings;
    use tokio::net::TcpListener;

    use super::*;
    use crate::Encryption;

    #[tokio::test]
    async fn only_a_peer_with_the_subject_of_a_node_is_relayed_as_that_node() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let encryption = Encryption::make(directory.path())?;
        let settings = |file: &str| {
            let key_store = directory.path().join(file);
            let mut keys = BTreeMap::new();
            Encryption { key_store, ..encryption.clone() }
                .settings(&mut |key, value| drop(keys.insert(key.to_owned(), value.to_owned())));
            client_tls_settings(&keys).unwrap()
        };
        let (node, client) = (settings("node.pem"), settings("client.pem"));
        let anonymous = TlsSettings { key_store: None, ..client.clone() };
        let target = TlsSettings { client_auth: ClientAuth::Requested, ..node.clone() };
        let link = LinkTls::new(&target, [(2, &node)])?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        for (peer, is_relayed) in [(&node, true), (&client, false), (&anonymous, false)] {
            let connector = Connector::new(watch::channel(client_config(peer)?).1);
            let accept = async { link.accept(listener.accept().await?.0).await };
            let (accepted, _connected) = tokio::join!(accept, connector.connect("127.0.0.1", port));
            let refusal = accepted.err().map(|error| error.to_string());
            let expected = "the peer does not have the certificate of a node";
            assert_eq!(refusal.as_deref(), (!is_relayed).then_some(expected));
        }
        Ok(())
    }
}
