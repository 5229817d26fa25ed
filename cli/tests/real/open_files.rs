//! File descriptor exhaustion: the log directory stays online, acknowledged records survive, and
//! operations that failed with EMFILE complete once descriptors are available.

use std::net::TcpStream;
use std::time::Duration;

use protocol::messages::CreateTopicsResponse;
use protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use testkit::client::{Client, batch_of, new_topic_request};
use testkit::model::Action;

use crate::support::process::Process;
use crate::support::{BINARY, cluster, permit, wait_for};

const LIMIT: &str = "ulimit -n 256; exec \"$0\" \"$@\"";
const PARTITIONS: i32 = 100;
/// KAFKA_STORAGE_ERROR, which clients retry.
const STORAGE_ERROR: i16 = 56;

/// Produces one record and returns the error code.
fn produce(client: &mut Client, value: &[u8]) -> i16 {
    let batch = batch_of(&[value]).expect("a batch");
    let response = client.produce("kept", 0, -1, batch, Duration::from_secs(10));
    response.expect("a response").error_code
}

fn wide_topic(client: &mut Client) {
    let request = new_topic_request("wide", PARTITIONS, 1);
    let response: CreateTopicsResponse = client.call(7, request).expect("a response");
    assert_eq!(response.topics[0].error_code, 0);
}

#[test]
fn descriptor_exhaustion_loses_no_log_directory_and_no_record() {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).under(&["sh", "-c", LIMIT]).start().expect("a node");
    cluster
        .perform(&Action::create_topic("kept", &[&[1]], &[("segment.ms", "1")]))
        .expect("a topic");
    let mut client = cluster.client(1).expect("a client");
    cluster
        .wait_for("the first record", |_| {
            let error = produce(&mut client, b"before");
            Ok(if error == 0 { Ok(()) } else { Err(format!("error {error}")) })
        })
        .expect("acknowledged");
    let address = cluster.bootstrap();
    let connections: Vec<TcpStream> =
        (0..300).map(|_| TcpStream::connect(&address).expect("queued by the kernel")).collect();
    wait_for("a rejected connection", || cluster.output(1).contains("no file descriptor left"));
    wide_topic(&mut client);
    // Each record rolls a segment, which keeps a descriptor open.
    let mut acknowledged = vec![b"before".to_vec()];
    let mut rejected = 0;
    for number in 0..100 {
        std::thread::sleep(Duration::from_millis(3));
        let value = number.to_string().into_bytes();
        match produce(&mut client, &value) {
            0 => acknowledged.push(value),
            STORAGE_ERROR => rejected += 1,
            other => panic!("error {other}"),
        }
    }
    assert!(rejected > 0, "descriptors were never exhausted");
    let dirs = client.call(4, DescribeLogDirsRequest::default()).expect("a response");
    assert_eq!(dirs.results[0].error_code, 0, "the log directory must stay online");

    drop(connections);
    cluster
        .wait_for("all partitions to be led", |_| {
            let mut errors = Vec::new();
            for partition in 0..PARTITIONS {
                errors.push(client.list_offset("wide", partition, -1)?.0);
            }
            let left = errors.iter().filter(|error| **error != 0).count();
            Ok(if left == 0 { Ok(()) } else { Err(format!("{left} are not: {errors:?}")) })
        })
        .expect("the deferred logs are created");
    let written = client.read_all("kept", 0, 0).expect("records");
    let written: Vec<_> = written.into_iter().filter_map(|record| record.value).collect();
    assert_eq!(written, acknowledged, "all that was acknowledged, and no more");
    let printed = cluster.output(1);
    assert!(printed.contains("open file limit"), "{printed}");
}

#[test]
fn a_supervisor_raises_its_soft_limit() {
    let _permit = permit::shared();
    // The proxy of three brokers needs more descriptors than this.
    let mut command = std::process::Command::new("sh");
    command.args(["-c", "ulimit -Sn 24; exec \"$0\" \"$@\"", BINARY, "up", "--processes"]);
    let mut up =
        Process::spawn(command.args(["--control", "0", "--port", "0", "--metrics-port", "0"]));
    up.wait_for_output("ready bootstrap=");
    up.interrupt();
}
