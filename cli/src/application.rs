//! The options with which `explore` and `scenario run` describe an application, its cluster and its CI.

use std::num::NonZeroUsize;

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::bugs::RulesArgument;
use crate::settings::{ClusterSettings, SettingsArguments};
use crate::up::GENERATED_KEYS;

/// Clap repeats a value that it rejects, and these may hold passwords, so they are parsed later.
#[derive(Debug, Args)]
pub struct ApplicationArguments {
    /// Instead of COMMAND, a service: a shell command that is crashed, frozen and restarted on its
    /// own (repeatable).
    #[arg(long = "service", value_name = "NAME=COMMAND", conflicts_with = "command")]
    pub services: Vec<String>,
    /// Run this many copies of COMMAND, or of each service.
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = crate::explore::at_least_one::<NonZeroUsize>)]
    pub instances: NonZeroUsize,
    /// A shell command that starts after the services, is never faulted, and must exit with 0. If it
    /// appends ids to the file $HIGHWATER_ACKED, exactly those records are expected.
    #[arg(long, value_name = "COMMAND")]
    pub workload: Option<String>,
    #[command(flatten)]
    pub settings: SettingsArguments,
    /// Fail on warnings too: crashed, gave-up, shutdown-hangs, busy-loop and protocol.
    #[arg(long)]
    pub strict: bool,
    /// List the finding or warning with this id or title, but do not fail because of it (repeatable).
    #[arg(long, value_name = "TEXT")]
    pub accept: Vec<String>,
    /// Do one machine's part of the work, such as 2/4. The parts together cover all of it.
    #[arg(long, value_name = "N/COUNT")]
    pub shard: Option<explore::Shard>,
    #[command(flatten)]
    pub rules: RulesArgument,
    /// Show clients the API versions and features of this release of Apache Kafka, such as 3.9
    /// (default: the file's `kafka_version`).
    #[arg(long, value_name = "VERSION")]
    pub kafka_version: Option<protocol::KafkaVersion>,
}

impl ApplicationArguments {
    /// The name and the command of each service.
    pub fn services(&self) -> Result<Vec<(String, String)>> {
        let parse = |(number, service): (usize, &String)| {
            let (name, script) = service
                .split_once('=')
                .with_context(|| format!("--service number {number}: expected NAME=COMMAND"))?;
            Ok((name.to_owned(), script.to_owned()))
        };
        (1..).zip(&self.services).map(parse).collect()
    }

    pub fn settings(&self) -> Result<ClusterSettings> {
        let settings = self.settings.read()?;
        if let Some(origin) = GENERATED_KEYS.iter().find_map(|key| settings.origin(key)) {
            bail!("{origin}: each node gets its own value of this key; remove it");
        }
        if let Some(origin) = settings.origin(controller::internal::RULES_KEY) {
            bail!("{origin}: use --rules, which verdicts and findings record");
        }
        if let Some(origin) = settings.origin(controller::internal::KAFKA_VERSION_KEY) {
            bail!("{origin}: use --kafka-version, which verdicts and findings record");
        }
        Ok(settings)
    }
}
