//! Reads the `--set` and `--config-file` options, and validates settings.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use broker::config::{
    BrokerConfig, Support, erases_critical_value, is_conflict, is_sensitive, merge, read_properties,
};
use clap::Args;

/// Config keys and values.
pub type Settings = BTreeMap<String, String>;

/// The options that configure every node of a cluster.
#[derive(Debug, Clone, Args)]
pub struct SettingsArguments {
    /// Read Kafka configuration keys for every node from this properties file. Use it for passwords,
    /// because other users can see arguments (repeatable; a later file overrides an earlier one)
    #[arg(long = "config-file", value_name = "FILE")]
    pub config_files: Vec<PathBuf>,
    /// Set a Kafka configuration key on every node, overriding --config-file (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub sets: Vec<String>,
}

/// The result of [`SettingsArguments`].
pub struct ClusterSettings {
    pub values: Settings,
    /// The file of each key whose value is from one.
    pub files: BTreeMap<String, PathBuf>,
}

impl SettingsArguments {
    /// Reads each file once, because it may be a pipe.
    pub fn read(&self) -> Result<ClusterSettings> {
        let (mut values, mut files) = (Settings::new(), BTreeMap::<String, PathBuf>::new());
        for path in &self.config_files {
            let file = read_properties(path).context("--config-file")?;
            // A failed export of secrets must not start a cluster without authentication.
            ensure!(
                !file.is_empty(),
                "--config-file {}: the file has no keys; add them, or omit the option",
                path.display()
            );
            for (key, value) in &file {
                ensure!(
                    !erases_critical_value(key, value, &values),
                    "--config-file {}: {key} is empty, but {} has a value for it; remove the key \
                     from one of the files",
                    path.display(),
                    files[key].display()
                );
            }
            files.extend(file.keys().map(|key| (key.clone(), path.clone())));
            values = merge([&values, &file]);
        }
        for (key, value) in parse_sets(&self.sets)? {
            files.remove(&key);
            values.insert(key, value);
        }
        Ok(ClusterSettings { values, files })
    }
}

impl ClusterSettings {
    /// Names the place where `key` is set, if it is.
    pub fn origin(&self, key: &str) -> Option<String> {
        match self.files.get(key) {
            Some(path) => Some(format!("{key} in {}", path.display())),
            None => self.values.contains_key(key).then(|| format!("--set {key}")),
        }
    }
}

/// Parses `KEY=VALUE` arguments. The last value of a key wins, unless it is a security or durability
/// setting. Errors never quote a value, which may be a secret.
pub fn parse_sets(sets: &[String]) -> Result<Settings> {
    let (mut settings, mut positions) = (Settings::new(), BTreeMap::new());
    for (position, set) in (1..).zip(sets) {
        let (key, value) = match set.split_once('=') {
            Some((key, _)) if key.trim().is_empty() => {
                bail!("--set number {position}: the key is empty")
            }
            Some((key, value)) => (key.trim(), value),
            None => match known_key(set) {
                Some(key) => bail!("--set {key}: expected key=value"),
                None => bail!("--set number {position}: expected key=value"),
            },
        };
        let first = *positions.entry(key).or_insert(position);
        if let Some(earlier) = settings.insert(key.to_owned(), value.to_owned()) {
            ensure!(
                !is_conflict(key, &earlier, value),
                "--set numbers {first} and {position} give two values for {key}; remove one of them"
            );
        }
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

    #[test]
    fn only_a_security_or_durability_key_cannot_be_set_to_two_values() {
        let parse = |key: &str, values: [&str; 2]| {
            let [first, last] = values.map(|value| format!("{key}={value}"));
            parse_sets(&[first, "a=1".into(), last])
        };
        for (key, values) in [
            ("authorizer.class.name", ["StandardAuthorizer", ""]),
            ("ssl.key.password", ["hush", "hush-hush"]),
            ("min.insync.replicas", ["2", "1"]),
        ] {
            assert_eq!(
                parse(key, values).expect_err(key).to_string(),
                format!("--set numbers 1 and 3 give two values for {key}; remove one of them")
            );
        }
        for (key, values) in [("min.insync.replicas", ["2", "2"]), ("num.partitions", ["2", "1"])] {
            assert_eq!(parse(key, values).expect(key)[key], values[1]);
        }
    }

    #[test]
    fn a_later_file_can_change_a_security_key_but_not_erase_it() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let [first, second] = ["first", "second"].map(|name| directory.path().join(name));
        std::fs::write(&first, "authorizer.class.name=One\nbroker.rack=a\n")?;
        let config_files = vec![first.clone(), second.clone()];
        let arguments = SettingsArguments { config_files, sets: Vec::new() };
        std::fs::write(&second, "authorizer.class.name=Other\nbroker.rack=\n")?;
        assert_eq!(Vec::from_iter(arguments.read()?.values.values()), ["Other", ""]);

        std::fs::write(&second, "authorizer.class.name= \n")?;
        let error = arguments.read().err().context("the key is erased")?.to_string();
        let (first, second) = (first.display(), second.display());
        let expected = format!("{second}: authorizer.class.name is empty, but {first} has a value");
        assert!(error.contains(&expected), "{error}");
        Ok(())
    }

    #[test]
    fn set_overrides_the_files_and_a_later_file_an_earlier_one() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let [first, second] = ["first", "second"].map(|name| directory.path().join(name));
        std::fs::write(&first, "a=1\nb=1\nc = 1 \r\n")?;
        std::fs::write(&second, "a=2\nb=2\n")?;
        let config_files = vec![first, second.clone()];
        let arguments = SettingsArguments { config_files, sets: vec!["a=3".into()] };
        let settings = arguments.read()?;
        assert_eq!(Vec::from_iter(settings.values.values()), ["3", "2", "1"]);
        assert_eq!(
            ["a", "b", "d"].map(|key| settings.origin(key)),
            [Some("--set a".into()), Some(format!("b in {}", second.display())), None]
        );
        Ok(())
    }
}
