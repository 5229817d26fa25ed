//! E04 (KIP-951): a response with a leadership error includes the current leader and its endpoint,
//! which saves the client a Metadata request. Older versions have no field for this.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::Runner;
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "E04",
    rules: &["E04", "E01"],
    title: "leadership errors include the current leader",
    replicas: &[2, 3, 1],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(2)?;
    runner.produce(-1, &["m0"])?;
    let old = runner.partition()?.leader_epoch;
    runner.kill(2)?;
    runner.until_leader(3)?;
    // This write ensures that b1 is following b3.
    runner.produce(-1, &["m1"])?;
    let now = runner.partition()?.leader_epoch;
    let reported = runner.misdirected_write(1, "m2")?;
    let reported = (Code(reported.error_code), reported.leader);
    runner.assert_eq(
        "the Produce response names b3 as the leader",
        &reported,
        &(Code(ErrorCode::NotLeaderOrFollower.code()), Some((3, now))),
    )?;
    let params = FetchParams { version: 16, current_epoch: old, ..CONSUMER };
    let actual = runner.fetch(3, params)?;
    runner.assert_eq(
        "a fetch with a stale epoch gets the leader and its endpoint",
        &(Code(actual.error_code), actual.leader, actual.endpoints),
        &(Code(ErrorCode::FencedLeaderEpoch.code()), Some((3, now)), vec![3]),
    )?;
    let actual = runner.fetch(3, FetchParams { version: 15, ..params })?;
    runner.assert_eq(
        "Fetch v15 gets only the error",
        &(Code(actual.error_code), actual.leader, actual.endpoints),
        &(Code(ErrorCode::FencedLeaderEpoch.code()), None, vec![]),
    )?;
    Ok(())
}
