//! Verifies zero-copy fetches (F08, F09) with strace. Over plaintext, records go from file to socket
//! without entering the process. With user-space TLS they must be read to be encrypted.

use std::process::Command;

use anyhow::{Result, ensure};
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{AlterShareGroupOffsetsRequest, ShareFetchRequest};
use protocol::records::BatchViews;
use testkit::client::group::GroupClient;
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::certificates::Certificates;
use crate::support::clients::kcat;
use crate::support::process::{Process, stdout_of};
use crate::support::topics::produce;
use crate::support::{Presets, cluster, permit, retry, wait_for};

const TOPIC: &str = "heavy";
const BATCHES: usize = 64;
const RECORD_BYTES: usize = 100_000;

/// Bytes read from log segments, by kind of system call.
#[derive(Debug, Default)]
struct SegmentReads {
    by_sendfile: u64,
    into_the_process: u64,
}

/// strace attached to a node, writing to a file.
struct Strace {
    strace: Process,
    output: tempfile::NamedTempFile,
}

impl Strace {
    fn attach(pid: u32) -> Strace {
        let output = tempfile::NamedTempFile::new().expect("a file");
        let mut command = Command::new("strace");
        // `-z` prints a call when it returns, so another thread's call cannot split its line.
        command.args(["-f", "-y", "-z", "-qq", "-p", &pid.to_string(), "-o"]).arg(output.path());
        command.args(["-e", "trace=sendfile,read,pread64,readv,preadv,preadv2,mmap"]);
        let mut strace = Process::spawn(&mut command);
        wait_for("strace to attach", || {
            assert!(!strace.has_exited(), "strace cannot attach: {}", strace.stderr());
            is_traced(pid)
        });
        Strace { strace, output }
    }

    /// Detaches and totals the traced calls.
    fn end(mut self) -> SegmentReads {
        self.strace.stop(rustix::process::Signal::TERM);
        let text = std::fs::read_to_string(self.output.path()).expect("its output");
        let mut reads = SegmentReads::default();
        for line in text.lines().filter(|line| line.contains(".log>")) {
            let result = line.rsplit(" = ").next().and_then(|result| result.trim().parse().ok());
            let bytes: u64 = result.unwrap_or(0);
            if line.contains("sendfile") {
                reads.by_sendfile += bytes;
            } else {
                reads.into_the_process += bytes;
            }
        }
        reads
    }
}

/// Whether all threads of a process have a tracer.
fn is_traced(pid: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    threads.filter_map(Result::ok).all(|thread| {
        let status = std::fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        status.lines().any(|line| line.starts_with("TracerPid:") && !line.ends_with("\t0"))
    })
}

fn write(cluster: &Cluster) {
    let mut client = cluster.client(1).expect("a client");
    let record: Vec<u8> = (0..RECORD_BYTES).map(|at| (at * 31 % 251) as u8).collect();
    for _ in 0..BATCHES {
        produce(&mut client, TOPIC, 0, &[&record]);
    }
}

/// Consumes the topic with kcat while tracing the broker.
fn read(cluster: &Cluster, bootstrap: &str, settings: &[String]) -> SegmentReads {
    let strace = Strace::attach(cluster.pid(1).expect("a process"));
    let arguments = ["-t", TOPIC, "-C", "-o", "beginning", "-e", "-q", "-f", "%S\n"];
    let sizes = stdout_of(kcat(bootstrap, settings).args(arguments));
    assert_eq!(sizes.lines().collect::<Vec<_>>(), vec![RECORD_BYTES.to_string(); BATCHES]);
    strace.end()
}

#[test]
#[ignore = "needs kcat, strace and the privilege to trace"]
fn f08_records_enter_the_process_only_to_be_encrypted() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let encryption = files.encryption("none");
    // The `broker` crate's tests cover kernel TLS.
    let nodes =
        cluster().brokers(1).encrypted(encryption).set("highwater.kernel.tls.enable", false);
    let mut cluster = nodes.start().expect("a cluster");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[])).expect("a topic");
    write(&cluster);
    let all = (BATCHES * RECORD_BYTES) as u64;
    let plain = read(&cluster, &cluster.bootstrap(), &[]);
    assert!(plain.by_sendfile >= all, "{plain:?}");
    // Batch headers are read to find batch boundaries.
    assert!(plain.into_the_process < all / 50, "{plain:?}");
    let bootstrap = cluster.ssl_bootstrap();
    let encrypted = read(&cluster, &bootstrap, &files.settings(None));
    assert_eq!(encrypted.by_sendfile, 0, "{encrypted:?}");
    assert!(encrypted.into_the_process >= all, "{encrypted:?}");
    println!("plain {plain:?}, under TLS {encrypted:?}, of {all} bytes of records");
}

/// Creates a share group that starts at offset 0 of the topic.
fn create_share_group(cluster: &Cluster, group: &str) {
    let topic = AlterShareGroupOffsetsRequestTopic {
        topic_name: TOPIC.into(),
        partitions: vec![AlterShareGroupOffsetsRequestPartition::default()],
        ..Default::default()
    };
    let (group_id, topics) = (group.to_owned(), vec![topic]);
    let request = AlterShareGroupOffsetsRequest { group_id, topics, ..Default::default() };
    retry("the share group", || {
        let response = GroupClient::new(&cluster.bootstrap(), group).call(0, request.clone())?;
        ensure!(response.error_code == 0, "{response:?}");
        ensure!(response.responses[0].partitions[0].error_code == 0, "{response:?}");
        Ok(())
    });
}

#[test]
#[ignore = "needs strace and the privilege to trace"]
fn f09_a_share_fetch_reads_only_headers_and_sends_only_what_it_acquires() -> Result<()> {
    const MAX_RECORDS: usize = 4;
    let _permit = permit::shared();
    let nodes = cluster().brokers(1).fast().set("broker.session.timeout.ms", 9000);
    let mut cluster = nodes.set("offsets.topic.replication.factor", 1).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    write(&cluster);
    create_share_group(&cluster, "g");
    let mut client = cluster.client(1)?;
    let (topic_id, partitions) = (client.topic_id(TOPIC)?, vec![FetchPartition::default()]);
    let mut request = ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        max_wait_ms: 10_000,
        min_bytes: 1,
        max_records: MAX_RECORDS as i32,
        topics: vec![FetchTopic { topic_id, partitions, ..Default::default() }],
        ..Default::default()
    };

    let strace = Strace::attach(cluster.pid(1).expect("a process"));
    let mut received = 0;
    for _ in 0..BATCHES / MAX_RECORDS {
        let response = client.call(2, request.clone())?;
        let bytes = response.responses[0].partitions[0].records.read()?;
        let batches: Vec<_> = BatchViews::new(&bytes).collect::<Result<_, _>>()?;
        assert_eq!(batches.len(), MAX_RECORDS);
        batches.iter().try_for_each(|batch| batch.check_crc())?;
        received += bytes.len() as u64;
        request.share_session_epoch += 1;
    }
    // strace may report a call after the client has its bytes, so make a later request first.
    client.metadata()?;
    let reads = strace.end();
    assert!(reads.by_sendfile >= received, "{reads:?} for {received} bytes");
    assert!(reads.into_the_process < received / 25, "{reads:?} for {received} bytes");
    Ok(())
}
