//! `highwater health`: checks that one node serves requests and follows the metadata quorum.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use broker::config::properties;
use broker::host::HEALTH_TAG;
use clap::Args;
use protocol::UnknownTaggedField;
use protocol::messages::DescribeClusterRequest;
use testkit::client::{Client, ClientSecurity};

use crate::tls::TlsArguments;

const TIMEOUT: Duration = Duration::from_secs(2);
/// How long the node may take to follow the quorum again, as it does after a leadership transfer.
const SETTLE_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `health`.
#[derive(Debug, Args)]
pub struct HealthArguments {
    /// Address of the broker.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    bootstrap: String,
    #[command(flatten)]
    tls: TlsArguments,
    /// Kafka client properties file with `security.protocol` and the `ssl.*` and `sasl.*` settings.
    #[arg(long, value_name = "FILE", conflicts_with = "ca")]
    command_config: Option<PathBuf>,
    /// Minimum number of live brokers that it must report.
    #[arg(long, default_value_t = 1)]
    brokers: usize,
}

/// Fails unless the broker responds, follows the quorum and reports enough live brokers.
pub fn run(arguments: &HealthArguments) -> Result<()> {
    let is_single_address = arguments.bootstrap.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains(',') && port.parse::<u16>().is_ok()
    });
    ensure!(
        is_single_address,
        "--bootstrap {}: expected HOST:PORT of one broker",
        arguments.bootstrap
    );
    let security = arguments.command_config.as_deref().map(read_security).transpose()?;
    let security = security.unwrap_or_default();
    let tls = arguments.tls.read()?.or(security.tls);
    let mut client = Client::connect_over(&arguments.bootstrap, TIMEOUT, tls.as_ref())
        .map(Client::internal)
        .with_context(|| not_serving(&arguments.bootstrap))?;
    if let Some(login) = &security.login {
        let authenticated = client.authenticate(login);
        authenticated.with_context(|| format!("cannot authenticate to {}", arguments.bootstrap))?;
    }
    check_quorum(&mut client, &arguments.bootstrap)?;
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

fn read_security(path: &Path) -> Result<ClientSecurity> {
    let read = || ClientSecurity::from_properties(&properties::read_file(path)?);
    read().with_context(|| format!("--command-config {}", path.display()))
}

/// Fails if the node's broker or controller is waiting for the quorum.
fn check_quorum(client: &mut Client, address: &str) -> Result<()> {
    let deadline = Instant::now() + SETTLE_TIME;
    loop {
        let field = UnknownTaggedField { tag: HEALTH_TAG, data: Default::default() };
        let request =
            DescribeClusterRequest { unknown_tagged_fields: vec![field], ..Default::default() };
        let fields =
            client.call(0, request).with_context(|| not_serving(address))?.unknown_tagged_fields;
        let wait = fields.iter().find(|field| field.tag == HEALTH_TAG && !field.data.is_empty());
        let Some(wait) = wait else { return Ok(()) };
        ensure!(
            Instant::now() < deadline,
            "{address} is not following the metadata quorum: {}",
            String::from_utf8_lossy(&wait.data).escape_debug()
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn not_serving(address: &str) -> String {
    format!(
        "{address} is not serving (timeout {TIMEOUT:?}; a starting node logs what it is waiting for)"
    )
}

fn live_brokers(count: usize) -> String {
    format!("{count} live broker{}", if count == 1 { "" } else { "s" })
}
