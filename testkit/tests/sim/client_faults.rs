//! Client faults in the simulator: counts across brokers and restarts, and what they leave alone.

use std::time::Duration;

use anyhow::Result;
use protocol::{ErrorCode, NodeId, ResponseBody};
use testkit::client::{INTERNAL_CLIENT_ID, metadata_request};
use testkit::model::{Action, ClientFault, Condition, Target};
use testkit::sim::disk::CrashKind;
use testkit::sim::{RpcOutcome, Simulation};

use crate::support::{TOPIC, cluster, healthy, isr, offsets, produce, produced, send, write};

const NOT_ENOUGH_REPLICAS: i16 = ErrorCode::NotEnoughReplicas.code();

fn three_replicas() -> Result<Simulation> {
    cluster(3, &[1, 2, 3], &[], &[])
}

fn hits(simulation: &Simulation, id: u64) -> Option<u64> {
    simulation.client_fault(id).map(|fault| fault.hits)
}

/// The leader that a broker reports to a client, and whether it lists that broker's address.
fn reported_leader(simulation: &mut Simulation, node: i32) -> Result<(i32, bool)> {
    let response = simulation.call(NodeId(node), 12, metadata_request(None))?;
    let ResponseBody::Metadata(metadata) = response else { anyhow::bail!("{response:?}") };
    let leader = metadata.topics[0].partitions[0].leader_id;
    Ok((leader, metadata.brokers.iter().any(|broker| broker.node_id == leader)))
}

#[test]
fn skip_and_count_span_leader_changes_and_restarts() -> Result<()> {
    let mut simulation = three_replicas()?;
    let fault = ClientFault::error(ErrorCode::NotEnoughReplicas).api("Produce").topic(TOPIC);
    let id = simulation.inject_client_fault(&fault.skip(1).count(3))?;
    assert_eq!(produce(&mut simulation, 1, -1, &["a"])?, (0, 0));
    assert_eq!(produce(&mut simulation, 1, -1, &["b"])?, (NOT_ENOUGH_REPLICAS, -1));
    simulation.crash(NodeId(1), CrashKind::KeepPageCache)?;
    let leader = simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?.get();
    assert_eq!(produce(&mut simulation, leader, -1, &["b"])?.0, NOT_ENOUGH_REPLICAS);
    simulation.start(NodeId(1))?;
    assert_eq!(produce(&mut simulation, 1, -1, &["b"])?.0, NOT_ENOUGH_REPLICAS);
    healthy(&mut simulation)?;
    assert_eq!(produce(&mut simulation, leader, -1, &["b"])?, (0, 1));
    assert_eq!(hits(&simulation, id), Some(3));
    Ok(())
}

#[test]
fn a_seed_hits_the_same_requests_whichever_brokers_get_them() -> Result<()> {
    let mut simulation = three_replicas()?;
    let mut pattern = |seed, brokers: i32| -> Result<Vec<bool>> {
        simulation.clear_client_faults()?;
        simulation.inject_client_fault(&ClientFault::disconnect().probability(0.5, seed))?;
        Ok((0..30).map(|at| reported_leader(&mut simulation, 1 + at % brokers).is_err()).collect())
    };
    let first = pattern(1, 1)?;
    assert!(first.contains(&true) && first.contains(&false));
    assert_eq!(first, pattern(1, 3)?);
    assert_ne!(first, pattern(2, 1)?);
    Ok(())
}

#[test]
fn a_black_hole_spares_replication_and_actions_and_ends_with_its_removal() -> Result<()> {
    let mut simulation = three_replicas()?;
    let outcome = simulation.perform(&Action::ClientFault(ClientFault::black_hole()))?;
    let id = outcome.fault_ids[0];
    simulation.perform(&testkit::model::action::CreateTopic::new("other").into())?;
    let internal = simulation.send_as(INTERNAL_CLIENT_ID, NodeId(2), 12, metadata_request(None));
    simulation.wait_for_response(internal)?;
    let held = send(&mut simulation, 1, -1, &["a"])?;
    simulation.run_for(Duration::from_secs(8))?;
    assert!(simulation.take_response(held).is_none());
    assert_eq!((hits(&simulation, id), isr(&simulation)), (Some(1), vec![1, 2, 3]));
    simulation.perform(&Action::Heal)?;
    simulation.run_for(Duration::from_millis(10))?;
    assert!(matches!(simulation.take_response(held), Some(RpcOutcome::Broken)));
    assert_eq!(produce(&mut simulation, 1, -1, &["b"])?, (0, 0));
    Ok(())
}

#[test]
fn a_produce_action_is_a_client_and_roles_are_resolved() -> Result<()> {
    let mut simulation = three_replicas()?;
    let fault = ClientFault::drop_response().client_id("testkit").api("Produce").count(1);
    simulation.perform(&Action::ClientFault(fault.node(Target::leader(TOPIC, 0))))?;
    assert!(simulation.perform(&Action::produce(TOPIC, &["a"])).is_err());
    simulation.perform(&Action::Wait(Condition::on(TOPIC, 0).values(&["a"])))?;
    let fault = simulation.client_faults().remove(0);
    assert_eq!((fault.hits, fault.fault.node), (1, Some(Target::Node(1))));
    Ok(())
}

#[test]
fn a_throttle_responds_at_once_and_delays_the_next_request() -> Result<()> {
    let (mut simulation, second) = (three_replicas()?, Duration::from_secs(1));
    simulation.inject_client_fault(&ClientFault::throttle(second).count(1))?;
    let start = simulation.now();
    assert_eq!(simulation.call(NodeId(1), 12, metadata_request(None))?.throttle_time_ms(), 1000);
    reported_leader(&mut simulation, 2)?;
    assert!(simulation.now().since(start) < second / 10);
    write(&mut simulation, 1, 1, 1)?;
    assert!(simulation.now().since(start) >= second);
    Ok(())
}

#[test]
fn a_frozen_broker_gets_changes_when_it_thaws() -> Result<()> {
    let mut simulation = three_replicas()?;
    let id = simulation.inject_client_fault(&ClientFault::delay(Duration::from_secs(10)))?;
    let delayed = send(&mut simulation, 1, 1, &["a"])?;
    simulation.run_for(Duration::from_millis(100))?;
    simulation.freeze(NodeId(1));
    simulation.remove_client_fault(id)?;
    simulation.inject_client_fault(&ClientFault::error("NOT_ENOUGH_REPLICAS"))?;
    let queued = send(&mut simulation, 1, 1, &["b"])?;
    simulation.run_for(Duration::from_millis(100))?;
    assert_eq!(offsets(&simulation, 1), (0, 0));
    simulation.thaw(NodeId(1))?;
    assert_eq!(offsets(&simulation, 1).1, 1);
    assert_eq!(produced(&mut simulation, delayed)?, (0, 0));
    assert_eq!(produced(&mut simulation, queued)?.0, NOT_ENOUGH_REPLICAS);
    Ok(())
}

#[test]
fn stale_metadata_names_a_dead_leader_even_after_a_restart() -> Result<()> {
    let mut simulation = three_replicas()?;
    let id = simulation.inject_client_fault(&ClientFault::stale_metadata().topic(TOPIC))?;
    simulation.crash(NodeId(1), CrashKind::KeepPageCache)?;
    let leader = simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?.get();
    assert_eq!(reported_leader(&mut simulation, leader)?, (1, true));
    simulation.start(NodeId(1))?;
    healthy(&mut simulation)?;
    assert_eq!(reported_leader(&mut simulation, 1)?, (1, true));
    simulation.remove_client_fault(id)?;
    assert_eq!(reported_leader(&mut simulation, 1)?, (leader, true));
    Ok(())
}
