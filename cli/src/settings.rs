//! Parses `--set` options and validates settings.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use anyhow::{Result, bail};
use broker::config::{BrokerConfig, Support, is_sensitive};

/// Config keys and values.
pub type Settings = BTreeMap<String, String>;

/// Parses `KEY=VALUE` arguments. Errors never quote a value, which may be a secret.
pub fn parse_sets(sets: &[String]) -> Result<Settings> {
    let mut settings = Settings::new();
    for (position, set) in (1..).zip(sets) {
        match set.split_once('=') {
            Some((key, _)) if key.trim().is_empty() => {
                bail!("--set number {position}: the key is empty")
            }
            Some((key, value)) => settings.insert(key.trim().to_owned(), value.to_owned()),
            None => match known_key(set) {
                Some(key) => bail!("--set {key}: expected key=value"),
                None => bail!("--set number {position}: expected key=value"),
            },
        };
    }
    Ok(settings)
}

/// The catalogued key that `set` starts with.
fn known_key(set: &str) -> Option<&str> {
    let key = set.split(['=', ':', ' ']).next()?;
    Support::of_broker_key(key).map(|_| key)
}

/// Rejects a secret that the shell has split into several arguments. The argument parser would
/// quote the rest of it as unexpected, and `serve` as a missing file.
pub fn reject_split_secrets(arguments: impl IntoIterator<Item = OsString>) -> Result<()> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    for window in arguments.windows(3) {
        let [before, set, next] = [0, 1, 2].map(|at| window[at].to_string_lossy());
        let set = set
            .strip_prefix("--set=")
            .or((before == "--set" || before == "--override").then_some(&*set));
        let Some(key) = set.and_then(known_key).filter(|key| is_sensitive(key)) else { continue };
        let is_option = next == "-h"
            || next == "--"
            || next.strip_prefix("--").is_some_and(|name| name.starts_with(char::is_lowercase));
        if !is_option && !Path::new(&window[2]).exists() {
            bail!(
                "--set {key}: the next argument is neither an option nor a file; \
                 write --set '{key}=VALUE' in quotes"
            );
        }
    }
    Ok(())
}

/// Validates the settings and logs any warnings.
pub fn configure(settings: &Settings) -> Result<BrokerConfig> {
    let (config, warnings) = BrokerConfig::from_settings(settings)?;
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
