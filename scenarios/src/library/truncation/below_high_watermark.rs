//! T02 (KIP-101): two brokers each write a different record at the same offset while the other is
//! down. The follower truncates its record even though it is below its high watermark, which only
//! an unclean election can cause.
//!
//! b5 is down while b4 commits m1, so an ordinary crash is enough on every backend.

use anyhow::Result;
use testkit::backend::Capability;

use crate::runner::{Runner, records};
use crate::{DEFAULTS, Scenario, UNCLEAN_NODES};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T02",
    rules: &["T02", "T05", "T08", "C05"],
    title: "after an unclean election, a follower truncates below its high watermark",
    replicas: &[4, 5],
    configs: &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
    needs: UNCLEAN_NODES,
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(4)?;
    runner.produce(-1, &["m0"])?;
    runner.until_log_end(5, 1)?;
    runner.kill(5)?;
    runner.until_isr(&[4])?;
    runner.produce(1, &["m1"])?;
    runner.until_high_watermark(4, 2)?;
    runner.fail_over(4, 5)?;
    let offset = runner.produce(1, &["m2"])?;
    runner.assert_eq("m2 gets the offset that m1 had", &offset, &1)?;
    let rejoin = runner.mark()?;
    runner.start(4)?;
    runner.until_isr(&[4, 5])?;
    for node in [4, 5] {
        let log = runner.read_replica(node)?;
        runner.assert_eq(&format!("b{node} has m0 and m2"), &log, &records(&["m0", "m2"]))?;
    }
    if runner.can(Capability::Events) {
        let truncations = runner.events_since(rejoin, 4, &["Truncated"])?;
        runner.assert_eq(
            "b4 truncates once, to the point of divergence",
            &truncations,
            &vec!["truncate 2->1".into()],
        )?;
    }
    let read = runner.read_all()?;
    runner.assert_eq("a consumer reads the committed records", &read, &records(&["m0", "m2"]))?;
    Ok(())
}
