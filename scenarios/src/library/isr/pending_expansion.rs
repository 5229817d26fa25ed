//! H03 (KIP-497): once a leader proposes adding a follower to the ISR, the controller may accept
//! and even elect that follower at any time. The high watermark therefore waits for it from the
//! moment of the proposal (the maximal ISR).
//!
//! The scenario holds the AlterPartition request to observe the pending state.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, Capability, Message};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H03",
    rules: &["H03", "H13"],
    title: "the high watermark waits for a follower as soon as it is proposed for the ISR",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "1")],
    demands: &[Capability::Cut, Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 2)?;
    runner.isolate(3, Between::Brokers)?;
    runner.produce(1, &["b"])?;
    runner.until_isr(&[1, 2])?;
    runner.until_high_watermark(1, 3)?;
    let proposal = runner.hold(Message::AlterPartition, Some(1), None)?;
    runner.heal()?;
    runner.until_held(proposal)?;
    let fetches = runner.hold(Message::Fetch, Some(3), Some(1))?;
    // Let b3's in-flight fetch complete.
    runner.run_for(Duration::from_millis(400))?;
    runner.write(1, "c", 2)?;
    runner.until_log_end(2, 5)?;
    runner.run_for(Duration::from_millis(100))?;
    let high_watermark = runner.replica(1)?.high_watermark;
    runner.assert_eq(
        "both ISR members have the records, but the high watermark waits for b3",
        &high_watermark,
        &3,
    )?;
    runner.release(proposal)?;
    runner.until_isr(&[1, 2, 3])?;
    let high_watermark = runner.replica(1)?.high_watermark;
    runner.assert_eq("the high watermark still waits for b3", &high_watermark, &3)?;
    runner.release(fetches)?;
    runner.until_high_watermark(1, 5)?;
    Ok(())
}
