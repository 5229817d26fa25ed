//! Resolves effective config values. From highest to lowest precedence: topic or group override,
//! per-broker dynamic config, cluster-wide dynamic default, static broker config, built-in default.
//! An unset topic or group key falls back to its broker keys in each lower layer.

use std::collections::BTreeMap;
use std::fmt;

use super::{ConfigCatalogue, ConfigDef, ConfigSource, ConfigValue, Fallback, Redacted, redact};
use crate::collections::insert_all;
use crate::image::ConfigMap;

/// A value from one config layer, as reported by DescribeConfigs.
#[derive(Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The topic or broker key that provides the value.
    pub name: &'static str,
    /// The raw value, or `None` for a null default.
    pub value: Option<String>,
    /// The layer.
    pub source: ConfigSource,
}

/// A key's effective value and its synonyms.
#[derive(Clone, PartialEq, Eq)]
pub struct EffectiveConfig {
    /// The config key.
    pub name: &'static str,
    /// The value in the key's own unit; `None` when the key has no value.
    pub value: Option<String>,
    /// The layer that provides the value.
    pub source: ConfigSource,
    /// The value in every layer that has one, highest precedence first.
    pub synonyms: Vec<ConfigSynonym>,
}

/// One broker's config layers.
#[derive(Clone, Copy, Default)]
pub struct ConfigLayers<'a> {
    /// The broker's own dynamic configs.
    pub dynamic_broker: Option<&'a ConfigMap>,
    /// Cluster-wide dynamic defaults.
    pub dynamic_default: Option<&'a ConfigMap>,
    /// The broker's properties.
    pub static_broker: Option<&'a BTreeMap<String, String>>,
}

impl fmt::Debug for ConfigSynonym {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigSynonym")
            .field("name", &self.name)
            .field("value", &self.value.as_deref().map(|value| redact(self.name, value)))
            .field("source", &self.source)
            .finish()
    }
}

impl fmt::Debug for EffectiveConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EffectiveConfig")
            .field("name", &self.name)
            .field("value", &self.value.as_deref().map(|value| redact(self.name, value)))
            .field("source", &self.source)
            .field("synonyms", &self.synonyms)
            .finish()
    }
}

impl fmt::Debug for ConfigLayers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigLayers")
            .field("dynamic_broker", &self.dynamic_broker.map(Redacted))
            .field("dynamic_default", &self.dynamic_default.map(Redacted))
            .field("static_broker", &self.static_broker.map(Redacted))
            .finish()
    }
}

impl<'a> ConfigLayers<'a> {
    /// Resolves a broker key.
    pub fn broker_config(&self, def: &ConfigDef) -> EffectiveConfig {
        let own = Fallback { key: def.name, factor: 1 };
        self.effective(def, None, ConfigSource::Default, &[own])
    }

    /// Resolves a topic key, given the topic's overrides.
    pub fn topic_config(&self, def: &ConfigDef, topic: Option<&ConfigMap>) -> EffectiveConfig {
        self.effective(def, topic, ConfigSource::DynamicTopic, &def.fallbacks)
    }

    /// Resolves a group key, given the group's overrides. An override is returned in canonical
    /// form.
    pub fn group_config(&self, def: &ConfigDef, group: Option<&ConfigMap>) -> EffectiveConfig {
        let own = group.and_then(|group| group.get(def.name)).map(|text| canonical(def, text));
        let own: Option<ConfigMap> = own.map(|text| insert_all([(def.name.to_owned(), text)]));
        let source = ConfigSource::DynamicGroup;
        let mut config = self.effective(def, own.as_ref(), source, &def.fallbacks);
        if let (true, Some(text)) = (def.fallbacks.is_empty(), def.default_text()) {
            config.synonyms.push(ConfigSynonym {
                name: def.name,
                value: Some(text.to_owned()),
                source: ConfigSource::Default,
            });
        }
        config
    }

    /// Resolves a client metrics key. These have no broker fallbacks.
    pub fn client_metrics_config(
        &self,
        def: &ConfigDef,
        subscription: Option<&ConfigMap>,
    ) -> EffectiveConfig {
        self.effective(def, subscription, ConfigSource::DynamicClientMetrics, &[])
    }

    /// The parsed effective value of a broker key.
    pub fn broker_value(&self, key: &str) -> Option<ConfigValue> {
        let def = ConfigCatalogue::broker().get(key)?;
        let effective = self.broker_config(def).value;
        effective.and_then(|text| def.kind.parse(def.name, &text).ok()).or(def.default_value())
    }

    /// The parsed effective value of a topic key, or its default if the stored value does not
    /// parse.
    pub fn topic_value(&self, key: &str, topic: Option<&ConfigMap>) -> Option<ConfigValue> {
        let def = ConfigCatalogue::topic().get(key)?;
        let effective = self.topic_config(def, topic).value;
        effective.and_then(|text| def.kind.parse(def.name, &text).ok()).or(def.default_value())
    }

    fn effective(
        &self,
        def: &ConfigDef,
        own: Option<&ConfigMap>,
        own_source: ConfigSource,
        fallbacks: &[Fallback],
    ) -> EffectiveConfig {
        let mut value = None;
        let mut synonyms = Vec::new();
        if let Some(text) = own.and_then(|own| own.get(def.name)) {
            value = Some(text.clone());
            synonyms.push(ConfigSynonym {
                name: def.name,
                value: Some(text.clone()),
                source: own_source,
            });
        }
        for fallback in fallbacks {
            self.collect(fallback, &mut value, &mut synonyms);
        }
        let source = synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source);
        let value = value.or_else(|| def.default_text().map(str::to_owned));
        EffectiveConfig { name: def.name, value, source, synonyms }
    }

    /// Appends each layer's value for one broker key, in precedence order.
    fn collect(
        &self,
        fallback: &Fallback,
        value: &mut Option<String>,
        synonyms: &mut Vec<ConfigSynonym>,
    ) {
        let Some(def) = ConfigCatalogue::broker().get(fallback.key) else {
            return;
        };
        let layers = [
            (self.dynamic_broker, ConfigSource::DynamicBroker),
            (self.dynamic_default, ConfigSource::DynamicDefaultBroker),
            (self.static_broker, ConfigSource::StaticBroker),
        ];
        for (layer, source) in layers {
            let Some(text) = layer.and_then(|layer| layer.get(def.name)) else {
                continue;
            };
            value.get_or_insert_with(|| converted(text, fallback.factor));
            synonyms.push(ConfigSynonym { name: def.name, value: Some(text.clone()), source });
        }
        if let Some(text) = def.default_text() {
            value.get_or_insert_with(|| converted(text, fallback.factor));
            synonyms.push(ConfigSynonym {
                name: def.name,
                value: Some(text.to_owned()),
                source: ConfigSource::Default,
            });
        }
    }
}

/// Formats a value as Kafka does, without redundant whitespace, signs or zeros. Unparsable text,
/// which validation rules out, is returned unchanged.
fn canonical(def: &ConfigDef, text: &str) -> String {
    match def.kind.parse(def.name, text) {
        Ok(ConfigValue::Boolean(value)) => value.to_string(),
        Ok(ConfigValue::List(elements)) => elements.join(","),
        Ok(value) => {
            value.as_i64().map_or_else(|| text.trim().to_owned(), |number| number.to_string())
        }
        Err(_) => text.to_owned(),
    }
}

/// Multiplies a numeric value by `factor`. Other text is returned unchanged.
fn converted(text: &str, factor: i64) -> String {
    match text.trim().parse::<i64>() {
        Ok(number) if factor != 1 => number.saturating_mul(factor).to_string(),
        _ => text.to_owned(),
    }
}
