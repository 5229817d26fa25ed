//! Starts the local controller and configures the broker's client for the metadata quorum.
//!
//! Setting `controller.quorum.bootstrap.servers` on a controller makes the quorum dynamic
//! (KIP-853). `controller.quorum.voters` then lists the initial voters, and is empty on a
//! controller that joins later. Otherwise the voter set is static.

use std::collections::BTreeMap;

use controller::client::ControllerClientConfig;
use controller::quorum::WriteHook;
use controller::rpc::{ControllerHost, ControllerHostConfig, MonotonicClock};
use protocol::{NodeId, Uuid};
use rand::Rng;
use storage::METADATA_DIR;
use tokio::net::TcpListener;

use super::errors::StartError;
use super::options::NodeOptions;
use super::security::NodeSecurity;
use crate::config::{BrokerConfig, HostAndPort};
use crate::{assembly, network};

/// The inputs for starting a controller.
pub(super) struct ControllerStart<'a> {
    pub(super) config: &'a BrokerConfig,
    /// The ID of the metadata log directory.
    pub(super) directory_id: Uuid,
    pub(super) clock: MonotonicClock,
    pub(super) write_hook: WriteHook,
}

impl ControllerStart<'_> {
    pub(super) async fn controller(
        self,
        options: &NodeOptions,
        security: &NodeSecurity,
    ) -> Result<ControllerHost, StartError> {
        let config = self.config;
        let cluster_id = options.cluster_id.as_str();
        let listener = bind_controller(config).await?;
        fetcher::host::run_blocking(|| super::users::store(config, &security.initial_users))?;
        let seed = rand::rng().next_u64();
        let node = assembly::controller_config(config, cluster_id, self.directory_id, seed)
            .map_err(|error| StartError::Properties(error.to_string()))?;
        let address = if node.quorum.is_dynamic { own_address(config) } else { String::new() };
        let dir = config.log.metadata_dir.join(METADATA_DIR);
        let mut host = ControllerHostConfig::new(cluster_id.to_owned(), node, dir, self.clock);
        host.address = address;
        host.peers = peers(config);
        host.security = security.control.clone();
        let trace = options.trace.clone();
        Ok(ControllerHost::spawn(host, listener, trace, self.write_hook).await?)
    }
}

pub(super) async fn bind_controller(config: &BrokerConfig) -> Result<TcpListener, StartError> {
    let endpoint = config.listeners.controller.first();
    let endpoint = endpoint.ok_or_else(|| StartError::Voters("no controller listener".into()))?;
    let host = if endpoint.host.is_empty() { "0.0.0.0" } else { &endpoint.host };
    let address = host_and_port(&HostAndPort { host: host.to_owned(), port: endpoint.port });
    let bound = network::bind(host, endpoint.port).await;
    bound.map_err(|source| StartError::ControllerListen { address, source })
}

fn peers(config: &BrokerConfig) -> BTreeMap<NodeId, String> {
    let others = config.quorum.voters.iter().filter(|voter| voter.id != config.node_id);
    others.map(|voter| (voter.id, host_and_port(&voter.address))).collect()
}

/// This controller's address for its peers, from `controller.quorum.voters`, `advertised.listeners`
/// or `listeners`, in that order of preference.
fn own_address(config: &BrokerConfig) -> String {
    if let Some(voter) = config.quorum.voters.iter().find(|voter| voter.id == config.node_id) {
        return host_and_port(&voter.address);
    }
    let listeners = &config.listeners;
    let Some(endpoint) = listeners.advertised_controller.as_ref().or(listeners.controller.first())
    else {
        return String::new();
    };
    let host = match endpoint.host.as_str() {
        "" | "0.0.0.0" | "::" => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        host => host.to_owned(),
    };
    host_and_port(&HostAndPort { host, port: endpoint.port })
}

pub(super) fn host_and_port(address: &HostAndPort) -> String {
    if address.host.contains(':') {
        format!("[{}]:{}", address.host, address.port)
    } else {
        format!("{}:{}", address.host, address.port)
    }
}

/// Configures the controller client with the initial addresses. Later voters come from the
/// metadata.
pub(super) fn client_config(
    config: &BrokerConfig,
    cluster_id: &str,
    security: &NodeSecurity,
) -> ControllerClientConfig {
    let voters = config.quorum.voters.iter();
    let mut controllers: Vec<_> =
        voters.map(|voter| (voter.id, host_and_port(&voter.address))).collect();
    for (at, address) in config.quorum.bootstrap_servers.iter().enumerate() {
        let address = host_and_port(address);
        if !controllers.iter().any(|(_, known)| *known == address) {
            controllers.push((NodeId(-2 - at as i32), address));
        }
    }
    ControllerClientConfig {
        attempt_timeout: config.quorum.request_timeout,
        backoff: config.quorum.retry_backoff,
        tls: security.control.client.clone(),
        ..ControllerClientConfig::new(cluster_id, config.node_id, controllers)
    }
}
