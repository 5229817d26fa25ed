//! A follower that copies a compacted log again keeps its old log meanwhile, and continues from a
//! new leader where that is safe (T13).

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::{ApiKey, NodeId, Offset};
use replication::trace::Event;
use testkit::HistoricalBug;
use testkit::client::delete_records_request;
use testkit::sim::disk::CrashKind;
use testkit::sim::{MessageKind, SimSetup, Simulation};

use crate::removal::{
    COMPACTED, delete_and_expire, eager_cleaning, expire, has, pause_cleaner, restarts, write,
};
use crate::support::{TOPIC, cluster_of, elect, healthy, isr, reassign, until};

const KEYS: i64 = 20;

/// Followers fetch one batch at a time, and brokers 4 and 5 can be down without the quorum.
fn slow_copying(nodes: i32) -> SimSetup {
    eager_cleaning(nodes).set("replica.fetch.max.bytes", 1)
}

fn write_keys(simulation: &mut Simulation) -> Result<()> {
    (0..KEYS).try_for_each(|key| write(simulation, &format!("key-{key}"), Some("v")).map(drop))
}

fn keys_on(simulation: &Simulation, node: i32) -> usize {
    let batches = simulation.batches(NodeId(node), TOPIC, 0);
    let keys = batches.iter().flat_map(|batch| &batch.records).filter_map(|it| it.key.clone());
    keys.filter(|key| key.starts_with(b"key-")).collect::<std::collections::BTreeSet<_>>().len()
}

/// Runs until `follower` has been sent records `count` times, or is in the ISR. Returns the offsets
/// that it requested.
fn serve(simulation: &mut Simulation, follower: i32, count: usize) -> Result<Vec<i64>> {
    let from = simulation.event_count();
    let requested = move |simulation: &Simulation| -> Vec<i64> {
        let served = simulation.events_since(from).into_iter().map(|entry| match entry.event {
            Event::FetchServed { reader, fetch_offset, end_offset, .. }
                if reader == NodeId(follower) && end_offset > fetch_offset =>
            {
                Some(fetch_offset.get())
            }
            _ => None,
        });
        served.flatten().collect()
    };
    until(simulation, "the follower's fetches", move |simulation| {
        requested(simulation).len() >= count || isr(simulation).contains(&follower)
    })?;
    Ok(requested(simulation))
}

/// Makes `leader` the leader and runs `meanwhile`, while `follower` receives no Fetch response.
fn move_leader(
    simulation: &mut Simulation,
    (leader, follower): (i32, i32),
    meanwhile: impl FnOnce(&mut Simulation) -> Result<()>,
) -> Result<()> {
    let held = simulation.hold(MessageKind::Response(ApiKey::Fetch), None, Some(NodeId(follower)));
    meanwhile(simulation)?;
    ensure!(reassign(simulation, &[leader, 3 - leader, follower])? == 0);
    ensure!(elect(simulation, 0)? == 0);
    until(simulation, "the new leader", move |simulation| {
        let leads = |id| simulation.replica(NodeId(id), TOPIC, 0).map(|facts| facts.leader);
        [leader, follower].map(leads) == [Some(NodeId(leader)); 2]
    })?;
    simulation.release(held);
    Ok(())
}

fn two_replicas() -> Result<Simulation> {
    let mut config = slow_copying(5).set("unclean.leader.election.enable", true);
    config.model.unclean_elections = true;
    let mut simulation = cluster_of(config, &[4, 5], COMPACTED)?;
    write_keys(&mut simulation)?;
    Ok(simulation)
}

/// Loses the leader once `follower` has begun its copy, and returns the keys that it then leads with.
fn keys_after_losing(
    simulation: &mut Simulation,
    (leader, follower): (i32, i32),
    restart: Option<CrashKind>,
) -> Result<usize> {
    simulation.start(NodeId(follower))?;
    let requested = serve(simulation, follower, 5)?;
    ensure!(requested.contains(&1) && !isr(simulation).contains(&follower), "{requested:?}");
    simulation.crash(NodeId(leader), CrashKind::KeepPageCache)?;
    if let Some(kind) = restart {
        simulation.crash(NodeId(follower), kind)?;
        simulation.start(NodeId(follower))?;
    }
    ensure!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(leader)))? == NodeId(follower));
    let keys = keys_on(simulation, follower);
    simulation.start(NodeId(leader))?;
    healthy(simulation).map(|()| keys)
}

#[test]
fn t13_a_follower_that_is_elected_during_its_copy_leads_with_its_old_log() -> Result<()> {
    for restart in [None, Some(CrashKind::KeepPageCache), Some(CrashKind::LoseUnsynced)] {
        let mut simulation = two_replicas()?;
        simulation.stop_and_wait(NodeId(5))?;
        delete_and_expire(&mut simulation, 4)?;
        assert_eq!(keys_after_losing(&mut simulation, (4, 5), restart)?, KEYS as usize);
    }
    Ok(())
}

/// Broker 4 has committed records that the leader lacks, so it must copy the log too.
#[test]
fn t13_a_follower_that_diverged_keeps_its_old_log_too() -> Result<()> {
    let mut simulation = two_replicas()?;
    simulation.stop_and_wait(NodeId(5))?;
    write_keys(&mut simulation)?;
    simulation.stop_and_wait(NodeId(4))?;
    simulation.start(NodeId(5))?;
    ensure!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(4)))? == NodeId(5));
    assert_eq!(keys_after_losing(&mut simulation, (5, 4), None)?, KEYS as usize);
    Ok(())
}

/// Broker 5 has copied `batches` of a compacted log that lacks `k=old`, and not `k=new`. Broker 6
/// stopped before `k=new` was written, with `k=old`. `elected` then wins an unclean election.
fn offsets_after_a_partial_copy(
    batches: usize,
    elected: i32,
    bugs: &[HistoricalBug],
) -> Result<[Vec<Offset>; 2]> {
    let mut config = slow_copying(6).with_bugs(bugs).set("unclean.leader.election.enable", true);
    config.model.unclean_elections = true;
    let mut simulation = cluster_of(config, &[4, 5, 6], COMPACTED)?;
    simulation.stop_and_wait(NodeId(5))?;
    write(&mut simulation, "a", Some("v"))?;
    let old = write(&mut simulation, "k", Some("old"))?;
    write(&mut simulation, "b", Some("v"))?;
    write(&mut simulation, "c", Some("v"))?;
    simulation.stop_and_wait(NodeId(6))?;
    write(&mut simulation, "k", Some("new"))?;
    expire(&mut simulation, 4, old)?;
    simulation.start(NodeId(5))?;
    until(&mut simulation, "the partial copy", move |simulation| {
        simulation.values(NodeId(5), TOPIC, 0).len() >= batches
    })?;
    ensure!(simulation.values(NodeId(5), TOPIC, 0).len() == batches);
    simulation.crash(NodeId(5), CrashKind::KeepPageCache)?;
    simulation.crash(NodeId(4), CrashKind::KeepPageCache)?;
    simulation.run_for(Duration::from_secs(20))?;
    simulation.start(NodeId(elected))?;
    ensure!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(4)))? == NodeId(elected));
    simulation.start(NodeId(11 - elected))?;
    until(&mut simulation, "the follower to join", |simulation| isr(simulation).len() == 2)?;
    let offsets = |id| simulation.values(NodeId(id), TOPIC, 0).into_iter().map(|(at, _)| at);
    Ok([5, 6].map(|id| offsets(id).collect()))
}

/// Neither log diverges from the other. With three batches, they even end at the same offset.
#[test]
fn t13_isr_members_agree_after_an_unclean_election_and_a_partial_copy() -> Result<()> {
    let cases: [(usize, i32, &[i64]); 4] =
        [(2, 6, &[0, 1, 2, 3]), (3, 6, &[0, 1, 2, 3]), (2, 5, &[0, 2]), (3, 5, &[0, 2, 3])];
    for (batches, elected, expected) in cases {
        let expected: Vec<Offset> = expected.iter().copied().map(Offset).collect();
        let actual = offsets_after_a_partial_copy(batches, elected, &[])?;
        assert_eq!(actual, [expected.clone(), expected], "{batches} batches, leader {elected}");
        let bug = [HistoricalBug::UncoordinatedCompaction];
        let [partial, other] = offsets_after_a_partial_copy(batches, elected, &bug)?;
        assert_ne!(partial, other, "{batches} batches, leader {elected}");
    }
    Ok(())
}

#[test]
fn t13_a_follower_copies_the_log_only_once_after_an_unclean_election() -> Result<()> {
    let mut simulation = two_replicas()?;
    simulation.stop_and_wait(NodeId(5))?;
    simulation.stop_and_wait(NodeId(4))?;
    for _ in 0..2 {
        simulation.start(NodeId(5))?;
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(4)))?;
        simulation.start(NodeId(4))?;
        healthy(&mut simulation)?;
        assert_eq!(restarts(&simulation, 4), 1);
        simulation.stop_and_wait(NodeId(4))?;
        simulation.stop_and_wait(NodeId(5))?;
    }
    Ok(())
}

/// The deletion makes the follower abandon its copy, and return to the log that lacks `k=old`.
#[test]
fn t13_a_follower_that_abandons_its_copy_after_an_unclean_election_begins_another() -> Result<()> {
    let mut config = slow_copying(6).set("unclean.leader.election.enable", true);
    config.model.unclean_elections = true;
    config = config.set("replica.high.watermark.checkpoint.interval.ms", 3_600_000);
    let mut simulation =
        cluster_of(config, &[4, 5, 6], &[("cleanup.policy", "compact,delete"), COMPACTED[1]])?;
    pause_cleaner(&mut simulation, 5)?;
    write_keys(&mut simulation)?;
    simulation.stop_and_wait(NodeId(5))?;
    let old = write(&mut simulation, "k", Some("old"))?;
    write(&mut simulation, "last", Some("v"))?;
    simulation.stop_and_wait(NodeId(6))?;
    write(&mut simulation, "k", Some("new"))?;
    expire(&mut simulation, 4, old)?;
    simulation.start(NodeId(5))?;
    serve(&mut simulation, 5, usize::MAX)?;
    simulation.crash(NodeId(5), CrashKind::KeepPageCache)?;
    simulation.crash(NodeId(4), CrashKind::KeepPageCache)?;
    simulation.start(NodeId(6))?;
    ensure!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(4)))? == NodeId(6));
    simulation.start(NodeId(5))?;
    ensure!(serve(&mut simulation, 5, 3)?.contains(&1), "broker 5 is not copying the log");
    simulation.send(NodeId(6), 2, delete_records_request(TOPIC, 0, KEYS));
    serve(&mut simulation, 5, usize::MAX)?;
    ensure!(has(&simulation, 5, TOPIC, old) && !has(&simulation, 5, TOPIC, Offset(KEYS - 1)));
    Ok(())
}

#[test]
fn t13_a_leader_removes_the_copy_that_it_had_begun() -> Result<()> {
    let mut config = slow_copying(5).set("unclean.leader.election.enable", true);
    config.model.unclean_elections = true;
    config = config.set("log.retention.check.interval.ms", 1000);
    let mut simulation = cluster_of(config, &[4, 5], COMPACTED)?;
    write_keys(&mut simulation)?;
    simulation.stop_and_wait(NodeId(5))?;
    delete_and_expire(&mut simulation, 4)?;
    simulation.start(NodeId(5))?;
    serve(&mut simulation, 5, 5)?;
    let has_copy = |simulation: &Simulation| {
        let files = simulation.node(NodeId(5)).disk.files("/".as_ref(), ".log");
        files.iter().any(|(path, _)| path.parent().is_some_and(|dir| dir.ends_with("copy-partial")))
    };
    assert!(has_copy(&simulation));
    simulation.crash(NodeId(4), CrashKind::KeepPageCache)?;
    until(&mut simulation, "the copy's removal", |simulation| !has_copy(simulation))
}

/// Broker 3 returns after both other replicas have removed a tombstone that it missed.
fn returning_follower() -> Result<Simulation> {
    let mut simulation = cluster_of(slow_copying(3), &[1, 2, 3], COMPACTED)?;
    write_keys(&mut simulation)?;
    simulation.stop_and_wait(NodeId(3))?;
    let tombstone = delete_and_expire(&mut simulation, 1)?;
    expire(&mut simulation, 2, tombstone)?;
    Ok(simulation)
}

/// Each leader sends a fifth of the log. Returns the number of leader changes.
fn copy_from_alternating_leaders(
    simulation: &mut Simulation,
    meanwhile: fn(&mut Simulation) -> Result<()>,
) -> Result<usize> {
    simulation.start(NodeId(3))?;
    for (changes, leader) in [2, 1].into_iter().cycle().take(20).enumerate() {
        serve(simulation, 3, 8)?;
        if isr(simulation).contains(&3) {
            return healthy(simulation).map(|()| changes);
        }
        move_leader(simulation, (leader, 3), meanwhile)?;
    }
    anyhow::bail!("the copy starts over for ever")
}

#[test]
fn t13_a_copy_continues_across_leader_changes() -> Result<()> {
    let changes = copy_from_alternating_leaders(&mut returning_follower()?, |_| Ok(()))?;
    assert!(changes >= 2, "the copy needed only {changes} leader changes");
    Ok(())
}

/// The follower that leads next must keep them too.
#[test]
fn t13_a_copy_continues_although_tombstones_keep_expiring() -> Result<()> {
    let changes = copy_from_alternating_leaders(&mut returning_follower()?, |simulation| {
        write(simulation, "k", None)?;
        write(simulation, "filler", Some("x"))?;
        simulation.run_for(Duration::from_millis(1500))
    })?;
    assert!(changes >= 2, "the copy needed only {changes} leader changes");
    Ok(())
}

/// Broker 1 still has `key-0` and its tombstone. Broker 2 has removed both.
#[test]
fn t13_a_copy_starts_again_if_the_new_leader_has_removed_one_of_its_tombstones() -> Result<()> {
    let mut simulation = returning_follower()?;
    pause_cleaner(&mut simulation, 1)?;
    simulation.run_for(Duration::from_secs(1))?;
    let tombstone = write(&mut simulation, "key-0", None)?;
    expire(&mut simulation, 2, tombstone)?;
    ensure!(has(&simulation, 1, TOPIC, Offset::ZERO), "broker 1 has compacted its log");
    simulation.start(NodeId(3))?;
    ensure!(serve(&mut simulation, 3, 5)?.contains(&1), "the copy has not begun");
    move_leader(&mut simulation, (2, 3), |_| Ok(()))?;
    healthy(&mut simulation)?;
    assert!(!has(&simulation, 3, TOPIC, Offset::ZERO), "the deleted key is back");
    Ok(())
}

#[test]
fn t13_a_crash_during_the_replacement_leaves_the_old_log_or_the_new_one() -> Result<()> {
    let (mut old, mut new) = (0, 0);
    for changes in (0..).step_by(3) {
        let mut simulation = cluster_of(eager_cleaning(3), &[1, 2, 3], COMPACTED)?;
        pause_cleaner(&mut simulation, 3)?;
        for key in ["key-a", "key-b", "k"] {
            write(&mut simulation, key, Some("v"))?;
        }
        simulation.stop_and_wait(NodeId(3))?;
        let tombstone = delete_and_expire(&mut simulation, 1)?;
        let fetches = simulation.hold(MessageKind::Response(ApiKey::Fetch), None, Some(NodeId(3)));
        simulation.start(NodeId(3))?;
        simulation.run_for(Duration::from_millis(200))?;
        simulation.node(NodeId(3)).disk.fail_after(changes);
        simulation.release(fetches);
        until(&mut simulation, "a failure or the ISR", |simulation| {
            simulation.replica(NodeId(3), TOPIC, 0).is_none() || isr(simulation).contains(&3)
        })?;
        if isr(&simulation).contains(&3) {
            break;
        }
        if simulation.node(NodeId(3)).running().is_some() {
            simulation.crash(NodeId(3), CrashKind::LoseUnsynced)?;
        }
        simulation.node(NodeId(3)).disk.heal();
        simulation.start(NodeId(3))?;
        let replica = simulation.replica(NodeId(3), TOPIC, 0).context("no replica")?;
        let (end, is_old) = (replica.log_end, has(&simulation, 3, TOPIC, Offset(2)));
        // Otherwise a truncation after an unclean election would not be seen to lose committed records.
        ensure!(is_old || replica.high_watermark == end, "after {changes} changes: {replica:?}");
        let is_whole = if is_old { end == tombstone } else { end > tombstone };
        ensure!(is_whole && keys_on(&simulation, 3) == 2, "after {changes} changes: ends at {end}");
        *(if is_old { &mut old } else { &mut new }) += 1;
        healthy(&mut simulation)?;
    }
    assert!(old > 0 && new > 0, "{old} crashes left the old log, and {new} the new one");
    Ok(())
}

/// The old log's high watermark and cleaner offset are the only signs that it must not be truncated.
#[test]
fn t13_a_diverged_log_that_survives_its_replacement_is_replaced_again() -> Result<()> {
    let (compacting, behind) = (NodeId(4), NodeId(5));
    for changes in (0..).step_by(2) {
        let mut config = eager_cleaning(5).set("unclean.leader.election.enable", true);
        config.model.unclean_elections = true;
        let mut simulation = cluster_of(config, &[4, 5], COMPACTED)?;
        let old = write(&mut simulation, "k", Some("old"))?;
        simulation.stop_and_wait(behind)?;
        write(&mut simulation, "k", Some("new"))?;
        expire(&mut simulation, 4, old)?;
        simulation.stop_and_wait(compacting)?;
        simulation.start(behind)?;
        simulation.wait_for_leader(TOPIC, 0, Some(compacting))?;
        let fetches = simulation.hold(MessageKind::Response(ApiKey::Fetch), None, Some(compacting));
        simulation.start(compacting)?;
        simulation.run_for(Duration::from_millis(200))?;
        simulation.node(compacting).disk.fail_after(changes);
        simulation.release(fetches);
        until(&mut simulation, "a failure or the ISR", |simulation| {
            simulation.replica(compacting, TOPIC, 0).is_none() || isr(simulation).contains(&4)
        })?;
        if isr(&simulation).contains(&4) {
            assert!(changes > 20, "the replacement took only {changes} changes");
            break;
        }
        if simulation.node(compacting).running().is_some() {
            simulation.crash(compacting, CrashKind::LoseUnsynced)?;
        }
        simulation.node(compacting).disk.heal();
        simulation.start(compacting)?;
        healthy(&mut simulation)?;
        ensure!(has(&simulation, 4, TOPIC, old), "after {changes} changes, `k` has no value");
    }
    Ok(())
}
