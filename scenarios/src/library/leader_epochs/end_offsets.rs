//! E02: OffsetForLeaderEpoch returns the largest known epoch that is not above the requested one.
//! That epoch ends where the next begins, or at the log end offset. A future or undefined epoch
//! returns -1.
//!
//! The single replica is restarted twice, so its log has epochs 0, 2 and 4.

use anyhow::Result;

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "E02",
    rules: &["E02", "T05"],
    title: "OffsetForLeaderEpoch returns the largest epoch not above the requested one",
    replicas: &[3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 4)?;
    for (name, count) in [("b", 6), ("c", 5)] {
        runner.fail_over(3, 3)?;
        runner.write(-1, name, count)?;
    }
    let now = runner.partition()?.leader_epoch;
    runner.assert_eq("the log is e0[0,4) e2[4,10) e4[10,15)", &now, &4)?;
    for (requested, expected) in [
        (4, (0, 4, 15)),
        (2, (0, 2, 10)),
        (3, (0, 2, 10)),
        (1, (0, 0, 4)),
        (9, (0, -1, -1)),
        (-1, (0, -1, -1)),
    ] {
        let actual = runner.epoch_end(3, now, requested)?;
        runner.assert_eq(
            "the response is the closest known epoch and its end offset, or -1",
            &actual,
            &expected,
        )?;
    }
    Ok(())
}
