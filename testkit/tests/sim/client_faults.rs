//! Client faults in the simulator: counts across brokers and restarts, and what they leave alone.

use std::time::Duration;

use anyhow::Result;
use protocol::{ErrorCode, NodeId, ResponseBody};
use serde_json::json;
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

fn perform(simulation: &mut Simulation, action: serde_json::Value) -> Result<String> {
    Ok(simulation.perform(&Action::from_json(action)?)?.summary)
}

#[test]
fn a_pause_after_is_hit_only_once_the_write_is_committed() -> Result<()> {
    let mut simulation = three_replicas()?;
    let id = simulation.inject_client_fault(&ClientFault::pause().after().count(1))?;
    simulation.freeze(NodeId(3));
    let sent = send(&mut simulation, 1, -1, &["a"])?;
    simulation.run_for(Duration::from_millis(200))?;
    assert_eq!(hits(&simulation, id), Some(0));
    simulation.thaw(NodeId(3))?;
    perform(&mut simulation, json!({"wait": {"fault": id.to_string(), "hits": 1}}))?;
    assert_eq!(offsets(&simulation, 1), (1, 1));
    simulation.run_for(Duration::from_secs(5))?;
    assert!(simulation.take_response(sent).is_none());
    simulation.perform(&Action::Heal)?;
    assert_eq!(produced(&mut simulation, sent)?, (0, 0));
    Ok(())
}

#[test]
fn a_broker_that_was_frozen_during_a_discard_and_a_heal_never_applies_the_request() -> Result<()> {
    let mut simulation = three_replicas()?;
    let id = simulation.inject_client_fault(&ClientFault::pause().count(1))?;
    let sent = send(&mut simulation, 1, 1, &["a"])?;
    perform(&mut simulation, json!({"wait": {"fault": id.to_string(), "hits": 1}}))?;
    simulation.freeze(NodeId(1));
    perform(&mut simulation, json!({"release": {"id": id, "lost": true}}))?;
    simulation.perform(&Action::Heal)?;
    simulation.thaw(NodeId(1))?;
    assert!(produced(&mut simulation, sent).is_err());
    assert_eq!(produce(&mut simulation, 1, -1, &["b"])?, (0, 0));
    Ok(())
}

#[test]
fn an_unreachable_broker_breaks_waiting_clients_but_still_replicates() -> Result<()> {
    let mut simulation = three_replicas()?;
    let waiting = json!({"topic": TOPIC, "offset": 0, "node": 2, "pending": true, "error": "NETWORK_EXCEPTION"});
    perform(&mut simulation, json!({"consume": waiting}))?;
    simulation.run_for(Duration::from_millis(50))?;
    simulation.inject_client_fault(&ClientFault::unreachable().node(2))?;
    simulation.perform(&Action::AwaitConsume)?;
    assert!(reported_leader(&mut simulation, 2).is_err());
    assert_eq!(produce(&mut simulation, 1, -1, &["a"])?, (0, 0));
    simulation.inject_client_fault(&ClientFault::unreachable())?;
    simulation.perform(&Action::move_leader(TOPIC, 0, Some(2)))?;
    simulation.wait_until_all_live()?;
    assert!((1..=3).all(|node| reported_leader(&mut simulation, node).is_err()));
    simulation.perform(&Action::Heal)?;
    assert_eq!(produce(&mut simulation, 2, -1, &["b"])?, (0, 1));
    Ok(())
}

#[test]
fn an_older_broker_rejects_newer_requests_but_not_its_followers() -> Result<()> {
    let mut simulation = three_replicas()?;
    simulation.inject_client_fault(&ClientFault::max_version("Metadata", 9).node(1))?;
    simulation.inject_client_fault(&ClientFault::max_version("Fetch", 4))?;
    assert!(reported_leader(&mut simulation, 1).is_err());
    simulation.call(NodeId(1), 9, metadata_request(None))?;
    assert_eq!(reported_leader(&mut simulation, 2)?, (1, true));
    assert_eq!(produce(&mut simulation, 1, -1, &["a"])?, (0, 0));
    assert_eq!(isr(&simulation), [1, 2, 3]);
    Ok(())
}

#[test]
fn client_actions_negotiate_with_an_older_broker() -> Result<()> {
    let mut simulation = three_replicas()?;
    for (api, version) in [("PRODUCE", 3), ("Fetch", 4), ("ListOffsets", 1)] {
        simulation.perform(&Action::ClientFault(ClientFault::max_version(api, version)))?;
    }
    simulation.perform(&Action::produce(TOPIC, &["a"]))?;
    perform(&mut simulation, json!({"consume": {"topic": TOPIC, "values": ["a"]}}))?;
    perform(
        &mut simulation,
        json!({"list-offsets": {"topic": TOPIC, "at": "latest", "offset": 1}}),
    )?;
    let newer = json!({"topic": TOPIC, "version": 5, "error": "NETWORK_EXCEPTION"});
    perform(&mut simulation, json!({"consume": newer})).map(drop)
}

#[test]
fn a_broker_keeps_its_new_address_across_restarts_until_a_reset() -> Result<()> {
    fn port_of_2(simulation: &mut Simulation) -> Result<Option<i32>> {
        let response = simulation.call(NodeId(1), 12, metadata_request(None))?;
        let ResponseBody::Metadata(metadata) = response else { anyhow::bail!("{response:?}") };
        Ok(metadata.brokers.iter().find(|it| it.node_id == 2).map(|it| it.port))
    }
    let mut simulation = three_replicas()?;
    let summary = perform(&mut simulation, json!({"change-address": {"node": 2}}))?;
    assert_eq!(summary, "node 2 is running at node2:9094");
    assert_eq!(port_of_2(&mut simulation)?, Some(9094));
    simulation.perform(&Action::RollingRestart)?;
    assert_eq!(port_of_2(&mut simulation)?, Some(9094));
    simulation.perform(&Action::freeze(2))?;
    let error = simulation.perform(&Action::change_address(2)).unwrap_err();
    assert!(error.message.contains("thaw it first"), "{error}");
    simulation.perform(&Action::kill(2))?;
    simulation.perform(&Action::change_address(2))?;
    assert_eq!(port_of_2(&mut simulation)?, Some(9096));
    simulation.perform(&Action::Reset)?;
    assert_eq!(port_of_2(&mut simulation)?, Some(9092));
    Ok(())
}
