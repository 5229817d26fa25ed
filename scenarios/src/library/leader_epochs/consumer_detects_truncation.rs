//! E03 (KIP-320): a consumer has read ten records when an unclean election replaces the last four.
//! It can detect the truncation through OffsetForLeaderEpoch or through the diverging epoch in a
//! fetch response. A consumer that sends no epoch only gets `OFFSET_OUT_OF_RANGE`.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario, UNCLEAN_NODES};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "E03",
    rules: &["E03", "E02", "T05", "C05"],
    title: "a consumer detects log truncation after an unclean election",
    replicas: &[4, 5],
    configs: &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
    needs: UNCLEAN_NODES,
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(4)?;
    runner.write(-1, "a", 6)?;
    runner.until_log_end(5, 6)?;
    let old = runner.partition()?.leader_epoch;
    runner.kill(5)?;
    runner.until_isr(&[4])?;
    runner.write(1, "b", 4)?;
    runner.until_high_watermark(4, 10)?;
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads ten records", &read.len(), &10)?;
    runner.fail_over(4, 5)?;
    runner.write(1, "c", 3)?;
    let now = runner.partition()?.leader_epoch;
    let actual = runner.epoch_end(5, now, old)?;
    runner.assert_eq(
        "the consumer's epoch ends at offset 6 on the new leader",
        &actual,
        &(0, old, 6),
    )?;
    let params = FetchParams { offset: 10, current_epoch: now, ..CONSUMER };
    let actual = runner.fetch(5, FetchParams { last_epoch: old, ..params })?;
    runner.assert_eq(
        "Fetch reports the same divergence, without an error",
        &(actual.error_code, actual.diverging),
        &(0, Some((old, 6))),
    )?;
    let actual = runner.fetch(5, params)?;
    runner.assert_error(
        "without a last fetched epoch, the offset is out of range",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    let actual = runner.fetch(5, FetchParams { offset: 6, last_epoch: old, ..params })?;
    runner.assert_eq(
        "from offset 6, the consumer reads the new leader's records",
        &values(&actual.records),
        &vec!["c0", "c1", "c2"],
    )?;
    Ok(())
}
