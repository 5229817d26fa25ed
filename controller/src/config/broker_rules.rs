//! Validates dynamic broker config changes (KIP-226): scope, values and thread pool resize limits.
//!
//! Unknown keys are accepted, as in Kafka, where they may belong to a plugin. A change that would
//! restrict access in Kafka but not here is rejected.

use std::collections::BTreeMap;

use super::secrets::{printable, reject_misplaced};
use super::{
    ConfigCatalogue, ConfigDef, ConfigError, ConfigScope, ConfigType, Support, check_enforceable,
    split_list,
};

/// Prefix of per-listener keys: `listener.name.<listener>.<key>`.
const LISTENER_PREFIX: &str = "listener.name.";
/// Listener keys that can be set cluster-wide. All others are per broker.
const CLUSTER_WIDE_LISTENER_KEYS: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", "num.network.threads"];
/// Key store and trust store configs. They can be changed only per listener.
pub const STORE_KEYS: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
/// Replication throttles, in bytes per second. They exist only as dynamic configs.
pub const QUOTAS: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
/// The only value of `metric.reporters`, which denotes the built-in behaviour.
const DEFAULT_REPORTER: &str = "org.apache.kafka.common.metrics.JmxReporter";
/// Minimum size of the log cleaner's deduplication buffer.
const MIN_DEDUPE_BUFFER_BYTES: i64 = 1 << 20;

/// Thread pool sizes. One change can at most halve or double them.
pub const THREAD_COUNTS: [&str; 10] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// Validates changes to one broker's dynamic configs or, with `is_default`, the cluster-wide
/// defaults. A `None` value deletes the override, which is always allowed.
pub fn validate_broker_changes(
    is_default: bool,
    changes: &BTreeMap<String, Option<String>>,
) -> Result<(), ConfigError> {
    let set: Vec<(&str, &str)> =
        changes.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?))).collect();
    let catalogue = ConfigCatalogue::broker();
    let scope = |key: &str| catalogue.get(key).map(|def| def.scope);
    reject_keys(&set, "Cannot update these configs dynamically", |key| {
        scope(key) == Some(ConfigScope::Static)
    })?;
    reject_keys(
        &set,
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        |key| STORE_KEYS.contains(&key),
    )?;
    for (key, value) in &set {
        check_enforceable(key, value)?;
        if let Some(def) = catalogue.get(base_key(key)) {
            validate_value(def, value)?;
        } else if QUOTAS.contains(key) {
            reject_misplaced(key, value)?;
            if ConfigType::Long.parse(key, value)?.as_i64() < Some(0) {
                return Err(invalid(key, value, "it must be at least 0"));
            }
        }
    }
    reject_keys(
        &set,
        "Listeners cannot be reconfigured dynamically; set these in the properties file and restart",
        |key| Support::of_broker_key(key) == Some(Support::Fixed),
    )?;
    if !is_default {
        return Ok(());
    }
    reject_keys(
        &set,
        "Cannot update these configs at default cluster level, broker id must be specified",
        |key| match listener_key(key) {
            Some(base) => !CLUSTER_WIDE_LISTENER_KEYS.contains(&base),
            None => scope(key) == Some(ConfigScope::Broker),
        },
    )
}

/// Checks that a pool may be resized from `current` to `requested` threads.
pub fn check_thread_count(key: &str, requested: i64, current: i64) -> Result<(), ConfigError> {
    let reject = |limit: String| {
        Err(ConfigError::Conflict(format!(
            "Dynamic thread count update validation failed for {key}={requested}, value should {limit} \
             the current value {current}"
        )))
    };
    if requested < 1 {
        reject("be at least 1, not".to_owned())
    } else if requested < current / 2 {
        reject("be at least half".to_owned())
    } else if requested > current.saturating_mul(2) {
        reject("not be greater than double".to_owned())
    } else {
        Ok(())
    }
}

fn validate_value(def: &ConfigDef, text: &str) -> Result<(), ConfigError> {
    let value = def.validate(text)?;
    let number = value.as_i64();
    let wrong = match def.name {
        "log.retention.ms" if number == Some(0) => "it must be at least 1, or -1 for no limit",
        "log.cleaner.dedupe.buffer.size" if number < Some(MIN_DEDUPE_BUFFER_BYTES) => {
            "it must be at least 1 MiB"
        }
        "max.connections.per.ip.overrides" if !each(text, is_override) => {
            "it must be a list of host:number"
        }
        "metric.reporters" if !each(text, |class| class == DEFAULT_REPORTER) => {
            "reporter classes cannot be loaded; set highwater.metrics.listener instead"
        }
        _ => return Ok(()),
    };
    Err(invalid(def.name, text, wrong))
}

fn invalid(key: &str, value: &str, reason: &str) -> ConfigError {
    ConfigError::Invalid { key: key.into(), value: printable(value).into(), reason: reason.into() }
}

fn each(list: &str, is_valid: fn(&str) -> bool) -> bool {
    split_list(list).iter().all(|element| is_valid(element))
}

fn is_override(element: &str) -> bool {
    let parts = element.rsplit_once(':');
    parts.is_some_and(|(host, number)| !host.is_empty() && number.trim().parse::<u32>().is_ok())
}

fn reject_keys(
    set: &[(&str, &str)],
    why: &str,
    is_wrong: impl Fn(&str) -> bool,
) -> Result<(), ConfigError> {
    let wrong: Vec<&str> = set.iter().map(|(key, _)| *key).filter(|key| is_wrong(key)).collect();
    if wrong.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Conflict(format!("{why}: [{}]", wrong.join(", "))))
}

/// Strips `listener.name.<listener>.`, or returns `None` if the key has no such prefix.
pub(super) fn listener_key(key: &str) -> Option<&str> {
    let (_listener, base) = key.strip_prefix(LISTENER_PREFIX)?.split_once('.')?;
    Some(base)
}

fn base_key(key: &str) -> &str {
    listener_key(key).unwrap_or(key)
}
