//! TLS for a whole cluster: a listener `SSL` for clients beside the plain one, which brokers reach each
//! other by too, and a controller listener under TLS. Who has no certificates gets some made.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use testkit_client::ClientTls;

/// Whom all nodes of a test are reached at.
const HOST: &str = "127.0.0.1";
const AUTHORITY: &str = "authority.pem";
const NODE: &str = "node.pem";
const CLIENT: &str = "client.pem";

/// The PEM files of an encrypted cluster. All nodes share them; their certificate is for `127.0.0.1`.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// A private key, its certificate, and those that lead to a trusted one.
    pub key_store: PathBuf,
    /// The certificates that nodes trust.
    pub trust_store: PathBuf,
    /// `ssl.client.auth`.
    pub client_auth: &'static str,
}

impl Encryption {
    /// Makes an authority in a folder, and what it signed for: the nodes (`node.pem`), and a client
    /// (`client.pem`), each a private key and its certificate. `authority.pem` is what everybody trusts.
    /// Who has no certificate of the authority is refused.
    ///
    /// # Errors
    /// When the folder cannot be written to.
    pub fn make(folder: &Path) -> Result<Encryption> {
        let mut authority = named("authority")?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate()?;
        let trusted = authority.self_signed(&key)?.pem();
        let issuer = Issuer::new(authority, key);
        let write = |name: &str, text: String| -> Result<PathBuf> {
            let path = folder.join(name);
            std::fs::write(&path, text)
                .with_context(|| format!("cannot write {}", path.display()))?;
            Ok(path)
        };
        let signed = |name: &str, owner: &str| {
            let key = KeyPair::generate()?;
            let certificate = named(owner)?.signed_by(&key, &issuer)?.pem();
            write(name, format!("{}{certificate}", key.serialize_pem()))
        };
        let (key_store, _) = (signed(NODE, "node")?, signed(CLIENT, "client")?);
        let trust_store = write(AUTHORITY, trusted)?;
        Ok(Encryption { key_store, trust_store, client_auth: "required" })
    }

    /// What the testkit's own client reaches such a cluster with: as one of its nodes.
    ///
    /// # Errors
    /// Files that are not what they should be.
    pub fn for_clients(&self) -> Result<ClientTls> {
        ClientTls::from_files(&self.trust_store, Some(&self.key_store))
    }

    /// The settings of a node that make it so. `plain`, `ssl` and `control` are `host:port`.
    pub(super) fn settings(
        &self,
        plain: &str,
        ssl: &str,
        control: &str,
    ) -> Vec<(&'static str, String)> {
        let brokers = format!("PLAINTEXT://{plain},SSL://{ssl}");
        vec![
            ("listeners", format!("{brokers},CONTROLLER://{control}")),
            ("advertised.listeners", brokers),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:SSL".into()),
            ("inter.broker.listener.name", "SSL".into()),
            ("ssl.keystore.type", "PEM".into()),
            ("ssl.keystore.location", self.key_store.display().to_string()),
            ("ssl.truststore.type", "PEM".into()),
            ("ssl.truststore.location", self.trust_store.display().to_string()),
            ("ssl.client.auth", self.client_auth.into()),
        ]
    }
}

/// What a certificate shall say: its owner's name, and the address of all.
fn named(owner: &str) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(vec![HOST.to_owned()])?;
    // Owners with one name would look as if each had signed for itself.
    params.distinguished_name.push(DnType::CommonName, owner);
    Ok(params)
}
