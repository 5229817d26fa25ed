//! Socket settings and connection limits, as plain data for the network layer.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use super::reader::Reader;

/// The bind address of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerAddress {
    /// The listener's name, as in `listeners`.
    pub name: String,
    /// Host name or address; empty for all interfaces.
    pub host: String,
    /// Port; 0 for an ephemeral port.
    pub port: u16,
    /// True for the inter-broker listener if there are several listeners. At `max.connections` it
    /// evicts the longest-idle connection of another listener instead of waiting.
    pub is_protected: bool,
}

/// Socket server settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkSettings {
    /// `socket.request.max.bytes`.
    pub max_request_bytes: usize,
    /// `connections.max.idle.ms`. Also the timeout for a client that stops reading a response.
    pub max_idle: Duration,
    /// `max.connections` and the per-IP limits.
    pub limits: ConnectionLimits,
    /// `socket.listen.backlog.size`.
    pub backlog: u32,
    /// `socket.send.buffer.bytes`. `None` leaves it to OS autotuning, which can reach megabytes.
    pub send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`. `None` leaves it to OS autotuning.
    pub receive_buffer_bytes: Option<usize>,
}

/// Default send buffer size. With a small buffer, records are still in the CPU cache when a local
/// reader receives them. Measured with `sendfile` to 1, 4 and 64 readers, this size is 1.7 to 3
/// times as fast as autotuning, and Kafka's 100 KB adds wake-ups for readers that keep up.
const SEND_BUFFER_BYTES: usize = 212_992;

impl Default for NetworkSettings {
    fn default() -> Self {
        NetworkSettings {
            max_request_bytes: 100 * 1024 * 1024,
            max_idle: Duration::from_secs(600),
            limits: ConnectionLimits::default(),
            backlog: 50,
            send_buffer_bytes: Some(SEND_BUFFER_BYTES),
            receive_buffer_bytes: None,
        }
    }
}

/// Connection limits. As in Kafka, the default is effectively unlimited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// `max.connections`.
    pub total: usize,
    /// `max.connections.per.ip`.
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`.
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        let unlimited = i32::MAX as usize;
        ConnectionLimits { total: unlimited, per_ip: unlimited, per_ip_overrides: BTreeMap::new() }
    }
}

pub(super) fn read(reader: &mut Reader<'_>) -> NetworkSettings {
    NetworkSettings {
        max_request_bytes: reader.size("socket.request.max.bytes"),
        max_idle: reader.millis_or_forever("connections.max.idle.ms"),
        limits: read_limits(reader),
        backlog: reader.int("socket.listen.backlog.size").unsigned_abs(),
        send_buffer_bytes: send_buffer_bytes(reader),
        receive_buffer_bytes: buffer_bytes(reader, "socket.receive.buffer.bytes"),
    }
}

pub(super) fn read_limits(reader: &mut Reader<'_>) -> ConnectionLimits {
    ConnectionLimits {
        total: reader.size("max.connections"),
        per_ip: reader.size("max.connections.per.ip"),
        per_ip_overrides: read_overrides(reader),
    }
}

/// `socket.send.buffer.bytes`; -1 selects OS autotuning.
fn send_buffer_bytes(reader: &mut Reader<'_>) -> Option<usize> {
    const KEY: &str = "socket.send.buffer.bytes";
    let size = reader.optional_size(KEY);
    if reader.is_set(KEY) { size } else { NetworkSettings::default().send_buffer_bytes }
}

/// Applies a buffer size only if it is set explicitly. Kafka's fixed default would disable
/// autotuning.
pub(super) fn buffer_bytes(reader: &mut Reader<'_>, key: &'static str) -> Option<usize> {
    let size = reader.optional_size(key);
    if reader.is_set(key) { size } else { None }
}

/// Parses `host:count` pairs. A host name applies to every address it resolves to.
fn read_overrides(reader: &mut Reader<'_>) -> BTreeMap<IpAddr, usize> {
    const KEY: &str = "max.connections.per.ip.overrides";
    let mut overrides = BTreeMap::new();
    let text = reader.text(KEY).unwrap_or_default();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let pair =
            entry.rsplit_once(':').and_then(|(host, count)| Some((host, count.parse().ok()?)));
        let Some((host, count)) = pair else {
            reader.reject(KEY, entry, "each entry must be host:count, with a count of at least 0");
            continue;
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        match (host, 0).to_socket_addrs() {
            Ok(addresses) => {
                overrides.extend(addresses.map(|address| (address.ip().to_canonical(), count)));
            }
            Err(error) => reader.reject(KEY, entry, format!("cannot resolve {host}: {error}")),
        }
    }
    overrides
}
