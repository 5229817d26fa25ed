//! Assembles a node's settings from its file, its environment and its command line, following the
//! conventions of the Apache, Confluent and Bitnami images.
//!
//! From lowest to highest precedence: an image's defaults, the file, what an image derives from its
//! own variables, the variables that are keys, and the command line.

mod apache;
mod bitnami;
mod container;
mod inputs;

use controller::config::{ConfigCatalogue, ConfigError};

use super::environment;
use super::merge::merge;
pub use inputs::Sources;
use inputs::{Settings, read_properties};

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

#[cfg(test)]
mod tests;
