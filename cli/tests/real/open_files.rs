//! The open file limit does not bound the number of partitions. If descriptors run out all the same,
//! the log directory stays online, acknowledged records survive, and operations that failed with
//! EMFILE complete once descriptors are available.

use anyhow::{Result, ensure};
use broker::host::TEMPORARY_DIR_KEY;
use protocol::Records;
use protocol::messages::fetch_request::FetchPartition;
use testkit::client::{batch_of, fetch_request};
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::process::Process;
use crate::support::{BINARY, TIMEOUT, cluster, permit, retry};

const LIMIT: &str = "ulimit -n 256; exec \"$0\" \"$@\"";

#[test]
fn a_node_serves_more_partitions_than_it_has_descriptors() -> Result<()> {
    const MANY: usize = 400;
    let _permit = permit::shared();
    let builder = cluster().brokers(1).set(TEMPORARY_DIR_KEY, "");
    let mut cluster = builder.under(&["sh", "-c", LIMIT]).start()?;
    cluster.perform(&Action::create_topic("many", &[&[1][..]; MANY], &[]))?;
    // Large enough for `sendfile`.
    let batch = batch_of(&[&[7; 20_000]])?;
    let mut client = cluster.client(1)?;
    let mut fetch = fetch_request("many", 0, 0);
    let template = fetch.topics[0].partitions.remove(0);
    for partition in (0..).take(MANY) {
        let written = client.produce("many", partition, -1, batch.clone(), TIMEOUT)?;
        assert_eq!(written.error_code, 0, "partition {partition}");
        fetch.topics[0].partitions.push(FetchPartition { partition, ..template.clone() });
    }
    let read_all_at_once = |cluster: &Cluster| {
        let response = cluster.client(1)?.call(12, fetch.clone())?;
        let results = response.responses.iter().flat_map(|topic| &topic.partitions);
        let sizes = results.map(|it| (it.error_code, it.records.as_ref().map(Records::len)));
        let failed: Vec<_> = sizes.filter(|it| *it != (0, Some(batch.len()))).collect();
        ensure!(failed.is_empty() && response.responses[0].partitions.len() == MANY, "{failed:?}");
        Ok(())
    };
    read_all_at_once(&cluster)?;
    cluster.perform(&Action::stop(1))?;
    cluster.perform(&Action::start(1))?;
    retry("the partitions to be led again", || read_all_at_once(&cluster));
    assert!(!cluster.output(1).contains("out of file descriptors"), "{}", cluster.output(1));
    Ok(())
}

#[test]
#[cfg(target_os = "linux")]
fn descriptor_exhaustion_loses_no_log_directory_and_no_record() {
    use std::net::TcpStream;

    use protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    use testkit::client::{Client, new_topic_request};

    use crate::support::wait_for;

    const PARTITIONS: i32 = 100;
    let produce = |client: &mut Client, value: &[u8]| {
        let batch = batch_of(&[value]).expect("a batch");
        client.produce("kept", 0, -1, batch, TIMEOUT).expect("a response").error_code
    };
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
    let pid = Pid::from_raw(cluster.pid(1).expect("a process") as i32);
    let limit_descriptors = |limit| {
        let limits = Rlimit { current: Some(limit), maximum: Some(256) };
        prlimit(pid, Resource::Nofile, limits).expect("a new limit");
    };
    limit_descriptors(3);
    let created = client.call(7, new_topic_request("wide", PARTITIONS, 1)).expect("a response");
    assert_eq!(created.topics[0].error_code, 0);
    // Each record rolls a segment, which needs a descriptor.
    let mut acknowledged = vec![b"before".to_vec()];
    let mut rejected = 0;
    for number in 0..100 {
        limit_descriptors(if number % 10 < 5 { 3 } else { 256 });
        std::thread::sleep(std::time::Duration::from_millis(3));
        let value = number.to_string().into_bytes();
        match produce(&mut client, &value) {
            0 => acknowledged.push(value),
            error if error == protocol::ErrorCode::KafkaStorageError.code() => rejected += 1,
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
