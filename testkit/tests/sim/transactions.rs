//! Transactions under coordinator and producer failures. `read_committed` consumers must see
//! exactly the committed records (INV-X1 to INV-X4).

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::{ApiKey, NodeId};
use testkit::sim::disk::{CrashKind, IoFaultKind, IoOperation, OneShotFault};
use testkit::sim::{
    ConsumerSettings, MessageKind, SimSetup, SimTransactionalProducer, Simulation,
    TransactionalProducerSettings, log_dir,
};

use crate::support::{TOPIC, cluster_of, offsets, until};

const REPLICAS: &[i32] = &[1, 2, 3];

fn small(seed: u64) -> Result<Simulation> {
    cluster_of(SimSetup::new(seed).set("min.insync.replicas", 2), REPLICAS, &[])
}

#[test]
fn both_transaction_versions_commit_abort_and_are_read_correctly() -> Result<()> {
    for raises_epoch in [false, true] {
        let mut simulation = small(7)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        let settings = TransactionalProducerSettings {
            raises_epoch,
            ..TransactionalProducerSettings::default()
        };
        let producer = simulation.add_transactional_producer(vec![partition.clone()], settings);
        let committed = ConsumerSettings { committed: true, ..ConsumerSettings::default() };
        let reader = simulation.add_consumer(partition.clone(), committed);
        simulation.run_for(Duration::from_secs(5))?;
        simulation.quiesce_clients();
        until(&mut simulation, "all transactions ended", |simulation| {
            simulation.producers_are_done() && simulation.transactions_are_ended()
        })?;
        simulation.run_for(Duration::from_secs(1))?;
        let made = simulation.transactional_producer(producer).map(|producer| producer.ended());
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
    simulation.transactional_producer(producer).map_or((0, 0), SimTransactionalProducer::ended)
}

/// The coordinator crashes after sending its markers, before they are written.
#[test]
fn commit_survives_a_coordinator_crash() -> Result<()> {
    let mut simulation = small(3)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let once =
        TransactionalProducerSettings { transactions: 1, aborts_one_in: 0, ..Default::default() };
    let markers = simulation.hold(MessageKind::Request(ApiKey::WriteTxnMarkers), None, None);
    let producer = simulation.add_transactional_producer(vec![partition.clone()], once);
    until(&mut simulation, "the commit", |simulation| ended(simulation, producer) == (1, 0))?;
    let node = coordinator(&simulation).context("no transaction coordinator")?;
    simulation.crash(node, CrashKind::KeepPageCache)?;
    simulation.network.discard(markers);
    until(&mut simulation, "the markers", Simulation::transactions_are_ended)?;
    assert_eq!(simulation.checker().committed_records(&partition)?.len(), 4);
    Ok(())
}

#[test]
fn transaction_of_a_hung_producer_is_aborted_on_timeout() -> Result<()> {
    let mut simulation = small(4)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let slow =
        TransactionalProducerSettings { interval: Duration::from_secs(1), ..Default::default() };
    let producer = simulation.add_transactional_producer(vec![partition.clone()], slow);
    until(&mut simulation, "a transaction", |simulation| offsets(simulation, 1).1 > 0)?;
    simulation.hang(producer);
    simulation.run_for(Duration::from_secs(3))?;
    assert!(!simulation.transactions_are_ended(), "the transaction timeout is four seconds");
    until(&mut simulation, "the abort", Simulation::transactions_are_ended)?;
    assert_eq!(simulation.checker().committed_records(&partition)?, []);
    Ok(())
}

#[test]
fn a_newer_producer_of_the_same_id_fences_the_older_one() -> Result<()> {
    let mut simulation = small(5)?;
    let partition = simulation.partition_id(TOPIC, 0)?;
    let add = |simulation: &mut Simulation| {
        simulation.add_transactional_producer(
            vec![partition.clone()],
            TransactionalProducerSettings::default(),
        )
    };
    let older = add(&mut simulation);
    until(&mut simulation, "a commit", |simulation| ended(simulation, older).0 > 0)?;
    let newer = add(&mut simulation);
    until(&mut simulation, "the newer producer's commit", |simulation| {
        ended(simulation, newer).0 > 0
    })?;
    let is_fenced =
        |producer: &SimTransactionalProducer| producer.times_fenced() == 1 && producer.is_done();
    until(&mut simulation, "the older producer to be fenced", |simulation| {
        simulation.transactional_producer(older).is_some_and(is_fenced)
    })?;
    assert_eq!(
        simulation.transactional_producer(newer).map(SimTransactionalProducer::times_fenced),
        Some(0)
    );
    Ok(())
}

/// A broker that kept leading a partition it failed to load would leave its transactions without a
/// coordinator forever.
#[test]
fn coordinator_that_cannot_load_its_partition_loses_leadership_c08() -> Result<()> {
    for after in 0..4 {
        let mut simulation = small(3)?;
        let partition = simulation.partition_id(TOPIC, 0)?;
        let once = TransactionalProducerSettings { transactions: 1, ..Default::default() };
        simulation.add_transactional_producer(vec![partition], once);
        simulation.run_for(Duration::from_secs(2))?;
        let image = simulation.partition_image("__transaction_state", 0).context("no topic")?;
        let (first, next) = (image.replicas[0], image.replicas[1]);
        let fault = OneShotFault::new(IoOperation::Read, IoFaultKind::Fails, after, 0, log_dir(0));
        simulation.node(next).disk.inject_fault(fault);
        simulation.stop_and_wait(first)?;
        simulation.run_for(Duration::from_secs(1))?;
        let has_failed = simulation.node(next).disk.end_call_fault().is_some();
        assert!(has_failed || after > 0, "loading should read the log");
        assert_eq!(simulation.node(next).running().is_none(), has_failed, "read number {after}");
    }
    Ok(())
}
