//! Q06 (KIP-853): voters are added and removed one at a time while the quorum stays available. A
//! new controller catches up before it votes, and a concurrent voter change is rejected. A leader
//! that removes itself stays active until the removal commits, then transfers leadership. A voter
//! that was removed while down gets no votes when it returns, so the epoch is unchanged.
//!
//! Produce requests bypass the quorum, so the scenario also creates topics. It is simulator-only
//! because the real backend has a static quorum; the CLI's integration tests cover voter changes on
//! real processes.

use std::time::Duration;

use anyhow::{Context, Result};
use testkit::backend::{Between, Capability, ClusterRequirements, ErrorCode, Node};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q06",
    rules: &["Q06", "Q02", "Q04"],
    title: "the quorum stays available while voters are added and removed",
    replicas: &[1, 2, 3],
    also_shown: &[4],
    needs: ClusterRequirements { first_voters: 3, ..ClusterRequirements::nodes(4) },
    demands: &[Capability::ChangeVoters, Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.until_voters(1, &[1, 2, 3])?;
    let old = runner.quorum()?;
    runner.isolate(4, Between::Controllers)?;
    let adding = runner.send_add_voter(1, 4)?;
    runner.until_catching_up(1, 4)?;
    let other =
        [1, 2, 3].into_iter().find(|node| *node != old.leader).context("expected three voters")?;
    let meanwhile = runner.send_remove_voter(1, other)?;
    let code = runner.voters_changed(meanwhile)?;
    runner.assert_error(
        "a concurrent voter change is rejected",
        code,
        ErrorCode::RequestTimedOut,
    )?;
    runner.write(-1, "meanwhile", 3)?;
    let code = runner.try_create_topic(1, "meanwhile")?;
    runner.assert_error(
        "metadata changes commit while the new voter catches up",
        code,
        ErrorCode::None,
    )?;
    runner.heal()?;
    let code = runner.voters_changed(adding)?;
    runner.assert_error("the voter is added once it has caught up", code, ErrorCode::None)?;
    runner.until_voters(1, &[1, 2, 3, 4])?;

    let leaving = runner.send_remove_voter(1, old.leader)?;
    let code = runner.voters_changed(leaving)?;
    runner.assert_error("the leader can remove itself", code, ErrorCode::None)?;
    let rest: Vec<Node> = [1, 2, 3, 4].into_iter().filter(|node| *node != old.leader).collect();
    let new = runner.until_any_controller(&rest)?;
    runner.assert_eq(
        "the leadership transfer takes a single election",
        &new.epoch,
        &(old.epoch + 1),
    )?;

    let away = *rest
        .iter()
        .find(|node| **node != new.leader && **node != 4)
        .context("expected a third voter")?;
    runner.kill(away)?;
    let leaving = runner.send_remove_voter(new.leader, away)?;
    let code = runner.voters_changed(leaving)?;
    runner.assert_error("an offline voter can be removed", code, ErrorCode::None)?;
    runner.start(away)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.run_for(Duration::from_secs(5))?;
    let actual = runner.quorum_of(new.leader)?;
    runner.assert_eq("the removed voter causes no election when it restarts", &actual, &Ok(new))?;
    let code = runner.try_create_topic(away, "made")?;
    runner.assert_error(
        "the removed voter's broker can still create topics",
        code,
        ErrorCode::None,
    )?;
    Ok(())
}
