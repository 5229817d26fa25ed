//! Parses PEM keys and certificates. The libraries' errors quote their input, which may be a
//! private key, so none is passed on.

use pkcs8::EncryptedPrivateKeyInfo;
use pkcs8::der::SecretDocument;
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::error::TlsError;
use super::settings::KeyStore;

/// Store names for error messages.
pub(super) const KEY_STORE: &str = "key store";
pub(super) const TRUST_STORE: &str = "trust store";
const ENCRYPTED_BEGINS: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
/// The line length that RFC 7468 prescribes.
const LINE_CHARS: usize = 64;
/// The header of OpenSSL's legacy (pre-PKCS#8) encrypted keys.
const LEGACY_ENCRYPTION: &str = "Proc-Type: 4,ENCRYPTED";

/// Parses all certificates in `text`, in order. Fails if there are none.
pub(super) fn certificates(
    text: &str,
    store: &str,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = blocks(text, store)?.concat();
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|_| not_base64(store))?;
    if found.is_empty() {
        return Err(TlsError::Pem(format!("there is no PEM certificate in the {store}")));
    }
    Ok(found)
}

fn reject_legacy_encryption(text: &str) -> Result<(), TlsError> {
    match text.contains(LEGACY_ENCRYPTION) {
        true => Err(TlsError::Password(
            "it uses OpenSSL's legacy encryption; convert it to PKCS#8 with `openssl pkcs8 -topk8`"
                .to_owned(),
        )),
        false => Ok(()),
    }
}

/// Parses the certificates in `text` as trust anchors.
pub(super) fn trusted(text: &str) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(text, TRUST_STORE)? {
        roots.add(certificate)?;
    }
    Ok(roots)
}

/// Parses the private key, decrypting it if necessary.
pub(super) fn private_key(store: &KeyStore) -> Result<PrivateKeyDer<'static>, TlsError> {
    let blocks = blocks(&store.key, KEY_STORE)?;
    if let Some(block) = blocks.iter().find(|block| block.starts_with(ENCRYPTED_BEGINS)) {
        return decrypted(block, store.password.as_deref());
    }
    PrivateKeyDer::from_pem_slice(blocks.concat().as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => {
            TlsError::Pem(format!("there is no PEM private key in the {KEY_STORE}"))
        }
        _ => not_base64(KEY_STORE),
    })
}

/// Finds the PEM blocks in `text` and rewrites each with standard line breaks. As in Kafka, white
/// space is insignificant: a properties file joins the lines of a continued value.
fn blocks(text: &str, store: &str) -> Result<Vec<String>, TlsError> {
    reject_legacy_encryption(text)?;
    let mut blocks = Vec::new();
    for (index, rest) in text.split("-----BEGIN ").skip(1).enumerate() {
        let parts = rest.split_once("-----").and_then(|(label, rest)| {
            Some((label, rest.split_once(&format!("-----END {label}-----"))?.0))
        });
        let Some((label, body)) = parts else {
            return Err(TlsError::Pem(format!(
                "PEM block {} of the {store} has no matching END line; in a properties file, end \
                 every line of the value but the last with a backslash",
                index + 1
            )));
        };
        // An environment variable keeps the escapes that a properties file would have replaced.
        let body = body.replace("\\n", "").replace("\\r", "");
        let body: Vec<char> = body.chars().filter(|c| !c.is_whitespace() && *c != '\\').collect();
        let lines: Vec<String> = body.chunks(LINE_CHARS).map(String::from_iter).collect();
        let body = lines.join("\n");
        blocks.push(format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"));
    }
    Ok(blocks)
}

fn not_base64(store: &str) -> TlsError {
    TlsError::Pem(format!("a PEM block of the {store} is not valid base64; copy it again"))
}

fn decrypted(block: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let malformed = || {
        TlsError::Pem(
            "the encrypted private key is malformed or uses an unsupported cipher; re-encrypt it \
             with `openssl pkcs8 -topk8 -v2 aes-256-cbc`"
                .to_owned(),
        )
    };
    let Some(password) = password else {
        return Err(TlsError::Password("ssl.key.password is not set".to_owned()));
    };
    let (_, document) = SecretDocument::from_pem(block).map_err(|_| malformed())?;
    let info = EncryptedPrivateKeyInfo::try_from(document.as_bytes()).map_err(|_| malformed())?;
    // A wrong password yields random plaintext, so the cause would say nothing useful.
    let key = info.decrypt(password).map_err(|_| {
        TlsError::Password(
            "check ssl.key.password, and that the key is encrypted with AES".to_owned(),
        )
    })?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}
