//! Classifies configuration keys: which a backend ignores, and which an untrusted source may set.
//!
//! Configuration from such a source, for example a scenario file, must not name a path, an address,
//! a class or a program. Broker keys are therefore allowed by type: numbers, booleans and a few
//! enumerations.

use std::collections::BTreeMap;

use broker::config::BrokerConfig;
use controller::config::{ConfigCatalogue, ConfigDef, ConfigError, ConfigType, Support};

use crate::{BackendKind, did_you_mean};

/// The allowed keys that are neither numbers nor booleans. Each has a fixed set of values.
const ENUMERATIONS: [&str; 5] = [
    "compression.type",
    "group.consumer.migration.policy",
    "group.coordinator.rebalance.protocols",
    "log.cleanup.policy",
    "log.message.timestamp.type",
];
const RESERVED_PREFIXES: [&str; 5] = ["highwater.", "ssl.", "sasl.", "node.id", "broker.id"];
/// Upper limits for keys that contain these words, since each unit costs files or a thread.
const COUNT_LIMITS: [(&str, i64); 3] =
    [("num.partitions", 1000), ("threads", 64), ("replica.fetchers", 64)];
/// A minimal node, against which the other keys are checked for conflicts. It is never started.
const NODE: [(&str, &str); 6] = [
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.voters", "1@127.0.0.1:9093"),
    ("rsm.config.dir", "remote-storage"),
];

/// The keys that only real nodes use. A final `*` matches any text.
const REAL_ONLY: [&str; 31] = [
    // The simulator chooses each node's identity, addresses and directories, and the remote store.
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listener*",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "remote.log.storage.manager.*",
    // It has no sockets, and so no encryption or authentication.
    "connection*",
    "highwater.extra.listener.port",
    "highwater.initial.scram.users",
    "highwater.kernel.tls.enable",
    "java.security.*",
    "max.connection*",
    "queued.max.request.bytes",
    "sasl.*",
    "security.*",
    "socket.*",
    "ssl.*",
    // It has no threads, host files or supervisor.
    "config.providers*",
    "highwater.agent.*",
    "highwater.metrics.*",
    "highwater.request.log.*",
    "highwater.storage.*",
    "highwater.trace.*",
    "num.recovery.threads.per.data.dir",
];

/// Whether a broker key has no effect on `backend`.
pub fn is_ignored(key: &str, backend: BackendKind) -> bool {
    let is_implemented = Support::of_broker_key(key).is_some_and(Support::is_implemented);
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => key.starts_with(prefix),
        None => key == pattern,
    };
    match backend {
        BackendKind::Simulated => !is_implemented || REAL_ONLY.into_iter().any(matches),
        BackendKind::Real => !is_implemented,
        BackendKind::Kafka => key.starts_with("highwater."),
    }
}

/// The reason that a setting is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// The key does not exist. Contains the most similar one that does.
    Unknown(Option<&'static str>),
    /// A broker key was used for a topic, or the reverse.
    Misplaced,
    /// The key is not safe to take from an untrusted source.
    Forbidden,
    /// The value is invalid. Contains the reason, without the value.
    Value(String),
}

/// Checks one setting for every node.
///
/// # Errors
/// The key is unknown or forbidden, or the value is invalid.
pub fn check_broker_setting(key: &str, value: &str) -> Result<(), Rejection> {
    let (brokers, topics) = (ConfigCatalogue::broker(), ConfigCatalogue::topic());
    let Some(def) = brokers.get(key) else {
        return Err(match Support::of_broker_key(key) {
            None if !key.starts_with("highwater.") => unknown(key, brokers, topics),
            _ => Rejection::Forbidden,
        });
    };
    if !is_allowed(def) {
        return Err(Rejection::Forbidden);
    }
    check_value(def, value)
}

/// Checks one topic setting.
///
/// # Errors
/// The key is unknown or the value is invalid.
pub fn check_topic_setting(key: &str, value: &str) -> Result<(), Rejection> {
    let (brokers, topics) = (ConfigCatalogue::broker(), ConfigCatalogue::topic());
    check_value(topics.get(key).ok_or_else(|| unknown(key, topics, brokers))?, value)
}

/// Checks one group setting. The limits that the brokers put on its value are not checked.
///
/// # Errors
/// The key is unknown or the value is invalid.
pub fn check_group_setting(key: &str, value: &str) -> Result<(), Rejection> {
    let (brokers, groups) = (ConfigCatalogue::broker(), ConfigCatalogue::group());
    check_value(groups.get(key).ok_or_else(|| unknown(key, groups, brokers))?, value)
}

/// Describes the conflicts between settings that [`check_broker_setting`] has accepted.
pub fn conflicts(settings: &BTreeMap<&str, &str>) -> Vec<String> {
    let all = settings.iter().map(|(key, value)| (*key, *value)).chain(NODE);
    let all = all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let errors = BrokerConfig::from_settings(&all).err().map(|errors| errors.0);
    errors.unwrap_or_default().iter().map(ToString::to_string).collect()
}

fn is_allowed(def: &ConfigDef) -> bool {
    use ConfigType::{Boolean, Double, Int, Long, Short};
    let is_plain = matches!(def.kind, Boolean | Short | Int | Long | Double);
    (is_plain || ENUMERATIONS.contains(&def.name))
        && !RESERVED_PREFIXES.iter().any(|prefix| def.name.starts_with(prefix))
        && Support::of_broker_key(def.name) != Some(Support::Rejected)
}

fn unknown(key: &str, own: &'static ConfigCatalogue, other: &ConfigCatalogue) -> Rejection {
    if other.get(key).is_some() {
        return Rejection::Misplaced;
    }
    let dotted = key.replace(['_', '-'], ".");
    Rejection::Unknown(did_you_mean(&dotted, own.iter().map(|def| def.name)))
}

fn check_value(def: &ConfigDef, value: &str) -> Result<(), Rejection> {
    // A line break would start another setting in a properties file.
    if value.trim().contains(char::is_control) {
        return Err(Rejection::Value("it contains a control character".into()));
    }
    let parsed = def.validate(value).map_err(|error| match error {
        ConfigError::Invalid { reason, .. } => Rejection::Value(reason),
        other => Rejection::Value(other.to_string()),
    })?;
    match COUNT_LIMITS.iter().find(|(word, _)| def.name.contains(word)) {
        Some((_, limit)) if parsed.as_i64().is_some_and(|count| count > *limit) => {
            Err(Rejection::Value(format!("the limit is {limit}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_allowed_key_accepts_a_path_an_address_or_a_class() {
        for def in ConfigCatalogue::broker().iter() {
            for value in ["/tmp/x", "127.0.0.1:1", "org.example.Class", "1\nlog.dirs=/tmp/x"] {
                assert!(check_broker_setting(def.name, value).is_err(), "{}={value}", def.name);
            }
        }
    }

    #[test]
    fn identity_and_listener_keys_are_forbidden() {
        for key in [
            "node.id",
            "log.dirs",
            "highwater.request.log.enable",
            "listener.name.ssl.ssl.keystore.location",
        ] {
            assert_eq!(check_broker_setting(key, "1"), Err(Rejection::Forbidden), "{key}");
        }
    }

    #[test]
    fn preset_is_allowed_and_has_no_conflicts() {
        let settings: BTreeMap<&str, &str> =
            crate::Preset::Fast.settings().iter().copied().collect();
        assert_eq!(conflicts(&settings), [""; 0]);
        assert_eq!(check_broker_setting("log.cleanup.policy", "compact,delete"), Ok(()));
        assert_eq!(check_broker_setting("replica.lag.time.max.ms", "1500"), Ok(()));
    }
}
