//! Runs a controller in place of a ZooKeeper server.
//!
//! A server knows only the quorum ports of the others in its ensemble, so the controller listens on
//! that port, or on loopback if it is standalone. The client port relays to it.

use std::net::Ipv4Addr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use broker::config::{BrokerConfig, HostAndPort};
use broker::host::{Node, NodeOptions, cluster_id_of, find_cluster_id, stored_cluster_id};
use controller::client::{ControllerClient, ControllerClientConfig};
use controller::quorum::stored_voters;
use controller::stand_in::{FIRST_NODE_ID, is_adopted};
use storage::{METADATA_DIR, RealDisk, checkpoint};
use tokio::task::JoinSet;

use super::client_port::ClientPort;
use super::zoo_cfg::Topology;
use super::{ServerConfig, free_loopback_port, local_address};
use crate::log_dirs;
use crate::settings::{Settings, configure};

/// Runs the stand-in until it fails or `stop` resolves. `overrides` are controller settings.
pub async fn run(
    server: ServerConfig,
    overrides: &Settings,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    if let Some(key) = overrides.keys().find(|key| is_adopted(key)) {
        bail!("a ZooKeeper stand-in takes {key} from the brokers; set it there");
    }
    let mut stop = pin!(stop);
    let ServerConfig { mut topology, dir, warnings, properties } = server;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if properties.contains_key("dynamicConfigFile") {
        stay_standalone(&mut topology, &dir);
    }
    let port = match topology.ensemble.get(&topology.id) {
        Some(own) => own.port,
        None => {
            keep_stored_id(&mut topology, &dir);
            free_loopback_port()?
        }
    };
    let address = HostAndPort { host: topology.quorum_host.clone(), port };
    let mut settings = controller_settings(&topology, &address, &dir);
    settings.extend(overrides.clone());
    let config = configure(&settings)?;
    log_dirs::make_writable(&config)?.iter().for_each(|warning| tracing::warn!("{warning}"));
    let client_port = Arc::new(ClientPort::new(&topology, local_address(&address)));
    let client = &topology.client;
    let listener = broker::network::bind(&client.host, client.port).await;
    let listener = listener.with_context(|| format!("cannot listen on client port {client}"))?;
    // Dropping the set closes the port.
    let mut tasks = JoinSet::new();
    tasks.spawn(client_port.clone().serve(listener));
    // Wait strategies look for the words that ZooKeeper logs.
    let (port, dir) = (client.port, config.log.metadata_dir.display());
    tracing::info!(%dir, "a controller stands in for ZooKeeper, binding to port {port}");
    let mut node = tokio::select! {
        biased;
        node = start(config, &client_port) => node?,
        () = &mut stop => return Ok(()),
    };
    tokio::select! {
        () = stop => {}
        error = node.wait_for_failure() => return Err(error.into()),
    }
    node.stop().await;
    tracing::info!("the stand-in stopped");
    Ok(())
}

async fn start(config: BrokerConfig, client_port: &ClientPort) -> Result<Node> {
    let is_new = stored_cluster_id(&config)?.is_none();
    let mut cluster_id = find_cluster_id(&config).await?;
    // A derived id would be the same after the stand-in has lost its data, and brokers would then
    // set all their logs aside as those of deleted topics.
    if is_new && cluster_id == cluster_id_of(&config)? {
        cluster_id = kafka_tools::random_uuid().to_base64();
    }
    let peers = config.quorum.voters.iter().filter(|voter| voter.id != config.node_id);
    let peers = peers.map(|voter| (voter.id, voter.address.to_string()));
    let voters = peers.chain([(config.node_id, client_port.controller_address.to_string())]);
    let quorum = ControllerClientConfig::new(&cluster_id, config.node_id, voters.collect());
    let quorum = ControllerClient::new(quorum)?;
    let node = Node::start(config, NodeOptions::new(&cluster_id)).await?;
    client_port.attach(cluster_id, node.controller().context("the node is no controller")?, quorum);
    Ok(node)
}

/// Data from a release that ignored `dynamicConfigFile` belongs to a quorum of one.
fn stay_standalone(server: &mut Topology, dir: &Path) {
    let voters = stored_voters(&dir.join(METADATA_DIR)).ok().flatten();
    if !server.ensemble.is_empty() && voters.is_some_and(|voters| voters.len() == 1) {
        tracing::warn!(
            "the ensemble in dynamicConfigFile is ignored, because {dir:?} holds a standalone \
             server's data; to form the ensemble, start all servers and brokers empty"
        );
        server.ensemble.clear();
        server.quorum_host = Ipv4Addr::LOCALHOST.to_string();
    }
}

/// A standalone ZooKeeper keeps its data when its id changes, and a controller would not.
fn keep_stored_id(server: &mut Topology, dir: &Path) {
    let Ok(Some(meta)) = checkpoint::read_meta_properties(&RealDisk, dir) else { return };
    let stored = meta.node_id.get().saturating_sub(FIRST_NODE_ID);
    if stored >= 0 && stored != server.id {
        tracing::warn!("keeping the stored server id {stored}, although myid is {}", server.id);
        server.id = stored;
    }
}

fn controller_settings(server: &Topology, own: &HostAndPort, dir: &Path) -> Settings {
    let mut voters = server.ensemble.clone();
    voters.entry(server.id).or_insert(own.clone());
    let voters = voters.iter().map(|(id, address)| format!("{}@{address}", FIRST_NODE_ID + id));
    let settings = [
        ("process.roles", "controller".to_owned()),
        ("node.id", (FIRST_NODE_ID + server.id).to_string()),
        ("listeners", format!("CONTROLLER://{own}")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("controller.quorum.voters", voters.collect::<Vec<_>>().join(",")),
        ("log.dirs", dir.display().to_string()),
    ];
    settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
