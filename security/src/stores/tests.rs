//! Tests with the stores in `testdata/tls`, which OpenSSL and keytool wrote.

use std::path::PathBuf;

use rustls::pki_types::CertificateDer;

use super::*;

const STORE: Option<&str> = Some("store-secret");
const KEY: Option<&str> = Some("key-secret");

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/tls").join(name)
}

fn text(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

fn parsed(text: &str) -> Vec<CertificateDer<'static>> {
    pem::certificates(text, "").unwrap()
}

fn certificates(names: &[&str]) -> Vec<CertificateDer<'static>> {
    names.iter().flat_map(|name| parsed(&text(name))).collect()
}

fn key(text: &str, password: Option<&str>) -> Result<Vec<u8>, StoreError> {
    pem::private_key(text, password).map(|key| key.secret_der().to_vec())
}

#[test]
fn key_stores_yield_the_key_and_its_chain() {
    for (name, key_password) in
        [("node.jks", KEY), ("node.p12", None), ("node-legacy.p12", None), ("node-java.p12", STORE)]
    {
        let store = read_key_store(&path(name), STORE, key_password).expect(name);
        assert_eq!(key(&store.key, None), key(&text("node.key"), None), "{name}");
        assert_eq!(parsed(&store.chain), certificates(&["node.crt", "ca.crt"]), "{name}");
    }
}

#[test]
fn trust_stores_yield_trusted_entries_and_the_certificates_of_keys() {
    for (name, password, expected) in [
        ("trust.jks", STORE, "ca.crt"),
        ("trust.jks", None, "ca.crt"),
        ("trust.p12", STORE, "ca.crt"),
        ("trust-no-password.p12", None, "ca.crt"),
        ("node.jks", STORE, "node.crt"),
        ("node.p12", STORE, "node.crt"),
        ("ca-trusted.pem", None, "ca.crt"),
    ] {
        let trusted = read_trust_store(&path(name), password).expect(name);
        assert_eq!(parsed(&trusted), certificates(&[expected]), "{name}");
    }
}

#[test]
fn wrong_passwords_and_swapped_stores_have_different_errors() {
    let error = |name, store, key| read_key_store(&path(name), store, key).unwrap_err();
    for name in ["node.jks", "node.p12", "node-legacy.p12"] {
        assert_eq!(error(name, Some("wrong"), KEY), StoreError::StorePassword, "{name}");
        assert_eq!(error(name, STORE, Some("wrong")), StoreError::wrong_key_password(), "{name}");
    }
    assert_eq!(read_trust_store(&path("trust.p12"), None), Err(StoreError::StorePassword));
    for name in ["trust.jks", "trust.p12"] {
        assert!(error(name, STORE, None).to_string().contains("no private key"), "{name}");
    }
}

#[test]
fn pkcs8_keys_are_decrypted_under_old_and_new_schemes() {
    for name in ["node-pbe-3des.key", "node-pbes2-3des.key", "node-pbes2-sha1.key"] {
        assert_eq!(key(&text(name), KEY), key(&text("node.key"), None), "{name}");
        assert_eq!(key(&text(name), Some("wrong")), Err(StoreError::wrong_key_password()));
    }
}

#[test]
fn pem_files_may_be_utf_16() {
    let marked = format!("\u{feff}{}", text("ca.crt").replace('\n', "\r\n"));
    for encode in [u16::to_le_bytes, u16::to_be_bytes] {
        let Ok(Store::Pem(read)) = detect(marked.encode_utf16().flat_map(encode).collect()) else {
            panic!("not read as PEM")
        };
        assert_eq!(parsed(&read), certificates(&["ca.crt"]));
    }
}

#[test]
fn damaged_stores_are_rejected_without_a_panic_or_a_large_allocation() {
    let jks = std::fs::read(path("node.jks")).unwrap();
    for at in 0..jks.len() {
        assert!(java::key_entry(&jks[..at], STORE, "key-secret").is_err(), "{at}");
        let mut changed = jks.clone();
        changed[at] ^= 0xff;
        assert!(java::key_entry(&changed, STORE, "key-secret").is_err(), "{at}");
        // Without a password, nothing detects the change before the key is decrypted.
        let _ = java::key_entry(&changed, None, "key-secret");
    }
    let pkcs12 = std::fs::read(path("node.p12")).unwrap();
    for at in 0..pkcs12.len() {
        assert!(pfx::trusted(&pkcs12[..at], STORE).is_err(), "{at}");
    }
    let error = password::check_iterations(i32::MAX.into()).unwrap_err();
    assert!(error.to_string().contains("the limit is"), "{error}");
}

#[test]
fn passwords_may_have_any_character() {
    let (store, key_password) = (Some("störe-€-🔑"), Some("këy-€-🔑"));
    for (name, key_password) in
        [("unicode.jks", key_password), ("unicode.p12", None), ("unicode-legacy.p12", None)]
    {
        let read = read_key_store(&path(name), store, key_password).expect(name);
        assert_eq!(key(&read.key, None), key(&text("node.key"), None), "{name}");
        assert!(read_trust_store(&path(name), store).is_ok(), "{name}");
        let similar = read_trust_store(&path(name), Some("störe-?-?"));
        assert_eq!(similar, Err(StoreError::StorePassword), "{name}");
    }
}
