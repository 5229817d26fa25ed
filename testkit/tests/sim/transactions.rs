//! Transactions in whole clusters: their coordinators, leaders and producers die, freeze and are late, and readers of
//! committed transactions get all of them and nothing else (X1 to X4).

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::{ApiKey, NodeId};
use testkit::sim::disk::{CallFault, CrashKind, DiskCall, Flaw};
use testkit::sim::{
    ConsumerSettings, Kind, SimConfig, SimTransactor, Simulation, TransactorSettings, log_dir,
};

use crate::support::{TOPIC, cluster_of, marks, until};

const REPLICAS: &[i32] = &[1, 2, 3];

fn small(seed: u64) -> Result<Simulation> {
    cluster_of(SimConfig::new(seed).set("min.insync.replicas", 2), REPLICAS, &[])
}

#[test]
fn transactions_of_both_kinds_are_committed_and_aborted_and_read() -> Result<()> {
    for raises_epoch in [false, true] {
        let mut simulation = small(7)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        let settings = TransactorSettings { raises_epoch, ..TransactorSettings::default() };
        let producer = simulation.add_transactor(vec![partition.clone()], settings);
        let committed = ConsumerSettings { committed: true, ..ConsumerSettings::default() };
        let reader = simulation.add_consumer(partition.clone(), committed);
        simulation.run_for(Duration::from_secs(5))?;
        simulation.quiesce_clients();
        until(&mut simulation, "all transactions ended", |simulation| {
            simulation.producers_are_done() && simulation.transactions_are_ended()
        })?;
        simulation.run_for(Duration::from_secs(1))?;
        let made = simulation.transactor(producer).map(|producer| producer.ended());
        assert!(made.is_some_and(|(committed, aborted)| committed > 10 && aborted > 5), "{made:?}");
        let read = simulation.consumer(reader).map(|reader| reader.records().to_vec());
        assert_eq!(read, simulation.checker().committed_records(&partition).ok());
    }
    Ok(())
}

fn coordinator(simulation: &Simulation) -> Option<NodeId> {
    simulation.partition_image("__transaction_state", 0).map(|image| image.leader)
}

fn ended(simulation: &Simulation, producer: u32) -> (u64, u64) {
    simulation.transactor(producer).map_or((0, 0), SimTransactor::ended)
}

/// The coordinator dies as soon as it has sent its markers, and before it knows that they are written.
#[test]
fn a_decision_outlives_its_coordinator() -> Result<()> {
    let mut simulation = small(3)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let once = TransactorSettings { transactions: 1, aborts_one_in: 0, ..Default::default() };
    let markers = simulation.hold(Kind::Request(ApiKey::WriteTxnMarkers), None, None);
    let producer = simulation.add_transactor(vec![partition.clone()], once);
    until(&mut simulation, "the commit", |simulation| ended(simulation, producer) == (1, 0))?;
    let node = coordinator(&simulation).context("nobody coordinates")?;
    simulation.crash(node, CrashKind::KeepPageCache)?;
    simulation.network.discard(markers);
    until(&mut simulation, "the markers", Simulation::transactions_are_ended)?;
    assert_eq!(simulation.checker().committed_records(&partition)?.len(), 4);
    Ok(())
}

#[test]
fn a_transaction_whose_producer_hangs_is_aborted_when_its_time_is_up() -> Result<()> {
    let mut simulation = small(4)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let slow = TransactorSettings { interval: Duration::from_secs(1), ..Default::default() };
    let producer = simulation.add_transactor(vec![partition.clone()], slow);
    until(&mut simulation, "a transaction", |simulation| marks(simulation, 1).1 > 0)?;
    simulation.hang(producer);
    simulation.run_for(Duration::from_secs(3))?;
    assert!(!simulation.transactions_are_ended(), "its time is four seconds");
    until(&mut simulation, "the abort", Simulation::transactions_are_ended)?;
    assert_eq!(simulation.checker().committed_records(&partition)?, []);
    Ok(())
}

#[test]
fn a_newer_producer_of_the_same_id_fences_the_older_one() -> Result<()> {
    let mut simulation = small(5)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let add = |simulation: &mut Simulation| {
        simulation.add_transactor(vec![partition.clone()], TransactorSettings::default())
    };
    let older = add(&mut simulation);
    until(&mut simulation, "a commit", |simulation| ended(simulation, older).0 > 0)?;
    let newer = add(&mut simulation);
    until(&mut simulation, "another's commit", |simulation| ended(simulation, newer).0 > 0)?;
    let is_fenced = |producer: &SimTransactor| producer.times_fenced() == 1 && producer.is_done();
    until(&mut simulation, "the end of the older one", |simulation| {
        simulation.transactor(older).is_some_and(is_fenced)
    })?;
    assert_eq!(simulation.transactor(newer).map(SimTransactor::times_fenced), Some(0));
    Ok(())
}

/// Seed 100940: a coordinator that could not read its partition led it on, and coordinated nothing for good.
#[test]
fn a_coordinator_that_cannot_read_its_partition_gives_it_up_c08() -> Result<()> {
    for after in 0..4 {
        let mut simulation = small(3)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        let once = TransactorSettings { transactions: 1, ..Default::default() };
        simulation.add_transactor(vec![partition], once);
        simulation.run_for(Duration::from_secs(2))?;
        let image = simulation.partition_image("__transaction_state", 0).context("no topic")?;
        let (first, next) = (image.replicas[0], image.replicas[1]);
        let fault = CallFault {
            call: DiskCall::Read,
            flaw: Flaw::Fails,
            after,
            place: 0,
            folders: log_dir(0),
        };
        simulation.node(next).disk.fail_call(fault);
        simulation.stop_and_wait(first)?;
        simulation.run_for(Duration::from_secs(1))?;
        let has_failed = simulation.node(next).disk.end_call_fault().is_some();
        assert!(has_failed || after > 0, "loading reads");
        assert_eq!(simulation.node(next).running().is_none(), has_failed, "read number {after}");
    }
    Ok(())
}
