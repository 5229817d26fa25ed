//! `highwater refkafka`: the commands of `tools/reference-kafka/refkafka` that run a cluster which
//! outlives them. The script documents them.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand, ValueEnum};
use testkit::client::Client;
use testkit::model::driver::NodeOperation;
use testkit::real::internal::{Installation, Launcher, Layout};

use crate::settings::parse_sets;

const LAYOUT_FILE: &str = "cluster.json";
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `refkafka`.
#[derive(Debug, Args)]
pub struct RefkafkaArguments {
    /// The directory of Kafka's jars.
    #[arg(long)]
    libs: PathBuf,
    /// Options of the JVMs.
    #[arg(long, allow_hyphen_values = true)]
    jvm: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create the cluster unless it exists, and start its nodes.
    Up(Up),
    /// Change the state of one node.
    Node {
        #[arg(long)]
        dir: PathBuf,
        node: i32,
        action: NodeAction,
    },
    /// Kill every node.
    Down {
        #[arg(long)]
        dir: PathBuf,
        /// Also remove the cluster's files, and the directory if it is then empty.
        #[arg(long)]
        wipe: bool,
    },
}

#[derive(Debug, Args)]
struct Up {
    #[arg(long)]
    dir: PathBuf,
    #[arg(long, default_value_t = 3)]
    brokers: u8,
    #[arg(long, default_value_t = 0)]
    controllers: u8,
    #[arg(long, default_value_t = 19092, value_parser = clap::value_parser!(u16).range(1..=64_000))]
    port: u16,
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    #[arg(long, value_delimiter = ',')]
    hosts: Option<Vec<String>>,
    #[arg(long)]
    set: Vec<String>,
    #[arg(long)]
    feature: Vec<String>,
    #[arg(long, default_value = "512m")]
    heap: String,
    #[arg(long, default_value = "")]
    exec_prefix: String,
    #[arg(long)]
    racks: bool,
    #[arg(long)]
    no_start: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum NodeAction {
    Start,
    Stop,
    Kill,
    Pause,
    Resume,
    Wipe,
}

pub fn run(arguments: &RefkafkaArguments) -> Result<()> {
    match &arguments.command {
        Command::Up(up) => {
            let path = up.dir.join(LAYOUT_FILE);
            if !path.exists() {
                let launcher = arguments.launcher(&up.dir, up.layout()?)?;
                fs::create_dir_all(&up.dir)?;
                launcher.create(&|_, _| {})?;
                fs::write(path, serde_json::to_vec(&launcher.layout)?)?;
            }
            if up.no_start { Ok(()) } else { start(&arguments.open(&up.dir)?) }
        }
        Command::Node { dir, node, action } => {
            let operation = match action {
                NodeAction::Start => NodeOperation::Start,
                NodeAction::Stop => NodeOperation::Stop,
                NodeAction::Kill => NodeOperation::Kill,
                NodeAction::Pause => NodeOperation::Freeze,
                NodeAction::Resume => NodeOperation::Thaw,
                NodeAction::Wipe => NodeOperation::Wipe,
            };
            arguments.open(dir)?.operate(*node, operation)
        }
        Command::Down { dir, wipe } => {
            let launcher = arguments.open(dir)?;
            launcher.kill_all();
            if *wipe { remove_cluster(&launcher) } else { Ok(()) }
        }
    }
}

/// Removes the cluster's files, and their directory unless the user has others in it.
fn remove_cluster(launcher: &Launcher) -> Result<()> {
    let directory = &launcher.directory;
    launcher.remove_files()?;
    fs::remove_file(directory.join(LAYOUT_FILE))?;
    match fs::remove_dir(directory) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            eprintln!("highwater: {} is kept, because it has other files", directory.display());
            Ok(())
        }
        // The user has made this symbolic link.
        Err(_) if directory.is_symlink() => Ok(()),
        result => result.with_context(|| format!("cannot remove {}", directory.display())),
    }
}

impl RefkafkaArguments {
    fn launcher(&self, dir: &Path, layout: Layout) -> Result<Launcher> {
        let (kafka, directory) = (Installation::at(&self.libs)?, std::path::absolute(dir)?);
        Ok(Launcher { kafka, layout, directory, jvm_options: self.jvm.clone(), process_group: 0 })
    }

    fn open(&self, dir: &Path) -> Result<Launcher> {
        let bytes = fs::read(dir.join(LAYOUT_FILE));
        let bytes = bytes.with_context(|| format!("{} has no cluster", dir.display()))?;
        self.launcher(dir, serde_json::from_slice(&bytes)?)
    }
}

impl Up {
    fn layout(&self) -> Result<Layout> {
        Ok(Layout {
            host: self.host.clone(),
            hosts: self.hosts.clone().filter(|hosts| *hosts != [""]),
            heap: self.heap.clone(),
            racks: self.racks,
            exec_prefix: self.exec_prefix.clone(),
            set: parse_sets(&self.set)?.into_iter().collect(),
            features: self.feature.clone(),
            ..Layout::new(self.brokers.into(), self.controllers.into(), self.port)
        })
    }
}

/// Starts the nodes, and prints the `ready` line once every broker lists all.
fn start(launcher: &Launcher) -> Result<()> {
    let (layout, began) = (&launcher.layout, Instant::now());
    layout.nodes().try_for_each(|node| launcher.operate(node, NodeOperation::Start))?;
    let addresses = Vec::from_iter((1..=layout.brokers).map(|node| layout.address(node)));
    let lists_all = |address: &String| {
        let metadata = Client::connect(address, Duration::from_secs(2))
            .and_then(|mut client| client.metadata());
        metadata.is_ok_and(|metadata| metadata.brokers.len() == addresses.len())
    };
    while !addresses.iter().all(lists_all) {
        let directory = launcher.directory.display();
        ensure!(
            began.elapsed() < READY_TIMEOUT,
            "not ready after {READY_TIMEOUT:?}: see {directory}/node*/log"
        );
        for node in layout.nodes() {
            ensure!(
                launcher.pid(node).is_some(),
                "node {node} ended: see {directory}/node{node}/log"
            );
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    for (node, pid) in layout.nodes().filter_map(|node| Some((node, launcher.pid(node)?))) {
        println!("node {node} pid {} port {}", pid.as_raw_nonzero(), layout.port_of(node));
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("ready bootstrap={} seconds={seconds:.3}", addresses.join(","));
    Ok(())
}
