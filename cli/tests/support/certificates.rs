//! Generates the keys and certificates for TLS tests.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use testkit::real::Encryption;

const TEN_DAYS: Duration = Duration::from_secs(10 * 24 * 3600);

/// PEM files of two CAs. `ours` signs `node` and `client`; `theirs` signs `non_replica` and `moved`.
pub struct Certificates {
    dir: tempfile::TempDir,
}

/// Certificate parameters with this common name, valid for the loopback address.
fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("an address");
    // A certificate with the same name as its issuer would look self-signed.
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Certificates {
    pub fn generate() -> Certificates {
        let files = Certificates { dir: tempfile::tempdir().expect("a directory") };
        let signed: [(&str, &[(&str, &str)]); 2] = [
            ("ours", &[("node", "node"), ("client", "client")]),
            // `moved` has the node's name but a different issuer.
            ("theirs", &[("stranger", "stranger"), ("moved", "node")]),
        ];
        for (authority, names) in signed {
            let mut params = named(authority);
            if authority == "theirs" {
                params.not_after = (SystemTime::now() + TEN_DAYS).into();
            }
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let key = KeyPair::generate().expect("a key");
            let certificate = params.self_signed(&key).expect("signed").pem();
            files.write(&format!("{authority}.pem"), &certificate);
            let issuer = Issuer::new(params, key);
            for (name, owner) in names {
                let key = KeyPair::generate().expect("a key");
                let chain = named(owner).signed_by(&key, &issuer).expect("signed").pem();
                files.write(&format!("{name}.key"), &key.serialize_pem());
                files.write(&format!("{name}.crt"), &chain);
                files.write(&format!("{name}.pem"), &format!("{}{chain}", key.serialize_pem()));
            }
        }
        files
    }

    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Makes all nodes use the `node` certificate and trust `ours`.
    pub fn encryption(&self, client_auth: &'static str) -> Encryption {
        Encryption {
            key_store: self.path("node.pem"),
            trust_store: self.path("ours.pem"),
            client_auth,
        }
    }

    /// librdkafka's TLS settings, with the client certificate named `key` if there is one.
    pub fn settings(&self, key: Option<&str>) -> Vec<String> {
        let mut settings = vec![
            "security.protocol=ssl".to_owned(),
            format!("ssl.ca.location={}", self.text("ours.pem")),
        ];
        if let Some(key) = key {
            settings.push(format!("ssl.key.location={}", self.text(&format!("{key}.key"))));
            settings.push(format!("ssl.certificate.location={}", self.text(&format!("{key}.crt"))));
        }
        settings
    }
}
