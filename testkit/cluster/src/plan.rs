//! Resolves a [`ClusterSpec`] into ports, directories and per-node configuration, and launches it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use broker::config::{BrokerConfig, merge};
use broker::host::{TEMPORARY_DIR_KEY, cluster_id_of};
use controller::internal::remote_dir_key;
use protocol::Uuid;
use storage::{Disk, RealDisk};
pub(crate) use testkit_model::FIRST_CONTROLLER_ID;
use testkit_model::Topology;

use crate::addresses::AddressChanges;
use crate::control::Access;
use crate::external::ExternalListener;
use crate::ports::PortLease;
use crate::process::CLUSTER_ID;
use crate::sessions::METRICS_LISTENER;
use crate::spec::Settings;
use crate::stored_topology::StoredTopology;
use crate::supervisor_listener::SupervisorListener;
use crate::temporary_dir::TemporaryDir;
use crate::{
    Cluster, ClusterSpec, Hosting, Mesh, NetworkNamespaces, NodeId, NodeLaunch, Quorum, RunMode,
    Supervisor, find_binary,
};

/// Client, controller, replication, TLS, metrics, loopback beside an external listener, and the
/// supervisor's beside a secured one.
const PORTS_PER_NODE: usize = 7;

/// A node's roles, host and ports. Ports of features that are off are assigned but never bound.
#[derive(Clone, Debug)]
pub(crate) struct NodeLayout {
    pub(crate) id: NodeId,
    pub(crate) is_broker: bool,
    pub(crate) is_controller: bool,
    pub(crate) host: String,
    /// The port for clients on this host.
    pub(crate) client_port: u16,
    pub(crate) external: Option<ExternalListener>,
    pub(crate) controller_port: u16,
    /// The broker's inter-broker listener behind the fault proxy.
    pub(crate) replication_port: u16,
    pub(crate) ssl_port: u16,
    pub(crate) metrics_port: u16,
    pub(crate) supervisor_port: u16,
}

impl NodeLayout {
    pub(crate) fn address(&self, port: u16) -> String {
        format!("{}:{port}", self.host)
    }

    /// Whether this is a broker whose address is known. A remote one has none until it connects.
    pub(crate) fn has_client_address(&self) -> bool {
        self.is_broker && self.client_port != 0
    }

    pub(crate) fn client_address(&self) -> String {
        self.address(self.client_port)
    }

    /// The address to give to the user's clients.
    pub(crate) fn advertised_address(&self) -> String {
        self.external.as_ref().map_or_else(|| self.client_address(), |it| it.advertised.clone())
    }
}

/// A resolved spec. It owns the resources that must outlive the nodes.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) spec: ClusterSpec,
    /// The brokers, and then the dedicated controllers.
    pub(crate) nodes: Vec<NodeLayout>,
    pub(crate) directory: PathBuf,
    pub(crate) namespaces: Option<NetworkNamespaces>,
    pub(crate) supervisor_listener: Option<SupervisorListener>,
    topology: Topology,
    stored_cluster_id: Option<String>,
    /// The number of brokers that the data directory was last used with, or 0 if it is new.
    pub(crate) stored_brokers: usize,
    pub(crate) temporary: Option<TemporaryDir>,
    _ports: Option<PortLease>,
    pub(crate) moves: AddressChanges,
    pub(crate) access: Access,
}

impl Plan {
    pub(crate) fn new(spec: &ClusterSpec) -> Result<Plan> {
        validate(spec)?;
        let (directory, temporary) = match &spec.data_dir {
            Some(directory) => (directory.clone(), None),
            None => {
                let temporary = TemporaryDir::new()?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        let stored = match spec.remote {
            Some(_) => StoredTopology::default(),
            None => StoredTopology::read(&directory, spec)?,
        };
        let topology = match spec.quorum {
            Quorum::Combined { max_controllers } => {
                Topology::combined(spec.brokers, stored.combined().unwrap_or(max_controllers))
            }
            Quorum::Dedicated { controllers } => Topology::dedicated(spec.brokers, controllers),
            Quorum::Dynamic { initial_voters } => Topology::dynamic(spec.brokers, initial_voters),
        };
        let topology = spec.listed.clone().unwrap_or(topology);
        let (ids, brokers) = (topology.node_ids(), topology.broker_ids());
        let controllers = topology.controller_ids();
        stored.check(&directory, &brokers, &controllers, topology.initial_voters.is_some())?;

        let (first_port, lease) = match spec.first_port {
            Some(port) => (port, None),
            None => {
                let lease = PortLease::acquire(PORTS_PER_NODE * ids.len())?;
                (lease.first, Some(lease))
            }
        };
        let namespaces =
            spec.network_namespaces.then(|| NetworkNamespaces::make(&ids)).transpose()?;
        let nodes = lay_out(spec, &topology, first_port, namespaces.as_ref())?;
        RealDisk
            .create_dir_all(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let (spec, access) = (spec.clone(), Access::new(spec.control_token.clone()));
        Ok(Plan {
            spec,
            nodes,
            directory,
            namespaces,
            supervisor_listener: None,
            topology,
            stored_brokers: stored.last_broker().unwrap_or(0) as usize,
            stored_cluster_id: stored.cluster_id,
            temporary,
            _ports: lease,
            moves: AddressChanges::default(),
            access,
        })
    }

    pub(crate) fn node(&self, id: NodeId) -> Option<&NodeLayout> {
        self.nodes.iter().find(|node| node.id == id)
    }

    pub(crate) fn brokers(&self) -> impl Iterator<Item = &NodeLayout> {
        self.nodes.iter().filter(|node| node.is_broker)
    }

    pub(crate) fn node_dir(&self, id: NodeId) -> PathBuf {
        self.directory.join(format!("node{id}"))
    }

    /// A node's complete configuration, before the fault proxy rewrites its addresses.
    pub(crate) fn settings(&self, node: &NodeLayout) -> Settings {
        let address = |id| self.node(id).map(|it| it.address(it.controller_port));
        let mut settings = self.topology.properties(node.id, |id| address(id).unwrap_or_default());
        let set = &mut |key: &str, value: &str| {
            settings.insert(key.to_owned(), value.to_owned());
        };
        self.listener_settings(node, set);
        self.storage_settings(node, set);
        let overrides = self.spec.node_settings.get(&node.id).into_iter().flatten();
        for (key, value) in self.spec.settings.iter().chain(overrides) {
            set(key, value);
        }
        if let Some(key) = remote_dir_key(&settings) {
            let dir = self.directory.join("remote-storage");
            settings.entry(key).or_insert_with(|| dir.display().to_string());
        }
        if let Some(listener) = &self.supervisor_listener {
            listener.configure(node, &mut settings);
        }
        settings
    }

    fn listener_settings(&self, node: &NodeLayout, set: &mut dyn FnMut(&str, &str)) {
        let (mut listeners, mut protocols) = (Vec::new(), Vec::new());
        if node.is_broker {
            listeners.push(format!("PLAINTEXT://{}", node.client_address()));
            protocols.push("PLAINTEXT:PLAINTEXT");
            if self.spec.encryption.is_some() {
                listeners.push(format!("SSL://{}", node.address(node.ssl_port)));
                protocols.push("SSL:SSL");
                set("inter.broker.listener.name", "SSL");
            }
            let mut advertised = listeners.clone();
            if let Some(external) = &node.external {
                listeners.push(format!("EXTERNAL://{}", external.bound));
                advertised.push(format!("EXTERNAL://{}", external.advertised));
                protocols.push("EXTERNAL:PLAINTEXT");
            }
            set("advertised.listeners", &advertised.join(","));
        }
        if node.is_controller {
            listeners.push(format!("CONTROLLER://{}", node.address(node.controller_port)));
        }
        match &self.spec.encryption {
            Some(encryption) => {
                protocols.push("CONTROLLER:SSL");
                encryption.settings(set);
            }
            None => protocols.push("CONTROLLER:PLAINTEXT"),
        }
        set("listeners", &listeners.join(","));
        set("listener.security.protocol.map", &protocols.join(","));
        if self.spec.metrics {
            set(METRICS_LISTENER, &self.metrics_listener(node));
        }
    }

    pub(crate) fn metrics_listener(&self, node: &NodeLayout) -> String {
        match self.spec.bind {
            bind if bind == Ipv4Addr::LOCALHOST => node.address(node.metrics_port),
            bind => SocketAddr::new(bind, node.metrics_port).to_string(),
        }
    }

    fn storage_settings(&self, node: &NodeLayout, set: &mut dyn FnMut(&str, &str)) {
        let ClusterSpec { log_dirs, racks, replication_factor, .. } = &self.spec;
        let path = |name: &str| self.node_dir(node.id).join(name).display().to_string();
        let mut dirs = vec![path("data")];
        dirs.extend((2..=*log_dirs).map(|number| path(&format!("data{number}"))));
        set("log.dirs", &dirs.join(","));
        if self.spec.data_dir.is_none() {
            set(TEMPORARY_DIR_KEY, &self.directory.display().to_string());
        }
        if *log_dirs > 1 {
            set("metadata.log.dir", &path("metadata"));
        }
        // The controller chooses the factor for a CreateTopics request that has none.
        if let Some(factor) = replication_factor {
            set("default.replication.factor", &factor.to_string());
        }
        // Controllers need it too, because they decide which replicas are eligible leaders.
        if let Some(min_isr) = self.spec.default_min_isr(self.brokers().count()) {
            set(testkit_model::internal::MIN_ISR_KEY, &min_isr.to_string());
            // A test that kills every broker and starts only the last leader can then still consume.
            set(broker::core::log_manager::LEADER_HIGH_WATERMARKS_KEY, "true");
        }
        if let Some(rack) = testkit_model::internal::rack_in(racks, &self.topology, node.id) {
            set("broker.rack", rack);
        }
        if !node.is_broker {
            return;
        }
        if let Some(factor) = replication_factor {
            set("offsets.topic.replication.factor", &factor.to_string());
            set("transaction.state.log.replication.factor", &factor.to_string());
        }
    }

    /// The id to give every node, or `None` if child processes inherit one from the environment.
    fn cluster_id(&self) -> Result<Option<String>> {
        let spec = &self.spec;
        if self.stored_cluster_id.is_some() {
            return Ok(self.stored_cluster_id.clone());
        }
        if spec.first_port.is_none() && spec.data_dir.is_none() {
            // Ports are reused, so a derived id would not tell two throwaway clusters apart.
            return Ok(Some(Uuid(rand::random()).to_base64()));
        }
        let has_children = matches!(spec.mode, RunMode::Processes(_));
        if has_children && !spec.fault_proxy && std::env::var_os(CLUSTER_ID).is_some() {
            return Ok(None);
        }
        // Behind the proxy each node has different voter addresses and would derive a different id.
        let settings = self.settings(self.nodes.first().context("the cluster has no nodes")?);
        let (config, _) = BrokerConfig::from_settings(&merge([&settings]))?;
        Ok(Some(cluster_id_of(&config)?))
    }

    /// Starts the fault proxy and every node, without waiting for them to become ready.
    pub(crate) fn launch(self) -> Result<Cluster> {
        // The proxy holds a listener and several sockets for each pair of nodes.
        broker::open_files::raise_limit();
        let cluster_id = self.cluster_id()?;
        let (mut settings, mut replication_ports) = (BTreeMap::new(), BTreeMap::new());
        for node in &self.nodes {
            settings.insert(node.id, self.settings(node));
            if node.is_broker {
                replication_ports.insert(node.id, node.replication_port);
            }
        }
        let install = || Mesh::install(&mut settings, &replication_ports);
        let mesh = self.spec.fault_proxy.then(install).transpose()?;
        let mut specs = BTreeMap::new();
        for (id, settings) in settings {
            let mut command = self.namespaces.as_ref().map_or(Vec::new(), |net| net.command(id));
            command.extend_from_slice(&self.spec.wrapper);
            let mut spec = NodeLaunch { settings, dir: self.node_dir(id), command };
            if self.spec.fault_proxy {
                spec.enable_disk_faults()?;
            }
            specs.insert(id, spec);
        }
        let mut supervisor = match &self.spec.mode {
            RunMode::Processes(binary) => {
                let binary = binary.clone().map_or_else(find_binary, Ok)?;
                Supervisor::with_nodes(Hosting::Processes(binary), cluster_id, specs)
            }
            RunMode::RuntimePerNode => {
                Supervisor::with_nodes(Hosting::OneProcess, cluster_id, specs)
            }
            RunMode::SharedRuntime => Supervisor::on_shared_runtime(cluster_id, specs)?,
        };
        if self.spec.fault_proxy {
            supervisor.enable_agents()?;
        }
        let (engine, is_closing) = Default::default();
        let mut cluster = Cluster { supervisor, mesh, engine, is_closing, plan: self };
        for node in cluster.nodes() {
            if cluster.mesh.is_some() {
                // A fault injection run that was killed leaves its disk failures behind.
                cluster.supervisor.repair_disk(node)?;
            }
            cluster.supervisor.start(node)?;
        }
        Ok(cluster)
    }
}

fn validate(spec: &ClusterSpec) -> Result<()> {
    ensure!(
        !spec.network_namespaces || matches!(spec.mode, RunMode::Processes(_)) && !spec.fault_proxy,
        "network namespaces require child processes and cannot be combined with the fault proxy"
    );
    ensure!(
        !(spec.fault_proxy && matches!(spec.quorum, Quorum::Dynamic { .. })),
        "a dynamic quorum cannot use the fault proxy: its voters advertise their own addresses"
    );
    Ok(())
}

fn lay_out(
    spec: &ClusterSpec,
    topology: &Topology,
    first_port: u16,
    namespaces: Option<&NetworkNamespaces>,
) -> Result<Vec<NodeLayout>> {
    let (ids, controllers) = (topology.node_ids(), topology.controller_ids());
    let (first, count) = (usize::from(first_port), ids.len());
    let first_metrics = spec.first_metrics_port.map_or(first + 4 * count, usize::from);
    let port = |port: usize, is_used: bool| {
        let fitted = u16::try_from(port).ok().or((!is_used).then_some(0));
        fitted.with_context(|| format!("port {port} is above 65535; choose a lower first port"))
    };
    let mut nodes = Vec::new();
    for (index, &id) in ids.iter().enumerate() {
        let is_broker = topology.broker_ids().contains(&id);
        let first_port = port(first + 2 * index, true)?;
        let external = ExternalListener::of(spec, index as i32 + 1, first_port)?;
        nodes.push(NodeLayout {
            id,
            is_broker,
            is_controller: controllers.contains(&id),
            host: namespaces.map_or("127.0.0.1".into(), |namespaces| namespaces.address(id)),
            client_port: match external {
                Some(_) => port(first + 5 * count + index, true)?,
                None => first_port,
            },
            external,
            controller_port: port(first + 2 * index + 1, true)?,
            replication_port: port(first + 2 * count + index, is_broker && spec.fault_proxy)?,
            ssl_port: port(first + 3 * count + index, is_broker && spec.encryption.is_some())?,
            metrics_port: port(first_metrics + index, spec.metrics)?,
            supervisor_port: port(first + 6 * count + index, false)?,
        });
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(brokers: i32, quorum: Quorum) -> Plan {
        let spec = ClusterSpec { brokers, quorum, first_port: Some(9092), ..Default::default() };
        Plan::new(&spec).unwrap()
    }

    #[test]
    fn brokers_beyond_the_limit_are_not_controllers() {
        let plan = plan(3, Quorum::Combined { max_controllers: 2 });
        let settings = plan.settings(&plan.nodes[2]);
        assert_eq!(settings["controller.quorum.voters"], "1@127.0.0.1:9093,2@127.0.0.1:9095");
        assert_eq!(settings["listeners"], "PLAINTEXT://127.0.0.1:9096");
        assert!(settings["log.dirs"].ends_with("/node3/data"));
        assert_eq!(plan.nodes[0].replication_port, 9098);
    }

    #[test]
    fn dedicated_controllers_take_the_ports_after_the_brokers() {
        let plan = plan(1, Quorum::Dedicated { controllers: 2 });
        let settings = plan.settings(&plan.nodes[1]);
        assert_eq!(settings["controller.quorum.voters"], "3000@127.0.0.1:9095,3001@127.0.0.1:9097");
        assert_eq!(settings["process.roles"], "controller");
    }

    #[test]
    fn dedicated_controllers_have_the_default_replication_factor() {
        let mut plan = plan(3, Quorum::Dedicated { controllers: 1 });
        plan.spec.replication_factor = Some(3);
        let settings = plan.settings(&plan.nodes[3]);
        assert_eq!(settings["process.roles"], "controller");
        assert_eq!(settings["default.replication.factor"], "3");
    }

    #[test]
    fn three_brokers_and_their_controller_have_a_min_isr_of_two() {
        for (brokers, expected) in [(1, None), (2, None), (3, Some("2")), (5, Some("2"))] {
            let plan = plan(brokers, Quorum::Dedicated { controllers: 1 });
            for node in &plan.nodes {
                let settings = plan.settings(node);
                assert_eq!(settings.get("min.insync.replicas").map(String::as_str), expected);
            }
        }
    }

    #[test]
    fn observers_of_a_dynamic_quorum_get_only_bootstrap_servers() {
        let plan = plan(2, Quorum::Dynamic { initial_voters: 1 });
        let settings = plan.settings(&plan.nodes[1]);
        assert_eq!(settings["controller.quorum.bootstrap.servers"], "127.0.0.1:9093");
        assert!(!settings.contains_key("controller.quorum.voters"));
    }
}
