//! The defaults, variables and mounted files of Bitnami's image.

use std::path::PathBuf;

use controller::config::{ConfigError, split_list};

use super::inputs::{Settings, Sources, endpoints, read_secret, tls_listeners};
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

pub(super) fn defaults(given: &Settings) -> Settings {
    let mut defaults = Settings::new();
    let mut set = |key: &str, value: &str| defaults.insert(key.to_owned(), value.to_owned());
    set("offsets.topic.replication.factor", "1");
    set("transaction.state.log.replication.factor", "1");
    set("transaction.state.log.min.isr", "1");
    if given.contains_key("zookeeper.connect") && !given.contains_key("process.roles") {
        return defaults;
    }
    // The 3.x images default to node 1 with both roles.
    let roles = given.get("process.roles").map_or("broker,controller", String::as_str);
    set("process.roles", roles);
    if !given.contains_key("broker.id") {
        set("node.id", "1");
    }
    set("controller.listener.names", "CONTROLLER");
    if roles.contains("controller") {
        let broker = if roles.contains("broker") { "PLAINTEXT://:9092," } else { "" };
        set("listeners", &format!("{broker}CONTROLLER://:9093"));
    }
    if given.get("controller.quorum.voters").is_none_or(String::is_empty) {
        let name = given.get("controller.listener.names").map_or("CONTROLLER", String::as_str);
        let own = endpoints(given, "listeners");
        let own = own.iter().find(|(listener, _)| listener.eq_ignore_ascii_case(name));
        let port = own.map_or(9093, |(_, port)| *port);
        set("controller.quorum.bootstrap.servers", &format!("localhost:{port}"));
    }
    defaults
}

/// The initial voters and the `ssl.*` settings.
pub(super) fn derived(sources: &Sources, given: &Settings) -> Result<Settings, ConfigError> {
    let mut settings = tls(sources, given)?;
    if let Some(text) = sources.variable("KAFKA_INITIAL_CONTROLLERS") {
        settings.insert("controller.quorum.voters".to_owned(), initial_voters(text)?);
    }
    Ok(settings)
}

/// Drops the directory ids, which each controller reports itself.
fn initial_voters(text: &str) -> Result<String, ConfigError> {
    let mut voters = Vec::new();
    for entry in split_list(text) {
        let voter = entry.rsplit_once(':').map(|(voter, _)| voter);
        let voter = voter.filter(|voter| Voter::parse(voter).is_some()).ok_or_else(|| {
            ConfigError::Conflict(format!(
                "KAFKA_INITIAL_CONTROLLERS: {entry:?} must be id@host:port:directory-id"
            ))
        })?;
        voters.push(voter.to_owned());
    }
    Ok(voters.join(","))
}

fn tls(sources: &Sources, given: &Settings) -> Result<Settings, ConfigError> {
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
