//! H11 (KIP-903): a restarted broker may have lost data. A fetch with its previous broker epoch
//! must not count as progress, or an empty replica could be considered in sync.
//!
//! Only the simulator exposes broker epochs.

use anyhow::{Context, Result};
use testkit::harness::{CONSUMER, ErrorCode, FetchParams};
use testkit::model::{Action, BackendKind};

use crate::ScenarioSpec;
use crate::library::shorthand::{partition, topic};
use crate::runner::{Runner, TOPIC};

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "a follower fetch with a stale broker epoch is rejected";
    let mut scenario = ScenarioSpec::new("H11", title, script);
    scenario.rules = &["H11", "C02"];
    scenario
        .topic(topic(&[1, 2, 3]))
        .requires("synchronous trace events", &[BackendKind::Simulated])
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(1))?;
    runner.act(Action::produce(TOPIC, &["a0", "a1"]))?;
    runner.wait(partition().node(3).log_end(2))?;
    let old = runner.broker_epoch(3)?;
    runner.act(Action::kill(3))?;
    runner.wait(partition().isr(&[1, 2]))?;
    runner.act(Action::start(3))?;
    let leader_epoch = runner.wait(partition().isr(&[1, 2, 3]))?.leader_epoch;
    let new = runner.broker_epoch(3)?;
    runner.assert("b3 has a new broker epoch", new > old)?;
    let current_epoch = leader_epoch.context("the partition has no epoch")?;
    let params = |replica_epoch| FetchParams {
        version: 17,
        replica: 3,
        replica_epoch,
        offset: 1,
        current_epoch,
        last_epoch: 0,
        ..CONSUMER
    };
    let before = runner.mark()?;
    let actual = runner.fetch(1, params(old))?;
    runner.assert_error(
        "the fetch with the old broker epoch is rejected",
        actual.error_code,
        ErrorCode::NotLeaderOrFollower,
    )?;
    let progress = runner.events_since(before, 1, &["FollowerProgressed"])?;
    runner.assert_eq(
        "the rejected fetch does not count as follower progress",
        &progress.len(),
        &0,
    )?;
    let actual = runner.fetch(1, params(new))?;
    runner.assert_error(
        "the fetch with the new broker epoch succeeds",
        actual.error_code,
        ErrorCode::None,
    )?;
    Ok(())
}
