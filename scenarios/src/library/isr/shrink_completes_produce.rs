//! H04 (KAFKA-13091): an acks=all write waits for a crashed follower. The ISR shrink itself must
//! advance the high watermark and complete the write, because no further fetch or produce request
//! arrives to do so.

use anyhow::Result;
use testkit::backend::{Capability, ClusterRequirements};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H04",
    rules: &["H04", "H03", "C01"],
    title: "an ISR shrink completes a pending acks=all write",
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
    let waiting = runner.send_write(4, -1, "m1")?;
    if runner.can(Capability::ExactMoments) {
        runner.until_log_end(4, 2)?;
        let high_watermark = runner.replica(4)?.high_watermark;
        runner.assert_eq(
            "m1 is not committed while b5 is still in the ISR",
            &high_watermark,
            &1,
        )?;
    }
    let response = runner.written(waiting)?;
    let response = (response.error_code, response.base_offset);
    runner.assert_eq("m1 is acknowledged at its original offset", &response, &(0, 1))?;
    runner.until_isr(&[4])?;
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads the committed records", &read, &records(&["m0", "m1"]))?;
    Ok(())
}
