//! Q07 (KIP-497): the active controller crashes while an AlterPartition request is in flight. The
//! leader cannot know the outcome, so its high watermark waits for both the old and the proposed
//! ISR until a retry to the next controller succeeds.
//!
//! Simulator only: the request is held until the controller has crashed.

use anyhow::Result;
use testkit::backend::{Between, Capability, ClusterRequirements, Message};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q07",
    rules: &["Q07", "H03", "H04", "H13"],
    title: "a pending ISR change is retried after a controller failover",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements::nodes(5),
    demands: &[Capability::Cut, Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["m0"])?;
    let old = runner.move_controller_off(&[1, 2, 3])?;
    runner.until_leader(1)?;
    runner.isolate(3, Between::Brokers)?;
    runner.produce(1, &["m1"])?;
    let proposal = runner.hold(Message::AlterPartition, Some(1), None)?;
    runner.until_held(proposal)?;
    runner.kill(old.leader)?;
    runner.drop_held(proposal)?;
    let high_watermark = runner.replica(1)?.high_watermark;
    runner.assert_eq(
        "m1 is not committed while b3 may still be in the ISR",
        &high_watermark,
        &1,
    )?;
    let new = runner.until_other_controller(old, 1)?;
    runner.assert("the new controller has a later epoch", new.epoch > old.epoch)?;
    runner.until_isr(&[1, 2])?;
    runner.until_high_watermark(1, 2)?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &read, &records(&["m0", "m1"]))?;
    Ok(())
}
