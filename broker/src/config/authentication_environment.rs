//! SASL settings from the environment variables of Kafka images: the JAAS file in `KAFKA_OPTS`,
//! and the user lists of Bitnami's image.
//!
//! Bitnami has a well-known default password for each kind of user. Here a node without credentials
//! of its own logs in as the first client user instead.

use std::collections::BTreeMap;
use std::path::Path;

use security::jaas::file_in_jvm_options;
use security::sasl::Mechanism;

use super::authentication_keys::{INITIAL_USERS, JAAS_FILE};
use super::endpoint::SecurityProtocol;
use super::reader::listener_prefix;

type Settings = BTreeMap<String, String>;
/// A name and a password.
type User<'a> = (&'a str, &'a str);

/// Adds to `settings` what `variables` imply. Keys that are already set are kept.
pub(super) fn apply(variables: &Settings, settings: &mut Settings) {
    let variable = |name: &str| variables.get(name).map(String::as_str).filter(|it| !it.is_empty());
    if let Some(path) = variable("KAFKA_OPTS").and_then(file_in_jvm_options) {
        settings.entry(JAAS_FILE.to_owned()).or_insert_with(|| path.to_owned());
    }
    let list = |name| variable(name).unwrap_or_default().split([',', ';']).map(str::trim);
    let clients = list("KAFKA_CLIENT_USERS").zip(list("KAFKA_CLIENT_PASSWORDS"));
    let clients: Vec<User<'_>> =
        clients.filter(|(name, password)| !name.is_empty() && !password.is_empty()).collect();
    let node = |role: &str, default_name| {
        let name = variable(&format!("KAFKA_{role}_USER")).unwrap_or(default_name);
        variable(&format!("KAFKA_{role}_PASSWORD")).map(|password| (name, password))
    };
    let broker = node("INTER_BROKER", "user").or(clients.first().copied());
    let controller = node("CONTROLLER", "controller_user").or(broker);
    if let Some(controller) = controller {
        let users = Users { clients, broker: broker.unwrap_or(controller), controller };
        for (key, value) in users.settings(settings) {
            settings.entry(key).or_insert(value);
        }
    }
}

struct Users<'a> {
    clients: Vec<User<'a>>,
    broker: User<'a>,
    controller: User<'a>,
}

impl Users<'_> {
    /// The keys that define these users on every SASL listener of `given`.
    fn settings(&self, given: &Settings) -> Settings {
        let text = |key: &str| given.get(key).map_or(String::new(), |it| it.trim().to_uppercase());
        let listeners = sasl_listeners(given);
        let mut settings = Settings::new();
        if listeners.is_empty() {
            return settings;
        }
        let mut set = |key: &str, value: String| settings.insert(key.to_owned(), value);
        set("sasl.enabled.mechanisms", Mechanism::WITH_PASSWORD.map(Mechanism::name).join(","));
        let controllers = text("controller.listener.names");
        let inter_broker =
            text("inter.broker.listener.name") + &text("security.inter.broker.protocol");
        // A JAAS file takes the place of the variables, unless it is known to be missing. A config
        // provider's reference is not resolved yet.
        let may_exist =
            |path: &str| path.contains("${") || Path::new(path).try_exists().unwrap_or(true);
        let has_file = given.get(JAAS_FILE).is_some_and(|path| may_exist(path.trim()));
        for listener in &listeners {
            let is_controller = controllers.split(',').any(|name| name.trim() == listener);
            let (login, others) = match is_controller {
                true => (Some(self.controller), &[][..]),
                false => ((*listener == inter_broker).then_some(self.broker), &self.clients[..]),
            };
            if login.is_some() {
                let role = if is_controller { "controller" } else { "inter.broker" };
                set(&format!("sasl.mechanism.{role}.protocol"), "PLAIN".to_owned());
            }
            if is_controller {
                // With SCRAM enabled too, every client user could log in to the controller.
                let own = given.get("sasl.mechanism.controller.protocol");
                let key = format!("{}sasl.enabled.mechanisms", listener_prefix(listener));
                set(&key, own.map_or("PLAIN", String::as_str).to_owned());
            }
            for mechanism in Mechanism::WITH_PASSWORD.into_iter().filter(|_| !has_file) {
                let (prefix, name) = (listener_prefix(listener), mechanism.name().to_lowercase());
                set(&format!("{prefix}{name}.sasl.jaas.config"), jaas(mechanism, login, others));
            }
        }
        let uses_scram = given.iter().filter(|(key, _)| key.ends_with("sasl.enabled.mechanisms"));
        let mut uses_scram = uses_scram.map(|(_, names)| names.contains("SCRAM"));
        if !given.contains_key("sasl.enabled.mechanisms") || uses_scram.any(|uses| uses) {
            set(INITIAL_USERS, self.scram_users());
        }
        settings
    }

    fn scram_users(&self) -> String {
        let users: BTreeMap<_, _> = self.clients.iter().copied().chain([self.broker]).collect();
        let entries = users.iter().flat_map(|(name, password)| {
            [256, 512].map(|bits| format!("SCRAM-SHA-{bits}=[name={name},password={password}]"))
        });
        entries.collect::<Vec<_>>().join(";")
    }
}

/// The SASL listeners that `given` names.
fn sasl_listeners(given: &Settings) -> Vec<String> {
    let list = |key: &str| given.get(key).map_or("", String::as_str).split(',').map(str::trim);
    let bound = list("listeners").chain(list("advertised.listeners"));
    let names =
        bound.filter_map(|it| it.split("://").next()).chain(list("controller.listener.names"));
    let uses_sasl = |name: &String| {
        let mut map = list("listener.security.protocol.map").filter_map(|it| it.split_once(':'));
        let mapped = map.find(|(own, _)| own.trim().eq_ignore_ascii_case(name));
        let protocol = mapped.map_or(name.as_str(), |(_, protocol)| protocol.trim());
        SecurityProtocol::from_name(protocol).is_some_and(SecurityProtocol::uses_sasl)
    };
    names.map(str::to_uppercase).filter(uses_sasl).collect()
}

fn jaas(mechanism: Mechanism, login: Option<User<'_>>, others: &[User<'_>]) -> String {
    let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let is_plain = mechanism == Mechanism::Plain;
    let mut text = format!("{}LoginModule required", if is_plain { "Plain" } else { "Scram" });
    if let Some((name, password)) = login {
        text += &format!(" username={} password={}", quote(name), quote(password));
    }
    for (name, password) in others.iter().chain(&login).filter(|_| is_plain) {
        text += &format!(" {}={}", quote(&format!("user_{name}")), quote(password));
    }
    text + ";"
}
