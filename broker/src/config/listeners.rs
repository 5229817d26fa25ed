//! Parses and validates listeners. The checks match Kafka's: names are unique, every name maps to a
//! protocol, each role has a listener, the inter-broker listener is advertised, and 0.0.0.0 is not.

use std::collections::{BTreeMap, BTreeSet};

use super::endpoint::{Endpoint, SecurityProtocol};
use super::reader::Reader;
use super::roles::Roles;
use super::tls;
use crate::tls::TlsSettings;

/// The listeners of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenersConfig {
    /// `listeners` for clients and brokers.
    pub broker: Vec<Endpoint>,
    /// `listeners` for the quorum: those named in `controller.listener.names`.
    pub controller: Vec<Endpoint>,
    /// `advertised.listeners`, or the broker listeners when that is not set. Hosts may be empty and ports
    /// 0; [`ListenersConfig::effective_advertised`] fills them in.
    pub advertised: Vec<Endpoint>,
    /// The controller's entry in `advertised.listeners`, if any.
    pub advertised_controller: Option<Endpoint>,
    /// `controller.listener.names`. The first is used to connect to controllers.
    pub controller_names: Vec<String>,
    /// The name of the inter-broker listener.
    pub inter_broker_name: String,
    /// Settings for each TLS listener that this node accepts on or connects to.
    pub tls: BTreeMap<String, TlsSettings>,
}

impl ListenersConfig {
    /// The endpoints to advertise, with an empty host replaced by `host_name` and port 0 by the
    /// bound port.
    pub fn effective_advertised(
        &self,
        host_name: &str,
        bound_port: impl Fn(&str) -> Option<u16>,
    ) -> Vec<Endpoint> {
        let mut endpoints = self.advertised.clone();
        for endpoint in &mut endpoints {
            if endpoint.host.is_empty() {
                endpoint.host = host_name.to_owned();
            }
            if endpoint.port == 0 {
                endpoint.port = bound_port(&endpoint.listener).unwrap_or(0);
            }
        }
        endpoints
    }

    pub(super) fn read(reader: &mut Reader<'_>, roles: Roles) -> ListenersConfig {
        let controller_names: Vec<String> = reader
            .list("controller.listener.names")
            .iter()
            .map(|name| name.to_uppercase())
            .collect();
        let protocols = read_protocols(reader, &controller_names);
        let all = read_endpoints(reader, "listeners", &protocols);
        check_distinct(reader, &all);
        let (controller, broker): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|endpoint| controller_names.contains(&endpoint.listener));
        let advertised = if reader.is_set("advertised.listeners") {
            read_endpoints(reader, "advertised.listeners", &protocols)
        } else {
            broker.clone()
        };
        // A combined node may advertise its controller listener, but not to brokers or clients.
        let is_for_clients = |endpoint: &Endpoint| {
            !roles.controller || !controller_names.contains(&endpoint.listener)
        };
        let advertised_controller =
            advertised.iter().find(|endpoint| !is_for_clients(endpoint)).cloned();
        let advertised = advertised.into_iter().filter(is_for_clients).collect();
        let inter_broker_name = read_inter_broker_name(reader, &protocols);
        let mut listeners = ListenersConfig {
            broker,
            controller,
            advertised,
            advertised_controller,
            controller_names,
            inter_broker_name,
            tls: BTreeMap::new(),
        };
        listeners.check_roles(reader, roles);
        listeners.check_controller_protocol(reader, &protocols);
        if roles.broker {
            listeners.check_advertised(reader);
        }
        listeners.tls = listeners.read_tls(reader, &protocols);
        listeners
    }

    fn read_tls(
        &self,
        reader: &mut Reader<'_>,
        protocols: &BTreeMap<String, SecurityProtocol>,
    ) -> BTreeMap<String, TlsSettings> {
        let own = self.broker.iter().chain(&self.controller);
        let own: Vec<&str> = own.map(|endpoint| endpoint.listener.as_str()).collect();
        let brokers = (!self.broker.is_empty()).then_some(&self.inter_broker_name);
        let reached = brokers.into_iter().chain(self.controller_names.first());
        tls::read(reader, protocols, &own, &Vec::from_iter(reached.map(String::as_str)))
    }

    fn check_roles(&self, reader: &mut Reader<'_>, roles: Roles) {
        let (names, given) = (self.controller_names.join(","), text_of(&self.all()));
        if roles.controller && self.controller.is_empty() {
            reader.reject(
                "controller.listener.names",
                &names,
                format!("a controller must name one of its listeners here ({given})"),
            );
        }
        if roles.controller && !roles.broker && !self.broker.is_empty() {
            reader.reject(
                "listeners",
                &given,
                format!("a controller-only node may have only the listeners in controller.listener.names ({names})"),
            );
        }
        if roles.broker && self.broker.is_empty() {
            reader.reject(
                "listeners",
                &given,
                format!(
                    "a broker needs a listener besides those in controller.listener.names ({names})"
                ),
            );
        }
        if roles.broker && !roles.controller && !self.controller.is_empty() {
            reader.reject(
                "listeners",
                &given,
                format!("a broker-only node must not have a listener from controller.listener.names ({names})"),
            );
        }
    }

    /// A broker-only node does not bind the controller listener, so no endpoint has checked its
    /// protocol. It must not fall back to plaintext.
    fn check_controller_protocol(
        &self,
        reader: &mut Reader<'_>,
        protocols: &BTreeMap<String, SecurityProtocol>,
    ) {
        let Some(name) = self.controller_names.first().filter(|_| self.controller.is_empty())
        else {
            return;
        };
        if !protocols.contains_key(name) {
            let reason = format!("listener.security.protocol.map has no protocol for {name}");
            reader.reject("controller.listener.names", name, reason);
        }
    }

    fn check_advertised(&self, reader: &mut Reader<'_>) {
        let given = text_of(&self.advertised);
        for endpoint in &self.advertised {
            if endpoint.host == "0.0.0.0" || endpoint.host == "::" {
                reader.reject(
                    "advertised.listeners",
                    &given,
                    "cannot advertise a wildcard address; use a host name or address that clients can reach",
                );
            }
            if self.controller_names.contains(&endpoint.listener) {
                reader.reject(
                    "advertised.listeners",
                    &given,
                    format!(
                        "{} is in controller.listener.names, but this node is not a controller",
                        endpoint.listener
                    ),
                );
            } else if !self.broker.iter().any(|own| own.listener == endpoint.listener) {
                reader.reject(
                    "advertised.listeners",
                    &given,
                    format!(
                        "{} is not in listeners ({})",
                        endpoint.listener,
                        text_of(&self.broker)
                    ),
                );
            }
        }
        let name = &self.inter_broker_name;
        if self.controller_names.contains(name) {
            reader.reject(
                "inter.broker.listener.name",
                name,
                "it must not be one of controller.listener.names",
            );
        } else if !self.advertised.iter().any(|endpoint| endpoint.listener == *name) {
            reader.reject(
                "inter.broker.listener.name",
                name,
                format!("it must name an advertised listener ({given}); the default is security.inter.broker.protocol"),
            );
        }
    }

    fn all(&self) -> Vec<Endpoint> {
        self.broker.iter().chain(&self.controller).cloned().collect()
    }
}

fn text_of(endpoints: &[Endpoint]) -> String {
    endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(",")
}

/// Maps listener names to protocols. If the map is not set, controller listeners default to
/// PLAINTEXT.
pub(super) fn read_protocols(
    reader: &mut Reader<'_>,
    controller_names: &[String],
) -> BTreeMap<String, SecurityProtocol> {
    const KEY: &str = "listener.security.protocol.map";
    let mut protocols = BTreeMap::new();
    let text = reader.text(KEY).unwrap_or_default();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let protocol = entry.rsplit_once(':').and_then(|(name, protocol)| {
            Some((name.trim().to_uppercase(), SecurityProtocol::from_name(protocol.trim())?))
        });
        match protocol {
            Some((name, protocol)) => {
                if protocols.insert(name.clone(), protocol).is_some_and(|other| other != protocol) {
                    reader.reject(
                        KEY,
                        entry,
                        format!("{name} has two protocols; remove one entry"),
                    );
                }
            }
            None => {
                let names = SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
                reader.reject(
                    KEY,
                    entry,
                    format!("each entry must be NAME:PROTOCOL, where PROTOCOL is one of {names}"),
                );
            }
        }
    }
    if !reader.is_set(KEY) {
        for name in controller_names {
            protocols.entry(name.clone()).or_insert(SecurityProtocol::Plaintext);
        }
    }
    protocols
}

fn read_endpoints(
    reader: &mut Reader<'_>,
    key: &'static str,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    let mut names = BTreeSet::new();
    for text in reader.list(key) {
        let Some((listener, address)) = Endpoint::split(&text) else {
            reader.reject(key, text, "each listener must be NAME://host:port");
            continue;
        };
        if !names.insert(listener.clone()) {
            reader.reject(key, &text, format!("there are two listeners named {listener}"));
        }
        let Some(&protocol) = protocols.get(&listener) else {
            let allowed = protocols.keys().cloned().collect::<Vec<_>>().join(", ");
            reader.reject(
                key,
                &text,
                format!("listener.security.protocol.map has no protocol for {listener}; it has {allowed}"),
            );
            continue;
        };
        endpoints.push(Endpoint { listener, protocol, host: address.host, port: address.port });
    }
    endpoints
}

/// Two listeners may share a port only if one is IPv4 and the other IPv6.
fn check_distinct(reader: &mut Reader<'_>, endpoints: &[Endpoint]) {
    for (index, endpoint) in endpoints.iter().enumerate() {
        let same_port = |other: &&Endpoint| other.port == endpoint.port && other.port != 0;
        let Some(other) = endpoints[..index].iter().find(same_port) else {
            continue;
        };
        let both_families = endpoint.host.contains(':') != other.host.contains(':')
            && !endpoint.host.is_empty()
            && !other.host.is_empty();
        if !both_families {
            let port = endpoint.port;
            reader.reject(
                "listeners",
                text_of(endpoints),
                format!("{} and {} have the same port {port}", other.listener, endpoint.listener),
            );
        }
    }
}

fn read_inter_broker_name(
    reader: &mut Reader<'_>,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> String {
    let name = reader.text("inter.broker.listener.name").map(|name| name.to_uppercase());
    let protocol = reader.text("security.inter.broker.protocol").unwrap_or_default();
    if let Some(name) = &name {
        if reader.is_set("security.inter.broker.protocol") {
            reader.conflict(format!(
                "inter.broker.listener.name ({name}) and security.inter.broker.protocol ({protocol}) must not both be set"
            ));
        }
        if !protocols.contains_key(name) {
            let allowed = protocols.keys().cloned().collect::<Vec<_>>().join(", ");
            reader.reject(
                "inter.broker.listener.name",
                name,
                format!("listener.security.protocol.map has no protocol for it; it has {allowed}"),
            );
        }
    }
    name.unwrap_or(protocol)
}
