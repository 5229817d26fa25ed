//! Finds the initial voters of a controller that has no `controller.quorum.voters`.
//!
//! Kafka takes them from `kafka-storage format`, which Highwater does not require. A controller whose
//! bootstrap servers name only itself has no quorum to join, so it starts one.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use super::errors::StartError;
use crate::config::{BrokerConfig, HostAndPort, Voter};

/// A file in the metadata directory with the initial voters, as `id@host:port,...`. It stands in for
/// an unset `controller.quorum.voters`.
pub const INITIAL_VOTERS_FILE: &str = "initial-voters";

/// Fills in the initial voters if they follow from the node's storage or bootstrap servers.
pub(super) async fn with_initial_voters(
    mut config: BrokerConfig,
) -> Result<BrokerConfig, StartError> {
    if config.roles.controller && config.quorum.voters.is_empty() {
        config.quorum.voters = match formatted_voters(&config)? {
            Some(voters) => voters,
            None => Vec::from_iter(sole_voter(&config).await),
        };
    }
    Ok(config)
}

/// Explains what a controller without initial voters depends on.
pub(super) fn log_if_joining(config: &BrokerConfig) {
    if config.roles.controller && config.quorum.voters.is_empty() {
        let servers = config.quorum.bootstrap_servers.iter().map(HostAndPort::to_string);
        tracing::info!(
            "this controller needs a running quorum at {}; to form a new one, list its initial \
             voters in controller.quorum.voters",
            servers.collect::<Vec<_>>().join(",")
        );
    }
}

fn formatted_voters(config: &BrokerConfig) -> Result<Option<Vec<Voter>>, StartError> {
    let path = config.log.metadata_dir.join(INITIAL_VOTERS_FILE);
    let invalid = |reason: String| StartError::Voters(format!("{}: {reason}", path.display()));
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| invalid(error.to_string()))?,
    };
    let voters: Option<Vec<Voter>> = text.split(',').map(Voter::parse).collect();
    voters.map(Some).ok_or_else(|| invalid("each voter must be id@host:port".to_owned()))
}

async fn sole_voter(config: &BrokerConfig) -> Option<Voter> {
    let own = config.listeners.controller.first()?;
    let advertised = config.listeners.advertised_controller.as_ref();
    let advertised = advertised
        .filter(|endpoint| !endpoint.host.is_empty())
        .map(|endpoint| HostAndPort { host: endpoint.host.clone(), port: endpoint.port });
    let servers = &config.quorum.bootstrap_servers;
    for server in servers.iter().filter(|server| Some(*server) != advertised.as_ref()) {
        if server.port != own.port || !reaches(&server.host, &own.host).await {
            return None;
        }
    }
    Some(Voter { id: config.node_id, address: advertised.or_else(|| servers.first().cloned())? })
}

/// Whether every connection to `host` arrives at a listener bound to `bound_host`.
async fn reaches(host: &str, bound_host: &str) -> bool {
    let addresses = resolve(host).await;
    if matches!(bound_host, "" | "0.0.0.0" | "::") {
        // Only an address of this machine can be bound. IPv6 may be off although `localhost` has it.
        let is_local = |ip: &IpAddr| ip.is_loopback() || UdpSocket::bind((*ip, 0)).is_ok();
        return !addresses.is_empty() && addresses.iter().all(is_local);
    }
    host == bound_host || resolve(bound_host).await.iter().any(|ip| addresses.contains(ip))
}

async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = tokio::net::lookup_host((host, 0)).await;
    found.into_iter().flatten().map(|address: SocketAddr| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::properties;

    async fn voters(dir: &Path, listener: &str, servers: &str, extra: &str) -> String {
        let text = format!(
            "node.id=7\nprocess.roles=controller\ncontroller.listener.names=C\nlisteners=C://{listener}
             controller.quorum.bootstrap.servers={servers}\nlog.dirs={}\n{extra}",
            dir.display()
        );
        let (config, _) = BrokerConfig::from_settings(&properties::parse(&text).unwrap()).unwrap();
        let voters = with_initial_voters(config).await.unwrap().quorum.voters;
        let voters = voters.iter().map(|voter| format!("{}@{}", voter.id, voter.address));
        voters.collect::<Vec<_>>().join(",")
    }

    #[tokio::test]
    async fn only_a_controller_that_names_itself_alone_bootstraps_a_quorum() {
        let dir = tempfile::tempdir().unwrap();
        let advertised = "advertised.listeners=C://kafka:19093";
        for (listener, servers, extra, expected) in [
            (":9093", "localhost:9093", "", "7@localhost:9093"),
            ("127.0.0.1:9093", "localhost:9093,127.0.0.1:9093", "", "7@localhost:9093"),
            (":9093", "kafka:19093", advertised, "7@kafka:19093"),
            ("0.0.0.0:9093", "localhost:9093", advertised, "7@kafka:19093"),
            (":9093", "localhost:9095", "", ""),
            (":9093", "localhost:9093,localhost:9095", "", ""),
            ("127.0.0.2:9093", "127.0.0.1:9093", "", ""),
            // This address is reserved for documentation, and is only compared with the machine's.
            (":9093", "203.0.113.77:9093", "", ""),
            (":9093", "localhost:9093", "controller.quorum.voters=1@a:1", "1@a:1"),
        ] {
            assert_eq!(voters(dir.path(), listener, servers, extra).await, expected, "{servers}");
        }
    }

    #[tokio::test]
    async fn formatted_voters_take_precedence() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(INITIAL_VOTERS_FILE), "7@a:1,8@b:2\n").unwrap();
        assert_eq!(voters(dir.path(), ":9093", "localhost:9093", "").await, "7@a:1,8@b:2");
    }
}
