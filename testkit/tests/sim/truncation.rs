//! Log divergence and truncation in a cluster (T02, T04 to T12). Scenarios cover T01 and T03.

use std::time::Duration;

use anyhow::Result;
use protocol::{ApiKey, NodeId, ResponseBody};
use replication::trace::{Event, Why};
use testkit::client::delete_records_request;
use testkit::harness::CONSUMER;
use testkit::model::action::Plane;
use testkit::sim::disk::CrashKind;
use testkit::sim::{ConsumerSettings, MessageKind, Simulation};

use crate::support::*;

const UNCLEAN: (&str, &str) = ("unclean.leader.election.enable", "true");

fn kill(simulation: &mut Simulation, node: i32) -> Result<()> {
    simulation.crash(NodeId(node), CrashKind::KeepPageCache)
}

/// Kills the leader, waits until the partition is offline, then starts `next` and waits for its
/// election.
fn hand_over(simulation: &mut Simulation, from: i32, next: i32) -> Result<()> {
    kill(simulation, from)?;
    until(simulation, "no leader", |simulation| {
        simulation.partition_image(TOPIC, 0).is_some_and(|image| image.leader == NodeId::NONE)
    })?;
    simulation.start(NodeId(next))?;
    until(simulation, "the next leader", |simulation| {
        simulation.leads(TOPIC, 0) == Some(NodeId(next))
    })
}

#[test]
fn t02_truncation_below_the_high_watermark_follows_an_unclean_election() -> Result<()> {
    let mut simulation = cluster(5, &[4, 5], &[UNCLEAN], &[UNCLEAN])?;
    write(&mut simulation, 4, -1, 1)?;
    simulation.block_one_way(NodeId(5), NodeId(4), Plane::Data);
    simulation.block_one_way(NodeId(4), NodeId(5), Plane::Data);
    write(&mut simulation, 4, 1, 1)?;
    simulation.wait_for_isr(TOPIC, 0, &[4])?;
    until(&mut simulation, "b4 alone commits", |simulation| offsets(simulation, 4) == (2, 2))?;
    kill(&mut simulation, 5)?;
    simulation.heal_network();
    hand_over(&mut simulation, 4, 5)?;
    let recovering = simulation.partition_image(TOPIC, 0).expect("a partition").clone();
    assert_eq!(recovering.isr, [NodeId(5)]);
    write(&mut simulation, 5, 1, 1)?;
    let from = simulation.event_count();
    simulation.start(NodeId(4))?;
    healthy(&mut simulation)?;
    assert_eq!(truncations(&simulation, from, 4), [(2, 1)]);
    assert_eq!(simulation.shape(NodeId(4), TOPIC, 0), simulation.shape(NodeId(5), TOPIC, 0));
    Ok(())
}

#[test]
fn t04_divergent_epochs_are_truncated_one_by_one() -> Result<()> {
    let mut simulation = cluster(5, &[4, 5], &[UNCLEAN], &[UNCLEAN])?;
    write(&mut simulation, 4, -1, 10)?;
    until(&mut simulation, "both have it", |simulation| offsets(simulation, 5).1 == 10)?;
    kill(&mut simulation, 5)?;
    simulation.wait_for_isr(TOPIC, 0, &[4])?;
    // The replicas take turns writing alone, so they share only the first epoch.
    for round in 0..3 {
        hand_over(&mut simulation, 4, 5)?;
        write(&mut simulation, 5, 1, 2)?;
        hand_over(&mut simulation, 5, 4)?;
        write(&mut simulation, 4, 1, if round == 0 { 1 } else { 2 })?;
    }
    let from = simulation.event_count();
    simulation.start(NodeId(5))?;
    healthy(&mut simulation)?;
    let truncations = truncations(&simulation, from, 5);
    assert_eq!(
        truncations,
        [(16, 14), (14, 12), (12, 10)],
        "{}",
        simulation.shape(NodeId(4), TOPIC, 0)
    );
    let reasons = events(&simulation, from, 5, |event| match event {
        Event::Truncated { why, complete, .. } => Some((*why, *complete)),
        _ => None,
    });
    let partial = (Why::FloorOfUnknownEpoch, false);
    assert_eq!(reasons, [partial, partial, (Why::CommonEpochEnd, true)]);
    let progressed = events(&simulation, from, 4, |event| match event {
        Event::FollowerProgressed { replica: NodeId(5), to, .. } => Some(to.get()),
        _ => None,
    });
    assert_eq!(progressed[0], 10, "no diverging round counts as progress: {progressed:?}");
    Ok(())
}

#[test]
fn t05_fetch_returns_the_diverging_epoch() -> Result<()> {
    // Each restart of the only replica advances the leader epoch by two.
    let mut simulation = cluster(3, &[3], &[], &[])?;
    write(&mut simulation, 3, 1, 2)?;
    for count in [3, 3] {
        hand_over(&mut simulation, 3, 3)?;
        write(&mut simulation, 3, 1, count)?;
    }
    assert_eq!(simulation.shape(NodeId(3), TOPIC, 0), "e0[0,2) e2[2,5) e4[5,8)");
    for (last_epoch, offset, expected) in [
        (0, 2, None),
        (0, 1, None),
        (2, 5, None),
        (4, 8, None),
        (1, 3, Some((0, 2))),
        (0, 4, Some((0, 2))),
        (3, 6, Some((2, 5))),
        (2, 7, Some((2, 5))),
        (3, 2, Some((2, 5))),
        (4, 9, Some((4, 8))),
    ] {
        let params = FetchParams { offset, last_epoch, current_epoch: 4, ..CONSUMER };
        let data = fetch(&mut simulation, 3, params)?;
        let diverging = &data.diverging_epoch;
        let seen = (diverging.epoch >= 0).then_some((diverging.epoch, diverging.end_offset));
        assert_eq!(
            (data.error_code, seen),
            (0, expected),
            "fetch with epoch {last_epoch} at offset {offset}"
        );
    }
    let above = FetchParams { offset: 5, last_epoch: 11, current_epoch: 4, ..CONSUMER };
    assert_eq!(fetch(&mut simulation, 3, above)?.error_code, 1);
    Ok(())
}

#[test]
fn t07_a_follower_that_missed_two_epochs_of_the_same_leader_is_truncated() -> Result<()> {
    let mut simulation = cluster(5, &[1, 2, 3], &[], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    healthy(&mut simulation)?;
    // Three records at epoch 0 that only b1 and b2 have.
    simulation.block_one_way(NodeId(1), NodeId(3), Plane::Data);
    simulation.block_one_way(NodeId(3), NodeId(1), Plane::Data);
    write(&mut simulation, 1, 1, 3)?;
    until(&mut simulation, "b2 has them", |simulation| offsets(simulation, 2).1 == 5)?;
    simulation.isolate(NodeId(2), None);
    simulation.freeze(NodeId(1));
    simulation.wait_for_isr(TOPIC, 0, &[3])?;
    simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?;
    write(&mut simulation, 3, 1, 2)?;
    for other in [1, 3] {
        simulation.heal(NodeId(1), NodeId(other));
    }
    simulation.thaw(NodeId(1))?;
    simulation.wait_for_isr(TOPIC, 0, &[1, 3])?;
    assert_eq!(elect(&mut simulation, 0)?, 0);
    until(&mut simulation, "b1 leads", |simulation| simulation.leads(TOPIC, 0) == Some(NodeId(1)))?;
    let from = simulation.event_count();
    simulation.heal_network();
    healthy(&mut simulation)?;
    assert_eq!(truncations(&simulation, from, 2), [(5, 2)]);
    assert_eq!(simulation.shape(NodeId(2), TOPIC, 0), simulation.shape(NodeId(1), TOPIC, 0));
    Ok(())
}

#[test]
fn t08_diverging_response_does_not_move_the_high_watermark() -> Result<()> {
    let mut simulation = cluster(3, &[2, 3, 1], &[], &[])?;
    write(&mut simulation, 2, -1, 1)?;
    healthy(&mut simulation)?;
    simulation.isolate(NodeId(2), Plane::Control);
    simulation.wait_for_leader(TOPIC, 0, Some(NodeId(2)))?;
    write(&mut simulation, 2, 1, 3)?;
    write(&mut simulation, 3, -1, 2)?;
    let from = simulation.event_count();
    simulation.heal_network();
    healthy(&mut simulation)?;
    // The leader's high watermark, 3, is within b2's four records. b2 must not adopt it before
    // truncating.
    let observed = events(&simulation, from, 2, |event| match event {
        Event::Truncated { from, to, .. } => Some(format!("truncate {from}>{to}")),
        Event::HighWatermarkMoved { to, .. } => Some(format!("hw {to}")),
        Event::AppendedAsFollower { log_end, .. } => Some(format!("copy to {log_end}")),
        _ => None,
    });
    assert_eq!(observed, ["truncate 4>1", "copy to 3", "hw 3"]);
    Ok(())
}

#[test]
fn t09_and_e01_fetch_with_a_mismatched_epoch_is_rejected_without_effect() -> Result<()> {
    let mut simulation = cluster(3, &[2, 3, 1], &[], &[])?;
    write(&mut simulation, 2, -1, 1)?;
    simulation.isolate(NodeId(2), Plane::Control);
    simulation.wait_for_leader(TOPIC, 0, Some(NodeId(2)))?;
    let before = offsets(&simulation, 2);
    let epoch = simulation.partition_image(TOPIC, 0).expect("a partition").leader_epoch.get();
    let params = |current_epoch| FetchParams {
        version: 12,
        replica: 1,
        offset: 1,
        current_epoch,
        ..CONSUMER
    };
    assert_eq!(fetch(&mut simulation, 2, params(epoch))?.error_code, 75, "the old leader");
    assert_eq!(fetch(&mut simulation, 3, params(epoch - 1))?.error_code, 74, "the new leader");
    assert_eq!(offsets(&simulation, 2), before);
    simulation.heal_network();
    healthy(&mut simulation)
}

#[test]
fn t10_response_from_an_earlier_epoch_of_the_same_leader_is_dropped() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2, 3], &[], &[])?;
    // A second topic keeps the fetcher, and with it the connection, in use.
    simulation.create_topic("other", &[&[1, 2]], &[])?;
    write(&mut simulation, 1, -1, 2)?;
    healthy(&mut simulation)?;
    let responses = MessageKind::Response(ApiKey::Fetch);
    let late = simulation.hold(responses, Some(NodeId(1)), Some(NodeId(2)));
    write(&mut simulation, 1, 1, 2)?;
    until(&mut simulation, "a held response", |simulation| simulation.network.held(late) > 0)?;
    // Removing b3 from the replica set bumps the epoch while b1 stays leader.
    assert_eq!(reassign(&mut simulation, &[1, 2])?, 0);
    until(&mut simulation, "b2 follows the new epoch", |simulation| {
        simulation
            .replica(NodeId(2), TOPIC, 0)
            .is_some_and(|facts| facts.leader_epoch.get() == 1 && facts.leader == NodeId(1))
    })?;
    let newer = simulation.hold(responses, Some(NodeId(1)), Some(NodeId(2)));
    simulation.release(late);
    simulation.run_for(Duration::from_millis(50))?;
    assert_eq!(offsets(&simulation, 2).1, 2, "the stale response was appended");
    simulation.release(newer);
    healthy(&mut simulation)
}

#[test]
fn t11_follower_below_the_leader_log_start_restarts_from_there() -> Result<()> {
    let mut simulation = cluster(3, &[1, 2], &[], &[])?;
    let five: Vec<String> = (0..10).map(|at| format!("v{at}")).collect();
    let ten: Vec<&str> = five.iter().map(String::as_str).collect();
    produce(&mut simulation, 1, -1, &ten[..5])?;
    healthy(&mut simulation)?;
    simulation.block_link(NodeId(1), NodeId(2));
    produce(&mut simulation, 1, 1, &ten[5..])?;
    produce(&mut simulation, 1, 1, &ten)?;
    simulation.wait_for_isr(TOPIC, 0, &[1])?;
    until(&mut simulation, "b1 commits", |simulation| offsets(simulation, 1) == (20, 20))?;
    assert_eq!(delete_records(&mut simulation, 1, 15)?, (0, 15));
    let from = simulation.event_count();
    simulation.heal(NodeId(1), NodeId(2));
    simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
    healthy(&mut simulation)?;
    let started = events(&simulation, from, 2, |event| match event {
        Event::TruncatedFully { to, .. } => Some(to.get()),
        _ => None,
    });
    assert_eq!(started, [15]);
    let facts = simulation.replica(NodeId(2), TOPIC, 0).expect("a replica");
    assert_eq!((facts.log_start.get(), facts.log_end.get()), (15, 20));
    Ok(())
}

fn delete_records(simulation: &mut Simulation, node: i32, offset: i64) -> Result<(i16, i64)> {
    let request = delete_records_request(TOPIC, 0, offset);
    let ResponseBody::DeleteRecords(response) = simulation.call(NodeId(node), 2, request)? else {
        anyhow::bail!("expected a DeleteRecords response");
    };
    let result = &response.topics[0].partitions[0];
    Ok((result.error_code, result.low_watermark))
}

#[test]
fn t12_power_loss_leaves_complete_batches_and_a_matching_epoch_cache() -> Result<()> {
    let mut shorter = 0;
    for round in 0..8 {
        let mut simulation = cluster(3, &[1, 2, 3], &[], &[("min.insync.replicas", "2")])?;
        write(&mut simulation, 1, -1, 5 + round)?;
        // Another epoch, so that the cache has something to lose.
        kill(&mut simulation, 1)?;
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?;
        simulation.start(NodeId(1))?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2, 3])?;
        let leader = simulation.leads(TOPIC, 0).expect("a leader");
        write(&mut simulation, leader.get(), -1, 10)?;
        healthy(&mut simulation)?;
        let before = offsets(&simulation, 3).1;
        simulation.crash(NodeId(3), CrashKind::LoseUnsynced)?;
        // The recovered log's epoch cache (INV-I9) and records (INV-I1) are checked at startup.
        simulation.start(NodeId(3))?;
        if offsets(&simulation, 3).1 < before {
            shorter += 1;
        }
        healthy(&mut simulation)?;
    }
    assert!(shorter > 0, "no power loss dropped any records");
    Ok(())
}

/// Covers both KIP-320 mechanisms: OffsetForLeaderEpoch after an epoch change, and the last fetched
/// epoch in Fetch.
#[test]
fn e03_consumer_rewinds_to_the_divergence_point() -> Result<()> {
    let mut simulation = cluster(5, &[4, 5], &[UNCLEAN], &[UNCLEAN])?;
    write(&mut simulation, 4, -1, 6)?;
    until(&mut simulation, "both have it", |simulation| offsets(simulation, 5).1 == 6)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let readers = [true, false].map(|validates| {
        let settings = ConsumerSettings { validates, ..ConsumerSettings::default() };
        simulation.add_consumer(partition.clone(), settings)
    });
    kill(&mut simulation, 5)?;
    simulation.wait_for_isr(TOPIC, 0, &[4])?;
    write(&mut simulation, 4, 1, 4)?;
    let are_at = |simulation: &Simulation, offset| {
        let position = |reader| simulation.consumer(reader).map(|it| it.position().get());
        readers.iter().all(|reader| position(*reader) == Some(offset))
    };
    until(&mut simulation, "ten records read", |simulation| are_at(simulation, 10))?;
    hand_over(&mut simulation, 4, 5)?;
    // Write more than was lost, so that a consumer without validation would resume at 10 and skip
    // four records.
    write(&mut simulation, 5, 1, 6)?;
    until(&mut simulation, "the new end", |simulation| are_at(simulation, 12))?;
    for reader in readers {
        let consumer = simulation.consumer(reader).expect("a consumer");
        assert_eq!(consumer.times_set_back(), 1);
        let read: Vec<(i64, &[u8])> =
            consumer.records().iter().map(|(at, value)| (at.get(), &value[..])).collect();
        let before: [&[u8]; 4] = [b"4-0", b"4-1", b"4-2", b"4-3"];
        assert_eq!(read[6..10], [6, 7, 8, 9].map(|at| (at, before[at as usize - 6])));
        let after: [&[u8]; 6] = [b"5-0", b"5-1", b"5-2", b"5-3", b"5-4", b"5-5"];
        assert_eq!(read[10..], [6, 7, 8, 9, 10, 11].map(|at| (at, after[at as usize - 6])));
    }
    Ok(())
}
