//! T07 (KAFKA-7164): a follower misses that its leader was replaced and then re-elected. The leader
//! id is the same, but the leader has truncated records that the follower still has. A follower
//! must therefore reconcile its log on every epoch change.
//!
//! Simulator only: the network heals for b3 and b5 without letting a single message reach b4.

use anyhow::Result;
use testkit::backend::{Between, Capability, ClusterRequirements};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T07",
    rules: &["T07", "T05", "C04", "C01"],
    title: "a follower reconciles its log on a new epoch even if the leader is the same",
    replicas: &[3, 4, 5],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements::nodes(5),
    demands: &[Capability::Cut, Capability::ExactMoments],
    script,
    ..DEFAULTS
};

fn isolate_fully(runner: &mut Runner<'_>, node: i32) -> Result<()> {
    runner.isolate(node, Between::Brokers)?;
    runner.isolate(node, Between::Controllers)
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 2)?;
    runner.until_log_end(5, 2)?;
    runner.isolate(5, Between::Brokers)?;
    runner.write(1, "lost", 3)?;
    runner.until_log_end(4, 5)?;
    isolate_fully(runner, 4)?;
    runner.freeze(3)?;
    runner.until_leader(5)?;
    runner.until_isr(&[5])?;
    runner.heal()?;
    isolate_fully(runner, 4)?;
    runner.write(1, "new", 2)?;
    runner.thaw(3)?;
    runner.until_isr(&[3, 5])?;
    let code = runner.elect(false)?;
    runner.assert_eq("the preferred leader is elected", &code, &0)?;
    runner.until_leader(3)?;
    let back = runner.mark()?;
    runner.heal()?;
    runner.until_isr(&[3, 4, 5])?;
    let truncations = runner.events_since(back, 4, &["Truncated"])?;
    runner.assert_eq(
        "b4 truncates the records that b3 dropped",
        &truncations,
        &vec!["truncate 5->2".into()],
    )?;
    let log = runner.read_replica(4)?;
    runner.assert_eq(
        "b4 has the records written while b5 was the leader",
        &values(&log),
        &vec!["a0", "a1", "new0", "new1"],
    )?;
    Ok(())
}
