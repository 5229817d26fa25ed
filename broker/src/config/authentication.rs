//! Reads how each listener identifies its clients, and how this node logs in to other nodes.
//!
//! As in Kafka, a mechanism's JAAS configuration is the first of
//! `listener.name.<listener>.<mechanism>.sasl.jaas.config`, and the sections
//! `<listener>.KafkaServer` and `KafkaServer` of the JAAS file. An unusable file is an error only if a
//! mechanism needs it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::config::{HIDDEN, reject_signed_tokens};
use controller::handshake::Authentication;
use security::jaas::{JaasFile, LoginModule};
use security::mtls::PrincipalMapper;
use security::sasl::{Login, Mechanism, SaslSettings};
use security::scram::{UserCredential, random_salt};

use super::authentication_keys::{INITIAL_USERS, JAAS_FILE, protocols_in_use};
use super::endpoint::SecurityProtocol;
use super::listeners::ListenersConfig;
use super::reader::{Reader, listener_prefix};

const ENABLED: &str = "sasl.enabled.mechanisms";
const GSSAPI: &str = "GSSAPI";
/// Kafka's own handlers, whose checks are the ones implemented here.
const BUILT_IN_HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
    "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler",
];

/// A node's authentication settings.
#[derive(Debug, Default)]
pub(crate) struct AuthenticationConfig {
    /// Every listener in use whose protocol is not PLAINTEXT, by name.
    pub(crate) listeners: BTreeMap<String, Authentication>,
    /// `highwater.initial.scram.users`.
    pub(crate) initial_users: Vec<UserCredential>,
}

pub(super) fn read(reader: &mut Reader<'_>, listeners: &ListenersConfig) -> AuthenticationConfig {
    let initial_users = read_initial_users(reader);
    let mut config = AuthenticationConfig { initial_users, ..Default::default() };
    if reader.skips_credentials {
        return config;
    }
    let protocols = protocols_in_use(reader, listeners);
    let uses_sasl = protocols.values().any(|protocol| protocol.uses_sasl());
    let path = reader.text(JAAS_FILE).filter(|_| uses_sasl);
    let file = path.map_or(Ok(JaasFile::default()), |path| JaasFile::read(&path));
    if let Err(error) = &file {
        reader.warnings.push(format!("{error}; it is ignored, because no listener needs it"));
    }
    for (name, protocol) in protocols {
        let mut authentication = Authentication::default();
        match protocol {
            SecurityProtocol::Plaintext => continue,
            SecurityProtocol::Ssl => authentication.mapper = read_mapper(reader, &name),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => {
                let mut listener = SaslListener { reader: &mut *reader, name: &name, file: &file };
                listener.read(listeners, &mut authentication);
            }
        }
        config.listeners.insert(name, authentication);
    }
    config
}

/// Parses `--add-scram` values. The error names the position of the invalid one, not its text.
pub(crate) fn parse_initial_users<'a>(
    values: impl Iterator<Item = &'a str>,
) -> Result<Vec<UserCredential>, String> {
    let users = (1..).zip(values).map(|(position, value)| {
        UserCredential::parse(value, &random_salt())
            .map_err(|error| format!("SCRAM user number {position}: {error}"))
    });
    users.collect()
}

fn read_initial_users(reader: &mut Reader<'_>) -> Vec<UserCredential> {
    let text = reader.text(INITIAL_USERS).unwrap_or_default();
    let values = text.split_inclusive("];").map(|value| value.trim_end_matches(';'));
    parse_initial_users(values).unwrap_or_else(|error| {
        reader.reject(INITIAL_USERS, HIDDEN, error);
        Vec::new()
    })
}

/// The listener's own key if that is set, or else `key`.
fn effective_key(reader: &Reader<'_>, listener: &str, key: &str) -> String {
    let own = format!("{}{key}", listener_prefix(listener));
    if reader.raw(&own).is_some() { own } else { key.to_owned() }
}

fn read_mapper(reader: &mut Reader<'_>, listener: &str) -> PrincipalMapper {
    const KEY: &str = "ssl.principal.mapping.rules";
    let Some(rules) = reader.listener_text(listener, KEY) else {
        return PrincipalMapper::default();
    };
    PrincipalMapper::parse(&rules).unwrap_or_else(|reason| {
        reader.reject(&effective_key(reader, listener, KEY), &rules, reason);
        PrincipalMapper::default()
    })
}

/// Reads the keys of one SASL listener.
struct SaslListener<'a, 'b> {
    reader: &'a mut Reader<'b>,
    name: &'a str,
    /// The JAAS file, or why it is unusable.
    file: &'a Result<JaasFile, String>,
}

impl SaslListener<'_, '_> {
    fn read(&mut self, listeners: &ListenersConfig, authentication: &mut Authentication) {
        let name = self.name;
        let is_controller = listeners.controller_names.iter().any(|own| own == name);
        let mut bound = listeners.broker.iter().chain(&listeners.controller);
        let errors = self.reader.errors.len();
        if bound.any(|own| own.listener == name) {
            authentication.sasl = Some(Arc::new(self.settings(is_controller)));
        }
        let key = if listeners.controller_names.first().is_some_and(|own| own == name) {
            "sasl.mechanism.controller.protocol"
        } else if listeners.inter_broker_name == name && !listeners.broker.is_empty() {
            "sasl.mechanism.inter.broker.protocol"
        } else {
            return;
        };
        let has_failed = self.reader.errors.len() > errors;
        let text = self.reader.text(key).unwrap_or_default();
        let Some(mechanism) = self.mechanism(key, &text).filter(|_| !has_failed) else { return };
        if authentication.sasl.as_ref().is_some_and(|sasl| !sasl.is_enabled(mechanism)) {
            let reason = format!("it must be in the {ENABLED} of listener {name}");
            return self.reader.reject(key, text, reason);
        }
        let Some(modules) = self.modules(mechanism, true) else { return };
        match Login::from_modules(mechanism, &modules) {
            Ok(login) => authentication.login = Some(login),
            Err(error) => self.reader.conflict(format!(
                "this node logs in to other nodes on listener {name} with {mechanism}, so {error}"
            )),
        }
    }

    fn settings(&mut self, is_controller: bool) -> SaslSettings {
        let max_bytes = self.number("", "sasl.server.max.receive.size");
        let mut settings = SaslSettings::new(
            usize::try_from(max_bytes).unwrap_or(usize::MAX),
            self.reader.millis("connection.failed.authentication.delay.ms"),
        );
        let key = effective_key(self.reader, self.name, ENABLED);
        let names = self.reader.listener_text(self.name, ENABLED).unwrap_or_default();
        let mut names: Vec<&str> = names.split(',').map(str::trim).collect();
        if names.contains(&GSSAPI) && names.iter().any(|name| *name != GSSAPI) {
            names.retain(|name| *name != GSSAPI);
            self.reader.warnings.push(format!(
                "{GSSAPI} is not supported, so listener {} accepts only {}",
                self.name,
                names.join(", ")
            ));
        }
        for name in names {
            let Some(mechanism) = self.mechanism(&key, name) else { continue };
            let prefix = format!("{}.", mechanism.name().to_lowercase());
            if mechanism != Mechanism::OAuthBearer {
                self.reject_custom_handler(&prefix);
            }
            let lifetime = u64::try_from(self.number(&prefix, "connections.max.reauth.ms")).ok();
            let lifetime = lifetime.filter(|millis| *millis > 0 && !is_controller);
            if is_controller {
                self.reject_session_lifetime(&prefix);
            }
            // SCRAM users are in the metadata, so that mechanism needs no JAAS configuration.
            let is_required = mechanism.scram().is_none();
            let modules = match self.modules(mechanism, is_required) {
                None if is_required => continue,
                modules => modules.unwrap_or_default(),
            };
            let lifetime = lifetime.map(Duration::from_millis);
            if let Err(error) = settings.try_enable(mechanism, lifetime, &modules) {
                self.reader
                    .conflict(format!("listener {} enables {mechanism}, so {error}", self.name));
            }
        }
        settings
    }

    /// Parses a mechanism in the value of `key`. OAUTHBEARER is invalid if tokens are to be signed.
    fn mechanism(&mut self, key: &str, name: &str) -> Option<Mechanism> {
        let error = match name.parse::<Mechanism>() {
            Ok(Mechanism::OAuthBearer) => match reject_signed_tokens(self.reader.settings()) {
                Ok(()) => return Some(Mechanism::OAuthBearer),
                Err(error) => error.to_string(),
            },
            Ok(mechanism) => return Some(mechanism),
            Err(error) => error.to_string(),
        };
        let default = if self.reader.raw(key).is_none() { "that is the default, but " } else { "" };
        self.reader.reject(key, name, format!("{default}{error} (listener {})", self.name));
        None
    }

    /// A number that can be overridden for the listener, and for a mechanism with this prefix.
    fn number(&mut self, mechanism_prefix: &str, key: &'static str) -> i64 {
        let general = self.reader.number(key);
        for prefix in [mechanism_prefix, ""] {
            let own = format!("{}{prefix}{key}", listener_prefix(self.name));
            match self.reader.raw(&own).map(str::parse) {
                Some(Ok(number)) => return number,
                Some(Err(_)) => self.reader.reject(&own, HIDDEN, "it must be an integer"),
                None => {}
            }
        }
        general
    }

    /// The general key is for the broker's listeners, but a controller listener's own would be ignored.
    fn reject_session_lifetime(&mut self, mechanism_prefix: &str) {
        for prefix in [mechanism_prefix, ""] {
            let key = format!("{}{prefix}connections.max.reauth.ms", listener_prefix(self.name));
            if self.reader.raw(&key).is_some_and(|text| text.parse().is_ok_and(|ms: i64| ms > 0)) {
                return self.reader.conflict(format!(
                    "{key} cannot be enforced: connections to controllers authenticate only once; \
                     remove the setting"
                ));
            }
        }
    }

    /// A Java class could refuse passwords that the built-in checks accept.
    fn reject_custom_handler(&mut self, mechanism_prefix: &str) {
        let listener = listener_prefix(self.name);
        let key = format!("{listener}{mechanism_prefix}sasl.server.callback.handler.class");
        let class = self.reader.raw(&key).unwrap_or_default();
        if !class.is_empty() && !BUILT_IN_HANDLERS.contains(&class) {
            self.reader.conflict(format!(
                "{key} is not supported, because Java classes cannot be loaded; remove it and \
                 define the users in the JAAS configuration or as SCRAM credentials"
            ));
        }
    }

    fn modules(&mut self, mechanism: Mechanism, is_required: bool) -> Option<Vec<LoginModule>> {
        let (listener, prefix) = (self.name, listener_prefix(self.name));
        let key = format!("{prefix}{}.sasl.jaas.config", mechanism.name().to_lowercase());
        if let Some(text) = self.reader.raw(&key).filter(|text| !text.is_empty()) {
            let module = LoginModule::parse(text);
            let module =
                module.map_err(|error| self.reader.reject(&key, HIDDEN, error.to_string()));
            return module.ok().map(|module| vec![module]);
        }
        let own = format!("{}.KafkaServer", listener.to_lowercase());
        let file = self.file.as_ref().ok();
        let section = file.and_then(|file| file.section(&own).or(file.section("KafkaServer")));
        if section.is_none() && is_required {
            let remedy = match self.file {
                Ok(_) => format!(
                    "name a file with a KafkaServer section in KAFKA_OPTS=-D{JAAS_FILE}=FILE"
                ),
                Err(error) => format!("repair the {error}"),
            };
            self.reader.conflict(format!(
                "listener {listener} has no JAAS configuration for {mechanism}; set {key}, or {remedy}"
            ));
        }
        section.map(<[LoginModule]>::to_vec)
    }
}
