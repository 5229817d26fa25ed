//! Maps `KAFKA_` environment variables to configuration keys as the official Docker image does:
//! drop the prefix, convert to lower case, and replace `___` with `-`, `__` with `_` and `_` with
//! `.`. The image's JVM and logging variables are ignored.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;

use controller::config::{ConfigError, Redacted, Support};

/// Variables used by the official image or Kafka's start scripts rather than by the broker.
const NOT_CONFIGURATION: &[&str] = &[
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// Variables with this prefix configure log4j.
const LOG4J_PREFIX: &str = "KAFKA_LOG4J_";

/// Configuration read from the environment.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EnvironmentConfig {
    /// Keys in their dotted form with their values.
    pub settings: BTreeMap<String, String>,
    /// `CLUSTER_ID`, which the official image formats its storage with.
    pub cluster_id: Option<String>,
}

impl fmt::Debug for EnvironmentConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EnvironmentConfig")
            .field("settings", &Redacted(&self.settings))
            .field("cluster_id", &self.cluster_id)
            .finish()
    }
}

/// Extracts the configuration from `std::env::vars_os()`. Unrelated variables may hold any bytes.
///
/// # Errors
/// The value of a configuration variable is not UTF-8.
pub fn from_os_variables(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<EnvironmentConfig, ConfigError> {
    let mut readable = Vec::new();
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        match value.into_string() {
            Ok(value) => readable.push((name, value)),
            Err(_) if name == "CLUSTER_ID" || is_known_key(&name) => {
                return Err(ConfigError::Conflict(format!(
                    "the environment variable {name} is not valid UTF-8; re-encode or unset it"
                )));
            }
            // An unknown `KAFKA_` variable still gets its warning.
            Err(value) => readable.push((name, value.to_string_lossy().into_owned())),
        }
    }
    Ok(from_variables(readable))
}

fn is_known_key(variable: &str) -> bool {
    key_of_variable(variable).is_some_and(|key| Support::of_broker_key(&key).is_some())
}

/// Extracts the configuration from environment variables.
pub fn from_variables(variables: impl IntoIterator<Item = (String, String)>) -> EnvironmentConfig {
    let mut config = EnvironmentConfig::default();
    for (name, value) in variables {
        if name == "CLUSTER_ID" {
            config.cluster_id = Some(value).filter(|value| !value.is_empty());
        } else if let Some(key) = key_of_variable(&name) {
            config.settings.insert(key, value);
        }
    }
    config
}

/// The configuration key for a variable, if it maps to one.
pub fn key_of_variable(name: &str) -> Option<String> {
    let rest = name.strip_prefix("KAFKA_").filter(|rest| !rest.is_empty())?;
    if NOT_CONFIGURATION.contains(&name) || name.starts_with(LOG4J_PREFIX) {
        return None;
    }
    let dotted = rest.to_lowercase().replace("___", "-").replace("__", "\0").replace('_', ".");
    Some(dotted.replace('\0', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscores_become_dots_underscores_and_dashes() {
        for (name, key) in [
            ("KAFKA_NODE_ID", "node.id"),
            ("KAFKA_ADVERTISED_LISTENERS", "advertised.listeners"),
            ("KAFKA_LISTENER_NAME_A__B_SSL___X", "listener.name.a_b.ssl-x"),
            ("KAFKA_A____B", "a-.b"),
        ] {
            assert_eq!(key_of_variable(name).as_deref(), Some(key), "{name}");
        }
    }

    #[test]
    fn jvm_and_logging_variables_are_ignored() {
        for name in [
            "KAFKA_HEAP_OPTS",
            "KAFKA_OPTS",
            "KAFKA_LOG4J_ROOT_LOGLEVEL",
            "KAFKA_LOG4J_LOGGERS",
            "KAFKA_JVM_PERFORMANCE_OPTS",
            "KAFKA_",
            "PATH",
            "XKAFKA_NODE_ID",
        ] {
            assert_eq!(key_of_variable(name), None, "{name}");
        }
    }

    #[test]
    fn the_cluster_id_comes_from_its_own_variable() {
        let variables =
            [("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"), ("KAFKA_NODE_ID", "3"), ("HOME", "/root")];
        let config =
            from_variables(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(config.cluster_id.as_deref(), Some("4L6g3nShT-eMCtK--X86sw"));
        assert_eq!(
            config.settings.into_iter().collect::<Vec<_>>(),
            [("node.id".to_owned(), "3".to_owned())]
        );
        let empty = from_variables([("CLUSTER_ID".to_owned(), String::new())]);
        assert_eq!(empty.cluster_id, None);
    }
}
