//! Replaces `${provider:key}` and `${provider:path:key}` in static settings (KIP-421), with Kafka's
//! environment, file and directory providers.

use std::collections::BTreeMap;
use std::path::Path;

use controller::config::{ConfigError, HIDDEN, is_sensitive, split_list};
use regex::Regex;

use super::properties;
use super::reader::Reader;
use super::report::ConfigErrors;

type Settings = BTreeMap<String, String>;
/// Looks up an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
const ALLOWED_NAMES: &str = "param.allowlist.pattern";
const ALLOWED_PATHS: &str = "param.allowed.paths";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Environment,
    File,
    Directory,
}

/// The names of the providers.
pub(super) fn declared(reader: &mut Reader<'_>) -> Vec<String> {
    reader.list("config.providers")
}

/// Whether `key` configures a provider that is declared and implemented.
pub(super) fn uses_key(settings: &Settings, key: &str) -> bool {
    let parts = key.strip_prefix("config.providers.").and_then(|rest| rest.split_once('.'));
    let (Some((name, option)), Some(names)) = (parts, settings.get("config.providers")) else {
        return false;
    };
    ["class", ALLOWED_NAMES, ALLOWED_PATHS].contains(&option)
        && split_list(names).iter().any(|own| own == name)
        && Provider { settings, name }.kind().is_some()
}

/// Replaces the references to declared providers. Kafka keeps a reference that it cannot resolve,
/// which would make it a password; here it is an error.
pub(super) fn resolve(
    settings: &Settings,
    environment: Environment<'_>,
) -> Result<Settings, ConfigErrors> {
    let names = declared(&mut Reader::new(settings));
    let (mut resolved, mut errors) = (Settings::new(), Vec::new());
    for (key, value) in settings {
        let mut result = String::new();
        let mut rest = value.as_str();
        while let Some((before, after)) = rest.split_once("${")
            && let Some((reference, tail)) = after.split_once('}')
        {
            result.push_str(before);
            match reference.split_once(':').filter(|(name, _)| names.iter().any(|own| own == name))
            {
                Some((name, target)) => {
                    match (Provider { settings, name }).get(target, environment) {
                        Ok(text) => result.push_str(&text),
                        Err(reason) => errors.push(ConfigError::Conflict(format!(
                            "{key}: cannot resolve ${{{}}}: {reason}",
                            reference.escape_debug()
                        ))),
                    }
                }
                None => result.push_str(&format!("${{{reference}}}")),
            }
            rest = tail;
        }
        resolved.insert(key.clone(), (result + rest).trim().to_owned());
    }
    if errors.is_empty() { Ok(resolved) } else { Err(ConfigErrors(errors)) }
}

/// Makes errors show a reference instead of what it stood for, which may be a secret.
pub(super) fn hide_values(
    mut errors: ConfigErrors,
    given: &Settings,
    resolved: &Settings,
) -> ConfigErrors {
    for error in &mut errors.0 {
        if let ConfigError::Invalid { key, value, .. } = error
            && let Some(text) = given.get(key.as_str())
            && resolved.get(key.as_str()).map(String::as_str) != Some(text.trim())
            && !is_sensitive(key)
            && value != HIDDEN
        {
            value.clone_from(text);
        }
    }
    errors
}

struct Provider<'a> {
    settings: &'a Settings,
    name: &'a str,
}

impl Provider<'_> {
    fn key(&self, option: &str) -> String {
        format!("config.providers.{}.{option}", self.name)
    }

    fn option(&self, option: &str) -> Option<&str> {
        self.settings.get(&self.key(option)).map(|text| text.trim()).filter(|text| !text.is_empty())
    }

    fn kind(&self) -> Option<Kind> {
        match self.option("class")?.strip_prefix(PACKAGE)? {
            "EnvVarConfigProvider" => Some(Kind::Environment),
            "FileConfigProvider" => Some(Kind::File),
            "DirectoryConfigProvider" => Some(Kind::Directory),
            _ => None,
        }
    }

    /// The value of `target`, which is `key` or `path:key`.
    fn get(&self, target: &str, environment: Environment<'_>) -> Result<String, String> {
        let kind = self.kind().ok_or_else(|| {
            format!(
                "{} must be {PACKAGE}EnvVarConfigProvider, FileConfigProvider or \
                 DirectoryConfigProvider",
                self.key("class")
            )
        })?;
        let (path, key) = target.split_once(':').unwrap_or(("", target));
        if path.is_empty() != (kind == Kind::Environment) {
            let form = if kind == Kind::Environment { "NAME" } else { "PATH:KEY" };
            return Err(format!("write it as ${{{}:{form}}}", self.name));
        }
        match kind {
            Kind::Environment => {
                self.check_name(key)?;
                environment(key).ok_or_else(|| "the environment variable is not set".to_owned())
            }
            Kind::File => {
                self.check_path(path.as_ref())?;
                let mut file =
                    properties::read_file(path.as_ref()).map_err(|error| error.to_string())?;
                file.remove(key).ok_or_else(|| "the file has no such key".to_owned())
            }
            Kind::Directory if key.contains('/') => Err("the key must be a file name".to_owned()),
            Kind::Directory => {
                self.check_path(path.as_ref())?;
                properties::read_text(&Path::new(path).join(key)).map_err(|error| error.to_string())
            }
        }
    }

    fn check_name(&self, name: &str) -> Result<(), String> {
        let Some(pattern) = self.option(ALLOWED_NAMES) else { return Ok(()) };
        match Regex::new(&format!("^(?:{pattern})$")) {
            Ok(pattern) if pattern.is_match(name) => Ok(()),
            Ok(_) => Err(format!("the name does not match {}", self.key(ALLOWED_NAMES))),
            Err(_) => Err(format!("{} is not a regular expression", self.key(ALLOWED_NAMES))),
        }
    }

    fn check_path(&self, path: &Path) -> Result<(), String> {
        let Some(allowed) = self.option(ALLOWED_PATHS) else { return Ok(()) };
        let path = path.canonicalize().map_err(|error| format!("cannot read it: {error}"))?;
        let contains =
            |dir: &String| Path::new(dir).canonicalize().is_ok_and(|dir| path.starts_with(dir));
        match split_list(allowed).iter().any(contains) {
            true => Ok(()),
            false => Err(format!("the path is not in {}", self.key(ALLOWED_PATHS))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{loaded, refused, settings};
    use super::*;

    const PROVIDERS: &[(&str, &str)] = &[
        ("config.providers", "env, file,dir"),
        (
            "config.providers.env.class",
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        ),
        (
            "config.providers.file.class",
            "org.apache.kafka.common.config.provider.FileConfigProvider",
        ),
        (
            "config.providers.dir.class",
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        ),
    ];

    fn secrets() -> (tempfile::TempDir, String) {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("secrets"), "rack=east\nword=hush").unwrap();
        std::fs::write(dir.path().join("count"), "\u{feff}3\r\n").unwrap();
        let path = dir.path().display().to_string();
        (dir, path)
    }

    #[test]
    fn references_are_replaced_without_a_warning() {
        let (_dir, path) = secrets();
        let rack = format!("${{file:{path}/secrets:rack}}-${{env:PATH}}");
        let count = format!("${{dir:{path}:count}}");
        let given = [("broker.rack", rack.as_str()), ("num.partitions", &count)];
        let (config, warnings) = loaded(&[PROVIDERS, &given].concat());
        assert_eq!(config.rack, Some(format!("east-{}", std::env::var("PATH").unwrap())));
        assert_eq!((config.topics.partitions, warnings), (3, vec![]));
    }

    #[test]
    fn other_text_and_the_results_are_not_expanded() {
        let given = settings(&[PROVIDERS, &[("a", "${x}${vault:y}${env:A}${env:")]].concat());
        let resolved = resolve(&given, &|_| Some("${env:B}".to_owned())).unwrap();
        assert_eq!(resolved["a"], "${x}${vault:y}${env:B}${env:");
    }

    #[test]
    fn errors_name_the_reference_and_never_its_value() {
        let (_dir, path) = secrets();
        let word = format!("${{file:{path}/secrets:word}}");
        let (no_key, none) = (word.replace("word", "other"), ("broker.rack", "a"));
        for (reference, extra, expected) in [
            (word.as_str(), none, "Not a number"),
            (&no_key, none, "no such key"),
            ("${env:HIGHWATER_UNSET}", none, "is not set"),
            ("${file:word}", none, "PATH:KEY"),
            (&word, ("config.providers.file.class", "com.example.Vault"), "FileConfigProvider"),
            (&word, ("config.providers.file.param.allowed.paths", "/none"), "allowed.paths"),
            ("${env:PATH}", ("config.providers.env.param.allowlist.pattern", "PAT"), "not match"),
        ] {
            let text = refused(&[PROVIDERS, &[("num.partitions", reference), extra]].concat());
            assert!(text.contains(reference) && text.contains(expected), "{text}");
            assert!(!text.contains("hush"), "{text}");
        }
    }
}
