//! Maps `KAFKA_` environment variables to configuration keys as the official Docker image does:
//! drop the prefix, convert to lower case, and replace `___` with `-`, `__` with `_` and `_` with
//! `.`. Bitnami's `KAFKA_CFG_` prefix works too, and wins. The images' own variables are not keys.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;

use controller::config::{ConfigError, Redacted, Support};

/// Variables used by an image or Kafka's start scripts rather than by the broker.
const NOT_CONFIGURATION: &[&str] = &[
    "KAFKA_CREATE_TOPICS",
    "KAFKA_CREATE_TOPICS_SEPARATOR",
    "KAFKA_DEBUG",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// Variables that an image turns into other settings. Bitnami also reads each from the file that
/// `<name>_FILE` names.
pub(super) const IMAGE_VARIABLES: &[&str] = &[
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_SASL_MECHANISM",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS",
    "KAFKA_SSL_KEYSTORE_FILENAME",
    "KAFKA_SSL_KEY_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_FILENAME",
];

/// Variables with these prefixes configure log4j, and TLS in Bitnami's image.
const OTHER_PREFIXES: [&str; 2] = ["KAFKA_LOG4J_", "KAFKA_TLS_"];

pub(super) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The variables that name the cluster id, in order of precedence.
const CLUSTER_ID_VARIABLES: [&str; 3] =
    ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Configuration read from the environment.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EnvironmentConfig {
    /// Keys in their dotted form with their values.
    pub settings: BTreeMap<String, String>,
    /// `CLUSTER_ID`, or else Bitnami's `KAFKA_CLUSTER_ID` or `KAFKA_KRAFT_CLUSTER_ID`.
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
    Ok(from_variables(as_text(variables)?))
}

/// Converts variables to text, and rejects those that matter if they are not UTF-8.
pub(super) fn as_text(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut readable = Vec::new();
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        match value.into_string() {
            Ok(value) => readable.push((name, value)),
            Err(_) if is_configuration(&name) => {
                return Err(ConfigError::Conflict(format!(
                    "the environment variable {name} is not valid UTF-8; re-encode or unset it"
                )));
            }
            // An unknown `KAFKA_` variable still gets its warning.
            Err(value) => readable.push((name, value.to_string_lossy().into_owned())),
        }
    }
    Ok(readable.into_iter().collect())
}

fn is_configuration(variable: &str) -> bool {
    CLUSTER_ID_VARIABLES.contains(&variable)
        || IMAGE_VARIABLES.contains(&variable)
        || key_of_variable(variable)
            .is_some_and(|key| Support::of_broker_key(&key).is_some() || key == "rsm.config.dir")
}

/// Extracts the configuration from environment variables.
pub fn from_variables(variables: impl IntoIterator<Item = (String, String)>) -> EnvironmentConfig {
    let mut variables: BTreeMap<String, String> = variables.into_iter().collect();
    if variables.contains_key("KAFKA_CFG_NODE_ID") {
        // Bitnami ignores this name, so files keep it from ZooKeeper mode with another value.
        variables.remove("KAFKA_BROKER_ID");
    }
    let (bitnami, plain): (Vec<_>, Vec<_>) =
        variables.iter().partition(|(name, _)| name.starts_with(BITNAMI_PREFIX));
    let entries = plain.into_iter().chain(bitnami);
    let settings =
        entries.filter_map(|(name, value)| Some((key_of_variable(name)?, value.clone())));
    let mut ids = CLUSTER_ID_VARIABLES.iter().filter_map(|name| variables.get(*name));
    EnvironmentConfig {
        settings: settings.collect(),
        cluster_id: ids.find(|id| !id.is_empty()).cloned(),
    }
}

/// The configuration key for a variable, if it maps to one.
pub fn key_of_variable(name: &str) -> Option<String> {
    let bitnami = name.strip_prefix(BITNAMI_PREFIX);
    let rest = bitnami.or(name.strip_prefix("KAFKA_")).filter(|rest| !rest.is_empty())?;
    if NOT_CONFIGURATION.contains(&name)
        || IMAGE_VARIABLES.contains(&name.strip_suffix("_FILE").unwrap_or(name))
        || OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    {
        return None;
    }
    let dotted = rest.to_lowercase().replace("___", "-").replace("__", "\0").replace('_', ".");
    let key = dotted.replace('\0', "_");
    Some(match bitnami {
        // Bitnami has no escape for an underscore, and restores it in these listener names.
        Some(_) => key.replace("sasl.ssl", "sasl_ssl").replace("sasl.plaintext", "sasl_plaintext"),
        None => key,
    })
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
            ("KAFKA_CFG_NODE_ID", "node.id"),
            ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_X", "listener.name.sasl_ssl.ssl.x"),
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
