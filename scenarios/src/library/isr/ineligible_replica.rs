//! H10 (KIP-841): a follower shuts down while the leader's proposal to add it to the ISR is in
//! flight. The controller rejects the proposal, and the leader's high watermark stops waiting for
//! that follower.
//!
//! Simulator only: the scenario holds the proposal and asserts on trace events.

use anyhow::Result;
use testkit::backend::{Between, Capability, Message};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H10",
    rules: &["H10", "H03", "H13", "C03"],
    title: "a broker that has shut down cannot join the ISR",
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
    let proposal = runner.hold(Message::AlterPartition, Some(1), None)?;
    runner.heal()?;
    runner.until_held(proposal)?;
    runner.stop(3)?;
    runner.produce(1, &["c"])?;
    runner.until_log_end(2, 4)?;
    let high_watermark = runner.replica(1)?.high_watermark;
    runner.assert_eq("c is not committed while b3 is proposed for the ISR", &high_watermark, &3)?;
    let before = runner.mark()?;
    runner.release(proposal)?;
    runner.until_high_watermark(1, 4)?;
    let rejected = runner.events_since(before, 1, &["IsrRejected"])?;
    runner.assert_eq(
        "the controller rejects the proposal, so b1 stops waiting for b3",
        &rejected,
        &vec!["ISR error INELIGIBLE_REPLICA".into()],
    )?;
    let isr = runner.partition()?.isr;
    runner.assert_eq("the ISR is unchanged", &isr, &vec![1, 2])?;
    Ok(())
}
