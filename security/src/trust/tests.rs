//! Tests with the certificates in `testdata/tls`, which OpenSSL wrote.

use std::time::Duration;

use super::*;
use crate::stores::pem;

/// The years 1970, 2080 and 2280. The certificates are valid for a century.
const BEFORE: u64 = 0;
const DURING: u64 = 110;
const AFTER: u64 = 310;

fn certificates(names: &str) -> Vec<CertificateDer<'static>> {
    let read = |name| {
        let path = format!("{}/../testdata/tls/{name}.crt", env!("CARGO_MANIFEST_DIR"));
        pem::certificates(&std::fs::read_to_string(path).unwrap(), "").unwrap()
    };
    names.split(' ').flat_map(read).collect()
}

fn trust(names: &str) -> Trust {
    Trust::new(certificates(names), Arc::new(crypto_provider())).unwrap()
}

fn time(years: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(years * 365 * 24 * 3600))
}

fn server_at(years: u64, chain: &str, trusted: &str, host: Option<&str>) -> Result<(), Error> {
    let (chain, name) = (certificates(chain), host.unwrap_or("unchecked").try_into().unwrap());
    let verifier = trust(trusted).servers(host.is_some()).unwrap();
    verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], time(years)).map(drop)
}

fn server(chain: &str, trusted: &str, host: Option<&str>) -> Result<(), Error> {
    server_at(DURING, chain, trusted, host)
}

fn client(chain: &[CertificateDer<'_>], trusted: &str) -> Result<(), Error> {
    let verifier = trust(trusted).clients(true).unwrap();
    verifier.verify_client_cert(&chain[0], &chain[1..], time(DURING)).map(drop)
}

/// Chains with the common name `localhost`, and a trust store that accepts each.
const ACCEPTED: [(&str, &str); 7] = [
    ("v1", "ca"),
    ("v1-below-intermediate intermediate", "ca"),
    ("v1-self-signed", "v1-self-signed"),
    ("self-signed", "self-signed"),
    ("marked-as-ca", "ca"),
    ("common-name", "ca"),
    ("common-name", "common-name"),
];

#[test]
fn certificates_that_java_accepts_are_accepted() {
    for (chain, trusted) in ACCEPTED {
        assert_eq!(server(chain, trusted, Some("LOCALHOST")), Ok(()), "{chain}");
        assert_eq!(server(chain, trusted, None), Ok(()), "{chain}");
        assert_eq!(client(&certificates(chain), trusted), Ok(()), "{chain}");
    }
}

#[test]
fn they_still_need_trust_valid_dates_and_the_host_name() {
    for (chain, trusted) in ACCEPTED {
        // The impostor has the name of the CA, but another key.
        assert!(server(chain, "impostor", None).is_err(), "{chain}");
        assert!(client(&certificates(chain), "impostor").is_err(), "{chain}");
        for years in [BEFORE, AFTER] {
            assert!(server_at(years, chain, trusted, None).is_err(), "{chain}");
        }
        for host in ["elsewhere", "127.0.0.1", "a.localhost"] {
            assert!(server(chain, trusted, Some(host)).is_err(), "{chain} {host}");
        }
    }
}

#[test]
fn the_common_name_does_not_count_beside_a_dns_name() {
    assert_eq!(server("node", "ca", Some("localhost")), Ok(()));
    assert!(server("node", "ca", Some("node")).is_err());
}

#[test]
fn only_a_ca_can_issue_and_only_within_its_constraints() {
    for (chain, trusted) in [
        ("v1-below-intermediate", "ca"),
        ("v1-below-node node", "ca"),
        ("v1-below-node", "node"),
        ("v1-below-v1 v1", "ca"),
        ("v1-below-constrained constrained", "ca"),
        ("v1-too-deep too-deep intermediate", "ca"),
        ("self-signed self-signed", "ca"),
    ] {
        assert!(client(&certificates(chain), trusted).is_err(), "{chain}");
        assert!(server(chain, trusted, None).is_err(), "{chain}");
    }
    assert!(server("v1-below-constrained", "constrained", Some("localhost")).is_err());
}

#[test]
fn extended_key_usage_is_enforced() {
    assert_eq!(server("server-only", "ca", None), Ok(()));
    let error = CertificateError::InvalidPurpose.into();
    assert_eq!(client(&certificates("server-only"), "ca"), Err(error));
}

#[test]
fn a_changed_certificate_is_rejected() {
    let mut der = certificates("v1")[0].to_vec();
    let at = der.windows(9).position(|bytes| bytes == b"localhost").unwrap();
    der[at] = b'v';
    assert!(client(&[der.into()], "ca").is_err());
}

/// Runs a handshake in memory with a server that presents `v1.crt` and signs with `key`.
fn handshake(key: &str, version: &'static rustls::SupportedProtocolVersion) -> Result<(), Error> {
    let provider = Arc::new(crypto_provider());
    let key = provider.key_provider.load_private_key(pem::private_key(key, None).unwrap())?;
    let identity = SingleCertAndKey::from(CertifiedKey::new(certificates("v1"), key));
    let server = rustls::ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[version])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(identity));
    let client = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])?
        .dangerous()
        .with_custom_certificate_verifier(trust("ca").servers(true)?)
        .with_no_client_auth();
    let name = "localhost".try_into().unwrap();
    let mut peers: [rustls::Connection; 2] = [
        rustls::ClientConnection::new(client.into(), name)?.into(),
        rustls::ServerConnection::new(server.into())?.into(),
    ];
    while peers.iter().any(|peer| peer.is_handshaking()) {
        let mut bytes = Vec::new();
        peers[0].write_tls(&mut bytes).unwrap();
        peers[1].read_tls(&mut &bytes[..]).unwrap();
        peers[1].process_new_packets()?;
        peers.reverse();
    }
    Ok(())
}

#[test]
fn a_version_1_certificate_is_useless_without_its_key() {
    for version in rustls::ALL_VERSIONS {
        assert_eq!(handshake(include_str!("../../../testdata/tls/v1.key"), version), Ok(()));
        let other = handshake(include_str!("../../../testdata/tls/common-name.key"), version);
        assert_eq!(other, Err(CertificateError::BadSignature.into()));
    }
}

#[test]
fn both_ends_of_the_validity_period_are_inclusive() {
    use x509_cert::der::Decode;
    let chain = certificates("v1");
    let validity = x509_cert::Certificate::from_der(&chain[0]).unwrap().tbs_certificate.validity;
    let [first, last] = [validity.not_before, validity.not_after].map(|end| end.to_unix_duration());
    let (verifier, second) = (trust("ca").clients(true).unwrap(), Duration::from_secs(1));
    let at = |now| verifier.verify_client_cert(&chain[0], &[], UnixTime::since_unix_epoch(now));
    assert!(at(first).is_ok() && at(last).is_ok());
    assert_eq!(at(first - second).err(), Some(CertificateError::NotValidYet.into()));
    assert_eq!(at(last + second).err(), Some(CertificateError::Expired.into()));
}

#[test]
fn damaged_certificates_are_rejected_without_a_panic() {
    let (der, verifier) = (certificates("node").remove(0), trust("ca").clients(true).unwrap());
    let verify = |der: &[u8]| verifier.verify_client_cert(&der.into(), &[], time(DURING));
    assert!(verify(&der).is_ok() && verify(&[&der[..], &[0]].concat()).is_err());
    for at in 0..der.len() {
        let mut changed = der.to_vec();
        changed[at] ^= 0x01;
        assert!(verify(&der[..at]).is_err() && verify(&changed).is_err(), "{at}");
    }
}

#[test]
fn the_certificate_request_lists_the_trusted_subjects() {
    for is_required in [false, true] {
        let verifier = trust("ca").clients(is_required).unwrap();
        assert_eq!(verifier.client_auth_mandatory(), is_required);
        let [subject] = verifier.root_hint_subjects() else { panic!("one subject") };
        let subject: x509_cert::name::Name =
            x509_cert::der::Decode::from_der(subject.as_ref()).unwrap();
        assert_eq!(subject.to_string(), "CN=ca");
    }
    let empty = || Trust::new(Vec::new(), Arc::new(crypto_provider())).unwrap();
    assert!(empty().clients(true).is_err() && empty().servers(true).is_err());
}

#[test]
fn an_ecdsa_scheme_takes_every_curve_in_tls_1_2_and_its_own_first() {
    use rustls::pki_types::alg_id::*;
    let curves = [ECDSA_P256, ECDSA_P384, ECDSA_P521];
    let schemes = [
        (SignatureScheme::ECDSA_NISTP256_SHA256, ECDSA_SHA256),
        (SignatureScheme::ECDSA_NISTP384_SHA384, ECDSA_SHA384),
        (SignatureScheme::ECDSA_NISTP521_SHA512, ECDSA_SHA512),
    ];
    let mapping = crypto_provider().signature_verification_algorithms.mapping;
    for ((scheme, hash), own) in schemes.into_iter().zip(curves) {
        let algorithms = mapping.iter().find(|entry| entry.0 == scheme).unwrap().1;
        let keys: Vec<_> = algorithms.iter().map(|entry| entry.public_key_alg_id()).collect();
        assert!(keys[0] == own && curves.iter().all(|curve| keys.contains(curve)), "{scheme:?}");
        assert!(algorithms.iter().all(|entry| entry.signature_alg_id() == hash), "{scheme:?}");
    }
}
