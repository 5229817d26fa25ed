//! Client quotas and their precedence.
//!
//! A quota belongs to an entity: a user, a client id, both, or an IP address. Each component is a
//! name or the default. The first entity below that sets the quota applies (KIP-55, KIP-257):
//!
//! | | user | client id | usage is tracked per |
//! |---|---|---|---|
//! | 1 | named | named | user and client id |
//! | 2 | named | default | user and client id |
//! | 3 | named | - | user |
//! | 4 | default | named | user and client id |
//! | 5 | default | default | user and client id |
//! | 6 | default | - | user |
//! | 7 | - | named | client id |
//! | 8 | - | default | client id |
//!
//! A client with an empty id matches only rows 3 and 6. Addresses are normalized, so `127.1` equals
//! `127.0.0.1`. Kafka resolves host names; Highwater accepts only `localhost`, so that controller
//! decisions do not depend on DNS.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crate::collections::{SharedMap, update};
use crate::records;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::quota::*;

/// One component of a quota entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaName {
    /// Matches names that have no quota of their own.
    Default,
    /// Matches one name.
    Named(Arc<str>),
}

impl QuotaName {
    /// Converts from the wire form, where `None` is the default.
    pub fn of(name: Option<&str>) -> Self {
        name.map_or(QuotaName::Default, |name| QuotaName::Named(name.into()))
    }

    /// The name, or `None` for the default.
    pub fn name(&self) -> Option<&str> {
        match self {
            QuotaName::Default => None,
            QuotaName::Named(name) => Some(name),
        }
    }
}

/// The subject of a quota. Requests identify components by type, such as
/// [`QuotaEntity::CLIENT_ID`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// The client id component.
    pub client_id: Option<QuotaName>,
    /// The user component.
    pub user: Option<QuotaName>,
    /// The IP address. Cannot be combined with other components.
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    /// The entity type used in requests.
    pub const CLIENT_ID: &'static str = "client-id";
    /// The entity type used in requests.
    pub const USER: &'static str = "user";
    /// The entity type used in requests.
    pub const IP: &'static str = "ip";

    /// The components and their types, in Kafka's order.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &QuotaName)> {
        let all =
            [(Self::CLIENT_ID, &self.client_id), (Self::USER, &self.user), (Self::IP, &self.ip)];
        all.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
    }

    /// The component of the given type.
    pub fn part(&self, kind: &str) -> Option<&QuotaName> {
        self.parts().find(|(own, _)| *own == kind).map(|(_, name)| name)
    }

    /// The record that sets or removes one of its keys.
    pub(crate) fn record(&self, key: &str, value: Option<f64>) -> records::ClientQuota {
        let raw = |name: &Option<QuotaName>| {
            name.as_ref().map(|name| records::QuotaName { name: name.name().map(str::to_owned) })
        };
        records::ClientQuota {
            client_id: raw(&self.client_id),
            user: raw(&self.user),
            ip: raw(&self.ip),
            key: key.to_owned(),
            value,
        }
    }

    pub(crate) fn from_record(record: &records::ClientQuota) -> Self {
        let name = |raw: &Option<records::QuotaName>| {
            raw.as_ref().map(|raw| QuotaName::of(raw.name.as_deref()))
        };
        QuotaEntity {
            client_id: name(&record.client_id),
            user: name(&record.user),
            ip: name(&record.ip),
        }
    }
}

/// The quotas of one entity: key to value.
pub type QuotaValues = BTreeMap<String, f64>;
/// The quotas of every entity.
pub type ClientQuotas = BTreeMap<QuotaEntity, QuotaValues>;

/// Identifies the clients that share one quota's usage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaKey {
    /// The user, if usage is tracked per user.
    pub user: Option<Arc<str>>,
    /// The client id, if usage is tracked per client id.
    pub client_id: Option<Arc<str>>,
}

/// A lookup table for one quota type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuotaLimits {
    limits: SharedMap<QuotaEntity, f64>,
    /// The entities that spell each address. The last one applies.
    addresses: SharedMap<IpAddr, BTreeMap<QuotaEntity, f64>>,
}

impl QuotaLimits {
    /// Extracts the limits for the quota type `key`.
    pub fn of(quotas: &ClientQuotas, key: &str) -> Self {
        let mut limits = Self::default();
        for (entity, values) in quotas {
            limits.set(entity, values.get(key).copied());
        }
        limits
    }

    /// Sets an entity's limit, or removes it if `value` is `None`.
    pub(super) fn set(&mut self, entity: &QuotaEntity, value: Option<f64>) {
        match value {
            Some(value) => self.limits.insert_mut(entity.clone(), value),
            None => _ = self.limits.remove_mut(entity),
        }
        let address = entity.ip.as_ref().and_then(QuotaName::name).and_then(parse_address);
        let Some(address) = address else { return };
        update(&mut self.addresses, &address, |spellings| {
            match value {
                Some(value) => spellings.insert(entity.clone(), value),
                None => spellings.remove(entity),
            };
        });
    }

    /// Whether no entity has this quota.
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Returns a client's limit and the key under which its usage is tracked. `client_id` may be
    /// empty.
    pub fn find(&self, user: &Arc<str>, client_id: &Arc<str>) -> Option<(f64, QuotaKey)> {
        if self.limits.is_empty() {
            return None;
        }
        let named = |name: &Arc<str>| Some(QuotaName::Named(Arc::clone(name)));
        let client_ids = match client_id.is_empty() {
            true => vec![None],
            false => vec![named(client_id), Some(QuotaName::Default), None],
        };
        for entity_user in [named(user), Some(QuotaName::Default), None] {
            for entity_client in &client_ids {
                let entity = QuotaEntity {
                    client_id: entity_client.clone(),
                    user: entity_user.clone(),
                    ip: None,
                };
                if let Some(limit) = self.limits.get(&entity) {
                    let quota_key = QuotaKey {
                        user: entity_user.is_some().then(|| Arc::clone(user)),
                        client_id: entity_client.is_some().then(|| Arc::clone(client_id)),
                    };
                    return Some((*limit, quota_key));
                }
            }
        }
        None
    }

    /// The quota of an address.
    pub fn find_address(&self, address: IpAddr) -> Option<f64> {
        let default = QuotaEntity { ip: Some(QuotaName::Default), ..QuotaEntity::default() };
        let own = self.addresses.get(&address).and_then(|spellings| spellings.values().next_back());
        own.or_else(|| self.limits.get(&default)).copied()
    }
}

/// Parses an IP entity name, including Java's short IPv4 forms and `localhost`.
pub fn parse_address(name: &str) -> Option<IpAddr> {
    if name == "localhost" {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    if let Ok(address) = name.parse::<IpAddr>() {
        return Some(address.to_canonical());
    }
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let parts: Vec<&str> = name.split('.').collect();
    if parts.len() > 4 || !parts.iter().all(|part| digits(part)) {
        return None;
    }
    let (last, leading) = parts.split_last()?;
    let mut bits: u64 = 0;
    for part in leading {
        bits = bits << 8 | u64::from(part.parse::<u8>().ok()?);
    }
    let rest_bits = 8 * (4 - leading.len() as u32);
    let rest = last.parse::<u64>().ok().filter(|rest| *rest < 1 << rest_bits)?;
    u32::try_from(bits << rest_bits | rest).ok().map(|bits| Ipv4Addr::from(bits).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(user: Option<Option<&str>>, client_id: Option<Option<&str>>) -> QuotaEntity {
        QuotaEntity {
            user: user.map(QuotaName::of),
            client_id: client_id.map(QuotaName::of),
            ip: None,
        }
    }

    /// KIP-55 precedence: with all eight set the first applies, and removing it exposes the next.
    #[test]
    fn most_specific_entity_determines_limit_and_quota_key() {
        let (user, client): (Arc<str>, Arc<str>) = ("u".into(), "c".into());
        let named = |name| Some(Some(name));
        let order = [
            (entity(named("u"), named("c")), true, true),
            (entity(named("u"), Some(None)), true, true),
            (entity(named("u"), None), true, false),
            (entity(Some(None), named("c")), true, true),
            (entity(Some(None), Some(None)), true, true),
            (entity(Some(None), None), true, false),
            (entity(None, named("c")), false, true),
            (entity(None, Some(None)), false, true),
        ];
        let mut quotas = ClientQuotas::new();
        for (value, (entity, ..)) in (1..).zip(&order) {
            quotas.insert(entity.clone(), BTreeMap::from([("k".to_owned(), f64::from(value))]));
        }
        for (value, (entity, by_user, by_client)) in (1..).zip(&order) {
            let limits = QuotaLimits::of(&quotas, "k");
            let (limit, quota_key) = limits.find(&user, &client).expect("a matching quota");
            assert_eq!(limit, f64::from(value), "{entity:?}");
            assert_eq!(
                (quota_key.user.is_some(), quota_key.client_id.is_some()),
                (*by_user, *by_client)
            );
            let unnamed = limits.find(&user, &"".into()).map(|(limit, _)| limit);
            let expected = if value <= 3 { Some(3.0) } else { (value <= 6).then_some(6.0) };
            assert_eq!(unnamed, expected, "{entity:?}");
            quotas.remove(entity);
        }
        assert_eq!(QuotaLimits::of(&quotas, "k").find(&user, &client), None);
    }

    /// The forms that Kafka 4.4.0 accepts and rejects.
    #[test]
    fn all_address_forms_parse() {
        let of = |name: &str| parse_address(name).map(|address| address.to_string());
        let some = |text: &str| Some(text.to_owned());
        assert_eq!((of("1.2.3.4"), of("127.1")), (some("1.2.3.4"), some("127.0.0.1")));
        assert_eq!((of("1.2"), of("::1")), (some("1.0.0.2"), some("::1")));
        assert_eq!((of("1.2.772"), of("localhost")), (some("1.2.3.4"), some("127.0.0.1")));
        assert_eq!(of("::ffff:1.2.3.4"), some("1.2.3.4"));
        for bad in ["", "300.1.1.1", "1.2.3.4.5", "1..2", "-bad-", "no such host", "1.65536.1"] {
            assert_eq!(of(bad), None, "{bad}");
        }
        let mut quotas = ClientQuotas::new();
        let mut set = |name: Option<&str>, value| {
            let entity = QuotaEntity { ip: Some(QuotaName::of(name)), ..QuotaEntity::default() };
            quotas.insert(entity, BTreeMap::from([("k".to_owned(), value)]));
        };
        set(Some("127.1"), 1.0);
        set(None, 2.0);
        let limits = QuotaLimits::of(&quotas, "k");
        assert_eq!(limits.find_address([127, 0, 0, 1].into()), Some(1.0));
        assert_eq!(limits.find_address([127, 0, 0, 2].into()), Some(2.0));
    }
}
