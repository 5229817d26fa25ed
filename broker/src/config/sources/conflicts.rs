//! Rejects two values for one security or durability setting, where the order that would decide
//! between them is no choice of the user's.
//!
//! The layers themselves are such a choice: a variable overrides the file, and `--set` both.

use std::collections::BTreeMap;

use controller::config::{ConfigError, Support};
use controller::internal::redact;

use crate::config::environment::{BITNAMI_PREFIX, key_of_variable};
use crate::config::properties::Entry;
use crate::config::reader::without_listener_prefix;

type Settings = BTreeMap<String, String>;

const PROTOCOLS: &str = "listener.security.protocol.map";

/// Parts of the names of the keys that decide who has access.
const SECURITY_KEYS: [&str; 11] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "connections.max.reauth.ms",
    "highwater.initial.scram.users",
    "max.connections.per.ip",
    "sasl.",
    "security.",
    "ssl.",
    "super.users",
    "zookeeper.protocol",
    "zookeeper.set.acl",
];

/// Parts of the names of the keys that decide which records survive.
const DURABILITY_KEYS: [&str; 15] = [
    "delete.topic.enable",
    "highwater.initial.elr.enable",
    "highwater.rules",
    "highwater.storage.temporary.dir",
    "log.cleanup.policy",
    "log.flush.interval.",
    "min.insync.replicas",
    "min.isr",
    "remote.log.storage.system.enable",
    "replication.factor",
    "retention.bytes",
    "retention.hours",
    "retention.minutes",
    "retention.ms",
    "unclean.leader.election.enable",
];

/// The keys that select a listener, and with it a protocol.
const LISTENER_KEYS: [&str; 3] =
    ["controller.listener.names", "inter.broker.listener.name", "listeners"];

/// The critical keys that Kafka's sample files set. Scripts override them by appending a line.
const SAMPLE_KEYS: [&str; 7] = [
    PROTOCOLS,
    "log.retention.hours",
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

/// Whether `key` is a security or durability setting.
fn is_critical(key: &str) -> bool {
    let support = Support::of_broker_key(key);
    let base = without_listener_prefix(key).unwrap_or(key);
    let is_known = support.is_some() || key.starts_with("zookeeper.");
    let is_listed = SECURITY_KEYS.iter().chain(&DURABILITY_KEYS).any(|part| base.contains(part));
    support == Some(Support::Rejected) || is_known && is_listed
}

fn is_same(one: &str, other: &str) -> bool {
    let (one, other) = (one.trim(), other.trim());
    let is_boolean = ["true", "false"].iter().any(|word| one.eq_ignore_ascii_case(word));
    one == other || is_boolean && one.eq_ignore_ascii_case(other)
}

/// Whether these are two different values for a security or durability setting.
pub fn is_conflict(key: &str, one: &str, other: &str) -> bool {
    is_critical(key) && !is_same(one, other)
}

/// Whether `value` is empty, and would erase a security or durability setting in `earlier`.
pub fn erases_critical_value(key: &str, value: &str, earlier: &Settings) -> bool {
    value.trim().is_empty() && earlier.get(key).is_some_and(|old| is_conflict(key, old, value))
}

/// Compares the variables that name one key, such as `KAFKA_X` and `KAFKA_CFG_X`. Returns a warning
/// for each that loses, unless its key is critical.
pub(super) fn check_variables(variables: &Settings) -> Result<Vec<String>, ConfigError> {
    let mut by_key: BTreeMap<String, Vec<(&String, &String)>> = BTreeMap::new();
    for (name, value) in variables {
        if let Some(key) = key_of_variable(name) {
            by_key.entry(key).or_default().push((name, value));
        }
    }
    let mut protocols =
        ["listeners", PROTOCOLS].into_iter().filter_map(|key| by_key.get(key)).flatten();
    let has_secured_listener = protocols
        .any(|(_, value)| ["SSL", "SASL"].iter().any(|word| value.to_uppercase().contains(word)));
    let mut warnings = Vec::new();
    for (key, mut spellings) in by_key {
        spellings.sort_by_key(|(name, _)| name.starts_with(BITNAMI_PREFIX));
        let Some(((name, value), others)) = spellings.split_last() else { continue };
        for (other, ignored) in others.iter().filter(|(_, ignored)| !is_same(value, ignored)) {
            let (value, ignored) = (redact(&key, value), redact(&key, ignored));
            if is_critical(&key) || has_secured_listener && LISTENER_KEYS.contains(&key.as_str()) {
                return Err(ConfigError::Conflict(format!(
                    "{name}={value:?} and {other}={ignored:?} give two values for {key}; unset one \
                     of them"
                )));
            }
            warnings.push(format!("{name}={value:?} overrides {other}={ignored:?}"));
        }
    }
    Ok(warnings)
}

/// Rejects an empty variable that would erase a critical value in `file`. Compose sets a variable to
/// the empty string if the one that it refers to is unset.
pub(super) fn check_empty_variables(
    variables: &Settings,
    file: &Settings,
) -> Result<(), ConfigError> {
    for (name, value) in variables {
        if let Some(key) = key_of_variable(name)
            && erases_critical_value(&key, value, file)
        {
            return Err(ConfigError::Conflict(format!(
                "{name} is empty, but the properties file has a value for {key}; unset the \
                 variable, or remove the key from the file"
            )));
        }
    }
    Ok(())
}

/// Rejects a critical key that a file repeats with another value.
pub(super) fn check_lines(entries: &[Entry]) -> Result<(), String> {
    let mut earlier: BTreeMap<&str, &Entry> = BTreeMap::new();
    for entry in entries {
        let key = entry.key.as_str();
        if let Some(first) = earlier.insert(key, entry)
            && is_conflict(key, &first.value, &entry.value)
            && !SAMPLE_KEYS.contains(&key)
        {
            return Err(format!(
                "lines {} and {} give two values for {key}; remove one of them",
                first.line, entry.line
            ));
        }
    }
    Ok(())
}
