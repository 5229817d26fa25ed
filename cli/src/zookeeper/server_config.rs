//! The configuration of a ZooKeeper server. The variables of Confluent's, Bitnami's and the official
//! image are first turned into the keys of `zoo.cfg`.

use std::collections::BTreeMap;
use std::net::{TcpListener, ToSocketAddrs};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use broker::config::{HostAndPort, environment, properties};
use controller::stand_in::FIRST_NODE_ID;
use kafka_tools::zookeeper::{ConnectString, DEFAULT_PORT};

use crate::settings::Settings;

/// Each key with the variables that set it. `myid` is a file in ZooKeeper.
const VARIABLES: [(&str, &[&str]); 5] = [
    ("clientPort", &["ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_PORT"]),
    ("clientPortAddress", &["ZOOKEEPER_CLIENT_PORT_ADDRESS"]),
    ("dataDir", &["ZOOKEEPER_DATA_DIR", "ZOO_DATA_DIR"]),
    ("myid", &["ZOOKEEPER_SERVER_ID", "ZOO_SERVER_ID", "ZOO_MY_ID"]),
    ("secureClientPort", &["ZOOKEEPER_SECURE_CLIENT_PORT", "ZOO_TLS_PORT_NUMBER"]),
];
const SERVER_LISTS: [&str; 2] = ["ZOOKEEPER_SERVERS", "ZOO_SERVERS"];
/// The files that make a container a Kafka node.
const KAFKA_FILES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];
const MOUNTED_FILES: [&str; 2] = ["/conf/zoo.cfg", "/opt/bitnami/zookeeper/conf/zoo.cfg"];
/// Where the images keep their data. The first is the default in a container.
const DATA_DIRS: [&str; 7] = [
    "/var/lib/zookeeper/data",
    "/bitnami/zookeeper/data",
    "/data",
    "/opt/zookeeper-3.4.13/data",
    "/var/lib/zookeeper/log",
    "/datalog",
    HOST_DATA_DIR,
];
const HOST_DATA_DIR: &str = "/tmp/zookeeper";
/// The keys that mark a service as a Kafka node, whatever else it has.
const KAFKA_KEYS: [&str; 7] = [
    "zookeeper.connect",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "node.id",
    "controller.listener.names",
    "controller.quorum.voters",
];
/// Variables of Bitnami's Kafka image that are not keys.
const KAFKA_VARIABLES: [&str; 3] =
    ["ALLOW_PLAINTEXT_LISTENER", "KAFKA_ENABLE_KRAFT", "KAFKA_MOUNTED_CONF_DIR"];
const MAX_SERVER_ID: i32 = i32::MAX - FIRST_NODE_ID;

/// One ZooKeeper server.
#[derive(Debug)]
pub struct ServerConfig {
    /// The keys of `zoo.cfg` that the other fields come from.
    pub properties: Settings,
    pub(super) id: i32,
    /// The interface of the client ports. Empty for all.
    pub(super) host: String,
    /// The client port, then the secure one if it is set.
    pub(super) ports: Vec<u16>,
    /// The quorum address of each server. Empty unless there are several.
    pub(super) ensemble: BTreeMap<i32, HostAndPort>,
    pub(super) data_dir: PathBuf,
    /// Whether ZooKeeper would have used TLS or SASL.
    pub(super) is_secured: bool,
}

impl ServerConfig {
    /// The server that the input of `serve` describes, unless it describes a Kafka node.
    pub fn detect(
        file: Option<&Path>,
        overrides: &Settings,
        is_container: bool,
    ) -> Result<Option<ServerConfig>> {
        let variables = variables();
        let mut keys = environment::from_variables(variables.clone()).settings;
        keys.retain(|_, value| !value.is_empty());
        let is_kafka = |keys: &Settings| KAFKA_KEYS.iter().any(|key| keys.contains_key(*key));
        if let Some(file) = file {
            // A pipe can be read only once. The node reports a file that is unreadable.
            let keys = file.is_file().then(|| properties::read_file(file).ok()).flatten();
            let keys = keys.filter(|keys| keys.contains_key("dataDir") && !is_kafka(keys));
            return keys.map(|_| Self::load(Some(file), is_container)).transpose();
        }
        // Any key outweighs a variable that clients have too. The minimal image sets `log.dirs`.
        let has_keys = keys.keys().any(|key| key != "log.dirs")
            || KAFKA_VARIABLES.iter().any(|name| variables.contains_key(*name));
        let is_hint = |name: &String| name.starts_with("ZOO_") || name == "ALLOW_ANONYMOUS_LOGIN";
        let has_hint = variables.keys().any(is_hint) || is_container && mounted_file().is_some();
        let is_zookeeper = variables.keys().any(|name| is_server_variable(name))
            || has_hint && (!has_keys || keys.contains_key("zookeeper.connect"));
        let has_kafka_file = is_container && KAFKA_FILES.iter().any(|it| Path::new(it).is_file());
        if !is_zookeeper
            || has_kafka_file
            || is_kafka(overrides)
            || is_kafka(&keys) && !names_this_host(&keys)
        {
            return Ok(None);
        }
        // The minimal image names its volume in this key.
        Self::read(None, is_container, keys.get("log.dirs").map(String::as_str)).map(Some)
    }

    /// Reads `file`, or else a mounted file, or else the variables.
    pub fn load(file: Option<&Path>, is_container: bool) -> Result<ServerConfig> {
        Self::read(file, is_container, None)
    }

    fn read(file: Option<&Path>, is_container: bool, dir: Option<&str>) -> Result<ServerConfig> {
        let variables = variables();
        let mut keys = keys_of(&variables);
        if let Some(file) = file.or_else(|| mounted_file().filter(|_| is_container)) {
            keys.retain(|key, _| key == "myid");
            keys.extend(properties::read_file(file)?);
        }
        let default = if is_container { DATA_DIRS[0] } else { HOST_DATA_DIR };
        let dir = is_container.then(mounted_data_dir).flatten().or(dir).unwrap_or(default);
        let dir = Path::new(keys.entry("dataDir".to_owned()).or_insert(dir.to_owned()).trim());
        if let Ok(id) = std::fs::read_to_string(dir.join("myid")) {
            keys.entry("myid".to_owned()).or_insert(id);
        }
        let mut config = Self::parse(keys)?;
        config.is_secured |= variables.iter().any(|(name, value)| enables_sasl(name, value));
        Ok(config)
    }

    fn parse(properties: Settings) -> Result<ServerConfig> {
        let value = |key: &str| properties.get(key).map(|it| it.trim()).filter(|it| !it.is_empty());
        let id = value("myid").map_or(Ok(1), server_id)?;
        let (mut ensemble, mut own_port) = (BTreeMap::new(), None);
        for (key, entry) in &properties {
            let Some(number) = key.strip_prefix("server.") else { continue };
            let (address, client) = entry.split_once(';').unwrap_or((entry, ""));
            let address = quorum_address(address.trim())
                .with_context(|| format!("{key} is {entry:?}; it must be HOST:PORT:PORT"))?;
            if server_id(number)? == id {
                own_port = client.trim().rsplit(':').next().filter(|port| !port.is_empty());
            }
            ensemble.insert(server_id(number)?, address);
        }
        if ensemble.len() == 1 {
            ensemble.clear();
        }
        ensure!(
            ensemble.is_empty() || ensemble.contains_key(&id),
            "the ZooKeeper server id is {id}, but the ensemble has only the servers {:?}",
            ensemble.keys()
        );
        let port = |text: &str| {
            let port = text.parse().ok().filter(|port: &u16| *port != 0);
            port.with_context(|| format!("the ZooKeeper client port {text:?} must be 1 to 65535"))
        };
        let mut ports = vec![value("clientPort").or(own_port).map_or(Ok(DEFAULT_PORT), port)?];
        ports.extend(value("secureClientPort").map(port).transpose()?);
        ports.dedup();
        Ok(ServerConfig {
            id,
            host: value("clientPortAddress").unwrap_or_default().to_owned(),
            ports,
            ensemble,
            data_dir: value("dataDir").context("dataDir must not be empty")?.into(),
            is_secured: value("secureClientPort").is_some()
                || properties.keys().any(|key| key.starts_with("authProvider")),
            properties,
        })
    }
}

fn variables() -> Settings {
    let text = |text: std::ffi::OsString| text.to_string_lossy().trim().to_owned();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    variables.filter(|(name, value)| !value.is_empty() && !is_service_link(name, value)).collect()
}

/// Whether Kubernetes sets this variable in every pod, for a service with a name like `zoo`.
fn is_service_link(name: &str, value: &str) -> bool {
    value.starts_with("tcp://")
        || ["_SERVICE_HOST", "_SERVICE_PORT", "_TCP_ADDR", "_TCP_PORT", "_TCP_PROTO"]
            .iter()
            .any(|part| name.contains(part))
}

/// Whether the variable gives a server its identity, ports or directory.
fn is_server_variable(name: &str) -> bool {
    SERVER_LISTS.contains(&name)
        || name == "ZOOKEEPER_TICK_TIME"
        || VARIABLES.iter().any(|(_, names)| names.contains(&name))
}

/// Whether `zookeeper.connect` leads here. If all services share their variables, only that
/// distinguishes the server from the brokers. Loopback does not count, because a broker uses it too.
fn names_this_host(keys: &Settings) -> bool {
    let connect = keys.get("zookeeper.connect").filter(|_| !keys.contains_key("process.roles"));
    let servers = connect.and_then(|text| ConnectString::parse(text).ok()).map(|it| it.servers);
    let resolve = |server: HostAndPort| (server.host, server.port).to_socket_addrs().ok();
    let mut addresses = servers.into_iter().flatten().filter_map(resolve).flatten();
    // Binding fails on another host's address, and beside a stand-in that is already running.
    addresses.any(|address| !address.ip().is_loopback() && TcpListener::bind(address).is_ok())
}

fn enables_sasl(name: &str, value: &str) -> bool {
    name.starts_with("ZOOKEEPER_AUTH_PROVIDER")
        || name == "ZOO_ENABLE_AUTH" && ["yes", "true"].contains(&value)
        || value.contains("SASLAuthenticationProvider")
}

fn mounted_file<'a>() -> Option<&'a Path> {
    MOUNTED_FILES.into_iter().map(Path::new).find(|path| path.is_file())
}

fn mounted_data_dir<'a>() -> Option<&'a str> {
    let table = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mounts = table.lines().filter_map(|line| line.split(' ').nth(4));
    let volumes: Vec<&str> = mounts.filter(|mount| !["/", "/tmp"].contains(mount)).collect();
    DATA_DIRS.into_iter().find(|dir| volumes.iter().any(|it| Path::new(dir).starts_with(it)))
}

fn keys_of(variables: &Settings) -> Settings {
    let first = |names: &[&str]| names.iter().find_map(|name| variables.get(*name));
    let mut keys = first(&SERVER_LISTS).map(|list| server_keys(list)).unwrap_or_default();
    for (key, names) in VARIABLES {
        keys.extend(first(names).map(|value| (key.to_owned(), value.clone())));
    }
    let extra = variables.get("ZOO_CFG_EXTRA").into_iter().flat_map(|it| it.split_whitespace());
    let extra = extra.filter_map(|entry| entry.split_once('='));
    keys.extend(extra.map(|(key, value)| (key.to_owned(), value.to_owned())));
    keys
}

/// The `server.N` keys of a list. An entry is `server.N=ADDRESS[;CLIENT_PORT]` in the official image,
/// `ADDRESS[::N]` in Bitnami's and `ADDRESS` in Confluent's. Without an id, its position counts.
fn server_keys(list: &str) -> Settings {
    let mut entries: Vec<(String, String)> = Vec::new();
    let is_separator = |c: char| c.is_whitespace() || c == ',' || c == ';';
    for word in list.split(is_separator).filter(|word| !word.is_empty()) {
        let after_host = word.rsplit(']').next().unwrap_or(word);
        let is_client_port = !word.contains('=') && after_host.matches(':').count() < 2;
        if let Some((_, last)) = entries.last_mut().filter(|_| is_client_port) {
            *last += &format!(";{word}");
        } else if let Some((key, address)) = word.split_once('=') {
            entries.push((format!("server.{}", key.trim_start_matches("server.")), address.into()));
        } else if let Some((address, id)) =
            word.rsplit_once("::").filter(|_| after_host.contains("::"))
        {
            entries.push((format!("server.{id}"), address.into()));
        } else {
            entries.push((format!("server.{}", entries.len() + 1), word.into()));
        }
    }
    entries.into_iter().collect()
}

fn server_id(text: &str) -> Result<i32> {
    let id = text.trim().parse().ok().filter(|id| (0..=MAX_SERVER_ID).contains(id));
    id.with_context(|| format!("the ZooKeeper server id {text:?} must be 0 to {MAX_SERVER_ID}"))
}

/// The host and first port of `HOST:PORT:PORT[:ROLE]`.
fn quorum_address(text: &str) -> Option<HostAndPort> {
    let text = text.trim_end_matches(":participant").trim_end_matches(":observer");
    HostAndPort::parse(text.rsplit_once(':')?.0).filter(|address| !address.host.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(variables: &[(&str, &str)]) -> Result<ServerConfig> {
        let all = variables.iter().chain(&[("ZOO_DATA_DIR", "/d")]);
        ServerConfig::parse(keys_of(&all.map(|(a, b)| (a.to_string(), b.to_string())).collect()))
    }

    #[test]
    fn each_image_spells_the_same_ensemble() {
        let official = "server.1=a:1:9;7 server.2=[::1]:2:9:participant;0.0.0.0:8";
        for variables in [
            &[
                ("ZOOKEEPER_SERVER_ID", "2"),
                ("ZOOKEEPER_CLIENT_PORT", "8"),
                ("ZOOKEEPER_SERVERS", "a:1:9;[::1]:2:9"),
            ][..],
            &[
                ("ZOO_SERVER_ID", "2"),
                ("ZOO_PORT_NUMBER", "8"),
                ("ZOO_SERVERS", "[::1]:2:9::2,a:1:9::1"),
            ],
            &[("ZOO_MY_ID", "2"), ("ZOO_SERVERS", official)],
        ] {
            let config = parse(variables).unwrap();
            let servers = config.ensemble.iter().map(|(id, address)| format!("{id}@{address}"));
            assert_eq!(servers.collect::<Vec<_>>(), ["1@a:1", "2@[::1]:2"], "{variables:?}");
            assert_eq!((config.id, config.ports), (2, vec![8]));
        }
    }

    #[test]
    fn ensemble_of_one_is_standalone() {
        let config = parse(&[("ZOO_SERVERS", "server.1=zoo1:2888:3888")]).unwrap();
        assert!(config.ensemble.is_empty() && config.ports == [2181]);
    }

    #[test]
    fn extra_keys_of_the_official_image_apply() {
        let config = parse(&[("ZOO_CFG_EXTRA", "clientPort=7 secureClientPort=8")]).unwrap();
        assert!(config.is_secured && config.ports == [7, 8]);
    }

    #[test]
    fn invalid_value_is_named() {
        for (variable, value, cause) in [
            ("ZOOKEEPER_CLIENT_PORT", "zk:2181", "client port \"zk:2181\""),
            ("ZOO_MY_ID", "-1", "server id \"-1\""),
            ("ZOO_SERVERS", "a:2888", "must be HOST:PORT:PORT"),
            ("ZOO_SERVERS", "a:1:9::2,b:1:9::3", "only the servers [2, 3]"),
        ] {
            let error = parse(&[(variable, value)]).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
