//! Interprets the keys of `zoo.cfg`. Each takes effect, or is named in a warning or an error.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, TcpListener};

use anyhow::{Context, Result, ensure};
use broker::config::HostAndPort;
use controller::config::is_printable_key;
use controller::stand_in::FIRST_NODE_ID;
use kafka_tools::zookeeper::DEFAULT_PORT;

use super::security;
use crate::settings::Settings;

/// The keys that take effect, besides `server.N`. `myid` is a file in ZooKeeper.
const KEYS: [&str; 6] = [
    "clientPort",
    "clientPortAddress",
    "dataDir",
    "dynamicConfigFile",
    "myid",
    "quorumListenOnAllIPs",
];
const SERVER: &str = "server.";
const MAX_SERVER_ID: i32 = i32::MAX - FIRST_NODE_ID;

/// A server's id and addresses. An empty host stands for all interfaces.
#[derive(Debug)]
pub(super) struct Topology {
    pub(super) id: i32,
    pub(super) client: HostAndPort,
    /// The quorum address of each server. Empty unless there are several.
    pub(super) ensemble: BTreeMap<i32, HostAndPort>,
    /// The interface of this server's quorum port.
    pub(super) quorum_host: String,
}

/// The value of a `server.N` key: `HOST:PORT:PORT[:ROLE][;[HOST:]PORT[;[HOST:]PORT]]`.
struct ServerEntry {
    quorum: HostAndPort,
    is_observer: bool,
    /// The client address and the secure one.
    clients: [Option<HostAndPort>; 2],
}

/// The value of `key`, unless it is blank.
pub(super) fn value<'a>(keys: &'a Settings, key: &str) -> Option<&'a str> {
    keys.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

impl Topology {
    pub(super) fn parse(keys: &Settings, warnings: &mut Vec<String>) -> Result<Topology> {
        let id = value(keys, "myid").map_or(Ok(1), server_id)?;
        let mut entries = BTreeMap::new();
        for (key, text) in keys {
            let Some(number) = key.strip_prefix(SERVER) else { continue };
            let entry = ServerEntry::parse(text).with_context(|| {
                format!("{key:?} is {text:?}; it must be HOST:PORT:PORT[:ROLE][;[HOST:]PORT]")
            })?;
            let number = server_id(number)?;
            if entry.clients[1].is_some() {
                security::refuse(&[format!("the secure client port in {SERVER}{number}")])?;
            }
            if entry.is_observer {
                warnings.push(format!("{SERVER}{number} is an observer, but becomes a voter"));
            }
            ensure!(entries.insert(number, entry).is_none(), "{SERVER}{number} is listed twice");
        }
        let is_standalone = entries.len() < 2;
        let own = if is_standalone { entries.values().next() } else { entries.get(&id) };
        ensure!(
            is_standalone || own.is_some(),
            "the ZooKeeper server id (myid) is {}, but the ensemble has only the servers {:?}",
            value(keys, "myid").unwrap_or("not set"),
            entries.keys()
        );
        let client = client_address(keys, own.and_then(|own| own.clients[0].as_ref()), warnings)?;
        let quorum_host = match own.filter(|_| !is_standalone) {
            Some(own) => quorum_host(keys, &own.quorum, warnings),
            None => Ipv4Addr::LOCALHOST.to_string(),
        };
        let ensemble = entries.into_iter().filter(|_| !is_standalone);
        Ok(Topology {
            id,
            client,
            ensemble: ensemble.map(|(id, entry)| (id, entry.quorum)).collect(),
            quorum_host,
        })
    }
}

impl ServerEntry {
    fn parse(text: &str) -> Option<ServerEntry> {
        let text = text.to_lowercase();
        let mut parts = text.split(';').map(str::trim);
        let ports = parts.next()?;
        let observer = ports.strip_suffix(":observer");
        let ports = observer.or(ports.strip_suffix(":participant")).unwrap_or(ports);
        let quorum =
            HostAndPort::parse(ports.rsplit_once(':')?.0).filter(|it| !it.host.is_empty())?;
        let mut clients = [None, None];
        for (at, part) in parts.enumerate().filter(|(_, part)| !part.is_empty()) {
            let address =
                HostAndPort::parse(part).or_else(|| HostAndPort::parse(&format!(":{part}")));
            *clients.get_mut(at)? = Some(address.filter(|address| address.port != 0)?);
        }
        Some(ServerEntry { quorum, is_observer: observer.is_some(), clients })
    }
}

/// Combines `clientPort`, `clientPortAddress` and the address in the server's own entry. The keys win.
fn client_address(
    keys: &Settings,
    listed: Option<&HostAndPort>,
    warnings: &mut Vec<String>,
) -> Result<HostAndPort> {
    let parse = |text: &str| {
        let port = text.parse().ok().filter(|port: &u16| *port != 0);
        port.with_context(|| format!("the ZooKeeper client port {text:?} must be 1 to 65535"))
    };
    let port = value(keys, "clientPort").map(parse).transpose()?;
    let port = port.or(listed.map(|listed| listed.port)).unwrap_or(DEFAULT_PORT);
    let hosts = [value(keys, "clientPortAddress"), listed.map(|listed| listed.host.as_str())];
    let host = hosts.into_iter().flatten().find(|host| !is_wildcard(host)).unwrap_or_default();
    let address = HostAndPort { host: host.trim_matches(['[', ']']).to_owned(), port };
    let differs = |listed: &&HostAndPort| {
        listed.port != port || !is_wildcard(&listed.host) && listed.host != address.host
    };
    warnings.extend(listed.filter(differs).map(|listed| {
        format!("clientPort and clientPortAddress override {listed} in this server's own entry")
    }));
    Ok(address)
}

/// The server's own address in the ensemble, if it is one of this host's. A name is not resolved,
/// because on several networks the other servers may reach it at another address.
fn quorum_host(keys: &Settings, own: &HostAndPort, warnings: &mut Vec<String>) -> String {
    let on_all = value(keys, "quorumListenOnAllIPs").unwrap_or_default().to_lowercase();
    if is_wildcard(&own.host) || ["true", "yes"].contains(&on_all.as_str()) {
        return String::new();
    }
    let loopback = (own.host == "localhost").then_some(IpAddr::from(Ipv4Addr::LOCALHOST));
    match own.host.parse().ok().or(loopback).filter(|ip| TcpListener::bind((*ip, 0)).is_ok()) {
        Some(ip) => ip.to_string(),
        None => {
            warnings.push(format!(
                "the quorum port is open on all interfaces, not only at {own}; to restrict it, \
                 write an IP address of this host in this server's own entry"
            ));
            String::new()
        }
    }
}

fn is_wildcard(host: &str) -> bool {
    ["", "0.0.0.0", "::", "[::]"].contains(&host)
}

fn server_id(text: &str) -> Result<i32> {
    let id = text.trim().parse().ok().filter(|id| (0..=MAX_SERVER_ID).contains(id));
    id.with_context(|| format!("the ZooKeeper server id {text:?} must be 0 to {MAX_SERVER_ID}"))
}

/// The keys that have no effect. One that resembles an effective key comes with the right spelling.
pub(super) fn ignored_keys(keys: &Settings) -> Vec<String> {
    let letters = |key: &str| key.replace(|c: char| !c.is_alphabetic(), "").to_lowercase();
    let is_ignored = |key: &str| !KEYS.contains(&key) && !key.starts_with(SERVER);
    let describe = |(key, value): (&String, &String)| {
        let mut known = KEYS.into_iter().chain(["server.1"]);
        match known.find(|known| letters(known) == letters(key)) {
            _ if !is_printable_key(key, value) => "[hidden]".to_owned(),
            Some(known) => format!("{key} (write it as in {known})"),
            None => key.clone(),
        }
    };
    keys.iter().filter(|(key, _)| is_ignored(key)).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use broker::config::properties;

    use super::*;

    /// The client address, the quorum port's interface and the warnings.
    fn parse(lines: &str) -> Result<String> {
        let (keys, mut warnings) = (properties::parse(&lines.replace(' ', "\n"))?, Vec::new());
        let topology = Topology::parse(&keys, &mut warnings)?;
        Ok(format!("{} [{}] {}", topology.client, topology.quorum_host, warnings.join(";")))
    }

    #[test]
    fn each_address_is_bound_or_named() {
        let two = "myid=2 server.1=a:1:9;7 server.2";
        for (lines, expected) in [
            ("server.1=a:1:9;127.0.0.1:7", "127.0.0.1:7 [127.0.0.1] "),
            ("server.3=a:1:9;[::1]:7", "[::1]:7 [127.0.0.1] "),
            ("clientPort=7 clientPortAddress=0.0.0.0 server.1=a:1:9;b:7", "b:7 [127.0.0.1] "),
            ("clientPortAddress=b", "b:2181 [127.0.0.1] "),
            (&format!("{two}=localhost:2:9;8"), ":8 [127.0.0.1] "),
            (&format!("{two}=127.0.0.1:2:9 quorumListenOnAllIPs=true"), ":2181 [] "),
        ] {
            assert_eq!(parse(lines).unwrap(), expected, "{lines}");
        }
        for (lines, expected) in [
            ("clientPort=8 server.1=a:1:9;b:7", "b:8 [127.0.0.1] clientPort and clientPortAddress"),
            (&format!("{two}=b:2:9"), ":2181 [] the quorum port is open on all interfaces"),
            (&format!("{two}=0.0.0.0:2:9:Observer"), ":2181 [] server.2 is an observer"),
        ] {
            let actual = parse(lines).unwrap();
            assert!(actual.starts_with(expected), "{lines}: {actual}");
        }
    }

    #[test]
    fn malformed_entry_is_an_error() {
        for (lines, cause) in [
            ("server.1=a:1:9;b", "it must be HOST"),
            ("server.1=a:1:9;7;8;9", "it must be HOST"),
            ("server.1=a:1:9;7;8", "cannot enforce the secure client port in server.1"),
            ("server.1=a:1:9|b:1:9", "it must be HOST"),
            ("server.1=a:1:9 server.01=b:1:9", "server.1 is listed twice"),
            ("server.2=a:1:9 server.3=b:1:9", "(myid) is not set"),
        ] {
            let error = parse(lines).unwrap_err().to_string();
            assert!(error.contains(cause), "{lines}: {error}");
        }
    }

    #[test]
    fn ignored_keys_are_named_without_their_values() {
        let text = "clientPort=1\nclientport=2\nServer.2=a\nssl.keyStore.password=secret\nsecret";
        assert_eq!(
            ignored_keys(&properties::parse(text).unwrap()).join(", "),
            "Server.2 (write it as in server.1), clientport (write it as in clientPort), [hidden], \
             ssl.keyStore.password"
        );
    }
}
