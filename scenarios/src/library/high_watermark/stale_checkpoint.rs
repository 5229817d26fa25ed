//! H12: the high watermark is checkpointed periodically, so it is stale after a crash. A leader
//! that is the only ISR member advances it to the log end offset immediately, and truncates
//! nothing.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::Capability;

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H12",
    rules: &["H12", "T01", "T12", "C04"],
    title: "a stale high watermark checkpoint loses no records on restart",
    replicas: &[3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 4)?;
    // Wait for a checkpoint, so that only the next batch is beyond it.
    runner.run_for(Duration::from_millis(1500))?;
    runner.write(-1, "b", 4)?;
    let before = runner.mark()?;
    runner.fail_over(3, 3)?;
    if runner.can(Capability::Events) {
        let recovered = runner.events_since(before, 3, &["LogRecovered"])?;
        runner.assert_eq(
            "recovery finds eight records and a checkpointed high watermark of 4",
            &recovered,
            &vec!["recover LEO 8 HW 4".into()],
        )?;
    }
    let leader = runner.replica(3)?;
    runner.assert_eq(
        "b3 commits all eight records on becoming leader",
        &(leader.high_watermark, leader.log_end),
        &(8, 8),
    )?;
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads all eight records", &read.len(), &8)?;
    Ok(())
}
