//! Compares standard output and exit codes with `transcript.txt`, which Kafka's tools recorded.
//!
//! In the transcript, `$` starts a command and `<` a line of its input. To add a case, add such
//! lines and run the `live_kafka` test with `HIGHWATER_UPDATE_TRANSCRIPTS=1`.

use std::process::Command;

use super::{one_broker, run, tool, with_input};
use crate::support::process::{stdout_of, text};
use crate::support::{env_var, kafka, permit, workspace_root};

const TRANSCRIPT: &str = "cli/tests/real/tools/transcript.txt";
const NODE: &str = "process.roles=broker,controller\nnode.id=1\n\
    controller.quorum.voters=1@localhost:9093\ncontroller.listener.names=CONTROLLER\n\
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n";

/// Kafka's tool for the first word of `line`.
fn java_tool(line: &str) -> Command {
    let (program, arguments) = line.split_once(' ').unwrap();
    let class = match program {
        "kafka-topics" => "org.apache.kafka.tools.TopicCommand",
        "kafka-configs" => "org.apache.kafka.tools.ConfigCommand",
        "kafka-console-producer" => "org.apache.kafka.tools.ConsoleProducer",
        "kafka-console-consumer" => "org.apache.kafka.tools.consumer.ConsoleConsumer",
        "kafka-consumer-groups" => "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
        "kafka-broker-api-versions" => "org.apache.kafka.tools.BrokerApiVersionsCommand",
        _ => "kafka.tools.StorageTool",
    };
    let mut command = kafka::java();
    command.arg(class).args(arguments.split(' '));
    command
}

/// Runs the transcript's commands on a new cluster, and returns the expected and actual transcripts.
fn replay(program: fn(&str) -> Command) -> (String, String) {
    let cluster = one_broker().start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (bootstrap, path) = (cluster.bootstrap(), dir.path().to_str().unwrap());
    std::fs::write(dir.path().join("node"), format!("{NODE}log.dirs={path}/logs\n")).unwrap();
    std::fs::write(dir.path().join("offsets.csv"), "a,0,1\n").unwrap();
    let expected = std::fs::read_to_string(workspace_root().join(TRANSCRIPT)).unwrap();
    let mut actual = String::new();
    for case in format!("\n{expected}").split("\n$ ").skip(1) {
        let line = case.lines().next().unwrap();
        let input: Vec<&str> = case.lines().filter_map(|line| line.strip_prefix("< ")).collect();
        let mut command = program(&line.replace("DIR", path));
        if !line.starts_with("kafka-storage") {
            command.args(["--bootstrap-server", &bootstrap]);
        }
        let output = with_input(command, &input.join("\n"));
        let stdout = text(&output.stdout).replace(path, "DIR");
        let stdout = stdout.replace(&format!("{:25}", format!("{bootstrap}  (1)")), "COORDINATOR");
        let mut lines: Vec<String> = stdout.lines().filter_map(normalize).collect();
        if line.contains("--reset-offsets") {
            // Kafka prints these rows in hash order.
            lines.sort();
        }
        actual += &format!("$ {line}\n");
        actual.extend(input.iter().map(|line| format!("< {line}\n")));
        actual.extend(lines.iter().map(|line| format!("{line}\n")));
        actual += &format!("exit {}\n", output.status.code().unwrap());
    }
    (expected, actual)
}

/// Removes random ids, times, hash order and trailing spaces.
fn normalize(line: &str) -> Option<String> {
    let field = |field: &str| {
        if let Some(configs) = field.strip_prefix("Configs: ") {
            let mut configs: Vec<&str> = configs.split(',').collect();
            configs.sort_unstable();
            return format!("Configs: {}", configs.join(","));
        }
        let is_random = |name: &&str| field.starts_with(*name);
        ["TopicId:", "CreateTime:"].into_iter().find(is_random).unwrap_or(field).to_owned()
    };
    let line = line.split('\t').map(field).collect::<Vec<_>>().join("\t");
    let line = match line.split_once("directory.id=") {
        Some((before, after)) => format!("{before}directory.id={}", &after[22..]),
        None => line,
    };
    // Kafka also dumps its internal bootstrap records.
    (!line.starts_with("Bootstrap metadata: ")).then(|| line.trim_end().to_owned())
}

fn assert_same(expected: &str, actual: &str) {
    let cases = expected.split("\n$ ").zip(actual.split("\n$ "));
    let different = cases.filter(|(expected, actual)| expected != actual);
    let report: String =
        different.map(|(one, other)| format!("{one}\n-- found:\n{other}\n\n")).collect();
    assert!(report.is_empty() && !actual.is_empty(), "{report}");
}

#[test]
fn output_and_exit_codes_are_those_of_kafkas_tools() {
    let _permit = permit::shared();
    let (expected, actual) = replay(tool);
    assert_same(&expected, &actual);
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_tools_reproduce_the_transcript() {
    let _permit = permit::heavy();
    let (expected, actual) = replay(java_tool);
    match env_var("HIGHWATER_UPDATE_TRANSCRIPTS") {
        Some(_) => std::fs::write(workspace_root().join(TRANSCRIPT), actual).unwrap(),
        None => assert_same(&expected, &actual),
    }
}

/// These outputs have member ids or change with every new API, so they are compared directly.
#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_tools_agree_on_api_versions_and_a_shared_group() {
    let _permit = permit::heavy();
    let cluster = one_broker().start().unwrap();
    let server = format!("--bootstrap-server {}", cluster.bootstrap());
    run(&format!("kafka-topics {server} --create --topic t --partitions 2"));
    let consume = format!(
        "kafka-console-consumer {server} --topic t --group g --command-property enable.auto.commit=false"
    );
    let _members = [tool(&consume), java_tool(&consume)]
        .map(|mut command| crate::support::process::Process::spawn(&mut command));
    super::consumers::wait_for_shares(&server, "g", &["t:0", "t:1"]);
    let describe = format!("kafka-consumer-groups {server} --describe --group g");
    for line in [
        format!("kafka-broker-api-versions {server}"),
        format!("{describe} --members --verbose"),
        format!("{describe} --members"),
        describe,
    ] {
        let outputs = [run(&line), stdout_of(&mut java_tool(&line))];
        let [ours, kafkas] = outputs.each_ref().map(|output| {
            let mut lines: Vec<&str> = output.lines().collect();
            lines.sort_unstable();
            lines
        });
        assert_eq!(ours, kafkas, "{line}");
    }
}
