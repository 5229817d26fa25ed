//! Keeps passwords and private keys out of messages and `Debug` output.

use std::collections::BTreeMap;
use std::fmt;

use super::broker_rules::listener_key;
use super::{ConfigCatalogue, ConfigError};

/// Printed in place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// How the names of sensitive keys and JAAS options end.
const SECRET_NAMES: [&str; 6] =
    ["password", "passphrase", "secret", "secret.key", "keystore.key", "jaas.config"];
/// The length of the shortest private key in base64 (Ed25519).
const MIN_KEY_CHARS: usize = 64;

/// Whether the value of `key` may be secret. As in DescribeConfigs, unknown keys count as secret.
pub fn is_sensitive(key: &str) -> bool {
    let base = listener_key(key).unwrap_or(key);
    let catalogues = [ConfigCatalogue::broker, ConfigCatalogue::topic, ConfigCatalogue::group];
    catalogues.iter().find_map(|catalogue| catalogue().get(base)).is_none_or(|def| def.sensitive)
}

/// Whether text that should be public contains a secret: a private key in place of a path, or a
/// password setting that a stray backslash joined to the previous line.
fn holds_secret(text: &str) -> bool {
    let is_secret_name = |before_equals: &str| {
        let lower = before_equals.trim_end().to_ascii_lowercase();
        SECRET_NAMES.iter().any(|name| lower.ends_with(name))
    };
    // These prefixes are the base64 of an ASN.1 sequence and of a PEM header.
    let is_encoded_key = text.len() >= MIN_KEY_CHARS
        && ["MI", "MH", "MC", "LS0tLS1"].iter().any(|prefix| text.trim_start().starts_with(prefix))
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/= \r\n".contains(&byte));
    text.contains("PRIVATE KEY") || is_encoded_key || text.rsplit('=').skip(1).any(is_secret_name)
}

/// The value of a key that is not sensitive, unless a secret has strayed into it.
pub(super) fn printable(text: &str) -> &str {
    if holds_secret(text) { HIDDEN } else { text }
}

/// Rejects a secret in the value of `key`, which is not sensitive.
pub(super) fn reject_misplaced(key: &str, text: &str) -> Result<(), ConfigError> {
    if !holds_secret(text) {
        return Ok(());
    }
    Err(ConfigError::Invalid {
        key: key.to_owned(),
        value: HIDDEN.to_owned(),
        reason: "it contains a private key or a password, which belongs to another key; check the \
                 key's name, and look for a stray backslash or quote"
            .to_owned(),
    })
}

/// Formats settings for `Debug`, without their secrets.
#[derive(Clone, Copy)]
pub struct Redacted<'a>(pub &'a BTreeMap<String, String>);

impl fmt::Debug for Redacted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(key, value)| match is_printable_key(key, value) {
            true => (key.as_str(), redact(key, value)),
            false => (HIDDEN, HIDDEN),
        });
        f.debug_map().entries(entries).finish()
    }
}

/// `value`, or [`HIDDEN`] if it may be secret.
pub fn redact<'a>(key: &str, value: &'a str) -> &'a str {
    if is_sensitive(key) { HIDDEN } else { printable(value) }
}

/// Whether `key` is safe to print. If a multi-line secret lacks its backslashes, a properties file
/// yields each further line as a key, with no value except base64 padding.
pub fn is_printable_key(key: &str, value: &str) -> bool {
    let is_name = key.chars().all(|char| char.is_alphanumeric() || "._-".contains(char));
    let is_conventional = key.contains('.') && !key.contains(char::is_uppercase);
    is_name && (is_conventional || value.contains(|char| !matches!(char, '=' | '"' | '\'')))
}
