//! Eligible leader replicas across restarts (C06, KIP-966).

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::{ApiKey, NodeId};
use replication::trace::{Event, Why};
use testkit::sim::disk::CrashKind;
use testkit::sim::{MessageKind, Simulation};

use crate::support::{TOPIC, cluster, until, write};

const LEADER: NodeId = NodeId(4);
const ELIGIBLE: NodeId = NodeId(5);

/// Takes both replicas down: the follower shuts down cleanly, then the leader loses power. It has
/// flushed every record, but cannot prove that.
fn without_a_leader() -> Result<Simulation> {
    let config = [("min.insync.replicas", "2"), ("flush.messages", "1")];
    let mut simulation = cluster(5, &[4, 5], &config, &[])?;
    write(&mut simulation, 4, -1, 3)?;
    simulation.stop_and_wait(ELIGIBLE)?;
    simulation.power_loss(LEADER)?;
    simulation.run_for(Duration::from_secs(3))?;
    Ok(simulation)
}

/// Starts both replicas, the former leader first. Returns the elected leader and the reason.
fn next_election(simulation: &mut Simulation) -> Result<(NodeId, Why)> {
    let from = simulation.event_count();
    simulation.start(LEADER)?;
    simulation.run_for(Duration::from_secs(3))?;
    simulation.start(ELIGIBLE)?;
    until(simulation, "a leader", |simulation| simulation.leads(TOPIC, 0).is_some())?;
    let elected = simulation.events_since(from).into_iter().find_map(|entry| match entry.event {
        Event::LeaderElected { to, why, .. } => Some((to, why)),
        _ => None,
    });
    elected.context("no election")
}

/// The clean shutdown marker must have a valid broker epoch even if the metadata has none for this
/// incarnation yet.
#[test]
fn a_broker_that_is_stopped_again_before_it_has_joined_stays_eligible() -> Result<()> {
    for missing in [MessageKind::MetadataRead, MessageKind::Call(ApiKey::BrokerRegistration)] {
        let mut simulation = without_a_leader()?;
        let held = simulation.hold(missing, Some(ELIGIBLE), None);
        simulation.start(ELIGIBLE)?;
        simulation.run_for(Duration::from_millis(500))?;
        simulation.stop_and_wait(ELIGIBLE)?;
        simulation.network.discard(held);
        assert_eq!(next_election(&mut simulation)?, (ELIGIBLE, Why::EligibleLeader), "{missing:?}");
    }
    Ok(())
}

#[test]
fn last_known_leader_is_elected_after_the_last_eligible_replica_crashes() -> Result<()> {
    let mut simulation = without_a_leader()?;
    simulation.start(ELIGIBLE)?;
    simulation.crash(ELIGIBLE, CrashKind::KeepPageCache)?;
    assert_eq!(next_election(&mut simulation)?, (LEADER, Why::LastKnownLeader));
    Ok(())
}
