//! The Kafka-style tools against real nodes.

mod consumers;
mod routing;
mod secure;
mod startup;
mod transcript;

use std::io::{Seek, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Output};

use testkit::real::ClusterBuilder;

use crate::support::process::text;
use crate::support::{BINARY, cluster};

fn one_broker() -> ClusterBuilder {
    let builder = cluster().brokers(1).set("offsets.topic.num.partitions", 1);
    builder.set("offsets.topic.replication.factor", 1).set("group.initial.rebalance.delay.ms", 0)
}

fn with_authorizer() -> ClusterBuilder {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    one_broker().set("authorizer.class.name", class).set("super.users", "User:ANONYMOUS")
}

/// The binary called by the first word of `line`, with the other words as arguments.
fn tool(line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(BINARY);
    command.arg0(format!("/opt/kafka/bin/{}", words.next().unwrap())).args(words);
    command
}

fn with_input(mut command: Command, input: &str) -> Output {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input.as_bytes()).and_then(|()| file.rewind()).unwrap();
    command.stdin(file).output().unwrap()
}

/// Runs a command that must exit with `code`, and returns its stdout and stderr.
#[track_caller]
fn expect(code: i32, line: &str, input: &str) -> (String, String) {
    let output = with_input(tool(line), input);
    let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(code), "{line}\n{stdout}\n{stderr}");
    (stdout, stderr)
}

#[track_caller]
fn run(line: &str) -> String {
    expect(0, line, "").0
}

#[test]
fn unsupported_flags_and_values_are_rejected_by_name() {
    for (line, name) in [
        ("kafka-topics.sh --list --zookeeper zk:port", "--zookeeper"),
        ("kafka-console-consumer --zookeeper=zk:2181", "use '--bootstrap-server HOST:PORT'"),
        ("kafka-topics --list", "--bootstrap-server"),
        ("highwater topics --list --bootstrap-server kafka", "\"kafka\""),
        ("kafka-configs --describe --bootstrap-controller c:9093", "--bootstrap-controller"),
        ("kafka-console-producer --topic t --line-reader X", "--line-reader"),
        ("kafka-console-consumer --topic t --formatter my.Formatter", "my.Formatter"),
        ("kafka-console-consumer --topic t --property print.key=yes", "print.key=yes"),
        ("kafka-consumer-groups --list --state asleep", "asleep"),
        ("kafka-acls --add --topic t", "--allow-principal"),
        ("kafka-acls --add --topic t --allow-principal alice", "User:alice"),
        ("kafka-acls --add --topic t --allow-principal User:a --operation Peek", "Peek"),
        ("kafka-acls --add --allow-principal User:a", "--topic"),
        ("kafka-acls --add --topic t --resource-pattern-type ANY", "literal or prefixed"),
        ("kafka-acls --add --topic t --consumer --allow-principal User:a", "--group"),
        ("kafka-acls --add --topic t --producer --operation Read", "--operation"),
        ("kafka-acls --add --topic t --idempotent", "--producer"),
        ("kafka-acls --list --allow-principal User:a", "--allow-principal"),
        ("kafka-get-offsets --time yesterday", "yesterday"),
        ("kafka-get-offsets --partitions 0,x", "0,x"),
        ("kafka-get-offsets --topic-partitions t:1-2-3", "t:1-2-3"),
        ("kafka-metadata-quorum describe", "--status"),
        ("kafka-metadata-quorum remove-controller -i 1 -d short", "short"),
        ("kafka-cluster unregister --id 1", "unregister"),
        ("kafka-storage format -t a -c b --feature x=1", "--feature"),
    ] {
        let (_, error) = expect(1, line, "");
        assert!(error.contains(name) && !error.contains("as a value"), "{line}: {error}");
    }
    assert!(expect(2, "cub sr-ready registry 8081 1", "").1.contains("sr-ready"));
}

#[test]
fn help_and_completions_include_the_tools() {
    assert!(run("highwater --help").contains("kafka-consumer-groups"));
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&format!("highwater completions {shell}"));
        assert!(script.contains("if-not-exists") && script.contains("metrics-port"), "{shell}");
    }
}

#[test]
fn acls_are_removed_only_after_confirmation() {
    let _permit = crate::support::permit::shared();
    let cluster = with_authorizer().start().unwrap();
    let acls = format!("kafka-acls --bootstrap-server {} --topic t", cluster.bootstrap());
    run(&format!("{acls} --add --allow-principal User:a"));
    let prompt = "Are you sure you want to delete all ACLs for resource filter \
                  `ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)`? (y/n)\n";
    for (input, code, is_kept) in [("", 1, true), ("n\n", 0, true), ("Y\n", 0, false)] {
        let (stdout, stderr) = expect(code, &format!("{acls} --remove"), input);
        assert!(stdout.starts_with(prompt), "{stdout}");
        assert_eq!(stderr.contains("--force"), input.is_empty(), "{stderr}");
        assert_eq!(run(&format!("{acls} --list")).contains("User:a"), is_kept, "{input:?}");
    }
}

#[test]
fn rejected_records_are_reported_and_the_others_are_delivered() {
    let _permit = crate::support::permit::shared();
    let cluster = one_broker().start().unwrap();
    let topic = format!("--bootstrap-server {} --topic t", cluster.bootstrap());
    run(&format!("highwater topics --create {topic} --config max.message.bytes=200"));
    let input = format!("a\r\n{}\nb\n{}\n\nc", "x".repeat(300), "y".repeat(2 << 20));
    // Only Kafka's name keeps Kafka's exit code.
    for (code, program) in [(1, "highwater produce"), (0, "kafka-console-producer")] {
        let (_, errors) = expect(code, &format!("{program} {topic}"), &input);
        for piece in ["RecordTooLargeException", "line 4 exceeds", "2 record(s) were not"] {
            assert!(errors.contains(piece), "{errors}");
        }
    }
    let read = run(&format!("highwater consume {topic} --from-beginning --max-messages 8"));
    assert_eq!(read, "a\nb\n\nc\n".repeat(2));
}
