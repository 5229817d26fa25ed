//! Q01 (KIP-595): a controller grants a vote and loses power before the vote is delivered. Because
//! it persisted the vote before responding, it refuses another candidate in the same epoch after it
//! restarts. Otherwise the delayed vote would elect a second leader in that epoch.
//!
//! The quorum is static (`controller.quorum.voters`), so voter keys are not exercised. Nor are
//! Kafka's errors for invalid Vote requests, since Highwater's controllers only talk to each other.
//! Only the simulator can hold votes; it checks for one leader per epoch (INV-I13) at every step.

use anyhow::{Context, Result};
use testkit::model::action::Plane;
use testkit::model::{Action, BackendKind};

use crate::ScenarioSpec;
use crate::library::shorthand::{create_topic_on, cut, partition, topic};
use crate::runner::Runner;

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "a controller votes once per epoch, even across a power loss";
    let mut scenario = ScenarioSpec::new("Q01", title, script);
    scenario.rules = &["Q01", "Q03"];
    scenario.fault_model.lossy_crashes = true;
    scenario.topic(topic(&[1, 2, 3])).requires("holding votes", &[BackendKind::Simulated])
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(1))?;
    let (old, old_epoch) = runner.controller_from(0)?;
    let (one, other) = (old % 3 + 1, (old + 1) % 3 + 1);
    let mut votes = Vec::new();
    for (voter, candidate) in [(one, other), (other, one)] {
        runner.step(&format!("hold votes from b{voter} to b{candidate}"))?;
        let hold = runner.cluster.drive(|it| it.hold_votes(Some(voter), Some(candidate)))?;
        votes.push((voter, candidate, hold));
    }
    runner.act(Action::kill(old))?;
    let mut granted = None;
    runner.until("one surviving controller has voted for the other", |cluster| {
        granted = votes.iter().find(|(.., hold)| cluster.drive(|it| it.hits(*hold)) > Some(0));
        granted.is_some()
    })?;
    let &(voter, candidate, delayed) = granted.context("no vote is held")?;
    runner.act(Action::power_loss(voter))?;
    let isolation = runner.act(cut(candidate, Plane::Control))?.fault_ids;
    runner.act(Action::start(old))?;
    // The old leader starts campaigning, but cannot reach a voter yet.
    runner.act(Action::Sleep(400))?;
    runner.act(Action::start(voter))?;
    let new = runner.controller_from(old_epoch + 1)?;
    runner.assert(
        "the new leader's epoch is later than that of the delayed vote",
        new.1 > old_epoch + 1,
    )?;
    for fault in isolation {
        runner.act(Action::release(fault))?;
    }
    runner.perform(&Action::release(delayed), Some("deliver the delayed vote"))?;
    runner.wait(partition().isr(&[1, 2, 3]))?;
    runner.expect_controller("the delayed vote changes neither leader nor epoch", new)?;
    runner.perform(
        &create_topic_on(voter, "made"),
        Some("the quorum still commits metadata changes"),
    )?;
    Ok(())
}
