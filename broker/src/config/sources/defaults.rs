//! Fills in each setting that a node in an image lacks, so that it agrees with those that it has.

use controller::config::{ConfigError, split_list};

use super::inputs::{Settings, endpoints, has_role, is_set, is_zookeeper_mode, list};
use crate::config::endpoint::{HostAndPort, SecurityProtocol, Voter};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
const CONTROLLER_NAMES: &str = "controller.listener.names";
const PROTOCOLS: &str = "listener.security.protocol.map";
const ADVERTISED: &str = "advertised.listeners";
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";
const TRANSACTION_REPLICAS: &str = "transaction.state.log.replication.factor";

/// The keys that a cluster of one broker must lower to 1.
pub(super) const INTERNAL_REPLICAS: [&str; 3] =
    [OFFSETS_REPLICAS, TRANSACTION_REPLICAS, "transaction.state.log.min.isr"];

/// Keys that have no purpose in a cluster of one broker.
const PLACEMENT_KEYS: [&str; 2] = ["broker.rack", "replica.selector.class"];

const CONTROLLER_PORT: u16 = 9093;

/// The image that a node's variables were written for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
    /// Apache's or Confluent's.
    Apache,
    Bitnami,
    Wurstmeister,
}

/// Completes `settings` and returns warnings. In ZooKeeper mode, the node's identity and everything
/// about controllers stay unset, because they depend on what `zookeeper.connect` leads to.
///
/// `first_id` is the id from which the nodes of the replaced image are numbered.
///
/// # Errors
/// The node may be one of several, and does not name the others.
pub(super) fn apply(
    settings: &mut Settings,
    family: Family,
    first_id: i32,
) -> Result<Vec<String>, ConfigError> {
    let has_roles = is_set(settings, "process.roles");
    let is_kraft = !is_zookeeper_mode(settings);
    let mut node = Node {
        assumes_one_broker: family == Family::Bitnami || is_kraft && !has_roles,
        settings,
        family,
        warnings: Vec::new(),
    };
    if family == Family::Wurstmeister && node.key_for_several_brokers().is_none() {
        node.assumes_one_broker = true;
    }
    if has_roles && node.refers_to_provider() {
        node.fill_replicas(false);
        return Ok(node.warnings);
    }
    let has_listeners = is_set(node.settings, "listeners");
    if is_kraft {
        let has_id = node.id().is_some();
        node.fill_controller_name();
        node.fill_roles();
        node.fill_id();
        node.fill_listeners();
        node.fill_quorum(has_id, first_id)?;
    }
    let is_sole_voter = node.has_role("controller")
        && [VOTERS, BOOTSTRAP_SERVERS].iter().all(|key| list(node.settings, key).len() <= 1);
    if !is_kraft || node.has_role("broker") {
        // Bitnami's image advertises the container's host name.
        let is_local = family != Family::Bitnami && is_sole_voter;
        node.fill_advertised(is_local, has_listeners);
        node.fill_inter_broker_name();
    }
    node.fill_protocols();
    let expects_others = is_set(node.settings, VOTERS)
        && PLACEMENT_KEYS.iter().any(|key| is_set(node.settings, key));
    node.fill_replicas(!is_kraft || is_sole_voter && node.has_role("broker") && !expects_others);
    Ok(node.warnings)
}

struct Node<'a> {
    settings: &'a mut Settings,
    family: Family,
    /// Whether the replaced image has the defaults of a single broker, rather than Kafka's.
    assumes_one_broker: bool,
    warnings: Vec<String>,
}

impl Node<'_> {
    fn fill(&mut self, key: &str, value: impl ToString) {
        if !is_set(self.settings, key) {
            self.settings.insert(key.to_owned(), value.to_string());
        }
    }

    fn append(&mut self, key: &str, entry: String) {
        let mut entries = list(self.settings, key);
        entries.push(entry);
        self.settings.insert(key.to_owned(), entries.join(","));
    }

    /// Nothing can be derived from a value that a config provider has yet to supply.
    fn refers_to_provider(&self) -> bool {
        let keys = ["process.roles", "node.id", "broker.id", "listeners", ADVERTISED];
        let keys = keys.into_iter().chain([CONTROLLER_NAMES, PROTOCOLS, VOTERS]);
        is_set(self.settings, "config.providers")
            && keys.filter_map(|key| self.settings.get(key)).any(|value| value.contains("${"))
    }

    fn has_role(&self, role: &str) -> bool {
        has_role(self.settings, role)
    }

    fn id(&self) -> Option<&String> {
        self.settings.get("node.id").or(self.settings.get("broker.id"))
    }

    fn voters(&self) -> Vec<Voter> {
        list(self.settings, VOTERS).iter().filter_map(|voter| Voter::parse(voter)).collect()
    }

    /// This node's address among the voters. Without an id, that is the only voter's.
    fn own_voter(&self) -> Option<HostAndPort> {
        let voters = self.voters();
        let is_own = |voter: &&Voter| match self.id() {
            Some(id) => voter.id.to_string() == *id,
            None => voters.len() == 1,
        };
        voters.iter().find(is_own).map(|voter| voter.address.clone())
    }

    fn controller_names(&self) -> Vec<String> {
        list(self.settings, CONTROLLER_NAMES).iter().map(|name| name.to_uppercase()).collect()
    }

    /// The controller's entry under `key`.
    fn controller_endpoint(&self, key: &str) -> Option<HostAndPort> {
        let names = self.controller_names();
        let found =
            endpoints(self.settings, key).into_iter().find(|(name, _)| names.contains(name));
        found.map(|(_, address)| address)
    }

    fn client_endpoints(&self, key: &str) -> Vec<(String, HostAndPort)> {
        let (names, mut found) = (self.controller_names(), endpoints(self.settings, key));
        found.retain(|(name, _)| !names.contains(name));
        found
    }

    /// The settings that count replicas.
    fn replica_counts(&self) -> impl Iterator<Item = (&'static str, u32)> {
        let others = [
            "default.replication.factor",
            "min.insync.replicas",
            "share.coordinator.state.topic.replication.factor",
        ];
        let keys = INTERNAL_REPLICAS.into_iter().chain(others);
        keys.filter_map(|key| Some((key, self.settings.get(key)?.trim().parse().ok()?)))
    }

    /// A setting that only a cluster of several brokers can satisfy.
    fn key_for_several_brokers(&self) -> Option<&'static str> {
        self.replica_counts().find(|(_, replicas)| *replicas > 1).map(|(key, _)| key)
    }

    fn fill_controller_name(&mut self) {
        let listeners = endpoints(self.settings, "listeners");
        let port = self.own_voter().map(|address| address.port);
        let named = listeners.iter().find(|(name, _)| name == "CONTROLLER");
        let voting = listeners.iter().find(|(_, address)| Some(address.port) == port);
        let may_be_controller = !self.has_role("broker") || self.has_role("controller");
        let found = named.or(voting).filter(|_| may_be_controller);
        self.fill(CONTROLLER_NAMES, found.map_or("CONTROLLER", |(name, _)| name));
    }

    fn fill_roles(&mut self) {
        let is_listening = self.controller_endpoint("listeners").is_some();
        let is_outside_quorum = match is_set(self.settings, VOTERS) {
            true => self.id().is_some() && self.own_voter().is_none(),
            false => is_set(self.settings, BOOTSTRAP_SERVERS) && is_set(self.settings, "listeners"),
        };
        let roles = match is_listening {
            true if self.client_endpoints("listeners").is_empty() => "controller",
            false if is_outside_quorum => "broker",
            _ => "broker,controller",
        };
        self.fill("process.roles", roles);
    }

    fn fill_id(&mut self) {
        // A node that merely names one voter may be a broker of that voter's cluster.
        let is_voter = self.has_role("controller")
            && (!self.assumes_one_broker || self.controller_endpoint("listeners").is_some());
        match self.voters().as_slice() {
            _ if self.id().is_some() => {}
            [voter] if is_voter => self.fill("node.id", voter.id),
            [_, _, ..] if !self.assumes_one_broker => {}
            _ => self.fill("node.id", 1),
        }
    }

    fn fill_listeners(&mut self) {
        if self.has_role("broker") {
            self.fill("listeners", "PLAINTEXT://:9092");
        }
        if !self.has_role("controller") || self.controller_endpoint("listeners").is_some() {
            return;
        }
        let servers = list(self.settings, BOOTSTRAP_SERVERS);
        let named = (self.own_voter().or(self.controller_endpoint(ADVERTISED)))
            .or_else(|| HostAndPort::parse(servers.first()?));
        let taken = endpoints(self.settings, "listeners");
        let is_free = |port: &u16| taken.iter().all(|(_, address)| address.port != *port);
        let port = named.as_ref().map(|address| address.port);
        let port = port.or((CONTROLLER_PORT..).find(is_free)).unwrap_or(CONTROLLER_PORT);
        // A listener that nobody has configured must not be a way around authentication.
        let host = if named.is_none() && self.is_secured() { "localhost" } else { "" };
        let name = self.controller_names().into_iter().next().unwrap_or_default();
        self.append("listeners", format!("{name}://{host}:{port}"));
    }

    /// Makes a controller that knows no other one a quorum of its own. A node cannot tell whether it
    /// is one of several, so only one id may do that. Distinct ids then never form separate clusters.
    fn fill_quorum(&mut self, has_id: bool, first_id: i32) -> Result<(), ConfigError> {
        let is_given = [VOTERS, BOOTSTRAP_SERVERS].iter().any(|key| is_set(self.settings, key));
        let needs_others = self.key_for_several_brokers();
        // Validation then demands the voters.
        let is_rejected = needs_others.is_some() && !self.assumes_one_broker;
        if !is_given && self.family == Family::Bitnami && !self.has_role("controller") {
            // The controller may share this node's network, as in a pod.
            self.fill(BOOTSTRAP_SERVERS, format!("localhost:{CONTROLLER_PORT}"));
        }
        if is_given || is_rejected || !self.has_role("controller") {
            return Ok(());
        }
        let Some(mut address) = self.controller_endpoint("listeners") else { return Ok(()) };
        if is_wildcard(&address.host) || ["", "127.0.0.1"].contains(&address.host.as_str()) {
            "localhost".clone_into(&mut address.host);
        }
        // Validation rejects an id that is no number.
        if let Some(id) = self.id().and_then(|id| id.trim().parse::<i32>().ok())
            && id != first_id
        {
            return Err(ConfigError::Conflict(format!(
                "{VOTERS} is not set, and node {id} may be one of several; list all their controllers \
                 there as id@host:port, or set {BOOTSTRAP_SERVERS}={address} if this is the only one"
            )));
        }
        self.fill(BOOTSTRAP_SERVERS, address);
        if has_id || needs_others.is_some() {
            let although = needs_others.map(|key| format!(", although {key} needs more brokers"));
            self.warnings.push(format!(
                "{VOTERS} is not set, so this node forms a cluster of its own{}; for a cluster of \
                 several nodes, list their controllers there as id@host:port",
                although.unwrap_or_default()
            ));
        }
        Ok(())
    }

    /// Kafka advertises `listeners`, with the machine's name for an empty host, and rejects wildcards.
    fn fill_advertised(&mut self, is_local: bool, has_listeners: bool) {
        let listeners = self.client_endpoints("listeners");
        let has_wildcard = listeners.iter().any(|(_, address)| is_wildcard(&address.host));
        if !has_wildcard && (has_listeners || !is_local) {
            return;
        }
        let entries = listeners.into_iter().map(|(name, mut address)| {
            if is_wildcard(&address.host) || !has_listeners {
                address.host = if is_local { "localhost" } else { "" }.to_owned();
            }
            format!("{name}://{address}")
        });
        self.fill(ADVERTISED, entries.collect::<Vec<_>>().join(","));
    }

    /// Without Kafka's default, PLAINTEXT, selects a listener that other containers can reach.
    fn fill_inter_broker_name(&mut self) {
        let key = if is_set(self.settings, ADVERTISED) { ADVERTISED } else { "listeners" };
        let listeners = self.client_endpoints(key);
        if is_set(self.settings, "security.inter.broker.protocol")
            || listeners.iter().any(|(name, _)| name == "PLAINTEXT")
        {
            return;
        }
        let best = listeners.iter().min_by_key(|(name, address)| {
            let is_loopback = ["localhost", "127.0.0.1", "::1"].contains(&address.host.as_str());
            (is_loopback, !["INTERNAL", "INSIDE", "BROKER"].contains(&name.as_str()))
        });
        if let Some((name, _)) = best {
            self.fill("inter.broker.listener.name", name);
        }
    }

    /// Whether anything suggests that a listener is meant to use TLS or SASL.
    fn is_secured(&self) -> bool {
        let mapped = list(self.settings, PROTOCOLS);
        let protocol_of = |name: String| {
            let mut entries = mapped.iter().filter_map(|entry| entry.rsplit_once(':'));
            let entry = entries.find(|(own, _)| own.trim().eq_ignore_ascii_case(&name));
            entry.map_or(name, |(_, protocol)| protocol.to_uppercase())
        };
        let is_secure =
            |text: String| ["SSL", "TLS", "SASL", "SECURE"].iter().any(|word| text.contains(word));
        let is_security_key = |key: &String| key.contains("sasl.") || key.contains("ssl.keystore");
        let names = endpoints(self.settings, "listeners").into_iter().map(|(name, _)| name);
        names.map(protocol_of).any(is_secure)
            || mapped.is_empty() && self.settings.keys().any(is_security_key)
    }

    /// Maps the controller's listener to PLAINTEXT, and without a map the others too. On a node that
    /// uses TLS or SASL, that is left to the user for every listener that others can reach.
    fn fill_protocols(&mut self) {
        let is_secured = self.is_secured();
        let is_protocol = |name: &String| SecurityProtocol::from_name(name).is_some();
        if !is_set(self.settings, PROTOCOLS) {
            let names = self.client_endpoints("listeners").into_iter().map(|(name, _)| name);
            let custom: Vec<String> = names.filter(|name| !is_protocol(name)).collect();
            // Kafka's default covers the protocols' own names and the controller's listener.
            if custom.is_empty() || is_secured {
                return;
            }
            self.warnings.push(format!(
                "{PROTOCOLS} is not set, so these listeners use PLAINTEXT: {}",
                custom.join(", ")
            ));
            for name in custom.iter().map(String::as_str).chain(["PLAINTEXT"]) {
                self.append(PROTOCOLS, format!("{name}:PLAINTEXT"));
            }
        }
        let own = self.controller_endpoint("listeners");
        if is_secured && own.is_none_or(|address| address.host != "localhost") {
            return;
        }
        let mapped = split_list(&self.settings[PROTOCOLS].to_uppercase().replace(' ', ""));
        for name in self.controller_names().into_iter().filter(|name| !is_protocol(name)) {
            if !mapped.iter().any(|entry| entry.starts_with(&format!("{name}:"))) {
                self.append(PROTOCOLS, format!("{name}:PLAINTEXT"));
            }
        }
    }

    /// Lowers the internal topics' replicas to 1, or to the number of brokers if that is not known
    /// yet and `may_be_alone`.
    fn fill_replicas(&mut self, may_be_alone: bool) {
        if self.assumes_one_broker {
            INTERNAL_REPLICAS.into_iter().for_each(|key| self.fill(key, 1));
            return;
        }
        // Files for wurstmeister's image need not set these, so two brokers would wait for a third.
        let most = self.replica_counts().map(|(_, replicas)| replicas).max();
        if self.family == Family::Wurstmeister && most == Some(2) {
            self.fill(OFFSETS_REPLICAS, 2);
            self.fill(TRANSACTION_REPLICAS, 2);
        }
        let topics = [
            (OFFSETS_REPLICAS, "__consumer_offsets"),
            (TRANSACTION_REPLICAS, "__transaction_state"),
        ];
        let unset = topics.iter().filter(|(key, _)| !is_set(self.settings, key));
        let unset: Vec<&str> = unset.map(|(_, topic)| *topic).collect();
        if may_be_alone && !unset.is_empty() && self.key_for_several_brokers().is_none() {
            self.fill("highwater.capped.internal.topics", unset.join(","));
        }
    }
}

fn is_wildcard(host: &str) -> bool {
    matches!(host, "0.0.0.0" | "::")
}
