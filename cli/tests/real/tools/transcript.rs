//! Compares standard output and exit codes with the transcripts that Kafka's tools recorded.
//!
//! In a transcript, `$` starts a command and `<` a line of its input. To add a case, add such
//! lines and run the `live_kafka` test with `HIGHWATER_UPDATE_TRANSCRIPTS=1`.

use std::process::Command;

use testkit::real::ClusterBuilder;

use super::{one_broker, run, tool, with_authorizer, with_input};
use crate::support::process::{stdout_of, text};
use crate::support::{env_var, kafka, permit, workspace_root};

const TRANSCRIPT: &str = "cli/tests/real/tools/transcript.txt";
const ADMIN_TRANSCRIPT: &str = "cli/tests/real/tools/admin_transcript.txt";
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
        "kafka-acls" => "org.apache.kafka.tools.AclCommand",
        "kafka-get-offsets" => "org.apache.kafka.tools.GetOffsetShell",
        "kafka-metadata-quorum" => "org.apache.kafka.tools.MetadataQuorumCommand",
        "kafka-cluster" => "org.apache.kafka.tools.ClusterTool",
        _ => "kafka.tools.StorageTool",
    };
    let mut command = kafka::java();
    command.arg(class).args(arguments.split(' '));
    command
}

/// Runs the transcript's commands on a new cluster, and returns the expected and actual transcripts.
fn replay(file: &str, builder: ClusterBuilder, program: fn(&str) -> Command) -> (String, String) {
    let cluster = builder.start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (bootstrap, path) = (cluster.bootstrap(), dir.path().to_str().unwrap());
    std::fs::write(dir.path().join("node"), format!("{NODE}log.dirs={path}/logs\n")).unwrap();
    std::fs::write(dir.path().join("offsets.csv"), "a,0,1\n").unwrap();
    let expected = std::fs::read_to_string(workspace_root().join(file)).unwrap();
    let mut actual = String::new();
    for case in format!("\n{expected}").split("\n$ ").skip(1) {
        let line = case.lines().next().unwrap();
        let input: Vec<&str> = case.lines().filter_map(|line| line.strip_prefix("< ")).collect();
        let mut command = program(&line.replace("DIR", path).replace("SERVER", &bootstrap));
        if !line.starts_with("kafka-storage") && !line.contains("SERVER") {
            command.args(["--bootstrap-server", &bootstrap]);
        }
        let output = with_input(command, &input.join("\n"));
        let stdout = text(&output.stdout).replace(path, "DIR");
        let stdout = stdout.replace(&format!("{:25}", format!("{bootstrap}  (1)")), "COORDINATOR");
        let stdout = match line.split(' ').next() {
            Some("kafka-acls") => sort_acls(&stdout),
            Some("kafka-metadata-quorum" | "kafka-cluster") => mask_quorum(&stdout),
            _ => stdout,
        };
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

/// Sorts resources and their entries, which Kafka prints in hash order, and drops a stack trace.
fn sort_acls(stdout: &str) -> String {
    if stdout.starts_with("Error while") {
        return stdout.lines().take(1).collect();
    }
    let sort_entries = |block: &str| {
        let mut entries: Vec<&str> =
            block.lines().filter_map(|it| Some(it.split_once('\t')?.1)).collect();
        entries.sort_unstable_by(|one, other| other.cmp(one));
        let lines = block.split_inclusive('\n').map(|line| match line.split_once('\t') {
            Some((indent, _)) => format!("{indent}\t{}\n", entries.pop().unwrap()),
            None => line.to_owned(),
        });
        lines.collect::<String>()
    };
    let mut blocks: Vec<String> = stdout.split_inclusive("\n\n").map(sort_entries).collect();
    blocks.sort();
    blocks.concat()
}

/// Masks ids, ports, times and the length of the metadata log, but keeps the layout.
fn mask_quorum(stdout: &str) -> String {
    let mask = |line: &str| {
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let words = line.split_inclusive(|c| !is_word(c)).map(|piece| {
            let word = piece.trim_end_matches(|c| !is_word(c));
            let is_random = word.len() == 22 || word.len() > 3 && word.parse::<u64>().is_ok();
            if is_random { piece.replace(word, &"#".repeat(word.len())) } else { piece.to_owned() }
        });
        let line: String = words.collect();
        let mut cells: Vec<String> = line.split('\t').map(str::to_owned).collect();
        if line.starts_with("HighWatermark:") {
            cells[0] = line.trim_end_matches(|c: char| c.is_ascii_digit()).to_owned() + "#";
        } else if cells.get(2).is_some_and(|offset| offset.trim().parse::<u64>().is_ok()) {
            cells[2] = "#".repeat(cells[2].len());
        }
        cells.join("\t") + "\n"
    };
    stdout.lines().map(mask).collect()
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
    for (file, builder) in [(TRANSCRIPT, one_broker()), (ADMIN_TRANSCRIPT, with_authorizer())] {
        let (expected, actual) = replay(file, builder, tool);
        assert_same(&expected, &actual);
    }
}

fn replay_with_java(file: &str, builder: ClusterBuilder) {
    let _permit = permit::heavy();
    let (expected, actual) = replay(file, builder, java_tool);
    match env_var("HIGHWATER_UPDATE_TRANSCRIPTS") {
        Some(_) => std::fs::write(workspace_root().join(file), actual).unwrap(),
        None => assert_same(&expected, &actual),
    }
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_tools_reproduce_the_transcript() {
    replay_with_java(TRANSCRIPT, one_broker());
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_tools_reproduce_the_admin_transcript() {
    replay_with_java(ADMIN_TRANSCRIPT, with_authorizer());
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
