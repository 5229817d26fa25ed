//! H07: the errors of an acks=all write.
//!
//! - `REQUEST_TIMED_OUT`: appended but not replicated in time. The record stays in the log.
//! - `NOT_ENOUGH_REPLICAS`: rejected before the append.
//! - `INVALID_REQUIRED_ACKS`: the acks value is not -1, 0 or 1.
//! - `NOT_LEADER_OR_FOLLOWER`: leadership moved while the write was pending. This case runs only on
//!   backends that can hold fetches.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Capability, ClusterRequirements, ErrorCode, Message};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H07",
    rules: &["H07", "H06"],
    title: "each failure of an acks=all write has its own error code",
    replicas: &[3, 4],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.produce(-1, &["m0"])?;
    runner.kill(4)?;
    let late = runner.produce_to(3, -1, &["late"], Duration::from_secs(1))?;
    runner.assert_error(
        "the record is appended but not replicated in time",
        late.error_code,
        ErrorCode::RequestTimedOut,
    )?;
    let end = runner.replica(3)?.log_end;
    runner.assert_eq("the timed-out record stays in the log", &end, &2)?;
    runner.until_isr(&[3])?;
    // The leader learns of the ISR change slightly later than the controller.
    runner.run_for(Duration::from_millis(500))?;
    let rejected = runner.produce_to(3, -1, &["refused"], Duration::from_secs(1))?;
    runner.assert_error(
        "a write is rejected while the ISR is below min.insync.replicas",
        rejected.error_code,
        ErrorCode::NotEnoughReplicas,
    )?;
    let wrong = runner.produce_to(3, 7, &["wrong"], Duration::from_secs(1))?;
    runner.assert_error(
        "an invalid acks value is rejected",
        wrong.error_code,
        ErrorCode::InvalidRequiredAcks,
    )?;
    runner.start(4)?;
    runner.until_isr(&[3, 4])?;
    runner.until_high_watermark(3, 2)?;
    let read = runner.read_all()?;
    runner.assert_eq(
        "the timed-out record is eventually committed",
        &read,
        &records(&["m0", "late"]),
    )?;
    if runner.can(Capability::Hold) {
        runner.hold(Message::Fetch, Some(4), Some(3))?;
        let waiting = runner.send_write(3, -1, "waits")?;
        runner.until_log_end(3, 3)?;
        runner.stop(3)?;
        let response = runner.written(waiting)?;
        runner.assert_error(
            "the pending write fails when leadership moves",
            response.error_code,
            ErrorCode::NotLeaderOrFollower,
        )?;
    }
    Ok(())
}
