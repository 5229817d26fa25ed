//! The variables and mounted files of Bitnami's image.

use std::path::PathBuf;

use controller::config::{ConfigError, split_list};

use super::inputs::{Settings, Sources, is_set, read_secret, tls_listeners};
use crate::config::endpoint::Voter;
use crate::config::environment::{BITNAMI_PREFIX, IMAGE_VARIABLES};
use crate::config::reader::listener_prefix;

const MOUNTED_DIR: &str = "/bitnami/kafka/config";
const CONFIG_DIR: &str = "/opt/bitnami/kafka/config";

pub(super) fn is_in_use(sources: &Sources) -> bool {
    // Files for the 3.x images may have no other variable of Bitnami's.
    let is_marker = |name: &str| ["ALLOW_PLAINTEXT_LISTENER", "KAFKA_ENABLE_KRAFT"].contains(&name);
    let mut names = sources.variables.keys();
    names.any(|name| name.starts_with(BITNAMI_PREFIX) || sources.is_container && is_marker(name))
}

/// Replaces each `<name>_FILE` variable with `<name>` and the file's content.
pub(super) fn read_file_variables(sources: &mut Sources) -> Result<(), ConfigError> {
    for name in IMAGE_VARIABLES {
        let variable = format!("{name}_FILE");
        if let Some(path) = sources.variable(&variable) {
            let value = read_secret(&variable, &sources.path(path))?;
            sources.variables.insert((*name).to_owned(), value);
        }
    }
    Ok(())
}

/// A file in one of the two directories that users mount configuration on.
pub(super) fn mounted(sources: &Sources, name: &str) -> Option<PathBuf> {
    if !sources.is_container && !is_in_use(sources) {
        return None;
    }
    let dirs = [sources.variable("KAFKA_MOUNTED_CONF_DIR").unwrap_or(MOUNTED_DIR), CONFIG_DIR];
    dirs.iter().map(|dir| sources.path(dir).join(name)).find(|path| path.is_file())
}

/// The dynamic quorum of `KAFKA_INITIAL_CONTROLLERS`, without the directory ids, which each
/// controller reports itself.
pub(super) fn initial_quorum(sources: &Sources, given: &Settings) -> Result<Settings, ConfigError> {
    let mut settings = Settings::new();
    let text = sources.variable("KAFKA_INITIAL_CONTROLLERS").filter(|_| is_in_use(sources));
    let Some(text) = text else { return Ok(settings) };
    let (mut voters, mut servers) = (Vec::new(), Vec::new());
    for entry in split_list(text) {
        let voter = entry.rsplit_once(':').and_then(|(voter, _)| Voter::parse(voter));
        let Voter { id, address } = voter.ok_or_else(|| {
            ConfigError::Conflict(format!(
                "KAFKA_INITIAL_CONTROLLERS: {entry:?} must be id@host:port:directory-id"
            ))
        })?;
        voters.push(format!("{id}@{address}"));
        servers.push(address.to_string());
    }
    let keys = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    settings.insert(keys[0].to_owned(), voters.join(","));
    if !keys.iter().any(|key| is_set(given, key)) {
        settings.insert(keys[1].to_owned(), servers.join(","));
    }
    Ok(settings)
}

/// The `ssl.*` settings, if a listener uses TLS.
pub(super) fn tls(sources: &Sources, given: &Settings) -> Result<Settings, ConfigError> {
    let (mut settings, listeners) = (Settings::new(), tls_listeners(given));
    if listeners.is_empty() {
        return Ok(settings);
    }
    let mut set = |key: &str, value: &str| drop(settings.insert(key.to_owned(), value.to_owned()));
    set("ssl.client.auth", sources.variable("KAFKA_TLS_CLIENT_AUTH").unwrap_or("required"));
    for listener in listeners {
        if let Some(mode) = sources.variable(&format!("KAFKA_TLS_{listener}_CLIENT_AUTH")) {
            set(&format!("{}ssl.client.auth", listener_prefix(&listener)), mode);
        }
    }
    let kind = sources.variable("KAFKA_TLS_TYPE").unwrap_or("JKS").to_uppercase();
    if kind != "JKS" && kind != "PEM" {
        return Err(ConfigError::Conflict(format!("KAFKA_TLS_TYPE is {kind:?}; use JKS or PEM")));
    }
    let file = |name: &str| mounted(sources, &format!("certs/kafka.{name}"));
    let trust = sources.variable("KAFKA_TLS_TRUSTSTORE_FILE").map(|path| sources.path(path));
    let trust = trust.or_else(|| file(&format!("truststore.{}", kind.to_lowercase())));
    if let Some(path) = trust.filter(|_| !given.contains_key("ssl.truststore.certificates")) {
        set("ssl.truststore.location", &path.display().to_string());
    }
    let mut password_keys = vec!["ssl.key.password"];
    if kind == "JKS" {
        password_keys.extend(["ssl.keystore.password", "ssl.truststore.password"]);
        if let Some(path) = file("keystore.jks") {
            set("ssl.keystore.location", &path.display().to_string());
        }
    } else if !given.contains_key("ssl.keystore.location") {
        for (name, key) in [
            ("keystore.key", "ssl.keystore.key"),
            ("keystore.pem", "ssl.keystore.certificate.chain"),
        ] {
            if let Some(path) = file(name) {
                let text = crate::config::properties::read_text(&path);
                set(key, &text.map_err(|error| ConfigError::Conflict(error.to_string()))?);
            }
        }
    }
    set("ssl.keystore.type", &kind);
    set("ssl.truststore.type", &kind);
    if let Some(password) = sources.variable("KAFKA_CERTIFICATE_PASSWORD") {
        password_keys.into_iter().for_each(|key| set(key, password));
    }
    Ok(settings)
}
