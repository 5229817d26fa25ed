//! C01 (KIP-631): a leader whose heartbeats do not reach the controller is fenced and replaced.
//! Until it learns this it may keep appending, but it commits nothing and never acknowledges an
//! acks=all write.
//!
//! b2 is partitioned from the controllers only, so clients can still reach it. A backend without
//! network partitions freezes b2 instead, which only shows that it becomes a follower when it
//! resumes.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, Capability, ErrorCode};

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C01",
    rules: &["C01", "E01", "T05", "H06", "H07", "INV-I11"],
    title: "a leader isolated from the controllers is replaced and cannot commit",
    replicas: &[2, 3, 1],
    configs: &[("min.insync.replicas", "1")],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(2)?;
    runner.produce(-1, &["kept"])?;
    let has_zombie = runner.can(Capability::Cut);
    if has_zombie {
        runner.isolate(2, Between::Controllers)?;
    } else {
        runner.freeze(2)?;
    }
    runner.until_leader(3)?;
    runner.until_isr(&[1, 3])?;
    if has_zombie {
        let zombie = runner.produce_to(2, 1, &["lost"], Duration::from_secs(1))?;
        runner.assert_eq(
            "b2 still considers itself the leader and accepts acks=1",
            &zombie.error_code,
            &0,
        )?;
        let rejected = runner.produce_to(2, -1, &["never"], Duration::from_millis(800))?;
        runner.assert_error(
            "acks=all times out at b2",
            rejected.error_code,
            ErrorCode::RequestTimedOut,
        )?;
        let high_watermark = runner.replica(2)?.high_watermark;
        runner.assert_eq("b2's high watermark does not advance", &high_watermark, &1)?;
    }
    runner.produce(-1, &["new"])?;
    if has_zombie {
        runner.heal()?;
    } else {
        runner.thaw(2)?;
    }
    runner.until_isr(&[1, 2, 3])?;
    runner.until_high_watermark(2, 2)?;
    let read = runner.read_all()?;
    runner.assert_eq(
        "a consumer reads exactly the records acknowledged with acks=all",
        &values(&read),
        &vec!["kept", "new"],
    )?;
    let log = runner.read_replica(2)?;
    runner.assert_eq(
        "b2 has the same log and has dropped its unreplicated records",
        &values(&log),
        &vec!["kept", "new"],
    )?;
    Ok(())
}
