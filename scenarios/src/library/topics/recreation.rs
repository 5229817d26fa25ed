//! I01 (KIP-516): a topic is deleted and recreated while one of its brokers is down. That broker
//! returns with the old topic's log and must discard it, even though the name and offsets would
//! fit.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "I01",
    rules: &["I01", "T11"],
    title: "topic ids distinguish a recreated topic from the deleted one",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "old", 5)?;
    runner.until_log_end(3, 5)?;
    let old_id = runner.topic_id(1)?;
    runner.kill(3)?;
    runner.until_isr(&[1, 2])?;
    runner.delete_topic()?;
    runner.until_gone(1)?;
    runner.until_gone(2)?;
    runner.create_topic_again(&[1, 2, 3])?;
    runner.until_leader(1)?;
    runner.write(1, "new", 2)?;
    let new_id = runner.topic_id(1)?;
    runner.assert("the recreated topic has a different id", old_id != new_id)?;
    runner.start(3)?;
    runner.until_isr(&[1, 2, 3])?;
    let log = runner.read_replica(3)?;
    runner.assert_eq("b3 has only the new topic's records", &log, &records(&["new0", "new1"]))?;
    let actual = runner.fetch_by_id(1, old_id, FetchParams { version: 13, ..CONSUMER })?;
    runner.assert_error(
        "the old topic id is unknown",
        actual.error_code,
        ErrorCode::UnknownTopicId,
    )?;
    let actual = runner.fetch(1, FetchParams { offset: 5, ..CONSUMER })?;
    runner.assert_error(
        "the old topic's offset is out of range",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    Ok(())
}
