//! K01 (KIP-392): the leader redirects a consumer in b2's rack to b2, and returns no records with
//! the redirect. A follower never redirects. While b2 is out of the ISR, the leader serves that
//! consumer itself.

use anyhow::Result;
use testkit::backend::{CONSUMER, ClusterRequirements, FetchParams};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "K01",
    rules: &["K01", "K02", "F03"],
    title: "a consumer is redirected to the in-sync replica in its rack",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements { racks: true, ..ClusterRequirements::nodes(5) },
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 3)?;
    for node in [2, 3] {
        runner.until_high_watermark(node, 3)?;
    }
    let near = |near| FetchParams { near, ..CONSUMER };
    let actual = runner.fetch(1, near(2))?;
    runner.assert_eq("the preferred read replica is b2", &actual.preferred, &Some(2))?;
    runner.assert_eq(
        "the redirect has the leader's high watermark and no records",
        &(actual.error_code, actual.high_watermark, actual.records.len()),
        &(0, 3, 0),
    )?;
    let actual = runner.fetch(2, near(2))?;
    runner.assert_eq("b2 serves the records", &values(&actual.records), &vec!["a0", "a1", "a2"])?;
    let actual = runner.fetch(2, near(3))?;
    runner.assert_eq(
        "b2 also serves consumers in other racks",
        &(actual.preferred, actual.records.len()),
        &(None, 3),
    )?;
    for (node, rack) in [(1, "its own rack"), (5, "a rack without a replica")] {
        let actual = runner.fetch(1, near(node))?;
        runner.assert_eq(
            &format!("the leader serves a consumer in {rack}"),
            &(actual.preferred, actual.records.len()),
            &(None, 3),
        )?;
    }
    let actual = runner.fetch(1, FetchParams { version: 10, ..near(2) })?;
    runner.assert_eq("Fetch v10 has no rack id and is not redirected", &actual.preferred, &None)?;
    replica_leaves_and_rejoins(runner)
}

fn replica_leaves_and_rejoins(runner: &mut Runner<'_>) -> Result<()> {
    let near_b2 = |offset| FetchParams { offset, near: 2, ..CONSUMER };
    runner.kill(2)?;
    runner.until_isr(&[1, 3])?;
    runner.write(-1, "b", 2)?;
    let actual = runner.fetch(1, near_b2(3))?;
    runner.assert_eq(
        "the leader serves the consumer while b2 is out of the ISR",
        &values(&actual.records),
        &vec!["b0", "b1"],
    )?;
    runner.start(2)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.until_high_watermark(2, 5)?;
    let actual = runner.fetch(1, near_b2(5))?;
    runner.assert_eq(
        "the consumer is redirected to b2 again, even at the log end",
        &actual.preferred,
        &Some(2),
    )?;
    let actual = runner.fetch(2, near_b2(3))?;
    runner.assert_eq(
        "b2 serves the records that it missed",
        &values(&actual.records),
        &vec!["b0", "b1"],
    )?;
    Ok(())
}
