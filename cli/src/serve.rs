//! `highwater serve`: runs a single node until SIGINT or SIGTERM.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;

use anyhow::{Context, Result, bail, ensure};
use broker::config::{Assembled, BrokerConfig, Sources, properties};
use broker::host::{NodeOptions, find_cluster_id, stored_cluster_id};
use clap::Args;
use testkit::real::internal::{runtime_builder, shut_down_runtime};

use crate::settings::{Settings, configure, parse_sets};
use crate::zookeeper::{
    self, Membership, ServerConfig, explain_failure, is_zookeeper_mode, stand_in,
};
use crate::{log_dirs, logging, signals};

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
    start_logging();
    let overrides = parse_sets(&arguments.sets)?;
    let stop = || signals::shutdown_or_end_of_stdin(arguments.while_stdin);
    let file = arguments.file.as_deref();
    if let Some(server) = ServerConfig::detect(file, &overrides, arguments.container)? {
        ensure!(
            arguments.supervisor.is_none(),
            "--supervisor cannot run a ZooKeeper stand-in; configure a controller with process.roles"
        );
        return match &arguments.write_config {
            Some(path) => write_config(path, &server.properties),
            None => block_on(async { stand_in::run(server, &overrides, stop()?).await }),
        };
    }
    let mut sources = Sources::new(std::env::vars_os())?;
    sources.file.clone_from(&arguments.file);
    sources.overrides = overrides;
    sources.is_container = arguments.container;
    let assembled = sources.assemble()?;
    if file.is_none() && assembled.settings.is_empty() {
        bail!("no configuration; pass a properties file, KAFKA_* environment variables or --set");
    }
    reject_command_placeholders(&assembled.settings)?;
    if let Some(path) = &arguments.write_config {
        // In ZooKeeper mode, the first line of output is reserved for the join.
        if !is_zookeeper_mode(&assembled.settings) {
            assembled.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        return write_config(path, &assembled.settings);
    }
    if let Some(supervisor) = &arguments.supervisor {
        ensure!(
            !is_zookeeper_mode(&assembled.settings),
            "--supervisor cannot run a broker in ZooKeeper mode; replace zookeeper.connect with \
             process.roles and controller.quorum.voters, or omit --supervisor"
        );
        let (config, cluster_id) = prepare(arguments, assembled)?;
        let stop = signals::shutdown_channel(arguments.while_stdin)?;
        return testkit::real::remote::serve(&config, cluster_id, supervisor, &stop);
    }
    block_on(async {
        // A container without settings may have replaced a ZooKeeper image or a Kafka image.
        let stop_stand_in = assembled.is_default.then(stop).transpose()?;
        let stand_in = async {
            let Some(stop) = stop_stand_in else { return Ok(()) };
            tracing::info!(
                "no setting is given, so this container runs a broker and, as a separate cluster, \
                 a ZooKeeper stand-in; set ZOO_MY_ID=1 to run only the stand-in"
            );
            let run = async {
                stand_in::run(ServerConfig::load(None, true)?, &Settings::new(), stop).await
            };
            run.await.context(
                "the ZooKeeper stand-in of this container without settings has failed (set \
                 KAFKA_NODE_ID=1 to run only the broker)",
            )
        };
        tokio::try_join!(serve(arguments, assembled, stop()?), stand_in).map(drop)
    })
}

/// wurstmeister's image replaces `_{NAME_COMMAND}` in a listener with the output of a command.
fn reject_command_placeholders(settings: &Settings) -> Result<()> {
    for key in ["listeners", "advertised.listeners"] {
        ensure!(
            !settings.get(key).is_some_and(|value| value.contains("_COMMAND}")),
            "{key} refers to a *_COMMAND variable, and those are not supported; write the host name or port itself"
        );
    }
    Ok(())
}

/// Starts logging at the level that the images' variable names.
pub fn start_logging() {
    logging::start(&format!("{},h2=warn,tower=warn,hyper=warn", root_log_level()));
}

/// Runs nodes on a new runtime.
pub fn block_on(nodes: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = runtime_builder().build()?;
    let result = runtime.block_on(nodes);
    // A failed node must exit even if a thread is stuck on a disk or a socket.
    shut_down_runtime(runtime);
    result
}

/// Validates the settings. Returns the cluster id too, if it is known.
fn prepare(
    arguments: &ServeArguments,
    assembled: Assembled,
) -> Result<(BrokerConfig, Option<String>)> {
    assembled.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let config = configure(&assembled.settings)?;
    let mut cluster_id = assembled.cluster_id;
    if arguments.container {
        let writable = log_dirs::make_writable(&config);
        // Kafka's own data is the more useful cause of the two.
        cluster_id = prefer_stored_id(&config, cluster_id)?;
        writable?.iter().for_each(|warning| tracing::warn!("{warning}"));
    }
    Ok((config, cluster_id))
}

async fn serve(
    arguments: &ServeArguments,
    mut assembled: Assembled,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let mut stop = pin!(stop);
    let mut membership = None;
    if is_zookeeper_mode(&assembled.settings) {
        tokio::select! {
            joined = zookeeper::join(&mut assembled, arguments.container) => membership = Some(joined?),
            () = &mut stop => return Ok(()),
        }
    }
    let (config, cluster_id) = prepare(arguments, assembled)?;
    let cluster_id = match cluster_id {
        Some(id) => id,
        None => tokio::select! {
            biased;
            id = find_cluster_id(&config) => id?,
            () = &mut stop => return Ok(()),
        },
    };
    let (id, is_broker) = (config.node_id, config.roles.broker);
    let own = config.listeners.broker.iter().chain(&config.listeners.controller);
    let listeners = own.map(ToString::to_string).collect::<Vec<_>>().join(",");
    let fields = membership.as_ref().map(Membership::registration_fields).unwrap_or_default();
    // Starting can wait for the controllers, but only before it opens any log.
    let mut node = tokio::select! {
        biased;
        node = broker::internal::start_node(config, NodeOptions::new(cluster_id), fields) => node?,
        () = &mut stop => return Ok(()),
    };
    tracing::info!(%id, %listeners, version = env!("CARGO_PKG_VERSION"), "node started");
    if arguments.while_stdin && !tracing::enabled!(tracing::Level::INFO) {
        // The parent process waits for this line.
        eprintln!("node started");
    }
    crate::initial_topics::spawn(&node);
    let serving = arguments.container.then(|| node.serving());
    let uses_zookeeper = membership.is_some();
    let announce = async move {
        if let Some(serving) = serving {
            serving.await;
            print_readiness_lines(id.0, is_broker, uses_zookeeper);
        }
        std::future::pending::<()>().await;
    };
    let core = node.broker().cloned();
    let rejection = async { membership.as_mut()?.rejection(core?).await };
    tokio::select! {
        () = announce => {}
        () = stop => {}
        Some(error) = rejection => return Err(error),
        error = node.wait_for_failure() => {
            return Err(if uses_zookeeper { explain_failure(error) } else { error.into() });
        }
    }
    tracing::info!(%id, "stopping");
    node.stop().await;
    if let Some(membership) = membership {
        membership.leave().await;
    }
    tracing::info!(%id, "stopped");
    Ok(())
}

/// Prints the lines of Kafka's log that Testcontainers and start scripts wait for.
fn print_readiness_lines(id: i32, is_broker: bool, uses_zookeeper: bool) {
    let mut lines = format!("[KafkaRaftServer nodeId={id}] Kafka Server started\n");
    if is_broker {
        let running = "Transitioning from RECOVERY to RUNNING";
        lines.insert_str(0, &format!("[BrokerLifecycleManager id={id}] {running}\n"));
    }
    if uses_zookeeper {
        lines += &format!("[KafkaServer id={id}] started (kafka.server.KafkaServer)\n");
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
