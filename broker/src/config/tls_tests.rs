//! Tests of the `ssl.*` configuration keys.

use super::tests::{loaded, refused};

/// A key and a self-signed certificate.
fn key_and_certificate() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(vec!["node".to_owned()]).expect("made");
    (made.signing_key.serialize_pem(), made.cert.pem())
}

/// A stub of a key from `openssl rsa -aes256 -traditional`.
const OLD: &str = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAA==\n\
                   -----END RSA PRIVATE KEY-----\n";

type Pairs<'a> = &'a [(&'a str, &'a str)];

const SSL: Pairs<'_> = &[
    ("listeners", "PLAINTEXT://:1,OUT://:3,CONTROLLER://:2"),
    ("advertised.listeners", "PLAINTEXT://h:1,OUT://h:3"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUT:SSL,CONTROLLER:PLAINTEXT"),
];

#[test]
fn per_listener_keys_override_global_keys() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("node.pem");
    let (key, certificate) = key_and_certificate();
    std::fs::write(&path, format!("{key}{certificate}")).expect("written");
    let path = path.to_str().expect("text");
    let (config, warnings) = loaded(
        &[
            SSL,
            &[
                ("ssl.keystore.type", "PEM"),
                ("ssl.keystore.location", "/of/somebody/else"),
                ("listener.name.out.ssl.keystore.location", path),
                ("ssl.truststore.type", "PEM"),
                ("ssl.truststore.certificates", &certificate),
                ("listener.name.out.ssl.client.auth", "required"),
                ("ssl.enabled.protocols", "TLSv1.3"),
                ("ssl.allow.dn.changes", "true"),
                ("listener.name.out.ssl.allow.san.changes", "true"),
                ("ssl.endpoint.identification.algorithm", ""),
            ],
        ]
        .concat(),
    );
    assert_eq!(warnings, []);
    let tls = &config.listeners.tls["OUT"];
    assert_eq!(tls.client_auth, crate::tls::ClientAuth::Required);
    assert_eq!(
        (tls.protocols.as_slice(), tls.checks_host_names),
        (&["TLSv1.3".to_owned()][..], false)
    );
    assert!(tls.may_change_dn && tls.may_change_san, "global flags apply too");
    assert_eq!(config.listeners.tls.len(), 1, "the others are plaintext");
    assert!(
        !format!("{:?}", config.listeners).contains("PRIVATE"),
        "the private key must not be printed"
    );
}

#[test]
fn invalid_tls_settings_prevent_startup_and_name_the_remedy() {
    let (key, certificate) = key_and_certificate();
    let (other, _) = key_and_certificate();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = dir.path().join("node.jks");
    std::fs::write(&store, [0xfe, 0xed, 0xfe, 0xed]).expect("written");
    let store = store.to_str().expect("text");
    let (pem, trust) = (("ssl.keystore.type", "PEM"), ("ssl.truststore.type", "PEM"));
    let key = ("ssl.keystore.key", key.as_str());
    let chain = ("ssl.keystore.certificate.chain", certificate.as_str());
    let cases: &[(Pairs<'_>, &[&str])] = &[
        (&[], &["OUT", "needs a private key", "ssl.keystore.location"]),
        (
            &[("ssl.keystore.type", "BCFKS"), ("ssl.keystore.location", "/a.bcfks")],
            &["ssl.keystore.type", "BCFKS", "JKS, PKCS12 or PEM", "keytool"],
        ),
        (&[pem, ("ssl.keystore.location", "/none.pem")], &["/none.pem", "cannot be read"]),
        (&[pem, ("ssl.keystore.location", "/dev/zero")], &["/dev/zero", "must be a regular file"]),
        (&[("ssl.keystore.location", store)], &["ssl.keystore.location", "JKS file is truncated"]),
        (&[pem, key], &["ssl.keystore.certificate.chain", "together"]),
        (
            &[pem, ("ssl.keystore.key", other.as_str()), chain],
            &["does not match the first certificate"],
        ),
        (
            &[pem, ("ssl.keystore.key", certificate.as_str()), chain],
            &["no PEM private key in the key store"],
        ),
        (
            &[pem, key, ("ssl.keystore.certificate.chain", key.1)],
            &["no PEM certificate in the key store"],
        ),
        (
            &[pem, ("ssl.keystore.key", OLD), chain],
            &["cannot be decrypted", "openssl pkcs8 -topk8"],
        ),
        (
            &[
                pem,
                key,
                chain,
                ("ssl.client.auth", "required"),
                ("ssl.truststore.certificates", "x"),
                trust,
            ],
            &["no PEM certificate in the trust store"],
        ),
        (&[pem, key, chain, ("ssl.keystore.location", "/a.pem")], &["cannot be combined with"]),
        (&[pem, key, chain, ("ssl.keystore.password", "p")], &["ssl.key.password"]),
        (&[pem, key, chain, ("ssl.client.auth", "required")], &["no trusted certificates"]),
        (&[pem, key, chain, ("ssl.client.auth", "maybe")], &["ssl.client.auth", "maybe"]),
        (
            &[pem, key, chain, ("listener.name.out.ssl.client.auth", "maybe")],
            &["maybe", "requested"],
        ),
        (
            &[pem, key, chain, ("ssl.endpoint.identification.algorithm", "http")],
            &["http for", "it must be https"],
        ),
        (&[pem, key, chain, ("ssl.cipher.suites", "ROT13")], &["ROT13", "TLS_AES_256_GCM_SHA384"]),
        (
            &[pem, key, chain, ("inter.broker.listener.name", "OUT")],
            &["OUT", "no trusted certificates", "ssl.truststore.location"],
        ),
    ];
    for (pairs, words) in cases {
        let text = refused(&[SSL, pairs].concat());
        for word in *words {
            assert!(text.contains(word), "{pairs:?}: {text}");
        }
        assert!(!text.contains("PRIVATE"), "the private key must not be printed: {text}");
    }
}

/// Reads an inline key and certificate, and returns the errors if there are any.
fn read_inline(key: &str, chain: &str) -> Result<(), String> {
    let inline = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", chain),
    ];
    let read = super::BrokerConfig::from_settings(&super::tests::with(&[SSL, &inline].concat()));
    read.map(drop).map_err(|errors| errors.to_string())
}

#[test]
fn line_breaks_in_pem_are_insignificant() {
    let (key, certificate) = key_and_certificate();
    for line_break in [" ", "", "\r\n", "\n    ", "\\n", " \\\n"] {
        let [key, chain] = [&key, &certificate].map(|pem| pem.replace('\n', line_break));
        assert_eq!(read_inline(&format!("\u{feff}{key}"), &chain), Ok(()), "{line_break:?}");
    }
}

#[test]
fn text_around_the_blocks_of_a_file_may_have_any_encoding() {
    let (key, certificate) = key_and_certificate();
    let file = tempfile::NamedTempFile::new().expect("a file");
    let parts = [b"subject=Jos\xe9\n", key.as_bytes(), certificate.as_bytes()];
    std::fs::write(&file, parts.concat()).expect("written");
    let path = file.path().to_str().expect("text");
    loaded(&[SSL, &[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", path)]].concat());
}

#[test]
fn errors_about_a_damaged_key_quote_none_of_it() {
    let (key, certificate) = key_and_certificate();
    let no_end = "PEM block 1 of the key store has no matching END line";
    for (damaged, expected) in [
        (key.replace('\n', " ")[..100].to_owned(), no_end),
        (key.replacen("KEY-----", "KEY", 1).replace('\n', " "), no_end),
        (key.replacen("\nM", "\n!", 1), "a PEM block of the key store is not valid base64"),
        (key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "ssl.key.password is not set"),
    ] {
        let error = read_inline(&damaged, &certificate).expect_err(expected);
        assert!(error.contains(expected), "{error}");
        // A quotation would be base64 or a list of byte values.
        let has_bytes = error.chars().filter(char::is_ascii_digit).count() > 3;
        assert!(!has_bytes && !error.contains(&key[40..50]), "{error}");
    }
}

fn fixture(name: &str) -> String {
    format!("{}/../testdata/tls/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn jks_and_pkcs12_stores_are_read_under_either_type() {
    for (kind, keys, trust, key_password) in [
        ("JKS", "node.jks", "trust.jks", "key-secret"),
        ("pkcs12", "node.p12", "trust.p12", ""),
        ("JKS", "node-java.p12", "trust.p12", "store-secret"),
    ] {
        let (keys, trust) = (fixture(keys), fixture(trust));
        let stores = [
            ("inter.broker.listener.name", "OUT"),
            ("ssl.keystore.type", kind),
            ("ssl.keystore.location", &keys),
            ("ssl.keystore.password", "store-secret"),
            ("ssl.key.password", key_password),
            ("ssl.truststore.type", kind),
            ("ssl.truststore.location", &trust),
            ("ssl.truststore.password", "store-secret"),
        ];
        assert_eq!(loaded(&[SSL, &stores].concat()).1, [], "{keys}");
        for key in ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"] {
            let text = refused(&[SSL, &stores, &[(key, "hush")]].concat());
            assert!(text.contains(&format!("check {key}")), "{text}");
            assert!(!text.contains("hush") && !text.contains("-secret"), "{text}");
        }
    }
}

#[test]
fn a_key_under_pbe_sha1_3des_is_read() {
    let [key, chain] = ["node-pbe-3des.key", "node.crt"]
        .map(|name| std::fs::read_to_string(fixture(name)).expect("a fixture"));
    let inline = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &key),
        ("ssl.keystore.certificate.chain", &chain),
        ("ssl.key.password", "key-secret"),
    ];
    loaded(&[SSL, &inline].concat());
}

#[test]
fn old_protocols_and_cipher_suites_beside_served_ones_are_left_out_with_a_warning() {
    let (key, certificate) = key_and_certificate();
    let given = [
        ("ssl.keystore.key", key.as_str()),
        ("ssl.keystore.certificate.chain", &certificate),
        ("ssl.enabled.protocols", "TLSv1.2,TLSv1.1,TLSv1"),
        ("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
    ];
    let (_, warnings) = loaded(&[SSL, &given].concat());
    let warnings: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    let expected = "listener OUT does not offer TLSv1.1, TLSv1, TLS_RSA_WITH_AES_128_CBC_SHA,";
    assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
    for (protocols, named) in [("TLSv1.1,TLSv1", "TLSv1.1 is"), ("TLSv1.2,TLS1.3", "TLS1.3 is")] {
        let text = refused(&[SSL, &given, &[("ssl.enabled.protocols", protocols)]].concat());
        assert!(text.contains(named), "{text}");
    }
}
