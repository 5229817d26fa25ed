//! `cub kafka-ready` and `cub zk-ready`: wait until a cluster has enough brokers, or until ZooKeeper
//! or its stand-in serves requests.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use clap::{Args, Subcommand};

use crate::cluster::Cluster;
use crate::error::transient;
use crate::invocation::Context;
use crate::settings::Properties;
use crate::zookeeper::{ConnectString, mode};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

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
    /// Wait until a ZooKeeper server or its stand-in serves requests
    ZkReady {
        /// Servers, as in zookeeper.connect
        connect_string: String,
        /// Time limit in seconds
        timeout: u32,
    },
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let (expected_brokers, timeout, bootstrap, config, security) = match &options.command {
        Command::ZkReady { connect_string, timeout } => {
            return wait_for_zookeeper(connect_string, *timeout);
        }
        Command::KafkaReady { expected_brokers, timeout, bootstrap, config, security } => {
            (expected_brokers, timeout, bootstrap, config, security)
        }
    };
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

fn wait_for_zookeeper(connect_string: &str, timeout_seconds: u32) -> Result<()> {
    let servers = ConnectString::parse(connect_string)?.servers;
    let deadline = Instant::now() + Duration::from_secs(timeout_seconds.into());
    loop {
        let errors = servers.iter().map(|server| Some(format!("{:#}", mode(server).err()?)));
        let Some(errors) = errors.collect::<Option<Vec<_>>>() else { return Ok(()) };
        ensure!(
            Instant::now() < deadline,
            "not ready in {timeout_seconds} s: {}",
            errors.join("; ")
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}
