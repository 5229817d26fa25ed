//! T12 (KAFKA-16541): after a power loss, the leader epoch checkpoint may list epochs whose records
//! were never flushed. Recovery drops the epochs that start beyond the log end, and replication
//! restores them with the records.

use anyhow::Result;
use testkit::backend::{CONSUMER, Capability, ClusterRequirements, FetchParams};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T12",
    rules: &["T12", "T05", "E02", "H12"],
    title: "replication restores the records and leader epochs lost in a power failure",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements { power_fails: true, ..ClusterRequirements::nodes(3) },
    demands: &[Capability::LosePower],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.write(-1, "a", 4)?;
    runner.kill(1)?;
    runner.until_leader(2)?;
    runner.write(-1, "b", 4)?;
    runner.start(1)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.elect(false)?;
    runner.until_leader(1)?;
    runner.write(-1, "c", 4)?;
    let epoch = runner.partition()?.leader_epoch;
    runner.assert_eq("the log is e0[0,4) e1[4,8) e2[8,12)", &epoch, &2)?;
    runner.lose_power(1)?;
    runner.until_leader(2)?;
    runner.start(1)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.elect(false)?;
    runner.until_leader(1)?;
    runner.produce(-1, &["d"])?;
    let now = runner.partition()?.leader_epoch;
    for (requested, expected) in
        [(0, (0, 0, 4)), (1, (0, 1, 8)), (2, (0, 2, 12)), (now, (0, now, 13))]
    {
        let actual = runner.epoch_end(1, now, requested)?;
        runner.assert_eq("b1 returns the correct end offset for the epoch", &actual, &expected)?;
    }
    let params =
        |offset, last_epoch| FetchParams { offset, last_epoch, current_epoch: now, ..CONSUMER };
    let actual = runner.fetch(1, params(12, 2))?;
    runner.assert_eq(
        "a fetch at the end of e2 does not diverge",
        &(actual.error_code, actual.diverging),
        &(0, None),
    )?;
    let actual = runner.fetch(1, params(13, 2))?;
    runner.assert_eq("a fetch beyond the end of e2 diverges", &actual.diverging, &Some((2, 12)))?;
    let log = runner.read_replica(1)?;
    runner.assert_eq("b1 has every record again", &log.len(), &13)?;
    Ok(())
}
