//! The open file limit does not bound the number of partitions. If descriptors run out all the same,
//! the log directory stays online, acknowledged records survive, and operations that failed with
//! EMFILE complete once descriptors are available.

use anyhow::{Result, ensure};
use broker::host::TEMPORARY_DIR_KEY;
use protocol::messages::fetch_request::FetchPartition;
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Offset, Records};
use testkit::client::{
    Client, batch_of, delete_records_request, fetch_request, set_config_request,
};
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::process::Process;
use crate::support::{BINARY, TIMEOUT, cluster, permit, retry, wait_for};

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
    use testkit::client::new_topic_request;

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
            error if error == ErrorCode::KafkaStorageError.code() => rejected += 1,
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

/// Creates a topic with one record in each segment. All have the same key, and ten times their
/// offset as their timestamp.
fn write_segments(cluster: &mut Cluster, topic: &str, count: i64) -> Result<Client> {
    let configs = [("segment.ms", "1"), ("retention.ms", "-1")];
    cluster.perform(&Action::create_topic(topic, &[&[1]], &configs))?;
    let mut client = cluster.client(1)?;
    for offset in 0..count {
        let mut batch = BatchBuilder::new(Offset::ZERO);
        batch.append(offset * 10, Some(b"key"), Some(b"value"), [])?;
        assert_eq!(client.produce(topic, 0, -1, batch.build()?, TIMEOUT)?.error_code, 0);
    }
    Ok(client)
}

#[test]
fn a_log_with_more_segments_than_descriptors_is_compacted() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().brokers(1).set("log.cleaner.backoff.ms", 100);
    let mut cluster = builder.under(&["sh", "-c", LIMIT]).start()?;
    for (topic, segments) in [("long", 300), ("short", 3)] {
        let mut client = write_segments(&mut cluster, topic, segments)?;
        let compact = set_config_request(2, topic, "cleanup.policy", "compact");
        assert_eq!(client.call(1, compact)?.responses[0].error_code, 0);
        let is_exhausted = || cluster.output(1).contains("out of file descriptors");
        wait_for("the cleaning", || {
            assert!(!is_exhausted(), "{}", cluster.output(1));
            client.read_all(topic, 0, 0).is_ok_and(|records| records.len() == 2)
        });
    }
    cluster.client(1)?.metadata().map(drop)
}

#[test]
fn a_deleted_segment_fails_only_the_requests_that_read_it() -> Result<()> {
    const FILE: &str = "t-0/00000000000000000001.log";
    let _permit = permit::shared();
    // The scrub would report the file too, and mark its segment as damaged until a restart.
    let builder = cluster().brokers(1).set("highwater.rules", "damage-not-repaired");
    let mut cluster = builder.under(&["sh", "-c", LIMIT]).start()?;
    // The cache holds 64 files.
    let mut client = write_segments(&mut cluster, "t", 100)?;
    let path = cluster.data_dir(1).join(FILE);
    let backup = std::fs::read(&path)?;
    std::fs::remove_file(&path)?;
    let storage_error = ErrorCode::KafkaStorageError.code();
    for _ in 0..3 {
        assert_eq!(client.fetch("t", 0, 1)?.error_code, storage_error);
        assert_eq!(client.list_offset("t", 0, 10)?.0, storage_error);
    }
    assert_eq!(client.fetch("t", 0, 0)?.error_code, 0, "{}", cluster.output(1));
    assert_eq!(client.produce("t", 0, -1, batch_of(&[b"later"])?, TIMEOUT)?.error_code, 0);
    assert_eq!(client.read_all("t", 0, 2)?.len(), 99);
    wait_for("the name of the file", || cluster.output(1).contains(FILE));
    assert_eq!(cluster.output(1).matches(FILE).count(), 1, "{}", cluster.output(1));

    std::fs::write(&path, backup)?;
    assert_eq!(client.read_all("t", 0, 0)?.len(), 101);
    std::fs::remove_file(&path)?;
    assert_eq!(client.fetch("t", 0, 1)?.error_code, storage_error);
    let deleted = client.call(2, delete_records_request("t", 0, 2))?;
    assert_eq!(deleted.topics[0].partitions[0].error_code, 0);
    assert_eq!(client.fetch("t", 0, 1)?.error_code, ErrorCode::OffsetOutOfRange.code());
    cluster.perform(&Action::stop(1))?;
    assert!(cluster.data_dir(1).join(".kafka_cleanshutdown").exists(), "{}", cluster.output(1));
    Ok(())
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
