//! A node's file, variables and command line, and the readers that the images' conventions share.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use controller::config::{ConfigError, split_list};

use super::conflicts;
use crate::config::endpoint::{Endpoint, HostAndPort};
use crate::config::{environment, properties};

pub(super) type Settings = BTreeMap<String, String>;

/// Where a node's settings come from.
///
/// ```
/// use broker::config::Sources;
///
/// let sources = Sources::new([("KAFKA_CFG_NODE_ID".into(), "0".into())])?;
/// assert_eq!(sources.assemble()?.settings["node.id"], "0");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct Sources {
    /// The properties file that the command line names.
    pub file: Option<PathBuf>,
    /// The settings on the command line.
    pub overrides: Settings,
    /// Whether to act as a Kafka image does: to find a mounted file and a mounted volume, and to
    /// fill in missing settings. With a `file`, variables then set no keys.
    pub is_container: bool,
    pub(super) variables: Settings,
    /// The directory that the images' absolute paths are under.
    pub(super) root: PathBuf,
}

impl Sources {
    /// Sources with the variables of `std::env::vars_os()` and nothing else.
    ///
    /// # Errors
    /// The value of a configuration variable is not UTF-8.
    pub fn new(
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Sources, ConfigError> {
        Ok(Sources {
            file: None,
            overrides: Settings::new(),
            is_container: false,
            variables: environment::as_text(variables)?,
            root: PathBuf::from("/"),
        })
    }

    /// The value of a variable, unless it is empty.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn path(&self, absolute: &str) -> PathBuf {
        self.root.join(absolute.trim_start_matches('/'))
    }
}

/// Reads the properties file of a node.
///
/// # Errors
/// It is unreadable or malformed, or has two values for a security or durability setting.
pub fn read_properties(path: &std::path::Path) -> Result<Settings, ConfigError> {
    let invalid = |cause: String| ConfigError::Conflict(format!("{}: {cause}", path.display()));
    let text = properties::read_text(path);
    let text = text.map_err(|error| ConfigError::Conflict(error.to_string()))?;
    let entries = properties::entries(&text).map_err(|error| invalid(error.to_string()))?;
    conflicts::check_lines(&entries).map_err(invalid)?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// Reads the file that `variable` names. The error omits the path, because the variable is easily
/// mistaken for one that holds the password itself.
pub(super) fn read_secret(variable: &str, path: &std::path::Path) -> Result<String, ConfigError> {
    let text = properties::read_bounded(path);
    let text = text.map_err(|error| {
        ConfigError::Conflict(format!("cannot read the file that {variable} names: {error}"))
    })?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

pub(super) fn is_set(settings: &Settings, key: &str) -> bool {
    settings.get(key).is_some_and(|value| !value.is_empty())
}

pub(super) fn list(settings: &Settings, key: &str) -> Vec<String> {
    settings.get(key).map(|text| split_list(text)).unwrap_or_default()
}

pub(super) fn has_role(settings: &Settings, role: &str) -> bool {
    list(settings, "process.roles").iter().any(|own| own == role)
}

pub(super) fn is_zookeeper_mode(settings: &Settings) -> bool {
    is_set(settings, "zookeeper.connect") && !is_set(settings, "process.roles")
}

/// The names and addresses in a list of listeners. Validation reports malformed entries later.
pub(super) fn endpoints(settings: &Settings, key: &str) -> Vec<(String, HostAndPort)> {
    list(settings, key).iter().filter_map(|entry| Endpoint::split(entry)).collect()
}

/// The names of the listeners that use TLS, including the controllers'.
pub(super) fn tls_listeners(settings: &Settings) -> Vec<String> {
    let list =
        |key: &str| split_list(&settings.get(key).cloned().unwrap_or_default().to_uppercase());
    let mut names = list("controller.listener.names");
    for key in ["listeners", "advertised.listeners"] {
        names.extend(endpoints(settings, key).into_iter().map(|(name, _)| name));
    }
    let map = list("listener.security.protocol.map");
    names.retain(|name| {
        let mut entries = map.iter().filter_map(|entry| entry.rsplit_once(':'));
        let mapped = entries.find(|(own, _)| own.trim() == name);
        mapped.map_or(name.as_str(), |(_, protocol)| protocol).ends_with("SSL")
    });
    names
}
