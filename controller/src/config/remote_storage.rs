//! Constraints between the keys of tiered storage (KIP-405).

use std::collections::BTreeMap;

use super::{ConfigError, ConfigLayers, ConfigValue};
use crate::image::ConfigMap;

const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";
const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
/// The value of `local.retention.*` that stands for `retention.*`.
const SAME_AS_RETENTION: i64 = -2;

/// The key that names the remote store's directory, by default `rsm.config.dir`. `None` if a node
/// with these properties has no tiered storage.
pub fn remote_dir_key(properties: &BTreeMap<String, String>) -> Option<String> {
    let layers = ConfigLayers { static_broker: Some(properties), ..Default::default() };
    let prefix = layers.broker_value("remote.log.storage.manager.impl.prefix")?;
    is_true(layers.broker_value(SYSTEM_ENABLE)).then_some(format!("{}dir", prefix.as_str()?))
}

/// Checks that a change of a topic's overrides does not leave its remote segments behind.
pub(crate) fn check_disabling(
    before: &ConfigMap,
    after: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let is_set = |key, configs| is_true(layers.topic_value(key, Some(configs)));
    let is_disabled =
        is_set(REMOTE_STORAGE_ENABLE, before) && !is_set(REMOTE_STORAGE_ENABLE, after);
    if is_disabled && !is_set("remote.log.delete.on.disable", after) {
        return conflict(
            "It is invalid to disable remote storage without deleting remote data. If you want to \
             keep the remote data and turn to read only, please set \
             `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
             remote storage and delete all remote data, please set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        );
    }
    Ok(())
}

/// Validates a topic's overrides. Of several errors, it returns the same one as Kafka.
pub(super) fn validate_topic(
    configs: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let value = |key: &str| layers.topic_value(key, Some(configs));
    if !is_true(value(REMOTE_STORAGE_ENABLE)) {
        return Ok(());
    }
    if !is_true(layers.broker_value(SYSTEM_ENABLE)) {
        return conflict(
            "Tiered Storage functionality is disabled in the broker. \
             Topic cannot be configured with remote log storage.",
        );
    }
    if let Some(ConfigValue::List(policies)) = value("cleanup.policy")
        && policies.iter().any(|policy| policy != "delete")
    {
        return conflict(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy \
             being an empty list.",
        );
    }
    check_local_retention(layers, Some(configs), "")?;
    let limits = ["bytes", "ms"].map(|unit| {
        let total = number(value(&format!("retention.{unit}")));
        let local = number(value(&format!("local.retention.{unit}")));
        (unit, total, if local == SAME_AS_RETENTION { total } else { local })
    });
    for (unit, _, local) in limits {
        let key = format!("remote.copy.lag.{unit}");
        let lag = number(value(&key));
        if (0..lag).contains(&local) {
            let reason =
                format!("Value must not exceed local.retention.{unit} (effective value: {local})");
            return Err(ConfigError::Invalid { key, value: lag.to_string(), reason });
        }
    }
    match limits.iter().find(|(_, total, local)| total != local) {
        Some((unit, ..)) if is_true(value("remote.log.copy.disable")) => conflict(&format!(
            "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
             `retention.{unit}` must be set to the identical value because there will be no more \
             logs copied to the remote storage."
        )),
        _ => Ok(()),
    }
}

/// Checks that the local retention of a topic, or the default one, is within its total retention.
/// The error puts `prefix` before the topic keys' names.
pub fn check_local_retention(
    layers: &ConfigLayers<'_>,
    topic: Option<&ConfigMap>,
    prefix: &str,
) -> Result<(), ConfigError> {
    for unit in ["bytes", "ms"] {
        let [total, local] = ["retention", "local.retention"]
            .map(|name| number(layers.topic_value(&format!("{name}.{unit}"), topic)));
        let total_key = format!("{prefix}retention.{unit}");
        let reason = match local {
            _ if total < 0 => continue,
            -1 => format!("Value must not be -1 as {total_key} value is set as {total}."),
            _ if local <= total => continue,
            _ => format!("Value must not be more than {total_key} property value: {total}"),
        };
        let key = format!("{prefix}local.retention.{unit}");
        return Err(ConfigError::Invalid { key, value: local.to_string(), reason });
    }
    Ok(())
}

fn is_true(value: Option<ConfigValue>) -> bool {
    value.and_then(|value| value.as_bool()) == Some(true)
}

fn number(value: Option<ConfigValue>) -> i64 {
    value.and_then(|value| value.as_i64()).unwrap_or_default()
}

fn conflict(message: &str) -> Result<(), ConfigError> {
    Err(ConfigError::Conflict(message.to_owned()))
}
