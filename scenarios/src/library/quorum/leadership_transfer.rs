//! Q02 (KIP-595): an active controller that shuts down transfers leadership first. The successor
//! does not wait for an election timeout, and voters do not reject it for having recently heard
//! from a leader. Kafka uses EndQuorumEpoch for this; Highwater uses the `raft` crate's leadership
//! transfer. BeginQuorumEpoch has no counterpart, because a new leader announces itself with its
//! first entries.
//!
//! Only the simulator asserts the failover time.

use std::time::Duration;

use anyhow::{Context, Result};
use testkit::backend::ErrorCode;

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "Q02",
    rules: &["Q02", "Q04", "C03"],
    title: "the active controller transfers leadership when it shuts down",
    replicas: &[1, 2, 3],
    script,
    ..DEFAULTS
};

/// Well below the election timeout.
const MAX_FAILOVER_TIME: Duration = Duration::from_millis(100);

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    let old = runner.quorum()?;
    let witness =
        [1, 2, 3].into_iter().find(|node| *node != old.leader).context("expected three nodes")?;
    runner.stop(old.leader)?;
    let stopped = runner.exact_time();
    let new = runner.until_other_controller(old, witness)?;
    if let (Some(stopped), Some(now)) = (stopped, runner.exact_time()) {
        runner.assert(
            "the failover does not wait for an election timeout",
            now - stopped < MAX_FAILOVER_TIME,
        )?;
    }
    runner.assert_eq("the successor is elected in the next epoch", &new.epoch, &(old.epoch + 1))?;
    let code = runner.try_create_topic(witness, "made")?;
    runner.assert_error("the successor commits metadata changes", code, ErrorCode::None)?;
    runner.start(old.leader)?;
    runner.until_topic(old.leader, "made")?;
    runner.until_isr(&[1, 2, 3])?;
    let after = runner.quorum()?;
    runner.assert_eq(
        "the previous controller rejoins without causing an election",
        &after,
        &new,
    )?;
    Ok(())
}
