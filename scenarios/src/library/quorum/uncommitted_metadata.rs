//! Q05 (KIP-595): an isolated active controller appends a metadata record that it cannot replicate.
//! The majority elects a successor and commits different records. On reconnecting, the old leader
//! discards its record, which was never acknowledged.
//!
//! Simulator only: a real broker retries the request after the network heals.

use anyhow::{Context, Result};
use testkit::backend::{Between, Capability, ErrorCode};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q05",
    rules: &["Q05", "Q03", "Q07"],
    title: "a metadata change that never reached a majority is discarded",
    replicas: &[1, 2, 3],
    demands: &[Capability::Cut, Capability::ExactMoments],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let old = runner.quorum()?;
    let witness =
        [1, 2, 3].into_iter().find(|node| *node != old.leader).context("expected three nodes")?;
    runner.isolate(old.leader, Between::Controllers)?;
    let code = runner.try_create_topic(old.leader, "lost")?;
    runner.assert("the isolated controller does not acknowledge the change", code != 0)?;
    runner.until_other_controller(old, witness)?;
    let code = runner.try_create_topic(witness, "kept")?;
    runner.assert_error("the majority commits a different change", code, ErrorCode::None)?;
    runner.heal()?;
    runner.until_topic(old.leader, "kept")?;
    runner.until_isr(&[1, 2, 3])?;
    for node in [1, 2, 3] {
        let known = runner.topic_known(node, "lost")?;
        runner.assert("the uncommitted topic is absent from this broker's metadata", !known)?;
    }
    Ok(())
}
