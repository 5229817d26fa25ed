//! X05 (KIP-98): a follower tracks producer sequences without validating them, and enforces them
//! once it is the leader.
//!
//! b2 is down while the producer's first batches are deleted, so its log starts mid-sequence.

use anyhow::Result;
use testkit::backend::{ErrorCode, Stamp};

use crate::runner::Runner;
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "X05",
    rules: &["X05", "X01", "T11", "I02"],
    title: "a follower tracks producer sequences without validating them",
    replicas: &[1, 2],
    configs: &[("min.insync.replicas", "1")],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let producer_id = runner.producer_id(1)?;
    let stamp = |sequence| Stamp { producer_id, epoch: 0, sequence };
    runner.write_stamped(1, stamp(0), "a")?;
    runner.kill(2)?;
    runner.until_isr(&[1])?;
    for (sequence, value) in [(1, "b"), (2, "c"), (3, "d")] {
        runner.write_stamped(1, stamp(sequence), value)?;
    }
    let deleted = runner.delete_records(1, 3)?;
    runner.assert_eq(
        "the first three batches are deleted",
        &(Code(deleted.0), deleted.1),
        &(Code(0), 3),
    )?;
    runner.start(2)?;
    runner.until_isr(&[1, 2])?;
    runner.until_high_watermark(2, 4)?;
    let log = runner.read_replica(2)?;
    runner.assert_eq("b2's log starts with the fourth batch", &log, &vec![(3, "d".into())])?;
    runner.kill(1)?;
    runner.until_leader(2)?;
    let actual = runner.write_stamped(2, stamp(3), "d")?;
    let actual = (Code(actual.error_code), actual.base_offset);
    runner.assert_eq("as leader, b2 recognizes the duplicate", &actual, &(Code(0), 3))?;
    let actual = runner.write_stamped(2, stamp(5), "f")?;
    runner.assert_error(
        "as leader, b2 rejects a sequence gap",
        actual.error_code,
        ErrorCode::OutOfOrderSequenceNumber,
    )?;
    let actual = runner.write_stamped(2, stamp(4), "e")?;
    runner.assert_eq(
        "b2 accepts the next sequence",
        &(Code(actual.error_code), actual.base_offset),
        &(Code(0), 4),
    )?;
    Ok(())
}
