//! `kafka-cluster cluster-id`: prints the id of a cluster.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::cluster::Cluster;
use crate::invocation::Context;
use crate::settings::Properties;

/// Show information about a cluster.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the cluster id
    ClusterId {
        /// Brokers to connect to, separated by commas
        #[arg(short, long, value_name = "HOST:PORT")]
        bootstrap_server: Option<String>,
        /// Client properties
        #[arg(short, long, value_name = "FILE", alias = "config")]
        command_config: Option<PathBuf>,
    },
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let Command::ClusterId { bootstrap_server, command_config } = &options.command;
    let mut properties = Properties::load(command_config.as_deref(), &[])?;
    properties.set("bootstrap.servers", bootstrap_server.as_ref());
    let id = Cluster::new(&properties, context)?.id()?;
    Ok(writeln!(context.out, "Cluster ID: {id}")?)
}
