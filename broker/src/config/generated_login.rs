//! A SASL user with a random password, for the listeners that Highwater configures by itself: those
//! of a supervisor's nodes, and that of a broker's private controller in ZooKeeper mode.

use std::collections::BTreeMap;
use std::fmt;

use controller::config::{ConfigCatalogue, split_list};

use super::endpoint::SecurityProtocol;
use super::reader::listener_prefix;

type Settings = BTreeMap<String, String>;

const PROTOCOLS: &str = "listener.security.protocol.map";

/// A PLAIN user whose password is only in the settings of the nodes that share this value.
pub struct GeneratedLogin {
    user: &'static str,
    password: String,
}

impl fmt::Debug for GeneratedLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GeneratedLogin").field("user", &self.user).finish_non_exhaustive()
    }
}

impl GeneratedLogin {
    /// Draws a password for `user`.
    pub fn new(user: &'static str) -> Self {
        Self { user, password: format!("{:032x}", rand::random::<u128>()) }
    }

    /// The password.
    pub fn password(&self) -> &str {
        &self.password
    }

    /// Gives `listener` the protocol SASL_PLAINTEXT, with this as its only user and as the login
    /// with which the node connects to it.
    pub fn require_on(&self, listener: &str, settings: &mut Settings) {
        let mut protocols = protocols(settings);
        protocols.retain(|entry| protocol_in(entry, listener).is_none());
        protocols.push(format!("{listener}:SASL_PLAINTEXT"));
        settings.insert(PROTOCOLS.to_owned(), protocols.join(","));
        let Self { user, password } = self;
        let jaas = format!(
            r#"PlainLoginModule required username="{user}" password="{password}" "user_{user}"="{password}";"#
        );
        for (key, value) in [
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("plain.sasl.jaas.config", jaas.as_str()),
            ("connections.max.reauth.ms", "0"),
        ] {
            settings.insert(format!("{}{key}", listener_prefix(listener)), value.to_owned());
        }
    }

    /// Makes this the node's login to the controllers, unless their listener already has TLS or
    /// SASL. With an authorizer, it also becomes a super user.
    pub fn authenticate_node(&self, settings: &mut Settings) {
        if settings.get("authorizer.class.name").is_some_and(|class| !class.trim().is_empty()) {
            let users = settings.entry("super.users".to_owned()).or_default();
            // A final semicolon would cause a warning about a value that the user has not written.
            let separator = if users.trim().is_empty() { "" } else { ";" };
            *users = format!("User:{}{separator}{users}", self.user);
        }
        let names = settings.get("controller.listener.names").map(|names| split_list(names));
        let Some(listener) = names.into_iter().flatten().next() else { return };
        let protocols = protocols(settings);
        let mut own = protocols.iter().filter_map(|entry| protocol_in(entry, &listener));
        if own.all(|name| SecurityProtocol::from_name(name) == Some(SecurityProtocol::Plaintext)) {
            self.require_on(&listener, settings);
            settings.insert("sasl.mechanism.controller.protocol".to_owned(), "PLAIN".to_owned());
        }
    }
}

/// The entries of the protocol map, or of its default.
fn protocols(settings: &Settings) -> Vec<String> {
    let default = ConfigCatalogue::broker().get(PROTOCOLS).and_then(|def| def.default_text());
    let text = settings.get(PROTOCOLS).map(String::as_str).or(default);
    let mut entries = split_list(text.unwrap_or_default());
    entries.retain(|entry| !entry.is_empty());
    entries
}

/// The protocol in an entry of the map, if the entry is for `listener`.
fn protocol_in<'a>(entry: &'a str, listener: &str) -> Option<&'a str> {
    let (name, protocol) = entry.rsplit_once(':')?;
    name.trim().eq_ignore_ascii_case(listener).then(|| protocol.trim())
}
