//! How a cluster is laid over a fault proxy: where brokers listen for each other behind it, and the
//! settings by which every node goes through it. Links that were under TLS stay so, on both sides of it.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use broker::config::{BrokerConfig, SecurityProtocol};
use broker::tls::TlsSettings;

use super::NodeId;
use super::proxy::{Faults, LinkTls, Proxy};

/// The listener by which brokers reach each other through the proxy.
const LISTENER: &str = "REPLICATION";
const VOTERS: &str = "controller.quorum.voters";
const MAP: &str = "listener.security.protocol.map";

/// A cluster's links.
#[derive(Debug)]
pub struct Mesh {
    proxy: Proxy,
}

/// The TLS by which nodes reach each other, of those that have it.
#[derive(Default)]
struct Encrypted {
    between_brokers: BTreeMap<NodeId, TlsSettings>,
    to_controllers: BTreeMap<NodeId, TlsSettings>,
    /// What the listener between brokers was called.
    names: BTreeMap<NodeId, String>,
}

impl Mesh {
    /// Changes the settings of a cluster's nodes so that all links between them lead through a proxy.
    /// `ports` are free ones of the loopback interface, one for each broker, where it listens for the
    /// proxy. Nodes have to be told the same cluster id, since they name their voters differently.
    ///
    /// # Errors
    /// Settings that no node takes, links that ask for passwords (SASL), or no free port.
    pub fn lay(
        nodes: &mut BTreeMap<NodeId, BTreeMap<String, String>>,
        ports: &BTreeMap<NodeId, u16>,
    ) -> Result<Mesh> {
        let proxy = Proxy::start()?;
        let tls = Encrypted::of(nodes)?;
        for (node, settings) in nodes {
            let voters = settings.get(VOTERS).context("a cluster has controllers")?;
            let mut through = Vec::new();
            for voter in voters.split(',') {
                let (id, address) = voter.split_once('@').context("a voter is id@host:port")?;
                let to = id.trim().parse()?;
                let link = link(&tls.to_controllers, to, Some(*node))?;
                let entrance = proxy.to_controller(*node, to, address, link)?;
                through.push(format!("{id}@{entrance}"));
            }
            settings.insert(VOTERS.into(), through.join(","));
            if let Some(port) = ports.get(node) {
                let own = format!("127.0.0.1:{port}");
                let link = link(&tls.between_brokers, *node, None)?;
                let protocol = if link.is_some() { "SSL" } else { "PLAINTEXT" };
                let entrance = proxy.to_broker(*node, &own, link)?;
                let mut add = |key: &str, value: String| {
                    let all = settings.entry(key.into()).or_default();
                    *all = if all.is_empty() { value } else { format!("{all},{value}") };
                };
                add("listeners", format!("{LISTENER}://{own}"));
                add("advertised.listeners", format!("{LISTENER}://{entrance}"));
                add(MAP, format!("{LISTENER}:{protocol}"));
                if let Some(name) = tls.names.get(node) {
                    keep_own_keys(settings, name);
                }
                settings.insert("inter.broker.listener.name".into(), LISTENER.into());
            }
        }
        Ok(Mesh { proxy })
    }

    /// The faults of its links.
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
            let own = listeners.broker.iter().chain(&listeners.controller);
            let between = own.filter(|own| {
                own.listener == listeners.inter_broker_name
                    || listeners.controller_names.contains(&own.listener)
            });
            for own in between {
                if !matches!(own.protocol, SecurityProtocol::Plaintext | SecurityProtocol::Ssl) {
                    bail!(
                        "node {node}: the fault proxy does not take part in SASL, which listener {} asks for",
                        own.listener
                    );
                }
            }
            let tls = |name: &String| listeners.tls.get(name).cloned();
            if let Some(tls) = tls(&listeners.inter_broker_name) {
                encrypted.between_brokers.insert(*node, tls);
                encrypted.names.insert(*node, listeners.inter_broker_name.clone());
            }
            if let Some(tls) = listeners.controller_names.first().and_then(tls) {
                encrypted.to_controllers.insert(*node, tls);
            }
        }
        Ok(encrypted)
    }
}

/// The TLS of a link to a node, from one or from all.
fn link(
    nodes: &BTreeMap<NodeId, TlsSettings>,
    to: NodeId,
    from: Option<NodeId>,
) -> Result<Option<LinkTls>> {
    let dialers = nodes.iter().filter(|(node, _)| from.is_none_or(|from| from == **node));
    let dialers = dialers.map(|(node, settings)| (*node, settings));
    nodes.get(&to).map(|target| LinkTls::new(target, dialers)).transpose()
}

/// Has the listener behind the proxy keep the keys that the one it stands for has to itself.
fn keep_own_keys(settings: &mut BTreeMap<String, String>, name: &str) {
    let prefix = |name: &str| format!("listener.name.{}.", name.to_lowercase());
    let (from, to) = (prefix(name), prefix(LISTENER));
    let own = settings.iter().filter_map(|(key, value)| {
        Some((format!("{to}{}", key.strip_prefix(&from)?), value.clone()))
    });
    let own: Vec<_> = own.collect();
    settings.extend(own);
}
