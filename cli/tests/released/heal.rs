//! What each released `heal` method undoes, and what it leaves in place. They differ, and users'
//! tests depend on the differences.

use std::time::Duration;

use anyhow::{Result, ensure};
use protocol::{ApiKey, ErrorCode, NodeId};
use serde_json::json;
use testkit::backend::{Backend, Between, Message, Process, RealBackend, SimBackend};
use testkit::model::{Action, ClientFault, Driver};
use testkit::real::{self, FaultKind, LinkFilter};
use testkit::sim::{MessageClass, Pattern, Plane};

use crate::test_api::{TOPIC, real, simulated, write};

/// Each of these makes an `acks=all` write to three replicas with `min.insync.replicas=3` fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    PartitionOfNode2,
    PartitionOfNode3,
    Latency,
    MessageLoss,
    Hold,
    ClientError,
    Freeze,
    Crash,
    FullDisk,
}

const FAULTS: [Fault; 9] = [
    Fault::PartitionOfNode2,
    Fault::PartitionOfNode3,
    Fault::Latency,
    Fault::MessageLoss,
    Fault::Hold,
    Fault::ClientError,
    Fault::Freeze,
    Fault::Crash,
    Fault::FullDisk,
];

fn produce_error() -> ClientFault {
    ClientFault::error(ErrorCode::NotEnoughReplicas).api("Produce")
}

fn inject(backend: &mut SimBackend, fault: Fault) -> Result<()> {
    match fault {
        Fault::PartitionOfNode2 => backend.cut(2, &[1], Between::Brokers)?,
        Fault::PartitionOfNode3 => backend.cut(3, &[1], Between::Brokers)?,
        Fault::Latency => {
            let all = Pattern { sort: MessageClass::On(Plane::Data), from: None, to: None };
            backend.simulation().network.slow_down(all, Duration::from_secs(3600));
        }
        Fault::MessageLoss => backend.simulation().network.set_loss(1000),
        Fault::Hold => drop(backend.hold(Message::Fetch, Some(2), Some(1))?),
        Fault::ClientError => drop(backend.simulation().inject_client_fault(&produce_error())?),
        Fault::Freeze => backend.freeze(2)?,
        Fault::Crash => backend.kill(2)?,
        Fault::FullDisk => backend.simulation().full_disk(NodeId(2))?,
    }
    Ok(())
}

/// Whether the leader acknowledges a write within `attempts`, which are a second apart.
fn accepts_writes(backend: &mut dyn Backend, attempts: usize) -> Result<bool> {
    for _ in 0..attempts {
        backend.pass(Duration::from_secs(1))?;
        let leader = backend.partition(TOPIC)?.leader;
        let (values, timeout) = (["probe".to_owned()], Duration::from_millis(200));
        if leader > 0 && backend.produce_to(leader, TOPIC, -1, &values, timeout)?.error_code == 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The faults after which `heal` lets a simulated cluster accept writes again.
fn undone_by(heal: impl Fn(&mut SimBackend) -> Result<()>) -> Result<Vec<Fault>> {
    let mut undone = Vec::new();
    for fault in FAULTS {
        let mut backend = simulated()?;
        inject(&mut backend, fault)?;
        ensure!(!accepts_writes(&mut backend, 1)?, "{fault:?} has no effect");
        heal(&mut backend)?;
        if accepts_writes(&mut backend, 10)? {
            undone.push(fault);
        }
    }
    Ok(undone)
}

#[test]
fn simulation_heal_ends_only_the_partition_between_its_two_nodes() -> Result<()> {
    let undone = undone_by(|backend| {
        backend.simulation().heal(NodeId(1), NodeId(2));
        Ok(())
    })?;
    assert_eq!(undone, [Fault::PartitionOfNode2]);
    Ok(())
}

#[test]
fn simulated_backend_heal_leaves_holds_and_client_faults() -> Result<()> {
    assert_eq!(undone_by(Backend::heal)?, FAULTS[..Fault::Hold as usize]);
    Ok(())
}

#[test]
fn simulation_heal_network_also_ends_holds() -> Result<()> {
    let undone = undone_by(|backend| {
        backend.simulation().heal_network();
        Ok(())
    })?;
    assert_eq!(undone, FAULTS[..=Fault::Hold as usize]);
    Ok(())
}

#[test]
fn simulated_heal_action_also_ends_client_faults_but_no_node_fault() -> Result<()> {
    let undone = undone_by(|backend| Ok(backend.perform(&Action::Heal).map(drop)?))?;
    assert_eq!(undone, FAULTS[..=Fault::ClientError as usize]);
    Ok(())
}

#[test]
fn driver_heal_counts_only_the_faults_that_have_an_id() -> Result<()> {
    let mut backend = simulated()?;
    backend.perform(&Action::from_json(json!({ "cut": { "from": 1, "to": 2 } }))?)?;
    inject(&mut backend, Fault::ClientError)?;
    inject(&mut backend, Fault::PartitionOfNode3)?;
    let mut driver = backend.simulation().driver();
    assert_eq!((driver.heal()?, driver.heal()?), (3, 0));
    Ok(())
}

/// Injects each kind of network fault, a client fault and a slow disk. Only the hold affects `TOPIC`.
fn inject_all(backend: &mut RealBackend) -> Result<real::FaultId> {
    let cluster = backend.cluster();
    cluster.cut(2, 3, real::Plane::Data)?;
    cluster.slow(2, 3, Duration::from_millis(1), None)?;
    cluster.drop_messages(real::Message::Request(ApiKey::Fetch), LinkFilter::between(3, 2))?;
    cluster.inject_client_fault(&produce_error().topic("other"))?;
    cluster.slow_disk(3, Duration::from_millis(1))?;
    let hold = cluster.hold(real::Message::Request(ApiKey::Fetch), LinkFilter::between(2, 1))?;
    cluster.wait_for("a held fetch", |cluster| {
        Ok(if cluster.held(hold)? > 0 { Ok(()) } else { Err("none is held".to_owned()) })
    })?;
    Ok(hold)
}

fn active_faults(backend: &mut RealBackend) -> Result<Vec<&'static str>> {
    let name = |fault: real::Fault| match fault.harm {
        FaultKind::Cut => "cut",
        FaultKind::Slow { .. } => "slow",
        FaultKind::Drop(_) => "drop",
        FaultKind::Hold(_) => "hold",
    };
    let mut names: Vec<_> = backend.cluster().faults()?.list().into_iter().map(name).collect();
    names.extend(backend.cluster().client_faults().iter().map(|_| "client"));
    let nodes = backend.snapshot(false)?.nodes;
    names.extend(nodes.iter().filter(|node| node.disk_latency_ms > 0).map(|_| "disk"));
    Ok(names)
}

#[test]
fn real_heal_methods_end_partitions_a_selection_or_all_network_and_client_faults() -> Result<()> {
    let mut backend = real()?;
    let hold = inject_all(&mut backend)?;
    let all = ["cut", "cut", "slow", "drop", "hold", "client", "disk"];
    assert_eq!(active_faults(&mut backend)?, all);

    // Unlike the simulator's, this backend leaves latency too.
    backend.heal()?;
    assert_eq!(active_faults(&mut backend)?, all[2..]);
    assert!(backend.cluster().held(hold)? > 0);

    assert_eq!(backend.cluster().faults()?.heal(|fault| fault.id != hold), 2);
    assert_eq!(active_faults(&mut backend)?, all[4..]);

    backend.cluster().heal()?;
    assert_eq!(active_faults(&mut backend)?, ["disk"]);
    assert_eq!(write(&mut backend, 1, -1, "healed")?.error_code, 0);

    inject_all(&mut backend)?;
    backend.perform(&Action::Heal)?;
    assert_eq!(active_faults(&mut backend)?, ["disk"]);

    backend.freeze(2)?;
    backend.kill(3)?;
    backend.heal()?;
    backend.cluster().heal()?;
    backend.perform(&Action::Heal)?;
    assert_eq!([2, 3].map(|node| backend.process(node)), [Process::IsFrozen, Process::IsDown]);
    Ok(())
}
