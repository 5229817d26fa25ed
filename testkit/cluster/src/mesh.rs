//! Rewrites node settings so that all traffic between nodes passes through the fault proxy. TLS
//! links stay encrypted on both sides of it, and SASL exchanges pass through it.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use broker::config::{BrokerConfig, Endpoint, SecurityProtocol};
use broker::tls::TlsSettings;

use super::NodeId;
use super::proxy::{Faults, LinkTls, Proxy};

/// The name of the inter-broker listener behind the proxy.
pub(crate) const LISTENER: &str = "REPLICATION";
pub(crate) const VOTERS: &str = "controller.quorum.voters";
pub(crate) const MAP: &str = "listener.security.protocol.map";

/// A fault proxy with listeners for every link of a cluster.
#[derive(Debug)]
pub struct Mesh {
    pub(crate) proxy: Arc<Proxy>,
}

/// The TLS settings of the nodes whose links are encrypted.
#[derive(Default)]
struct Encrypted {
    between_brokers: BTreeMap<NodeId, TlsSettings>,
    to_controllers: BTreeMap<NodeId, TlsSettings>,
    /// Each node's original inter-broker listener, if it uses TLS or SASL.
    listeners: BTreeMap<NodeId, Endpoint>,
}

impl Mesh {
    /// Starts a proxy and rewrites the settings in `nodes` to use it.
    ///
    /// `ports` gives each broker a free loopback port on which to accept the proxy's connections.
    /// The nodes need an explicit cluster id, because each ends up with different voter addresses.
    ///
    /// # Errors
    /// The settings are invalid, or no port is available.
    pub fn install(
        nodes: &mut BTreeMap<NodeId, BTreeMap<String, String>>,
        ports: &BTreeMap<NodeId, u16>,
    ) -> Result<Mesh> {
        let proxy = Proxy::start()?;
        let tls = Encrypted::of(nodes)?;
        for (node, settings) in nodes {
            let voters = settings.get(VOTERS).context("controller.quorum.voters is not set")?;
            let mut through = Vec::new();
            for voter in voters.split(',') {
                let (id, address) =
                    voter.split_once('@').context("expected a voter as id@host:port")?;
                let to = id.trim().parse()?;
                let link = link(&tls.to_controllers, to, Some(*node))?;
                let proxy_address = proxy.to_controller(*node, to, address, link)?;
                through.push(format!("{id}@{proxy_address}"));
            }
            settings.insert(VOTERS.into(), through.join(","));
            if let Some(port) = ports.get(node) {
                let own = format!("127.0.0.1:{port}");
                let link = link(&tls.between_brokers, *node, None)?;
                let original = tls.listeners.get(node);
                let protocol = original.map_or("PLAINTEXT", |original| original.protocol.name());
                let proxy_address = proxy.to_broker(*node, &own, link)?;
                append(settings, "listeners", &format!("{LISTENER}://{own}"));
                append(settings, "advertised.listeners", &format!("{LISTENER}://{proxy_address}"));
                append(settings, MAP, &format!("{LISTENER}:{protocol}"));
                if let Some(original) = original {
                    copy_listener_settings(settings, &original.listener);
                }
                settings.remove("security.inter.broker.protocol");
                settings.insert("inter.broker.listener.name".into(), LISTENER.into());
            }
        }
        Ok(Mesh { proxy: Arc::new(proxy) })
    }

    /// The handle for injecting network faults.
    pub fn faults(&self) -> &Faults {
        self.proxy.faults()
    }
}

impl Encrypted {
    fn of(nodes: &BTreeMap<NodeId, BTreeMap<String, String>>) -> Result<Encrypted> {
        let mut encrypted = Encrypted::default();
        for (node, settings) in nodes {
            let config = BrokerConfig::from_settings(settings);
            let listeners = config.with_context(|| format!("node {node}"))?.0.listeners;
            let mut own = listeners.broker.iter();
            if let Some(own) = own.find(|own| own.listener == listeners.inter_broker_name)
                && own.protocol != SecurityProtocol::Plaintext
            {
                encrypted.listeners.insert(*node, own.clone());
            }
            let tls = |name: &String| listeners.tls.get(name).cloned();
            if let Some(tls) = tls(&listeners.inter_broker_name) {
                encrypted.between_brokers.insert(*node, tls);
            }
            if let Some(tls) = listeners.controller_names.first().and_then(tls) {
                encrypted.to_controllers.insert(*node, tls);
            }
        }
        Ok(encrypted)
    }
}

/// Adds an entry to the comma-separated list in `key`.
pub(crate) fn append(settings: &mut BTreeMap<String, String>, key: &str, entry: &str) {
    let all = settings.entry(key.into()).or_default();
    *all = if all.is_empty() { entry.to_owned() } else { format!("{all},{entry}") };
}

/// The TLS identities for links to a node, from one node or (with `None`) from all.
fn link(
    nodes: &BTreeMap<NodeId, TlsSettings>,
    to: NodeId,
    from: Option<NodeId>,
) -> Result<Option<LinkTls>> {
    let dialers = nodes.iter().filter(|(node, _)| from.is_none_or(|from| from == **node));
    let dialers = dialers.map(|(node, settings)| (*node, settings));
    nodes.get(&to).map(|target| LinkTls::new(target, dialers)).transpose()
}

/// Copies the per-listener settings of `name` to the listener that replaces it.
fn copy_listener_settings(settings: &mut BTreeMap<String, String>, name: &str) {
    let prefix = |name: &str| format!("listener.name.{}.", name.to_lowercase());
    let (from, to) = (prefix(name), prefix(LISTENER));
    let own = settings.iter().filter_map(|(key, value)| {
        Some((format!("{to}{}", key.strip_prefix(&from)?), value.clone()))
    });
    let own: Vec<_> = own.collect();
    settings.extend(own);
}
