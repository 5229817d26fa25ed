//! `kafka-broker-api-versions`: lists the API versions of every broker.

use anyhow::Result;
use clap::Args;
use protocol::messages::ApiVersionsResponse;
use protocol::{ApiKey, Listener};

use crate::cluster::{Cluster, Target, api_versions_request};
use crate::invocation::Context;
use crate::settings::AdminOptions;
use crate::table::{join, printable};

/// Health checks call this tool, so it must not wait long for a cluster that is down.
const TIMEOUT_MS: u64 = 3000;

/// List the API versions that each broker supports.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    admin: AdminOptions,
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let mut properties = options.admin.properties()?;
    properties.set_default("default.api.timeout.ms", TIMEOUT_MS);
    let mut cluster = Cluster::new(&properties, context)?;
    for broker in cluster.metadata(Some(&[]))?.brokers {
        let rack = printable(broker.rack.as_deref().unwrap_or("null"));
        let (host, port, id) = (&broker.host, broker.port, broker.node_id);
        write!(context.out, "{host}:{port} (id: {id} rack: {rack} isFenced: false) -> ")?;
        // As in Kafka, an advertised address that is unreachable from here is not a failure.
        match cluster.send(Target::Broker(id), api_versions_request()) {
            Ok(served) => {
                let keys = ApiKey::ALL.into_iter().filter(|key| key.is_served_on(Listener::Broker));
                let lines = keys.map(|key| format!("\t{}", describe(key, &served)));
                writeln!(context.out, "(\n{}\n)", join(lines, ",\n"))?;
            }
            Err(error) => writeln!(context.out, "ERROR: {error:#}")?,
        }
    }
    Ok(())
}

fn describe(key: ApiKey, served: &ApiVersionsResponse) -> String {
    let name = format!("{}({})", key.name(), key.to_i16());
    let Some(api) = served.api_keys.iter().find(|api| api.api_key == key.to_i16()) else {
        return format!("{name}: UNSUPPORTED");
    };
    let (min, max) = (api.min_version, api.max_version);
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    format!("{name}: {range} [usable: {}]", max.min(*key.valid_versions().end()))
}
