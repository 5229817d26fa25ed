//! Rules that hold for the whole command tree.

use std::collections::BTreeSet;

use clap::Command;

/// The commands without `--json`, and why a script does not need it.
const WITHOUT_JSON: [(&str, &[&str]); 7] = [
    ("Kafka defines its flags and formats", &["topics", "produce", "consume", "groups", "configs"]),
    ("it prints a file", &["completions", "lesson show", "scenario schema", "scenario show"]),
    ("`--to` selects the file that it prints", &["trace"]),
    ("it writes a file at a path that the caller chose", &["scenario new"]),
    ("it is a dialogue; `scenario run --json` reports a lesson's verdict", &["lesson run"]),
    ("it is a server, and prints only logs or a stable `ready` line", &["lab", "serve"]),
    (
        "it is hidden, for a contributors' script",
        &["refkafka up", "refkafka node", "refkafka down"],
    ),
];

/// Collects the runnable commands at or below `command` that have no `--json`.
fn find_without_json(command: &Command, path: &str, found: &mut BTreeSet<String>) {
    let has_json = command.get_arguments().any(|argument| argument.get_long() == Some("json"));
    if !has_json && !command.is_subcommand_required_set() {
        found.insert(path.trim_start().to_owned());
    }
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        find_without_json(child, &format!("{path} {}", child.get_name()), found);
    }
}

#[test]
fn every_command_has_json_or_a_reason_to_lack_it() {
    let (mut command, mut found) = (super::command(), BTreeSet::new());
    // This adds deferred subcommands, and copies global options to them.
    command.build();
    find_without_json(&command, "", &mut found);
    let excused = WITHOUT_JSON.iter().flat_map(|(_, commands)| *commands);
    assert_eq!(found, excused.map(ToString::to_string).collect());
}
