//! Lays out `--help`: commands in groups, and examples.

use std::fmt::Write;

use clap::Command;
use kafka_tools::internal::help_examples;

/// The commands by task.
pub const TASKS: [(&str, &[&str]); 6] = [
    ("Run a cluster", &["up", "serve", "health", "describe", "what-if"]),
    ("Test an application", &["explore", "action", "fault", "scenario", "check"]),
    ("Learn", &["lab", "lesson", "trace"]),
    ("Test Highwater itself", &["sim", "model-check"]),
    ("Kafka's tools", &["topics", "produce", "consume", "groups", "configs"]),
    ("Other", &["completions"]),
];

const DEFAULT_COMMAND: &str = "Without a command, highwater runs `up` and takes its options.
`highwater COMMAND --help` has a command's options and examples, and `--version` prints the version.";

/// The arguments of two examples for each command that does not bring its own.
const EXAMPLES: [(&str, [&str; 2]); 16] = [
    ("up", ["--preset fast --lab", "--brokers 5 --data ./data --set num.partitions=6"]),
    ("serve", ["server.properties", "server.properties --set num.partitions=6"]),
    ("health", ["--bootstrap 127.0.0.1:9094", "--brokers 3 --json"]),
    ("describe", ["--watch", "--control 127.0.0.1:9080 --json"]),
    ("action", ["kill leader:orders", "wait orders --isr 1,2,3"]),
    ("fault", ["isolate 1", "heal"]),
    ("scenario", ["new failover.yaml", "run failover.yaml"]),
    ("scenario run", ["truncation/kip-101-restart", "finding-1.yaml --real -- python app.py"]),
    ("scenario new", ["failover.yaml", "production.yaml --from kafka.internal:9092"]),
    ("check", ["--bootstrap 127.0.0.1:9092", "--history history.jsonl"]),
    ("lab", ["failover.yaml", "--rules kafka"]),
    ("lesson", ["list", "run keys-and-partitions"]),
    ("trace", ["run.jsonl --to html > run.html", "run.jsonl --to mermaid --partition orders-0"]),
    ("sim", ["--seeds 20", "--seed 1 --bug truncate-to-high-watermark"]),
    (
        "model-check",
        ["--replicas 2 --min-isr 1 --faults 2 --unclean --out loss.yaml", "--rules kafka"],
    ),
    ("completions", ["bash > highwater.bash", "zsh > _highwater"]),
];

/// Groups the commands of `highwater`, and gives each its examples.
pub fn arrange(root: Command) -> Command {
    let root = EXAMPLES.iter().fold(root, |root, (path, examples)| {
        append_help(root, path, &help_examples(path, *examples))
    });
    let commands = grouped(&root, TASKS.map(|(task, names)| (task, names.to_vec())));
    root.override_usage("highwater [COMMAND] [OPTIONS]").help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{commands}\n{DEFAULT_COMMAND}\n"
    ))
}

/// Adds `text` to the end of the help of the subcommand at `path`, whose words are separated by spaces.
fn append_help(parent: Command, path: &str, text: &str) -> Command {
    if path.is_empty() {
        let notes = parent.get_after_help().map_or(String::new(), |notes| format!("{notes}\n\n"));
        return parent.after_help(notes + text);
    }
    let (name, rest) = path.split_once(' ').unwrap_or((path, ""));
    parent.mut_subcommand(name, |command| append_help(command, rest, text))
}

/// Lists subcommands under headings, which clap can do only for options.
pub fn grouped<'a>(
    parent: &Command,
    groups: impl IntoIterator<Item = (&'a str, Vec<&'a str>)>,
) -> String {
    let width = parent.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let (styles, mut text) = (parent.get_styles(), String::new());
    let (header, literal) = (styles.get_header(), styles.get_literal());
    for (heading, names) in groups {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for command in names.into_iter().filter_map(|name| parent.find_subcommand(name)) {
            let (name, about) =
                (command.get_name(), command.get_about().cloned().unwrap_or_default());
            let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    text
}
