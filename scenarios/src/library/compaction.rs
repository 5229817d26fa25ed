//! T13: broker 3 is away while the leader writes a tombstone or transaction marker and compacts it
//! away. It copies the log again when it returns, so as leader it serves the same table. Apache
//! Kafka 4.4.0 fails these scenarios.

use anyhow::Result;
use testkit::backend::{ClusterRequirements, TransactionalProducer};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

const COMPACTED: Scenario = Scenario {
    rules: &["T13"],
    replicas: &[1, 2, 3],
    configs: &[
        ("min.insync.replicas", "2"),
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "1000"),
        ("segment.ms", "200"),
        ("min.cleanable.dirty.ratio", "0"),
        // Segments roll by record time, and the scripts' records all have the same.
        ("message.timestamp.type", "LogAppendTime"),
    ],
    needs: ClusterRequirements {
        settings: &[
            ("log.cleaner.backoff.ms", "300"),
            ("producer.id.expiration.ms", "2000"),
            ("producer.id.expiration.check.interval.ms", "500"),
        ],
        ..ClusterRequirements::nodes(3)
    },
    ..DEFAULTS
};

pub(crate) const TOMBSTONE: Scenario = Scenario {
    name: "T13",
    title: "a deleted key stays deleted on a replica that missed the tombstone",
    script: tombstone,
    ..COMPACTED
};

pub(crate) const ABORT: Scenario = Scenario {
    name: "T13-abort",
    title: "an aborted record stays hidden on a replica that missed the marker",
    script: abort,
    ..COMPACTED
};

pub(crate) const COMMIT: Scenario = Scenario {
    name: "T13-commit",
    title: "a committed transaction does not stay open on a replica that missed the marker",
    script: commit,
    ..COMPACTED
};

pub(crate) const LATER_ABORT: Scenario = Scenario {
    name: "T13-later-abort",
    title: "a committed transaction does not take the marker of a later abort",
    script: later_abort,
    ..COMPACTED
};

fn stop_third(runner: &mut Runner<'_>) -> Result<()> {
    runner.stop(3)?;
    runner.until_isr(&[1, 2])
}

/// Writes `k=v` in a transaction, and ends that at offset 1 while broker 3 is away.
fn miss_marker(runner: &mut Runner<'_>, commits: bool) -> Result<TransactionalProducer> {
    runner.until_leader(1)?;
    let producer = runner.init_transactions("p")?;
    runner.put("k", Some("v"), Some((&producer, 0)))?;
    stop_third(runner)?;
    runner.end_transaction(&producer, commits)?;
    runner.until_last_stable(1, 2)?;
    Ok(producer)
}

fn tombstone(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.put("k", Some("v"), None)?;
    stop_third(runner)?;
    let tombstone = runner.put("k", None, None)?;
    runner.fill_until_removed("the tombstone", tombstone)?;
    runner.return_as_leader(3)?;
    let table = runner.read_table(3)?;
    runner.assert_eq("k is still deleted", &table.rows, &vec![])
}

fn abort(runner: &mut Runner<'_>) -> Result<()> {
    let producer = miss_marker(runner, false)?;
    runner.put("other", Some("committed"), Some((&producer, 1)))?;
    runner.end_transaction(&producer, true)?;
    runner.until_last_stable(1, 4)?;
    runner.fill_until_removed("the abort marker", 1)?;
    runner.return_as_leader(3)?;
    let table = runner.read_table(3)?;
    runner.assert_eq("the aborted record is hidden", &table.rows, &vec!["other=committed".into()])
}

fn commit(runner: &mut Runner<'_>) -> Result<()> {
    miss_marker(runner, true)?;
    runner.put("k", Some("new"), None)?;
    runner.fill_until_removed("the commit marker", 1)?;
    runner.return_as_leader(3)?;
    let table = runner.read_table(3)?;
    runner.assert("the last stable offset reaches the log end", table.is_stable)?;
    runner.assert_eq("the consumer reads the new value", &table.rows, &vec!["k=new".into()])
}

fn later_abort(runner: &mut Runner<'_>) -> Result<()> {
    miss_marker(runner, true)?;
    runner.put("k", Some("new"), None)?;
    runner.fill_until_removed("the commit marker", 1)?;
    // The leader has expired the producer's state, so it continues in a new epoch.
    let producer = runner.init_transactions("p")?;
    let aborted = runner.put("other", Some("aborted"), Some((&producer, 0)))?;
    runner.end_transaction(&producer, false)?;
    runner.until_last_stable(1, aborted + 2)?;
    runner.return_as_leader(3)?;
    let table = runner.read_table(3)?;
    runner.assert(
        "the abort does not extend to the committed transaction",
        !table.aborted.contains(&0),
    )?;
    runner.assert_eq("the consumer reads the new value", &table.rows, &vec!["k=new".into()])
}
