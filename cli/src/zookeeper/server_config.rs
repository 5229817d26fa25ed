//! The configuration of a ZooKeeper server. The variables of Confluent's, Bitnami's and the official
//! image are first turned into the keys of `zoo.cfg`.

use std::net::{TcpListener, ToSocketAddrs};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use broker::config::{HostAndPort, environment, properties};
use controller::config::is_printable_key;
use controller::quorum::stored_voters;
use kafka_tools::zookeeper::ConnectString;
use storage::METADATA_DIR;

use super::data_dir::{Mounts, default_dir, read_myid};
use super::security;
use super::zoo_cfg::{Topology, ignored_keys, value};
use crate::settings::Settings;

/// Each key with the variables that set it. `myid` is a file in ZooKeeper.
const VARIABLES: [(&str, &[&str]); 5] = [
    ("clientPort", &["ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_PORT"]),
    ("clientPortAddress", &["ZOOKEEPER_CLIENT_PORT_ADDRESS"]),
    ("dataDir", &["ZOOKEEPER_DATA_DIR", "ZOO_DATA_DIR"]),
    ("myid", &["ZOOKEEPER_SERVER_ID", "ZOO_SERVER_ID", "ZOO_MY_ID"]),
    ("quorumListenOnAllIPs", &["ZOOKEEPER_QUORUM_LISTEN_ON_ALL_IPS", "ZOO_LISTEN_ALLIPS_ENABLED"]),
];
/// Variables that only a server has, although they set none of those keys.
const SERVER_MARKERS: [&str; 3] =
    ["ZOOKEEPER_SECURE_CLIENT_PORT", "ZOOKEEPER_TICK_TIME", "ZOO_TLS_PORT_NUMBER"];
const SERVER_LISTS: [&str; 2] = ["ZOOKEEPER_SERVERS", "ZOO_SERVERS"];
/// The files that make a container a Kafka node.
const KAFKA_FILES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];
const MOUNTED_FILES: [&str; 4] = [
    "/conf/zoo.cfg",
    "/opt/bitnami/zookeeper/conf/zoo.cfg",
    "/opt/zookeeper-3.4.13/conf/zoo.cfg",
    "/opt/zookeeper/conf/zoo.cfg",
];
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

/// One ZooKeeper server.
#[derive(Debug)]
pub struct ServerConfig {
    /// The keys of `zoo.cfg` that the other fields come from.
    pub properties: Settings,
    pub(super) topology: Topology,
    /// The controller's directory.
    pub(super) dir: PathBuf,
    pub(super) warnings: Vec<String>,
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
            let is_own = |key: &String| ["datadir", "clientport"].contains(&&*key.to_lowercase());
            let keys = keys.filter(|keys| keys.keys().any(is_own) && !is_kafka(keys));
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
        let (variables, mut warnings) = (variables(), Vec::new());
        let mut keys = keys_of(&variables);
        if let Some(file) = file.or_else(|| mounted_file().filter(|_| is_container)) {
            replace_with_file(&mut keys, file, &mut warnings)?;
        }
        // Docker creates a directory if the source of a mount is missing.
        let missing = MOUNTED_FILES.iter().filter(|path| is_container && Path::new(path).is_dir());
        warnings.extend(missing.map(|path| format!("{path} is a directory; check its mount")));
        let mounts = Mounts::read(is_container);
        let dir = mounts.data_dir().or(dir).unwrap_or(default_dir(is_container));
        keys.entry("dataDir".to_owned()).or_insert(dir.to_owned());
        let data_dir = value(&keys, "dataDir").context("dataDir must not be empty")?;
        if !data_dir.starts_with('/') || data_dir.contains('#') {
            warnings.push(format!(
                "dataDir is taken literally as {data_dir:?}; use an absolute path without quotes, \
                 backslashes or a comment"
            ));
        }
        let data_dir = PathBuf::from(data_dir);
        let dir = mounts.controller_dir(&data_dir);
        if let Some(file) = value(&keys, "dynamicConfigFile") {
            let is_stored = lists_stored_quorum(&keys, &dir);
            match with_dynamic_keys(&keys, Path::new(file), is_stored) {
                Ok(all) => keys = all,
                Err(error) => {
                    ensure!(is_stored, "dynamicConfigFile: {error}");
                    warnings.push(format!("dynamicConfigFile is ignored: {error}"));
                }
            }
        }
        security::refuse(&security::switches_in(&keys, &variables))?;
        let myid = mounts.myid_file().unwrap_or_else(|| data_dir.join("myid"));
        add_myid(&mut keys, &myid, &mut warnings)?;
        let topology = Topology::parse(&keys, &mut warnings)?;
        let mut ignored = ignored_keys(&keys);
        ignored.extend(variables.keys().filter(|name| is_ignored_variable(name)).cloned());
        if !ignored.is_empty() {
            warnings
                .push(format!("these ZooKeeper settings have no effect: {}", ignored.join(", ")));
        }
        Ok(ServerConfig { properties: keys, topology, dir, warnings })
    }
}

fn read_keys(file: &Path) -> Result<Settings> {
    properties::read_file(file).map_err(|error| match error {
        properties::PropertiesError::Unreadable { .. } => anyhow!("{error}"),
        _ => anyhow!("{}: {error}", file.display()),
    })
}

/// As in the images, a file replaces all variables but the server id.
fn replace_with_file(keys: &mut Settings, file: &Path, warnings: &mut Vec<String>) -> Result<()> {
    let mut own = read_keys(file)?;
    if let Some(id) = keys.remove("myid") {
        own.entry("myid".to_owned()).or_insert(id);
    }
    keys.retain(|key, text| value(&own, key) != Some(text.as_str()) && is_printable_key(key, text));
    if !keys.is_empty() {
        let names = keys.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        warnings.push(format!("{} is used instead of the variables for {names}", file.display()));
    }
    *keys = own;
    Ok(())
}

/// Adds the servers in `dynamicConfigFile`. The ensemble is read once, and cannot be reconfigured.
fn with_dynamic_keys(keys: &Settings, file: &Path, is_stored: bool) -> Result<Settings> {
    let mut all = keys.clone();
    for (key, text) in read_keys(file)? {
        ensure!(
            keys.get(&key).is_none_or(|own| own.trim() == text.trim()),
            "{key:?} has another value in dynamicConfigFile; set it in only one file"
        );
        all.insert(key, text);
    }
    let is_stored_ensemble = is_stored && count_servers(keys) > 1;
    ensure!(
        !is_stored_ensemble || count_servers(&all) == count_servers(keys),
        "it adds servers to an ensemble that already has data"
    );
    Ok(all)
}

fn count_servers(keys: &Settings) -> usize {
    keys.keys().filter(|key| key.starts_with("server.")).count()
}

/// Whether `dir` holds the data of a quorum with as many servers as `keys` list, or of a standalone
/// server. Such data comes from a release that ignored `dynamicConfigFile`.
fn lists_stored_quorum(keys: &Settings, dir: &Path) -> bool {
    let voters = stored_voters(&dir.join(METADATA_DIR)).ok().flatten();
    voters.is_some_and(|voters| [1, count_servers(keys)].contains(&voters.len()))
}

/// Adds the id in the file `myid`, unless a variable has set one. Only an ensemble needs an id.
fn add_myid(keys: &mut Settings, path: &Path, warnings: &mut Vec<String>) -> Result<()> {
    let is_ensemble = count_servers(keys) > 1;
    match (value(keys, "myid"), read_myid(path)) {
        (None, Ok(Some(id))) => drop(keys.insert("myid".to_owned(), id)),
        (None, Err(error)) if is_ensemble => return Err(error),
        // The official image and Bitnami's have this default.
        (None, Ok(None)) if is_ensemble => warnings.push(format!(
            "{} is missing or empty and no variable sets the server id, so this is server 1; each \
             other server needs its own myid or ZOO_MY_ID",
            path.display()
        )),
        (Some(id), Ok(Some(other))) if id != other => warnings.push(format!(
            "the server id is set to {id:?}, which overrides {other} in {}",
            path.display()
        )),
        (_, Err(error)) => warnings.push(format!("myid is ignored: {error}")),
        _ => {}
    }
    Ok(())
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
fn is_effective(name: &str) -> bool {
    SERVER_LISTS.contains(&name) || VARIABLES.iter().any(|(_, names)| names.contains(&name))
}

fn is_server_variable(name: &str) -> bool {
    is_effective(name) || SERVER_MARKERS.contains(&name)
}

fn is_ignored_variable(name: &str) -> bool {
    let is_zookeepers = name.starts_with("ZOO_") || name.starts_with("ZOOKEEPER_");
    is_zookeepers && !is_effective(name) && name != "ZOO_CFG_EXTRA"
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

fn mounted_file<'a>() -> Option<&'a Path> {
    MOUNTED_FILES.into_iter().map(Path::new).find(|path| path.is_file())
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(variables: &[(&str, &str)]) -> Result<Topology> {
        let variables = variables.iter().map(|(a, b)| (a.to_string(), b.to_string()));
        Topology::parse(&keys_of(&variables.collect()), &mut Vec::new())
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
            assert_eq!((config.id, config.client.port), (2, 8));
        }
    }

    #[test]
    fn ensemble_of_one_is_standalone() {
        let config = parse(&[("ZOO_SERVERS", "server.1=zoo1:2888:3888")]).unwrap();
        assert!(config.ensemble.is_empty() && config.client.port == 2181);
    }

    #[test]
    fn extra_keys_of_the_official_image_apply() {
        let config = parse(&[("ZOO_CFG_EXTRA", "clientPort=7 clientPortAddress=b")]).unwrap();
        assert_eq!(config.client.to_string(), "b:7");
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
