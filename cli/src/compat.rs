//! `highwater fault`: an alias of `action` that keeps the released output of its subcommands.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::action::{self, ActionArguments};
use crate::describe::{fault_line, fault_warning_lines};

/// The actions whose released output differs from that of `action`. Each has a route under
/// `/faults`, whose response has the facts that are printed.
const RELEASED: &str =
    "stop cut slow hold drop client-fault release heal fail-disk repair-disk lose-records";
const HEARTBEAT_NOTE: &str = "note: Heartbeat here means BrokerHeartbeat, from brokers to the \
    controller. For the heartbeats of consumers, use a client fault: highwater fault client \
    black-hole --api Heartbeat (or --api ConsumerGroupHeartbeat)";

/// Runs `highwater fault`.
#[cfg_attr(clippy, deprecated = "use `action::run`")]
pub fn fault(arguments: &ActionArguments) -> Result<()> {
    let is_released = |name| !arguments.is_json() && RELEASED.split(' ').any(|it| it == name);
    let Some(action) = arguments.action()?.filter(|action| is_released(action.name())) else {
        return action::run(arguments);
    };
    let (client, body) = (arguments.client(), Value::from(action.arguments()));
    let path = format!("/faults/{}", action.name().trim_end_matches("-fault"));
    let response = action::with_progress(&client, &action, || client.post(&path, &body))?;
    print!("{}", format_response(&response).context("unexpected response from the control API")?);
    if body["message"].as_str().is_some_and(|message| message.eq_ignore_ascii_case("heartbeat")) {
        eprintln!("{HEARTBEAT_NOTE}");
    }
    Ok(())
}

/// Formats a response for the terminal, or returns `None` if it is not recognized.
fn format_response(response: &Value) -> Option<String> {
    if let Some(summary) = response["summary"].as_str() {
        return Some(format!("{summary}\n"));
    }
    if let Some(faults) = response["faults"].as_array() {
        let lines = faults.iter().map(fault_line).chain(fault_warning_lines(response));
        return Some(lines.map(|line| line + "\n").collect());
    }
    let ended = &response["ended"];
    if let Some(count) = ended.as_u64() {
        return Some(format!("faults removed: {count}\n"));
    }
    if ended.is_object() {
        let faults = response["others"].as_array().into_iter().flatten().chain([ended]);
        return Some(faults.map(|it| ["removed fault ", &fault_line(it), "\n"].concat()).collect());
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
    use serde_json::json;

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
        let killed = format_response(&json!({ "node": 1, "state": "down" }));
        assert_eq!(killed.as_deref(), Some("node 1 is down\n"));
        assert_eq!(format_response(&json!({ "something": "else" })), None);
    }
}
