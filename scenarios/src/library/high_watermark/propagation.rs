//! H01 (KIP-101): a follower's high watermark trails the leader's by one round trip. A fetch
//! request reports the follower's log end offset, and the resulting high watermark arrives in the
//! next response.
//!
//! The simulator pauses between messages to assert each intermediate state. On a real cluster those
//! states last under a millisecond, so the scenario only checks that all replicas converge.

use anyhow::Result;
use testkit::backend::{Capability, Message};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H01",
    rules: &["H01", "H03"],
    title: "followers learn the high watermark one round trip after the leader",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "2")],
    script,
    ..DEFAULTS
};

fn high_watermarks(runner: &mut Runner<'_>) -> Result<(i64, i64, i64)> {
    let mut high_watermarks = [0; 3];
    for (node, high_watermark) in (1..).zip(&mut high_watermarks) {
        *high_watermark = runner.replica(node)?.high_watermark;
    }
    Ok((high_watermarks[0], high_watermarks[1], high_watermarks[2]))
}

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.until_isr(&[1, 2, 3])?;
    let before = high_watermarks(runner)?;
    runner.assert_eq("every high watermark starts at 0", &before, &(0, 0, 0))?;
    // Without the hold, replication could finish before the producer gets its response.
    let can_pause = runner.can(Capability::ExactMoments);
    let responses =
        can_pause.then(|| runner.hold(Message::FetchAnswer, Some(1), None)).transpose()?;
    runner.produce(1, &["m0"])?;
    if let Some(responses) = responses {
        let written = high_watermarks(runner)?;
        runner.assert_eq("m0 is appended but not committed", &written, &(0, 0, 0))?;
        runner.release(responses)?;
    }
    runner.until_log_end(2, 1)?;
    runner.until_log_end(3, 1)?;
    runner.until_high_watermark(1, 1)?;
    if runner.can(Capability::ExactMoments) {
        let reported = high_watermarks(runner)?;
        runner.assert_eq(
            "the followers' second fetch advances only the leader's high watermark",
            &reported,
            &(1, 0, 0),
        )?;
    }
    runner.until_high_watermark(2, 1)?;
    runner.until_high_watermark(3, 1)?;
    let after = high_watermarks(runner)?;
    runner.assert_eq(
        "the next fetch response advances the followers' high watermarks",
        &after,
        &(1, 1, 1),
    )?;
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads the committed records", &read, &records(&["m0"]))?;
    Ok(())
}
