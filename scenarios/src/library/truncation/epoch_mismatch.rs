//! T09 (KIP-320): a follower's leader epoch may be ahead of or behind that of the broker it fetches
//! from. Either way, the fetch fails without truncating or appending, and the error shows which
//! side is stale.
//!
//! b2 is partitioned from the controllers, so it still considers itself the leader.

use anyhow::Result;
use testkit::backend::{Between, CONSUMER, Capability, ErrorCode, FetchParams};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T09",
    rules: &["T09", "E01", "C01"],
    title: "a follower fetch with a mismatched leader epoch changes nothing",
    replicas: &[2, 3, 1],
    demands: &[Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(2)?;
    runner.produce(-1, &["m0"])?;
    let old = runner.partition()?.leader_epoch;
    runner.isolate(2, Between::Controllers)?;
    runner.until_leader(3)?;
    let new = runner.partition()?.leader_epoch;
    runner.assert_eq("b3 is the leader in the next epoch", &new, &(old + 1))?;
    let before = runner.replica(2)?;
    let params = |current_epoch| FetchParams { replica: 1, offset: 1, current_epoch, ..CONSUMER };
    let actual = runner.fetch(2, params(new))?;
    runner.assert_error(
        "b2 does not know the new epoch",
        actual.error_code,
        ErrorCode::UnknownLeaderEpoch,
    )?;
    let actual = runner.fetch(3, params(old))?;
    runner.assert_error(
        "b3 fences the old epoch",
        actual.error_code,
        ErrorCode::FencedLeaderEpoch,
    )?;
    let after = runner.replica(2)?;
    runner.assert("b2's replica is unchanged", before == after)?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    let read = runner.read_all()?;
    runner.assert_eq("no records are lost", &read, &records(&["m0"]))?;
    Ok(())
}
