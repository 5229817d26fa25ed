//! C07 (KIP-455): a reassignment first adds the new replicas. Once they are all in the ISR, it
//! removes the old replicas and deletes their logs.
//!
//! Where the backend allows it, one new replica's fetches are held to show that the reassignment
//! waits and that adding replicas does not bump the leader epoch.

use anyhow::Result;
use testkit::backend::{Capability, ClusterRequirements, Message};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C07",
    rules: &["C07", "C04", "H03"],
    title: "a reassignment completes when the new replicas are in the ISR",
    replicas: &[1, 2, 3],
    also_shown: &[4, 5],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 5)?;
    let before = runner.partition()?.leader_epoch;
    let held = if runner.can(Capability::Hold) {
        Some(runner.hold(Message::Fetch, Some(5), None)?)
    } else {
        None
    };
    runner.reassign(&[3, 4, 5])?;
    if let Some(held) = held {
        runner.until_isr(&[1, 2, 3, 4])?;
        let epoch = runner.partition()?.leader_epoch;
        runner.assert_eq("adding replicas does not bump the leader epoch", &epoch, &before)?;
        runner.release(held)?;
    }
    runner.until_isr(&[3, 4, 5])?;
    runner.until_leader(3)?;
    let after = runner.partition()?.leader_epoch;
    runner.assert("removing the leader bumps the leader epoch", after > before)?;
    runner.until_gone(1)?;
    runner.until_gone(2)?;
    runner.produce(-1, &["b"])?;
    let log = runner.read_replica(5)?;
    runner.assert_eq(
        "b5 has every record",
        &values(&log),
        &vec!["a0", "a1", "a2", "a3", "a4", "b"],
    )?;
    Ok(())
}
