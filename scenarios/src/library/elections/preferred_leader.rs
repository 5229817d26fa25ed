//! C04: the controller elects the first live in-sync replica in assignment order. A preferred
//! leader election fails with `ELECTION_NOT_NEEDED` if that replica is already the leader, and with
//! `PREFERRED_LEADER_NOT_AVAILABLE` if it cannot lead.

use anyhow::Result;
use testkit::backend::ErrorCode;

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C04",
    rules: &["C04", "E01"],
    title: "leader election follows the replica assignment order",
    replicas: &[3, 2, 1],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.produce(-1, &["m0"])?;
    let code = runner.elect(false)?;
    runner.assert_error(
        "the preferred replica is already the leader",
        code,
        ErrorCode::ElectionNotNeeded,
    )?;
    let code = runner.elect(true)?;
    runner.assert_error(
        "an unclean election is not needed while the leader is alive",
        code,
        ErrorCode::ElectionNotNeeded,
    )?;
    runner.kill(3)?;
    runner.until_leader(2)?;
    let code = runner.elect(false)?;
    runner.assert_error(
        "the preferred replica cannot be elected while it is down",
        code,
        ErrorCode::PreferredLeaderNotAvailable,
    )?;
    runner.start(3)?;
    runner.until_isr(&[1, 2, 3])?;
    let before = runner.partition()?;
    runner.assert_eq("b2 remains the leader after b3 returns", &before.leader, &2)?;
    let code = runner.elect(false)?;
    runner.assert_eq("the election succeeds once b3 is in the ISR", &code, &0)?;
    runner.until_leader(3)?;
    let after = runner.partition()?.leader_epoch;
    runner.assert_eq("the election bumps the leader epoch", &after, &(before.leader_epoch + 1))?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &read, &records(&["m0"]))?;
    Ok(())
}
