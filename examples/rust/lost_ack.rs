//! An idempotent producer loses an acknowledgement and then its leader, and writes each record
//! once. This example uses testkit's producer; give your own client `cluster.bootstrap()`.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use testkit::model::{Action, Preset, Target};
use testkit::producer::RetryingProducer;
use testkit::real::Cluster;

const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<()> {
    lose_an_ack_and_the_leader(&[1, 2, 3], TIMEOUT)
}

fn lose_an_ack_and_the_leader(replicas: &[i32], failover_timeout: Duration) -> Result<()> {
    let mut cluster = Cluster::builder()
        .preset(Preset::Fast)
        // The preset's own timeouts are too short for a busy machine.
        .set("broker.session.timeout.ms", 3000)
        .set("replica.lag.time.max.ms", 4000)
        .in_one_process()
        .with_faults(true)
        .start()?;
    cluster.perform(&Action::create_topic(
        "orders",
        &[replicas],
        &[("min.insync.replicas", "2")],
    ))?;
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), "orders", 0)?;

    // An action's arguments are the same as over HTTP and in scenario files.
    let fault = json!({"name": "ack", "api": "Produce", "action": "drop-response", "count": 1});
    cluster.perform(&Action::from_parts("client-fault", fault)?)?;
    producer.send(b"first", TIMEOUT)?;
    cluster.perform(&Action::from_parts("expect", json!({"fault": "ack", "hits": 1}))?)?;

    cluster.perform(&Action::Kill(Target::leader("orders", 0)))?;
    producer.send(b"second", failover_timeout).context("no failover")?;

    let log =
        cluster.perform(&Action::from_parts("read-committed", json!({"topic": "orders"}))?)?;
    let records = log.records.context("read-committed returns records")?;
    let values: Vec<String> = records.into_iter().filter_map(|record| record.value).collect();
    assert_eq!(values, ["first", "second"]);
    println!("the new leader has {values:?}");
    Ok(())
}

#[test]
fn the_example_runs() -> Result<()> {
    main()
}

#[test]
fn the_example_fails_with_one_replica() {
    let error = lose_an_ack_and_the_leader(&[1], Duration::from_secs(2)).unwrap_err();
    assert_eq!(error.to_string(), "no failover");
}
