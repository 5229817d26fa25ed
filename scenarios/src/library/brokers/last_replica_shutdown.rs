//! C03, C06: when the only in-sync replica shuts down, the partition has no leader and an empty
//! ISR, and the replica becomes an eligible leader replica (ELR). It is re-elected when it returns.
//! Each of the two changes bumps the leader epoch, and no records are lost.

use anyhow::Result;

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C03-alone",
    rules: &["C03", "C06", "H12", "E01"],
    title: "the last in-sync replica stays eligible and is re-elected after a restart",
    replicas: &[3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 3)?;
    let before = runner.partition()?.leader_epoch;
    runner.stop(3)?;
    runner.until_leaderless()?;
    let gone = runner.partition()?;
    runner.assert_eq(
        "the leader epoch is bumped and the ISR is empty",
        &(gone.leader_epoch, gone.isr),
        &(before + 1, vec![]),
    )?;
    runner.until_eligible(1, &[3], &[3])?;
    runner.start(3)?;
    runner.until_leader(3)?;
    let back = runner.partition()?.leader_epoch;
    runner.assert_eq("b3 is the leader in the next epoch", &back, &(before + 2))?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &values(&read), &vec!["a0", "a1", "a2"])?;
    Ok(())
}
