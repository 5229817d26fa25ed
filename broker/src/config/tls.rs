//! Reads the `ssl.*` keys of each TLS listener. As in Kafka, `listener.name.<name>.<key>` overrides
//! `<key>`. Stores are PEM (KIP-651), JKS or PKCS12.

use std::collections::BTreeMap;

use controller::config::HIDDEN;
#[cfg(feature = "host")]
use controller::config::STORE_KEYS;

use super::endpoint::SecurityProtocol;
use super::reader::{Reader, listener_prefix};
use crate::tls::{ClientAuth, KeyStore, TlsSettings};

const PEM: &str = "PEM";
const STORE_TYPES: [&str; 3] = ["JKS", "PKCS12", PEM];

/// Appended to errors about a missing store.
#[cfg(feature = "host")]
const MISSING_STORE_HINT: &str = ". For the key, set ssl.keystore.location (or ssl.keystore.key \
    and ssl.keystore.certificate.chain). For trusted CAs, set ssl.truststore.location (or \
    ssl.truststore.certificates)";

/// Reads the settings of every TLS listener that this node accepts on (`own`) or connects to
/// (`reached`). With the `host` feature the keys and certificates are also validated, so that startup
/// does not fail halfway.
pub(super) fn read(
    reader: &mut Reader<'_>,
    protocols: &BTreeMap<String, SecurityProtocol>,
    own: &[&str],
    reached: &[&str],
) -> BTreeMap<String, TlsSettings> {
    let mut all = BTreeMap::new();
    for (name, protocol) in protocols.iter().filter(|(_, protocol)| protocol.uses_tls()) {
        let (accepts, connects) = (own.contains(&name.as_str()), reached.contains(&name.as_str()));
        if reader.skips_credentials || (!accepts && !connects) {
            continue;
        }
        let errors = reader.errors.len();
        let mut settings = read_one(reader, name);
        // As in Kafka, SASL_SSL requests a certificate only under the listener's own key (KIP-684).
        let own_key = format!("{}ssl.client.auth", listener_prefix(name));
        if protocol.uses_sasl() && reader.raw(&own_key).is_none() {
            settings.client_auth = ClientAuth::None;
        }
        if reader.errors.len() > errors {
            continue;
        }
        #[cfg(feature = "host")]
        if let Err(error) = crate::tls::validate(&settings, accepts, connects) {
            let keys = if error.is_missing() { MISSING_STORE_HINT } else { "" };
            let protocol = protocol.name();
            reader.conflict(format!("listener {name} has the protocol {protocol}: {error}{keys}"));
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
    read_checked(Reader::new(&settings), listener)
}

#[cfg(feature = "host")]
fn read_checked(mut reader: Reader<'_>, listener: &str) -> Result<TlsSettings, String> {
    let read = read_one(&mut reader, listener);
    match reader.errors.is_empty() {
        true => Ok(read),
        false => {
            let errors: Vec<String> = reader.errors.iter().map(ToString::to_string).collect();
            Err(errors.join("; "))
        }
    }
}

/// Reads the `ssl.*` keys of a client's properties, and the stores that they name.
///
/// # Errors
/// All problems found, joined into one message.
#[cfg(feature = "host")]
pub fn client_tls_settings(properties: &BTreeMap<String, String>) -> Result<TlsSettings, String> {
    let mut reader = Reader::new(properties);
    // The other keys are not a broker's, so the catalogue does not apply to them.
    reader.errors.retain(|error| match error {
        controller::config::ConfigError::Invalid { key, .. } => key.starts_with("ssl."),
        _ => false,
    });
    read_checked(reader, "client")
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
        (Some(path), None, None) => files::key_store(reader, listener, &path, password),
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
        (Some(path), None) => files::trust_store(reader, listener, &path),
        (None, text) => text,
    }
}

/// Checks the type of a configured store, and that a PEM store has no password. Returns false for an
/// unsupported type.
fn check_store_type(
    reader: &mut Reader<'_>,
    listener: &str,
    [kind_key, password_key]: [&'static str; 2],
    is_given: bool,
) -> bool {
    let kind = reader.listener_text(listener, kind_key).unwrap_or_default();
    let password = reader.listener_text(listener, password_key);
    if is_given && !STORE_TYPES.iter().any(|known| kind.eq_ignore_ascii_case(known)) {
        let reason =
            "it must be JKS, PKCS12 or PEM; convert it with a JDK's `keytool -importkeystore`";
        reader.reject(kind_key, kind, reason);
        return false;
    }
    if is_given && password.is_some() && kind.eq_ignore_ascii_case(PEM) {
        let reason = "a PEM store has no password; use ssl.key.password for an encrypted key";
        reader.reject(password_key, HIDDEN, reason);
    }
    true
}

#[cfg(feature = "host")]
mod files {
    use security::stores::{StoreError, read_key_store, read_trust_store};

    use super::{KeyStore, Reader};

    pub(super) fn key_store(
        reader: &mut Reader<'_>,
        listener: &str,
        path: &str,
        password: Option<String>,
    ) -> Option<KeyStore> {
        let keys @ [_, password_key] = ["ssl.keystore.location", "ssl.keystore.password"];
        let store_password = reader.listener_text(listener, password_key);
        read_key_store(path.as_ref(), store_password.as_deref(), password.as_deref())
            .map(|found| KeyStore { key: found.key, chain: found.chain, password })
            .map_err(|error| reject(reader, keys, path, &error))
            .ok()
    }

    pub(super) fn trust_store(
        reader: &mut Reader<'_>,
        listener: &str,
        path: &str,
    ) -> Option<String> {
        let keys @ [_, password_key] = ["ssl.truststore.location", "ssl.truststore.password"];
        let password = reader.listener_text(listener, password_key);
        read_trust_store(path.as_ref(), password.as_deref())
            .map_err(|error| reject(reader, keys, path, &error))
            .ok()
    }

    fn reject(reader: &mut Reader<'_>, keys: [&str; 2], path: &str, error: &StoreError) {
        let [location_key, password_key] = keys;
        let reason = match error {
            StoreError::StorePassword => format!("{error}; check {password_key}"),
            _ => error.to_string(),
        };
        reader.reject(location_key, path, reason);
    }
}

/// The simulator has no files and no TLS.
#[cfg(not(feature = "host"))]
mod files {
    use super::{KeyStore, Reader};

    pub(super) fn key_store(
        _: &mut Reader<'_>,
        _: &str,
        _: &str,
        _: Option<String>,
    ) -> Option<KeyStore> {
        None
    }

    pub(super) fn trust_store(_: &mut Reader<'_>, _: &str, _: &str) -> Option<String> {
        None
    }
}
