//! I02 (KIP-107): DeleteRecords advances the log start offset, and completes when every live
//! replica has done so. Offset -1 means the high watermark. A request beyond the high watermark, or
//! to a follower, is rejected.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "I02",
    rules: &["I02", "F03"],
    title: "DeleteRecords advances the log start offset on every replica",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 5)?;
    runner.write(-1, "b", 5)?;
    let actual = runner.delete_records(1, 11)?;
    runner.assert_error(
        "an offset beyond the high watermark is rejected",
        actual.0,
        ErrorCode::OffsetOutOfRange,
    )?;
    let actual = runner.delete_records(2, 3)?;
    runner.assert_error(
        "a follower rejects the request",
        actual.0,
        ErrorCode::NotLeaderOrFollower,
    )?;
    let actual = runner.delete_records(1, 7)?;
    runner.assert_eq("an offset in the middle of a batch is accepted", &actual, &(0, 7))?;
    let actual = runner.list_offset(1, 7, -1, -2)?;
    runner.assert_eq("the earliest offset is the new log start offset", &actual, &(0, 7))?;
    for node in [1, 2, 3] {
        let actual = runner.fetch(node, FetchParams { offset: 6, ..CONSUMER })?;
        runner.assert_error(
            "a deleted offset is out of range on this replica",
            actual.error_code,
            ErrorCode::OffsetOutOfRange,
        )?;
        let actual = runner.fetch(node, FetchParams { offset: 7, ..CONSUMER })?;
        runner.assert_eq("this replica reports the new log start offset", &actual.log_start, &7)?;
    }
    let actual = runner.delete_records(1, -1)?;
    runner.assert_eq("all committed records are deleted", &actual, &(0, 10))?;
    let offset = runner.produce(-1, &["c"])?;
    runner.assert_eq("new records continue at the next offset", &offset, &10)?;
    Ok(())
}
