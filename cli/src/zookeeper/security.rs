//! Refuses a ZooKeeper server that is meant to use TLS or SASL, which the stand-in does not have.

use anyhow::{Result, ensure};

use crate::settings::Settings;

/// What turns either on: the keys of `zoo.cfg`, and then Bitnami's variables without their prefix.
const SWITCHES: [&str; 15] = [
    "client.portUnification",
    "enforce.auth.enabled",
    "portUnification",
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
    "requireClientAuthScheme",
    "secureClientPort",
    "sessionRequireClientSASLAuth",
    "sslQuorum",
    "ENABLE_AUTH",
    "ENABLE_QUORUM_AUTH",
    "TLS_CLIENT_ENABLE",
    "TLS_PORT_NUMBER",
    "TLS_QUORUM_ENABLE",
];
/// Any name can follow this key.
const AUTH_PROVIDER: &str = "authProvider";
const VARIABLE_PREFIXES: [&str; 3] = ["ZOOKEEPER_", "ZOO_CFG_", "ZOO_"];

/// The keys, variables and JVM options that turn on TLS or SASL.
pub(super) fn switches_in(keys: &Settings, variables: &Settings) -> Vec<String> {
    let mut found = Vec::new();
    found.extend(keys.iter().filter(|(key, value)| is_on(key, value)).map(|(key, _)| key.clone()));
    for (name, value) in variables {
        let key = VARIABLE_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix));
        if key.is_some_and(|key| is_on(key, value)) {
            found.push(name.clone());
        }
        let words = value.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
        let options = words.filter_map(|word| word.strip_prefix("-D")?.split_once('='));
        let options = options.filter(|(key, value)| is_on(key, value));
        found.extend(options.map(|(key, _)| format!("-D{key} in {name}")));
    }
    found
}

/// Fails if there are any `settings`.
pub(super) fn refuse(settings: &[String]) -> Result<()> {
    ensure!(
        settings.is_empty(),
        "the ZooKeeper stand-in has no TLS and no SASL, so it cannot enforce {}. To keep the \
         protection, use KRaft mode with a secured controller listener; to run without it, on a \
         private network, remove ZooKeeper's TLS and SASL settings",
        settings.join(", ")
    );
    Ok(())
}

/// Compares only the letters, because each image spells a key in its own way.
fn is_on(key: &str, value: &str) -> bool {
    let letters = |key: &str| key.replace(|c: char| !c.is_alphabetic(), "").to_lowercase();
    let key = letters(key.trim_start_matches("zookeeper."));
    let is_switch = key.starts_with(&letters(AUTH_PROVIDER))
        || SWITCHES.iter().any(|switch| letters(switch) == key);
    let value = value.trim().trim_matches(['"', '\'']).to_lowercase();
    is_switch && !["", "false", "no", "0"].contains(&value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, value: &str) -> Settings {
        Settings::from([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn a_switch_is_found_in_the_spelling_of_each_image() {
        for (key, value) in [
            ("secureClientPort", "2281"),
            ("sessionRequireClientSASLAuth", "true"),
            ("zookeeper.sessionRequireClientSASLAuth", "True"),
            ("enforce.auth.enabled", "true"),
            ("authProvider.sasl", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
            ("quorum.auth.serverRequireSasl", "true"),
            ("sslQuorum", "true"),
        ] {
            assert_eq!(switches_in(&one(key, value), &Settings::new()), [key]);
        }
        for (name, value) in [
            ("ZOOKEEPER_SECURE_CLIENT_PORT", "2281"),
            ("ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME", "sasl"),
            ("ZOOKEEPER_AUTH_PROVIDER_1", "x"),
            ("ZOO_CFG_SSL_QUORUM", "true"),
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ZOO_TLS_CLIENT_ENABLE", "true"),
        ] {
            assert_eq!(switches_in(&Settings::new(), &one(name, value)), [name]);
        }
        let options = one("JVMFLAGS", "-Xmx1g \"-Dzookeeper.enforce.auth.enabled=true\"");
        assert_eq!(
            switches_in(&Settings::new(), &options),
            ["-Dzookeeper.enforce.auth.enabled in JVMFLAGS"]
        );
    }

    #[test]
    fn a_setting_that_protects_nothing_by_itself_is_accepted() {
        for (name, value) in [
            ("sslQuorum", "false"),
            ("ssl.quorum.keyStore.location", "/keys"),
            ("ZOO_ENABLE_AUTH", "no"),
            // A broker in the same container needs this.
            ("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas -Dzookeeper.sasl.client=false"),
        ] {
            assert_eq!(switches_in(&one(name, value), &one(name, value)), [""; 0]);
        }
    }
}
