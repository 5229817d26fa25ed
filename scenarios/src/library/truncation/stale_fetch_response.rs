//! T10 (KAFKA-13266): a fetch response is delayed across an epoch change that keeps the same
//! leader. Its offset still matches, but it belongs to the follower's previous fetch state and must
//! be discarded.
//!
//! A second topic keeps the connection open; otherwise the response would be lost with it. Only the
//! simulator asserts b2's follower transition.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Capability, Message};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T10",
    rules: &["T10", "T07", "C07"],
    title: "a follower discards a fetch response from a previous leader epoch",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "1")],
    demands: &[Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.create_another_topic("other", &[1, 2])?;
    runner.until_leader(1)?;
    runner.write(-1, "a", 2)?;
    runner.until_high_watermark(2, 2)?;
    let late = runner.hold(Message::FetchAnswer, Some(1), Some(2))?;
    runner.write(1, "b", 2)?;
    runner.until_held(late)?;
    let moved = runner.mark()?;
    // Removing b3 bumps the leader epoch, while b1 remains the leader.
    runner.reassign(&[1, 2])?;
    runner.until_gone(3)?;
    // b2 may receive the new metadata slightly later.
    runner.pass_heartbeats()?;
    if runner.can(Capability::Events) {
        let followed = runner.events_since(moved, 2, &["BecameFollower"])?;
        runner.assert_eq(
            "b2 restarts fetching in the new epoch",
            &followed,
            &vec!["follow b1 e1".into()],
        )?;
    }
    let newer = runner.hold(Message::FetchAnswer, Some(1), Some(2))?;
    runner.release(late)?;
    runner.run_for(Duration::from_millis(50))?;
    let end = runner.replica(2)?.log_end;
    runner.assert_eq("b2 appends nothing from the stale response", &end, &2)?;
    runner.release(newer)?;
    runner.until_high_watermark(2, 4)?;
    let log = runner.read_replica(2)?;
    runner.assert_eq(
        "b2 gets the records with a new fetch",
        &values(&log),
        &vec!["a0", "a1", "b0", "b1"],
    )?;
    Ok(())
}
