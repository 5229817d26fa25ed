//! Real nodes whose syncs are delayed with strace.

use anyhow::{Result, ensure};
use testkit::client::{describe_quorum_request, fetch_request};
use testkit::model::Action;
use testkit::real::Cluster;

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
    let mut cluster = cluster().under(&SLOW_SYNCS).start()?;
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
