//! Nodes whose listeners all require authentication, as Highwater or as Apache Kafka.
//!
//! Each of [`USERS`] has the password `NAME-secret` for every mechanism. Nodes log in as `admin`.
//! OAUTHBEARER is enabled only if the nodes use it, and then requires the scope `kafka`.
//! The listeners are named `CLIENT`, which brokers use too, and `CONTROLLER`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use anyhow::ensure;
use tempfile::TempDir;
use testkit::client::{Client, ClientSecurity, ClientTls, Login, Mechanism};
use testkit::real::{Mesh, free_port_range};

use super::certificates::Certificates;
use super::process::{Process, stdout_of};
use super::{BINARY, TIMEOUT, kafka, retry};

pub const USERS: [&str; 3] = ["admin", "alice", "bob"];
/// Settings that enable ACLs, with `admin` as the super user.
pub const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin"),
];
const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

type Settings = BTreeMap<String, String>;

/// The valid login of one of [`USERS`].
pub fn login(mechanism: Mechanism, user: &str) -> Login {
    if mechanism == Mechanism::OAuthBearer {
        return Login::from_jaas(mechanism.name(), &token_jaas(user, "")).expect("a login");
    }
    Login::new(mechanism, user, &format!("{user}-secret"))
}

/// The JAAS configuration of a node or client with unsecured tokens, with further `options`.
pub fn token_jaas(user: &str, options: &str) -> String {
    format!(
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
         unsecuredLoginStringClaim_sub={user} unsecuredLoginStringClaim_scope=kafka \
         unsecuredValidatorRequiredScope=kafka {options};"
    )
}

/// The JAAS configuration of a node.
pub fn node_jaas(mechanism: Mechanism) -> String {
    if mechanism == Mechanism::OAuthBearer {
        return token_jaas("admin", "");
    }
    let (mut module, mut users) = ("scram.ScramLoginModule", String::new());
    if mechanism == Mechanism::Plain {
        module = "plain.PlainLoginModule";
        users = USERS.map(|user| format!(r#" user_{user}="{user}-secret""#)).concat();
    }
    let login = r#"username="admin" password="admin-secret""#;
    format!("org.apache.kafka.common.security.{module} required {login}{users};")
}

/// The `--add-scram` values for [`USERS`].
fn scram_users() -> Vec<String> {
    let credentials = |user| {
        [256, 512].map(|bits| format!("SCRAM-SHA-{bits}=[name={user},password={user}-secret]"))
    };
    USERS.map(credentials).concat()
}

/// How to start the nodes. The default is one Highwater node with SASL_PLAINTEXT.
#[derive(Clone, Copy)]
pub struct Setup<'a> {
    pub nodes: i32,
    /// The protocol of both listeners. With TLS, nodes use the certificate `node`.
    pub protocol: &'a str,
    /// The mechanism between nodes.
    pub mechanism: Mechanism,
    /// Overrides. An empty value removes the key.
    pub settings: &'a [(&'a str, &'a str)],
    /// Environment variables of the nodes.
    pub variables: &'a [(&'a str, &'a str)],
    /// Whether links between nodes pass through the fault proxy.
    pub has_proxy: bool,
    pub is_kafka: bool,
}

impl Default for Setup<'_> {
    fn default() -> Self {
        Setup {
            nodes: 1,
            protocol: "SASL_PLAINTEXT",
            mechanism: Mechanism::Plain,
            settings: &[],
            variables: &[],
            has_proxy: false,
            is_kafka: false,
        }
    }
}

/// Running nodes, with ids from 1. Dropping it kills them.
pub struct Secured {
    processes: BTreeMap<i32, Process>,
    commands: BTreeMap<i32, Command>,
    pub mesh: Option<Mesh>,
    pub certificates: Certificates,
    uses_tls: bool,
    uses_sasl: bool,
    first_port: u16,
    dir: TempDir,
}

impl Secured {
    /// One Highwater node with SASL_PLAINTEXT and these further settings.
    pub fn start(settings: &[(&str, &str)]) -> Secured {
        Secured::with(Setup { settings, ..Setup::default() })
    }

    /// Starts the nodes and waits until each sees all as live.
    pub fn with(setup: Setup<'_>) -> Secured {
        let mut secured = Secured::prepare(setup);
        (1..=setup.nodes).for_each(|node| secured.start_node(node));
        secured.wait_until_all_live();
        secured
    }

    /// Writes the configuration and the initial SCRAM users, and starts nothing.
    pub fn prepare(setup: Setup<'_>) -> Secured {
        let mut secured = Secured {
            processes: BTreeMap::new(),
            commands: BTreeMap::new(),
            mesh: None,
            certificates: Certificates::generate(),
            uses_tls: setup.protocol.ends_with("SSL"),
            uses_sasl: setup.protocol.starts_with("SASL"),
            first_port: free_port_range(4 * setup.nodes as u16).expect("ports"),
            dir: tempfile::tempdir().expect("a directory"),
        };
        let ids = 1..=setup.nodes;
        let mut all = ids.clone().map(|node| (node, secured.settings(node, setup))).collect();
        if setup.has_proxy {
            let ports = ids.map(|node| (node, secured.port(node) + 2)).collect();
            secured.mesh = Some(Mesh::install(&mut all, &ports).expect("a proxy"));
        }
        for (node, settings) in all {
            let file = secured.properties_file(node);
            let lines: Vec<_> =
                settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
            std::fs::write(&file, lines.concat()).expect("written");
            let mut command = match setup.is_kafka {
                true => format_kafka(&file),
                false => format_highwater(Path::new(&settings["log.dirs"]), &settings["node.id"]),
            };
            command.arg(file).envs(setup.variables.iter().copied());
            secured.commands.insert(node, command);
        }
        secured
    }

    fn settings(&self, node: i32, setup: Setup<'_>) -> Settings {
        let (address, controller) = (self.address(node), self.controller_address(node));
        let voters = (1..=setup.nodes).map(|id| format!("{id}@{}", self.controller_address(id)));
        let (protocol, replicas) = (setup.protocol, setup.nodes);
        let mut text = format!(
            "node.id={node}
             process.roles=broker,controller
             listeners=CLIENT://{address},CONTROLLER://{controller}
             advertised.listeners=CLIENT://{address}
             listener.security.protocol.map=CLIENT:{protocol},CONTROLLER:{protocol}
             inter.broker.listener.name=CLIENT
             controller.listener.names=CONTROLLER
             controller.quorum.voters={}
             log.dirs={}
             default.replication.factor={replicas}
             offsets.topic.replication.factor={replicas}
             offsets.topic.num.partitions=1
             transaction.state.log.replication.factor={replicas}
             transaction.state.log.min.isr=1
             transaction.state.log.num.partitions=1
             group.initial.rebalance.delay.ms=0\n",
            voters.collect::<Vec<_>>().join(","),
            self.dir.path().join(node.to_string()).display(),
        );
        if !setup.is_kafka {
            text += &format!("highwater.metrics.listener={}\n", self.metrics_address(node));
        }
        if self.uses_tls {
            text += "ssl.keystore.type=PEM\nssl.truststore.type=PEM\n";
            text += &format!("ssl.keystore.location={}\n", self.certificates.text("node.pem"));
            text += &format!("ssl.truststore.location={}\n", self.certificates.text("ours.pem"));
        }
        if self.uses_sasl {
            let enabled = match setup.mechanism {
                Mechanism::OAuthBearer => Mechanism::SUPPORTED,
                _ => &Mechanism::WITH_PASSWORD,
            };
            let names: Vec<_> = enabled.iter().map(|mechanism| mechanism.name()).collect();
            text += &format!("sasl.enabled.mechanisms={}\n", names.join(","));
            for (listener, role) in [("client", "inter.broker"), ("controller", "controller")] {
                text += &format!("sasl.mechanism.{role}.protocol={}\n", setup.mechanism);
                for &mechanism in enabled {
                    let (name, jaas) = (mechanism.name().to_lowercase(), node_jaas(mechanism));
                    text += &format!("listener.name.{listener}.{name}.sasl.jaas.config={jaas}\n");
                }
            }
        }
        let mut settings = broker::config::properties::parse(&text).expect("properties");
        settings.extend(setup.settings.iter().map(|(key, value)| ((*key).into(), (*value).into())));
        settings.retain(|_, value| !value.is_empty());
        settings
    }

    pub fn properties_file(&self, node: i32) -> PathBuf {
        self.dir.path().join(format!("{node}.properties"))
    }

    /// Starts a node, after killing its previous process.
    pub fn start_node(&mut self, node: i32) {
        self.kill(node);
        self.processes.insert(node, Process::spawn(self.commands.get_mut(&node).expect("a node")));
    }

    pub fn kill(&mut self, node: i32) {
        self.processes.remove(&node);
    }

    pub fn process(&mut self, node: i32) -> &mut Process {
        self.processes.get_mut(&node).expect("a running node")
    }

    /// Waits until each running node sees as many live brokers as are running.
    pub fn wait_until_all_live(&mut self) {
        for node in self.processes.keys().copied().collect::<Vec<_>>() {
            retry("all brokers to be live", || {
                assert!(!self.process(node).has_exited(), "{}", self.process(node).output());
                let live =
                    self.connect(node, &login(Mechanism::Plain, "admin"))?.metadata()?.brokers;
                ensure!(live.len() == self.processes.len(), "{}", self.process(node).output());
                Ok(())
            });
        }
    }

    fn port(&self, node: i32) -> u16 {
        self.first_port + 4 * (node - 1) as u16
    }

    pub fn address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    pub fn controller_address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", self.port(node) + 1)
    }

    pub fn metrics_address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", self.port(node) + 3)
    }

    /// Connects with `login`, or with the nodes' certificate if the protocol is SSL.
    pub fn connect(&self, node: i32, login: &Login) -> anyhow::Result<Client> {
        let mut security = ClientSecurity::default();
        security.login = self.uses_sasl.then(|| login.clone());
        security.tls = self.uses_tls.then(|| self.tls((!self.uses_sasl).then_some("node")));
        Client::connect_with(&self.address(node), TIMEOUT, &security)
    }

    /// A connection to node 1 as one of [`USERS`].
    pub fn client(&self, user: &str) -> Client {
        self.connect(1, &login(Mechanism::Plain, user)).expect("an authenticated client")
    }

    /// Client TLS, with the named certificate if there is one.
    pub fn tls(&self, certificate: Option<&str>) -> ClientTls {
        let key_store = certificate.map(|name| self.certificates.path(&format!("{name}.pem")));
        ClientTls::from_files(&self.certificates.path("ours.pem"), key_store.as_deref())
            .expect("TLS")
    }
}

fn format_highwater(dir: &Path, node: &str) -> Command {
    const FILE: &str = "__cluster_metadata-0/initial-scram-users";
    // Deriving the credentials is slow in a debug build.
    static USERS_FILE: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let dir = tempfile::tempdir().expect("a directory");
        broker::host::write_bootstrap_credentials(dir.path(), &scram_users()).expect("users");
        std::fs::read(dir.path().join(FILE)).expect("the initial users")
    });
    std::fs::create_dir_all(dir.join(FILE).parent().expect("a parent")).expect("a directory");
    std::fs::write(dir.join(FILE), &*USERS_FILE).expect("written");
    let meta = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={node}\n");
    std::fs::write(dir.join("meta.properties"), meta).expect("written");
    let mut command = Command::new(BINARY);
    command.arg("serve").env("CLUSTER_ID", CLUSTER_ID);
    command
}

fn format_kafka(file: &Path) -> Command {
    let mut format = kafka::java();
    format.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]).arg(file);
    stdout_of(format.args(scram_users().iter().flat_map(|user| ["--add-scram", user])));
    let mut command = kafka::java();
    command.args(["-Xmx512m", "kafka.Kafka"]);
    command
}
