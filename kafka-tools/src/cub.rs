//! `cub kafka-ready`: waits until a cluster has enough brokers.

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::{Args, Subcommand};

use crate::cluster::Cluster;
use crate::error::transient;
use crate::invocation::Context;
use crate::settings::Properties;

/// The readiness check of Confluent's images.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Wait until enough brokers are live
    KafkaReady {
        /// Minimum number of live brokers
        expected_brokers: usize,
        /// Time limit in seconds
        timeout: u32,
        /// Brokers to connect to, separated by commas
        #[arg(short, long = "bootstrap_broker_list", value_name = "HOST:PORT")]
        #[arg(required_unless_present = "config")]
        bootstrap: Option<String>,
        /// Client properties
        #[arg(short, long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// The security protocol, unless the client properties set one
        #[arg(short, long, value_name = "PROTOCOL")]
        security: Option<String>,
    },
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let Command::KafkaReady { expected_brokers, timeout, bootstrap, config, security } =
        &options.command;
    let mut properties = Properties::load(config.as_deref(), &[])?;
    properties.set("bootstrap.servers", bootstrap.as_ref());
    properties.set("default.api.timeout.ms", Some(u64::from(*timeout) * 1000));
    if let Some(protocol) = security {
        properties.set_default("security.protocol", protocol);
    }
    Cluster::new(&properties, context)?.retry(|cluster| {
        let live = cluster.metadata(Some(&[]))?.brokers.len();
        if live < *expected_brokers {
            return Err(transient(anyhow!("expected {expected_brokers} brokers, found {live}")));
        }
        Ok(())
    })
}
