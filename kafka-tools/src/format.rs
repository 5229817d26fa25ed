//! `kafka-storage`: formats and inspects a node's directories.
//!
//! A node formats its own directories when it first starts. This tool serves start scripts that
//! were written for Kafka, and stores the cluster id, initial voters and first SCRAM users.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use broker::config::{BrokerConfig, Endpoint, merge};
use broker::host::{INITIAL_VOTERS_FILE, stored_cluster_id, write_bootstrap_credentials};
use broker::internal::config_without_credentials;
use clap::{ArgGroup, Args, Subcommand};
use protocol::Uuid;
use storage::checkpoint::{META_PROPERTIES, read_meta_properties};
use storage::{Identity, LogDir, RealDisk};
use testkit_client::address_of;

use crate::invocation::Context;
use crate::settings::Properties;
use crate::table::join;

/// The `metadata.version` that a node reports.
const METADATA_VERSION: &str = "4.4-IV2";

/// Format or inspect the directories of a node.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print a random cluster id
    RandomUuid,
    /// Show the node's directories and their identity
    Info {
        /// The node's properties file
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Write the cluster id and node id to the node's directories
    Format(FormatOptions),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("quorum")))]
struct FormatOptions {
    /// The node's properties file
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// The cluster id
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: String,
    /// Skip directories that are already formatted
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// A user to create with the cluster (repeatable)
    #[arg(short = 'S', long, value_name = "SCRAM-SHA-256=[name=USER,password=TEXT]")]
    add_scram: Vec<String>,
    /// Make this controller the only initial voter
    #[arg(short, long, group = "quorum")]
    standalone: bool,
    /// The initial voters, separated by commas
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY_ID", group = "quorum")]
    initial_controllers: Option<String>,
    /// Join an existing quorum
    #[arg(short = 'N', long, group = "quorum")]
    no_initial_controllers: bool,
    /// Accepted for compatibility; the features are always those of Kafka 4.4
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// Never quoted in an error, because they may be the rest of a password.
    #[arg(hide = true)]
    stray: Vec<String>,
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    match &options.command {
        Command::RandomUuid => Ok(writeln!(context.out, "{}", random_uuid())?),
        Command::Info { config } => info(&read_config(config)?, context.out),
        Command::Format(options) => format(options, context.out),
    }
}

/// An id that does not start with a dash, which would look like an option.
pub fn random_uuid() -> Uuid {
    let mut ids = std::iter::repeat_with(|| Uuid(rand::random()));
    ids.find(|id| !id.to_base64().starts_with('-')).unwrap_or_default()
}

pub(crate) fn read_config(path: &Path) -> Result<BrokerConfig> {
    let settings = merge([&Properties::load(Some(path), &[])?.0]);
    config_without_credentials(&settings).with_context(|| path.display().to_string())
}

/// The node's directories. The first holds the metadata log, if the node is a controller.
fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut dirs = vec![config.log.metadata_dir.clone()];
    dirs.extend(config.log.dirs.iter().filter(|dir| **dir != config.log.metadata_dir).cloned());
    dirs
}

fn format(options: &FormatOptions, out: &mut dyn Write) -> Result<()> {
    ensure!(options.stray.is_empty(), "an argument belongs to no option; quote values with spaces");
    let cluster_id = &options.cluster_id;
    let is_plain = |c: char| c.is_ascii_graphic() && c != '\\';
    ensure!(
        !cluster_id.is_empty() && cluster_id.chars().all(is_plain),
        "--cluster-id {cluster_id:?} is invalid; `kafka-storage random-uuid` prints a valid one"
    );
    let config = read_config(&options.config)?;
    let (voters, voter_directory_id) = initial_voters(options, &config)?;
    let mut dirs = directories(&config);
    // This rejects Kafka's data by the node's own rule, which depends on its roles.
    stored_cluster_id(&config)?;
    for dir in dirs.clone() {
        let Some(meta) = read_meta_properties(&RealDisk, &dir)? else { continue };
        let path = dir.display();
        ensure!(
            options.ignore_formatted,
            "Log directory {path} is already formatted. Use --ignore-formatted to skip it."
        );
        ensure!(
            meta.cluster_id == *cluster_id && meta.node_id == config.node_id,
            "{path} belongs to node {} of cluster {}, not node {} of cluster {cluster_id}",
            meta.node_id,
            meta.cluster_id,
            config.node_id
        );
        dirs.retain(|other| *other != dir);
    }
    if dirs.is_empty() {
        writeln!(out, "All of the log directories are already formatted.")?;
    }
    if let Some(version) = options.release_version.as_ref().filter(|one| !one.starts_with("4.4")) {
        eprintln!("WARN --release-version {version} has no effect; using {METADATA_VERSION}");
    }
    let identity = Identity { cluster_id: cluster_id.clone(), node_id: config.node_id };
    for dir in dirs {
        let is_metadata_dir = dir == config.log.metadata_dir;
        let id = voter_directory_id.filter(|_| is_metadata_dir).unwrap_or_else(random_uuid);
        let _lock = LogDir::open(&RealDisk, &dir, &identity, id)?;
        let mut kind = "data";
        if is_metadata_dir {
            kind = if voters.is_some() { "dynamic metadata voter" } else { "metadata" };
            if let Err(error) = write_bootstrap(&dir, &options.add_scram, voters.as_deref()) {
                // Otherwise `--ignore-formatted` would skip the incomplete directory next time.
                std::fs::remove_file(dir.join(META_PROPERTIES))?;
                return Err(error);
            }
        }
        let path = dir.display();
        writeln!(
            out,
            "Formatting {kind} directory {path} with metadata.version {METADATA_VERSION}."
        )?;
    }
    Ok(())
}

/// Stores what the first controller needs to found the cluster.
fn write_bootstrap(dir: &Path, add_scram: &[String], voters: Option<&str>) -> Result<()> {
    write_bootstrap_credentials(dir, add_scram).context("--add-scram")?;
    let Some(voters) = voters else { return Ok(()) };
    let path = dir.join(INITIAL_VOTERS_FILE);
    std::fs::write(&path, voters).with_context(|| format!("cannot write {}", path.display()))
}

/// Where other nodes reach this one's controller, if it has one.
pub(crate) fn controller_endpoint(config: &BrokerConfig) -> Option<Endpoint> {
    let advertised = config.listeners.advertised_controller.as_ref();
    let mut endpoint = advertised.or(config.listeners.controller.first())?.clone();
    if matches!(endpoint.host.as_str(), "" | "0.0.0.0" | "::") {
        endpoint.host = "localhost".to_owned();
    }
    Some(endpoint)
}

/// The voters as `ID@HOST:PORT,...`, and the directory id that the options give this node.
fn initial_voters(
    options: &FormatOptions,
    config: &BrokerConfig,
) -> Result<(Option<String>, Option<Uuid>)> {
    if options.standalone {
        let own = controller_endpoint(config);
        let own = own.context("--standalone needs process.roles to include controller")?;
        let address = address_of(&own.host, own.port.into());
        return Ok((Some(format!("{}@{address}", config.node_id)), None));
    }
    let Some(list) = &options.initial_controllers else { return Ok((None, None)) };
    let (mut voters, mut own_id) = (Vec::new(), None);
    for entry in list.split(',').map(str::trim) {
        let parse = || {
            let (voter, directory_id) = entry.rsplit_once(':')?;
            let (id, address) = voter.split_once('@')?;
            address.rsplit_once(':')?.1.parse::<u16>().ok()?;
            Some((voter, id.parse::<i32>().ok()?, Uuid::from_base64(directory_id)?))
        };
        let Some((voter, id, directory_id)) = parse() else {
            bail!("--initial-controllers {entry}: expected ID@HOST:PORT:DIRECTORY_ID");
        };
        if id == config.node_id.get() {
            own_id = Some(directory_id);
        }
        voters.push(voter);
    }
    Ok((Some(voters.join(",")), own_id))
}

fn info(config: &BrokerConfig, out: &mut dyn Write) -> Result<()> {
    let (mut found, mut problems, mut first) = (Vec::new(), Vec::new(), None);
    let mut dirs = directories(config);
    dirs.sort();
    for dir in dirs {
        let path = dir.display().to_string();
        if !dir.exists() {
            problems.push(format!("{path} does not exist"));
            continue;
        }
        match read_meta_properties(&RealDisk, &dir) {
            Ok(Some(meta))
                if first.get_or_insert_with(|| meta.clone()).cluster_id != meta.cluster_id =>
            {
                problems.push("Mismatched cluster IDs between storage directories.".to_owned());
            }
            Ok(Some(_)) => {}
            Ok(None) => problems.push(format!("{path} is not formatted.")),
            Err(error) => problems.push(error.to_string()),
        }
        found.push(path);
    }
    print_list(out, ["Found log directory", "Found log directories"], &found)?;
    if let Some(meta) = first {
        let (cluster, directory, node) = (meta.cluster_id, meta.directory_id, meta.node_id);
        writeln!(
            out,
            "Found metadata: {{cluster.id={cluster}, directory.id={directory}, node.id={node}, version=1}}\n"
        )?;
    }
    print_list(out, ["Found problem", "Found problems"], &problems)?;
    ensure!(problems.is_empty(), "the directories are not ready");
    Ok(())
}

fn print_list(out: &mut dyn Write, [one, many]: [&str; 2], items: &[String]) -> Result<()> {
    if !items.is_empty() {
        writeln!(
            out,
            "{}:\n  {}\n",
            if items.len() == 1 { one } else { many },
            join(items, "\n  ")
        )?;
    }
    Ok(())
}
