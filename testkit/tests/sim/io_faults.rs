//! Scripted I/O faults: corrupt reads and torn writes.

use std::time::Duration;

use protocol::NodeId;
use testkit::sim::disk::{IoFaultKind, IoOperation, OneShotFault};
use testkit::sim::log_dir;

use crate::support::{TOPIC, cluster, healthy, write};

/// A fault on the next operation of this kind.
fn one(call: IoOperation, kind: IoFaultKind) -> OneShotFault {
    OneShotFault::new(call, kind, 0, 7, format!("{}/{TOPIC}-", log_dir(0).display()))
}

#[test]
fn follower_rejects_a_corrupt_read_and_fetches_again() {
    let mut simulation = cluster(2, &[1, 2], &[], &[]).expect("a cluster");
    simulation.node(NodeId(1)).disk.inject_fault(one(IoOperation::Read, IoFaultKind::FlipsABit));
    write(&mut simulation, 1, -1, 3).expect("acknowledged by both");
    let triggered = simulation.node(NodeId(1)).disk.end_call_fault();
    assert_eq!(triggered, Some(IoFaultKind::FlipsABit));
    healthy(&mut simulation).expect("equal logs");
}

#[test]
fn torn_write_stops_the_broker_and_restart_recovers_earlier_records_c08() {
    let settings = [("min.insync.replicas", "1")];
    let mut simulation = cluster(2, &[1, 2], &[], &settings).expect("a cluster");
    write(&mut simulation, 1, -1, 3).expect("acknowledged by both");
    simulation.node(NodeId(2)).disk.inject_fault(one(IoOperation::Write, IoFaultKind::IsTorn));
    write(&mut simulation, 1, 1, 1).expect("acknowledged by the leader");
    simulation
        .run_until("the broker to exit", Duration::from_secs(20), |simulation| {
            simulation.node(NodeId(2)).running().is_none()
        })
        .expect("its only log directory has failed");
    assert_eq!(simulation.node(NodeId(2)).disk.end_call_fault(), Some(IoFaultKind::IsTorn));
    simulation.start(NodeId(2)).expect("started");
    healthy(&mut simulation).expect("nothing is lost");
}

/// With `flush.messages=1` an acknowledgement waits for the slow sync, but other requests do not.
#[test]
fn a_stalled_sync_delays_only_the_acknowledgement() -> anyhow::Result<()> {
    use std::time::Duration;

    use crate::support::{cluster, list_offset, produced, send, write};

    let stall = Duration::from_secs(1);
    let mut simulation = cluster(3, &[1], &[("flush.messages", "1")], &[])?;
    write(&mut simulation, 1, -1, 1)?;
    simulation.stall_syncs(protocol::NodeId(1), stall);
    simulation.run_for(stall * 3)?;
    let start = simulation.now();
    let sent = send(&mut simulation, 1, -1, &["slow"])?;
    simulation.run_for(stall / 10)?;
    assert_eq!(list_offset(&mut simulation, 1, 7, -1, -1)?, (0, 1));
    assert!(simulation.now().since(start) < stall / 4);
    assert_eq!(produced(&mut simulation, sent)?, (0, 1));
    assert!(simulation.now().since(start) >= stall);
    Ok(())
}

/// The batch CRC does not cover the base offset.
#[test]
fn d02_a_corrupt_base_offset_does_not_spread_to_a_follower() -> anyhow::Result<()> {
    const BASE_OFFSET_LOW_BYTE: usize = 7;
    let mut simulation = cluster(3, &[1, 2], &[("min.insync.replicas", "1")], &[])?;
    simulation.stop_and_wait(NodeId(2))?;
    write(&mut simulation, 1, -1, 1)?;
    let disk = simulation.node(NodeId(1)).disk.clone();
    let segments = disk.files(&log_dir(0).join(format!("{TOPIC}-0")), ".log");
    disk.flip_bit(&segments[0].0, BASE_OFFSET_LOW_BYTE, 2)?;
    simulation.start(NodeId(2))?;
    simulation.run_for(Duration::from_secs(2))?;
    assert_eq!(crate::support::offsets(&simulation, 2), (0, 0));
    let snapshot = simulation.snapshot(false);
    assert_eq!(snapshot.topics[0].partitions[0].replicas[0].damaged_from, Some(0));
    Ok(())
}
