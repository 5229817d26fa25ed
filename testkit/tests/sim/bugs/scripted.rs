//! One scripted case per historical bug. Epoch fencing has two: one at the controller and one at
//! the leader.

use std::time::Duration;

use anyhow::{Result, ensure};
use protocol::{ApiKey, NodeId};
use replication::bugs::HistoricalBug;
use testkit::invariants::FaultModel;
use testkit::model::action::Plane;
use testkit::sim::disk::CrashKind;
use testkit::sim::{
    ConsumerSettings, MessageKind, ProducerConfig, Simulation, TransactionalProducerSettings,
};

use super::Case;
use crate::support::*;

const FETCHES: MessageKind = MessageKind::Request(ApiKey::Fetch);
const FETCHED: MessageKind = MessageKind::Response(ApiKey::Fetch);
const ALTER: MessageKind = MessageKind::Call(ApiKey::AlterPartition);
const UNCLEAN: FaultModel = FaultModel { unclean_elections: true, lossy_crashes: false };
const LOSSY: FaultModel = FaultModel { unclean_elections: false, lossy_crashes: true };

fn kill(simulation: &mut Simulation, node: i32) -> Result<()> {
    simulation.crash(NodeId(node), CrashKind::KeepPageCache)
}

fn pass(simulation: &mut Simulation, millis: u64) -> Result<()> {
    simulation.run_for(Duration::from_millis(millis))
}

/// Blocks replication between two nodes in both directions.
fn block_replication(simulation: &mut Simulation, one: i32, other: i32) {
    simulation.block_one_way(NodeId(one), NodeId(other), Plane::Data);
    simulation.block_one_way(NodeId(other), NodeId(one), Plane::Data);
}

fn until_end(simulation: &mut Simulation, node: i32, end: i64) -> Result<()> {
    until(simulation, "the expected log end offset", |simulation| {
        offsets(simulation, node).1 == end
    })
}

fn until_led(simulation: &mut Simulation, node: i32) -> Result<()> {
    until(simulation, "the leader", |simulation| simulation.leads(TOPIC, 0) == Some(NodeId(node)))
}

/// Kills the leader, waits until the partition is offline, then starts `next` and waits for its
/// election.
fn hand_over(simulation: &mut Simulation, from: i32, next: i32) -> Result<()> {
    kill(simulation, from)?;
    until_leaderless(simulation)?;
    simulation.start(NodeId(next))?;
    until_led(simulation, next)
}

fn until_leaderless(simulation: &mut Simulation) -> Result<()> {
    until(simulation, "no leader", |simulation| {
        simulation.partition_image(TOPIC, 0).is_some_and(|image| image.leader == NodeId::NONE)
    })
}

fn leader_epoch(simulation: &Simulation) -> i32 {
    simulation.partition_image(TOPIC, 0).map_or(-1, |image| image.leader_epoch.get())
}

/// A follower must keep a committed record even if its own high watermark does not cover it yet.
#[test]
fn t01_truncating_to_the_high_watermark_loses_what_the_isr_had() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 1)?;
        healthy(simulation)?;
        write(simulation, 1, -1, 1)?;
        ensure!(offsets(simulation, 3) == (1, 2), "b3's high watermark should lag by one record");
        kill(simulation, 1)?;
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?;
        pass(simulation, 500)
    };
    let bug = HistoricalBug::TruncateToHighWatermark;
    Case { bug, violates: "I3", nodes: 5, script, ..Case::DEFAULT }.verify();
}

/// b5 has five records from an epoch unknown to leader b4, which has ten from an older epoch.
#[test]
fn t03_a_one_step_epoch_lookup_leaves_records_of_an_unknown_epoch() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 4, -1, 10)?;
        until_end(simulation, 5, 10)?;
        kill(simulation, 5)?;
        simulation.wait_for_isr(TOPIC, 0, &[4])?;
        hand_over(simulation, 4, 4)?;
        write(simulation, 4, 1, 10)?;
        hand_over(simulation, 4, 5)?;
        write(simulation, 5, 1, 5)?;
        hand_over(simulation, 5, 4)?;
        simulation.start(NodeId(5))?;
        until_end(simulation, 5, 20)
    };
    let bug = HistoricalBug::OneStepEpochLookup;
    let base = Case { nodes: 5, replicas: &[4, 5], model: UNCLEAN, ..Case::DEFAULT };
    Case { bug, violates: "I1", script, ..base }.verify();
}

/// b1 is a stale leader and requests an ISR change.
#[test]
fn h13_without_epoch_fencing_a_deposed_leader_sets_the_isr() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 2)?;
        healthy(simulation)?;
        simulation.freeze(NodeId(1));
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(1)))?;
        write(simulation, 2, -1, 3)?;
        simulation.hold(MessageKind::MetadataResponse, None, Some(NodeId(1)));
        simulation.thaw(NodeId(1))?;
        let late = send(simulation, 1, 1, &["late"])?;
        ensure!(produced(simulation, late)?.0 == 0, "b1 should still act as leader");
        pass(simulation, 8000)
    };
    Case { bug: HistoricalBug::NoEpochFencing, violates: "I3", nodes: 5, script, ..Case::DEFAULT }
        .verify();
}

/// b1 leads in epochs 0 and 2 and learns of both leader changes at once. It still has the records
/// that b3 fetched in epoch 0 and truncated in epoch 1.
fn led_in_between(simulation: &mut Simulation) -> Result<()> {
    write(simulation, 1, -1, 2)?;
    healthy(simulation)?;
    let slow = simulation.hold(FETCHES, Some(NodeId(2)), Some(NodeId(1)));
    pass(simulation, 400)?;
    write(simulation, 1, 1, 3)?;
    until_end(simulation, 3, 5)?;
    pass(simulation, 20)?;
    ensure!(offsets(simulation, 2).1 == 2, "b2 got the records");
    let metadata = simulation.hold(MessageKind::MetadataResponse, None, Some(NodeId(1)));
    ensure!(reassign(simulation, &[2, 1, 3])? == 0, "b2 is not the first replica");
    ensure!(elect(simulation, 0)? == 0, "b2 is not elected");
    until_led(simulation, 2)?;
    until_end(simulation, 3, 2)?;
    simulation.hold(FETCHES, Some(NodeId(3)), Some(NodeId(1)));
    ensure!(reassign(simulation, &[1, 2, 3])? == 0, "b1 is not the first replica");
    ensure!(elect(simulation, 0)? == 0, "b1 is not elected");
    simulation.network.discard(metadata);
    until_led(simulation, 1)?;
    simulation.release(slow);
    ensure!(offsets(simulation, 3).1 == 2, "b3 has them again");
    Ok(())
}

/// A fetch that b3 sent in epoch 0, when it had five records, arrives in epoch 2.
#[test]
fn t09_without_epoch_fencing_a_stale_fetch_counts_truncated_records() {
    let script = |simulation: &mut Simulation| {
        led_in_between(simulation)?;
        let late = FetchParams {
            version: 17,
            replica: 3,
            replica_epoch: simulation.cluster().broker(NodeId(3)).map_or(-1, |b| b.epoch.get()),
            offset: 5,
            current_epoch: 0,
            last_epoch: 0,
            near: 0,
        };
        fetch(simulation, 1, late)?;
        pass(simulation, 500)
    };
    Case { bug: HistoricalBug::NoEpochFencing, violates: "I3", nodes: 5, script, ..Case::DEFAULT }
        .verify();
}

/// The proposal to remove b3 has not reached the controller.
#[test]
fn h03_a_watermark_from_the_proposed_isr_passes_a_member() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 2)?;
        healthy(simulation)?;
        let hold = simulation.hold(ALTER, Some(NodeId(1)), None);
        block_replication(simulation, 1, 3);
        write(simulation, 1, 1, 1)?;
        until(simulation, "the proposal to remove b3", |simulation| {
            simulation.network.held(hold) > 0
        })?;
        write(simulation, 1, 1, 1)?;
        until_end(simulation, 2, 4)?;
        pass(simulation, 100)
    };
    Case {
        bug: HistoricalBug::WatermarkFromProposedIsr,
        violates: "I3",
        min_isr: 2,
        script,
        ..Case::DEFAULT
    }
    .verify();
}

/// The controller has added b3 to the ISR, but b1 has not learned of it.
#[test]
fn h03_a_watermark_from_the_committed_isr_passes_a_new_member() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 2)?;
        block_replication(simulation, 1, 3);
        write(simulation, 1, 1, 1)?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        simulation.hold(MessageKind::CallResponse(ApiKey::AlterPartition), None, Some(NodeId(1)));
        simulation.hold(MessageKind::MetadataResponse, None, Some(NodeId(1)));
        simulation.heal(NodeId(1), NodeId(3));
        until(simulation, "b3 is in the ISR", |simulation| isr(simulation) == [1, 2, 3])?;
        simulation.hold(FETCHES, Some(NodeId(3)), Some(NodeId(1)));
        pass(simulation, 400)?;
        write(simulation, 1, 1, 2)?;
        pass(simulation, 5000)
    };
    Case { bug: HistoricalBug::WatermarkFromCommittedIsr, violates: "I3", script, ..Case::DEFAULT }
        .verify();
}

/// b3 loses its unsynced records, and then a fetch from its previous incarnation arrives.
#[test]
fn h11_a_fetch_under_an_old_broker_epoch_lets_a_shorter_log_join() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 5)?;
        healthy(simulation)?;
        let epoch_of = |simulation: &Simulation| {
            simulation.cluster().broker(NodeId(3)).map_or(-1, |broker| broker.epoch.get())
        };
        let old = epoch_of(simulation);
        simulation.crash(NodeId(3), CrashKind::LoseUnsynced)?;
        block_replication(simulation, 1, 3);
        simulation.start(NodeId(3))?;
        until(simulation, "b3 is back", |simulation| {
            epoch_of(simulation) > old && simulation.all_live()
        })?;
        ensure!(offsets(simulation, 3).1 < 5, "b3 lost nothing: {:?}", offsets(simulation, 3));
        let late = FetchParams {
            version: 17,
            replica: 3,
            replica_epoch: old,
            offset: 5,
            current_epoch: leader_epoch(simulation),
            last_epoch: 0,
            near: 0,
        };
        fetch(simulation, 1, late)?;
        pass(simulation, 500)
    };
    let bug = HistoricalBug::StaleBrokerEpochJoins;
    Case { bug, violates: "I3", model: LOSSY, script, ..Case::DEFAULT }.verify();
}

/// Leader b2 has four committed records and a high watermark of 3. b3 has three records.
#[test]
fn h05_a_replica_that_joins_below_the_epochs_start_lacks_what_was_committed() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 3)?;
        healthy(simulation)?;
        kill(simulation, 3)?;
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        write(simulation, 1, -1, 1)?;
        ensure!(offsets(simulation, 2) == (3, 4), "{:?}", offsets(simulation, 2));
        kill(simulation, 1)?;
        let responses = simulation.hold(FETCHED, Some(NodeId(2)), Some(NodeId(3)));
        simulation.start(NodeId(3))?;
        until_led(simulation, 2)?;
        pass(simulation, 1500)?;
        simulation.release(responses);
        simulation.wait_for_isr(TOPIC, 0, &[2, 3])
    };
    let bug = HistoricalBug::JoinsBelowEpochStart;
    Case { bug, violates: "I3", nodes: 5, min_isr: 2, script, ..Case::DEFAULT }.verify();
}

#[test]
fn h06_advancing_the_high_watermark_under_min_isr_is_detected() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 3, -1, 2)?;
        healthy(simulation)?;
        kill(simulation, 4)?;
        kill(simulation, 5)?;
        simulation.wait_for_isr(TOPIC, 0, &[3])?;
        write(simulation, 3, 1, 3)?;
        pass(simulation, 1000)
    };
    let bug = HistoricalBug::WatermarkUnderMinIsr;
    let base = Case { nodes: 5, replicas: &[3, 4, 5], min_isr: 2, ..Case::DEFAULT };
    Case { bug, violates: "I16", script, ..base }.verify();
}

/// b2 loses leadership with three unreplicated records after the common one.
#[test]
fn t08_high_watermark_from_a_diverging_response_covers_divergent_records() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 2, -1, 1)?;
        healthy(simulation)?;
        simulation.isolate(NodeId(2), Plane::Control);
        simulation.wait_for_leader(TOPIC, 0, Some(NodeId(2)))?;
        write(simulation, 2, 1, 3)?;
        write(simulation, 3, -1, 2)?;
        simulation.heal_network();
        healthy(simulation)
    };
    let bug = HistoricalBug::WatermarkFromDivergingResponse;
    Case { bug, violates: "I1", replicas: &[2, 3, 1], script, ..Case::DEFAULT }.verify();
}

/// b1 returned latest offset 6 to a client. b2 has all six records but a lower high watermark.
#[test]
fn h02_a_latest_offset_that_goes_back_is_seen_by_a_client() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 3)?;
        healthy(simulation)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        let settings = ConsumerSettings { latest_every: 1, ..ConsumerSettings::default() };
        simulation.add_consumer(partition, settings);
        pass(simulation, 300)?;
        write(simulation, 1, -1, 3)?;
        pass(simulation, 60)?;
        let known = offsets(simulation, 2);
        ensure!(known.0 < 6 && known.1 == 6, "{known:?}");
        kill(simulation, 1)?;
        simulation.hold(FETCHES, Some(NodeId(3)), Some(NodeId(2)));
        until_led(simulation, 2)?;
        pass(simulation, 1000)
    };
    Case {
        bug: HistoricalBug::LatestOffsetGoesBack,
        violates: "I8",
        nodes: 5,
        script,
        ..Case::DEFAULT
    }
    .verify();
}

#[test]
fn h07_acknowledging_on_append_acknowledges_unreplicated_records() {
    let script = |simulation: &mut Simulation| {
        for follower in [2, 3] {
            simulation.hold(FETCHES, Some(NodeId(follower)), Some(NodeId(1)));
        }
        pass(simulation, 400)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        simulation.start_producer(partition, ProducerConfig::default());
        pass(simulation, 1000)
    };
    Case { bug: HistoricalBug::AckedByAppendAlone, violates: "I2", script, ..Case::DEFAULT }
        .verify();
}

#[test]
fn c05_unrequested_unclean_election_loses_committed_records() {
    let script = |simulation: &mut Simulation| {
        kill(simulation, 4)?;
        simulation.wait_for_isr(TOPIC, 0, &[3])?;
        write(simulation, 3, -1, 2)?;
        kill(simulation, 3)?;
        until_leaderless(simulation)?;
        simulation.start(NodeId(4))?;
        pass(simulation, 5000)
    };
    let bug = HistoricalBug::UncleanElectionWhenDisabled;
    Case { bug, violates: "I3", nodes: 5, replicas: &[3, 4], script, ..Case::DEFAULT }.verify();
}

/// b5 wrote alone in epoch 0 and in a later epoch. Leader b4 has less of epoch 0, so one truncation
/// removes the later epoch entirely.
#[test]
fn t04_epochs_that_outlive_a_truncation_start_beyond_the_log() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 5, -1, 10)?;
        until_end(simulation, 4, 10)?;
        kill(simulation, 4)?;
        simulation.wait_for_isr(TOPIC, 0, &[5])?;
        write(simulation, 5, 1, 3)?;
        hand_over(simulation, 5, 5)?;
        write(simulation, 5, 1, 2)?;
        hand_over(simulation, 5, 4)?;
        simulation.start(NodeId(5))?;
        healthy(simulation)
    };
    let bug = HistoricalBug::EpochsOutliveTruncation;
    let base = Case { nodes: 5, replicas: &[5, 4], model: UNCLEAN, ..Case::DEFAULT };
    Case { bug, violates: "I9", script, ..base }.verify();
}

/// Removing b3 from the replica set bumps the epoch without changing the leader.
#[test]
fn t07_a_follower_that_ignores_a_new_epoch_of_the_same_leader_stays_behind() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 2)?;
        healthy(simulation)?;
        ensure!(reassign(simulation, &[1, 2])? == 0, "the reassignment failed");
        pass(simulation, 500)?;
        write(simulation, 1, 1, 1)?;
        healthy(simulation)
    };
    Case { bug: HistoricalBug::FollowerIgnoresEpochBump, violates: "L1", script, ..Case::DEFAULT }
        .verify();
}

/// b3 is partitioned from the controller but keeps fetching.
#[test]
fn h10_a_fenced_replica_that_joins_is_in_an_isr() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 1, -1, 2)?;
        healthy(simulation)?;
        simulation.isolate(NodeId(3), Plane::Control);
        simulation.wait_for_isr(TOPIC, 0, &[1, 2])?;
        pass(simulation, 2000)
    };
    Case {
        bug: HistoricalBug::FencedReplicaJoins,
        violates: "I11",
        nodes: 5,
        script,
        ..Case::DEFAULT
    }
    .verify();
}

/// b5 is partitioned and b4 is the only ISR member, so no further fetch arrives.
#[test]
fn h04_a_watermark_that_waits_for_the_next_fetch_waits_for_ever() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 4, -1, 1)?;
        healthy(simulation)?;
        simulation.hold(MessageKind::MetadataResponse, None, Some(NodeId(4)));
        block_replication(simulation, 4, 5);
        write(simulation, 4, 1, 1)?;
        simulation.wait_for_isr(TOPIC, 0, &[4])?;
        until(simulation, "b4 commits", |simulation| offsets(simulation, 4) == (2, 2))
    };
    let bug = HistoricalBug::WatermarkWaitsForNextFetch;
    Case { bug, violates: "I17", nodes: 5, replicas: &[4, 5], script, ..Case::DEFAULT }.verify();
}

/// b5 loses its unsynced records and returns while b4, which has all of them, is down.
#[test]
fn c06_an_unclean_replica_that_stays_eligible_loses_what_was_committed() {
    let script = |simulation: &mut Simulation| {
        write(simulation, 4, -1, 3)?;
        healthy(simulation)?;
        simulation.crash(NodeId(5), CrashKind::LoseUnsynced)?;
        simulation.wait_for_isr(TOPIC, 0, &[4])?;
        simulation.stop_and_wait(NodeId(4))?;
        until_leaderless(simulation)?;
        simulation.start(NodeId(5))?;
        pass(simulation, 3000)?;
        simulation.start(NodeId(4))?;
        healthy(simulation)
    };
    let base = Case { nodes: 5, replicas: &[4, 5], min_isr: 2, model: LOSSY, ..Case::DEFAULT };
    Case { bug: HistoricalBug::UncleanReplicaStaysEligible, violates: "I3", script, ..base }
        .verify();
}

/// Adds a producer that runs one single-batch transaction without retrying the batch.
fn one_transaction(simulation: &mut Simulation) -> Result<u32> {
    let partition = simulation.partition_id(TOPIC, 0)?;
    let settings = TransactionalProducerSettings {
        transactions: 1,
        batches: 1,
        tries: 1,
        aborts_one_in: 0,
        ..TransactionalProducerSettings::default()
    };
    Ok(simulation.add_transactional_producer(vec![partition], settings))
}

fn until_ended(simulation: &mut Simulation, producer: u32, ended: (u64, u64)) -> Result<()> {
    until(simulation, "the transaction to end", |simulation| {
        simulation
            .transactional_producer(producer)
            .is_some_and(|producer| producer.ended() == ended)
    })
}

/// The batch arrives after the producer has abandoned it and aborted the transaction.
#[test]
fn x03_late_batch_starts_a_hanging_transaction() {
    let script = |simulation: &mut Simulation| {
        let late = simulation.hold(MessageKind::Request(ApiKey::Produce), None, None);
        let producer = one_transaction(simulation)?;
        until_ended(simulation, producer, (0, 1))?;
        pass(simulation, 500)?;
        simulation.release(late);
        pass(simulation, 500)?;
        until(simulation, "no transaction is open", Simulation::transactions_are_ended)
    };
    Case { bug: HistoricalBug::UnverifiedTransaction, violates: "L1", script, ..Case::DEFAULT }
        .verify();
}

#[test]
fn x03_unreplicated_marker_does_not_complete_a_transaction() {
    let script = |simulation: &mut Simulation| {
        let producer = one_transaction(simulation)?;
        until_ended(simulation, producer, (1, 0))?;
        pass(simulation, 1000)
    };
    Case {
        bug: HistoricalBug::StableBeforeMarkerIsCommitted,
        violates: "X3",
        script,
        ..Case::DEFAULT
    }
    .verify();
}
