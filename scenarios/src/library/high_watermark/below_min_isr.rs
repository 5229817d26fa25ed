//! H06 (KIP-966): while the ISR is below `min.insync.replicas`, the high watermark does not
//! advance, whatever the producer's acks. An acks=all write is rejected before it is appended.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{ClusterRequirements, ErrorCode};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H06",
    rules: &["H06", "H07", "C01"],
    title: "nothing is committed while the ISR is below min.insync.replicas",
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
    runner.kill(5)?;
    runner.until_isr(&[3])?;
    let offset = runner.write(1, "b", 3)?;
    runner.assert_eq("acks=1 is accepted", &offset, &2)?;
    runner.run_for(Duration::from_secs(1))?;
    let leader = runner.replica(3)?;
    runner.assert_eq(
        "the acks=1 records are not committed",
        &(leader.high_watermark, leader.log_end),
        &(2, 5),
    )?;
    let rejected = runner.produce_to(3, -1, &["c"], Duration::from_secs(1))?;
    runner.assert_error(
        "acks=all is rejected",
        rejected.error_code,
        ErrorCode::NotEnoughReplicas,
    )?;
    let end = runner.replica(3)?.log_end;
    runner.assert_eq("the rejected record is not appended", &end, &5)?;
    let read = runner.read_all()?;
    runner.assert_eq(
        "a consumer reads only the committed records",
        &values(&read),
        &vec!["a0", "a1"],
    )?;
    runner.start(4)?;
    runner.until_isr(&[3, 4])?;
    runner.until_high_watermark(3, 5)?;
    let read = runner.read_all()?;
    runner.assert_eq("the remaining records are committed once b4 rejoins", &read.len(), &5)?;
    Ok(())
}
