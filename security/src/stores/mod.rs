//! Reads key stores and trust stores in PEM, JKS and PKCS12 format, and converts them to PEM.
//!
//! The format is detected from the content: `keytool` has written PKCS12 by default since Java 9,
//! whatever the file is called, and Java reads either format under either type. No error quotes a
//! store or a password.

mod java;
mod password;
pub mod pem;
mod pfx;

use std::fmt;
use std::path::Path;

const MAX_STORE_BYTES: u64 = 16 * 1024 * 1024;

/// Why a store cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The store is unreadable, damaged or lacks the expected item.
    #[error("{0}")]
    Invalid(String),
    /// The store's password is missing or wrong.
    #[error("the store password is missing or wrong, or the file is damaged")]
    StorePassword,
    /// The private key cannot be decrypted.
    #[error("the private key cannot be decrypted: {0}")]
    KeyPassword(String),
}

impl StoreError {
    fn invalid(reason: impl Into<String>) -> StoreError {
        StoreError::Invalid(reason.into())
    }

    fn wrong_key_password() -> StoreError {
        StoreError::KeyPassword("check ssl.key.password".to_owned())
    }
}

/// A private key and its certificate chain, as PEM text.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity {
    /// The private key. A key from a PEM file may still be encrypted; see [`pem::private_key`].
    pub key: String,
    /// The key's certificate, followed by its issuers.
    pub chain: String,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identity(hidden)")
    }
}

/// A key entry of a binary store, in DER.
struct KeyEntry {
    key: Vec<u8>,
    chain: Vec<Vec<u8>>,
}

enum Store {
    Pem(String),
    Jks(Vec<u8>),
    Pkcs12(Vec<u8>),
}

/// Reads the first private key of a key store. As in Kafka, the key's password defaults to the
/// store's.
///
/// ```
/// use security::stores::{pem, read_key_store};
///
/// let store = read_key_store("../testdata/tls/node.p12".as_ref(), Some("store-secret"), None)?;
/// assert_eq!(pem::certificates(&store.chain, pem::KEY_STORE)?.len(), 2);
/// # Ok::<(), security::stores::StoreError>(())
/// ```
///
/// # Errors
/// See [`StoreError`].
pub fn read_key_store(
    path: &Path,
    store_password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Identity, StoreError> {
    let key_password = key_password.or(store_password).unwrap_or_default();
    let entry = match read(path)? {
        Store::Pem(text) => return Ok(Identity { key: text.clone(), chain: text }),
        Store::Jks(bytes) => java::key_entry(&bytes, store_password, key_password)?,
        Store::Pkcs12(bytes) => pfx::key_entry(&bytes, store_password, key_password)?,
    };
    let entry = entry.filter(|entry| !entry.chain.is_empty()).ok_or_else(|| {
        StoreError::invalid("it has no private key with a certificate; is it the trust store?")
    })?;
    Ok(Identity { key: pem::encode("PRIVATE KEY", &entry.key), chain: to_pem(&entry.chain) })
}

/// Reads the certificates of a trust store. As in Java, a key entry contributes its own certificate,
/// so a key store can serve as a trust store.
///
/// # Errors
/// See [`StoreError`].
pub fn read_trust_store(path: &Path, password: Option<&str>) -> Result<String, StoreError> {
    let certificates = match read(path)? {
        Store::Pem(text) => return Ok(text),
        Store::Jks(bytes) => java::trusted(&bytes, password)?,
        Store::Pkcs12(bytes) => pfx::trusted(&bytes, password)?,
    };
    if certificates.is_empty() {
        return Err(StoreError::invalid(
            "it has no certificates; add one with a JDK's `keytool -import`",
        ));
    }
    Ok(to_pem(&certificates))
}

fn to_pem(certificates: &[Vec<u8>]) -> String {
    certificates.iter().map(|der| pem::encode("CERTIFICATE", der)).collect()
}

fn read(path: &Path) -> Result<Store, StoreError> {
    // Clients can set this path at run time, so reject devices, pipes and oversized files. If
    // `metadata` fails, the read reports the error.
    if std::fs::metadata(path).is_ok_and(|file| !file.is_file() || file.len() > MAX_STORE_BYTES) {
        return Err(StoreError::invalid("it must be a regular file of at most 16 MiB"));
    }
    let bytes = std::fs::read(path)
        .map_err(|error| StoreError::invalid(format!("the file cannot be read: {error}")))?;
    detect(bytes)
}

fn detect(mut bytes: Vec<u8>) -> Result<Store, StoreError> {
    match bytes.as_slice() {
        [0xfe, 0xed, 0xfe, 0xed, ..] => Ok(Store::Jks(bytes)),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::invalid(
            "JCEKS is not supported; convert it with a JDK's `keytool -importkeystore \
             -deststoretype PKCS12`",
        )),
        // An ASN.1 sequence with a long or indefinite length.
        [0x30, 0x80..=0x84, ..] | [0x30, _, 2, 1, 3, ..] => Ok(Store::Pkcs12(bytes)),
        _ => {
            // PEM blocks are ASCII, so dropping zeros decodes UTF-16. The text around them may be in
            // any encoding.
            bytes.retain(|byte| *byte != 0);
            match String::from_utf8(bytes) {
                Ok(text) => Ok(Store::Pem(text)),
                Err(error) => Some(String::from_utf8_lossy(error.as_bytes()))
                    .filter(|text| text.contains("-----BEGIN "))
                    .map(|text| Store::Pem(text.into_owned()))
                    .ok_or_else(|| StoreError::invalid("the file is not PEM, JKS or PKCS12")),
            }
        }
    }
}

#[cfg(test)]
mod tests;
