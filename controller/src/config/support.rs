//! What setting a key does: it takes effect, logs a warning or is rejected.
//!
//! The last column of `configs/*.tsv` classifies each key. This module extends that to per-listener
//! keys and dynamic changes. A setting that would restrict access in Kafka is never merely ignored.

use super::broker_rules::{QUOTAS, STORE_KEYS, listener_key};
use super::secrets::printable;
use super::signed_tokens::SIGNED_TOKEN_KEYS;
use super::{ConfigCatalogue, ConfigError, ConfigResourceType};

/// The TLS keys, besides [`STORE_KEYS`], that a listener can override at startup.
const LISTENER_TLS_KEYS: [&str; 7] = [
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.principal.mapping.rules",
];

/// Whether a listener can override this SASL key at startup. Some follow a mechanism's name.
fn is_listener_sasl_key(base: &str) -> bool {
    const REAUTH: &str = "connections.max.reauth.ms";
    match base.split_once('.') {
        Some(("plain" | "scram-sha-256" | "scram-sha-512", key)) => {
            ["sasl.jaas.config", REAUTH].contains(&key)
        }
        // Ignoring a key for signed tokens would leave the listener unsecured.
        Some(("oauthbearer", key)) => {
            ["sasl.jaas.config", REAUTH].contains(&key) || SIGNED_TOKEN_KEYS.contains(&key)
        }
        _ if base.starts_with("sasl.oauthbearer.") => SIGNED_TOKEN_KEYS.contains(&base),
        _ => ["sasl.enabled.mechanisms", "sasl.server.max.receive.size", REAUTH].contains(&base),
    }
}

/// The connection limits that a listener can have, besides those of the broker.
const LISTENER_LIMITS: [&str; 2] = ["max.connection.creation.rate", "max.connections"];

/// What setting a key does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Support {
    /// It takes effect, also at run time if the key is dynamic.
    Effective,
    /// It takes effect as a static config. A dynamic value logs a warning.
    Startup,
    /// It takes effect as a static config. A dynamic value is rejected, since it could restrict
    /// access.
    Fixed,
    /// It has no effect and logs a warning.
    Ignored,
    /// It would restrict access in Kafka and is not enforced. Only values that restrict nothing are
    /// accepted, with a warning.
    Rejected,
}

impl Support {
    pub(super) fn from_name(name: &str) -> Option<Support> {
        Some(match name {
            "yes" => Support::Effective,
            "startup" => Support::Startup,
            "fixed" => Support::Fixed,
            "no" => Support::Ignored,
            "rejected" => Support::Rejected,
            _ => return None,
        })
    }

    /// Classifies a broker key, with or without a listener prefix. `None` if it is unknown.
    pub fn of_broker_key(key: &str) -> Option<Support> {
        let catalogue = ConfigCatalogue::broker();
        let Some(base) = listener_key(key) else { return catalogue.support(key) };
        Some(match catalogue.support(base) {
            Some(Support::Rejected) => Support::Rejected,
            Some(support) if LISTENER_LIMITS.contains(&base) => support,
            _ if STORE_KEYS.contains(&base) => Support::Effective,
            _ if LISTENER_TLS_KEYS.contains(&base) || is_listener_sasl_key(base) => Support::Fixed,
            _ => Support::Ignored,
        })
    }

    /// Classifies a dynamic config of a resource. `None` if the key is unknown.
    pub fn of_dynamic_key(kind: ConfigResourceType, key: &str) -> Option<Support> {
        match kind {
            ConfigResourceType::Topic => ConfigCatalogue::topic().support(key),
            ConfigResourceType::Group => ConfigCatalogue::group().support(key),
            ConfigResourceType::ClientMetrics => ConfigCatalogue::client_metrics().support(key),
            ConfigResourceType::BrokerLogger => None,
            ConfigResourceType::Broker if QUOTAS.contains(&key) => Some(Support::Effective),
            ConfigResourceType::Broker => Support::of_broker_key(key),
        }
    }

    /// Whether a static value takes effect.
    pub fn is_implemented(self) -> bool {
        matches!(self, Support::Effective | Support::Startup | Support::Fixed)
    }
}

/// Rejects a broker setting that would restrict access in Kafka, but that Highwater cannot enforce.
pub fn check_enforceable(key: &str, value: &str) -> Result<(), ConfigError> {
    if Support::of_broker_key(key) != Some(Support::Rejected) {
        return Ok(());
    }
    let (base, value) = (listener_key(key).unwrap_or(key), value.trim());
    let default = ConfigCatalogue::broker().get(base).and_then(|def| def.default_text());
    if value.is_empty() || Some(value) == default || restricts_nothing(base, value) {
        return Ok(());
    }
    let consequence = "this restricts access in Kafka, but Highwater does not enforce it";
    Err(ConfigError::Invalid {
        key: key.to_owned(),
        value: printable(value).to_owned(),
        reason: format!("{consequence}; remove the setting to run without the restriction"),
    })
}

/// Whether a value other than the default also lets every client in.
fn restricts_nothing(key: &str, value: &str) -> bool {
    match key {
        "ssl.engine.factory.class" => {
            value == "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"
        }
        // Java's built-in trust managers verify the chain, as Highwater does.
        "ssl.trustmanager.algorithm" => {
            ["PKIX", "SunPKIX", "SunX509", "X509"].iter().any(|own| own.eq_ignore_ascii_case(value))
        }
        _ => false,
    }
}
