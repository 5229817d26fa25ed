//! `highwater up`: turns the options into a [`ClusterSpec`] and prints the cluster's progress.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use controller::internal::{KAFKA_VERSION_KEY, RULES_KEY, kafka_version_of, rules_of};
use controller::rpc::WaitLog;
use protocol::KafkaVersion;
use replication::Rules;
use serde_json::{Map, Value, json};
use testkit::invariants::Violation;
use testkit::model::Preset;
use testkit::model::Topology;
use testkit::model::internal::check_racks;
use testkit::real::control::{ControlToken, DEFAULT_ADDRESS, Site};
use testkit::real::follow::SharedCluster;
use testkit::real::foreground::{self, Observer, Ready};
use testkit::real::{ClusterSpec, NodeId, Quorum, RunMode};

use crate::bugs::RulesArgument;
use crate::output::Stdout;
use crate::settings::SettingsArguments;
use crate::{advertise_file, logging, signals};

/// Maps port 9092 to 9404, the customary port of the Prometheus JMX exporter.
const METRICS_PORT_OFFSET: u16 = 312;
/// Keys that `up` generates, so the user cannot set them.
pub const GENERATED_KEYS: [&str; 6] =
    ["broker.id", "controller.quorum.voters", "log.dir", "log.dirs", "node.id", "process.roles"];

/// Options that configure the nodes that `up` starts itself.
const LOCAL_OPTIONS: [&str; 12] = [
    "preset",
    "rules",
    "kafka_version",
    "port",
    "metrics_port",
    "bind",
    "advertise",
    "advertise_file",
    "racks",
    "config_files",
    "sets",
    "processes",
];

/// Options of `up`.
#[derive(Debug, Clone, Args)]
pub struct UpArguments {
    /// Number of brokers.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(i32).range(1..=100))]
    brokers: i32,
    /// Number of dedicated controllers; with 0, the first five brokers are also controllers
    /// (default: 0, or 1 with --preset fast)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..=9))]
    controllers: Option<i32>,
    /// `fast`: short timeouts and a dedicated controller, for failure tests; --set overrides it.
    #[arg(long, value_name = "NAME")]
    preset: Option<Preset>,
    #[command(flatten)]
    rules: RulesArgument,
    /// Show clients the API versions and features of this release of Apache Kafka, such as 3.9.
    #[arg(long, value_name = "VERSION")]
    kafka_version: Option<KafkaVersion>,
    /// Port of the first broker; each node uses two consecutive ports. 0 picks free ports.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// Metrics port of the first node, one port per node; 0 disables metrics (default: --port + 312,
    /// or free ports with --port 0; none with authentication or an authorizer)
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    /// Interface of the client and metrics ports; use 0.0.0.0 in a container.
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    bind: IpAddr,
    /// Addresses that clients are sent to: a host, or one HOST:PORT per broker if ports are mapped.
    #[arg(long, value_delimiter = ',', value_name = "HOST[:PORT],...")]
    advertise: Vec<String>,
    /// Wait for this file, and read the value of --advertise from it.
    #[arg(long, value_name = "FILE", conflicts_with = "advertise")]
    advertise_file: Option<PathBuf>,
    /// Start no nodes; supervise those that connect to this address with `serve --supervisor`.
    #[arg(long, value_name = "HOST:PORT", requires = "control", conflicts_with_all = LOCAL_OPTIONS)]
    remote: Option<String>,
    /// Keep data in this directory across restarts (default: a temporary directory)
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Rack names for the brokers in turn, and again for the dedicated controllers; ID=NAME names one
    /// node's rack.
    #[arg(long, value_delimiter = ',', value_name = "A,B,C")]
    racks: Vec<String>,
    #[command(flatten)]
    settings: SettingsArguments,
    /// Run each node as a child process.
    #[arg(long)]
    processes: bool,
    /// Run `highwater check` in the background and report violations on standard error.
    #[arg(long)]
    check: bool,
    /// Enable the HTTP API for cluster inspection and fault injection, on 127.0.0.1:9080 unless an
    /// address or a loopback port is given. 0 picks a free port. To require a token, set
    /// HIGHWATER_CONTROL_TOKEN or HIGHWATER_CONTROL_TOKEN_FILE. Otherwise, a cluster with
    /// authentication or an authorizer generates one.
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1, default_missing_value = DEFAULT_ADDRESS)]
    control: Option<String>,
    /// Follow the cluster live in a browser. Implies --control, and shares its address.
    #[arg(long)]
    lab: bool,
    /// Print only the `ready` line and, with --processes, the process ids.
    #[arg(long)]
    quiet: bool,
    /// Print one line of JSON with the addresses when ready, and nothing else on standard output.
    #[arg(long)]
    json: bool,
    /// Shut down when standard input closes, for example because the parent process died.
    #[arg(long)]
    while_stdin: bool,
}

/// Runs the cluster until SIGINT, SIGTERM, SIGHUP or, if requested, the end of standard input.
pub fn run(arguments: &UpArguments) -> Result<()> {
    let warning = [
        WaitLog::TARGET,
        "broker::core::dynamic_config",
        "broker::core::log_reporter",
        "controller::rpc::admission",
        "controller::state::recovery",
        "storage::log::copied",
        "storage::log::damage",
        "storage::log::migration",
        "storage::log::open",
        "storage::log::recovery",
        "storage::log_dir::load",
        "storage::own_files",
    ];
    logging::start(&format!("error,{}", warning.map(|logger| format!("{logger}=warn")).join(",")));
    let mut spec = arguments.spec()?;
    let stop = signals::shutdown_channel(arguments.while_stdin)?;
    if let Some(file) = &arguments.advertise_file {
        let Some(advertised) = advertise_file::wait(file, &stop, &report)? else { return Ok(()) };
        spec.advertised = advertised;
    }
    let rules = spec.remote.is_none().then(|| rules_of(&spec.settings));
    let mut console = Console {
        arguments,
        rules,
        kafka_version: kafka_version_of(&spec.settings),
        pids: Map::new(),
        warnings: Vec::new(),
        violations: None,
        token: None,
        lab: None,
    };
    foreground::run(&spec, arguments.control(), &stop, &mut console)
}

impl UpArguments {
    /// The address of the control API and the lab.
    fn control(&self) -> Option<&str> {
        let implied = if self.port == 0 { "0" } else { DEFAULT_ADDRESS };
        self.control.as_deref().or(self.lab.then_some(implied))
    }

    fn spec(&self) -> Result<ClusterSpec> {
        let controllers = self.controllers.or(self.preset.map(Preset::dedicated_controllers));
        let controllers = controllers.unwrap_or(0);
        let nodes = u16::try_from(self.brokers + controllers)?;
        ensure!(
            self.port.checked_add(2 * nodes).is_some(),
            "--port {}: the cluster needs {} ports, and there are none above 65535",
            self.port,
            2 * nodes
        );
        let ids = Topology::dedicated(self.brokers, controllers).node_ids();
        check_racks(&self.racks, &ids).map_err(|problem| anyhow::anyhow!("--racks: {problem}"))?;
        let mut spec = ClusterSpec::default();
        let settings = self.settings.read()?;
        if let Some(origin) = GENERATED_KEYS.iter().find_map(|key| settings.origin(key)) {
            bail!("{origin}: `up` generates this key for each node; use `serve` to set it");
        }
        spec.settings.clone_from(&settings.values);
        if let Some(rules) = self.rules.selected {
            if let Some(origin) = settings.origin(RULES_KEY) {
                bail!("--rules and {origin} do the same; remove one");
            }
            spec.settings.insert(RULES_KEY.to_owned(), rules.to_string());
        }
        if let Some(version) = self.kafka_version {
            if let Some(origin) = settings.origin(KAFKA_VERSION_KEY) {
                bail!("--kafka-version and {origin} do the same; remove one");
            }
            spec.settings.insert(KAFKA_VERSION_KEY.to_owned(), version.to_string());
        }
        if !spec.settings.contains_key("highwater.metrics.listener") && self.metrics_port != Some(0)
        {
            spec.metrics = true;
            spec.metrics_by_default = self.metrics_port.is_none();
            if self.port != 0 || self.metrics_port.is_some() {
                spec.first_metrics_port = Some(self.first_metrics_port(nodes)?);
            }
        }
        if let Some(preset) = self.preset {
            spec.apply_preset(preset);
        }
        spec.brokers = self.brokers;
        spec.quorum = match controllers {
            0 => Quorum::Combined { max_controllers: 5 },
            controllers => Quorum::Dedicated { controllers },
        };
        spec.fault_proxy = self.control().is_some();
        if spec.fault_proxy {
            spec.control_token = ControlToken::from_env()?;
        }
        spec.mode = match (self.processes, spec.fault_proxy) {
            (true, _) => RunMode::Processes(Some(std::env::current_exe()?)),
            (false, true) => RunMode::RuntimePerNode,
            (false, false) => RunMode::SharedRuntime,
        };
        spec.first_port = (self.port != 0).then_some(self.port);
        (spec.bind, spec.advertised) = (self.bind, self.advertise.clone());
        spec.remote = self.remote.clone();
        spec.metrics &= self.remote.is_none();
        spec.data_dir = self.data.clone();
        spec.racks = self.racks.clone();
        spec.replication_factor = Some(self.brokers.min(3));
        Ok(spec)
    }

    fn first_metrics_port(&self, nodes: u16) -> Result<u16> {
        let first = self.metrics_port.or(self.port.checked_add(METRICS_PORT_OFFSET));
        let first = first.filter(|first| first.checked_add(nodes).is_some()).context(
            "the metrics ports would exceed 65535; choose a lower --metrics-port, or 0 to disable",
        )?;
        let last_node_port = self.port + 2 * nodes - 1;
        ensure!(
            self.port == 0 || first > last_node_port || first + nodes <= self.port,
            "--metrics-port {first}: the metrics ports (one per node) overlap the nodes' ports {} \
             to {last_node_port}",
            self.port
        );
        Ok(first)
    }
}

/// Prints progress. Scripts parse the `node`, `ready` and JSON lines, so their format is stable.
struct Console<'a> {
    arguments: &'a UpArguments,
    /// Remote nodes have their own settings.
    rules: Option<Rules>,
    kafka_version: Option<KafkaVersion>,
    /// The process id of each node, for the JSON line.
    pids: Map<String, Value>,
    /// The warnings so far, for the JSON line.
    warnings: Vec<String>,
    /// Where `--check` reports to the lab.
    violations: Option<mpsc::Sender<Violation>>,
    /// The token that the cluster has generated. One that the user has chosen is never printed.
    token: Option<ControlToken>,
    /// The lab's address, once the cluster is ready.
    lab: Option<SocketAddr>,
}

impl Observer for Console<'_> {
    fn warning(&mut self, warning: &str) {
        report(warning);
        self.warnings.push(warning.to_owned());
    }

    fn waiting(&mut self, wait: &str) {
        report(wait);
    }

    fn spawned(&mut self, node: NodeId, pid: u32, client_port: Option<u16>) -> Result<()> {
        if self.arguments.json {
            self.pids.insert(node.to_string(), pid.into());
            return Ok(());
        }
        let port = client_port.map_or("-".to_owned(), |port| port.to_string());
        Ok(writeln!(Stdout, "node {node} pid {pid} port {port}")?)
    }

    fn site(&mut self, cluster: SharedCluster) -> Result<Option<Site>> {
        if !self.arguments.lab {
            return Ok(None);
        }
        let (sender, violations) = mpsc::channel();
        self.violations = Some(sender);
        lab::host::live_site(cluster, violations).map(Some)
    }

    fn token_generated(&mut self, token: &ControlToken, file: Option<&Path>) {
        let place = file.map_or(String::new(), |file| format!("; it is in {}", file.display()));
        report(&format!(
            "the cluster has authentication or an authorizer, so the control API requires a \
             token{place}"
        ));
        self.token = Some(token.clone());
        if let Some(address) = self.lab
            && !self.arguments.json
        {
            // The earlier URL has stopped working. A closed standard output must not stop the cluster.
            let _ = writeln!(Stdout, "ready lab={}", lab_url(address, Some(token)));
        }
    }

    fn ready(&mut self, ready: &Ready<'_>) -> Result<()> {
        let bootstrap = ready.brokers.join(",");
        let mut text = format!("ready bootstrap={bootstrap}\n");
        self.lab = ready.control.filter(|_| self.arguments.lab);
        let lab = self.lab.map(|address| lab_url(address, self.token.as_ref()));
        if let Some(url) = &lab {
            text += &format!("ready lab={url}\n");
        }
        if self.arguments.check {
            crate::check::spawn_background(ready, self.violations.take());
        }
        if !self.arguments.quiet {
            logging::show_events(true);
        }
        if self.arguments.json {
            let line = json!({
                "bootstrap": bootstrap,
                "control": ready.control.map(|address| address.to_string()),
                "token": self.token.as_ref().map(ControlToken::expose),
                "lab": lab,
                "metrics": ready.metrics_urls,
                "data_dir": ready.data_dir.to_string_lossy(),
                "pids": self.pids,
                "warnings": self.warnings,
                "rules": self.rules,
                "kafka_version": self.kafka_version.map(|version| version.to_string()),
            });
            return Ok(writeln!(Stdout, "{line}")?);
        }
        if !self.arguments.quiet {
            let first = &ready.brokers[0];
            let login = if ready.is_secured { " --command-config client.properties" } else { "" };
            let topic = format!("--bootstrap-server {first}{login} --topic greetings");
            text += &format!("  produce: echo hello | highwater produce {topic}\n");
            text += &format!("  consume: highwater consume {topic} --from-beginning\n");
            if !ready.metrics_urls.is_empty() {
                text += &format!("  metrics: {}\n", ready.metrics_urls.join(" "));
            }
            if let Some(rules) = self.rules.filter(|rules| *rules != Rules::HIGHWATER) {
                text += &format!("  rules:   {}\n", rules.title());
            }
            if let Some(version) = self.kafka_version {
                text += &format!("  version: the APIs of Kafka {version}\n");
            }
            if lab.is_none() {
                text += "  lab:     add --lab to watch replication in a browser\n";
            }
            text += &format!("  data in {}, Ctrl-C stops the cluster\n", ready.data_dir.display());
            if let Some(address) = ready.control {
                // Unlike a URL, this command also works if the API requires a token.
                text += &format!("  control: highwater describe --control {address}\n");
            }
        }
        Ok(Stdout.write_all(text.as_bytes())?)
    }

    fn stopping(&mut self) {
        logging::show_events(false);
    }

    fn exited(&mut self, node: NodeId, error: Option<&str>) {
        match error {
            Some(error) => report(&format!("node {node} failed and is stopped: {error}")),
            None => report(&format!("node {node} exited")),
        }
    }
}

/// A browser cannot open the wildcard address.
fn lab_url(mut address: SocketAddr, token: Option<&ControlToken>) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    match token {
        Some(token) => format!("http://{address}/?token={}", token.expose()),
        None => format!("http://{address}"),
    }
}

fn report(message: &str) {
    eprintln!("highwater: {message}");
}
