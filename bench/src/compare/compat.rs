//! `bench cluster`, the released name of one round of [`super::run`] with a cold Kafka.

use std::time::Duration;

use anyhow::Result;

use super::{Options, Part, catch_up};
use crate::system::Selection;

#[derive(clap::Args)]
pub struct ClusterOptions {
    #[command(flatten)]
    systems: Selection,
    /// Duration of each measurement under load
    #[arg(long = "seconds", default_value = "10", value_parser = crate::parse_seconds)]
    duration: Duration,
    /// Run only these workloads; startup is always measured
    #[arg(long, value_delimiter = ',')]
    #[arg(default_value = "idle,produce,requests,fetch,tail,groups,failover")]
    only: Vec<Part>,
}

pub fn run(options: ClusterOptions) -> Result<()> {
    super::run(&Options {
        programs: options.systems.programs,
        no_kafka: !options.systems.kafka,
        no_highwater: options.systems.no_highwater,
        against: None,
        only: [options.only, vec![Part::Start]].concat(),
        rounds: 1,
        duration: options.duration,
        min_warm_up: Duration::ZERO,
        max_warm_up: Duration::ZERO,
        idle_partitions: vec![1000],
        offered_load: Vec::new(),
        kafka_idle_limit: 1000,
        megabytes: catch_up::MEGABYTES as u16,
        plot: None,
        allow_debug: true,
    })
}
