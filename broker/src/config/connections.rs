//! The connection limits that can change at run time, broker-wide and per listener.

use std::collections::BTreeMap;

use controller::config::{ConfigError, ConfigLayers};

use super::network::{ConnectionLimits, read_limits};
use super::reader::Reader;

const MAX_CONNECTIONS: &str = "max.connections";
const CREATION_RATE: &str = "max.connection.creation.rate";
const OVERRIDES: &str = "max.connections.per.ip.overrides";
const LISTENER_PREFIX: &str = "listener.name.";

/// All limits on accepting connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectionQuotas {
    /// The broker-wide and per-IP counts.
    pub(crate) limits: ConnectionLimits,
    /// `max.connection.creation.rate`, in connections per second.
    pub(crate) creation_rate: Option<u32>,
    /// `listener.name.<name>.max.connections`, by lowercase listener name.
    pub(crate) listener_totals: BTreeMap<String, u32>,
    /// `listener.name.<name>.max.connection.creation.rate`, by lowercase listener name.
    pub(crate) listener_rates: BTreeMap<String, u32>,
}

/// The effective text of every connection limit that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(not(feature = "host"), allow(dead_code))]
pub(crate) struct ConnectionConfigs(BTreeMap<String, String>);

#[cfg_attr(not(feature = "host"), allow(dead_code))]
impl ConnectionConfigs {
    /// Selects the connection limits from a broker's config layers.
    pub(crate) fn of(layers: &ConfigLayers<'_>) -> ConnectionConfigs {
        let lowest_first = [layers.static_broker, layers.dynamic_default, layers.dynamic_broker];
        let set = lowest_first.into_iter().flatten().flatten();
        let set = set.filter(|(key, _)| key.contains("max.connection"));
        let mut configs = BTreeMap::new();
        configs.extend(set.map(|(key, value)| (key.clone(), value.trim().to_owned())));
        ConnectionConfigs(configs)
    }

    /// Whether [`Self::parse`] may block on DNS.
    pub(crate) fn may_resolve_names(&self) -> bool {
        self.0.get(OVERRIDES).is_some_and(|overrides| !overrides.is_empty())
    }

    /// Parses the limits. Invalid entries are skipped and returned as errors.
    pub(crate) fn parse(&self) -> (ConnectionQuotas, Vec<ConfigError>) {
        let mut reader = Reader::new(&self.0);
        let limits = read_limits(&mut reader);
        let quotas = ConnectionQuotas { limits, ..read(&mut reader, &self.0) };
        // Only the connection limits are present, so other required keys are not missing.
        reader.errors.retain(|error| !matches!(error, ConfigError::Missing(_)));
        (quotas, reader.errors)
    }
}

/// Reads the creation rate and the per-listener limits.
pub(super) fn read(
    reader: &mut Reader<'_>,
    settings: &BTreeMap<String, String>,
) -> ConnectionQuotas {
    let rate = reader.int(CREATION_RATE);
    let creation_rate = (rate < i32::MAX).then_some(rate.unsigned_abs());
    let mut quotas = ConnectionQuotas { creation_rate, ..ConnectionQuotas::default() };
    for (key, value) in settings {
        let (listener, limits) = match split_listener_key(key) {
            Some((listener, MAX_CONNECTIONS)) => (listener, &mut quotas.listener_totals),
            Some((listener, CREATION_RATE)) => (listener, &mut quotas.listener_rates),
            _ => continue,
        };
        match value.trim().parse() {
            Ok(limit) => drop(limits.insert(listener.to_owned(), limit)),
            Err(_) => reader.reject(key, value, "it must be a whole number of at least 0"),
        }
    }
    quotas
}

/// The listener that `key` limits, if it is a per-listener connection limit.
pub(crate) fn limited_listener(key: &str) -> Option<&str> {
    let (listener, base) = split_listener_key(key)?;
    [MAX_CONNECTIONS, CREATION_RATE].contains(&base).then_some(listener)
}

/// Rejects a connection limit for a controller listener, which would not enforce it.
pub(crate) fn reject_controller_limit(
    properties: &BTreeMap<String, String>,
    key: &str,
) -> Result<(), String> {
    let names = properties.get("controller.listener.names").map_or("", String::as_str);
    let is_controller =
        |listener: &str| names.split(',').any(|name| name.trim().to_lowercase() == listener);
    match limited_listener(key).is_some_and(is_controller) {
        true => Err(format!(
            "{key} cannot be enforced: controller listeners have no connection limits; remove the setting"
        )),
        false => Ok(()),
    }
}

fn split_listener_key(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(LISTENER_PREFIX)?.split_once('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn dynamic_limits_override_static_ones_and_invalid_entries_are_skipped() {
        let from_file = map(&[("max.connections", "1"), ("max.connections.per.ip", "2")]);
        let defaults = map(&[("max.connections", "3"), ("max.connection.creation.rate", "4")]);
        let own = map(&[
            ("max.connections", "5"),
            ("max.connections.per.ip.overrides", "[::1]:6,nonsense"),
            ("listener.name.tls.max.connections", "7"),
            ("listener.name.tls.max.connection.creation.rate", "8"),
        ]);
        let layers = ConfigLayers {
            dynamic_broker: Some(&own),
            dynamic_default: Some(&defaults),
            static_broker: Some(&from_file),
        };
        let (quotas, errors) = ConnectionConfigs::of(&layers).parse();
        let per_ip_overrides = BTreeMap::from([(std::net::Ipv6Addr::LOCALHOST.into(), 6)]);
        let expected = ConnectionQuotas {
            limits: ConnectionLimits { total: 5, per_ip: 2, per_ip_overrides },
            creation_rate: Some(4),
            listener_totals: BTreeMap::from([("tls".to_owned(), 7)]),
            listener_rates: BTreeMap::from([("tls".to_owned(), 8)]),
        };
        assert_eq!(quotas, expected);
        assert!(matches!(&errors[..], [error] if error.to_string().contains("nonsense")));
    }
}
