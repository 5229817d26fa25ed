//! Q06 (KIP-853): voters are added and removed one at a time while the quorum stays available. A
//! new controller catches up before it votes, and a concurrent voter change is rejected. A leader
//! that removes itself stays active until the removal commits, then transfers leadership. A voter
//! that was removed while down gets no votes when it returns, so the epoch is unchanged.
//!
//! Produce requests bypass the quorum, so the scenario also creates topics. It is simulator-only
//! because the real backend has a static quorum; the CLI's integration tests cover voter changes on
//! real processes.

use anyhow::{Context, Result};
use testkit::harness::ErrorCode;
use testkit::model::action::Plane;
use testkit::model::{Action, BackendKind};

use crate::ScenarioSpec;
use crate::library::shorthand::{create_topic_on, cut, partition, topic};
use crate::runner::{Runner, TOPIC};

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "the quorum stays available while voters are added and removed";
    let mut scenario = ScenarioSpec::new("Q06", title, script);
    scenario.rules = &["Q06", "Q02", "Q04"];
    (scenario.cluster.brokers, scenario.cluster.initial_voters) = (4, Some(3));
    scenario.columns.push(4);
    scenario.topic(topic(&[1, 2, 3])).requires("quorum voter changes", &[BackendKind::Simulated])
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(1))?;
    runner.until_voters(1, &[1, 2, 3])?;
    let (old, old_epoch) = runner.controller_from(0)?;
    runner.act(cut(4, Plane::Control))?;
    let adding = runner.send_add_voter(1, 4)?;
    runner.until_catching_up(1, 4)?;
    let other = [1, 2, 3].into_iter().find(|node| *node != old).context("expected three voters")?;
    let meanwhile = runner.send_remove_voter(1, other)?;
    let code = runner.voters_changed(meanwhile)?;
    runner.assert_error(
        "a concurrent voter change is rejected",
        code,
        ErrorCode::RequestTimedOut,
    )?;
    runner.act(Action::produce(TOPIC, &["meanwhile0", "meanwhile1", "meanwhile2"]))?;
    runner.perform(
        &create_topic_on(1, "meanwhile"),
        Some("metadata changes commit while the new voter catches up"),
    )?;
    runner.act(Action::Heal)?;
    let code = runner.voters_changed(adding)?;
    runner.assert_error("the voter is added once it has caught up", code, ErrorCode::None)?;
    runner.until_voters(1, &[1, 2, 3, 4])?;

    let leaving = runner.send_remove_voter(1, old)?;
    let code = runner.voters_changed(leaving)?;
    runner.assert_error("the leader can remove itself", code, ErrorCode::None)?;
    let (new, new_epoch) = runner.controller_from(old_epoch + 1)?;
    runner.assert_eq(
        "the leadership transfer takes a single election",
        &new_epoch,
        &(old_epoch + 1),
    )?;

    let away = (1..=3).find(|node| ![old, new].contains(node)).context("expected a third voter")?;
    runner.act(Action::kill(away))?;
    let leaving = runner.send_remove_voter(new, away)?;
    let code = runner.voters_changed(leaving)?;
    runner.assert_error("an offline voter can be removed", code, ErrorCode::None)?;
    runner.act(Action::start(away))?;
    runner.wait(partition().isr(&[1, 2, 3]))?;
    runner.act(Action::Sleep(5000))?;
    runner.expect_controller(
        "the removed voter causes no election when it restarts",
        (new, new_epoch),
    )?;
    runner.perform(
        &create_topic_on(away, "made"),
        Some("the removed voter's broker can still create topics"),
    )?;
    Ok(())
}
