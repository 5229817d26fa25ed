//! Certificates for a cluster with TLS. Its controller listeners use TLS, and an additional `SSL`
//! listener serves clients and inter-broker traffic.

use std::path::{Path, PathBuf};

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use testkit_client::ClientTls;

/// The subject alternative name of all generated certificates.
const HOST: &str = "127.0.0.1";
const AUTHORITY: &str = "authority.pem";
const NODE: &str = "node.pem";
const CLIENT: &str = "client.pem";

/// The PEM files of an encrypted cluster. All nodes share them; their certificate is for `127.0.0.1`.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// A private key and its certificate chain.
    pub key_store: PathBuf,
    /// The certificates that nodes trust.
    pub trust_store: PathBuf,
    /// `ssl.client.auth`.
    pub client_auth: &'static str,
}

impl Encryption {
    /// Generates a CA (`authority.pem`) in `directory`, and a key and signed certificate each for
    /// the nodes (`node.pem`) and a client (`client.pem`). Client authentication is required. Only
    /// their owner can read the files.
    ///
    /// # Errors
    /// The directory is not writable, or has a file of one of those names that Highwater did not write.
    pub fn make(directory: &Path) -> Result<Encryption> {
        let mut authority = named("authority")?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate()?;
        let trusted = authority.self_signed(&key)?.pem();
        let issuer = Issuer::new(authority, key);
        let write = |name: &str, text: String| -> Result<PathBuf> {
            let path = directory.join(name);
            crate::generated_file::write(&path, &text)?;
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

    /// A TLS configuration for the test client, which authenticates with the nodes' certificate.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn for_clients(&self) -> Result<ClientTls> {
        ClientTls::from_files(&self.trust_store, Some(&self.key_store))
    }

    /// Passes a node's `ssl.*` settings to `set`.
    pub(crate) fn settings(&self, set: &mut dyn FnMut(&str, &str)) {
        set("ssl.keystore.type", "PEM");
        set("ssl.keystore.location", &self.key_store.to_string_lossy());
        set("ssl.truststore.type", "PEM");
        set("ssl.truststore.location", &self.trust_store.to_string_lossy());
        set("ssl.client.auth", self.client_auth);
    }
}

/// Parameters for a certificate with the given common name.
fn named(owner: &str) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(vec![HOST.to_owned()])?;
    // If subject and issuer had the same name, the certificate would appear self-signed.
    params.distinguished_name.push(DnType::CommonName, owner);
    Ok(params)
}
