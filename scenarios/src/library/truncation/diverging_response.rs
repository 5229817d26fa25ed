//! T08 (KAFKA-14704): a former leader rejoins as a follower with uncommitted records. The response
//! that reports the divergence also carries the new leader's high watermark. Adopting it before
//! truncating would expose the divergent records to consumers.
//!
//! b2 is partitioned from the controllers, so it keeps appending as a zombie leader.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, Capability};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T08",
    rules: &["T08", "C01", "T05"],
    title: "a follower ignores the high watermark in a diverging fetch response",
    replicas: &[2, 3, 1],
    configs: &[("min.insync.replicas", "1")],
    demands: &[Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(2)?;
    runner.produce(-1, &["kept"])?;
    runner.isolate(2, Between::Controllers)?;
    runner.until_leader(3)?;
    let lost = runner.produce_to(2, 1, &["lost0", "lost1", "lost2"], Duration::from_secs(1))?;
    runner.assert_eq("the zombie leader b2 still accepts acks=1", &lost.error_code, &0)?;
    runner.produce(-1, &["new0", "new1"])?;
    let healed = runner.mark()?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    runner.until_high_watermark(2, 3)?;
    if runner.can(Capability::Events) {
        let reported = runner.events_since(healed, 2, &["Truncated", "HighWatermarkMoved"])?;
        runner.assert_eq(
            "b2 truncates before it advances its high watermark",
            &reported.first().map(String::as_str),
            &Some("truncate 4->1"),
        )?;
    }
    let log = runner.read_replica(2)?;
    runner.assert_eq(
        "b2's log matches the new leader's",
        &log,
        &records(&["kept", "new0", "new1"]),
    )?;
    Ok(())
}
