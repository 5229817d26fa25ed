//! What `wurstmeister/kafka` relies on: the host and port keys that Kafka had before 3.0.

use controller::config::ConfigError;

use super::inputs::{Settings, Sources, endpoints, is_set, is_zookeeper_mode};
use crate::config::endpoint::HostAndPort;

const KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];
const KRAFT_KEYS: [&str; 4] = [
    "process.roles",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];

pub(super) fn is_in_use(sources: &Sources, given: &Settings) -> bool {
    let markers = ["KAFKA_ADVERTISED_HOST_NAME", "KAFKA_CREATE_TOPICS"];
    sources.is_container
        && !is_set(given, "process.roles")
        && markers.iter().any(|name| sources.variable(name).is_some())
}

/// Replaces the host and port keys with `listeners` and `advertised.listeners`, which override them.
pub(super) fn convert_addresses(settings: &mut Settings) -> Result<(), ConfigError> {
    let is_advertised = KEYS[2..].iter().any(|key| is_set(settings, key));
    // Files for KRaft keep these variables from older ones, and Kafka ignores them there.
    let is_kraft = KRAFT_KEYS.iter().any(|key| is_set(settings, key));
    if !is_zookeeper_mode(settings) && (!is_advertised || is_kraft) {
        return Ok(());
    }
    let [host, port, advertised_host, advertised_port] = KEYS.map(|key| settings.remove(key));
    if is_set(settings, "advertised.listeners") {
        return Ok(());
    }
    // Kubernetes sets KAFKA_PORT to a URL if there is a service named kafka.
    let port = port.filter(|port| !port.starts_with("tcp://"));
    let bound = address(KEYS[0], host.as_deref(), KEYS[1], port.as_deref().unwrap_or("9092"))?;
    if host.is_some() || port.is_some() || is_advertised {
        settings.entry("listeners".to_owned()).or_insert_with(|| format!("PLAINTEXT://{bound}"));
    }
    let listeners = endpoints(settings, "listeners");
    let plaintext = listeners.into_iter().find(|(name, _)| name == "PLAINTEXT");
    if let Some((_, bound)) = plaintext.filter(|_| is_advertised) {
        let host = advertised_host.or(host).filter(|host| host != "0.0.0.0");
        let port = advertised_port.unwrap_or_else(|| bound.port.to_string());
        let advertised = address(KEYS[2], host.as_deref(), KEYS[3], &port)?;
        settings.insert("advertised.listeners".to_owned(), format!("PLAINTEXT://{advertised}"));
    }
    Ok(())
}

fn address(
    host_key: &str,
    host: Option<&str>,
    port_key: &str,
    port: &str,
) -> Result<HostAndPort, ConfigError> {
    let invalid = |key: &str, value: &str, expected: &str| {
        let variable = key.replace('.', "_").to_uppercase();
        ConfigError::Conflict(format!("{key} (KAFKA_{variable}) is {value:?}; use {expected}"))
    };
    let port = port.parse().map_err(|_| invalid(port_key, port, "a port number"))?;
    let host = host.unwrap_or_default();
    let is_ipv6 = host.parse::<std::net::Ipv6Addr>().is_ok();
    let text = if is_ipv6 { format!("[{host}]:0") } else { format!("{host}:0") };
    let parsed = HostAndPort::parse(&text);
    let parsed = parsed.ok_or_else(|| invalid(host_key, host, "a host name without a port"))?;
    Ok(HostAndPort { port, ..parsed })
}
