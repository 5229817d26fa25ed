//! T01 (KIP-101): a restarting follower does not truncate to its stale high watermark, so an
//! acknowledged record survives if that follower is elected.
//!
//! The topic is on the last two of five nodes, so the controller quorum survives when both replicas
//! are down. A restart alone would remove the follower from the ISR, because registration fences
//! it. Instead both replicas crash, the leader one heartbeat earlier, which makes the follower the
//! last known leader (C06). Only the simulator asserts that b4's high watermark is stale; a real b4
//! may just have learned the new one.

use anyhow::Result;
use testkit::backend::{Capability, ClusterRequirements};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T01",
    rules: &["T01", "T12", "H01", "H12", "C03", "C04", "C06"],
    title: "a restarted follower keeps acknowledged records above its high watermark",
    replicas: &[5, 4],
    configs: &[("min.insync.replicas", "1")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(5)?;
    runner.produce(-1, &["m0"])?;
    runner.until_high_watermark(4, 1)?;
    runner.produce(-1, &["m1"])?;
    let stale = runner.replica(4)?;
    if runner.can(Capability::ExactMoments) {
        runner.assert_eq(
            "b4 has both records but does not yet know that m1 is committed",
            &(stale.high_watermark, stale.log_end),
            &(1, 2),
        )?;
    }
    runner.kill(5)?;
    runner.pass_heartbeats()?;
    runner.kill(4)?;
    runner.until_leaderless()?;
    runner.until_eligible(1, &[4], &[4])?;
    runner.start(4)?;
    runner.until_leader(4)?;
    let leader = runner.replica(4)?;
    runner.assert_eq(
        "b4 kept both records and commits them as leader",
        &(leader.high_watermark, leader.log_end),
        &(2, 2),
    )?;
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads m0 and m1", &read, &records(&["m0", "m1"]))?;
    runner.start(5)?;
    runner.until_isr(&[4, 5])?;
    let log = runner.read_replica(5)?;
    runner.assert_eq("b5 has the same two records", &log, &records(&["m0", "m1"]))?;
    if runner.can(Capability::Events) {
        let truncations = (runner.count(4, "Truncated")?, runner.count(5, "Truncated")?);
        runner.assert_eq("neither log was truncated", &truncations, &(0, 0))?;
    }
    Ok(())
}
