//! E01 (KIP-320): leaders and followers validate a request's current leader epoch first. An older
//! epoch gets `FENCED_LEADER_EPOCH` and a newer one `UNKNOWN_LEADER_EPOCH`. Only then is leadership
//! checked (`NOT_LEADER_OR_FOLLOWER`). From Fetch v11, consumers may read from a follower
//! (KIP-392).

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::Runner;
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "E01",
    rules: &["E01", "K02", "F03"],
    title: "brokers validate the leader epoch before checking leadership",
    replicas: &[3, 2, 1],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.produce(-1, &["m0"])?;
    runner.kill(3)?;
    runner.until_leader(2)?;
    runner.start(3)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.produce(-1, &["m1"])?;
    runner.until_high_watermark(1, 2)?;
    let now = runner.partition()?.leader_epoch;
    let (leader, follower) = (2, 1);
    for (epoch, on_leader, on_follower) in [
        (-1, ErrorCode::None, ErrorCode::NotLeaderOrFollower),
        (now, ErrorCode::None, ErrorCode::NotLeaderOrFollower),
        (now - 1, ErrorCode::FencedLeaderEpoch, ErrorCode::FencedLeaderEpoch),
        (now + 1, ErrorCode::UnknownLeaderEpoch, ErrorCode::UnknownLeaderEpoch),
    ] {
        let params = FetchParams { current_epoch: epoch, ..CONSUMER };
        let actual = [
            runner.fetch(leader, params)?.error_code,
            runner.list_offset(leader, 7, epoch, -2)?.0,
            runner.epoch_end(leader, epoch, 0)?.0,
        ];
        runner.assert_eq(
            "the leader accepts only its current epoch, or none",
            &actual.map(Code),
            &[Code(on_leader.code()); 3],
        )?;
        let actual = [
            runner.fetch(follower, FetchParams { version: 10, ..params })?.error_code,
            runner.list_offset(follower, 7, epoch, -2)?.0,
            runner.epoch_end(follower, epoch, 0)?.0,
        ];
        runner.assert_eq(
            "the follower checks the epoch first, then leadership",
            &actual.map(Code),
            &[Code(on_follower.code()); 3],
        )?;
        let actual = runner.fetch(follower, params)?.error_code;
        runner.assert_error(
            "from Fetch v11, the follower responds as the leader does",
            actual,
            on_leader,
        )?;
    }
    Ok(())
}
