//! `highwater fault`: injects and removes faults through the control API.

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use testkit::real::control::{ControlClient, DEFAULT_ADDRESS};

use crate::describe::fault_line;

/// Options of `fault`.
#[derive(Debug, Args)]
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
    from: Option<i32>,
    /// Receiving node (default: any)
    #[arg(long, value_name = "NODE")]
    to: Option<i32>,
    #[command(flatten)]
    filter: PlaneFilter,
}

/// Selects links by their endpoints.
#[derive(Debug, Args)]
struct Link {
    /// Node id, or `any`.
    #[arg(value_parser = endpoint)]
    from: Endpoint,
    /// Node id, or `any`.
    #[arg(value_parser = endpoint)]
    to: Endpoint,
    #[command(flatten)]
    filter: PlaneFilter,
}

#[derive(Debug, Clone, Copy)]
struct Endpoint(Option<i32>);

fn endpoint(text: &str) -> Result<Endpoint, String> {
    match text {
        "any" => Ok(Endpoint(None)),
        _ => text
            .parse()
            .map(|node| Endpoint(Some(node)))
            .map_err(|_| "expected a node id or `any`".into()),
    }
}

#[derive(Debug, Subcommand)]
enum FaultCommand {
    /// List active network faults.
    List,
    /// Crash a node.
    Kill {
        /// Node id.
        node: i32,
    },
    /// Shut a node down cleanly.
    Stop {
        /// Node id.
        node: i32,
    },
    /// Start a node that is down.
    Start {
        /// Node id.
        node: i32,
    },
    /// Freeze a node: its sockets stay open but it does not respond.
    Freeze {
        /// Node id.
        node: i32,
    },
    /// Resume a frozen node.
    Thaw {
        /// Node id.
        node: i32,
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
    /// Remove a network fault and deliver the messages it holds.
    Release {
        /// Fault id, as shown by `fault list`.
        id: u64,
        /// Discard held messages instead of delivering them.
        #[arg(long, alias = "lost")]
        discard: bool,
    },
    /// Remove all network faults and deliver held messages.
    Heal,
    /// Fail one of a node's log directories.
    FailDisk {
        /// Node id.
        node: i32,
        /// Index in log.dirs.
        #[arg(default_value_t = 0)]
        dir: usize,
    },
    /// Repair a node's failed log directories; takes effect at its next start.
    #[command(alias = "mend-disk")]
    RepairDisk {
        /// Node id.
        node: i32,
    },
}

/// Sends the command to the control API and prints the result.
pub fn run(arguments: &FaultArguments) -> Result<()> {
    let response = send(&ControlClient::new(&arguments.control), &arguments.command)?;
    print!("{}", format_response(&response).context("unexpected response from the control API")?);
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
        FaultCommand::FailDisk { node, dir } => {
            post("fail-disk", json!({ "node": node, "dir": dir }))
        }
        FaultCommand::Release { id, discard } => {
            post("release", json!({ "id": id, "lost": discard }))
        }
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
            let noun = if count == 1 { "directory" } else { "directories" };
            format!("node {node}: repaired {count} log {noun}; takes effect at its next start\n")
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
