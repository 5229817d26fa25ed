//! S01 (KIP-227): after a full fetch creates a session, incremental fetches list only what changed.
//! The session id and epoch keep client and broker in step. A request with the wrong epoch is
//! rejected and leaves the session intact.

use anyhow::Result;
use testkit::harness::{CONSUMER, ErrorCode, FetchParams, SessionFetchParams};
use testkit::model::Action;

use crate::ScenarioSpec;
use crate::library::shorthand::{partition, topic};
use crate::runner::{Runner, TOPIC, values};
use crate::steps::Code;

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "incremental fetches are validated by session id and epoch";
    let mut scenario = ScenarioSpec::new("S01", title, script);
    scenario.rules = &["S01", "S04"];
    scenario.topic(topic(&[1, 2, 3]))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(1))?;
    runner.act(Action::produce(TOPIC, &["m0"]))?;
    let at = |offset| Some(FetchParams { offset, ..CONSUMER });
    let params = |id, epoch, partition| SessionFetchParams {
        version: 12,
        id,
        epoch,
        partition,
        forgets: false,
    };
    let opened = runner.session_fetch(1, params(0, 0, at(1)))?;
    let id = opened.id;
    runner.assert(
        "a full fetch creates a session and returns the partition",
        id != 0 && opened.partition.is_some(),
    )?;
    let actual = runner.session_fetch(1, params(id, 1, None))?;
    runner.assert(
        "an unchanged partition is omitted",
        actual.id == id && actual.partition.is_none(),
    )?;
    let actual = runner.session_fetch(1, params(id, 5, None))?;
    runner.assert_eq(
        "a wrong session epoch is rejected",
        &(Code(actual.error_code), actual.id),
        &(Code(ErrorCode::InvalidFetchSessionEpoch.code()), 0),
    )?;
    let actual = runner.session_fetch(1, params(id ^ 1, 2, None))?;
    runner.assert_eq(
        "an unknown session id is rejected",
        &(Code(actual.error_code), actual.id),
        &(Code(ErrorCode::FetchSessionIdNotFound.code()), 0),
    )?;
    runner.act(Action::produce(TOPIC, &["m1"]))?;
    let actual = runner.session_fetch(1, params(id, 2, None))?;
    let reported = actual.partition.unwrap_or_default();
    runner.assert_eq(
        "the session continues with the correct epoch",
        &values(&reported.records),
        &vec!["m1"],
    )?;
    let actual = runner.session_fetch(1, params(id, 3, at(2)))?;
    runner.assert(
        "the partition is omitted once the consumer has caught up",
        actual.partition.is_none(),
    )?;
    let by_id = SessionFetchParams { version: 13, ..params(id, 4, None) };
    let actual = runner.session_fetch(1, by_id)?;
    runner.assert_eq(
        "a session created with topic names rejects topic ids",
        &(Code(actual.error_code), actual.id),
        &(Code(ErrorCode::FetchSessionTopicIdError.code()), 0),
    )?;
    let actual = runner.session_fetch(1, params(id, 4, None))?;
    runner.assert_eq(
        "the rejected request did not consume the session epoch",
        &(Code(actual.error_code), actual.id),
        &(Code(0), id),
    )?;
    let actual = runner.session_fetch(1, params(id, -1, at(1)))?;
    runner.assert_eq(
        "the session is closed",
        &(Code(actual.error_code), actual.id),
        &(Code(0), 0),
    )?;
    let actual = runner.session_fetch(1, params(id, 5, None))?;
    runner.assert_error(
        "the closed session's id is unknown",
        actual.error_code,
        ErrorCode::FetchSessionIdNotFound,
    )?;
    let opened = runner.session_fetch(1, params(0, 0, at(2)))?;
    let forgets = SessionFetchParams { forgets: true, ..params(opened.id, 1, None) };
    let actual = runner.session_fetch(1, forgets)?;
    runner.assert_eq(
        "removing the last partition closes the session",
        &(Code(actual.error_code), actual.id),
        &(Code(0), 0),
    )?;
    Ok(())
}
