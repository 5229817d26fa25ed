//! Verifies each recorded chain, with the peer as client and as server.

use std::sync::{Arc, LazyLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, Connection, Error, NamedGroup, ServerConfig, ServerConnection,
    SupportedProtocolVersion,
};
use security::trust::{Trust, certified_key, crypto_provider};
use serde_json::Value;

use crate::{assert_differences, lines};

/// The cases that Kafka accepts and Highwater refuses. `docs/reference/kafka-differences.md`
/// explains them.
const STRICTER: &[&str] = &[
    "trusted leaf: expired",
    "trusted leaf: not yet valid",
    "root: malformed key usage",
    "intermediate: malformed key usage",
    "leaf: malformed key usage",
    "leaf: version 4",
    "trusted leaf: version 4",
    "issued by a trusted leaf of version 1",
    "self-issued intermediate of version 1",
    "permitted ip:10.0.0.0/255.0.0.0 for ip:a00::1",
    "root permits example.com for dns:other.org",
    "wildcard common name below constraints as a.other.org",
    "500 names below 500 subtrees",
    "signature: Ed448 Ed448",
    "signature: RSA/1024 SHA256withRSA",
    "signature: RSA/2048 SHA1withRSA",
    "signature: RSASSA-PSS/2048 RSASSA-PSS",
    "signature: EC/256 SHA1withECDSA",
    "signature: EC/256 SHA224withECDSA",
    "key: Ed448",
    "key: RSA/1024",
    "key: RSASSA-PSS/2048",
    "host kafka-1.example.com for dns:*.*.com",
    "host kafka-1.example.com for dns:kafka-1.*.com",
];
/// The cases that Kafka refuses and Highwater accepts.
const LAXER: &[&str] = &[
    "root: malformed date",
    "root: short date",
    "trusted leaf: critical malformed key usage",
    "excluded ip:10.0.0.0/255.0.0.0 for ip:a00::1",
    "excluded ip:fd00::/ff00:: for ip:253.0.0.1",
    "host kafka_1 for dns:kafka_1",
];

#[derive(Clone)]
struct Case {
    name: String,
    trusted: Vec<CertificateDer<'static>>,
    chain: Vec<CertificateDer<'static>>,
    key: Vec<u8>,
    host: Option<String>,
    /// Whether Kafka accepts the peer as a client, and as a server.
    verdicts: [bool; 2],
    version: &'static SupportedProtocolVersion,
    provider: Arc<CryptoProvider>,
}

static CASES: LazyLock<Vec<Case>> = LazyLock::new(|| {
    let (mut blobs, mut cases) = (Vec::new(), Vec::new());
    for line in lines(include_str!("../../../testdata/tls/chains.jsonl")) {
        if let Some(der) = line["der"].as_str() {
            blobs.push(STANDARD.decode(der).unwrap());
            continue;
        }
        let blob = |number: &Value| blobs[number.as_u64().unwrap() as usize].clone();
        let list = |key: &str| line[key].as_array().unwrap().iter().map(blob).map(Into::into);
        cases.push(Case {
            name: line["name"].as_str().unwrap().to_owned(),
            trusted: list("trusted").collect(),
            chain: list("chain").collect(),
            key: blob(&line["key"]),
            host: line["host"].as_str().map(str::to_owned),
            verdicts: ["client", "server"].map(|role| line[role].as_bool().unwrap()),
            version: &TLS13,
            provider: Arc::new(crypto_provider()),
        });
    }
    cases
});

fn case(name: &str) -> Case {
    CASES.iter().find(|case| case.name == name).expect(name).clone()
}

impl Case {
    fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.key.clone().into())
    }

    fn trust(&self) -> Result<Trust, Error> {
        Trust::new(self.trusted.clone(), self.provider.clone())
    }

    /// Presents the chain without any check of it, as a peer may.
    fn identity(&self) -> Result<Arc<SingleCertAndKey>, Error> {
        let key = self.provider.key_provider.load_private_key(self.private_key())?;
        Ok(Arc::new(CertifiedKey::new(self.chain.clone(), key).into()))
    }

    fn server_name(&self) -> ServerName<'static> {
        self.host.clone().unwrap_or("unchecked".to_owned()).try_into().unwrap()
    }

    /// The verdicts on this peer as a client and as a server. Only a handshake uses its key.
    fn results(&self) -> [Result<(), Error>; 2] {
        if self.name.starts_with("key: ") {
            return self.handshakes();
        }
        let (leaf, others, now) = (&self.chain[0], &self.chain[1..], UnixTime::now());
        let client = || self.trust()?.clients(true)?.verify_client_cert(leaf, others, now);
        let server = || {
            let verifier = self.trust()?.servers(self.host.is_some())?;
            verifier.verify_server_cert(leaf, others, &self.server_name(), &[], now)
        };
        [client().map(drop), server().map(drop)]
    }

    fn handshakes(&self) -> [Result<(), Error>; 2] {
        let valid = case("leaf: unchanged");
        [self.handshake(self, &valid), self.handshake(&valid, self)]
    }

    fn handshake(&self, client: &Case, server: &Case) -> Result<(), Error> {
        let server_config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[self.version])?
            .with_client_cert_verifier(client.trust()?.clients(true)?)
            .with_cert_resolver(server.identity()?);
        let client_config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[self.version])?
            .dangerous()
            .with_custom_certificate_verifier(server.trust()?.servers(server.host.is_some())?)
            .with_client_cert_resolver(client.identity()?);
        let mut peers: [Connection; 2] = [
            ClientConnection::new(client_config.into(), server.server_name())?.into(),
            ServerConnection::new(server_config.into())?.into(),
        ];
        while peers.iter().any(|peer| peer.is_handshaking()) {
            let mut bytes = Vec::new();
            peers[0].write_tls(&mut bytes).unwrap();
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                peers[1].read_tls(&mut rest).unwrap();
                peers[1].process_new_packets()?;
            }
            peers.reverse();
        }
        Ok(())
    }
}

#[test]
fn chains_get_kafkas_verdict() {
    let (mut stricter, mut laxer) = (Vec::new(), Vec::new());
    for case in CASES.iter() {
        for (result, is_accepted) in case.results().into_iter().zip(case.verdicts) {
            match (result, is_accepted) {
                (Err(_), true) => stricter.push(case.name.clone()),
                (Ok(()), false) => laxer.push(case.name.clone()),
                _ => {}
            }
        }
    }
    assert!(CASES.len() > 600);
    assert_differences(&laxer, LAXER);
    assert_differences(&stricter, STRICTER);
}

#[test]
fn every_key_type_signs_and_is_verified_in_both_versions() {
    for name in ["key: EC/256", "key: EC/384", "key: EC/521", "key: RSA/2048", "leaf: version 1"] {
        for version in [&TLS12, &TLS13] {
            let own = Case { version, ..case(name) };
            assert_eq!(own.handshakes(), [Ok(()), Ok(())], "{name} {version:?}");
            assert!(certified_key(own.chain.clone(), own.private_key(), &own.provider).is_ok());

            let stolen = Case { key: case("key: another EC/521").key, ..own };
            assert!(stolen.handshakes().iter().all(Result::is_err), "{name} {version:?}");
            let paired =
                certified_key(stolen.chain.clone(), stolen.private_key(), &stolen.provider);
            assert!(matches!(paired, Err(Error::InconsistentKeys(_))), "{name}");
        }
    }
}

#[test]
fn keys_can_be_exchanged_on_p_521() {
    let mut provider = crypto_provider();
    provider.kx_groups.retain(|group| group.name() == NamedGroup::secp521r1);
    let exchange = provider.kx_groups[0].start().unwrap();
    assert!(exchange.complete(&[4; 133]).is_err(), "the point is not on the curve");
    let own = Case { provider: Arc::new(provider), ..case("leaf: unchanged") };
    assert_eq!(own.handshakes(), [Ok(()), Ok(())]);
}

#[test]
fn a_refusal_names_its_cause() {
    for (name, cause) in [
        ("missing intermediate", "UnknownIssuer"),
        ("cycle", "UnknownIssuer"),
        ("root with another key", "BadSignature"),
        ("leaf: expired", "Expired"),
        ("unordered with expired intermediate", "Expired"),
        ("intermediate: not yet valid", "NotValidYet"),
        ("root: CA:false", "not a CA"),
        ("intermediate: key usage [0]", "keyCertSign"),
        ("leaf: key usage [2]", "digitalSignature"),
        ("leaf: extended key usage 1.3.6.1.5.5.7.3.3", "InvalidPurpose"),
        ("leaf: critical unknown extension", "UnhandledCriticalExtension"),
        ("path length 0 above CN=a", "path length"),
        ("permitted dns:example.com for CN=admin", "name constraints"),
        ("policies p1 r0|p2", "explicit policy"),
        ("signature: RSA/2048 SHA1withRSA", "SHA-1"),
        ("many possible issuers", "too many possible issuers"),
        ("10 intermediates, ordered true", "more than 10"),
    ] {
        for result in case(name).results() {
            let error = format!("{:?}", result.expect_err(name));
            assert!(error.contains(cause), "{name}: {error}");
        }
    }
}
