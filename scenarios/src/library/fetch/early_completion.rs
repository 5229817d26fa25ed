//! F04: a delayed fetch completes without waiting for its timeout when the broker loses leadership,
//! the fetch's leader epoch is fenced, or the topic is deleted.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "F04",
    rules: &["F04", "E01", "F02"],
    title: "a delayed fetch completes early on a leader change or topic deletion",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["m0"])?;
    runner.kill(1)?;
    runner.until_leader(2)?;
    runner.start(1)?;
    runner.until_isr(&[1, 2, 3])?;
    let epoch = runner.partition()?.leader_epoch;
    let plain = FetchParams { offset: 1, version: 10, ..CONSUMER };
    let with_epoch = FetchParams { offset: 1, current_epoch: epoch, ..CONSUMER };
    let pending = runner.send_fetch(2, plain)?;
    let pending_with_epoch = runner.send_fetch(2, with_epoch)?;
    let code = runner.elect(false)?;
    runner.assert_error("the election moves leadership back to b1", code, ErrorCode::None)?;
    let actual = runner.fetched(pending, plain)?;
    runner.assert_error(
        "the v10 fetch fails because it requires the leader",
        actual.error_code,
        ErrorCode::NotLeaderOrFollower,
    )?;
    let actual = runner.fetched(pending_with_epoch, with_epoch)?;
    runner.assert_error(
        "the fetch with the previous leader epoch is fenced",
        actual.error_code,
        ErrorCode::FencedLeaderEpoch,
    )?;
    runner.until_leader(1)?;
    let plain = FetchParams { offset: 1, ..CONSUMER };
    let pending = runner.send_fetch(1, plain)?;
    runner.produce(-1, &["m1"])?;
    let actual = runner.fetched(pending, plain)?;
    runner.assert_eq("a new record completes a delayed fetch", &actual.records.len(), &1)?;
    let plain = FetchParams { offset: 2, ..CONSUMER };
    let pending = runner.send_fetch(1, plain)?;
    runner.delete_topic()?;
    let actual = runner.fetched(pending, plain)?;
    runner.assert_error(
        "deleting the topic completes a delayed fetch with an error",
        actual.error_code,
        ErrorCode::UnknownTopicOrPartition,
    )?;
    Ok(())
}
