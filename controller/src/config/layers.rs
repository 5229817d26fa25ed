//! Resolves effective config values. From highest to lowest precedence: topic or group override,
//! per-broker dynamic config, cluster-wide dynamic default, static broker config, built-in default.
//! An unset topic or group key falls back to its broker keys in each lower layer.

use std::borrow::Cow;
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
        self.parsed(def, None, &[Fallback { key: def.name, factor: 1 }])
    }

    /// The parsed effective value of a topic key, or its default if the stored value does not
    /// parse.
    pub fn topic_value(&self, key: &str, topic: Option<&ConfigMap>) -> Option<ConfigValue> {
        let def = ConfigCatalogue::topic().get(key)?;
        self.parsed(def, topic, &def.fallbacks)
    }

    fn parsed(
        &self,
        def: &ConfigDef,
        own: Option<&ConfigMap>,
        fallbacks: &[Fallback],
    ) -> Option<ConfigValue> {
        let value = def.kind.parse(def.name, &self.text(def, own, fallbacks)?);
        value.ok().or_else(|| def.default_value())
    }

    /// The value with the highest precedence, in the key's own unit.
    fn text(
        self,
        def: &ConfigDef,
        own: Option<&'a ConfigMap>,
        fallbacks: &[Fallback],
    ) -> Option<Cow<'a, str>> {
        let inherited = |fallback: &Fallback| {
            self.values(fallback.key).next().map(|(text, _)| converted(text, fallback.factor))
        };
        own.and_then(|own| own.get(def.name))
            .map(Cow::from)
            .or_else(|| fallbacks.iter().find_map(inherited))
            .or_else(|| def.default_text().map(Cow::from))
    }

    fn effective(
        &self,
        def: &ConfigDef,
        own: Option<&ConfigMap>,
        own_source: ConfigSource,
        fallbacks: &[Fallback],
    ) -> EffectiveConfig {
        let synonym =
            |name, text: &str, source| ConfigSynonym { name, value: Some(text.to_owned()), source };
        let set = own.and_then(|own| own.get(def.name));
        let mut synonyms = Vec::from_iter(set.map(|text| synonym(def.name, text, own_source)));
        for &Fallback { key, .. } in fallbacks {
            synonyms.extend(self.values(key).map(|(text, source)| synonym(key, text, source)));
        }
        let source = synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source);
        let value = self.text(def, own, fallbacks).map(Cow::into_owned);
        EffectiveConfig { name: def.name, value, source, synonyms }
    }

    /// Each layer's value for one broker key, in precedence order.
    fn values(self, key: &'static str) -> impl Iterator<Item = (&'a str, ConfigSource)> {
        let layers = [
            (self.dynamic_broker, ConfigSource::DynamicBroker),
            (self.dynamic_default, ConfigSource::DynamicDefaultBroker),
            (self.static_broker, ConfigSource::StaticBroker),
        ];
        ConfigCatalogue::broker().get(key).into_iter().flat_map(move |def| {
            layers
                .into_iter()
                .filter_map(move |(layer, source)| Some((layer?.get(key)?.as_str(), source)))
                .chain(def.default_text().map(|text| (text, ConfigSource::Default)))
        })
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
fn converted(text: &str, factor: i64) -> Cow<'_, str> {
    match text.trim().parse::<i64>() {
        Ok(number) if factor != 1 => number.saturating_mul(factor).to_string().into(),
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolving_a_number_allocates_nothing() {
        let properties = BTreeMap::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
        let layers = ConfigLayers { static_broker: Some(&properties), ..Default::default() };
        let resolve = || {
            let value = layers.topic_value("min.insync.replicas", None);
            assert_eq!(value.and_then(|value| value.as_i64()), Some(2));
        };
        // The first call loads the catalogues.
        resolve();
        assert_eq!(allocation_counter::measure(resolve).count_total, 0);
    }
}
