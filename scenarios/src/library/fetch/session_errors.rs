//! S04 (KIP-227): a fetch session survives a leader change. Every response repeats the partition's
//! error until the consumer sends the new leader epoch. The next response then includes the
//! partition even without new data, to signal that the error has cleared.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams, SessionFetchParams};

use crate::runner::Runner;
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "S04",
    rules: &["S04", "S01", "E01"],
    title: "a fetch session repeats a partition error and reports when it clears",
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
    runner.until_high_watermark(2, 1)?;
    let old = runner.partition()?.leader_epoch;
    let at = |current_epoch| Some(FetchParams { offset: 1, current_epoch, ..CONSUMER });
    let params = |id, epoch, partition| SessionFetchParams {
        version: 12,
        id,
        epoch,
        partition,
        forgets: false,
    };
    let id = runner.session_fetch(2, params(0, 0, at(old)))?.id;
    let actual = runner.session_fetch(2, params(id, 1, None))?;
    runner.assert("an unchanged partition is omitted", actual.partition.is_none())?;
    let code = runner.elect(false)?;
    runner.assert_error("the election moves leadership back to b1", code, ErrorCode::None)?;
    runner.until_leader(1)?;
    runner.until_follower(2)?;
    runner.until_high_watermark(2, 1)?;
    for session_epoch in [2, 3] {
        let actual = runner.session_fetch(2, params(id, session_epoch, None))?;
        let reported = actual.partition.map(|reported| Code(reported.error_code));
        runner.assert_eq(
            "the stale leader epoch is fenced",
            &reported,
            &Some(Code(ErrorCode::FencedLeaderEpoch.code())),
        )?;
    }
    let new = runner.partition()?.leader_epoch;
    let actual = runner.session_fetch(2, params(id, 4, at(new)))?;
    let reported =
        actual.partition.map(|reported| (Code(reported.error_code), reported.records.len()));
    runner.assert_eq(
        "with the new leader epoch, the partition is returned without an error",
        &reported,
        &Some((Code(0), 0)),
    )?;
    let actual = runner.session_fetch(2, params(id, 5, None))?;
    runner
        .assert("the following response omits the partition again", actual.partition.is_none())?;
    Ok(())
}
