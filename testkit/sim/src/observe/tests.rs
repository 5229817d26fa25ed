//! Tests which replicas the incremental and the full check read.

use std::time::Duration;

use fetcher::{LeaderData, ReplicaAccess};
use protocol::LeaderEpoch;
use protocol::records::BatchBuilder;
use testkit_client::produce_request;
use testkit_model::Action;
use testkit_model::action::Plane;

use super::*;
use crate::SimSetup;

const NODE: NodeId = NodeId(1);

/// A cluster with one idle replica, whose log has just been made compacted through untracked access.
fn with_untracked_change(full_check: bool) -> Result<Simulation> {
    let mut simulation = SimSetup { full_check, ..SimSetup::new(1) }.start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic("t", &[&[1]], &[])?;
    simulation.run_for(Duration::from_secs(1))?;
    let process = simulation.process(NODE).context("the node runs")?;
    let partition = process.broker.replicas.online_partitions().remove(0);
    let mut locked = partition.lock();
    let log = &mut locked.untracked().log;
    log.set_config(storage::LogConfig { compact: true, ..log.config().clone() });
    Ok(simulation)
}

fn drop_change_reports(simulation: &mut Simulation) {
    let reported = simulation.process(NODE).unwrap().broker.take_changed_replicas();
    assert_eq!(reported, [TopicPartition::new("t", 0)]);
}

fn is_seen_as_compacted(simulation: &Simulation) -> bool {
    simulation.observer.seen[&(NODE, TopicPartition::new("t", 0))].facts.compacts
}

#[test]
fn a_change_through_untracked_access_is_observed() -> Result<()> {
    let mut simulation = with_untracked_change(false)?;
    assert!(!is_seen_as_compacted(&simulation));
    simulation.observe(NODE)?;
    assert!(is_seen_as_compacted(&simulation));
    Ok(())
}

#[test]
fn a_replica_that_was_not_reported_is_not_read() -> Result<()> {
    let mut simulation = with_untracked_change(false)?;
    drop_change_reports(&mut simulation);
    simulation.observe(NODE)?;
    assert!(!is_seen_as_compacted(&simulation));
    Ok(())
}

#[test]
fn the_full_check_fails_on_a_change_that_was_not_reported() -> Result<()> {
    let mut simulation = with_untracked_change(true)?;
    drop_change_reports(&mut simulation);
    let error = simulation.observe(NODE).unwrap_err();
    assert_eq!(error.to_string(), "node 1: t-0 changed, but only the full check noticed");
    Ok(())
}

#[test]
fn records_that_expire_in_the_step_of_their_append_are_observed() -> Result<()> {
    let setup = SimSetup::new(1).set("log.initial.task.delay.ms", 500);
    let mut simulation = setup.set("log.retention.check.interval.ms", 500).start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic("t", &[&[1]], &[("retention.ms", "1")])?;
    simulation.run_for(Duration::from_secs(1))?;
    let mut batch = BatchBuilder::new(Offset::ZERO);
    batch.append(1, None, Some(b"a".as_slice()), [])?;

    // When the node resumes, the request and the retention check are both due.
    simulation.freeze(NODE);
    simulation.send(NODE, 12, produce_request("t", 0, 1, batch.build()?, Duration::from_secs(5)));
    simulation.run_for(Duration::from_secs(1))?;
    simulation.thaw(NODE)?;

    let facts = &simulation.observer.seen[&(NODE, TopicPartition::new("t", 0))].facts;
    assert_eq!((facts.log_start, facts.log_end), (Offset(1), Offset(1)));
    Ok(())
}

#[test]
fn a_follower_that_appends_below_its_new_log_start_offset_is_observed() -> Result<()> {
    let follower = NodeId(2);
    let mut simulation = SimSetup::new(1).set("min.insync.replicas", 1).start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic("t", &[&[1, 2]], &[])?;
    simulation.isolate(follower, Plane::Data);
    simulation.wait_for_isr("t", 0, &[1])?;
    let mut perform = |action| simulation.perform(&Action::from_json(action)?);
    perform(serde_json::json!({ "produce": { "topic": "t", "values": ["a", "b"] } }))?;
    // The leader deletes the record, but waits for the follower in its response.
    let deletion = serde_json::json!({ "topic": "t", "before": 1, "error": "REQUEST_TIMED_OUT" });
    perform(serde_json::json!({ "delete-records": deletion }))?;

    // The leader read this batch just before its log start offset moved.
    let leader = simulation.process(NODE).context("the leader runs")?;
    let partition = leader.broker.replicas.online_partitions().remove(0);
    let records = {
        let log = &partition.lock().log;
        log.read(Offset(1), usize::MAX >> 1, log.log_end(), true)?.records
    };
    let data = LeaderData {
        leader_epoch: LeaderEpoch(0),
        fetch_offset: Offset::ZERO,
        records,
        high_watermark: Offset(2),
        log_start_offset: Offset(1),
    };
    let replicas = &simulation.process(follower).context("the follower runs")?.broker.replicas;
    replicas.append_from_leader(partition.id(), data)?;
    simulation.observe(follower)?;

    let facts = &simulation.observer.seen[&(follower, TopicPartition::new("t", 0))].facts;
    assert_eq!((facts.log_start, facts.log_end), (Offset(1), Offset(2)));
    simulation.check_everything()
}
