//! C02 (KIP-631): a leader crashes and restarts before its session expires. It must still register
//! again and give up leadership, because the new incarnation may have lost data.

use anyhow::Result;

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C02-again",
    rules: &["C02", "C01", "H11"],
    title: "a leader that restarts immediately still loses leadership",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 2)?;
    let before = runner.partition()?.leader_epoch;
    runner.kill(1)?;
    runner.start(1)?;
    runner.until_leader(2)?;
    runner.until_isr(&[1, 2, 3])?;
    let after = runner.partition()?;
    runner.assert_eq(
        "b2 is the leader in the next epoch",
        &(after.leader, after.leader_epoch),
        &(2, before + 1),
    )?;
    let log = runner.read_replica(1)?;
    runner.assert_eq("b1 still has its records", &log, &records(&["a0", "a1"]))?;
    Ok(())
}
