//! P05: responses on a connection are sent in request order, so a request pipelined behind a
//! delayed fetch waits for it. Closing the connection removes the delayed fetch from the broker.
//!
//! The simulator has no connections, so it skips the ordering part. Only the simulator can count
//! delayed fetches.

use anyhow::Result;
use testkit::backend::{CONSUMER, Capability, FetchParams};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "P05",
    rules: &["P05", "F02", "F04"],
    title: "responses keep request order, and a disconnect cancels a delayed fetch",
    replicas: &[1],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 2)?;
    let at = |offset| FetchParams { offset, ..CONSUMER };
    if runner.can(Capability::Connections) {
        let pending = runner.send_fetch(1, at(2))?;
        let behind = runner.pipeline_metadata(pending)?;
        runner.produce(-1, &["b"])?;
        let actual = runner.fetched(pending, at(2))?;
        runner.assert_eq(
            "the Fetch response arrives first",
            &values(&actual.records),
            &vec!["b"],
        )?;
        let brokers = runner.receive_brokers(behind)?;
        let all = runner.nodes();
        runner.assert_eq("the Metadata response follows and lists every broker", &brokers, &all)?;
    } else {
        runner.produce(-1, &["b"])?;
    }
    let pending = runner.send_fetch(1, at(3))?;
    runner.until_waiting(1, 1)?;
    runner.disconnect(pending)?;
    runner.until_waiting(1, 0)?;
    runner.produce(-1, &["c"])?;
    let actual = runner.fetch(1, at(3))?;
    runner.assert_eq(
        "another consumer reads the new record",
        &values(&actual.records),
        &vec!["c"],
    )?;
    Ok(())
}
