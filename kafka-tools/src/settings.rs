//! Client properties, from files, `KEY=VALUE` options and flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker::config::properties::{self, PropertiesError};
use clap::Args;

/// Holds `--zookeeper`. It is not `zookeeper.connect`, which a shared properties file may have.
pub(crate) const ZOOKEEPER_KEY: &str = "highwater.zookeeper";

/// The connection options of the admin tools.
#[derive(Debug, Args)]
pub(crate) struct AdminOptions {
    /// Brokers to connect to, separated by commas (default: $HIGHWATER_BOOTSTRAP, then for
    /// `highwater` subcommands the local cluster)
    #[arg(long, value_name = "HOST:PORT", aliases = ["bootstrap", "broker-list"])]
    bootstrap_server: Option<String>,
    /// Find the brokers through Highwater's ZooKeeper stand-in, for old scripts
    #[arg(
        long,
        value_name = "HOST:PORT",
        conflicts_with = "bootstrap_server",
        alias = "authorizer-properties"
    )]
    zookeeper: Option<String>,
    /// Client properties: security.protocol, ssl.*, sasl.*, client.id and timeouts
    #[arg(long, value_name = "FILE")]
    pub(crate) command_config: Option<PathBuf>,
}

impl AdminOptions {
    pub(crate) fn properties(&self) -> Result<Properties> {
        let mut properties = Properties::load(self.command_config.as_deref(), &[])?;
        properties.set("bootstrap.servers", self.bootstrap_server.as_ref());
        // The prefix is that of `kafka-acls --authorizer-properties`.
        let zookeeper =
            self.zookeeper.as_ref().map(|it| it.trim_start_matches("zookeeper.connect="));
        properties.set(ZOOKEEPER_KEY, zookeeper);
        Ok(properties)
    }
}

/// Keys and values. It has no `Debug`, because values may be passwords.
#[derive(Default)]
pub(crate) struct Properties(pub(crate) BTreeMap<String, String>);

impl Properties {
    /// Reads `file`, then applies `KEY=VALUE` pairs.
    pub(crate) fn load(file: Option<&Path>, pairs: &[String]) -> Result<Properties> {
        let mut entries = match file {
            Some(path) => properties::read_file(path).map_err(|error| match error {
                PropertiesError::Unreadable { .. } => anyhow!("{error}"),
                _ => anyhow!("{}: {error}", path.display()),
            })?,
            None => BTreeMap::new(),
        };
        for pair in pairs {
            // As in Kafka, a key alone has an empty value.
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            entries.insert(key.trim().to_owned(), value.to_owned());
        }
        Ok(Properties(entries))
    }

    /// Overrides `key` if its flag was given.
    pub(crate) fn set(&mut self, key: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.0.insert(key.to_owned(), value.to_string());
        }
    }

    pub(crate) fn set_default(&mut self, key: &str, value: impl ToString) {
        self.0.entry(key.to_owned()).or_insert_with(|| value.to_string());
    }

    /// The value without surrounding white space.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim())
    }

    /// The exact value, for separators.
    pub(crate) fn bytes(&self, key: &str, default: &str) -> Vec<u8> {
        self.0.get(key).map_or(default, String::as_str).as_bytes().to_vec()
    }

    /// The value, which must be one of `allowed`. The first of those is the default.
    pub(crate) fn choice(&self, key: &str, allowed: &[&'static str]) -> Result<&'static str> {
        let Some(value) = self.text(key) else { return Ok(allowed[0]) };
        let found = allowed.iter().find(|one| one.eq_ignore_ascii_case(value));
        found.copied().with_context(|| format!("{key}={value}: expected {}", allowed.join(" or ")))
    }

    pub(crate) fn flag(&self, key: &str, default: bool) -> Result<bool> {
        let allowed = if default { ["true", "false"] } else { ["false", "true"] };
        Ok(self.choice(key, &allowed)? == "true")
    }

    pub(crate) fn number<T: FromStr>(&self, key: &str, default: T) -> Result<T> {
        let Some(value) = self.text(key) else { return Ok(default) };
        value.parse().map_err(|_| anyhow!("{key}={value}: expected a non-negative integer"))
    }

    /// A duration in milliseconds, limited to what the protocol can carry.
    pub(crate) fn millis(&self, key: &str, default_ms: u64) -> Result<Duration> {
        Ok(Duration::from_millis(self.number(key, default_ms)?.min(i32::MAX as u64)))
    }

    /// Rejects settings that would change the result but have no implementation here.
    pub(crate) fn reject(&self, keys: &[&str]) -> Result<()> {
        match keys.iter().find(|key| self.text(key).is_some_and(|value| !value.is_empty())) {
            Some(key) => bail!("{key} is not supported; remove it, or use Kafka's Java tool"),
            None => Ok(()),
        }
    }
}

/// The brokers in `HIGHWATER_BOOTSTRAP`, which every command uses unless an option names others.
pub fn bootstrap_from_environment() -> Option<String> {
    std::env::var("HIGHWATER_BOOTSTRAP").ok().filter(|list| !list.trim().is_empty())
}

/// Parses `bootstrap.servers`. As in Kafka, an address may start with a listener name.
///
/// # Errors
/// Fails if the list is empty, or an address has no port.
pub fn bootstrap_addresses(list: &str) -> Result<Vec<String>> {
    let mut addresses = Vec::new();
    for entry in list.split([',', ' ']).filter(|entry| !entry.is_empty()) {
        let address = entry.split_once("://").map_or(entry, |(_, address)| address);
        let port = address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
        let (host, port) =
            port.with_context(|| format!("bootstrap server {entry:?}: expected HOST:PORT"))?;
        addresses.push(format!("{}:{port}", if host.is_empty() { "localhost" } else { host }));
    }
    ensure!(!addresses.is_empty(), "--bootstrap-server is empty; expected HOST:PORT");
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_servers_may_have_listener_names_and_need_ports() {
        let addresses = bootstrap_addresses("PLAINTEXT://a:1, [::1]:2,:3,").unwrap();
        assert_eq!(addresses, ["a:1", "[::1]:2", "localhost:3"]);
        for bad in ["kafka", "kafka:port", "kafka:99999", ""] {
            assert!(bootstrap_addresses(bad).unwrap_err().to_string().contains("HOST:PORT"));
        }
    }
}
