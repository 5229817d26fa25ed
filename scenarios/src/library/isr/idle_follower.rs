//! H09: a follower is out of sync once it has lagged for longer than `replica.lag.time.max.ms`. A
//! follower that has the whole log is not lagging, however long ago it last fetched.
//!
//! b3 is partitioned from the brokers only, so its controller session stays alive.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, Capability};

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "H09",
    rules: &["H09", "H03"],
    title: "an unreachable follower stays in the ISR until it falls behind",
    replicas: &[1, 2, 3],
    demands: &[Capability::Cut],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["m0"])?;
    runner.until_log_end(3, 1)?;
    runner.isolate(3, Between::Brokers)?;
    runner.run_for(Duration::from_secs(6))?;
    let isr = runner.partition()?.isr;
    runner.assert_eq("b3 stays in the ISR while there are no new records", &isr, &vec![1, 2, 3])?;
    runner.produce(1, &["m1"])?;
    runner.until_isr(&[1, 2])?;
    runner.heal()?;
    runner.until_isr(&[1, 2, 3])?;
    let log = runner.read_replica(3)?;
    runner.assert_eq("b3 has every record when it rejoins", &log, &records(&["m0", "m1"]))?;
    Ok(())
}
