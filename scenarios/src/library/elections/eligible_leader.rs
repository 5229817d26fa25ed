//! C06 (KIP-966): the high watermark cannot advance while the ISR is below `min.insync.replicas`,
//! so a replica that leaves such an ISR has every committed record. Both brokers shut down in turn.
//! The first to return is elected although it was not the last leader; the record that only the
//! other has was never committed.

use anyhow::Result;
use testkit::backend::ClusterRequirements;

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C06",
    rules: &["C06", "C03", "H06"],
    title: "an eligible leader replica (ELR) is elected without losing committed records",
    replicas: &[4, 5],
    configs: &[("min.insync.replicas", "2")],
    needs: ClusterRequirements::nodes(5),
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(4)?;
    runner.produce(-1, &["m0"])?;
    runner.stop(5)?;
    runner.until_isr(&[4])?;
    runner.until_eligible(1, &[5], &[])?;
    runner.produce(1, &["alone"])?;
    runner.stop(4)?;
    runner.until_leaderless()?;
    runner.until_isr(&[])?;
    runner.until_eligible(1, &[4, 5], &[4])?;
    let gone = runner.partition()?.leader_epoch;
    runner.start(5)?;
    runner.until_leader(5)?;
    let back = runner.partition()?;
    runner.assert_eq(
        "b5 is the leader in the next epoch and the only ISR member",
        &(back.leader_epoch, back.isr),
        &(gone + 1, vec![5]),
    )?;
    runner.until_eligible(5, &[4], &[])?;
    runner.produce(1, &["m1"])?;
    runner.start(4)?;
    runner.until_isr(&[4, 5])?;
    runner.until_eligible(5, &[], &[])?;
    runner.until_high_watermark(5, 2)?;
    let read = runner.read_all()?;
    runner.assert_eq(
        "the committed records survive and the uncommitted one is gone",
        &read,
        &records(&["m0", "m1"]),
    )?;
    Ok(())
}
