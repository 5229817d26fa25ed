//! What `wurstmeister/kafka` relies on: the host and port keys that Kafka had before 3.0.

use controller::config::ConfigError;

use super::defaults::Family;
use super::inputs::{Settings, Sources, endpoints, is_set, is_zookeeper_mode};
use crate::config::endpoint::HostAndPort;

const KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];
const KRAFT_KEYS: [&str; 4] = [
    "process.roles",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];

const EXTRA_PORT: &str = "highwater.extra.listener.port";
const DEFAULT_PORT: u16 = 9092;

pub(super) fn is_in_use(sources: &Sources, given: &Settings) -> bool {
    let markers = ["KAFKA_ADVERTISED_HOST_NAME", "KAFKA_CREATE_TOPICS"];
    sources.is_container
        && !is_set(given, "process.roles")
        && markers.iter().any(|name| sources.variable(name).is_some())
}

/// Replaces the host and port keys with `listeners` and `advertised.listeners`, which override them.
/// Returns where wurstmeister's image would listen, if only `advertised.listeners` is given.
pub(super) fn convert_addresses(
    settings: &mut Settings,
    family: Family,
) -> Result<Option<HostAndPort>, ConfigError> {
    let is_advertised = KEYS[2..].iter().any(|key| is_set(settings, key));
    // Files for KRaft keep these variables from older ones, and Kafka ignores them there.
    let is_kraft = KRAFT_KEYS.iter().any(|key| is_set(settings, key));
    if !is_zookeeper_mode(settings) && (!is_advertised || is_kraft) {
        return Ok(None);
    }
    let [host, port, advertised_host, advertised_port] = KEYS.map(|key| settings.remove(key));
    let has_advertised_listeners = is_set(settings, "advertised.listeners");
    if has_advertised_listeners && sole_advertised_port(settings).is_none() {
        return Ok(None);
    }
    // Kubernetes sets KAFKA_PORT to a URL if there is a service named kafka.
    let port = port.filter(|port| !port.starts_with("tcp://"));
    let bound = address(KEYS[0], host.as_deref(), KEYS[1], port.as_deref().unwrap_or("9092"))?;
    if has_advertised_listeners {
        return Ok((port.is_some() || family == Family::Wurstmeister).then_some(bound));
    }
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
    Ok(None)
}

/// The advertised port, if there are no `listeners` and only `PLAINTEXT` is advertised.
pub(super) fn sole_advertised_port(settings: &Settings) -> Option<u16> {
    match &endpoints(settings, "advertised.listeners")[..] {
        [(name, at)] if name == "PLAINTEXT" && !is_set(settings, "listeners") => Some(at.port),
        _ => None,
    }
}

/// For the same variables, wurstmeister's image binds its `own` port and Confluent's the `advertised`
/// port. A container cannot see which one is published, so its derived listener binds both.
pub(super) fn bind_both_ports(
    sources: &Sources,
    settings: &mut Settings,
    own: Option<u16>,
    advertised: u16,
) {
    let Some((_, bound)) = endpoints(settings, "listeners").pop() else { return };
    // On the host's network no port is mapped, and the default one may be another broker's.
    let is_mapped = !sources.path("/sys/class/net/docker0").exists();
    let own = own.or(is_mapped.then_some(DEFAULT_PORT));
    let extra = if bound.port == advertised { own } else { Some(advertised) };
    if let Some(extra) = extra.filter(|&port| port != bound.port && port != 0) {
        settings.entry(EXTRA_PORT.to_owned()).or_insert_with(|| extra.to_string());
    }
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
