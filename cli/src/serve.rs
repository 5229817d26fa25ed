//! `highwater serve`: runs a single node until SIGINT or SIGTERM.

use std::path::PathBuf;
use std::pin::pin;

use anyhow::{Result, anyhow, bail};
use broker::config::environment;
use broker::config::properties::{self, PropertiesError};
use broker::host::{Node, NodeOptions, find_cluster_id};
use clap::Args;

use crate::settings::{Settings, configure, parse_sets};
use crate::{logging, signals};

/// Options of `serve`.
#[derive(Debug, Args)]
pub struct ServeArguments {
    /// Properties file; optional if KAFKA_* variables or --set provide the configuration.
    file: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
    /// Run under `highwater up --remote` at this address, which provides fault injection and the lab.
    #[arg(long, value_name = "HOST:PORT")]
    supervisor: Option<String>,
    /// Shut down when standard input closes, for example because the parent process died.
    #[arg(long)]
    while_stdin: bool,
}

/// Runs the node until it fails or receives a shutdown signal.
pub fn run(arguments: &ServeArguments) -> Result<()> {
    logging::start("info,h2=warn,tower=warn,hyper=warn");
    let file = match &arguments.file {
        Some(path) => properties::read_file(path).map_err(|error| match error {
            PropertiesError::Unreadable { .. } => anyhow!("{error}"),
            _ => anyhow!("{}: {error}", path.display()),
        })?,
        None => Settings::new(),
    };
    let from_environment = environment::from_os_variables(std::env::vars_os())?;
    let sets = parse_sets(&arguments.sets)?;
    if arguments.file.is_none() && from_environment.settings.is_empty() && sets.is_empty() {
        bail!("no configuration; pass a properties file, KAFKA_* environment variables or --set");
    }
    let config = configure(&[&file, &from_environment.settings, &sets])?;
    if let Some(supervisor) = &arguments.supervisor {
        let stop = signals::shutdown_channel(arguments.while_stdin)?;
        return testkit::real::remote::serve(
            &config,
            from_environment.cluster_id,
            supervisor,
            &stop,
        );
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let while_stdin = arguments.while_stdin;
    let result = runtime.block_on(async move {
        let mut shutdown = pin!(signals::shutdown()?);
        let mut end_of_stdin = pin!(signals::end_of_stdin(while_stdin));
        let cluster_id = match from_environment.cluster_id {
            Some(id) => id,
            None => tokio::select! {
                biased;
                id = find_cluster_id(&config) => id?,
                () = &mut end_of_stdin => return Ok(()),
                () = &mut shutdown => return Ok(()),
            },
        };
        let id = config.node_id;
        let own = config.listeners.broker.iter().chain(&config.listeners.controller);
        let listeners = own.map(ToString::to_string).collect::<Vec<_>>().join(",");
        let mut node = Node::start(config, NodeOptions::new(cluster_id)).await?;
        tracing::info!(%id, %listeners, version = env!("CARGO_PKG_VERSION"), "node started");
        tokio::select! {
            () = end_of_stdin => tracing::info!(%id, "standard input closed"),
            () = shutdown => {}
            error = node.wait_for_failure() => return Err(error.into()),
        }
        tracing::info!(%id, "stopping");
        node.stop().await;
        tracing::info!(%id, "stopped");
        Ok(())
    });
    // A failed node must exit even if a thread is stuck on a disk or a socket.
    runtime.shutdown_background();
    result
}
