//! C06 (KIP-966): both brokers crash. An unclean shutdown may lose data, so b5 is removed from the
//! eligible leader replicas when it restarts, and the partition stays offline. When b4, the last
//! known leader, also returns from an unclean shutdown, no replica has a longer log (C09): it is
//! elected and marked as recovering.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{ClusterRequirements, ErrorCode};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C06-unclean",
    rules: &["C06", "C04", "C05"],
    title: "a crashed replica leaves the ELR, and the partition waits for its last known leader",
    replicas: &[4, 5],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(4)?;
    runner.produce(-1, &["m0", "m1"])?;
    runner.kill(5)?;
    runner.until_isr(&[4])?;
    runner.until_eligible(1, &[5], &[])?;
    runner.kill(4)?;
    runner.until_leaderless()?;
    runner.until_eligible(1, &[4, 5], &[4])?;
    let code = runner.elect(false)?;
    runner.assert_error(
        "the preferred replica cannot be elected while it is down",
        code,
        ErrorCode::PreferredLeaderNotAvailable,
    )?;
    let code = runner.elect(true)?;
    runner.assert_error(
        "an unclean election fails while all replicas are down",
        code,
        ErrorCode::EligibleLeadersNotAvailable,
    )?;
    runner.start(5)?;
    runner.until_eligible(1, &[4], &[4])?;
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
    runner.until_eligible(1, &[], &[])?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &read, &records(&["m0", "m1"]))?;
    Ok(())
}
