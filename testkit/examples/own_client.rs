//! Tests a client against a real cluster with injected faults. This example uses testkit's
//! recording client; give your own client `cluster.bootstrap()`.

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::history::{Recorder, check};
use testkit::model::{Action, Condition};
use testkit::real::Cluster;

fn main() -> Result<()> {
    let mut cluster = Cluster::builder()
        .brokers(3)
        .in_one_process()
        .with_faults(true)
        .set("replica.lag.time.max.ms", 2000)
        .set("replica.fetch.wait.max.ms", 200)
        .start()?;
    println!("bootstrap.servers={}", cluster.bootstrap());
    cluster.perform(&Action::create_topic(
        "orders",
        &[&[1, 2, 3]],
        &[("min.insync.replicas", "2")],
    ))?;

    // Hold node 3's fetches. An acks=all write then blocks until node 3 leaves the ISR.
    let held = cluster.perform(&Action::hold("Fetch", Some(3), Some(1)))?.fault_ids[0];
    // A fetch that is already delayed at the leader is unaffected, so wait for the next one.
    cluster.wait(Condition::fault_hits(held, 1))?;
    let timeout = Duration::from_secs(10);
    let history = Recorder::new();
    let mut producer = cluster.recorded_client(1, &history, "producer")?;
    let response = producer.produce("orders", 0, -1, &[b"one"], timeout)?;
    ensure!(response.error_code == 0, "two replicas are enough");
    cluster.wait(Condition::on("orders", 0).isr(&[1, 2]))?;
    cluster.wait(Condition::on("orders", 0).node(1).high_watermark(1))?;
    cluster.perform(&Action::Expect(Condition::on("orders", 0).node(3).log_end(0)))?;
    cluster.perform(&Action::release(held))?;
    cluster.wait(Condition::on("orders", 0).isr(&[1, 2, 3]))?;

    // Acknowledged records survive a leader crash.
    cluster.perform(&Action::kill(1))?;
    let leader = cluster.wait(Condition::on("orders", 0).not_leader(1))?.node.expect("a leader");
    cluster.wait(Condition::on("orders", 0).node(leader).high_watermark(1))?;
    let mut reader = cluster.recorded_client(leader, &history, "reader")?;
    let records = reader.read_finally("orders", 0, 0)?;
    ensure!(records.len() == 1, "acknowledged with acks=all");
    let report = check(&history.operations());
    ensure!(
        report.broken.is_empty() && report.acknowledged == 1,
        "history check failed: {report:?}"
    );
    println!("node {leader} is the new leader and has the record");
    Ok(())
}

#[test]
fn the_example_runs() -> anyhow::Result<()> {
    main()
}
