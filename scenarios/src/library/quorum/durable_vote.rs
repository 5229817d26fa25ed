//! Q01 (KIP-595): a controller grants a vote and loses power before the vote is delivered. Because
//! it persisted the vote before responding, it refuses another candidate in the same epoch after it
//! restarts. Otherwise the delayed vote would elect a second leader in that epoch.
//!
//! The quorum is static (`controller.quorum.voters`), so voter keys are not exercised. Nor are
//! Kafka's errors for invalid Vote requests, since Highwater's controllers only talk to each other.
//! Only the simulator can hold votes; it checks for one leader per epoch (INV-I13) at every step.

use std::time::Duration;

use anyhow::{Context, Result};
use testkit::backend::{Between, Capability, ClusterRequirements, ErrorCode, Message};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q01",
    rules: &["Q01", "Q03"],
    title: "a controller votes once per epoch, even across a power loss",
    replicas: &[1, 2, 3],
    needs: ClusterRequirements { power_fails: true, ..ClusterRequirements::nodes(3) },
    demands: &[Capability::Cut, Capability::Hold, Capability::LosePower],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let old = runner.quorum()?;
    let others: Vec<i32> = [1, 2, 3].into_iter().filter(|node| *node != old.leader).collect();
    let [one, other] = others[..] else { anyhow::bail!("expected three nodes") };
    let votes = [
        (one, runner.hold(Message::Vote, Some(one), Some(other))?),
        (other, runner.hold(Message::Vote, Some(other), Some(one))?),
    ];
    runner.kill(old.leader)?;
    let voter = runner.until_voted(votes)?;
    let candidate = if voter == one { other } else { one };
    runner.lose_power(voter)?;
    runner.isolate(candidate, Between::Controllers)?;
    runner.start(old.leader)?;
    // The old leader starts campaigning, but cannot reach a voter yet.
    runner.run_for(Duration::from_millis(400))?;
    runner.start(voter)?;
    let new = runner.until_any_controller(&[old.leader, voter])?;
    runner.assert(
        "the new leader's epoch is later than that of the delayed vote",
        new.epoch > old.epoch + 1,
    )?;
    let (_, late) =
        votes.into_iter().find(|(node, _)| *node == voter).context("the voter has no held vote")?;
    runner.heal()?;
    runner.release(late)?;
    runner.until_isr(&[1, 2, 3])?;
    let after = runner.quorum()?;
    runner.assert_eq("the delayed vote changes neither leader nor epoch", &after, &new)?;
    let code = runner.try_create_topic(voter, "made")?;
    runner.assert_error("the quorum still commits metadata changes", code, ErrorCode::None)?;
    Ok(())
}
