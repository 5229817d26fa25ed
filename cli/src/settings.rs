//! Parses `--set` options and merges configuration layers.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use broker::config::{BrokerConfig, merge};

/// Config keys and values.
pub type Settings = BTreeMap<String, String>;

/// Parses `KEY=VALUE` arguments.
pub fn parse_sets(sets: &[String]) -> Result<Settings> {
    let mut settings = Settings::new();
    for set in sets {
        let (key, value) =
            set.split_once('=').with_context(|| format!("--set {set}: expected key=value"))?;
        if key.trim().is_empty() {
            bail!("--set {set}: the key is empty");
        }
        settings.insert(key.trim().to_owned(), value.to_owned());
    }
    Ok(settings)
}

/// Merges and validates the layers, and logs any warnings. Later layers take precedence.
pub fn configure(layers: &[&Settings]) -> Result<BrokerConfig> {
    let (config, warnings) = BrokerConfig::from_settings(&merge(layers.iter().copied()))?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_splits_at_the_first_equals_sign_and_requires_one() {
        let error = parse_sets(&["num.partitions".into()]).expect_err("no value");
        assert!(error.to_string().contains("num.partitions"), "{error}");
        let settings = parse_sets(&["a=b=c".into()]).expect("a value may contain '='");
        assert_eq!(settings["a"], "b=c");
    }
}
