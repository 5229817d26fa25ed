//! T11 (KAFKA-6975): a returning follower's fetch offset is below the leader's log start offset. It
//! discards its log and restarts at that offset. Because the offset is in the middle of a batch,
//! the first batch it receives begins below the log start.

use anyhow::Result;
use testkit::backend::{CONSUMER, Capability, ErrorCode, FetchParams};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T11",
    rules: &["T11", "I02", "F05"],
    title: "a follower behind the leader's log start offset resets its log",
    replicas: &[1, 2],
    configs: &[("min.insync.replicas", "1")],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 5)?;
    runner.kill(2)?;
    runner.until_isr(&[1])?;
    runner.write(1, "b", 5)?;
    runner.write(1, "c", 10)?;
    runner.until_high_watermark(1, 20)?;
    let deleted = runner.delete_records(1, 15)?;
    runner.assert_eq("the log start offset is in the middle of a batch", &deleted, &(0, 15))?;
    let actual = runner.fetch(1, FetchParams { offset: 5, ..CONSUMER })?;
    runner.assert_error(
        "b2's next offset has been deleted",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    let back = runner.mark()?;
    runner.start(2)?;
    runner.until_isr(&[1, 2])?;
    runner.until_high_watermark(2, 20)?;
    if runner.can(Capability::Events) {
        let emptied = runner.events_since(back, 2, &["TruncatedFully"])?;
        runner.assert_eq(
            "b2 discards its log and restarts at the log start offset",
            &emptied,
            &vec!["reset log to offset 15".into()],
        )?;
    }
    let actual = runner.fetch(2, FetchParams { offset: 15, ..CONSUMER })?;
    runner.assert_eq(
        "b2 serves the remaining records from the log start offset",
        &(actual.log_start, values(&actual.records)),
        &(15, vec!["c5", "c6", "c7", "c8", "c9"]),
    )?;
    Ok(())
}
