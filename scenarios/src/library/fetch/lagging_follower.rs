//! K02 (KIP-392): a lagging follower serves consumers up to its own high watermark. A fetch at its
//! log end is empty, and one beyond it is out of range. The consumer must check with the leader
//! before it resets its position.
//!
//! b3 lags because it is partitioned from the other brokers.

use anyhow::Result;
use testkit::backend::{Between, CONSUMER, Capability, ErrorCode, FetchParams};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "K02",
    rules: &["K02", "F03", "E01"],
    title: "a lagging follower serves records up to its own high watermark",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "1")],
    demands: &[Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 2)?;
    runner.until_high_watermark(3, 2)?;
    runner.isolate(3, Between::Brokers)?;
    runner.write(1, "b", 3)?;
    runner.until_isr(&[1, 2])?;
    runner.until_high_watermark(1, 5)?;
    let actual = runner.fetch(3, CONSUMER)?;
    runner.assert_eq(
        "b3 serves the records that it has",
        &values(&actual.records),
        &vec!["a0", "a1"],
    )?;
    runner.assert_eq("b3 reports its own high watermark", &actual.high_watermark, &2)?;
    let epoch = runner.partition()?.leader_epoch;
    let at = |offset| FetchParams { offset, current_epoch: epoch, ..CONSUMER };
    let actual = runner.fetch(3, at(2))?;
    runner.assert_eq(
        "a fetch at b3's log end is empty",
        &(actual.error_code, actual.records.len()),
        &(0, 0),
    )?;
    let actual = runner.fetch(3, at(4))?;
    runner.assert_error(
        "a fetch beyond b3's log end is out of range",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    let actual = runner.epoch_end(1, epoch, epoch)?;
    runner.assert_eq(
        "the leader confirms that the offset is within the epoch",
        &actual,
        &(0, epoch, 5),
    )?;
    let actual = runner.fetch(1, at(4))?;
    runner.assert_eq("the leader serves the record", &values(&actual.records), &vec!["b2"])?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    runner.until_high_watermark(3, 5)?;
    let actual = runner.fetch(3, at(4))?;
    runner.assert_eq(
        "b3 serves the record after catching up",
        &values(&actual.records),
        &vec!["b2"],
    )?;
    Ok(())
}
