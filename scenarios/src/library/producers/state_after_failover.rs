//! X02 (KIP-98): a leader crashes with an idempotent batch in flight. The new leader's producer
//! state comes from its own log, so it deduplicates the batches it has and detects the gap left by
//! the other. The old leader's producer state is truncated with its log, so once re-elected it
//! appends the retried batch instead of treating it as a duplicate.
//!
//! Simulator only: fetch responses are held so that only the old leader has the last batch.

use anyhow::Result;
use testkit::backend::{Capability, ErrorCode, Message, Stamp};

use crate::runner::{Runner, values};
use crate::steps::Code;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "X02",
    rules: &["X02", "X01", "X05", "C04"],
    title: "producer state follows the log through failover and truncation",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "2")],
    demands: &[Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let producer_id = runner.producer_id(1)?;
    let stamp = |sequence| Stamp { producer_id, epoch: 0, sequence };
    runner.write_stamped(1, stamp(0), "a")?;
    runner.write_stamped(1, stamp(1), "b")?;
    for node in [2, 3] {
        runner.until_log_end(node, 2)?;
    }
    let responses = runner.hold(Message::FetchAnswer, Some(1), None)?;
    runner.send_stamped(1, stamp(2), "c")?;
    runner.until_log_end(1, 3)?;
    runner.kill(1)?;
    runner.drop_held(responses)?;
    runner.until_leader(2)?;
    let actual = runner.write_stamped(2, stamp(1), "b")?;
    let actual = (Code(actual.error_code), actual.base_offset);
    runner.assert_eq(
        "b2 recognizes the replicated batch as a duplicate",
        &actual,
        &(Code(0), 1),
    )?;
    let actual = runner.write_stamped(2, stamp(3), "d")?;
    runner.assert_error(
        "b2 rejects d because it never received c",
        actual.error_code,
        ErrorCode::OutOfOrderSequenceNumber,
    )?;
    runner.start(1)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.elect(false)?;
    runner.until_leader(1)?;
    let actual = runner.write_stamped(1, stamp(3), "d")?;
    runner.assert_error(
        "b1 rejects d because truncation removed c from its producer state",
        actual.error_code,
        ErrorCode::OutOfOrderSequenceNumber,
    )?;
    for (sequence, value) in [(2, "c"), (3, "d")] {
        let actual = runner.write_stamped(1, stamp(sequence), value)?;
        let actual = (Code(actual.error_code), actual.base_offset);
        runner.assert_eq(
            "the retried batch is appended in order",
            &actual,
            &(Code(0), sequence.into()),
        )?;
    }
    let read = runner.read_all()?;
    runner.assert_eq(
        "each record appears exactly once",
        &values(&read),
        &vec!["a", "b", "c", "d"],
    )?;
    Ok(())
}
