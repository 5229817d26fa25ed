//! Warnings about settings that are accepted but do not do what they appear to do.

use std::collections::{BTreeMap, BTreeSet};

use controller::config::{ConfigCatalogue, ConfigError, Support, is_printable_key, is_sensitive};
use controller::internal::remote_dir_key;

use super::broker_config::BrokerConfig;
use super::reader::{listener_prefix, without_listener_prefix};
use super::report::ConfigWarning;
use crate::core::share_settings::ShareSettings;

/// Prefixes of plug-in keys, which have no catalogue entries.
const PLUGIN_PREFIXES: [&str; 3] = ["rlmm.config.", "rsm.config.", "config.providers."];

/// The warnings for a valid configuration: at most one for each key.
pub(super) fn collect(config: &BrokerConfig) -> Vec<ConfigWarning> {
    let (mut warnings, mut unprintable) = (Vec::new(), 0);
    for (key, value) in &config.properties {
        if ConfigCatalogue::broker().get(key).is_some() || is_printable_key(key, value) {
            warnings.extend(about_key(config, key, value));
        } else if let Some(meant) = intended_key(key) {
            warnings.push(ConfigWarning::Advice(misspelling(meant)));
        } else {
            unprintable += 1;
        }
    }
    if unprintable > 0 {
        warnings.push(ConfigWarning::Advice(format!(
            "ignored {unprintable} line(s) that are not key=value and may be part of a secret; \
             to continue a value on the next line, end the line with a backslash"
        )));
    }
    #[cfg(feature = "host")]
    warnings.extend(config.listeners.tls.iter().filter_map(about_tls_options));
    warnings.extend(about_unsecured_tokens(config));
    warnings.extend(about_heartbeat(config));
    warnings.extend(about_controller_listeners(config));
    let about_share_groups = ShareSettings::warnings(&config.properties);
    warnings.extend(about_share_groups.into_iter().map(ConfigWarning::Advice));
    warnings
}

/// Adds likely causes to `errors`, since warnings are not returned with them.
pub(super) fn explain(settings: &BTreeMap<String, String>, errors: &mut Vec<ConfigError>) {
    for error in errors.iter_mut() {
        if let ConfigError::Invalid { key, reason, .. } = error
            && let Some(what) = settings.get(key.as_str()).and_then(|text| stray_syntax(key, text))
        {
            reason.push_str(&format!(". The value is read literally, including {what}"));
        }
    }
    if settings.contains_key("zookeeper.connect") && !settings.contains_key("process.roles") {
        errors.push(ConfigError::Conflict(
            "zookeeper.connect is set, but only `highwater serve` runs a broker in ZooKeeper mode; \
             here, set process.roles and the controller.* keys of KRaft mode"
                .to_owned(),
        ));
    }
    let meant: BTreeSet<&str> = settings.keys().filter_map(|key| intended_key(key)).collect();
    let unset = meant.into_iter().filter(|meant| !settings.contains_key(*meant));
    errors.extend(unset.map(|meant| ConfigError::Conflict(misspelling(meant))));
}

fn misspelling(meant: &str) -> String {
    format!(
        "a misspelling of {meant} is ignored; check its case, punctuation and invisible characters"
    )
}

/// The known key that differs from `key` only in case, punctuation or a `KAFKA_` prefix.
fn intended_key(key: &str) -> Option<&'static str> {
    let letters = |text: &str| -> String {
        text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
    };
    let catalogue = ConfigCatalogue::broker();
    if catalogue.get(key).is_some() {
        return None;
    }
    let given = letters(key.strip_prefix("KAFKA_").unwrap_or(key));
    catalogue.iter().map(|def| def.name).find(|name| letters(name) == given)
}

fn about_key(config: &BrokerConfig, key: &str, value: &str) -> Option<ConfigWarning> {
    let advice = |text: String| ConfigWarning::Advice(format!("configuration {key} {text}"));
    if let Some(reason) = why_inapplicable(config, key, value) {
        return Some(advice(format!("has no effect: {reason}")));
    }
    #[cfg(feature = "host")]
    if super::providers::uses_key(&config.properties, key) {
        return None;
    }
    let is_remote_dir = || remote_dir_key(&config.properties).is_some_and(|dir| dir == key);
    match Support::of_broker_key(key).or_else(|| is_remote_dir().then_some(Support::Fixed)) {
        Some(support) if support.is_implemented() => stray_syntax(key, value)
            .map(|what| advice(format!("is read literally, including {what}"))),
        None if !PLUGIN_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) => {
            Some(match intended_key(key) {
                Some(meant) => {
                    advice(format!("is not known and is ignored; did you mean {meant}?"))
                }
                None => ConfigWarning::Unknown { key: key.to_owned() },
            })
        }
        _ => Some(ConfigWarning::NoEffect { key: key.to_owned() }),
    }
}

/// Why a key does nothing on this node, whether or not it is implemented.
fn why_inapplicable(config: &BrokerConfig, key: &str, value: &str) -> Option<String> {
    let listeners = &config.listeners;
    if key.starts_with("listener.name.") {
        // Kafka ignores these silently, so a typo leaves the intended listener unconfigured.
        let bound = listeners.broker.iter().chain(&listeners.controller);
        let names = bound.map(|endpoint| &endpoint.listener).chain(&listeners.controller_names);
        let prefixes: BTreeSet<String> =
            names.chain([&listeners.inter_broker_name]).map(|name| listener_prefix(name)).collect();
        if !prefixes.iter().any(|prefix| key.starts_with(prefix)) {
            let known = Vec::from_iter(prefixes).join(" or ");
            return Some(format!("no such listener; use the prefix {known}"));
        }
    }
    if let Some(reason) = super::authentication_keys::why_unused(&config.properties, listeners, key)
    {
        return Some(reason.to_owned());
    }
    let base = without_listener_prefix(key);
    if base.unwrap_or(key).starts_with("ssl.") {
        let applies_to = |name: &String| base.is_none() || key.starts_with(&listener_prefix(name));
        let is_implemented = Support::of_broker_key(key).is_some_and(Support::is_implemented);
        let is_unused = is_implemented && !listeners.tls.keys().any(applies_to);
        return is_unused.then(|| "it applies to no listener with the protocol SSL".to_owned());
    }
    if !config.roles.broker && key.starts_with("max.connection") {
        return Some("controller listeners have no connection limits".to_owned());
    }
    let is_unknown_selector = key == "replica.selector.class"
        && !value.is_empty()
        && !value.ends_with("RackAwareReplicaSelector");
    is_unknown_selector.then(|| {
        "only org.apache.kafka.common.replica.RackAwareReplicaSelector is available".to_owned()
    })
}

/// The stray syntax in a value that is not secret.
fn stray_syntax(key: &str, value: &str) -> Option<&'static str> {
    super::properties::stray_syntax(value).filter(|_| !is_sensitive(key))
}

#[cfg(feature = "host")]
fn about_tls_options(
    (listener, settings): (&String, &crate::tls::TlsSettings),
) -> Option<ConfigWarning> {
    let names = crate::tls::unavailable_options(settings).join(", ");
    (!names.is_empty()).then(|| {
        ConfigWarning::Advice(format!(
            "listener {listener} does not offer {names}, which Highwater does not implement"
        ))
    })
}

fn about_unsecured_tokens(config: &BrokerConfig) -> Option<ConfigWarning> {
    let names = super::authentication_keys::token_listeners(&config.properties, &config.listeners);
    (!names.is_empty()).then(|| {
        ConfigWarning::Advice(format!(
            "OAUTHBEARER is for tests only: its tokens are unsigned, so anyone who can connect to \
             {} can log in as any user",
            names.join(" or ")
        ))
    })
}

fn about_heartbeat(config: &BrokerConfig) -> Option<ConfigWarning> {
    let liveness = &config.liveness;
    let (interval, timeout) =
        (liveness.heartbeat_interval.as_millis(), liveness.session_timeout.as_millis());
    (interval * 2 > timeout).then(|| {
        ConfigWarning::Advice(format!(
            "broker.heartbeat.interval.ms ({interval}) should be at most half of broker.session.timeout.ms ({timeout}), or one missed heartbeat fences the broker"
        ))
    })
}

fn about_controller_listeners(config: &BrokerConfig) -> Option<ConfigWarning> {
    let [first, second, ..] = config.listeners.controller.as_slice() else { return None };
    Some(ConfigWarning::Advice(format!(
        "listener {} has no effect: a controller listens only on its first listener, {}",
        second.listener, first.listener
    )))
}
