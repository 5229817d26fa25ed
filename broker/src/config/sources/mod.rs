//! Assembles a node's settings from its file, its environment and its command line, following the
//! conventions of the Apache, Confluent and Bitnami images.
//!
//! From lowest to highest precedence: an image's defaults, the file, what an image derives from its
//! own variables, the variables that are keys, and the command line.

mod apache;
mod bitnami;
mod container;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use controller::config::{ConfigCatalogue, ConfigError, split_list};

use super::{Endpoint, environment, merge, properties};

type Settings = BTreeMap<String, String>;

/// Where a node's settings come from.
///
/// ```
/// use broker::config::Sources;
///
/// let sources = Sources::new([("KAFKA_CFG_NODE_ID".into(), "3".into())])?;
/// assert_eq!(sources.assemble()?.settings["node.id"], "3");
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
    /// serve one node if nothing is configured. With a `file`, variables then set no keys.
    pub is_container: bool,
    variables: Settings,
    /// The directory that the images' absolute paths are under.
    root: PathBuf,
}

/// The result of [`Sources::assemble`].
#[derive(Clone)]
#[non_exhaustive]
pub struct Assembled {
    /// The input for [`super::BrokerConfig::from_settings`].
    pub settings: Settings,
    /// The cluster id that the environment names.
    pub cluster_id: Option<String>,
    /// Warnings for the caller to log.
    pub warnings: Vec<String>,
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

    /// Reads the files and merges all settings.
    ///
    /// # Errors
    /// A file that the command line or a variable names is unreadable or malformed.
    pub fn assemble(mut self) -> Result<Assembled, ConfigError> {
        self.variables.retain(|name, value| !is_blank(name, value));
        bitnami::read_file_variables(&mut self)?;
        let cluster_id = environment::from_variables(self.variables.clone()).cluster_id;
        let bitnami_file = bitnami::mounted(&self, "server.properties");
        let bitnami_file = bitnami_file.filter(|_| self.is_container);
        // Kafka's start script and Bitnami's image take no keys from variables if there is a file.
        if self.is_container && (self.file.is_some() || bitnami_file.is_some()) {
            self.variables.retain(|name, _| name == "KAFKA_OPTS");
        }
        let path = self.file.clone().or(bitnami_file).or_else(|| container::mounted_file(&self));
        let file = path.as_deref().map(read_properties).transpose()?.unwrap_or_default();
        let keys = environment::from_variables(self.variables.clone()).settings;
        let given = merge([&file, &keys, &self.overrides]);
        let (defaults, derived) = if bitnami::is_in_use(&self) {
            let defaults = bitnami::defaults(&given);
            let derived = bitnami::derived(&self, &merge([&defaults, &given]))?;
            (defaults, derived)
        } else {
            (container::defaults(&self, &given)?, apache::derived(&self, &given)?)
        };
        let mut settings = merge([&defaults, &file, &derived, &keys, &self.overrides]);
        apache::default_listeners(&self, &mut settings);
        if let Some(jaas) = bitnami::mounted(&self, "kafka_jaas.conf") {
            let key = "java.security.auth.login.config".to_owned();
            settings.entry(key).or_insert_with(|| jaas.display().to_string());
        }
        super::authentication_environment::apply(&self.variables, &mut settings);
        let warnings = Vec::from_iter(container::place_data(&self, &mut settings));
        Ok(Assembled { settings, cluster_id, warnings })
    }

    /// The value of a variable, unless it is empty.
    fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn path(&self, absolute: &str) -> PathBuf {
        self.root.join(absolute.trim_start_matches('/'))
    }
}

/// Whether a variable is empty although its key cannot be. Compose sets a variable to the empty string
/// if the one that it refers to is unset.
fn is_blank(name: &str, value: &str) -> bool {
    let may_be_empty = |key: String| match ConfigCatalogue::broker().get(&key) {
        Some(def) => def.validate("").is_ok(),
        None => key.starts_with("listener.name."),
    };
    value.trim().is_empty() && !environment::key_of_variable(name).is_some_and(may_be_empty)
}

fn read_properties(path: &std::path::Path) -> Result<Settings, ConfigError> {
    properties::read_file(path).map_err(|error| {
        ConfigError::Conflict(match error {
            properties::PropertiesError::Unreadable { .. } => error.to_string(),
            _ => format!("{}: {error}", path.display()),
        })
    })
}

/// Reads the file that `variable` names. The error omits the path, because the variable is easily
/// mistaken for one that holds the password itself.
fn read_secret(variable: &str, path: &std::path::Path) -> Result<String, ConfigError> {
    let text = properties::read_bounded(path);
    let text = text.map_err(|error| {
        ConfigError::Conflict(format!("cannot read the file that {variable} names: {error}"))
    })?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

/// The names and ports in a list of listeners. Validation reports malformed entries later.
fn endpoints(settings: &Settings, key: &str) -> Vec<(String, u16)> {
    let entries = settings.get(key).map(|text| split_list(text)).unwrap_or_default();
    let endpoints = entries.iter().filter_map(|entry| Endpoint::split(entry));
    endpoints.map(|(name, address)| (name, address.port)).collect()
}

/// The names of the listeners that use TLS, including the controllers'.
fn tls_listeners(settings: &Settings) -> Vec<String> {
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

#[cfg(test)]
mod tests;
