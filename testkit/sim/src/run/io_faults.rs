//! One-shot I/O faults, injected in half of all runs. They use a separate RNG and are numbered
//! after the other events, so enabling them leaves those events unchanged.
//!
//! - A failed operation or torn write loses no acknowledged data. The broker fails its log
//!   directory, exits and recovers on restart. It counts as a crash from the moment the fault is
//!   armed.
//! - A corrupt read loses nothing. It affects only record bytes, so the receiver detects it by CRC
//!   and fetches again, and the log cleaner skips the log. A pending fault is disarmed when the
//!   process exits, because log recovery would truncate there, which is a data loss.
//! - A corrupt write is treated like bit rot (`disk_faults.rs`): the disk is replaced later, under
//!   the preconditions for data loss. A batch corrupted on the leader can never be replicated, so
//!   leaders are exempt with `min.insync.replicas=1`: they would commit alone and lose those
//!   records with the disk.

use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;

use super::event::{Action, Event, Target};
use super::perform::Undo;
use super::plan::SimPlan;
use super::{Run, TOPIC};
use crate::disk::{CrashKind, IoFaultKind, IoOperation, OneShotFault};
use crate::node::log_dir;
use crate::random::SimRandom;

const CALLS: [IoOperation; 6] = [
    IoOperation::Open,
    IoOperation::Read,
    IoOperation::Write,
    IoOperation::Write,
    IoOperation::Sync,
    IoOperation::Rename,
];

impl SimPlan {
    /// Adds I/O faults to a run's events.
    pub(super) fn add_io_faults(&self, seed: u64, events: &mut Vec<Event>) {
        let mut random = SimRandom::new(seed ^ 0xd15c_ca11);
        if !self.faults.single_calls || random.one_in(2) {
            return;
        }
        let mut actions = Vec::new();
        let mut at = Duration::ZERO;
        loop {
            at += Duration::from_millis(random.between(200, 2500));
            if at >= self.duration {
                break;
            }
            actions.push((at, self.io_fault(&mut random)));
        }
        Event::merge(events, actions);
    }

    fn io_fault(&self, random: &mut SimRandom) -> Action {
        let partition = random.below(self.busy_partitions() as u64) as i32;
        let target = match random.below(3) {
            0 => Target::Leader(partition),
            1 => Target::Follower(partition, random.below(2) as usize),
            _ => Target::Node(random.between(1, 4) as i32),
        };
        let may_corrupt_disk = self.faults.bit_flips && self.faults.lossy_crashes;
        let fault = draw(random, may_corrupt_disk, &format!("{}/{TOPIC}-", log_dir(0).display()));
        Action::FailIo { target, fault, lasts: Duration::from_millis(random.between(100, 3000)) }
    }
}

/// A random I/O fault. It flips bits only in the segments whose path starts with `path_prefix`.
pub(super) fn draw(
    random: &mut SimRandom,
    may_corrupt_disk: bool,
    path_prefix: &str,
) -> OneShotFault {
    let call = *random.choose(&CALLS).unwrap_or(&IoOperation::Write);
    let mut kinds = vec![IoFaultKind::Fails];
    if call == IoOperation::Write {
        kinds.push(IoFaultKind::IsTorn);
    }
    if call == IoOperation::Read || call == IoOperation::Write && may_corrupt_disk {
        kinds.push(IoFaultKind::FlipsABit);
    }
    let kind = *random.choose(&kinds).unwrap_or(&IoFaultKind::Fails);
    let after = if random.one_in(2) { random.below(3) } else { random.below(40) };
    OneShotFault::new(call, kind, after, random.next_u64(), path_prefix)
}

impl Run<'_> {
    /// Arms an I/O fault on a running node, if the fault model allows it.
    pub(super) fn arm_io_fault(&mut self, node: NodeId, fault: &OneShotFault, lasts: Duration) {
        let OneShotFault { operation: call, kind, after, .. } = fault;
        let flips_bit = *kind == IoFaultKind::FlipsABit;
        let corrupts_disk = flips_bit && *call == IoOperation::Write;
        let runs = self.simulation.node(node).running().is_some();
        if !runs || corrupts_disk && !self.may_corrupt_disk(node) {
            return;
        }
        self.simulation.node(node).disk.inject_fault(fault.clone());
        self.log(format!("arm {} on {node} after {after} {call:?} operations", describe(*kind)));
        if corrupts_disk {
            self.recovering = Some(node);
            self.corrupted = Some(node);
            self.schedule_undo(lasts, Undo::ReplaceDisk(node));
        } else {
            self.schedule_undo(lasts, Undo::EndCallFault(node));
        }
    }

    fn may_corrupt_disk(&self, node: NodeId) -> bool {
        let mut partitions = self.simulation.cluster().partitions();
        let leads_nothing = partitions.all(|(_, _, image)| image.leader != node);
        self.corrupted.is_none() && self.may_lose(node) && (self.min_isr > 1 || leads_nothing)
    }

    /// Clears the I/O fault and restarts the broker if it exited. A broker that is still running
    /// must satisfy the invariants like any other.
    pub(super) fn end_call_fault(&mut self, node: NodeId) -> Result<()> {
        let triggered = self.simulation.node(node).disk.end_call_fault();
        if let Some(kind) = triggered {
            self.log(format!("node {node} hit {}", describe(kind)));
        }
        self.kill_if_dir_is_offline(node)?;
        self.undo(Undo::Start(node))
    }

    /// A broker with another log directory outlives a failed one, which only a restart brings back (C08).
    pub(super) fn kill_if_dir_is_offline(&mut self, node: NodeId) -> Result<()> {
        let logs =
            self.simulation.node(node).running().map(|process| process.broker.replicas.logs());
        if logs.is_some_and(|logs| !logs.offline_dirs().is_empty() && !logs.have_all_dirs_failed())
        {
            self.log(format!("kill {node}, which has an offline log directory"));
            self.simulation.crash(node, CrashKind::KeepPageCache)?;
            self.simulation.node(node).remove_unrepaired_files()?;
        }
        Ok(())
    }
}

/// Describes an I/O fault for the event log.
pub(super) fn describe(kind: IoFaultKind) -> &'static str {
    match kind {
        IoFaultKind::Fails => "an I/O error",
        IoFaultKind::IsTorn => "a torn write",
        IoFaultKind::FlipsABit => "silent corruption",
    }
}
