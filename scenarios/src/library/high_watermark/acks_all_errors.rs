//! H07: the errors of an acks=all write.
//!
//! - `REQUEST_TIMED_OUT`: appended but not replicated in time. The record stays in the log.
//! - `NOT_ENOUGH_REPLICAS`: rejected before the append.
//! - `INVALID_REQUIRED_ACKS`: the acks value is not -1, 0 or 1.
//! - `NOT_LEADER_OR_FOLLOWER`: leadership moved while the write was pending. This case runs only on
//!   backends that can hold fetches.

use std::time::Duration;

use anyhow::Result;
use testkit::client::{batch_of, produce_partition, produce_request};
use testkit::harness::ErrorCode;
use testkit::model::action::Produce;
use testkit::model::{Action, BackendKind};

use crate::ScenarioSpec;
use crate::library::shorthand::{partition, topic};
use crate::runner::{Runner, TOPIC};

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "each failure of an acks=all write has its own error code";
    let mut scenario = ScenarioSpec::new("H07", title, script);
    scenario.rules = &["H07", "H06"];
    scenario.cluster.brokers = 5;
    scenario.topic(topic(&[3, 4]).config("min.insync.replicas", "2"))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(3))?;
    runner.act(Action::produce(TOPIC, &["m0"]))?;
    runner.act(Action::kill(4))?;
    let failing = |value, error| Produce::new(TOPIC, &[value]).node(3).error(error);
    let mut late = failing("late", "REQUEST_TIMED_OUT");
    late.timeout_ms = Some(1000);
    runner.perform(&late.into(), Some("the record is appended but not replicated in time"))?;
    runner.expect("the timed-out record stays in the log", partition().node(3).log_end(2))?;
    runner.wait(partition().isr(&[3]))?;
    // The leader learns of the ISR change slightly later than the controller.
    runner.act(Action::Sleep(500))?;
    runner.perform(
        &failing("refused", "NOT_ENOUGH_REPLICAS").into(),
        Some("a write is rejected while the ISR is below min.insync.replicas"),
    )?;
    runner.step("produce wrong to b3 with acks=7")?;
    let request = produce_request(TOPIC, 0, 7, batch_of(&[b"wrong"])?, Duration::from_secs(1));
    let wrong = produce_partition(runner.cluster.call(3, 12, request)?)?;
    runner.assert_error(
        "an invalid acks value is rejected",
        wrong.error_code,
        ErrorCode::InvalidRequiredAcks,
    )?;
    runner.act(Action::start(4))?;
    runner.wait(partition().isr(&[3, 4]))?;
    runner.wait(partition().node(3).high_watermark(2))?;
    runner.expect(
        "the timed-out record is eventually committed",
        partition().values(&["m0", "late"]),
    )?;
    if runner.kind() != BackendKind::Kafka {
        runner.act(Action::hold("Fetch", Some(4), Some(3)))?;
        let mut waiting = failing("waits", "NOT_LEADER_OR_FOLLOWER");
        waiting.pending = true;
        runner.act(waiting)?;
        runner.wait(partition().node(3).log_end(3))?;
        runner.act(Action::stop(3))?;
        runner.perform(
            &Action::AwaitProduce,
            Some("the pending write fails when leadership moves"),
        )?;
    }
    Ok(())
}
