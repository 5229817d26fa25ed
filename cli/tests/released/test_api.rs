//! The behaviour of the released test APIs: `Simulation`, `Cluster`, `Backend` and actions.

use std::time::Duration;

use anyhow::Result;
use protocol::{ErrorCode, NodeId};
use serde_json::{Value, json};
use testkit::backend::{
    Backend, Capability, ClusterRequirements, Message, Process, RealBackend, SimBackend, Written,
};
use testkit::model::{Action, Error, ErrorKind, Outcome};
use testkit::real::Cluster;
use testkit::sim::disk::CrashKind;

use crate::{TIMEOUT, retry};

pub(crate) const TOPIC: &str = "t";

fn with_topic<B: Backend>(mut backend: B) -> Result<B> {
    backend.create_topic(TOPIC, &[1, 2, 3], &[("min.insync.replicas", "3")])?;
    Ok(backend)
}

pub(crate) fn simulated() -> Result<SimBackend> {
    with_topic(SimBackend::start(ClusterRequirements::nodes(3), 1)?)
}

/// The timeouts are long, so that a busy machine causes no election or ISR change.
pub(crate) fn real() -> Result<RealBackend> {
    let builder = Cluster::builder().in_one_process().controllers(1).with_faults(true);
    let builder = builder.set("broker.session.timeout.ms", 60_000);
    with_topic(RealBackend::on(builder.set("replica.lag.time.max.ms", 60_000).start()?))
}

pub(crate) fn write(backend: &mut dyn Backend, to: i32, acks: i16, value: &str) -> Result<Written> {
    backend.produce_to(to, TOPIC, acks, &[value.to_owned()], TIMEOUT)
}

fn values(records: Vec<(i64, String)>) -> Vec<String> {
    records.into_iter().map(|(_, value)| value).collect()
}

fn perform(backend: &mut dyn Backend, action: Value) -> Result<Outcome, Error> {
    backend.perform(&Action::from_json(action)?)
}

/// Kafka errors are data, a hold delays the commit, and only `read_replica` sees past it.
fn check_records_and_holds(backend: &mut dyn Backend) -> Result<()> {
    assert_eq!(write(backend, 1, -1, "a")?, Written { error_code: 0, base_offset: 0 });
    assert_eq!(write(backend, 2, -1, "x")?.error_code, ErrorCode::NotLeaderOrFollower.code());
    let hold = backend.hold(Message::Fetch, Some(2), Some(1))?;
    backend.wait("a fetch is held", &mut |backend| backend.held(hold) > 0)?;
    assert_eq!(write(backend, 1, 1, "b")?.base_offset, 1);
    assert_eq!(values(backend.read_all(TOPIC)?), ["a"]);
    assert_eq!(values(backend.read_replica(1, TOPIC)?), ["a", "b"]);
    let leader = backend.replica(1, TOPIC)?;
    assert_eq!((leader.leads, leader.high_watermark, leader.log_end), (true, 1, 2));
    backend.release(hold, false)?;
    assert_eq!(backend.held(hold), 0);
    backend.wait("b is committed", &mut |backend| {
        backend.read_all(TOPIC).is_ok_and(|records| values(records) == ["a", "b"])
    })
}

/// An action reports what it did, and an illegal one fails with a kind and changes nothing.
fn check_actions(backend: &mut dyn Backend) -> Result<()> {
    let produced = perform(backend, json!({ "produce": { "topic": TOPIC, "values": ["c"] } }))?;
    assert_eq!(produced.offset, Some(2));
    let cut = perform(backend, json!({ "cut": { "from": 2, "to": 3, "plane": "data" } }))?;
    assert_eq!(cut.fault_ids.len(), 2);
    backend.perform(&Action::release(cut.fault_ids[0]))?;
    for (action, kind) in [
        (json!({ "release": { "id": cut.fault_ids[0] } }), ErrorKind::NotFound),
        (json!({ "kill": 9 }), ErrorKind::NotFound),
        (json!({ "start": 1 }), ErrorKind::WrongState),
        (json!({ "thaw": 1 }), ErrorKind::WrongState),
        (json!({ "hold": { "message": "Produce" } }), ErrorKind::Invalid),
        (json!({ "expect": { "topic": TOPIC, "leader": 2 } }), ErrorKind::ExpectationFailed),
        (json!({ "wait": { "topic": TOPIC, "leader": 2, "timeout_ms": 1 } }), ErrorKind::Timeout),
    ] {
        let result = perform(backend, action.clone());
        assert_eq!(result.map(drop).map_err(|error| error.kind), Err(kind), "{action}");
    }
    backend.perform(&Action::Heal)?;
    assert_eq!(perform(backend, json!({ "freeze": "leader:t" }))?.node, Some(1));
    assert_eq!(backend.process(1), Process::IsFrozen);
    backend.thaw(1)?;
    assert_eq!(backend.process(1), Process::Runs);
    Ok(())
}

/// `stop` returns once leadership has moved and the node has exited, and a restart keeps the log.
fn check_lifecycle(backend: &mut dyn Backend) -> Result<()> {
    assert!(backend.start(1).is_err());
    backend.stop(1)?;
    assert_eq!(backend.process(1), Process::IsDown);
    assert!(backend.kill(1).is_err() && backend.stop(1).is_err());
    perform(backend, json!({ "wait": { "topic": TOPIC, "leader": 2, "isr": [2, 3] } }))?;
    backend.start(1)?;
    perform(backend, json!({ "wait": { "topic": TOPIC, "isr": [1, 2, 3] } }))?;
    assert_eq!(values(backend.read_replica(1, TOPIC)?), ["a", "b", "c"]);
    backend.kill(3)?;
    assert_eq!(backend.process(3), Process::IsDown);
    Ok(())
}

fn check_shared_behaviour(backend: &mut dyn Backend) -> Result<()> {
    check_records_and_holds(backend)?;
    check_actions(backend)?;
    check_lifecycle(backend)
}

fn missing_capabilities(backend: &dyn Backend) -> Vec<Capability> {
    use Capability::*;
    let faults = [Cut, Hold, FailDisk, LosePower];
    let others = [AskController, Events, ExactMoments, Connections, ChangeVoters];
    faults.into_iter().chain(others).filter(|capability| !backend.can(*capability)).collect()
}

#[test]
fn simulated_backend_behaves_as_released() -> Result<()> {
    let mut backend = simulated()?;
    assert_eq!((backend.name(), backend.nodes()), ("simulated", vec![1, 2, 3]));
    assert_eq!(missing_capabilities(&backend), [Capability::Connections]);
    check_shared_behaviour(&mut backend)?;
    // Unlike a real cluster, the simulator ignores these in the wrong state.
    backend.thaw(1)?;
    backend.freeze(3)?;
    assert_eq!([1, 3].map(|node| backend.process(node)), [Process::Runs, Process::IsDown]);
    backend.check()
}

#[test]
fn real_backend_behaves_as_released() -> Result<()> {
    use Capability::{AskController, ChangeVoters, Events, ExactMoments};
    let mut backend = real()?;
    assert_eq!((backend.name(), backend.nodes()), ("real", vec![1, 2, 3, 3000]));
    assert_eq!(missing_capabilities(&backend), [AskController, Events, ExactMoments, ChangeVoters]);
    assert!(backend.hold(Message::Vote, None, None).is_err());
    check_shared_behaviour(&mut backend)?;
    assert!(backend.thaw(1).is_err() && backend.freeze(3).is_err());
    Ok(())
}

#[test]
fn cluster_has_no_network_faults_by_default_and_cleans_up_when_dropped() -> Result<()> {
    let mut cluster = Cluster::builder().brokers(1).in_one_process().start()?;
    assert!(!cluster.can_cut() && cluster.faults().is_err());
    cluster.heal()?;
    cluster.kill(1)?;
    assert!(cluster.client(1).is_err());
    let data = cluster.data_dir(1);
    assert!(data.join("meta.properties").exists());
    drop(cluster);
    retry(|| if data.exists() { anyhow::bail!("{} is left", data.display()) } else { Ok(()) });
    Ok(())
}

#[test]
fn simulation_stop_only_begins_the_shutdown_and_faults_take_no_time() -> Result<()> {
    let mut backend = simulated()?;
    let simulation = backend.simulation();
    let (began, [one, two]) = (simulation.now(), [1, 2].map(NodeId));
    simulation.stop(one)?;
    assert!(simulation.node(one).running().is_some());
    simulation.crash(two, CrashKind::KeepPageCache)?;
    simulation.start(two)?;
    assert_eq!(simulation.now(), began);
    simulation.run_for(Duration::from_secs(20))?;
    assert_eq!(simulation.now(), began + Duration::from_secs(20));
    assert!(simulation.node(one).running().is_none());
    assert!(simulation.run_until("nothing", Duration::from_secs(1), |_| false).is_err());
    Ok(())
}
