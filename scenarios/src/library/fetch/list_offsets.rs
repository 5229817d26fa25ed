//! F07 (KIP-79, KIP-734): ListOffsets with ordinary and special timestamps, on an empty log, on
//! records that share a timestamp, and after a leader change.

use anyhow::Result;
use testkit::backend::{ErrorCode, TIMESTAMP_MS};

use crate::runner::Runner;
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "F07",
    rules: &["F07", "C04"],
    title: "ListOffsets resolves ordinary and special timestamps",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    for (time, offset) in [(-1, 0), (-2, 0), (-3, -1), (0, -1)] {
        let actual = runner.list_offset(1, 7, -1, time)?;
        runner.assert_eq(
            "the offset is correct for an empty log",
            &(Code(actual.0), actual.1),
            &(Code(0), offset),
        )?;
    }
    for value in ["a", "b", "c"] {
        let sent = runner.send_write(1, -1, value)?;
        runner.written(sent)?;
    }
    let (then, later) = (TIMESTAMP_MS, TIMESTAMP_MS + 1);
    let table = [(-1, 3), (-2, 0), (-3, 0), (0, 0), (then, 0), (later, -1)];
    for (time, offset) in table {
        let actual = runner.list_offset(1, 7, -1, time)?;
        runner.assert_eq(
            "the offset is correct for three records with the same timestamp",
            &(Code(actual.0), actual.1),
            &(Code(0), offset),
        )?;
    }
    let actual = runner.list_offset(1, 9, -1, -4)?;
    runner.assert_eq(
        "without tiered storage, the earliest local offset is the log start offset",
        &(Code(actual.0), actual.1),
        &(Code(0), 0),
    )?;
    let actual = runner.list_offset(1, 9, -1, -5)?;
    runner.assert_eq("there is no tiered offset", &(Code(actual.0), actual.1), &(Code(0), -1))?;
    let actual = runner.list_offset(1, 7, -1, -9)?;
    runner.assert_error(
        "an unknown special timestamp is rejected",
        actual.0,
        ErrorCode::UnsupportedVersion,
    )?;
    runner.kill(1)?;
    runner.until_leader(2)?;
    runner.until_high_watermark(2, 3)?;
    for (time, offset) in table {
        let actual = runner.list_offset(2, 7, -1, time)?;
        runner.assert_eq(
            "the new leader returns the same offset",
            &(Code(actual.0), actual.1),
            &(Code(0), offset),
        )?;
    }
    Ok(())
}
