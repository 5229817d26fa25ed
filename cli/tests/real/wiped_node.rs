//! A node whose data was deleted must not erase the intact replicas (C09).

use std::fs;

use anyhow::Result;
use testkit::model::{Action, Condition};
use testkit::producer::RetryingProducer;

use crate::support::{Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "ledger";
/// A topic whose only replica is on the wiped node.
const UNREPLICATED: &str = "unreplicated";
const RECORDS: usize = 10;

#[test]
fn c09_wiping_one_of_three_killed_nodes_loses_no_replicated_record() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start()?;
    let replicas: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    cluster.perform(&Action::create_topic(TOPIC, &replicas, &[("min.insync.replicas", "2")]))?;
    cluster.perform(&Action::create_topic(UNREPLICATED, &[&[3]], &[]))?;
    for (topic, index) in [(TOPIC, 0), (TOPIC, 1), (TOPIC, 2), (UNREPLICATED, 0)] {
        let mut producer = RetryingProducer::new(&cluster.bootstrap(), topic, index)?;
        for number in 0..RECORDS {
            producer.send(number.to_string().as_bytes(), TIMEOUT)?;
        }
    }
    for node in 1..=3 {
        cluster.perform(&Action::kill(node))?;
    }
    fs::remove_dir_all(cluster.data_dir(3))?;
    for node in 1..=3 {
        cluster.perform(&Action::start(node))?;
    }
    cluster.wait_until_all_live()?;
    for index in 0..3 {
        cluster.wait(Condition::on(TOPIC, index).isr(&[1, 2, 3]))?;
        for node in 1..=3 {
            cluster.wait(Condition::on(TOPIC, index).node(node).log_end(RECORDS as i64))?;
        }
    }
    cluster.wait_for("the data loss to be logged as an error", |cluster| {
        let output: String = (1..=3).map(|node| cluster.output(node)).collect();
        let is_it = |line: &str| line.contains("ERROR") && line.contains("unreplicated-0");
        Ok(if output.lines().any(is_it) { Ok(()) } else { Err("not logged".to_owned()) })
    })
}
