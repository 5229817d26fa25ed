//! Power loss, and wiped, slow and full disks, on child processes and on in-process nodes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::ErrorCode;
use testkit::client::{batch_of, produce_request};
use testkit::model::{Action, Condition};
use testkit::real::{Cluster, ClusterBuilder, ClusterSpec, MAX_LATENCY, NodeState, RunMode};

use crate::support::model::{equal_logs, log_on, replica_on};
use crate::support::{Presets, TIMEOUT, cluster, permit, retry};

const SYNCED: &[(&str, &str)] = &[("flush.messages", "1")];

/// One node with fault injection, as a child process and in this process.
fn both_modes() -> [ClusterBuilder; 2] {
    [cluster(), cluster().in_one_process()]
        .map(|builder| builder.brokers(1).fast_failover().with_faults(true))
}

fn try_write(cluster: &Cluster, topic: &str, value: &str) -> Result<ErrorCode> {
    let batch = batch_of(&[value.as_bytes()])?;
    Ok(ErrorCode::from_code(cluster.client(1)?.produce(topic, 0, -1, batch, TIMEOUT)?.error_code))
}

/// Writes to node 1, waiting until it leads.
fn write(cluster: &Cluster, topic: &str, value: &str) {
    retry("an acknowledgement", || {
        let error = try_write(cluster, topic, value)?;
        ensure!(error == ErrorCode::None, "{error:?}");
        Ok(())
    });
}

fn stored(cluster: &mut Cluster, node: i32, topic: &str) -> Vec<String> {
    let records = log_on(cluster, node, topic).expect("a readable log");
    records.into_iter().map(|record| record.value.unwrap()).collect()
}

fn wait_for_exit(cluster: &mut Cluster, node: i32) -> Result<()> {
    cluster.wait_for("the node to exit", |cluster| match cluster.state(node) {
        NodeState::HasFailed => Ok(Ok(())),
        state => Ok(Err(format!("{state:?}"))),
    })
}

#[test]
fn power_loss_discards_exactly_the_unsynced_writes() -> Result<()> {
    let _permit = permit::shared();
    for builder in both_modes() {
        let mut cluster = builder.start()?;
        cluster.perform(&Action::create_topic("cached", &[&[1]], &[]))?;
        cluster.perform(&Action::create_topic("synced", &[&[1]], SYNCED))?;
        write(&cluster, "cached", "flushed at shutdown");
        cluster.perform(&Action::stop(1))?;
        cluster.perform(&Action::start(1))?;
        write(&cluster, "cached", "before the kill");
        cluster.perform(&Action::kill(1))?;
        cluster.perform(&Action::start(1))?;
        write(&cluster, "cached", "after the kill");
        write(&cluster, "synced", "durable");
        assert_eq!(stored(&mut cluster, 1, "cached").len(), 3);

        cluster.perform(&Action::freeze(1))?;
        cluster.perform(&Action::power_loss(1))?;
        assert_eq!(cluster.state(1), NodeState::IsDown);
        assert_eq!(stored(&mut cluster, 1, "cached"), ["flushed at shutdown"]);
        assert_eq!(stored(&mut cluster, 1, "synced"), ["durable"]);

        // The only copy of the metadata log is still valid.
        cluster.perform(&Action::start(1))?;
        write(&cluster, "cached", "lost while down");
        assert_eq!(replica_on(&cluster, 1, "cached").log_end, Some(2));
        cluster.perform(&Action::kill(1))?;
        cluster.perform(&Action::power_loss(1))?;
        assert_eq!(stored(&mut cluster, 1, "cached"), ["flushed at shutdown"]);
    }
    Ok(())
}

#[test]
fn a_flushed_segment_survives_a_power_loss_and_the_active_one_does_not() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).in_one_process().with_faults(true).start()?;
    cluster.perform(&Action::create_topic("rolled", &[&[1]], &[("segment.ms", "1")]))?;
    for value in ["sealed", "active"] {
        std::thread::sleep(Duration::from_millis(5));
        write(&cluster, "rolled", value);
    }
    let checkpoint = cluster.data_dir(1).join("recovery-point-offset-checkpoint");
    retry("the flush of the sealed segment", || {
        let text = std::fs::read_to_string(&checkpoint)?;
        ensure!(text.contains("rolled 0 1\n"), "{text}");
        Ok(())
    });
    cluster.perform(&Action::power_loss(1))?;
    assert_eq!(stored(&mut cluster, 1, "rolled"), ["sealed"]);
    Ok(())
}

#[test]
fn files_of_an_earlier_run_count_as_synced_and_its_faults_end() -> Result<()> {
    let _permit = permit::shared();
    let dir = tempfile::tempdir()?;
    let mut spec = ClusterSpec::default();
    (spec.brokers, spec.mode, spec.fault_proxy) = (1, RunMode::RuntimePerNode, true);
    spec.data_dir = Some(dir.path().into());
    let mut cluster = spec.start()?;
    cluster.perform(&Action::create_topic("cached", &[&[1]], &[]))?;
    write(&cluster, "cached", "earlier run");
    cluster.perform(&Action::kill(1))?;
    cluster.perform(&Action::full_disk(1))?;
    drop(cluster);

    let mut cluster = spec.start()?;
    write(&cluster, "cached", "this run");
    cluster.perform(&Action::power_loss(1))?;
    assert_eq!(stored(&mut cluster, 1, "cached"), ["earlier run"]);
    Ok(())
}

#[test]
fn a_slow_disk_delays_only_synced_writes_and_not_a_power_loss() -> Result<()> {
    let _permit = permit::shared();
    for builder in both_modes() {
        let mut cluster = builder.start()?;
        cluster.perform(&Action::create_topic("cached", &[&[1]], &[]))?;
        cluster.perform(&Action::create_topic("synced", &[&[1]], SYNCED))?;
        let error = cluster.perform(&Action::slow_disk(1, MAX_LATENCY * 2)).unwrap_err();
        assert!(error.to_string().contains("60000"), "{error}");
        let (latency, started) = (Duration::from_millis(200), Instant::now());
        cluster.perform(&Action::slow_disk(1, latency))?;
        write(&cluster, "synced", "delayed");
        assert!(started.elapsed() >= latency);
        assert_eq!(cluster.snapshot(false).nodes[0].disk_latency_ms, 200);

        cluster.perform(&Action::slow_disk(1, MAX_LATENCY))?;
        let mut waiting = cluster.client(1)?;
        let request = produce_request("synced", 0, 1, batch_of(&[b"never synced"])?, TIMEOUT);
        waiting.send(12, request.into())?;
        cluster.wait(Condition::on("synced", 0).node(1).log_end(2))?;
        write(&cluster, "cached", "not delayed");
        cluster.perform(&Action::power_loss(1))?;
        assert!(waiting.read_frame().is_err(), "the write was not acknowledged");
        assert_eq!(stored(&mut cluster, 1, "synced"), ["delayed"]);
    }
    Ok(())
}

#[test]
fn a_full_disk_stops_the_node_and_loses_nothing() -> Result<()> {
    let _permit = permit::shared();
    for builder in both_modes() {
        let mut cluster = builder.start()?;
        cluster.perform(&Action::create_topic("cached", &[&[1]], &[]))?;
        write(&cluster, "cached", "before");
        cluster.perform(&Action::full_disk(1))?;
        // The node may exit before it responds.
        let result = try_write(&cluster, "cached", "rejected");
        assert!(!matches!(result, Ok(ErrorCode::None)));
        wait_for_exit(&mut cluster, 1)?;
        assert!(cluster.snapshot(false).nodes[0].disk_full);
        cluster.perform(&Action::repair_disk(1))?;
        cluster.perform(&Action::start(1))?;
        write(&cluster, "cached", "after");
        assert_eq!(stored(&mut cluster, 1, "cached"), ["before", "after"]);
    }
    Ok(())
}

#[test]
fn a_full_disk_stops_a_dedicated_controller() -> Result<()> {
    let _permit = permit::shared();
    let mut spec = ClusterSpec::default();
    (spec.brokers, spec.mode, spec.fault_proxy) = (1, RunMode::RuntimePerNode, true);
    spec.quorum = testkit::real::Quorum::Dedicated { controllers: 1 };
    let mut cluster = spec.start()?;
    cluster.perform(&Action::full_disk(3000))?;
    let mut client = cluster.client(1)?;
    client.send(5, testkit::client::new_topic_request("orders", 1, 1).into())?;
    wait_for_exit(&mut cluster, 3000)?;
    assert!(cluster.output(3000).contains("No space left"), "{}", cluster.output(3000));
    Ok(())
}

#[test]
fn a_wiped_node_starts_empty_and_healthy_and_copies_its_replicas() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().log_dirs(2).with_faults(true).start()?;
    cluster.perform(&Action::create_topic("orders", &[&[1, 2, 3]], &[]))?;
    write(&cluster, "orders", "replicated");
    cluster.perform(&Action::fail_disk(2, 1))?;
    cluster.perform(&Action::slow_disk(2, MAX_LATENCY))?;
    cluster.perform(&Action::wipe(2))?;
    assert_eq!(cluster.state(2), NodeState::IsDown);
    for name in ["data", "data2", "metadata"] {
        let dir = cluster.data_dir(2).with_file_name(name);
        assert_eq!(std::fs::read_dir(dir)?.count(), 0, "{name} is empty");
    }
    cluster.perform(&Action::start(2))?;
    equal_logs(&mut cluster, "orders");
    assert_eq!(stored(&mut cluster, 2, "orders"), ["replicated"]);
    Ok(())
}

#[test]
fn disk_faults_need_fault_injection() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).in_one_process().start()?;
    let slow = cluster.perform(&Action::slow_disk(1, Duration::from_secs(1)));
    for result in
        [slow, cluster.perform(&Action::full_disk(1)), cluster.perform(&Action::power_loss(1))]
    {
        assert!(result.unwrap_err().to_string().contains("with_faults(true)"));
    }
    assert!(cluster.perform(&Action::wipe(9)).unwrap_err().to_string().contains("no node 9"));
    assert_eq!(cluster.state(1), NodeState::Runs);
    assert!(!cluster.data_dir(1).with_file_name("disk-faults").exists());
    Ok(())
}
