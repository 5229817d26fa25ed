//! H02 (KIP-207): a new leader's high watermark may trail the previous leader's. Until it catches
//! up, the leader refuses to return the latest offset, which would otherwise move backwards.
//!
//! This state lasts one round trip, so the scenario holds fetches to observe it. b4 misses the last
//! high watermark because its fetch is delayed at the old leader; the long
//! `replica.fetch.wait.max.ms` keeps it so on a real cluster.

use anyhow::Result;
use testkit::backend::{
    CONSUMER, Capability, ClusterRequirements, ErrorCode, FetchParams, Message,
};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H02",
    rules: &["H02", "H03", "C04"],
    title: "the latest offset never moves backwards across a leader change",
    replicas: &[3, 4, 5],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements {
        settings: &[("replica.fetch.wait.max.ms", "4000"), ("replica.lag.time.max.ms", "5000")],
        ..ClusterRequirements::nodes(5)
    },
    demands: &[Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 3)?;
    for node in [4, 5] {
        runner.until_high_watermark(node, 3)?;
    }
    runner.write(-1, "b", 3)?;
    runner.until_log_end(4, 6)?;
    let (old, next) = (runner.replica(3)?, runner.replica(4)?);
    runner.assert_eq("b3 exposes high watermark 6 to consumers", &old.high_watermark, &6)?;
    runner.assert_eq(
        "b4 has all six records, but its high watermark is still 3",
        &(next.high_watermark, next.log_end),
        &(3, 6),
    )?;
    runner.kill(3)?;
    let hold = runner.hold(Message::Fetch, Some(5), Some(4))?;
    runner.until_leader(4)?;
    let epoch = runner.partition()?.leader_epoch;
    let actual = runner.list_offset(4, 7, epoch, -1)?;
    runner.assert_error(
        "the new leader withholds the latest offset",
        actual.0,
        ErrorCode::OffsetNotAvailable,
    )?;
    let actual = runner.list_offset(4, 4, epoch, -1)?;
    runner.assert_error(
        "older clients get a retriable error that they understand",
        actual.0,
        ErrorCode::LeaderNotAvailable,
    )?;
    let actual = runner.list_offset(4, 7, epoch, -2)?;
    runner.assert_eq("the earliest offset is still available", &actual, &(0, 0))?;
    let actual = runner.fetch(4, FetchParams { offset: 5, ..CONSUMER })?;
    runner.assert_eq(
        "a fetch between the high watermark and the log end is empty, without an error",
        &(actual.error_code, actual.records.len()),
        &(0, 0),
    )?;
    let actual = runner.fetch(4, FetchParams { offset: 7, ..CONSUMER })?;
    runner.assert_error(
        "a fetch beyond the log end is out of range",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    runner.release(hold)?;
    runner.until_high_watermark(4, 6)?;
    let actual = runner.list_offset(4, 7, epoch, -1)?;
    runner.assert_eq("the latest offset is 6 again", &actual, &(0, 6))?;
    Ok(())
}
