//! The variables that Apache's and Confluent's images share.

use controller::config::ConfigError;

use super::bitnami;
use super::inputs::{Settings, Sources, endpoints, has_role, is_set, read_secret, tls_listeners};

const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// Variables that name a store in [`SECRETS_DIR`].
const STORES: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];

/// Variables that name a file in [`SECRETS_DIR`] with a password.
const PASSWORDS: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// The `ssl.*` settings, if a listener uses TLS.
pub(super) fn derived(sources: &Sources, given: &Settings) -> Result<Settings, ConfigError> {
    let mut settings = Settings::new();
    if tls_listeners(given).is_empty() {
        return Ok(settings);
    }
    let file = |variable| Some(sources.path(SECRETS_DIR).join(sources.variable(variable)?));
    for (variable, key) in STORES {
        settings.extend(file(variable).map(|path| (key.to_owned(), path.display().to_string())));
    }
    for (variable, key) in PASSWORDS {
        if let Some(path) = file(variable).filter(|_| !given.contains_key(key)) {
            settings.insert(key.to_owned(), read_secret(variable, &path)?);
        }
    }
    Ok(settings)
}

/// Without `listeners`, binds the advertised ports on all interfaces.
pub(super) fn default_listeners(sources: &Sources, settings: &mut Settings) {
    let advertised = endpoints(settings, "advertised.listeners");
    let is_variable = sources.variable("KAFKA_ADVERTISED_LISTENERS").is_some();
    let has_roles = is_set(settings, "process.roles");
    let has_mode = has_roles || is_set(settings, "zookeeper.connect");
    let has_only = |names: &[&str]| advertised.iter().all(|(name, _)| names.contains(&&**name));
    // Where an image has listeners of its own, files advertise a port that they map to 9092.
    let keeps_default = if bitnami::is_in_use(sources) || sources.is_container && !has_mode {
        has_only(&["PLAINTEXT", "CONTROLLER"]) || has_roles && !has_role(settings, "broker")
    } else if sources.is_container {
        !is_variable && has_only(&["PLAINTEXT"])
    } else {
        !is_variable || has_only(&["PLAINTEXT"])
    };
    if settings.contains_key("listeners") || advertised.is_empty() || keeps_default {
        return;
    }
    let listeners = advertised.iter().map(|(name, at)| format!("{name}://0.0.0.0:{}", at.port));
    settings.insert("listeners".to_owned(), listeners.collect::<Vec<_>>().join(","));
}
