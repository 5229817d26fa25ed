//! Parses PEM keys and certificates. The libraries' errors quote their input, which may be a
//! private key, so none is passed on.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use pkcs8::der::{Reader, SliceReader};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{StoreError, password};

/// The name of the key store in error messages.
pub const KEY_STORE: &str = "key store";
/// The name of the trust store in error messages.
pub const TRUST_STORE: &str = "trust store";
/// The line length that RFC 7468 prescribes.
const LINE_CHARS: usize = 64;
/// The header of OpenSSL's legacy (pre-PKCS#8) encrypted keys.
const LEGACY_ENCRYPTION: &str = "Proc-Type: 4,ENCRYPTED";

struct Block<'a> {
    label: &'a str,
    body: &'a str,
}

/// Parses all certificates in `text`, in order.
///
/// # Errors
/// There are none, or a block is malformed. The message names `store`.
pub fn certificates(text: &str, store: &str) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let mut found = Vec::new();
    for block in blocks(text, store)?.iter().filter(|block| block.label.ends_with("CERTIFICATE")) {
        let mut der = block.decode(store)?;
        // OpenSSL appends its trust settings to a TRUSTED CERTIFICATE.
        let first = SliceReader::new(&der).and_then(|mut reader| reader.tlv_bytes());
        let length = first.map_or(der.len(), <[u8]>::len);
        der.truncate(length);
        found.push(der.into());
    }
    if found.is_empty() {
        return Err(StoreError::invalid(format!("there is no PEM certificate in the {store}")));
    }
    Ok(found)
}

/// Parses the first private key in `text`, and decrypts it if necessary.
///
/// # Errors
/// There is none, it is malformed, or the password is missing or wrong.
pub fn private_key(
    text: &str,
    key_password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, StoreError> {
    if text.contains(LEGACY_ENCRYPTION) {
        return Err(StoreError::KeyPassword(
            "it uses OpenSSL's legacy encryption; convert it to PKCS#8 with `openssl pkcs8 -topk8`"
                .to_owned(),
        ));
    }
    for block in blocks(text, KEY_STORE)? {
        let der = || block.decode(KEY_STORE);
        return Ok(match block.label {
            "PRIVATE KEY" => PrivateKeyDer::Pkcs8(der()?.into()),
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der()?.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der()?.into()),
            "ENCRYPTED PRIVATE KEY" => {
                let unset = || StoreError::KeyPassword("ssl.key.password is not set".to_owned());
                let key = password::decrypt_key(&der()?, key_password.ok_or_else(unset)?)?;
                PrivateKeyDer::Pkcs8(key.into())
            }
            _ => continue,
        });
    }
    Err(StoreError::invalid(format!("there is no PEM private key in the {KEY_STORE}")))
}

pub(super) fn encode(label: &str, der: &[u8]) -> String {
    let lines = der.chunks(LINE_CHARS / 4 * 3).map(|chunk| STANDARD.encode(chunk) + "\n");
    format!("-----BEGIN {label}-----\n{}-----END {label}-----\n", lines.collect::<String>())
}

fn blocks<'a>(text: &'a str, store: &str) -> Result<Vec<Block<'a>>, StoreError> {
    let mut blocks = Vec::new();
    for (number, rest) in (1..).zip(text.split("-----BEGIN ").skip(1)) {
        let block = rest.split_once("-----").and_then(|(label, rest)| {
            Some(Block { label, body: rest.split_once(&format!("-----END {label}-----"))?.0 })
        });
        blocks.push(block.ok_or_else(|| {
            StoreError::invalid(format!(
                "PEM block {number} of the {store} has no matching END line; in a properties \
                 file, end every line of the value but the last with a backslash"
            ))
        })?);
    }
    Ok(blocks)
}

impl Block<'_> {
    /// As in Kafka, white space is insignificant: a properties file joins the lines of a value.
    fn decode(&self, store: &str) -> Result<Vec<u8>, StoreError> {
        // An environment variable keeps the escapes that a properties file would have replaced.
        let mut body = self.body.replace("\\n", "").replace("\\r", "");
        body.retain(|char| !char.is_whitespace() && char != '\\');
        STANDARD_NO_PAD.decode(body.trim_end_matches('=')).map_err(|_| {
            StoreError::invalid(format!(
                "a PEM block of the {store} is not valid base64; copy it again"
            ))
        })
    }
}
