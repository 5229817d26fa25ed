//! C03, H10 (KIP-841): in a controlled shutdown, the broker leaves every ISR and its partitions get
//! new leaders before it exits. No acknowledged record is lost, producers do not wait for a session
//! timeout, and the broker cannot rejoin an ISR while it shuts down.

use anyhow::Result;
use testkit::backend::Capability;

use crate::runner::{Runner, values};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C03",
    rules: &["C03", "H10", "C04"],
    title: "controlled shutdown moves leadership before the broker exits",
    replicas: &[3, 2, 1],
    configs: &[("min.insync.replicas", "2")],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(-1, "a", 3)?;
    let before = runner.mark()?;
    runner.stop(3)?;
    runner.until_leader(2)?;
    runner.until_isr(&[1, 2])?;
    let offset = runner.produce(-1, &["b"])?;
    runner.assert_eq("the new leader continues at the next offset", &offset, &3)?;
    if runner.can(Capability::Events) {
        let changes = runner.events_since(before, 0, &["LeaderElected", "IsrChanged"])?;
        let has_left = changes.iter().all(|change| !change.contains('3'));
        runner.assert("b3 did not rejoin the ISR during its shutdown", has_left)?;
    }
    runner.start(3)?;
    runner.until_isr(&[1, 2, 3])?;
    let log = runner.read_replica(3)?;
    runner.assert_eq("b3 catches up", &values(&log), &vec!["a0", "a1", "a2", "b"])?;
    Ok(())
}
