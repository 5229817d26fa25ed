//! Follower fetching, and falling back to the leader (K01, K02, KIP-392).

use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;
use testkit::model::action::Plane;
use testkit::sim::disk::CrashKind;
use testkit::sim::{ConsumerSettings, SimSetup, Simulation};

use crate::support::*;

/// A cluster with three racks and a consumer in b2's rack.
fn racks() -> Result<(Simulation, u32)> {
    let mut config = SimSetup::new(11);
    config.cluster.racks = true;
    let mut simulation = cluster_of(config, &[1, 2, 3], &[("min.insync.replicas", "1")])?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let settings = ConsumerSettings { near: Some(NodeId(2)), ..ConsumerSettings::default() };
    let reader = simulation.add_consumer(partition, settings);
    Ok((simulation, reader))
}

fn until_read(simulation: &mut Simulation, reader: u32, end: i64) -> Result<u32> {
    until(simulation, "everything read", |simulation| {
        simulation.consumer(reader).is_some_and(|it| it.position().get() == end)
    })?;
    Ok(simulation.consumer(reader).expect("a consumer").near_reads())
}

#[test]
fn k01_consumer_reads_from_its_rack_and_falls_back_to_the_leader() -> Result<()> {
    let (mut simulation, reader) = racks()?;
    write(&mut simulation, 1, -1, 3)?;
    let near = until_read(&mut simulation, reader, 3)?;
    assert!(near > 0, "no records came from the same-rack replica");
    simulation.crash(NodeId(2), CrashKind::KeepPageCache)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 3])?;
    let near = until_read(&mut simulation, reader, 3)?;
    write(&mut simulation, 1, -1, 3)?;
    assert_eq!(until_read(&mut simulation, reader, 6)?, near, "the leader should serve the rest");
    simulation.start(NodeId(2))?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    simulation.run_for(Duration::from_secs(1))?;
    write(&mut simulation, 1, -1, 3)?;
    assert!(
        until_read(&mut simulation, reader, 9)? > near,
        "the consumer did not return to the follower"
    );
    healthy(&mut simulation)
}

#[test]
fn k01_and_k02_a_consumer_leaves_a_replica_that_falls_behind() -> Result<()> {
    let (mut simulation, reader) = racks()?;
    write(&mut simulation, 1, -1, 3)?;
    let near = until_read(&mut simulation, reader, 3)?;
    for other in [1, 3] {
        simulation.block_one_way(NodeId(2), NodeId(other), Plane::Data);
        simulation.block_one_way(NodeId(other), NodeId(2), Plane::Data);
    }
    write(&mut simulation, 1, 1, 3)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 3])?;
    assert_eq!(until_read(&mut simulation, reader, 6)?, near, "b2 does not have them");
    simulation.heal_network();
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    simulation.run_for(Duration::from_secs(1))?;
    write(&mut simulation, 1, -1, 3)?;
    assert!(
        until_read(&mut simulation, reader, 9)? > near,
        "the consumer did not return to the follower"
    );
    healthy(&mut simulation)
}
