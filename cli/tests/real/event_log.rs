//! What the nodes log during a failover.

use crate::support::{Presets, cluster, permit, retry};

#[test]
fn a_failover_of_many_partitions_is_logged_in_a_few_lines_with_reasons() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().expect("a cluster");
    let replicas: &[i32] = &[1, 2, 3];
    cluster.create_topic("orders", &[replicas; 16], &[]).expect("a topic");
    cluster.kill(1).expect("node 1 is killed");
    let expect_line = |cluster: &testkit::real::Cluster, expected: &str| {
        retry(expected, || {
            let output = cluster.output(2) + &cluster.output(3);
            let is_match = |line: &str| line.contains("INFO") && line.contains(expected);
            anyhow::ensure!(output.lines().any(is_match), "{output}");
            Ok(output)
        })
    };
    expect_line(&cluster, "broker 1 fenced at epoch");
    let output = expect_line(
        &cluster,
        "16 partitions (orders-0, orders-1, orders-2, ...): leader 1 -> 2; no heartbeat within the \
         session timeout",
    );
    assert!(!output.contains("orders-15: leader 1 -> 2"), "{output}");
    cluster.start(1).expect("node 1 restarts");
    expect_line(&cluster, "the follower reached the high watermark");
    assert!(!cluster.output(1).contains("leader 1 -> 2"), "replayed metadata is not news");
}
