//! Validates topic configs, including constraints between keys.

use super::{ConfigCatalogue, ConfigError, ConfigLayers, remote_storage};
use crate::image::ConfigMap;

/// Validates a topic's complete set of overrides: keys, values and cross-key constraints. Unset
/// keys take their values from `layers`.
pub fn validate_topic_configs(
    configs: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let catalogue = ConfigCatalogue::topic();
    let unknown = configs.keys().find(|key| catalogue.get(key).is_none());
    if let Some(key) = unknown {
        return Err(ConfigError::UnknownTopicKey(key.clone()));
    }
    for (key, text) in configs {
        if let Some(def) = catalogue.get(key) {
            def.validate(text)?;
        }
    }
    let lag = |key: &str| {
        layers.topic_value(key, Some(configs)).and_then(|value| value.as_i64()).unwrap_or_default()
    };
    let (min, max) = (lag("min.compaction.lag.ms"), lag("max.compaction.lag.ms"));
    if min > max {
        return Err(ConfigError::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > \
             max.compaction.lag.ms ({max})"
        )));
    }
    remote_storage::validate_topic(configs, layers)
}
