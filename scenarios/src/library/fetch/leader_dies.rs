//! The leader is killed while consumers long-poll it and a follower. Neither waits for its timeout:
//! the first loses its connection, and the second is fenced by the election (F04). The consumer then
//! resumes at its offset on the new leader, without a gap or a duplicate.
//!
//! A run on Apache Kafka omits the fetch on the follower.

use std::io;

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams, Node};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "fetch/leader-dies-under-parked-fetch",
    rules: &["F02", "F04", "E01", "C04"],
    title: "a long-polling consumer survives the death of the leader",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["m0"])?;
    runner.until_high_watermark(2, 1)?;
    let old = runner.partition()?.leader_epoch;
    let params = FetchParams { offset: 1, current_epoch: old, last_epoch: old, ..CONSUMER };
    let on_leader = runner.send_fetch(1, params)?;
    until_parked(runner, 1, 2)?;
    let mut on_follower = None;
    if !follows_kafka_path(runner) {
        on_follower = Some(runner.send_fetch(2, params)?);
        until_parked(runner, 2, 0)?;
    }

    runner.kill(1)?;
    let is_closed = runner.cluster.receive(on_leader).is_err_and(|error| !is_timeout(&error));
    runner.assert("the connection to b1 closes without a response", is_closed)?;
    runner.until_leader(2)?;
    if let Some(on_follower) = on_follower {
        let fenced = runner.fetched(on_follower, params)?;
        runner.assert_error(
            "the election completes the fetch that was parked on b2",
            fenced.error_code,
            ErrorCode::FencedLeaderEpoch,
        )?;
    }

    let params = FetchParams { current_epoch: runner.partition()?.leader_epoch, ..params };
    let resumed = runner.send_fetch(2, params)?;
    until_parked(runner, 2, 1)?;
    runner.produce(-1, &["m1"])?;
    let actual = runner.fetched(resumed, params)?;
    runner.assert_eq(
        "the next record completes the fetch on the new leader, without a divergence",
        &(actual.records, actual.diverging),
        &(vec![(1, "m1".to_owned())], None),
    )?;
    runner.start(1)?;
    runner.until_isr(&[1, 2, 3])?;
    let log = runner.read_replica(1)?;
    runner.assert_eq("b1 has both records", &log, &records(&["m0", "m1"]))
}

/// Waits until `node` has more delayed fetches than its `followers` can account for. Apache Kafka
/// does not expose the count, so there the request only gets time to arrive.
fn until_parked(runner: &mut Runner<'_>, node: Node, followers: usize) -> Result<()> {
    if follows_kafka_path(runner) {
        return runner.pass_heartbeats();
    }
    runner.until(&format!("the consumer's fetch is parked on b{node}"), |cluster| {
        cluster.drive(|driver| driver.delayed_fetches(node)) > Some(followers)
    })
}

fn follows_kafka_path(runner: &Runner<'_>) -> bool {
    runner.kind() == testkit::model::BackendKind::Kafka
}

fn is_timeout(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    matches!(kind, Some(io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut))
}
