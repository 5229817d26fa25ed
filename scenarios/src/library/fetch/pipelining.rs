//! P05: responses on a connection are sent in request order, so a request pipelined behind a
//! delayed fetch waits for it. Closing the connection removes the delayed fetch from the broker.
//!
//! The simulator has no connections, so it skips the ordering part. Only the simulator can count
//! delayed fetches.

use std::time::Duration;

use anyhow::Result;
use testkit::harness::{CONSUMER, FetchParams};
use testkit::model::{Action, BackendKind, Condition, NodeId};

use crate::ScenarioSpec;
use crate::library::shorthand::{partition, topic};
use crate::runner::{Runner, TOPIC, values};

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "responses keep request order, and a disconnect cancels a delayed fetch";
    let mut scenario = ScenarioSpec::new("P05", title, script);
    scenario.rules = &["P05", "F02", "F04"];
    scenario.topic(topic(&[1]))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(1))?;
    runner.act(Action::produce(TOPIC, &["a0", "a1"]))?;
    let at = |offset| FetchParams { offset, ..CONSUMER };
    if runner.cluster.kind() != BackendKind::Simulated {
        let pending = runner.send_fetch(1, at(2))?;
        let behind = runner.pipeline_metadata(pending)?;
        runner.act(Action::produce(TOPIC, &["b"]))?;
        let actual = runner.fetched(pending, at(2))?;
        runner.assert_eq(
            "the Fetch response arrives first",
            &values(&actual.records),
            &vec!["b"],
        )?;
        let brokers = runner.receive_brokers(behind)?;
        let processes = runner.cluster.drive(|driver| driver.processes());
        let all: Vec<NodeId> = processes.iter().map(|process| process.id).collect();
        runner.assert_eq("the Metadata response follows and lists every broker", &brokers, &all)?;
    } else {
        runner.act(Action::produce(TOPIC, &["b"]))?;
    }
    let pending = runner.send_fetch(1, at(3))?;
    expect_delayed(runner, "the fetch is delayed", 1)?;
    runner.disconnect(pending)?;
    expect_delayed(runner, "the disconnect removes the delayed fetch", 0)?;
    runner.act(Action::produce(TOPIC, &["c"]))?;
    let actual = runner.fetch(1, at(3))?;
    runner.assert_eq(
        "another consumer reads the new record",
        &values(&actual.records),
        &vec!["c"],
    )?;
    Ok(())
}

fn expect_delayed(runner: &mut Runner<'_>, what: &str, count: usize) -> Result<()> {
    if runner.kind() != BackendKind::Simulated {
        return Ok(());
    }
    let mut condition = Condition::default().node(1).timeout(Duration::from_secs(1));
    condition.delayed_fetches = Some(count);
    runner.expect(what, condition)
}
