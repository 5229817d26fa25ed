//! Q03 (KAFKA-15489): an active controller that loses contact with the majority must resign on its
//! own, because it cannot learn that the others have elected a successor.

use anyhow::{Context, Result};
use testkit::backend::{Between, Capability, ErrorCode};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q03",
    rules: &["Q03", "Q01", "C01"],
    title: "the active controller resigns when it loses its majority",
    replicas: &[1, 2, 3],
    demands: &[Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["m0"])?;
    let old = runner.quorum()?;
    let witness =
        [1, 2, 3].into_iter().find(|node| *node != old.leader).context("expected three nodes")?;
    runner.isolate(old.leader, Between::Controllers)?;
    let new = runner.until_other_controller(old, witness)?;
    runner.assert("the new controller has a later epoch", new.epoch > old.epoch)?;
    let actual = runner.quorum_of(old.leader)?;
    let decides = actual.is_ok_and(|view| view.leader == old.leader);
    runner.assert("the isolated controller no longer reports itself as active", !decides)?;
    let code = runner.try_create_topic(witness, "made")?;
    runner.assert_error("the majority still commits metadata changes", code, ErrorCode::None)?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    let after = runner.quorum()?;
    runner.assert_eq(
        "the previous controller rejoins without causing an election",
        &after,
        &new,
    )?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &read, &records(&["m0"]))?;
    Ok(())
}
