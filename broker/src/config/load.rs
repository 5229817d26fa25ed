//! Turns merged settings into a [`BrokerConfig`]: resolves providers, parses, checks and warns.

use std::collections::BTreeMap;

use super::broker_config::BrokerConfig;
use super::reader::Reader;
use super::report::{ConfigErrors, ConfigWarning};
use super::{checks, warnings};

impl BrokerConfig {
    /// Parses and validates merged settings (see [`super::merge()`]). Returns the configuration with
    /// warnings for the caller to log, or every error found.
    pub fn from_settings(
        settings: &BTreeMap<String, String>,
    ) -> Result<(BrokerConfig, Vec<ConfigWarning>), ConfigErrors> {
        BrokerConfig::load(settings, false)
    }

    pub(crate) fn load(
        settings: &BTreeMap<String, String>,
        skips_credentials: bool,
    ) -> Result<(BrokerConfig, Vec<ConfigWarning>), ConfigErrors> {
        #[cfg(feature = "host")]
        if settings.contains_key("config.providers") {
            let resolved = super::providers::resolve(settings, &|name| std::env::var(name).ok())?;
            return BrokerConfig::from_resolved(&resolved, skips_credentials)
                .map_err(|errors| super::providers::hide_values(errors, settings, &resolved));
        }
        BrokerConfig::from_resolved(settings, skips_credentials)
    }

    fn from_resolved(
        settings: &BTreeMap<String, String>,
        skips_credentials: bool,
    ) -> Result<(BrokerConfig, Vec<ConfigWarning>), ConfigErrors> {
        let settings = with_synonyms(settings);
        let mut reader = Reader::new(&settings);
        reader.skips_credentials = skips_credentials;
        let config = BrokerConfig::read(&mut reader, settings.clone());
        checks::check(&config, &mut reader);
        if reader.errors.is_empty() {
            let mut warnings = warnings::collect(&config);
            warnings.extend(reader.warnings.into_iter().map(ConfigWarning::Advice));
            Ok((config, warnings))
        } else {
            warnings::explain(&settings, &mut reader.errors);
            Err(ConfigErrors(reader.errors))
        }
    }
}

/// As in Kafka, `node.id` and `broker.id` default to each other.
fn with_synonyms(settings: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut settings = settings.clone();
    for (key, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
        // An invalid id is reported once, under the key that was set.
        if let (None, Some(id)) = (settings.get(key), settings.get(other))
            && id.trim().parse::<i32>().is_ok_and(|id| id >= 0)
        {
            let id = id.clone();
            settings.insert(key.to_owned(), id);
        }
    }
    settings
}
