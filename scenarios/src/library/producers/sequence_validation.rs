//! X01 (KIP-98): the leader remembers an idempotent producer's last five batches. A retry of one of
//! them returns the original offset without appending. Any other out-of-order sequence is rejected.
//!
//! Only real clusters check that an unknown producer may start at any sequence and that sequences
//! wrap around. The simulator's sequence invariant (INV-I14) requires every producer to start at 0.

use anyhow::Result;
use testkit::backend::{Capability, ErrorCode, Stamp};

use crate::runner::{Runner, values};
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "X01",
    rules: &["X01"],
    title: "an idempotent producer's batches are appended once and in order",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let producer_id = runner.producer_id(1)?;
    let stamp = |epoch, sequence| Stamp { producer_id, epoch, sequence };
    for (sequence, value) in (0..).zip(["a", "b", "c", "d", "e", "f"]) {
        let actual = runner.write_stamped(1, stamp(0, sequence), value)?;
        runner.assert_eq(
            "the batch is appended",
            &(Code(actual.error_code), actual.base_offset),
            &(Code(0), sequence.into()),
        )?;
    }
    for (sequence, value) in [(5, "f"), (1, "b")] {
        let actual = runner.write_stamped(1, stamp(0, sequence), value)?;
        runner.assert_eq(
            "a retry of one of the last five batches returns its original offset",
            &(Code(actual.error_code), actual.base_offset),
            &(Code(0), sequence.into()),
        )?;
    }
    let actual = runner.write_stamped(1, stamp(0, 0), "a")?;
    runner.assert_error(
        "a retry of an older batch is rejected",
        actual.error_code,
        ErrorCode::OutOfOrderSequenceNumber,
    )?;
    let actual = runner.write_stamped(1, stamp(0, 7), "h")?;
    runner.assert_error(
        "a sequence gap is rejected",
        actual.error_code,
        ErrorCode::OutOfOrderSequenceNumber,
    )?;
    let actual = runner.write_stamped(1, stamp(1, 6), "g")?;
    runner.assert_error(
        "a new producer epoch must start at sequence 0",
        actual.error_code,
        ErrorCode::OutOfOrderSequenceNumber,
    )?;
    let actual = runner.write_stamped(1, stamp(1, 0), "g")?;
    runner.assert_eq(
        "sequence 0 is accepted in the new producer epoch",
        &(Code(actual.error_code), actual.base_offset),
        &(Code(0), 6),
    )?;
    let actual = runner.write_stamped(1, stamp(0, 6), "late")?;
    runner.assert_error(
        "the old producer epoch is fenced",
        actual.error_code,
        ErrorCode::InvalidProducerEpoch,
    )?;
    let mut written = vec!["a", "b", "c", "d", "e", "f", "g"];
    if !runner.can(Capability::Events) {
        let producer_id = runner.producer_id(1)?;
        let stamp = |sequence| Stamp { producer_id, epoch: 0, sequence };
        let actual = runner.write_stamped(1, stamp(i32::MAX), "last")?;
        runner.assert_error(
            "an unknown producer may start at any sequence",
            actual.error_code,
            ErrorCode::None,
        )?;
        let actual = runner.write_stamped(1, stamp(0), "first")?;
        runner.assert_error(
            "the sequence wraps around to 0",
            actual.error_code,
            ErrorCode::None,
        )?;
        written.extend(["last", "first"]);
    }
    let read = runner.read_all()?;
    runner.assert_eq("each record appears exactly once", &values(&read), &written)?;
    Ok(())
}
