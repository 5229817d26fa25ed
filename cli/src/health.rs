//! `highwater health`: checks that brokers serve requests and follow the metadata quorum.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::{Value, json};
use testkit::client::{Client, ClientSecurity};
use testkit::real::error_chain;

use crate::connection::ConnectionArguments;
use crate::json::JsonArgument;

const TIMEOUT: Duration = Duration::from_secs(2);
/// How long the node may take to follow the quorum again, as it does after a leadership transfer.
const SETTLE_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `health`.
#[derive(Debug, Args)]
pub struct HealthArguments {
    #[command(flatten)]
    connection: ConnectionArguments,
    /// Minimum number of live brokers that each must report.
    #[arg(long, default_value_t = 1)]
    brokers: usize,
    #[command(flatten)]
    pub json: JsonArgument,
}

/// Fails unless every listed broker responds, follows the quorum and reports enough live brokers.
pub fn run(arguments: &HealthArguments, report: &mut Value) -> Result<()> {
    let (addresses, security) = arguments.connection.read()?;
    let (mut brokers, mut errors) = (Vec::new(), Vec::new());
    for address in &addresses {
        let checked = check_broker(address, &security, arguments.brokers);
        let live = checked.as_ref().ok().copied();
        let error = checked.err().map(|error| error_chain(&*arguments.connection.explain(error)));
        brokers.push(json!({ "address": address, "live_brokers": live, "error": error }));
        errors.extend(error);
    }
    report["brokers"] = brokers.into();
    ensure!(errors.is_empty(), "{}", errors.join("\nhighwater: "));
    Ok(())
}

/// Returns the number of live brokers that it reports.
fn check_broker(address: &str, security: &ClientSecurity, expected: usize) -> Result<usize> {
    let mut client = Client::connect_over(address, TIMEOUT, security.tls.as_ref())
        .map(Client::internal)
        .map_err(|error| explain(error, address))?;
    if let Some(login) = &security.login {
        client.authenticate(login).with_context(|| format!("cannot authenticate to {address}"))?;
    }
    check_quorum(&mut client, address)?;
    let live = client.metadata().map_err(|error| explain(error, address))?.brokers.len();
    let seen = format!("{address} sees {live} live broker{}", if live == 1 { "" } else { "s" });
    ensure!(live >= expected, "{seen}, expected at least {expected}");
    println!("{seen}");
    Ok(live)
}

/// Fails if the node's broker or controller is waiting for the quorum.
fn check_quorum(client: &mut Client, address: &str) -> Result<()> {
    let deadline = Instant::now() + SETTLE_TIME;
    loop {
        let wait = client.quorum_wait().map_err(|error| explain(error, address))?;
        let Some(wait) = wait else { return Ok(()) };
        ensure!(
            Instant::now() < deadline,
            "{address} is not following the metadata quorum: {wait}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Only a node that is silent may still be starting. One that refuses TLS or SASL has started.
fn explain(error: anyhow::Error, address: &str) -> anyhow::Error {
    let context = match error.downcast_ref().map(io::Error::kind) {
        Some(ErrorKind::ConnectionRefused | ErrorKind::TimedOut | ErrorKind::WouldBlock) => {
            format!(
                "{address} is not serving (timeout {TIMEOUT:?}; a starting node logs what it is waiting for)"
            )
        }
        _ => format!("cannot check {address}"),
    };
    error.context(context)
}
