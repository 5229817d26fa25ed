//! What the nodes log during a failover.

use anyhow::Context;
use testkit::client::{batch_of, elect_leaders_request, reassignment_request};
use testkit::model::{Action, Condition};

use crate::support::{Presets, TIMEOUT, cluster, permit, retry};

#[test]
fn a_failover_of_many_partitions_is_logged_in_a_few_lines_with_reasons() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().expect("a cluster");
    let replicas: &[i32] = &[1, 2, 3];
    cluster.perform(&Action::create_topic("orders", &[replicas; 16], &[])).expect("a topic");
    cluster.perform(&Action::kill(1)).expect("node 1 is killed");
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
    cluster.perform(&Action::start(1)).expect("node 1 restarts");
    expect_line(&cluster, "the follower reached the high watermark");
    assert!(!cluster.output(1).contains("leader 1 -> 2"), "replayed metadata is not news");
}

#[test]
fn stopping_a_broker_that_leads_nothing_is_not_logged_as_a_timeout() {
    let _permit = permit::shared();
    let mut cluster = cluster().start().expect("a cluster");
    cluster.perform(&Action::create_topic("orders", &[&[1, 2, 3]], &[])).expect("a topic");
    cluster.perform(&Action::stop(3)).expect("node 3 stops");
    for change in ["broker 3 fenced", "orders-0: ISR [1,2,3] -> [1,2]"] {
        let line = retry(change, || {
            let output = [1, 2, 3].map(|node| cluster.output(node)).concat();
            output.lines().find(|line| line.contains(change)).map(str::to_owned).context(output)
        });
        assert!(line.contains("(C03"), "{line}");
    }
}

#[test]
fn a_follower_warns_once_with_the_address_of_a_leader_that_it_cannot_reach() {
    let _permit = permit::shared();
    let builder = cluster().set("broker.session.timeout.ms", 600_000);
    let mut cluster = builder.set("replica.fetch.backoff.ms", 10).start().expect("a cluster");
    cluster.perform(&Action::create_topic("orders", &[&[1, 2]], &[])).expect("a topic");
    cluster.perform(&Action::kill(1)).expect("node 1 is killed");
    let warnings = || -> Vec<String> {
        let is_match = |line: &&str| line.contains("WARN") && line.contains("reach the leader");
        cluster.output(2).lines().filter(is_match).map(str::to_owned).collect()
    };
    let warning = retry("a warning", || warnings().pop().with_context(|| cluster.output(2)));
    assert!(warning.contains("leader=1 address=127.0.0.1:"), "{warning}");
    // Dozens of retries fit in this pause.
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert!(warnings().len() <= 2, "{:?}", warnings());
}

#[test]
fn an_ordinary_leader_change_logs_no_warning_for_each_partition() -> anyhow::Result<()> {
    const PARTITIONS: i32 = 16;
    let _permit = permit::shared();
    let mut cluster = cluster().with_faults(true).start()?;
    let replicas: &[i32] = &[1, 2, 3];
    cluster.perform(&Action::create_topic("orders", &[replicas; PARTITIONS as usize], &[]))?;
    let mut client = cluster.client(1)?;
    client.produce("orders", 0, -1, batch_of(&[b"record"])?, TIMEOUT)?;
    cluster.wait(Condition::on("orders", 0).node(3).log_end(1))?;
    // Without new metadata, broker 3 learns of the change from the old leader, which fences it.
    cluster.perform(&Action::hold("metadata-stream", None, Some(3)))?;
    let mut election = elect_leaders_request("orders", 0, 0);
    election.topic_partitions = None;
    for partition in 0..PARTITIONS {
        client.call(0, reassignment_request("orders", partition, &[2, 1, 3]))?;
    }
    client.call(2, election)?;
    let output = retry("the fenced fetches", || {
        let output = cluster.output(3);
        // Up to three partitions are listed instead of being summarized.
        let is_logged = output.contains("fetching paused") || output.contains("stopped after");
        anyhow::ensure!(is_logged, "{output}");
        Ok(output)
    });
    let is_partition_warning = |line: &str| line.contains("WARN") && line.contains("orders-");
    assert!(!output.lines().any(is_partition_warning), "{output}");
    Ok(())
}

#[test]
fn one_partition_that_is_copied_again_is_logged_with_its_rule() -> anyhow::Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().set("log.cleaner.backoff.ms", 100).start()?;
    let config = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "0"),
        ("segment.ms", "100"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    let action = |name, arguments| Action::from_parts(name, arguments);
    for step in [
        Action::create_topic("t", &[&[1, 2, 3]], &config),
        action("produce", serde_json::json!({"topic": "t", "key": "k", "values": ["v"]}))?,
        Action::stop(3),
        action("produce", serde_json::json!({"topic": "t", "key": "k", "tombstone": true}))?,
        action("compact", serde_json::json!({"topic": "t", "offset": 1}))?,
        Action::start(3),
    ] {
        cluster.perform(&step)?;
    }
    let output = retry("the replacement", || {
        let output = cluster.output(3);
        anyhow::ensure!(output.contains("t-0: replaced the log with a new copy"), "{output}");
        Ok(output)
    });
    assert!(output.contains("t-0: copying the log again"), "{output}");
    // From 11:00 to 11:59, every timestamp has it too.
    assert!(!output.replace("T11:", "").contains("T11"), "{output}");
    Ok(())
}
