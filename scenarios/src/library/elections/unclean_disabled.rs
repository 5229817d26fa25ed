//! C05: the only in-sync replica is down, and the live replica lacks a record. With unclean leader
//! election disabled, the partition stays offline until the in-sync replica returns, and no records
//! are lost.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{ClusterRequirements, ErrorCode};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C05",
    rules: &["C05", "C03", "C04", "C06"],
    title: "without unclean election, a partition stays offline until an in-sync replica returns",
    replicas: &[4, 5],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(4)?;
    runner.produce(-1, &["m0"])?;
    runner.kill(5)?;
    runner.until_isr(&[4])?;
    runner.produce(-1, &["m1"])?;
    runner.kill(4)?;
    runner.until_leaderless()?;
    runner.start(5)?;
    runner.until_back(5)?;
    runner.run_for(Duration::from_secs(4))?;
    let actual = runner.partition()?;
    runner.assert_eq(
        "b5 is running but is not elected",
        &(actual.leader, actual.isr),
        &(-1, vec![]),
    )?;
    let rejected = runner.produce_to(5, -1, &["refused"], Duration::from_secs(1))?;
    runner.assert_error(
        "produce requests are rejected",
        rejected.error_code,
        ErrorCode::NotLeaderOrFollower,
    )?;
    runner.start(4)?;
    runner.until_leader(4)?;
    runner.until_isr(&[4, 5])?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &read, &records(&["m0", "m1"]))?;
    Ok(())
}
