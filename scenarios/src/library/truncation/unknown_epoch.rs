//! T03 (KIP-279): the leader responds with an epoch that the follower does not have. The follower
//! truncates to the end of its own preceding epoch and fetches again, instead of trusting the
//! leader's offset.
//!
//! Unclean elections fork the log: b4 writes ten records alone, then b5 writes five. When b4 is the
//! leader again, b5 fetches at offset 15 with an epoch that b4 does not have.

use anyhow::Result;
use testkit::backend::Capability;

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario, UNCLEAN_NODES};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T03",
    rules: &["T02", "T03", "T05", "T08", "C05"],
    title: "a follower that lacks the diverging epoch truncates by its own epoch history",
    replicas: &[4, 5],
    configs: &[("unclean.leader.election.enable", "true")],
    needs: UNCLEAN_NODES,
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(4)?;
    runner.write(-1, "a", 10)?;
    runner.until_log_end(5, 10)?;
    runner.kill(5)?;
    runner.until_isr(&[4])?;
    // Restart b4 so that the logs fork at an epoch boundary.
    runner.kill(4)?;
    runner.until_leaderless()?;
    runner.start(4)?;
    runner.until_leader(4)?;
    runner.write(1, "b", 10)?;
    runner.kill(4)?;
    runner.until_leaderless()?;
    runner.start(5)?;
    runner.until_leader(5)?;
    runner.write(1, "c", 5)?;
    runner.until_log_end(5, 15)?;
    runner.kill(5)?;
    runner.until_leaderless()?;
    runner.start(4)?;
    runner.until_leader(4)?;
    runner.start(5)?;
    runner.until_isr(&[4, 5])?;
    runner.until_log_end(5, 20)?;
    let (one, other) = (runner.read_replica(4)?, runner.read_replica(5)?);
    runner.assert("the two logs are identical", one == other)?;
    runner.assert(
        "b5's five divergent records are gone",
        other.iter().all(|(_, value)| !value.starts_with('c')),
    )?;
    if runner.can(Capability::Events) {
        let truncations = runner.count(5, "Truncated")?;
        runner.assert_eq(
            "b5 truncates once, to the end of the last common epoch",
            &truncations,
            &1,
        )?;
        let diverged = runner.count(4, "FetchDiverged")?;
        runner.assert_eq("b4 returns a diverging epoch once", &diverged, &1)?;
    }
    runner.write(-1, "d", 1)?;
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads 21 records", &read.len(), &21)?;
    Ok(())
}
