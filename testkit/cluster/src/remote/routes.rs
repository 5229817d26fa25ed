//! Routes a supervised node's links to other nodes through the fault proxy in its own host.
//!
//! The proxy takes over the port of the inter-broker listener, so the node advertises its
//! configured addresses. Connections to the voters leave through the proxy on loopback.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, bail, ensure};
use broker::config::{BrokerConfig, Endpoint, HostAndPort, SecurityProtocol};

use super::Registration;
use crate::mesh::VOTERS;
use crate::spec::Settings;
use crate::{Proxy, free_port_range};

/// The addresses that the supervisor needs, from a configuration that can be rerouted.
pub(super) fn registration(config: &BrokerConfig) -> Result<Registration> {
    let (listeners, quorum) = (&config.listeners, &config.quorum);
    ensure!(
        !quorum.voters.is_empty() && quorum.bootstrap_servers.is_empty(),
        "a supervised node needs a static quorum; set {VOTERS} and no bootstrap servers"
    );
    let is_plaintext = |endpoint: &&Endpoint| endpoint.protocol == SecurityProtocol::Plaintext;
    let is_inter_broker = |endpoint: &&Endpoint| endpoint.listener == listeners.inter_broker_name;
    let mut between_brokers = listeners.advertised.iter().filter(is_inter_broker);
    if let Some(endpoint) = between_brokers.find(|endpoint| !is_plaintext(endpoint)) {
        bail!("links between supervised brokers must be PLAINTEXT, but {endpoint} is not");
    }
    if let Some(endpoint) = listeners.controller.iter().find(|own| own.protocol.uses_tls()) {
        bail!(
            "a supervised controller's listener must be PLAINTEXT or SASL_PLAINTEXT, but {endpoint} \
             is not"
        );
    }
    let mut clients = None;
    if config.roles.broker {
        let advertised = || listeners.advertised.iter();
        let address = |endpoint: Option<&Endpoint>| {
            let endpoint = endpoint.filter(|it| !it.host.is_empty() && it.port != 0).context(
                "advertised.listeners needs a host and a port for the inter-broker listener, and \
                 for another PLAINTEXT listener that the supervisor can reach",
            )?;
            anyhow::Ok(HostAndPort { host: endpoint.host.clone(), port: endpoint.port }.to_string())
        };
        address(advertised().find(is_inter_broker))?;
        clients = Some(address(advertised().find(|it| is_plaintext(it) && !is_inter_broker(it)))?);
    }
    let voters = quorum.voters.iter().map(|voter| (voter.id.get(), voter.address.to_string()));
    Ok(Registration { node: config.node_id.get(), voters: voters.collect(), clients })
}

/// Opens the proxy's listeners, and returns the settings with which the node uses them.
pub(super) fn reroute(config: &BrokerConfig, proxy: &Proxy) -> Result<Settings> {
    let (node, listeners) = (config.node_id.get(), &config.listeners);
    let mut settings = config.properties.clone();
    let mut voters = Vec::new();
    for voter in &config.quorum.voters {
        let through =
            proxy.to_controller(node, voter.id.get(), &voter.address.to_string(), None)?;
        voters.push(format!("{}@{through}", voter.id));
    }
    let voters = voters.join(",");
    // The node's own messages name these addresses.
    tracing::info!(voters, "the node reaches the voters through its fault proxy");
    settings.insert(VOTERS.to_owned(), voters);
    let mut own = [&listeners.broker[..], &listeners.controller[..]].concat();
    if config.roles.broker
        && let Some(endpoint) = own.iter_mut().find(|it| it.listener == listeners.inter_broker_name)
    {
        // Any connection could take an ephemeral port before the node starts, or while it is down.
        let private = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port_range(1)?));
        proxy.to_broker_at(endpoint, node, &private.to_string())?;
        if settings.get("authorizer.class.name").is_some_and(|class| !class.trim().is_empty()) {
            tracing::warn!(
                "under --supervisor, every connection to the inter-broker listener {} appears to \
                 come from 127.0.0.1, so ACLs cannot distinguish its clients by host",
                endpoint.listener
            );
        }
        (endpoint.host, endpoint.port) = (private.ip().to_string(), private.port());
        settings.insert("listeners".to_owned(), list(&own));
        settings.insert("advertised.listeners".to_owned(), list(&listeners.advertised));
    }
    Ok(settings)
}

fn list(endpoints: &[Endpoint]) -> String {
    endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_private_listener_is_outside_the_ephemeral_ports() -> Result<()> {
        let first = free_port_range(2)?;
        let controller = format!("127.0.0.1:{}", first + 1);
        let settings = [
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            ("listeners", &format!("PLAINTEXT://127.0.0.1:{first},CONTROLLER://{controller}")),
            ("controller.listener.names", "CONTROLLER"),
            (VOTERS, &format!("1@{controller}")),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let (config, _) = BrokerConfig::from_settings(&settings.into())?;
        let (config, _) = BrokerConfig::from_settings(&reroute(&config, &Proxy::start()?)?)?;
        let private = config.listeners.broker[0].port;
        assert!(private != first && private < 32_768, "{private}");
        Ok(())
    }
}
