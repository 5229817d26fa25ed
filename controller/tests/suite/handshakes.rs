//! Failed inter-node TLS handshakes are logged once per peer and cause, with a remedy.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use controller::handshake::{Acceptor, Connector};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing::subscriber::DefaultGuard;

/// Captured log output.
#[derive(Clone, Default)]
struct CapturedLogs(Arc<Mutex<Vec<u8>>>);

impl CapturedLogs {
    /// Captures this thread's logs until the guard is dropped.
    fn capture() -> (CapturedLogs, DefaultGuard) {
        let lines = CapturedLogs::default();
        let writer = lines.clone();
        let subscriber =
            tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
        (lines, tracing::subscriber::set_default(subscriber))
    }

    /// Takes the warnings logged so far.
    fn warnings(&self) -> Vec<String> {
        let text = std::mem::take(&mut *self.0.lock().expect("no panic"));
        let text = String::from_utf8(text).expect("text");
        text.lines().filter(|line| line.contains("WARN")).map(str::to_owned).collect()
    }
}

impl Write for CapturedLogs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("no panic").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(security::trust::crypto_provider())
}

/// A test certificate authority.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    roots: Arc<RootCertStore>,
}

impl Authority {
    fn new(name: &str) -> Authority {
        let mut params = CertificateParams::new(vec!["authority".to_owned()]).expect("a name");
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let mut roots = RootCertStore::empty();
        roots.add(params.self_signed(&key).expect("signed").der().clone()).expect("added");
        Authority { issuer: Issuer::new(params, key), roots: Arc::new(roots) }
    }

    /// A server config signed by this CA. With `client_auth` it requires a client certificate.
    fn server(&self, client_auth: bool) -> Arc<ServerConfig> {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        let chain = vec![params.signed_by(&key, &self.issuer).expect("signed").der().clone()];
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("TLS versions");
        let builder = if client_auth {
            let verifier =
                WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider()).build();
            builder.with_client_cert_verifier(verifier.expect("roots"))
        } else {
            builder.with_no_client_auth()
        };
        let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
        Arc::new(builder.with_single_cert(chain, key).expect("matching key"))
    }

    /// A client config that trusts this CA and has no certificate.
    fn client(&self) -> Arc<ClientConfig> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("TLS versions")
            .with_root_certificates(self.roots.clone());
        Arc::new(builder.with_no_client_auth())
    }
}

/// Starts a server that writes one byte per connection, and returns its port.
async fn serve(config: watch::Receiver<Arc<ServerConfig>>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let acceptor = Acceptor::new(config);
    tokio::spawn(async move {
        while let Ok((socket, peer)) = listener.accept().await {
            if let Some(mut stream) = acceptor.accept_node(socket, peer).await {
                let _ = stream.write_all(b"a").await;
                let _ = stream.shutdown().await;
            }
        }
    });
    port
}

/// Connects and reads one byte.
async fn send(connector: &Connector, port: u16) -> io::Result<()> {
    let mut stream = connector.connect("localhost", port).await?;
    stream.read_u8().await.map(|_| ())
}

#[tokio::test]
async fn untrusted_peer_is_logged_once_until_it_recovers() {
    let (lines, _guard) = CapturedLogs::capture();
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let port = serve(watch::channel(ours.server(false)).1).await;
    let (trust, trusted) = watch::channel(theirs.client());
    let connector = Connector::new(trusted);
    for _ in 0..5 {
        let error = send(&connector.clone(), port).await.expect_err("not trusted");
        assert!(error.to_string().contains("ssl.truststore"), "{error}");
    }
    let reported = lines.warnings();
    let here: Vec<_> = reported.iter().filter(|line| line.contains("another node")).collect();
    assert!(here.len() == 1, "{reported:?}");
    assert!(here[0].contains(&format!("localhost:{port}")), "{here:?}");
    assert!(here[0].contains("ssl.truststore"), "{here:?}");
    // The server also logs the rejection once.
    assert!(
        reported.len() == 2 && reported.iter().any(|line| line.contains("inbound")),
        "{reported:?}"
    );

    trust.send_replace(ours.client());
    send(&connector, port).await.expect("trusted now");
    assert!(lines.warnings().is_empty());
    trust.send_replace(theirs.client());
    for _ in 0..3 {
        send(&connector, port).await.expect_err("not trusted");
    }
    assert_eq!(lines.warnings().len(), 1, "logged again after recovery");
}

#[tokio::test]
async fn certificate_rejection_after_handshake_is_logged_once() {
    let (lines, _guard) = CapturedLogs::capture();
    let ours = Authority::new("ours");
    let (config, current_config) = watch::channel(ours.server(true));
    let port = serve(current_config).await;
    let connector = Connector::new(watch::channel(ours.client()).1);
    for _ in 0..5 {
        send(&connector, port).await.expect_err("refused");
    }
    let reported = lines.warnings();
    assert_eq!(reported.len(), 2, "one at each end: {reported:?}");
    assert!(
        reported.iter().any(|line| line.contains("configure ssl.keystore.* on this side")),
        "{reported:?}"
    );
    assert!(reported.iter().any(|line| line.contains("ssl.client.auth")), "{reported:?}");
    config.send_replace(ours.server(false));
    send(&connector, port).await.expect("served");
}

#[tokio::test]
async fn plaintext_peer_is_logged_with_hint() {
    let (lines, _guard) = CapturedLogs::capture();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let _ = socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        }
    });
    let connector = Connector::new(watch::channel(Authority::new("ours").client()).1);
    for _ in 0..3 {
        send(&connector, port).await.expect_err("no TLS");
    }
    let reported = lines.warnings();
    assert!(
        reported.len() == 1 && reported[0].contains("check that the peer uses TLS"),
        "{reported:?}"
    );
}
