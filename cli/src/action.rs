//! `highwater action`: performs the actions that are not faults through the control API.

use std::io::Write;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};
use testkit::model::action::Acks;
use testkit::model::{Outcome, Target, Who};
use testkit::real::control::{ControlClient, DEFAULT_ADDRESS};

/// Explains roles in `--help`.
pub const ROLES: &str = "A node is named by its id or by its current role: controller, \
    leader:TOPIC[:PARTITION] or coordinator:GROUP.";

/// Options of `action`.
#[derive(Debug, Args)]
#[command(after_help = ROLES)]
pub struct ActionArguments {
    /// Address of the control API, or its port on loopback.
    #[arg(long, value_name = "HOST:PORT", default_value = DEFAULT_ADDRESS, global = true)]
    control: String,
    /// Print the outcome as JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: ActionCommand,
}

/// Selects a partition.
#[derive(Debug, Args)]
pub struct PartitionName {
    /// Topic name.
    topic: String,
    /// Partition index.
    #[arg(long, value_name = "N", default_value_t = 0)]
    partition: i32,
}

impl PartitionName {
    /// Adds the partition to a request body.
    pub fn with(&self, mut body: Value) -> Value {
        body["topic"] = self.topic.as_str().into();
        body["partition"] = self.partition.into();
        body
    }
}

#[derive(Debug, Subcommand)]
enum ActionCommand {
    /// Create a topic and wait for its leaders.
    CreateTopic {
        /// Topic name.
        topic: String,
        /// The replicas of one partition, such as 1,2,3. Repeat it for each partition.
        #[arg(long, value_name = "IDS", value_parser = node_ids)]
        replicas: Vec<NodeIds>,
        /// Number of partitions (default: 1)
        #[arg(long, value_name = "N", conflicts_with = "replicas")]
        partitions: Option<i32>,
        /// Replicas per partition (default: up to 3)
        #[arg(long, value_name = "N", conflicts_with = "replicas")]
        replication_factor: Option<i16>,
        /// Topic configuration. Repeatable.
        #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
        config: Vec<(String, String)>,
    },
    /// Change a topic's configuration.
    SetConfig {
        /// Topic name.
        topic: String,
        /// Topic configuration.
        #[arg(value_name = "KEY=VALUE", value_parser = key_value, required = true)]
        config: Vec<(String, String)>,
    },
    /// Produce one batch.
    Produce {
        #[command(flatten)]
        of: PartitionName,
        /// One value per record.
        #[arg(required = true)]
        values: Vec<String>,
        /// 0, 1 or all.
        #[arg(long, default_value = "all", allow_negative_numbers = true)]
        acks: Acks,
        /// The broker to send to (default: the leader)
        #[arg(long)]
        node: Option<Target>,
        /// Expect this Kafka error instead of an acknowledgement.
        #[arg(long, value_name = "NAME")]
        error: Option<String>,
        /// The request's timeout (default: 10000)
        #[arg(long, value_name = "N")]
        timeout_ms: Option<u64>,
    },
    /// Print the offset, leader epoch, key and value of each record in one replica's log.
    ReadReplica {
        #[command(flatten)]
        of: PartitionName,
        /// The replica's broker (default: the leader)
        #[arg(long)]
        node: Option<Target>,
    },
    /// Wait until a condition holds. On timeout, print the last observed state and exit with 1.
    Wait(ConditionOptions),
    /// Exit with 1 unless a condition holds.
    Expect(ConditionOptions),
    /// Remove all faults, start all nodes, and delete all topics and groups.
    Reset,
}

/// A condition. Every option that is set must hold.
#[derive(Debug, Args)]
struct ConditionOptions {
    /// The topic that the partition options refer to.
    topic: Option<String>,
    /// Partition index.
    #[arg(long, value_name = "N", default_value_t = 0)]
    partition: i32,
    /// The replica that --role, the offsets and --values refer to (default: the leader)
    #[arg(long)]
    node: Option<Target>,
    /// The leader: a node id, any or none.
    #[arg(long, value_name = "ID")]
    leader: Option<Who>,
    /// The partition has a leader other than this node.
    #[arg(long, value_name = "ID")]
    not_leader: Option<i32>,
    /// The leader epoch.
    #[arg(long, value_name = "N")]
    leader_epoch: Option<i32>,
    /// The ISR, such as 1,2,3.
    #[arg(long, value_name = "IDS", value_parser = node_ids)]
    isr: Option<NodeIds>,
    /// The eligible leader replicas.
    #[arg(long, value_name = "IDS", value_parser = node_ids)]
    elr: Option<NodeIds>,
    /// The replica's own role: leader, follower or offline.
    #[arg(long)]
    role: Option<String>,
    /// The replica's log start offset.
    #[arg(long, value_name = "OFFSET")]
    log_start: Option<i64>,
    /// The replica's log end offset.
    #[arg(long, value_name = "OFFSET")]
    log_end: Option<i64>,
    /// The replica's high watermark.
    #[arg(long, value_name = "OFFSET")]
    high_watermark: Option<i64>,
    /// The replica's last stable offset.
    #[arg(long, value_name = "OFFSET")]
    last_stable_offset: Option<i64>,
    /// The whole log of --node, or else the values that a consumer can read.
    #[arg(long, value_name = "VALUE", num_args = 0..)]
    values: Option<Vec<String>>,
    /// The acknowledged values of produce actions that the leader no longer has.
    #[arg(long, value_name = "VALUE", num_args = 0..)]
    lost: Option<Vec<String>>,
    /// The values of which the leader has surplus copies.
    #[arg(long, value_name = "VALUE", num_args = 0..)]
    duplicated: Option<Vec<String>>,
    /// The active controller: a node id, any or none.
    #[arg(long, value_name = "ID")]
    controller: Option<Who>,
    /// The unfenced brokers.
    #[arg(long, value_name = "IDS", value_parser = node_ids)]
    live: Option<NodeIds>,
    /// The fault that --hits refers to.
    #[arg(long, value_name = "ID", requires = "hits")]
    fault: Option<String>,
    /// Number of messages that the fault has affected.
    #[arg(long, value_name = "N", requires = "fault")]
    hits: Option<u64>,
    /// The longest time to wait (default: 60000 for wait)
    #[arg(long, value_name = "N")]
    timeout_ms: Option<u64>,
}

/// A comma-separated list, which may be empty.
#[derive(Clone, Debug)]
struct NodeIds(Vec<i32>);

fn node_ids(text: &str) -> Result<NodeIds, String> {
    let ids = text.split(',').filter(|_| !text.is_empty()).map(|id| id.trim().parse());
    let ids = ids.collect::<Result<_, _>>();
    ids.map(NodeIds).map_err(|_| "expected node ids separated by commas".to_owned())
}

fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn config_map(pairs: &[(String, String)]) -> Map<String, Value> {
    pairs.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect()
}

impl ConditionOptions {
    fn body(&self) -> Value {
        let ids = |ids: &Option<NodeIds>| ids.clone().map(|ids| ids.0);
        json!({
            "topic": self.topic,
            "partition": self.partition,
            "node": self.node,
            "leader": self.leader,
            "not_leader": self.not_leader,
            "leader_epoch": self.leader_epoch,
            "isr": ids(&self.isr),
            "elr": ids(&self.elr),
            "role": self.role,
            "log_start": self.log_start,
            "log_end": self.log_end,
            "high_watermark": self.high_watermark,
            "last_stable_offset": self.last_stable_offset,
            "values": self.values,
            "lost": self.lost,
            "duplicated": self.duplicated,
            "controller": self.controller,
            "live": ids(&self.live),
            "fault": self.fault,
            "hits": self.hits,
            "timeout_ms": self.timeout_ms,
        })
    }
}

impl ActionCommand {
    /// The action's name and arguments.
    fn request(&self) -> (&'static str, Value) {
        match self {
            Self::CreateTopic { topic, replicas, partitions, replication_factor, config } => {
                let replicas: Vec<_> = replicas.iter().map(|ids| &ids.0).collect();
                let body = json!({
                    "topic": topic,
                    "replicas": (!replicas.is_empty()).then_some(replicas),
                    "partitions": partitions,
                    "replication_factor": replication_factor,
                    "config": config_map(config),
                });
                ("create-topic", body)
            }
            Self::SetConfig { topic, config } => {
                ("set-config", json!({ "topic": topic, "config": config_map(config) }))
            }
            Self::Produce { of, values, acks, node, error, timeout_ms } => {
                let body = json!({
                    "values": values,
                    "acks": acks,
                    "node": node,
                    "error": error,
                    "timeout_ms": timeout_ms,
                });
                ("produce", of.with(body))
            }
            Self::ReadReplica { of, node } => ("read-replica", of.with(json!({ "node": node }))),
            Self::Wait(condition) => ("wait", condition.body()),
            Self::Expect(condition) => ("expect", condition.body()),
            Self::Reset => ("reset", json!({})),
        }
    }
}

/// Sends the action to the control API and prints its outcome.
pub fn run(arguments: &ActionArguments) -> Result<()> {
    let (name, body) = arguments.command.request();
    let response =
        ControlClient::new(&arguments.control).post(&format!("/actions/{name}"), &body)?;
    let text = if arguments.json {
        format!("{response:#}\n")
    } else {
        let outcome = serde_json::from_value(response);
        let outcome: Outcome = outcome.context("unexpected response from the control API")?;
        if let Some(warning) = &outcome.warning {
            eprintln!("highwater: warning: {warning}");
        }
        format_outcome(&outcome)
    };
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        result => Ok(result?),
    }
}

/// Keys and values are quoted and escaped, so that they cannot control the terminal.
fn format_outcome(outcome: &Outcome) -> String {
    let Some(records) = &outcome.records else { return format!("{}\n", outcome.summary) };
    let text = |text: &Option<String>| text.as_ref().map_or("null".into(), |it| format!("{it:?}"));
    let lines = records.iter().map(|record| {
        let (key, value) = (text(&record.key), text(&record.value));
        format!("{}\t{}\t{key}\t{value}\n", record.offset, record.leader_epoch)
    });
    lines.collect()
}
