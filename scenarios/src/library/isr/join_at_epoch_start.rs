//! H05 (KIP-320): a new leader's high watermark may be stale, so a follower that has reached it can
//! still lack committed records. To join the ISR, the follower must also reach the start offset of
//! the leader's epoch.
//!
//! b5 is held one record behind when the leader crashes. The simulator asserts on b4's proposals; a
//! real cluster shows only the resulting ISR.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, Capability, ClusterRequirements, Message};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H05",
    rules: &["H05", "H03", "C04"],
    title: "a follower must reach the leader's epoch start offset to join the ISR",
    replicas: &[3, 4, 5],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements::nodes(5),
    demands: &[Capability::Cut, Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 2)?;
    runner.isolate(5, Between::Brokers)?;
    runner.produce(1, &["b"])?;
    runner.until_isr(&[3, 4])?;
    runner.until_high_watermark(3, 3)?;
    let proposal = runner.hold(Message::AlterPartition, Some(3), None)?;
    runner.heal()?;
    runner.until_held(proposal)?;
    runner.hold(Message::Fetch, Some(5), Some(3))?;
    runner.run_for(Duration::from_millis(400))?;
    runner.produce(1, &["c"])?;
    runner.until_log_end(4, 4)?;
    runner.kill(3)?;
    runner.drop_held(proposal)?;
    let responses = runner.hold(Message::FetchAnswer, Some(4), Some(5))?;
    // Otherwise b5 could fetch from b4 before b4 knows that it is the leader.
    let metadata = runner.hold(Message::Metadata, None, Some(5))?;
    let led = runner.mark()?;
    runner.until_leader(4)?;
    runner.release(metadata)?;
    runner.until_held(responses)?;
    if runner.can(Capability::Events) {
        let requested = runner.events_since(led, 4, &["FollowerProgressed"])?;
        runner.assert_eq(
            "b5 fetches from the new leader at offset 3",
            &requested,
            &vec!["b5 fetches at 3".into()],
        )?;
    }
    runner.run_for(Duration::from_millis(500))?;
    let (leader, follower) = (runner.replica(4)?, runner.replica(5)?);
    runner.assert_eq(
        "b5 has reached the high watermark but not the epoch start offset",
        &(leader.high_watermark, leader.log_end, follower.log_end),
        &(3, 4, 3),
    )?;
    let proposed = runner.events_since(led, 4, &["IsrProposed"])?;
    runner.assert_eq("b4 does not propose an ISR expansion", &proposed.len(), &0)?;
    let isr = runner.partition()?.isr;
    runner.assert_eq("b5 is not in the ISR", &isr, &vec![4])?;
    runner.release(responses)?;
    runner.until_isr(&[4, 5])?;
    let end = runner.replica(5)?.log_end;
    runner.assert_eq("b5 has the last record when it joins", &end, &4)?;
    Ok(())
}
