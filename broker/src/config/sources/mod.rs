//! Assembles a node's settings from its file, its environment and its command line, following the
//! conventions of the Apache, Confluent, Bitnami and wurstmeister images.
//!
//! From lowest to highest precedence: an image's defaults, the file, what an image derives from its
//! own variables, the variables that are keys, and the command line.

mod apache;
mod bitnami;
mod conflicts;
mod container;
mod defaults;
mod inputs;
mod wurstmeister;

use controller::config::{ConfigCatalogue, ConfigError};

use super::environment;
use super::merge::merge;
pub use conflicts::{erases_critical_value, is_conflict};
use defaults::Family;
use inputs::{Settings, is_zookeeper_mode};
pub use inputs::{Sources, read_properties};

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
    /// Whether this is a container for which no file, variable or override sets a key.
    pub is_default: bool,
}

impl Sources {
    /// Reads the files and merges all settings.
    ///
    /// # Errors
    /// A file that the command line or a variable names is unreadable or malformed, or a security
    /// or durability setting has two values.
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
        let mut file = path.as_deref().map(read_properties).transpose()?.unwrap_or_default();
        container::yield_to_zookeeper(&self, &mut file);
        let keys = environment::from_variables(self.variables.clone()).settings;
        let keys = merge([&keys, &self.overrides]);
        let given = merge([&file, &keys]);
        let family = match bitnami::is_in_use(&self) {
            true => Family::Bitnami,
            false if wurstmeister::is_in_use(&self, &given) => Family::Wurstmeister,
            false => Family::Apache,
        };
        let edited = match family {
            Family::Bitnami => Settings::new(),
            _ => container::edited_defaults(&self, &given)?,
        };
        let mut warnings = conflicts::check_variables(&self.variables)?;
        conflicts::check_empty_variables(&self.variables, &merge([&edited, &file]))?;
        let is_default =
            self.is_container && path.is_none() && keys.is_empty() && edited.is_empty();
        let mut settings = merge([&edited, &file, &bitnami::initial_quorum(&self, &given)?, &keys]);
        let advertised_port = wurstmeister::sole_advertised_port(&settings);
        let own = wurstmeister::convert_addresses(&mut settings, family)?;
        apache::default_listeners(&self, &mut settings);
        if let Some(own) = own.as_ref().filter(|_| !inputs::is_set(&settings, "listeners")) {
            settings.insert("listeners".to_owned(), format!("PLAINTEXT://{own}"));
        }
        if let Some(port) =
            advertised_port.filter(|_| self.is_container && is_zookeeper_mode(&settings))
        {
            wurstmeister::bind_both_ports(&self, &mut settings, own.map(|it| it.port), port);
        }
        if self.is_container || family == Family::Bitnami || is_zookeeper_mode(&settings) {
            let first_id = if self.variables.contains_key("KAFKA_CFG_NODE_ID") { 0 } else { 1 };
            warnings.extend(defaults::apply(&mut settings, family, first_id)?);
        }
        let tls = match family {
            Family::Bitnami => bitnami::tls(&self, &settings)?,
            _ => apache::derived(&self, &settings)?,
        };
        let mut settings = merge([&settings, &tls]);
        settings.extend(keys.into_iter().filter(|(key, _)| tls.contains_key(key)));
        if let Some(jaas) = bitnami::mounted(&self, "kafka_jaas.conf") {
            let key = "java.security.auth.login.config".to_owned();
            settings.entry(key).or_insert_with(|| jaas.display().to_string());
        }
        super::authentication_environment::apply(&self.variables, &mut settings);
        warnings.extend(container::place_data(&self, &mut settings, family));
        Ok(Assembled { settings, cluster_id, warnings, is_default })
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
mod default_tests;
#[cfg(test)]
mod tests;
