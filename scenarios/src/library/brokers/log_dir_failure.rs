//! C08 (KIP-112, KIP-858): one of a broker's two log directories fails. Its partitions get new
//! leaders, while those in the other directory stay online. The broker must not recreate the lost
//! replica, empty, in the healthy directory (KAFKA-16234). After the disk is repaired, the replica
//! resumes from its old log.
//!
//! The real backend moves the directory away, which the broker detects at its next checkpoint.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Capability, ClusterRequirements, ErrorCode};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C08",
    rules: &["C08", "C04", "H03"],
    title: "a log directory failure affects only the replicas in that directory",
    replicas: &[1, 2, 3],
    needs: ClusterRequirements { log_dirs: 2, ..ClusterRequirements::nodes(3) },
    demands: &[Capability::FailDisk],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.create_another_topic("other", &[1, 2, 3])?;
    runner.until_leader(1)?;
    runner.produce(-1, &["before"])?;
    runner.until_log_end(3, 1)?;
    runner.fail_directory(1)?;
    let rejected = runner.produce_to(1, -1, &["lost"], Duration::from_secs(1))?;
    runner.assert_error(
        "b1 cannot append to the failed directory",
        rejected.error_code,
        ErrorCode::KafkaStorageError,
    )?;
    runner.until_leader(2)?;
    runner.until_isr(&[2, 3])?;
    runner.produce(-1, &["after"])?;
    let other = runner.partition_of("other")?;
    runner.assert_eq(
        "the topic in b1's other directory is unaffected",
        &(other.leader, other.isr),
        &(1, vec![1, 2, 3]),
    )?;
    runner.run_for(Duration::from_secs(5))?;
    let isr = runner.partition()?.isr;
    runner.assert_eq("b1 does not recreate the replica and rejoin the ISR", &isr, &vec![2, 3])?;
    runner.kill(1)?;
    runner.repair_disk(1)?;
    runner.start(1)?;
    runner.until_isr(&[1, 2, 3])?;
    let log = runner.read_replica(1)?;
    runner.assert_eq("b1 has every record again", &values(&log), &vec!["before", "after"])?;
    Ok(())
}
