//! Finds out whether `zookeeper.connect` names a stand-in or a real ZooKeeper.
//!
//! Only ZooKeeper's own words identify it. Silence or a closed connection does not, because a port
//! forwarder behaves like that while the server behind it starts.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use broker::config::{HostAndPort, properties};
use controller::stand_in::FIRST_NODE_ID;
use kafka_tools::zookeeper::send_command;

use super::client_port::{MARKER, NOT_SERVING};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Bounds a probe, including its name lookup.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How ZooKeeper's response to `srvr` starts: when serving, without a quorum, and if it is disabled.
const ZOOKEEPER_RESPONSES: [&str; 3] = ["Zookeeper version", NOT_SERVING, "srvr is not executed"];

/// What `zookeeper.connect` names.
pub(super) enum Service {
    StandIn(StandIn),
    /// A real ZooKeeper, with the address that responded.
    ZooKeeper(HostAndPort),
}

/// A quorum of stand-ins that has a leader.
pub(super) struct StandIn {
    pub(super) cluster_id: String,
    /// By node id: the client port of each server that responded, or else its quorum port.
    pub(super) voters: BTreeMap<i32, HostAndPort>,
    /// The listed servers that are not serving.
    pub(super) absent: Vec<HostAndPort>,
}

enum Probe {
    Serving(Member),
    /// A stand-in without a leader.
    Starting,
    ZooKeeper,
    /// With the cause.
    Unknown(String),
}

/// A stand-in's response to `conf`.
struct Member {
    cluster_id: String,
    node_id: i32,
    ensemble: BTreeMap<i32, HostAndPort>,
}

/// Waits until a server is identified. `hint` is appended to the log lines about the wait.
pub(super) async fn identify(servers: &[HostAndPort], hint: &str) -> Result<Service> {
    let mut next_report = Instant::now();
    loop {
        let start = |server: &HostAndPort| {
            let server = server.clone();
            tokio::time::timeout(PROBE_TIMEOUT, tokio::task::spawn_blocking(move || probe(&server)))
        };
        let mut probes = Vec::new();
        for (server, task) in servers.iter().zip(servers.iter().map(start).collect::<Vec<_>>()) {
            let timed_out = |_| Ok(Probe::Unknown("timed out".to_owned()));
            probes.push((server, task.await.unwrap_or_else(timed_out)?));
        }
        if let Some(service) = conclude(&probes)? {
            return Ok(service);
        }
        if Instant::now() >= next_report {
            next_report = Instant::now() + REPORT_INTERVAL;
            let causes = probes.iter().map(|(server, probe)| match probe {
                Probe::Unknown(cause) if ["localhost", "127.0.0.1"].contains(&&*server.host) => {
                    format!(
                        "{server}: {cause}; if it is in another container, use that service's name"
                    )
                }
                Probe::Unknown(cause) => format!("{server}: {cause}"),
                _ => format!("{server}: the stand-in has no leader yet"),
            });
            let causes = causes.collect::<Vec<_>>().join("; ");
            tracing::warn!("waiting for zookeeper.connect ({causes}){hint}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn probe(server: &HostAndPort) -> Probe {
    let response = match send_command(server, "srvr") {
        Ok(response) => response,
        Err(error) => return Probe::Unknown(error.to_string()),
    };
    match response.split_once('\n') {
        Some((line, _)) if line.contains(MARKER) => {
            let member = send_command(server, "conf").ok().and_then(|text| parse_member(&text));
            member.map_or(Probe::Starting, Probe::Serving)
        }
        Some((line, _)) if ZOOKEEPER_RESPONSES.iter().any(|start| line.starts_with(start)) => {
            Probe::ZooKeeper
        }
        _ if response.is_empty() => Probe::Unknown("closed without a response".to_owned()),
        _ => Probe::Unknown("neither ZooKeeper nor a stand-in responds there".to_owned()),
    }
}

fn parse_member(text: &str) -> Option<Member> {
    let keys = properties::parse(text).ok().filter(|_| text.ends_with('\n'))?;
    let node_id = |id: &str| FIRST_NODE_ID.checked_add(id.parse().ok()?);
    let servers = keys.iter().filter_map(|(key, address)| {
        Some((node_id(key.strip_prefix("server.")?)?, HostAndPort::parse(address)?))
    });
    Some(Member {
        cluster_id: keys.get("clusterId")?.clone(),
        node_id: node_id(keys.get("serverId")?)?,
        ensemble: servers.collect(),
    })
}

fn conclude(probes: &[(&HostAndPort, Probe)]) -> Result<Option<Service>> {
    let find = |matches: fn(&Probe) -> bool| probes.iter().find(|(_, probe)| matches(probe));
    if let Some((real, _)) = find(|probe| matches!(probe, Probe::ZooKeeper)) {
        if let Some((own, _)) = find(|probe| matches!(probe, Probe::Serving(_) | Probe::Starting)) {
            bail!(
                "change the ZooKeeper image too, on every server: {own} is a stand-in, but {real} \
                 is a real ZooKeeper"
            );
        }
        return Ok(Some(Service::ZooKeeper((*real).clone())));
    }
    let (mut members, mut absent) = (Vec::new(), Vec::new());
    for (server, probe) in probes {
        match probe {
            Probe::Serving(member) => members.push((*server, member)),
            _ => absent.push((*server).clone()),
        }
    }
    let Some(&(first_server, first)) = members.first() else { return Ok(None) };
    let mut voters = first.ensemble.clone();
    for (server, member) in members {
        if member.cluster_id != first.cluster_id {
            bail!(
                "zookeeper.connect lists {first_server} and {server}, which hold separate clusters; \
                 make them one ensemble with ZOOKEEPER_SERVERS or ZOO_SERVERS, or list only one"
            );
        }
        voters.insert(member.node_id, server.clone());
    }
    Ok(Some(Service::StandIn(StandIn { cluster_id: first.cluster_id.clone(), voters, absent })))
}
