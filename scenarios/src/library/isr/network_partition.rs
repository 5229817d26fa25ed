//! Network partition (H03, H06, H09): a follower that cannot reach its leader leaves the ISR after
//! `replica.lag.time.max.ms`. Until then, the high watermark waits for it. After the network heals,
//! it must catch up before it rejoins.
//!
//! A backend without network partitions freezes b3 instead. That also stops its heartbeats, so
//! either the session timeout or its lag removes it from the ISR.

use anyhow::Result;
use testkit::backend::{Between, Capability};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "cut",
    rules: &["H03", "H04", "H06", "H09", "H13"],
    title: "a partitioned follower leaves the ISR and rejoins after catching up",
    replicas: &[1, 2, 3],
    configs: &[("min.insync.replicas", "2")],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.produce(-1, &["m0"])?;
    let can_partition = runner.can(Capability::Cut);
    if can_partition {
        runner.isolate(3, Between::Brokers)?;
    } else {
        runner.freeze(3)?;
    }
    runner.produce(1, &["m1"])?;
    if runner.can(Capability::ExactMoments) {
        runner.until_log_end(2, 2)?;
        let high_watermark = runner.replica(1)?.high_watermark;
        runner.assert_eq(
            "m1 is not committed while b3 is still in the ISR",
            &high_watermark,
            &1,
        )?;
    }
    runner.until_isr(&[1, 2])?;
    runner.until_high_watermark(1, 2)?;
    runner.produce(-1, &["m2"])?;
    if can_partition {
        runner.heal()?;
    } else {
        runner.thaw(3)?;
    }
    runner.until_isr(&[1, 2, 3])?;
    runner.until_high_watermark(3, 3)?;
    let log = runner.read_replica(3)?;
    runner.assert_eq("b3 has every record", &log, &records(&["m0", "m1", "m2"]))?;
    let read = runner.read_all()?;
    runner.assert_eq(
        "a consumer reads the committed records",
        &read,
        &records(&["m0", "m1", "m2"]),
    )?;
    Ok(())
}
