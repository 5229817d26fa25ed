//! Which listeners use SASL or unsecured tokens, and which SASL keys have no effect.

use std::collections::BTreeMap;

use controller::config::Support;
use security::sasl::Mechanism;

use super::endpoint::SecurityProtocol;
use super::listeners::{ListenersConfig, read_protocols};
use super::reader::{Reader, listener_prefix, without_listener_prefix};

/// The path of the JAAS file, which Kafka takes from the system property of the same name.
pub(super) const JAAS_FILE: &str = "java.security.auth.login.config";
/// SCRAM users for a new cluster, as `--add-scram` values separated by semicolons.
#[cfg(feature = "host")]
pub(super) const INITIAL_USERS: &str = "highwater.initial.scram.users";

/// The protocols of the listeners that this node accepts on or connects to.
pub(super) fn protocols_in_use(
    reader: &mut Reader<'_>,
    listeners: &ListenersConfig,
) -> BTreeMap<String, SecurityProtocol> {
    let mut protocols = read_protocols(reader, &listeners.controller_names);
    protocols.retain(|name, _| {
        listeners.broker.iter().any(|own| own.listener == *name)
            || listeners.controller.first().is_some_and(|own| own.listener == *name)
            || listeners.controller_names.first() == Some(name)
    });
    protocols
}

/// The listeners on which this node accepts OAUTHBEARER.
pub(super) fn token_listeners(
    properties: &BTreeMap<String, String>,
    listeners: &ListenersConfig,
) -> Vec<String> {
    let mut reader = Reader::new(properties);
    let protocols = protocols_in_use(&mut reader, listeners);
    let bound = listeners.broker.iter().chain(listeners.controller.first());
    let mut names: Vec<String> = bound.map(|endpoint| endpoint.listener.clone()).collect();
    names.retain(|name| {
        let enabled = reader.listener_text(name, "sasl.enabled.mechanisms").unwrap_or_default();
        protocols.get(name).is_some_and(|protocol| protocol.uses_sasl())
            && enabled.split(',').any(|own| own.trim() == Mechanism::OAuthBearer.name())
    });
    names
}

/// Whether a key, without a listener prefix, matters only to SASL listeners.
pub(super) fn is_sasl_key(key: &str) -> bool {
    key.contains("sasl.")
        || key.ends_with("connections.max.reauth.ms")
        || [JAAS_FILE, "connection.failed.authentication.delay.ms"].contains(&key)
}

/// Why a SASL key does nothing on this node, if it looks as if it would.
pub(super) fn why_unused(
    properties: &BTreeMap<String, String>,
    listeners: &ListenersConfig,
    key: &str,
) -> Option<&'static str> {
    let base = without_listener_prefix(key);
    if !is_sasl_key(base.unwrap_or(key)) {
        return None;
    }
    let protocols = protocols_in_use(&mut Reader::new(properties), listeners);
    let is_used = protocols.iter().any(|(name, protocol)| {
        protocol.uses_sasl() && (base.is_none() || key.starts_with(&listener_prefix(name)))
    });
    if !is_used {
        let is_implemented = Support::of_broker_key(key).is_some_and(Support::is_implemented);
        return is_implemented.then_some("it applies to no SASL_PLAINTEXT or SASL_SSL listener");
    }
    if base.unwrap_or(key) == "sasl.jaas.config" {
        return Some("as in Kafka, a node reads listener.name.LISTENER.MECHANISM.sasl.jaas.config");
    }
    key.contains("sasl.oauthbearer.expected.")
        .then_some("as in Kafka, the audience and issuer of unsecured tokens are not checked")
}
