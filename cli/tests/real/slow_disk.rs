//! The syncs of real nodes: delayed or counted with strace, and skipped for temporary data.

use anyhow::{Result, ensure};
use broker::host::{DISCARD_MARKER, TEMPORARY_DIR_KEY};
use storage::{Disk, RealDisk};
use testkit::client::{describe_quorum_request, fetch_request};
use testkit::model::Action;
use testkit::real::{Cluster, ClusterBuilder};

use crate::support::model::partition_of;
use crate::support::topics::produce;
use crate::support::{cluster, permit, retry};

/// Delays every sync by 1 s. `-D` keeps the node a child of the test.
const SLOW_SYNCS: [&str; 10] = [
    "strace",
    "-D",
    "-f",
    "--seccomp-bpf",
    "-o",
    "/dev/null",
    "-e",
    "trace=fsync,fdatasync",
    "-e",
    "inject=fsync,fdatasync:delay_enter=1000000",
];

fn controller_epoch(cluster: &Cluster) -> i32 {
    retry("the quorum's epoch", || {
        let response = cluster.client(1)?.call(1, describe_quorum_request())?;
        let quorum = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        ensure!(quorum.is_some_and(|quorum| quorum.error_code == 0), "{response:?}");
        Ok(quorum.map_or(-1, |quorum| quorum.leader_epoch))
    })
}

#[test]
#[ignore = "needs strace and the privilege to trace"]
fn cluster_with_one_second_syncs_forms_and_keeps_its_leaders() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().set(TEMPORARY_DIR_KEY, "").under(&SLOW_SYNCS).start()?;
    let epoch = controller_epoch(&cluster);
    let replicas: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    cluster.perform(&Action::create_topic("synced", &replicas, &[("flush.messages", "1")]))?;
    for (partition, leader) in (0..3).zip(1..) {
        let mut client = cluster.client(leader)?;
        assert_eq!(produce(&mut client, "synced", partition, &[b"durable"]), 0);
        let fetched = client.fetch_with(12, fetch_request("synced", partition, 0), "synced")?;
        assert_eq!(fetched.high_watermark, 1);
    }
    for partition in 0..3 {
        let state = partition_of(&cluster, "synced", partition);
        assert_eq!((state.leader_epoch, state.isr.len()), (0, 3), "no broker was fenced");
    }
    assert_eq!(controller_epoch(&cluster), epoch, "no controller election");
    Ok(())
}

/// The sync calls of one node, from its start to its clean stop, with a topic of `partitions`.
fn syncs_of(builder: ClusterBuilder, partitions: usize) -> Result<Vec<String>> {
    let output = tempfile::NamedTempFile::new()?;
    let path = output.path().display().to_string();
    let calls = "trace=fsync,fdatasync,syncfs";
    let strace = ["strace", "-D", "-f", "--seccomp-bpf", "-o", &path, "-e", calls];
    let mut cluster = builder.brokers(1).under(&strace).start()?;
    let (pid, replicas) = (cluster.pid(1).expect("a process"), vec![&[1][..]; partitions]);
    cluster.perform(&Action::create_topic("synced", &replicas, &[("flush.messages", "1")]))?;
    assert_eq!(produce(&mut cluster.client(1)?, "synced", 0, &[b"flushed"]), 0);
    cluster.perform(&Action::stop(1))?;
    let trace = retry("the end of the trace", || {
        let trace = std::fs::read_to_string(&path)?;
        let is_exit = |line: &str| line.starts_with(&format!("{pid} ")) && line.contains("exited");
        ensure!(trace.lines().any(is_exit), "the node's exit is missing from:\n{trace}");
        Ok(trace)
    });
    let is_call = |line: &&str| line.contains("sync(") || line.contains("syncfs(");
    Ok(trace.lines().filter(is_call).map(str::to_owned).collect())
}

#[test]
#[ignore = "needs strace and the privilege to trace"]
fn only_a_node_whose_data_is_all_temporary_skips_its_syncs() -> Result<()> {
    let _permit = permit::shared();
    assert_eq!(syncs_of(cluster(), 1)?, [""; 0]);
    assert_eq!(syncs_of(cluster().with_faults(true), 1)?, [""; 0]);
    for key in ["log.dirs", "metadata.log.dir"] {
        let kept = tempfile::tempdir()?;
        let syncs = syncs_of(cluster().set(key, kept.path().display()), 1)?;
        assert!(syncs.len() > 10, "with {key} elsewhere: {syncs:?}");
    }
    Ok(())
}

#[test]
#[ignore = "needs strace and the privilege to trace"]
fn hundreds_of_durable_partitions_share_their_syncs_where_the_volume_allows_it() -> Result<()> {
    const PARTITIONS: usize = 300;
    let _permit = permit::shared();
    let syncs = syncs_of(cluster().set(TEMPORARY_DIR_KEY, ""), PARTITIONS)?;
    let shared = syncs.iter().filter(|call| call.contains("syncfs(")).count();
    if RealDisk.can_sync_tree(&std::env::temp_dir()) {
        assert!(shared >= 2 && syncs.len() < PARTITIONS, "{syncs:?}");
    } else {
        assert!(shared == 0 && syncs.len() > PARTITIONS, "{syncs:?}");
    }
    Ok(())
}

#[test]
fn only_temporary_logs_that_are_being_discarded_are_left_unclosed() -> Result<()> {
    let _permit = permit::shared();
    for (is_temporary, is_discarded) in [(true, true), (true, false), (false, true)] {
        let builder = if is_temporary { cluster() } else { cluster().set(TEMPORARY_DIR_KEY, "") };
        let mut cluster = builder.brokers(1).start()?;
        let data = cluster.data_dir(1);
        if is_discarded {
            std::fs::write(data.join("../..").join(DISCARD_MARKER), "")?;
        }
        cluster.perform(&Action::stop(1))?;
        let is_closed = data.join(storage::checkpoint::CLEAN_SHUTDOWN).exists();
        assert_eq!(is_closed, !(is_temporary && is_discarded), "{is_temporary}, {is_discarded}");
    }
    Ok(())
}
