//! C02 (KIP-631): a restarted broker stays fenced until it has replayed the metadata log up to its
//! own registration. Before that, it cannot know which partitions it leads.
//!
//! The scenario holds the broker's metadata updates. It is simulator-only because a real broker in
//! this state serves no requests, so inspecting its replica would block.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Capability, Message};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "C02",
    rules: &["C02", "C01"],
    title: "a broker stays fenced until its metadata includes its own registration",
    replicas: &[1, 2, 3],
    demands: &[Capability::Hold],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["m0"])?;
    runner.kill(3)?;
    runner.until_isr(&[1, 2])?;
    let back = runner.mark()?;
    let metadata = runner.hold(Message::Metadata, None, Some(3))?;
    runner.start(3)?;
    runner.run_for(Duration::from_secs(2))?;
    let unfenced = runner.events_since(back, 0, &["BrokerUnfenced"])?;
    runner.assert_eq("b3 is running but fenced", &unfenced.len(), &0)?;
    let live = runner.live_brokers(1)?;
    runner.assert_eq("Metadata responses omit b3", &live, &vec![1, 2])?;
    let isr = runner.partition()?.isr;
    runner.assert_eq("b3 is not in the ISR", &isr, &vec![1, 2])?;
    runner.release(metadata)?;
    runner.until_isr(&[1, 2, 3])?;
    runner.until_live(1, &[1, 2, 3])?;
    if runner.can(Capability::Events) {
        let unfenced = runner.events_since(back, 0, &["BrokerUnfenced"])?;
        runner.assert_eq(
            "b3 is unfenced once its metadata has caught up",
            &unfenced,
            &vec!["unfence b3".into()],
        )?;
    }
    Ok(())
}
