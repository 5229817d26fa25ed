//! H11 (KIP-903): a restarted broker may have lost data. A fetch with its previous broker epoch
//! must not count as progress, or an empty replica could be considered in sync.
//!
//! Only the simulator exposes broker epochs.

use anyhow::Result;
use testkit::backend::{CONSUMER, Capability, ErrorCode, FetchParams};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H11",
    rules: &["H11", "C02"],
    title: "a follower fetch with a stale broker epoch is rejected",
    replicas: &[1, 2, 3],
    demands: &[Capability::Events],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 2)?;
    runner.until_log_end(3, 2)?;
    let old = runner.broker_epoch(3)?;
    runner.kill(3)?;
    runner.until_isr(&[1, 2])?;
    runner.start(3)?;
    runner.until_isr(&[1, 2, 3])?;
    let new = runner.broker_epoch(3)?;
    runner.assert("b3 has a new broker epoch", new > old)?;
    let current_epoch = runner.partition()?.leader_epoch;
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
