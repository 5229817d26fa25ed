//! Typed access to merged settings, with defaults from the catalogue. All settings are validated up
//! front, so the getters never fail or return an invalid value. They record which keys were read,
//! which lets a test verify the catalogue's classification.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller::config::{
    ConfigCatalogue, ConfigDef, ConfigDefault, ConfigError, ConfigValue, check_enforceable,
};

/// Durations are capped at this value, which stands for "never" without overflowing a clock.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

pub(super) struct Reader<'a> {
    settings: &'a BTreeMap<String, String>,
    pub(super) errors: Vec<ConfigError>,
    /// Problems that do not prevent startup.
    pub(super) warnings: Vec<String>,
    /// Whether to leave out the SASL settings and the TLS stores, which only a running node needs.
    pub(super) skips_credentials: bool,
    read: BTreeSet<&'static str>,
}

impl<'a> Reader<'a> {
    /// Validates each setting individually.
    pub(super) fn new(settings: &'a BTreeMap<String, String>) -> Reader<'a> {
        let catalogue = ConfigCatalogue::broker();
        let mut errors: Vec<ConfigError> =
            settings.iter().filter_map(|(key, text)| validate(key, text).err()).collect();
        for def in catalogue.iter().filter(|def| def.default == ConfigDefault::Required) {
            if !settings.contains_key(def.name) {
                errors.push(ConfigError::Missing(def.name.to_owned()));
            }
        }
        Reader {
            settings,
            errors,
            warnings: Vec::new(),
            skips_credentials: false,
            read: BTreeSet::new(),
        }
    }

    /// Whether the key was set, rather than left to its default.
    pub(super) fn is_set(&self, key: &'static str) -> bool {
        self.settings.contains_key(key)
    }

    /// Every setting, unparsed.
    #[cfg(feature = "host")]
    pub(super) fn settings(&self) -> &'a BTreeMap<String, String> {
        self.settings
    }

    /// The text of a key whose name is built at run time.
    pub(super) fn raw(&self, key: &str) -> Option<&'a str> {
        self.settings.get(key).map(String::as_str)
    }

    fn value(&mut self, key: &'static str) -> Option<ConfigValue> {
        let def = definition(key);
        self.read.insert(def.name);
        let set = self.settings.get(key).and_then(|text| def.validate(text).ok());
        set.or_else(|| def.default_value())
    }

    pub(super) fn optional_number(&mut self, key: &'static str) -> Option<i64> {
        self.value(key).and_then(|value| value.as_i64())
    }

    /// Returns 0 for a missing required key, which has already been reported.
    pub(super) fn number(&mut self, key: &'static str) -> i64 {
        self.optional_number(key).unwrap_or(0)
    }

    /// A 32-bit integer. The catalogue has checked its range.
    pub(super) fn int(&mut self, key: &'static str) -> i32 {
        i32::try_from(self.number(key)).unwrap_or(i32::MAX)
    }

    /// A count or size. Negative values become 0.
    pub(super) fn size(&mut self, key: &'static str) -> usize {
        usize::try_from(self.number(key)).unwrap_or(0)
    }

    /// A size, or `None` for -1 (the OS default).
    pub(super) fn optional_size(&mut self, key: &'static str) -> Option<usize> {
        self.optional_number(key).and_then(|number| usize::try_from(number).ok())
    }

    /// A duration in milliseconds. Negative values become zero.
    pub(super) fn millis(&mut self, key: &'static str) -> Duration {
        self.optional_millis(key).unwrap_or_default()
    }

    pub(super) fn optional_millis(&mut self, key: &'static str) -> Option<Duration> {
        self.optional_number(key).map(|number| duration(number, 1))
    }

    /// A duration in milliseconds. Negative values mean unlimited.
    pub(super) fn millis_or_forever(&mut self, key: &'static str) -> Duration {
        match self.number(key) {
            ..0 => MAX_DURATION,
            number => duration(number, 1),
        }
    }

    pub(super) fn seconds(&mut self, key: &'static str) -> Duration {
        duration(self.number(key), 1000)
    }

    pub(super) fn flag(&mut self, key: &'static str) -> bool {
        self.value(key).and_then(|value| value.as_bool()).unwrap_or(false)
    }

    /// A string, or `None` if it is unset or empty.
    pub(super) fn text(&mut self, key: &'static str) -> Option<String> {
        let value = self.value(key)?;
        value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// The value of `listener.name.<name>.<key>`, falling back to `key`.
    pub(super) fn listener_text(&mut self, listener: &str, key: &'static str) -> Option<String> {
        let own = format!("{}{key}", listener_prefix(listener));
        let Some(text) = self.settings.get(&own) else {
            let value = self.value(key)?;
            let text = value.as_list().map(|elements| elements.join(","));
            let text = text.or_else(|| value.as_str().map(str::to_owned));
            let text = text.or_else(|| value.as_bool().map(|value| value.to_string()));
            return text.filter(|text| !text.is_empty());
        };
        let def = definition(key);
        self.read.insert(def.name);
        def.validate(text).ok()?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    pub(super) fn list(&mut self, key: &'static str) -> Vec<String> {
        let value = self.value(key);
        let elements = value.as_ref().and_then(ConfigValue::as_list).unwrap_or_default();
        elements.iter().filter(|element| !element.is_empty()).cloned().collect()
    }

    /// Records an invalid value that the catalogue's own checks do not catch.
    pub(super) fn reject(
        &mut self,
        key: &str,
        value: impl Into<String>,
        reason: impl Into<String>,
    ) {
        let (key, value, reason) = (key.to_owned(), value.into(), reason.into());
        // Keep only the first error per key, which is the one about the value itself.
        let known = |error: &ConfigError| match error {
            ConfigError::Invalid { key: other, .. } | ConfigError::Missing(other) => *other == key,
            _ => false,
        };
        if !self.errors.iter().any(known) {
            self.errors.push(ConfigError::Invalid { key, value, reason });
        }
    }

    /// Records a conflict between values.
    pub(super) fn conflict(&mut self, text: impl Into<String>) {
        self.errors.push(ConfigError::Conflict(text.into()));
    }

    /// The keys read so far.
    #[cfg(test)]
    pub(super) fn read_keys(&self) -> &BTreeSet<&'static str> {
        &self.read
    }
}

/// The prefix of a listener's override keys.
pub(crate) fn listener_prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_lowercase())
}

/// The key that `listener.name.<name>.<key>` overrides, or `None` for any other key.
pub(super) fn without_listener_prefix(key: &str) -> Option<&str> {
    Some(key.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// Validates one setting. A per-listener key has the constraints of the key that it overrides.
fn validate(key: &str, text: &str) -> Result<(), ConfigError> {
    check_enforceable(key, text)?;
    let def = ConfigCatalogue::broker().get(without_listener_prefix(key).unwrap_or(key));
    match def.map(|def| def.validate(text)) {
        Some(Err(ConfigError::Invalid { value, reason, .. })) => {
            Err(ConfigError::Invalid { key: key.to_owned(), value, reason })
        }
        Some(Err(error)) => Err(error),
        Some(Ok(_)) | None => Ok(()),
    }
}

fn definition(key: &'static str) -> &'static ConfigDef {
    match ConfigCatalogue::broker().get(key) {
        Some(def) => def,
        None => panic!("{key} is read but is not in the catalogue"),
    }
}

fn duration(number: i64, millis_each: u64) -> Duration {
    let number = u64::try_from(number).unwrap_or(0);
    Duration::from_millis(number.saturating_mul(millis_each)).min(MAX_DURATION)
}
