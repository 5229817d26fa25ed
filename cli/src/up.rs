//! `highwater up`: turns the options into a [`ClusterSpec`] and prints the cluster's progress.

use std::io::{ErrorKind, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use controller::rpc::WaitLog;
use testkit::real::control::DEFAULT_ADDRESS;
use testkit::real::foreground::{self, Observer, Ready};
use testkit::real::{ClusterSpec, NodeId, Quorum, RunMode};

use crate::settings::parse_sets;
use crate::{logging, signals};

/// Maps port 9092 to 9404, the customary port of the Prometheus JMX exporter.
const METRICS_PORT_OFFSET: u16 = 312;
/// Keys that `up` generates, so `--set` cannot override them.
const GENERATED_KEYS: [&str; 6] =
    ["broker.id", "controller.quorum.voters", "log.dir", "log.dirs", "node.id", "process.roles"];

/// Options of `up`.
#[derive(Debug, Clone, Args)]
pub struct UpArguments {
    /// Number of brokers.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(i32).range(1..=100))]
    brokers: i32,
    /// Number of dedicated controllers; with 0, the first five brokers are also controllers.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i32).range(0..=9))]
    controllers: i32,
    /// Port of the first broker; each node uses two consecutive ports.
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Metrics port of the first node, one port per node; 0 disables metrics (default: --port + 312)
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    /// Keep data in this directory across restarts (default: a temporary directory)
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Rack names, assigned to brokers round-robin.
    #[arg(long, value_delimiter = ',', value_name = "A,B,C")]
    racks: Vec<String>,
    /// Set a Kafka configuration key on every node (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
    /// Run each node as a child process.
    #[arg(long)]
    processes: bool,
    /// Run `highwater check` in the background and report violations on standard error.
    #[arg(long)]
    check: bool,
    /// Enable the HTTP API for cluster inspection and fault injection, on 127.0.0.1:9080 unless an
    /// address or a loopback port is given.
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1, default_missing_value = DEFAULT_ADDRESS)]
    control: Option<String>,
    /// Print only the `ready` line and, with --processes, the process ids.
    #[arg(long)]
    quiet: bool,
}

/// Runs the cluster until SIGINT or SIGTERM.
pub fn run(arguments: &UpArguments) -> Result<()> {
    logging::start(&format!("error,{}=warn,broker::core::dynamic_config=warn", WaitLog::TARGET));
    let spec = arguments.spec()?;
    let stop = signals::shutdown_channel()?;
    foreground::run(&spec, arguments.control.as_deref(), &stop, &mut Console(arguments))
}

impl UpArguments {
    fn spec(&self) -> Result<ClusterSpec> {
        let nodes = u16::try_from(self.brokers + self.controllers)?;
        ensure!(
            self.port.checked_add(2 * nodes).is_some(),
            "--port {}: the cluster needs {} ports, and there are none above 65535",
            self.port,
            2 * nodes
        );
        ensure!(self.racks.iter().all(|rack| !rack.is_empty()), "--racks: a rack name is empty");
        let mut spec = ClusterSpec::default();
        spec.settings = parse_sets(&self.sets)?;
        if let Some(key) = GENERATED_KEYS.iter().find(|key| spec.settings.contains_key(**key)) {
            bail!("--set {key}: `up` generates this key for each node; use `serve` to set it");
        }
        if !spec.settings.contains_key("highwater.metrics.listener") && self.metrics_port != Some(0)
        {
            spec.metrics = true;
            spec.first_metrics_port = Some(self.first_metrics_port(nodes)?);
        }
        spec.brokers = self.brokers;
        spec.quorum = match self.controllers {
            0 => Quorum::Combined { max_controllers: 5 },
            controllers => Quorum::Dedicated { controllers },
        };
        spec.fault_proxy = self.control.is_some();
        spec.mode = match (self.processes, spec.fault_proxy) {
            (true, _) => RunMode::Processes(Some(std::env::current_exe()?)),
            (false, true) => RunMode::RuntimePerNode,
            (false, false) => RunMode::SharedRuntime,
        };
        spec.first_port = Some(self.port);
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
            first > last_node_port || first + nodes <= self.port,
            "--metrics-port {first}: the metrics ports (one per node) overlap the nodes' ports {} \
             to {last_node_port}",
            self.port
        );
        Ok(first)
    }
}

/// Prints progress. Scripts parse the `node` and `ready` lines, so their format is stable.
struct Console<'a>(&'a UpArguments);

impl Observer for Console<'_> {
    fn warning(&mut self, warning: &str) {
        eprintln!("highwater: {warning}");
    }

    fn waiting(&mut self, wait: &str) {
        eprintln!("highwater: {wait}");
    }

    fn spawned(&mut self, node: NodeId, pid: u32, client_port: Option<u16>) -> Result<()> {
        let port = client_port.map_or("-".to_owned(), |port| port.to_string());
        print(&format!("node {node} pid {pid} port {port}\n"))
    }

    fn ready(&mut self, ready: &Ready<'_>) -> Result<()> {
        let bootstrap = ready.brokers.join(",");
        let mut text = format!("ready bootstrap={bootstrap}\n");
        if self.0.check {
            crate::check::spawn_background(bootstrap);
        }
        if !self.0.quiet {
            logging::show_events(true);
            let first = &ready.brokers[0];
            text += &format!("  produce: echo hello | kcat -b {first} -t greetings -P\n");
            text += &format!("  consume: kcat -b {first} -t greetings -C -o beginning -e\n");
            if !ready.metrics_urls.is_empty() {
                text += &format!("  metrics: {}\n", ready.metrics_urls.join(" "));
            }
            text += &format!("  data in {}, Ctrl-C stops the cluster\n", ready.data_dir.display());
            if let Some(address) = ready.control {
                text += &format!(
                    "  control: http://{address}/cluster, highwater describe --control {address}\n"
                );
            }
        }
        print(&text)
    }

    fn stopping(&mut self) {
        logging::show_events(false);
    }

    fn exited(&mut self, node: NodeId, error: Option<&str>) {
        match error {
            Some(error) => eprintln!("highwater: node {node} failed and is stopped: {error}"),
            None => eprintln!("highwater: node {node} exited"),
        }
    }
}

fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        // The cluster keeps running when a reader such as `head -1` exits.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => Ok(result?),
    }
}
