//! X03 (KIP-98): `read_committed` consumers stop at the last stable offset, where the first open
//! transaction begins, and receive a list of the aborted transactions below it. Every replica
//! derives both from its log, so a new leader returns the same.

use anyhow::Result;
use testkit::backend::CommittedRead;

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "X03",
    rules: &["X03", "X05", "C04"],
    title: "read_committed stops at the last stable offset, including after a failover",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "2")],
    script,
    ..DEFAULTS
};

/// The last stable offset, the first offsets of aborted transactions, and the records.
fn summary(read: &CommittedRead) -> (i64, Vec<i64>, Vec<&str>) {
    let aborted = read.aborted.iter().map(|(_, first)| *first).collect();
    (read.last_stable, aborted, values(&read.records))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let first = runner.init_transactions("first")?;
    let second = runner.init_transactions("second")?;
    runner.produce(-1, &["plain"])?;
    for (producer, value) in [(&first, "a"), (&second, "b")] {
        runner.join_transaction(producer)?;
        runner.write_in_transaction(1, producer, 0, value)?;
    }
    runner.produce(-1, &["after"])?;
    let read = runner.read_committed(1)?;
    runner.assert_eq(
        "the consumer stops at the first open transaction",
        &summary(&read),
        &(1, vec![], vec!["plain"]),
    )?;
    runner.end_transaction(&first, false)?;
    runner.until_last_stable(1, 2)?;
    let read = runner.read_committed(1)?;
    let expected = (2, vec![1], vec!["plain"]);
    runner.assert_eq(
        "the consumer skips the aborted transaction and stops at the open one",
        &summary(&read),
        &expected,
    )?;
    for node in [2, 3] {
        runner.until_high_watermark(node, 5)?;
    }
    runner.kill(1)?;
    runner.until_leader(2)?;
    let read = runner.read_committed(2)?;
    runner.assert_eq("the new leader returns the same result", &summary(&read), &expected)?;
    runner.end_transaction(&second, true)?;
    runner.until_last_stable(2, 6)?;
    let read = runner.read_committed(2)?;
    let expected = (6, vec![1], vec!["plain", "b", "after"]);
    runner.assert_eq(
        "the consumer reads everything except the aborted record",
        &summary(&read),
        &expected,
    )?;
    let all = runner.read_all()?;
    let everything = vec!["plain", "a", "b", "after"];
    runner.assert_eq(
        "a read_uncommitted consumer also reads the aborted record",
        &values(&all),
        &everything,
    )?;
    Ok(())
}
