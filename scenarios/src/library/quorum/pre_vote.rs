//! Q04 (KIP-996): an isolated controller must win a pre-vote before it bumps its epoch. The others
//! refuse while they have a leader, so it causes no election when it reconnects. Q06 covers the
//! same for a removed voter.

use std::time::Duration;

use anyhow::{Context, Result};
use testkit::backend::{Between, Capability};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q04",
    rules: &["Q04", "Q01"],
    title: "pre-vote keeps a reconnecting controller from forcing an election",
    replicas: &[1, 2, 3],
    demands: &[Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let old = runner.quorum()?;
    let away =
        [1, 2, 3].into_iter().find(|node| *node != old.leader).context("expected three nodes")?;
    runner.isolate(away, Between::Controllers)?;
    runner.run_for(Duration::from_secs(6))?;
    let actual = runner.quorum_of(old.leader)?;
    runner.assert_eq(
        "leader and epoch are unchanged during the network partition",
        &actual,
        &Ok(old),
    )?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    runner.run_for(Duration::from_secs(2))?;
    let actual = runner.quorum_of(old.leader)?;
    runner.assert_eq(
        "leader and epoch are unchanged after the network heals",
        &actual,
        &Ok(old),
    )?;
    Ok(())
}
