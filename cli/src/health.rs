//! `highwater health`: a single Metadata request, for container health checks.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use testkit::client::Client;

use crate::tls::TlsArguments;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Options of `health`.
#[derive(Debug, Args)]
pub struct HealthArguments {
    /// Address of the broker.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    bootstrap: String,
    #[command(flatten)]
    tls: TlsArguments,
    /// Minimum number of live brokers that it must report.
    #[arg(long, default_value_t = 1)]
    brokers: usize,
}

/// Fails unless the broker responds and reports enough live brokers.
pub fn run(arguments: &HealthArguments) -> Result<()> {
    let is_single_address = arguments.bootstrap.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains(',') && port.parse::<u16>().is_ok()
    });
    ensure!(
        is_single_address,
        "--bootstrap {}: expected HOST:PORT of one broker",
        arguments.bootstrap
    );
    let tls = arguments.tls.read()?;
    let mut client = Client::connect_over(&arguments.bootstrap, TIMEOUT, tls.as_ref())?;
    let live = client.metadata()?.brokers.len();
    let (address, requested) = (&arguments.bootstrap, arguments.brokers);
    ensure!(
        live >= requested,
        "{address} sees {}, expected at least {requested}",
        live_brokers(live)
    );
    println!("{address} sees {}", live_brokers(live));
    Ok(())
}

fn live_brokers(count: usize) -> String {
    format!("{count} live broker{}", if count == 1 { "" } else { "s" })
}
