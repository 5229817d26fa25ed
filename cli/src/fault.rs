//! `highwater fault`: injects and removes faults through the control API.

mod client;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use testkit::model::Target;
use testkit::real::control::{ControlClient, DEFAULT_ADDRESS};

use crate::action::PartitionName;
use crate::describe::fault_line;

/// Options of `fault`.
#[derive(Debug, Args)]
#[command(after_help = crate::action::ROLES)]
pub struct FaultArguments {
    /// Address of the control API, or its port on loopback.
    #[arg(long, value_name = "HOST:PORT", default_value = DEFAULT_ADDRESS, global = true)]
    control: String,
    #[command(subcommand)]
    command: FaultCommand,
}

/// Restricts a fault to one plane.
#[derive(Debug, Args)]
struct PlaneFilter {
    /// Affect only one plane: data (between brokers) or control (to and between controllers)
    #[arg(long, value_name = "PLANE")]
    plane: Option<String>,
}

/// Selects messages by type, sender and receiver.
#[derive(Debug, Args)]
struct MessageFilter {
    /// Message type: an API name (Fetch, AlterPartition, heartbeat), its response (response:Fetch),
    /// metadata-stream or raft.
    message: String,
    /// Sending node (default: any)
    #[arg(long, value_name = "NODE")]
    from: Option<Target>,
    /// Receiving node (default: any)
    #[arg(long, value_name = "NODE")]
    to: Option<Target>,
    #[command(flatten)]
    filter: PlaneFilter,
}

/// Selects links by their endpoints.
#[derive(Debug, Args)]
struct Link {
    /// Node id, role, or `any`.
    #[arg(value_parser = endpoint)]
    from: Endpoint,
    /// Node id, role, or `any`.
    #[arg(value_parser = endpoint)]
    to: Endpoint,
    #[command(flatten)]
    filter: PlaneFilter,
}

#[derive(Debug, Clone)]
struct Endpoint(Option<Target>);

fn endpoint(text: &str) -> Result<Endpoint, String> {
    match text {
        "any" => Ok(Endpoint(None)),
        _ => text
            .parse()
            .map(|node| Endpoint(Some(node)))
            .map_err(|error| format!("{error}, or `any`")),
    }
}

#[derive(Debug, Subcommand)]
enum FaultCommand {
    /// List active network and client faults.
    List,
    /// Crash a node.
    Kill {
        /// Node id or role.
        node: Target,
    },
    /// Shut a node down cleanly.
    Stop {
        /// Node id or role.
        node: Target,
    },
    /// Start a node that is down.
    Start {
        /// Node id or role.
        node: Target,
    },
    /// Freeze a node: its sockets stay open but it does not respond.
    Freeze {
        /// Node id or role.
        node: Target,
    },
    /// Resume a frozen node.
    Thaw {
        /// Node id or role.
        node: Target,
    },
    /// Partition the network between two nodes.
    Cut {
        #[command(flatten)]
        link: Link,
        /// Block only traffic from FROM to TO.
        #[arg(long)]
        one_way: bool,
    },
    /// Add latency or limit bandwidth from one node to another.
    Slow {
        #[command(flatten)]
        link: Link,
        /// Added latency in milliseconds.
        #[arg(
            long,
            value_name = "N",
            default_value_t = 0,
            required_unless_present = "bytes_per_second"
        )]
        latency_ms: u64,
        /// Bandwidth limit per connection.
        #[arg(long, value_name = "N")]
        bytes_per_second: Option<u64>,
        /// Also slow the reverse direction.
        #[arg(long)]
        both_ways: bool,
    },
    /// Hold messages of one type until they are released.
    Hold(MessageFilter),
    /// Drop messages of one type.
    Drop(MessageFilter),
    /// Inject an error, delay or disconnect into the requests of clients.
    Client(Box<client::ClientArguments>),
    /// Remove a network or client fault, and deliver the messages it holds.
    Release {
        /// Fault id, as shown by `fault list`, or the name that the fault was given.
        id: String,
        /// Discard held messages instead of delivering them.
        #[arg(long, alias = "lost")]
        discard: bool,
    },
    /// Remove all network and client faults, and deliver held messages.
    Heal,
    /// Fail one of a node's log directories.
    FailDisk {
        /// Node id or role.
        node: Target,
        /// Index in log.dirs.
        #[arg(default_value_t = 0)]
        dir: usize,
    },
    /// Crash a node and discard the writes that it has not synced.
    PowerLoss {
        /// Node id or role.
        node: Target,
    },
    /// Crash a node and delete all its data.
    Wipe {
        /// Node id or role.
        node: Target,
    },
    /// Delay each sync of a node's disk.
    SlowDisk {
        /// Node id or role.
        node: Target,
        /// Delay in milliseconds.
        #[arg(long, value_name = "N")]
        latency_ms: u64,
    },
    /// Fail a node's writes for lack of space.
    FullDisk {
        /// Node id or role.
        node: Target,
    },
    /// Partition a node from all other nodes, but not from clients.
    Isolate {
        /// Node id or role.
        node: Target,
    },
    /// Move a partition's leadership to another in-sync replica.
    MoveLeader {
        #[command(flatten)]
        of: PartitionName,
        /// The new leader (default: the next in-sync replica)
        #[arg(long, value_name = "ID")]
        to: Option<i32>,
    },
    /// Restart the brokers cleanly, one at a time.
    RollingRestart,
    /// Make a partition lose its last records through an unclean election.
    LoseRecords {
        #[command(flatten)]
        of: PartitionName,
        /// Number of records.
        count: u64,
    },
    /// Repair a node's failed, slow or full disk. Offline log directories return at its next start.
    #[command(alias = "mend-disk")]
    RepairDisk {
        /// Node id or role.
        node: Target,
    },
}

/// Sends the command to the control API and prints the result.
pub fn run(arguments: &FaultArguments) -> Result<()> {
    let response = send(&ControlClient::new(&arguments.control), &arguments.command)?;
    print!("{}", format_response(&response).context("unexpected response from the control API")?);
    if let FaultCommand::Hold(filter) | FaultCommand::Drop(filter) = &arguments.command
        && let Some(note) = client::note_on(&filter.message)
    {
        eprintln!("{note}");
    }
    Ok(())
}

fn send(client: &ControlClient, command: &FaultCommand) -> Result<Value> {
    let post = |operation: &str, body: Value| client.post(&format!("/faults/{operation}"), &body);
    let intercept =
        |operation: &str, MessageFilter { message, from, to, filter }: &MessageFilter| {
            post(
                operation,
                json!({ "message": message, "from": from, "to": to, "plane": filter.plane }),
            )
        };
    match command {
        FaultCommand::List => client.get("/faults"),
        FaultCommand::Heal => post("heal", json!({})),
        FaultCommand::Kill { node } => post("kill", json!({ "node": node })),
        FaultCommand::Stop { node } => post("stop", json!({ "node": node })),
        FaultCommand::Start { node } => post("start", json!({ "node": node })),
        FaultCommand::Freeze { node } => post("freeze", json!({ "node": node })),
        FaultCommand::Thaw { node } => post("thaw", json!({ "node": node })),
        FaultCommand::RepairDisk { node } => post("repair-disk", json!({ "node": node })),
        FaultCommand::PowerLoss { node } => post("power-loss", json!({ "node": node })),
        FaultCommand::Wipe { node } => post("wipe", json!({ "node": node })),
        FaultCommand::FullDisk { node } => post("full-disk", json!({ "node": node })),
        FaultCommand::Isolate { node } => post("isolate", json!({ "node": node })),
        FaultCommand::SlowDisk { node, latency_ms } => {
            post("slow-disk", json!({ "node": node, "latency_ms": latency_ms }))
        }
        FaultCommand::MoveLeader { of, to } => post("move-leader", of.with(json!({ "to": to }))),
        FaultCommand::RollingRestart => post("rolling-restart", json!({})),
        FaultCommand::LoseRecords { of, count } => {
            post("lose-records", of.with(json!({ "count": count })))
        }
        FaultCommand::FailDisk { node, dir } => {
            post("fail-disk", json!({ "node": node, "dir": dir }))
        }
        FaultCommand::Release { id, discard } => match id.parse::<u64>() {
            Ok(id) => post("release", json!({ "id": id, "lost": discard })),
            Err(_) => post("release", json!({ "name": id, "lost": discard })),
        },
        FaultCommand::Client(fault) => post("client", json!(fault.fault()?)),
        FaultCommand::Hold(messages) => intercept("hold", messages),
        FaultCommand::Drop(messages) => intercept("drop", messages),
        FaultCommand::Cut { link: Link { from, to, filter }, one_way } => post(
            "cut",
            json!({ "from": from.0, "to": to.0, "plane": filter.plane, "both_ways": !one_way }),
        ),
        FaultCommand::Slow { link, latency_ms, bytes_per_second, both_ways } => post(
            "slow",
            json!({
                "from": link.from.0,
                "to": link.to.0,
                "plane": link.filter.plane,
                "both_ways": both_ways,
                "latency_ms": latency_ms,
                "bytes_per_second": bytes_per_second,
            }),
        ),
    }
}

/// Formats a response for the terminal, or returns `None` if it is not recognized.
fn format_response(response: &Value) -> Option<String> {
    if let Some(summary) = response["summary"].as_str() {
        return Some(format!("{summary}\n"));
    }
    let faults = response.as_array().or_else(|| response["faults"].as_array());
    if let Some(faults) = faults {
        let lines: Vec<String> = faults.iter().map(|fault| fault_line(fault) + "\n").collect();
        return Some(if lines.is_empty() { "no faults\n".into() } else { lines.concat() });
    }
    let ended = &response["ended"];
    if let Some(count) = ended.as_u64() {
        return Some(format!("faults removed: {count}\n"));
    }
    if ended.is_object() {
        return Some(format!("removed fault {}\n", fault_line(ended)));
    }
    let node = response["node"].as_i64()?;
    Some(match (&response["state"], &response["taken_away"], &response["given_back"]) {
        (Value::String(state), ..) => format!("node {node} is {state}\n"),
        (_, Value::String(dir), _) => format!("node {node}: log directory {dir} has failed\n"),
        (_, _, count) => {
            let noun = if count == 1 { "fault" } else { "faults" };
            format!(
                "node {node}: repaired {count} disk {noun}; offline log directories return at its next start\n"
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_formatted_on_one_line() {
        let fault = json!({
            "id": 3, "kind": "hold", "from": 2, "to": null, "plane": null, "message": "Fetch", "held": 1,
            "met": 4,
        });
        let line = format_response(&json!({ "faults": [fault] })).expect("a line");
        assert_eq!(line, "3: hold Fetch, 2 to any, 1 held, 4 matched\n");
        assert_eq!(format_response(&json!({ "ended": 2 })).as_deref(), Some("faults removed: 2\n"));
        assert_eq!(format_response(&json!([])).as_deref(), Some("no faults\n"));
        let killed = format_response(&json!({ "node": 1, "state": "down" }));
        assert_eq!(killed.as_deref(), Some("node 1 is down\n"));
        assert_eq!(format_response(&json!({ "something": "else" })), None);
    }
}
