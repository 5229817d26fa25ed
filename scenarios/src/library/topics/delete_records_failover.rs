//! I02 (KIP-107): records are deleted while one replica is down, and then the leader crashes. The
//! new leader has the same log start offset, and the returning replica adopts it.

use anyhow::Result;
use testkit::backend::{CONSUMER, ClusterRequirements, ErrorCode, FetchParams};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "I02-failover",
    rules: &["I02", "C04", "F03"],
    title: "deleted records do not reappear after a leader change",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 5)?;
    runner.write(-1, "b", 5)?;
    runner.until_log_end(3, 10)?;
    runner.kill(3)?;
    runner.until_isr(&[1, 2])?;
    let deleted = runner.delete_records(1, 7)?;
    runner.assert_eq("DeleteRecords does not wait for an offline replica", &deleted, &(0, 7))?;
    runner.kill(1)?;
    runner.until_leader(2)?;
    let actual = runner.list_offset(2, 7, -1, -2)?;
    runner.assert_eq("the new leader has the same log start offset", &actual, &(0, 7))?;
    let actual = runner.fetch(2, FetchParams { offset: 6, ..CONSUMER })?;
    runner.assert_error(
        "earlier offsets are out of range",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    runner.start(3)?;
    runner.until_isr(&[2, 3])?;
    let actual = runner.fetch(3, FetchParams { offset: 6, ..CONSUMER })?;
    runner.assert_error(
        "b3 has adopted the log start offset",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    let actual = runner.fetch(3, FetchParams { offset: 7, ..CONSUMER })?;
    runner.assert_eq(
        "b3 serves the remaining records",
        &values(&actual.records),
        &vec!["b2", "b3", "b4"],
    )?;
    Ok(())
}
