//! `highwater fault client`: injects a fault into client requests.

use clap::{Args, ValueEnum};
use testkit::model::{ClientFault, ClientFaultAction, Target, When};

/// Printed when `hold` or `drop` is given the name `Heartbeat`.
const HEARTBEAT_NOTE: &str = "note: Heartbeat here means BrokerHeartbeat, from brokers to the \
    controller. For the heartbeats of consumers, use a client fault: highwater fault client \
    black-hole --api Heartbeat (or --api ConsumerGroupHeartbeat)";

/// The note for a message type that users may mistake for a client's request.
pub(super) fn note_on(message: &str) -> Option<&'static str> {
    message.eq_ignore_ascii_case("heartbeat").then_some(HEARTBEAT_NOTE)
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Timing {
    /// Before the request takes effect
    Before,
    /// After the request takes effect
    After,
}

/// Options of `fault client`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater fault client error --api Produce --topic orders --error NOT_ENOUGH_REPLICAS --count 3
  highwater fault client drop-response --api Produce --count 1
  highwater fault client delay --api Fetch --delay-ms 2000 --probability 0.1")]
pub(super) struct ClientArguments {
    /// error, drop-response, delay, throttle, disconnect, black-hole or stale-metadata.
    action: ClientFaultAction,
    /// The Kafka error to return, such as NOT_ENOUGH_REPLICAS.
    #[arg(long, value_name = "NAME")]
    error: Option<String>,
    /// When an error or delay applies (default: before)
    #[arg(long, value_enum)]
    when: Option<Timing>,
    /// The delay or throttle time, up to 60000.
    #[arg(long, value_name = "N")]
    delay_ms: Option<u64>,
    /// A name by which later actions can refer to the fault.
    #[arg(long)]
    name: Option<String>,
    /// A Kafka API, such as Produce.
    #[arg(long, value_name = "NAME", help_heading = "Filters")]
    api: Option<String>,
    /// A topic that the request names.
    #[arg(long, value_name = "NAME", help_heading = "Filters")]
    topic: Option<String>,
    /// A partition that the request names.
    #[arg(long, value_name = "N", help_heading = "Filters")]
    partition: Option<i32>,
    /// A group that the request names.
    #[arg(long, value_name = "ID", help_heading = "Filters")]
    group: Option<String>,
    /// The client's client.id.
    #[arg(long, value_name = "ID", help_heading = "Filters")]
    client_id: Option<String>,
    /// The receiving broker: an id, or a role such as leader:TOPIC or coordinator:GROUP.
    #[arg(long, help_heading = "Filters")]
    node: Option<Target>,
    /// Stop after this many hits (default: never)
    #[arg(long, value_name = "N", help_heading = "Frequency")]
    count: Option<u64>,
    /// Let this many matching requests through first.
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = "Frequency")]
    skip: u64,
    /// Hit each matching request with this probability, above 0 and up to 1.
    #[arg(long, value_name = "P", help_heading = "Frequency")]
    probability: Option<f64>,
    /// Random seed for --probability.
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = "Frequency")]
    seed: u64,
}

impl ClientArguments {
    /// The fault that the options describe. It is validated here, because JSON would turn a
    /// probability of NaN into none.
    pub(super) fn fault(&self) -> anyhow::Result<ClientFault> {
        let mut fault = ClientFault::new(self.action).skip(self.skip);
        fault.error.clone_from(&self.error);
        fault.when = self.when.map(|when| match when {
            Timing::Before => When::Before,
            Timing::After => When::After,
        });
        fault.delay_ms = self.delay_ms;
        fault.name.clone_from(&self.name);
        fault.api.clone_from(&self.api);
        fault.topic.clone_from(&self.topic);
        fault.partition = self.partition;
        fault.group.clone_from(&self.group);
        fault.client_id.clone_from(&self.client_id);
        fault.node.clone_from(&self.node);
        (fault.count, fault.probability, fault.seed) = (self.count, self.probability, self.seed);
        fault.check()?;
        Ok(fault)
    }
}
