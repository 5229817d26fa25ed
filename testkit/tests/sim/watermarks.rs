//! High watermark and ISR rules (H02 to H12) and leader epoch checks (E01, E02) in a cluster. A
//! scenario covers H01.

use std::time::Duration;

use anyhow::Result;
use protocol::{ApiKey, NodeId};
use replication::trace::Event;
use testkit::harness::CONSUMER;
use testkit::model::action::Plane;
use testkit::sim::disk::CrashKind;
use testkit::sim::{MessageKind, Simulation};

use crate::support::*;

const FETCHES: MessageKind = MessageKind::Request(ApiKey::Fetch);
const ALTER: MessageKind = MessageKind::Call(ApiKey::AlterPartition);

fn effective(simulation: &Simulation, node: i32) -> (Vec<i32>, Vec<i32>, bool) {
    let facts = simulation.replica(NodeId(node), TOPIC, 0).expect("a replica");
    let ids = |set: &std::collections::BTreeSet<NodeId>| set.iter().map(|id| id.get()).collect();
    (ids(&facts.effective_isr), ids(&facts.maximal_isr), facts.alter_in_flight)
}

/// A partition on brokers 1 to 3 in which b3 is partitioned from leader b1 and out of the ISR.
fn without_b3(min_isr: &str) -> Result<Simulation> {
    let mut simulation = cluster(3, &[1, 2, 3], &[("min.insync.replicas", min_isr)], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    for (from, to) in [(1, 3), (3, 1)] {
        simulation.block_one_way(NodeId(from), NodeId(to), Plane::Data);
    }
    write(&mut simulation, 1, 1, 1)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
    until(&mut simulation, "committed by two", |simulation| offsets(simulation, 1) == (3, 3))?;
    Ok(simulation)
}

#[test]
fn h02_latest_offset_is_unavailable_until_it_is_monotonic() -> Result<()> {
    let mut simulation = cluster(5, &[1, 2, 3], &[], &[])?;
    write(&mut simulation, 1, -1, 3)?;
    healthy(&mut simulation)?;
    // b1 commits up to 6. The followers have the records but not the new high watermark.
    write(&mut simulation, 1, -1, 3)?;
    assert_eq!(offsets(&simulation, 1), (6, 6));
    let known = offsets(&simulation, 2);
    assert!(known.0 < 6 && known.1 == 6, "{known:?}");
    simulation.crash(NodeId(1), CrashKind::KeepPageCache)?;
    let hold = simulation.hold(FETCHES, Some(NodeId(3)), Some(NodeId(2)));
    assert_eq!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?, NodeId(2));
    let epoch = simulation.partition_image(TOPIC, 0).expect("a partition").leader_epoch.get();
    assert_eq!(list_offset(&mut simulation, 2, 7, epoch, -1)?.0, 78);
    assert_eq!(list_offset(&mut simulation, 2, 4, epoch, -1)?.0, 5);
    assert_eq!(list_offset(&mut simulation, 2, 7, epoch, -2)?, (0, 0));
    let waiting = fetch(&mut simulation, 2, FetchParams { offset: 5, ..CONSUMER })?;
    assert_eq!((waiting.error_code, waiting.records.map_or(0, |r| r.len())), (0, 0));
    assert_eq!(fetch(&mut simulation, 2, FetchParams { offset: 7, ..CONSUMER })?.error_code, 1);
    simulation.release(hold);
    simulation.wait_for_high_watermark(NodeId(2), TOPIC, 0, 6)?;
    assert_eq!(list_offset(&mut simulation, 2, 7, epoch, -1)?, (0, 6));
    Ok(())
}

#[test]
fn h03_joining_replica_counts_as_soon_as_it_is_proposed() -> Result<()> {
    let mut simulation = without_b3("1")?;
    let hold = simulation.hold(ALTER, Some(NodeId(1)), None);
    simulation.heal_network_but(hold);
    until(&mut simulation, "b3 is proposed", |simulation| simulation.network.held(hold) > 0)?;
    assert_eq!(effective(&simulation, 1), (vec![1, 2], vec![1, 2, 3], true));
    let fetches = simulation.hold(FETCHES, Some(NodeId(3)), Some(NodeId(1)));
    // Let b3's in-flight fetch complete.
    simulation.run_for(Duration::from_millis(400))?;
    write(&mut simulation, 1, 1, 2)?;
    until(&mut simulation, "b2 has them", |simulation| offsets(simulation, 2).1 == 5)?;
    simulation.run_for(Duration::from_millis(100))?;
    assert_eq!(offsets(&simulation, 1), (3, 5), "the watermark waits for b3");
    simulation.release(hold);
    simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
    assert_eq!(offsets(&simulation, 1), (3, 5));
    simulation.release(fetches);
    healthy(&mut simulation)
}

#[test]
fn h03_and_h04_leaving_replica_counts_until_the_shrink_is_confirmed() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[("min.insync.replicas", "2")], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    healthy(&mut simulation)?;
    let hold = simulation.hold(ALTER, Some(NodeId(1)), None);
    for (from, to) in [(1, 3), (3, 1)] {
        simulation.block_one_way(NodeId(from), NodeId(to), Plane::Data);
    }
    write(&mut simulation, 1, 1, 1)?;
    let waiting = send(&mut simulation, 1, -1, &["all"])?;
    until(&mut simulation, "the proposal to remove b3", |simulation| {
        simulation.network.held(hold) > 0
    })?;
    assert_eq!(effective(&simulation, 1), (vec![1, 2, 3], vec![1, 2, 3], true));
    write(&mut simulation, 1, 1, 1)?;
    until(&mut simulation, "b2 has it", |simulation| offsets(simulation, 2).1 == 5)?;
    simulation.run_for(Duration::from_millis(50))?;
    assert_eq!(offsets(&simulation, 1), (2, 5), "b3 may still be elected");
    // Stop all fetches, so that only the AlterPartition response can move the high watermark.
    simulation.hold(FETCHES, Some(NodeId(2)), Some(NodeId(1)));
    simulation.run_for(Duration::from_millis(400))?;
    simulation.release(hold);
    simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
    until(&mut simulation, "the watermark moves", |simulation| offsets(simulation, 1) == (5, 5))?;
    // The produce request may already have failed with `REQUEST_TIMED_OUT`.
    let result = produced(&mut simulation, waiting)?;
    assert!(result == (0, 3) || result.0 == 7, "{result:?}");
    Ok(())
}

#[test]
fn h04_isr_shrink_completes_a_delayed_produce() -> Result<()> {
    let mut simulation = cluster(5, &[4, 5], &[("min.insync.replicas", "1")], &[])?;
    write(&mut simulation, 4, -1, 1)?;
    healthy(&mut simulation)?;
    simulation.crash(NodeId(5), CrashKind::KeepPageCache)?;
    let waiting = send(&mut simulation, 4, -1, &["all"])?;
    let result = produced(&mut simulation, waiting)?;
    assert_eq!(result, (0, 1));
    assert_eq!(isr(&simulation), [4]);
    Ok(())
}

#[test]
fn h05_follower_joins_only_after_reaching_the_leader_epoch_start() -> Result<()> {
    let mut simulation = without_b3("2")?;
    // b3 catches up and is proposed for the ISR, but does not receive the next record.
    let alter = simulation.hold(ALTER, Some(NodeId(1)), None);
    simulation.heal_network_but(alter);
    until(&mut simulation, "b3 is proposed", |simulation| simulation.network.held(alter) > 0)?;
    simulation.hold(FETCHES, Some(NodeId(3)), Some(NodeId(1)));
    simulation.run_for(Duration::from_millis(400))?;
    write(&mut simulation, 1, 1, 1)?;
    until(&mut simulation, "b2 has it", |simulation| offsets(simulation, 2).1 == 4)?;
    assert_eq!((offsets(&simulation, 2), offsets(&simulation, 3)), ((3, 4), (3, 3)));
    simulation.crash(NodeId(1), CrashKind::KeepPageCache)?;
    simulation.network.discard(alter);
    let responses =
        simulation.hold(MessageKind::Response(ApiKey::Fetch), Some(NodeId(2)), Some(NodeId(3)));
    let from = simulation.event_count();
    assert_eq!(simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?, NodeId(2));
    until(&mut simulation, "b3 fetches from b2", |simulation| {
        simulation.network.held(responses) > 0
    })?;
    simulation.run_for(Duration::from_millis(500))?;
    // b3's log end, 3, has reached b2's high watermark but not its epoch start offset.
    assert_eq!((offsets(&simulation, 2), isr(&simulation)), ((3, 4), vec![2]));
    let proposed = events(&simulation, from, 2, |event| match event {
        Event::IsrProposed { to, .. } => Some(to.clone()),
        _ => None,
    });
    assert!(proposed.is_empty(), "{proposed:?}");
    simulation.release(responses);
    simulation.wait_for_isr(TOPIC, 0, &[2, 3])
}

#[test]
fn h06_and_h07_under_min_isr_nothing_commits_and_acks_all_is_refused_before_the_append()
-> Result<()> {
    let mut simulation = cluster(5, &[3, 4, 5], &[("min.insync.replicas", "2")], &[])?;
    write(&mut simulation, 3, -1, 2)?;
    healthy(&mut simulation)?;
    for node in [4, 5] {
        simulation.crash(NodeId(node), CrashKind::KeepPageCache)?;
    }
    simulation.wait_for_isr(TOPIC, 0, &[3])?;
    write(&mut simulation, 3, 1, 3)?;
    simulation.run_for(Duration::from_secs(1))?;
    assert_eq!(offsets(&simulation, 3), (2, 5));
    assert_eq!(produce(&mut simulation, 3, -1, &["refused"])?.0, 19);
    assert_eq!(offsets(&simulation, 3), (2, 5), "the refused write is not in the log");
    let read = fetch(&mut simulation, 3, FetchParams { offset: 2, ..CONSUMER })?;
    assert_eq!(read.records.map_or(0, |records| records.len()), 0);
    assert_eq!(produce(&mut simulation, 3, 7, &["acks 7"])?.0, 21);
    simulation.start(NodeId(4))?;
    simulation.wait_for_high_watermark(NodeId(3), TOPIC, 0, 5)
}

#[test]
fn h07_delayed_produce_times_out_under_min_isr_and_fails_on_leader_change() -> Result<()> {
    let mut simulation = cluster(5, &[3, 4], &[("min.insync.replicas", "2")], &[])?;
    write(&mut simulation, 3, -1, 1)?;
    simulation.crash(NodeId(4), CrashKind::KeepPageCache)?;
    assert_eq!(produce(&mut simulation, 3, -1, &["waits"])?.0, 7);
    assert_eq!(offsets(&simulation, 3), (1, 2), "the record stays in the log");
    simulation.start(NodeId(4))?;
    healthy(&mut simulation)?;
    let hold = simulation.hold(FETCHES, Some(NodeId(4)), Some(NodeId(3)));
    let waiting = send(&mut simulation, 3, -1, &["waits too"])?;
    simulation.run_for(Duration::from_millis(100))?;
    simulation.stop(NodeId(3))?;
    assert_eq!(produced(&mut simulation, waiting)?.0, 6);
    simulation.release(hold);
    Ok(())
}

#[test]
fn h09_a_silent_follower_leaves_only_when_there_is_something_to_fetch() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    write(&mut simulation, 1, -1, 1)?;
    healthy(&mut simulation)?;
    for (from, to) in [(1, 3), (3, 1)] {
        simulation.block_one_way(NodeId(from), NodeId(to), Plane::Data);
    }
    simulation.run_for(Duration::from_secs(10))?;
    assert_eq!(isr(&simulation), [1, 2, 3], "a follower at the log end is not lagging");
    write(&mut simulation, 1, 1, 1)?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 2])
}

#[test]
fn h09_a_follower_one_batch_behind_under_steady_writes_stays() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    for at in 0..100 {
        write(&mut simulation, 1, 1, 1)?;
        simulation.run_for(Duration::from_millis(100))?;
        assert_eq!(isr(&simulation), [1, 2, 3], "after {at} writes");
    }
    Ok(())
}

#[test]
fn h11_fetch_with_a_stale_broker_epoch_is_rejected() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    healthy(&mut simulation)?;
    simulation.crash(NodeId(3), CrashKind::KeepPageCache)?;
    let old = simulation.cluster().broker(NodeId(3)).expect("registered").epoch.get();
    simulation.start(NodeId(3))?;
    healthy(&mut simulation)?;
    let new = simulation.cluster().broker(NodeId(3)).expect("registered").epoch.get();
    assert!(new > old);
    let epoch = simulation.partition_image(TOPIC, 0).expect("a partition").leader_epoch.get();
    let params = |replica_epoch| FetchParams {
        version: 17,
        replica: 3,
        replica_epoch,
        offset: 1,
        current_epoch: epoch,
        last_epoch: 0,
        near: 0,
    };
    let leader = simulation.leads(TOPIC, 0).expect("a leader").get();
    let from = simulation.event_count();
    assert_eq!(fetch(&mut simulation, leader, params(old))?.error_code, 6);
    let progressed = events(&simulation, from, leader, |event| match event {
        Event::FollowerProgressed { replica: NodeId(3), to, .. } => Some(to.get()),
        _ => None,
    });
    assert_eq!(progressed, [0; 0], "a fetch with a stale broker epoch counted as progress");
    assert_eq!(fetch(&mut simulation, leader, params(new))?.error_code, 0);
    Ok(())
}

#[test]
fn h12_restart_loads_the_checkpoint_and_a_sole_replica_commits_immediately() -> Result<()> {
    let mut simulation = cluster(3, &[3], &[], &[])?;
    write(&mut simulation, 3, -1, 4)?;
    // The checkpoint is written every second, so it covers only the first four records.
    simulation.run_for(Duration::from_millis(1500))?;
    write(&mut simulation, 3, -1, 4)?;
    let from = simulation.event_count();
    simulation.crash(NodeId(3), CrashKind::KeepPageCache)?;
    simulation.start(NodeId(3))?;
    let recovered = events(&simulation, from, 3, |event| match event {
        Event::LogRecovered { log_end, high_watermark, .. } => {
            Some((log_end.get(), high_watermark.get()))
        }
        _ => None,
    });
    assert_eq!(recovered, [(8, 4)]);
    simulation.wait_for_leader(TOPIC, 0, None)?;
    assert_eq!(offsets(&simulation, 3), (8, 8));
    Ok(())
}

#[test]
fn e01_the_current_leader_epoch_of_a_request_is_compared_at_leader_and_follower() -> Result<()> {
    let mut simulation = cluster(3, &[3, 2, 1], &[], &[])?;
    write(&mut simulation, 3, -1, 1)?;
    simulation.crash(NodeId(3), CrashKind::KeepPageCache)?;
    simulation.wait_for_leader(TOPIC, 0, Some(NodeId(3)))?;
    simulation.start(NodeId(3))?;
    healthy(&mut simulation)?;
    let n = simulation.partition_image(TOPIC, 0).expect("a partition").leader_epoch.get();
    let leader = simulation.leads(TOPIC, 0).expect("a leader").get();
    for (epoch, at_leader, consumer, other) in
        [(-1, 0, 0, 6), (n, 0, 0, 6), (n - 1, 74, 74, 74), (n + 1, 75, 75, 75)]
    {
        let by_consumer = FetchParams { current_epoch: epoch, ..CONSUMER };
        let old_consumer = FetchParams { version: 10, ..by_consumer };
        let follower = if leader == 1 { 3 } else { 1 };
        assert_eq!(fetch(&mut simulation, leader, by_consumer)?.error_code, at_leader);
        assert_eq!(fetch(&mut simulation, follower, by_consumer)?.error_code, consumer);
        assert_eq!(fetch(&mut simulation, follower, old_consumer)?.error_code, other);
        assert_eq!(list_offset(&mut simulation, leader, 7, epoch, -2)?.0, at_leader);
        assert_eq!(list_offset(&mut simulation, follower, 7, epoch, -2)?.0, other);
        assert_eq!(epoch_end(&mut simulation, leader, epoch, 0)?.0, at_leader);
        assert_eq!(epoch_end(&mut simulation, follower, epoch, 0)?.0, other);
    }
    Ok(())
}

#[test]
fn e02_epoch_lookup_returns_the_largest_epoch_not_above_the_requested_one() -> Result<()> {
    let mut simulation = cluster(3, &[3], &[], &[])?;
    write(&mut simulation, 3, -1, 4)?;
    for count in [6, 5] {
        simulation.crash(NodeId(3), CrashKind::KeepPageCache)?;
        until(&mut simulation, "no leader", |simulation| {
            simulation.partition_image(TOPIC, 0).is_some_and(|image| image.leader == NodeId::NONE)
        })?;
        simulation.start(NodeId(3))?;
        simulation.wait_for_leader(TOPIC, 0, None)?;
        write(&mut simulation, 3, -1, count)?;
    }
    assert_eq!(simulation.shape(NodeId(3), TOPIC, 0), "e0[0,4) e2[4,10) e4[10,15)");
    for (requested, expected) in [
        (-1, (0, -1, -1)),
        (4, (0, 4, 15)),
        (2, (0, 2, 10)),
        (3, (0, 2, 10)),
        (1, (0, 0, 4)),
        (9, (0, -1, -1)),
    ] {
        assert_eq!(
            epoch_end(&mut simulation, 3, 4, requested)?,
            expected,
            "requested epoch {requested}"
        );
    }
    Ok(())
}
