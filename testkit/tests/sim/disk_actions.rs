//! The disk faults that the simulator shares with real clusters.

use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;
use testkit::sim::disk::CrashKind;
use testkit::sim::{SimSetup, Simulation};

use crate::support::{
    TOPIC, cluster, cluster_of, healthy, offsets, produce, produced, send, until, write,
};

const SYNCED: &[(&str, &str)] = &[("flush.messages", "1")];
const ONE: NodeId = NodeId(1);

fn restart(simulation: &mut Simulation) -> Result<()> {
    simulation.start(ONE)?;
    until(simulation, "a healthy cluster", Simulation::is_healthy)
}

#[test]
fn power_loss_discards_all_unsynced_writes_and_no_others() -> Result<()> {
    for seed in 0..8 {
        for (configs, kept) in [(&[][..], 2), (SYNCED, 6)] {
            let mut config = SimSetup::new(seed);
            config.cluster.brokers = 1;
            // The only replica loses committed records.
            config.model.unclean_elections = true;
            let mut simulation = cluster_of(config, &[1], configs)?;
            write(&mut simulation, 1, 1, 2)?;
            simulation.stop_and_wait(ONE)?;
            restart(&mut simulation)?;
            write(&mut simulation, 1, 1, 2)?;
            simulation.crash(ONE, CrashKind::KeepPageCache)?;
            restart(&mut simulation)?;
            write(&mut simulation, 1, 1, 2)?;
            match seed % 3 {
                0 => simulation.freeze(ONE),
                1 => simulation.crash(ONE, CrashKind::KeepPageCache)?,
                _ => {}
            }
            simulation.power_loss(ONE)?;
            assert!(simulation.node(ONE).running().is_none());
            restart(&mut simulation)?;
            assert_eq!(offsets(&simulation, 1), (kept, kept), "seed {seed}");
        }
    }
    Ok(())
}

#[test]
fn a_slow_disk_delays_a_synced_write_until_it_is_repaired() -> Result<()> {
    let mut simulation = cluster(1, &[1], SYNCED, &[])?;
    simulation.slow_disk(ONE, Duration::from_secs(60))?;
    let sent = send(&mut simulation, 1, 1, &["a"])?;
    simulation.run_for(Duration::from_secs(1))?;
    assert!(simulation.take_response(sent).is_none());
    let deadline = simulation.after(Duration::from_millis(100));
    simulation.repair_disk(ONE)?;
    assert_eq!(produced(&mut simulation, sent)?, (0, 0));
    assert!(simulation.now() < deadline);
    Ok(())
}

#[test]
fn a_full_disk_stops_the_node_and_a_wipe_replaces_it() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    simulation.full_disk(ONE)?;
    assert!(!matches!(produce(&mut simulation, 1, 1, &["rejected"]), Ok((0, _))));
    assert!(simulation.node(ONE).running().is_none());
    simulation.wait_for_leader(TOPIC, 0, Some(ONE))?;
    simulation.wipe(ONE)?;
    assert!(simulation.node(ONE).disk.files(std::path::Path::new("/"), "").is_empty());
    simulation.start(ONE)?;
    healthy(&mut simulation)?;
    assert_eq!(offsets(&simulation, 1).1, 2);
    assert!(simulation.full_disk(NodeId(9)).unwrap_err().to_string().contains("no node 9"));
    Ok(())
}

#[test]
fn a_dedicated_controller_is_delayed_by_a_slow_disk_and_stopped_by_a_full_one() -> Result<()> {
    const CONTROLLER: NodeId = NodeId(3000);
    let config = SimSetup::of(testkit::model::ClusterSetup::with_brokers(1), 3);
    let mut simulation = crate::support::with_controllers(config, 1)?;
    simulation.wait_until_all_live()?;
    let latency = Duration::from_millis(300);
    let earliest = simulation.after(latency);
    simulation.slow_disk(CONTROLLER, latency)?;
    for topic in ["a", "b"] {
        simulation.create_topic(topic, &[&[1]], &[])?;
    }
    assert!(simulation.now() >= earliest);

    simulation.full_disk(CONTROLLER)?;
    let node = simulation.snapshot(false).node(3000).cloned().expect("the controller");
    assert_eq!((node.disk_full, node.disk_latency_ms), (true, 300));
    simulation.send_to_controller(5, testkit::client::new_topic_request("c", 1, 1));
    until(&mut simulation, "an exit", |simulation| {
        simulation.node(CONTROLLER).running().is_none()
    })?;
    simulation.repair_disk(CONTROLLER)?;
    simulation.start(CONTROLLER)?;
    simulation.run_for(Duration::from_secs(3))?;
    simulation.create_topic("d", &[&[1]], &[])?;
    assert!(simulation.partition_image("b", 0).is_some());
    assert!(simulation.partition_image("c", 0).is_none());
    Ok(())
}
