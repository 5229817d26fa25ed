//! Clusters whose quorum runs on dedicated controllers.

use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;
use testkit::sim::disk::CrashKind;
use testkit::sim::{SimSetup, Simulation};

fn start(seed: u64, controllers: i32) -> Result<Simulation> {
    let mut cluster = crate::support::with_controllers(SimSetup::new(seed), controllers)?;
    cluster.wait_until_all_live()?;
    cluster.create_topic("t", &[&[1, 2, 3]], &[])?;
    Ok(cluster)
}

#[test]
fn quorum_survives_the_loss_of_every_broker() -> Result<()> {
    for seed in 0..3 {
        let mut cluster = start(seed, 1)?;
        assert_eq!(cluster.node_ids(), [1, 2, 3, 3000].map(NodeId));
        assert!(cluster.cluster().broker(NodeId(3000)).is_none());
        let controller = cluster.active_controller();
        cluster.stop_and_wait(NodeId(1))?;
        cluster.crash(NodeId(2), CrashKind::KeepPageCache)?;
        cluster.wait_for_isr("t", 0, &[3])?;
        cluster.crash(NodeId(3), CrashKind::KeepPageCache)?;
        cluster.wait_for_isr("t", 0, &[])?;
        assert_eq!(cluster.active_controller(), controller);
        (1..=3).try_for_each(|id| cluster.start(NodeId(id)))?;
        cluster.run_until("recovery", Duration::from_secs(60), Simulation::is_healthy)?;
    }
    Ok(())
}

#[test]
fn dedicated_controllers_stop_and_fail_over() -> Result<()> {
    for controllers in [1, 3] {
        let mut cluster = start(1, controllers)?;
        let (active, _) = cluster.active_controller().expect("an active controller");
        assert!(active.get() >= 3000);
        cluster.stop_and_wait(active)?;
        cluster.run_for(Duration::from_secs(1))?;
        cluster.start(active)?;
        cluster.crash(NodeId(1), CrashKind::KeepPageCache)?;
        cluster.wait_for_isr("t", 0, &[2, 3])?;
    }
    Ok(())
}
