//! T04 (KIP-279): two brokers alternate as leader through unclean elections, so their logs share
//! only the first epoch. The follower removes one divergent epoch per fetch until it reaches the
//! last common record.

use anyhow::Result;
use testkit::backend::Capability;

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario, UNCLEAN_NODES};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T04",
    rules: &["T04", "T03", "T05", "T08", "C05"],
    title: "a follower truncates several divergent epochs, one per fetch",
    replicas: &[4, 5],
    configs: &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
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
    for (alone, count) in [("b", 1), ("c", 2), ("d", 2)] {
        runner.fail_over(4, 5)?;
        runner.write(1, "x", 2)?;
        runner.fail_over(5, 4)?;
        runner.write(1, alone, count)?;
    }
    let rejoin = runner.mark()?;
    runner.start(5)?;
    runner.until_isr(&[4, 5])?;
    runner.until_log_end(5, 15)?;
    if runner.can(Capability::Events) {
        let truncations = runner.events_since(rejoin, 5, &["Truncated"])?;
        runner.assert_eq(
            "b5 truncates one epoch at a time",
            &truncations,
            &vec!["truncate 16->14".into(), "truncate 14->12".into(), "truncate 12->10".into()],
        )?;
        let progress = runner.events_since(rejoin, 4, &["FollowerProgressed"])?;
        runner.assert_eq(
            "b4 records no progress for b5 until the logs agree",
            &progress.first().map(String::as_str),
            &Some("b5 fetches at 10"),
        )?;
    }
    let (one, other) = (runner.read_replica(4)?, runner.read_replica(5)?);
    runner.assert("the two logs are identical", one == other)?;
    runner.assert(
        "b5's divergent records are gone",
        values(&other).iter().all(|value| !value.starts_with('x')),
    )?;
    Ok(())
}
