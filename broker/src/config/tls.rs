//! Reads the `ssl.*` keys of each TLS listener. As in Kafka, `listener.name.<name>.<key>` overrides
//! `<key>`. Only PEM stores are supported (KIP-651); other types prevent startup.

use std::collections::BTreeMap;

use controller::config::HIDDEN;
#[cfg(feature = "host")]
use controller::config::STORE_KEYS;

use super::endpoint::SecurityProtocol;
use super::listeners::ListenersConfig;
use super::reader::Reader;
use crate::tls::{ClientAuth, KeyStore, TlsSettings};

const PEM: &str = "PEM";
/// Maximum size of a store file.
const MAX_STORE_BYTES: u64 = 16 * 1024 * 1024;
const CONVERT_HINT: &str = "only PEM is supported; convert JKS to PKCS12 with `keytool -importkeystore` and \
                       PKCS12 to PEM with `openssl pkcs12`, then set the type to PEM";

/// Appended to errors about a missing store.
#[cfg(feature = "host")]
const MISSING_STORE_HINT: &str = ". For the key, set ssl.keystore.type=PEM and ssl.keystore.location (or ssl.keystore.key \
                    and ssl.keystore.certificate.chain). For trusted CAs, set ssl.truststore.type=PEM and \
                    ssl.truststore.location (or ssl.truststore.certificates)";

/// Reads the settings of every TLS listener that this node accepts on or connects to. With the
/// `host` feature the keys and certificates are also validated, so that startup does not fail
/// halfway.
pub(super) fn read(
    reader: &mut Reader<'_>,
    listeners: &ListenersConfig,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> BTreeMap<String, TlsSettings> {
    let own = listeners.broker.iter().chain(&listeners.controller);
    let own: Vec<&str> = own.map(|endpoint| endpoint.listener.as_str()).collect();
    let mut reached: Vec<&str> = Vec::new();
    if !listeners.broker.is_empty() {
        reached.push(&listeners.inter_broker_name);
    }
    reached.extend(listeners.controller_names.first().map(String::as_str));
    let mut all = BTreeMap::new();
    for (name, _) in protocols.iter().filter(|(_, protocol)| **protocol == SecurityProtocol::Ssl) {
        let (accepts, connects) = (own.contains(&name.as_str()), reached.contains(&name.as_str()));
        if !accepts && !connects {
            continue;
        }
        let errors = reader.errors.len();
        let settings = read_one(reader, name);
        if reader.errors.len() > errors {
            continue;
        }
        #[cfg(feature = "host")]
        if let Err(error) = crate::tls::validate(&settings, accepts, connects) {
            let keys = if error.is_missing() { MISSING_STORE_HINT } else { "" };
            reader.conflict(format!("listener {name} has the protocol SSL: {error}{keys}"));
        }
        all.insert(name.clone(), settings);
    }
    all
}

/// Rereads a listener's settings and store files, with this broker's `dynamic`
/// `listener.name.<listener>.<key>` values overriding the static ones.
///
/// # Errors
/// All problems found, joined into one message.
#[cfg(feature = "host")]
pub(crate) fn reload_tls_settings(
    properties: &BTreeMap<String, String>,
    dynamic: &BTreeMap<String, String>,
    listener: &str,
) -> Result<TlsSettings, String> {
    let prefix = listener_prefix(listener);
    let mut settings = properties.clone();
    for (key, value) in dynamic {
        if key.strip_prefix(&prefix).is_some_and(|key| STORE_KEYS.contains(&key)) {
            settings.insert(key.clone(), value.clone());
        }
    }
    let mut reader = Reader::new(&settings);
    let read = read_one(&mut reader, listener);
    match reader.errors.is_empty() {
        true => Ok(read),
        false => {
            let errors: Vec<String> = reader.errors.iter().map(ToString::to_string).collect();
            Err(errors.join("; "))
        }
    }
}

/// The prefix of a listener's override keys.
pub(crate) fn listener_prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_lowercase())
}

/// The key that `listener.name.<name>.<key>` overrides, or `None` for any other key.
pub(super) fn without_listener_prefix(key: &str) -> Option<&str> {
    Some(key.strip_prefix("listener.name.")?.split_once('.')?.1)
}

fn read_one(reader: &mut Reader<'_>, listener: &str) -> TlsSettings {
    let client_auth = match reader.listener_text(listener, "ssl.client.auth").as_deref() {
        Some("required") => ClientAuth::Required,
        Some("requested") => ClientAuth::Requested,
        _ => ClientAuth::None,
    };
    let names = |text: Option<String>| {
        let text = text.unwrap_or_default();
        text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
    };
    let flag = |text: Option<String>| text.is_some_and(|text| text.eq_ignore_ascii_case("true"));
    TlsSettings {
        key_store: read_key_store(reader, listener),
        trusted: read_trusted(reader, listener),
        key_source: source(reader, listener, ["ssl.keystore.location", "ssl.keystore.key"]),
        trust_source: source(
            reader,
            listener,
            ["ssl.truststore.location", "ssl.truststore.certificates"],
        ),
        may_change_dn: flag(reader.listener_text(listener, "ssl.allow.dn.changes")),
        may_change_san: flag(reader.listener_text(listener, "ssl.allow.san.changes")),
        client_auth,
        protocols: names(reader.listener_text(listener, "ssl.enabled.protocols")),
        cipher_suites: names(reader.listener_text(listener, "ssl.cipher.suites")),
        checks_host_names: checks_host_names(reader, listener),
    }
}

/// Only an empty value disables the check, so that a typo cannot.
fn checks_host_names(reader: &mut Reader<'_>, listener: &str) -> bool {
    const KEY: &str = "ssl.endpoint.identification.algorithm";
    let Some(name) = reader.listener_text(listener, KEY) else { return false };
    if !name.eq_ignore_ascii_case("https") {
        reader.reject(KEY, name, "it must be https, or empty to skip host name verification");
    }
    true
}

/// The store's file path or, for inline PEM, its configuration key.
fn source(reader: &mut Reader<'_>, listener: &str, [file, text]: [&'static str; 2]) -> String {
    reader.listener_text(listener, file).unwrap_or_else(|| text.to_owned())
}

fn read_key_store(reader: &mut Reader<'_>, listener: &str) -> Option<KeyStore> {
    let location = reader.listener_text(listener, "ssl.keystore.location");
    let key = reader.listener_text(listener, "ssl.keystore.key");
    let chain = reader.listener_text(listener, "ssl.keystore.certificate.chain");
    let password = reader.listener_text(listener, "ssl.key.password");
    let keys = ["ssl.keystore.type", "ssl.keystore.password"];
    if !check_store_type(reader, listener, keys, location.is_some() || key.is_some()) {
        return None;
    }
    match (location, key, chain) {
        (None, None, None) => None,
        (Some(path), None, None) => {
            let text = read_file(reader, "ssl.keystore.location", &path)?;
            Some(KeyStore { key: text.clone(), chain: text, password })
        }
        (None, Some(key), Some(chain)) => Some(KeyStore { key, chain, password }),
        (Some(_), _, _) => {
            reader.conflict(
                "ssl.keystore.location cannot be combined with ssl.keystore.key or ssl.keystore.certificate.chain",
            );
            None
        }
        (None, _, _) => {
            reader.conflict(
                "ssl.keystore.key and ssl.keystore.certificate.chain must be set together",
            );
            None
        }
    }
}

fn read_trusted(reader: &mut Reader<'_>, listener: &str) -> Option<String> {
    let location = reader.listener_text(listener, "ssl.truststore.location");
    let text = reader.listener_text(listener, "ssl.truststore.certificates");
    let keys = ["ssl.truststore.type", "ssl.truststore.password"];
    if !check_store_type(reader, listener, keys, location.is_some() || text.is_some()) {
        return None;
    }
    match (location, text) {
        (Some(_), Some(_)) => {
            reader.conflict(
                "ssl.truststore.location cannot be combined with ssl.truststore.certificates",
            );
            None
        }
        (Some(path), None) => read_file(reader, "ssl.truststore.location", &path),
        (None, text) => text,
    }
}

/// Checks that a configured store is PEM and has no store password. Returns false for other types,
/// which are not read.
fn check_store_type(
    reader: &mut Reader<'_>,
    listener: &str,
    [kind_key, password_key]: [&'static str; 2],
    is_given: bool,
) -> bool {
    let kind = reader.listener_text(listener, kind_key).unwrap_or_default();
    let password = reader.listener_text(listener, password_key);
    if is_given && !kind.eq_ignore_ascii_case(PEM) {
        reader.reject(kind_key, kind, CONVERT_HINT);
        return false;
    }
    if is_given && password.is_some() {
        let reason = "a PEM store has no password; use ssl.key.password for an encrypted key";
        reader.reject(password_key, HIDDEN, reason);
    }
    true
}

fn read_file(reader: &mut Reader<'_>, key: &'static str, path: &str) -> Option<String> {
    // Clients can set this path at run time, so reject devices, pipes and oversized files.
    match std::fs::metadata(path) {
        Ok(found) if !found.is_file() || found.len() > MAX_STORE_BYTES => {
            reader.reject(key, path, "it must be a regular file of at most 16 MiB");
            return None;
        }
        // If `metadata` failed, the read below reports the error.
        _ => {}
    }
    match std::fs::read(path).map(String::from_utf8) {
        Ok(Ok(text)) => Some(text),
        Ok(Err(error)) => {
            // Tools write names outside the PEM blocks in the system's encoding.
            let text = String::from_utf8_lossy(error.as_bytes());
            if text.contains("-----BEGIN ") {
                return Some(text.into_owned());
            }
            let reason = "the file is not PEM text in ASCII or UTF-8; JKS and PKCS12 stores must \
                          be converted";
            reader.reject(key, path, reason);
            None
        }
        Err(error) => {
            reader.reject(key, path, format!("the file cannot be read: {error}"));
            None
        }
    }
}
