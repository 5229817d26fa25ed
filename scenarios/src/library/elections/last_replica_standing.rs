//! C06 (KIP-966), H06: two of three replicas crash, leaving the ISR below `min.insync.replicas`.
//! Nothing more is committed, so the replica that left last stays eligible until it registers again
//! after its unclean shutdown. It then catches up like any other follower.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{ClusterRequirements, ErrorCode};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C06-standing",
    rules: &["C06", "H06", "C01"],
    title: "a replica joins the ELR only if the ISR falls below min.insync.replicas",
    replicas: &[3, 4, 5],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 2)?;
    runner.kill(4)?;
    runner.until_isr(&[3, 5])?;
    runner.until_eligible(1, &[], &[])?;
    runner.kill(5)?;
    runner.until_isr(&[3])?;
    runner.until_eligible(1, &[5], &[])?;
    runner.write(1, "b", 3)?;
    let rejected = runner.produce_to(3, -1, &["c"], Duration::from_secs(1))?;
    runner.assert_error(
        "acks=all is rejected",
        rejected.error_code,
        ErrorCode::NotEnoughReplicas,
    )?;
    let leader = runner.replica(3)?;
    runner.assert_eq(
        "the high watermark does not advance",
        &(leader.high_watermark, leader.log_end),
        &(2, 5),
    )?;
    let read = runner.read_all()?;
    runner.assert_eq(
        "a consumer reads only the committed records",
        &values(&read),
        &vec!["a0", "a1"],
    )?;
    runner.start(5)?;
    runner.until_isr(&[3, 5])?;
    runner.until_eligible(1, &[], &[])?;
    runner.until_high_watermark(3, 5)?;
    let read = runner.read_all()?;
    runner.assert_eq("the remaining records are committed once b5 rejoins", &read.len(), &5)?;
    Ok(())
}
