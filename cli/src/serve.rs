//! `highwater serve`: runs a single node until SIGINT or SIGTERM.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;

use anyhow::{Context, Result, bail, ensure};
use broker::config::{BrokerConfig, Sources, properties};
use broker::host::{Node, NodeOptions, find_cluster_id, stored_cluster_id};
use clap::Args;
use rustix::fs::{Access, access};

use crate::settings::{Settings, configure, parse_sets};
use crate::{logging, signals};

/// Options of `serve`.
#[derive(Debug, Args)]
pub struct ServeArguments {
    /// Properties file; optional if KAFKA_* variables or --set provide the configuration.
    file: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment (repeatable)
    #[arg(long = "set", alias = "override", value_name = "KEY=VALUE")]
    sets: Vec<String>,
    /// Run under `highwater up --remote` at this address, which provides fault injection and the lab.
    #[arg(long, value_name = "HOST:PORT")]
    supervisor: Option<String>,
    /// Shut down when standard input closes, for example because the parent process died.
    #[arg(long)]
    while_stdin: bool,
    /// Act as a Kafka image: use mounted files and volumes, and print Kafka's readiness lines.
    #[arg(long)]
    container: bool,
    /// Write the merged settings, including passwords, to a properties file and exit.
    #[arg(long, value_name = "FILE")]
    write_config: Option<PathBuf>,
}

/// Runs the node until it fails or receives a shutdown signal.
pub fn run(arguments: &ServeArguments) -> Result<()> {
    logging::start(&format!("{},h2=warn,tower=warn,hyper=warn", root_log_level()));
    let mut sources = Sources::new(std::env::vars_os())?;
    sources.file.clone_from(&arguments.file);
    sources.overrides = parse_sets(&arguments.sets)?;
    sources.is_container = arguments.container;
    let assembled = sources.assemble()?;
    if arguments.file.is_none() && assembled.settings.is_empty() {
        bail!("no configuration; pass a properties file, KAFKA_* environment variables or --set");
    }
    if let Some(path) = &arguments.write_config {
        return write_config(path, &assembled.settings);
    }
    assembled.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let config = configure(&assembled.settings)?;
    let mut cluster_id = assembled.cluster_id;
    if arguments.container {
        cluster_id = prefer_stored_id(&config, cluster_id)?;
        check_writable(&config)?;
    }
    if let Some(supervisor) = &arguments.supervisor {
        let stop = signals::shutdown_channel(arguments.while_stdin)?;
        return testkit::real::remote::serve(&config, cluster_id, supervisor, &stop);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(serve(arguments, config, cluster_id));
    // A failed node must exit even if a thread is stuck on a disk or a socket.
    runtime.shutdown_background();
    result
}

async fn serve(
    arguments: &ServeArguments,
    config: BrokerConfig,
    cluster_id: Option<String>,
) -> Result<()> {
    let mut shutdown = pin!(signals::shutdown()?);
    let mut end_of_stdin = pin!(signals::end_of_stdin(arguments.while_stdin));
    let cluster_id = match cluster_id {
        Some(id) => id,
        None => tokio::select! {
            biased;
            id = find_cluster_id(&config) => id?,
            () = &mut end_of_stdin => return Ok(()),
            () = &mut shutdown => return Ok(()),
        },
    };
    let (id, is_broker) = (config.node_id, config.roles.broker);
    let own = config.listeners.broker.iter().chain(&config.listeners.controller);
    let listeners = own.map(ToString::to_string).collect::<Vec<_>>().join(",");
    // Starting can wait for the controllers, but only before it opens any log.
    let mut node = tokio::select! {
        biased;
        node = Node::start(config, NodeOptions::new(cluster_id)) => node?,
        () = &mut end_of_stdin => return Ok(()),
        () = &mut shutdown => return Ok(()),
    };
    tracing::info!(%id, %listeners, version = env!("CARGO_PKG_VERSION"), "node started");
    let serving = arguments.container.then(|| node.serving());
    let announce = async move {
        if let Some(serving) = serving {
            serving.await;
            print_readiness_lines(id.0, is_broker);
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = announce => {}
        () = end_of_stdin => tracing::info!(%id, "standard input closed"),
        () = shutdown => {}
        error = node.wait_for_failure() => return Err(error.into()),
    }
    tracing::info!(%id, "stopping");
    node.stop().await;
    tracing::info!(%id, "stopped");
    Ok(())
}

/// Prints the lines of Kafka's log that Testcontainers and start scripts wait for.
fn print_readiness_lines(id: i32, is_broker: bool) {
    let mut lines = format!("[KafkaRaftServer nodeId={id}] Kafka Server started\n");
    if is_broker {
        let running = "Transitioning from RECOVERY to RUNNING";
        lines.insert_str(0, &format!("[BrokerLifecycleManager id={id}] {running}\n"));
    }
    // A closed standard output must not stop the node.
    let _ = std::io::stdout().write_all(lines.as_bytes());
}

/// The level that the images' `KAFKA_LOG4J_ROOT_LOGLEVEL` names.
fn root_log_level() -> &'static str {
    let name = std::env::var("KAFKA_LOG4J_ROOT_LOGLEVEL").unwrap_or_default();
    match name.trim().to_lowercase().as_str() {
        "off" | "fatal" => "off",
        "error" => "error",
        "warn" => "warn",
        "debug" => "debug",
        "trace" | "all" => "trace",
        _ => "info",
    }
}

fn write_config(path: &Path, settings: &Settings) -> Result<()> {
    let mut options = std::fs::OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(properties::format(settings).as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// In the images the variable only formats empty directories, which a start script may have done
/// already with another id.
fn prefer_stored_id(config: &BrokerConfig, given: Option<String>) -> Result<Option<String>> {
    let stored = stored_cluster_id(config)?;
    if let (Some(stored), Some(given)) = (&stored, &given)
        && stored != given
    {
        tracing::warn!(stored, given, "the log directories are formatted with another cluster id");
    }
    Ok(stored.or(given))
}

/// Explains the commonest failure in a container: a volume that belongs to another user.
fn check_writable(config: &BrokerConfig) -> Result<()> {
    let is_writable = |dir: &PathBuf| {
        let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
        access(existing, Access::WRITE_OK).is_ok()
    };
    let user = rustix::process::getuid().as_raw();
    let dirs = &config.log.dirs;
    ensure!(
        dirs.iter().any(is_writable),
        "user {user} cannot write to the log directory {}; run `chown -R {user}` on the volume, or \
         run the container as the volume's owner",
        dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(", ")
    );
    Ok(())
}
