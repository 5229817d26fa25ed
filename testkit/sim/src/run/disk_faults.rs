//! Injects and repairs disk faults and clock drift in random runs.
//!
//! A full or failed disk keeps its data. The broker exits when it has no log directory left, as on
//! the real host, and is restarted after the repair.
//!
//! Bit flips hit only bytes protected by a batch CRC. Like Kafka, the broker serves batches without
//! checking them, so followers and consumers must reject them. The disk is later replaced by an
//! empty one, so a flip has the same preconditions as any other data loss (`Run::may_lose`).

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;

use super::event::Action;
use super::perform::Undo;
use super::{Run, TOPIC};
use crate::disk::{CrashKind, crc_protected_positions};
use crate::node::log_dir;

impl Run<'_> {
    pub(super) fn inject_disk_or_clock_fault(
        &mut self,
        node: NodeId,
        action: &Action,
    ) -> Result<()> {
        let at = self.simulation.node(node);
        match action {
            Action::DriftClock { millionths, lasts, .. } => {
                at.clock.drift(*millionths);
                self.log(format!("clock of {node} drifts by {millionths} ppm"));
                self.schedule_undo(*lasts, Undo::EndDrift(node));
            }
            Action::SlowDisk { each, lasts, .. } => {
                at.disk.set_slow(*each);
                self.log(format!("disk of node {node} takes {each:?} per write"));
                self.schedule_undo(*lasts, Undo::EndSlowDisk(node));
            }
            Action::StallSyncs { each, lasts, .. } => {
                self.simulation.stall_syncs(node, *each);
                self.log(format!("disk of node {node} takes {each:?} per sync"));
                self.schedule_undo(*lasts, Undo::EndStall(node));
            }
            Action::BreakDisk { full, lasts, .. } if at.running().is_some() => {
                if *full {
                    at.disk.set_full(true);
                } else {
                    at.disk.fail_dir(&log_dir(0));
                }
                self.log(format!(
                    "disk of node {node} {}",
                    if *full { "is full" } else { "fails" }
                ));
                self.schedule_undo(*lasts, Undo::RepairDisk(node));
            }
            Action::FailIo { fault, lasts, .. } => self.arm_io_fault(node, fault, *lasts),
            Action::FlipBit { selector, lasts, .. }
                if self.may_lose(node) && !self.could_commit_alone(node) =>
            {
                self.flip_bit(node, *selector, *lasts)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the node could end up committing alone. A corrupt batch that followers lack cannot
    /// be replicated. With `min.insync.replicas=1` the leader then shrinks the ISR to itself, and
    /// everything it commits is lost with its disk.
    fn could_commit_alone(&self, node: NodeId) -> bool {
        let mut replicas =
            (0..self.partitions()).filter_map(|index| self.simulation.replica(node, TOPIC, index));
        self.min_isr == 1
            && replicas.any(|facts| facts.is_leader && facts.high_watermark < facts.log_end)
    }

    fn flip_bit(&mut self, node: NodeId, selector: u64, lasts: Duration) -> Result<()> {
        let disk = self.simulation.node(node).disk.clone();
        let mut positions = Vec::new();
        for (path, bytes) in disk.files(Path::new(&log_dir(0)), ".log") {
            if path.to_string_lossy().contains(&format!("/{TOPIC}-")) {
                positions.extend(crc_protected_positions(&bytes).map(|at| (path.clone(), at)));
            }
        }
        if positions.is_empty() {
            return Ok(());
        }
        let (path, byte) = &positions[(selector % positions.len() as u64) as usize];
        disk.flip_bit(path, *byte, (selector >> 32) as u8)?;
        self.log(format!("bit flip on {node}: byte {byte} of {}", path.display()));
        self.recovering = Some(node);
        self.corrupted = Some(node);
        self.schedule_undo(lasts, Undo::ReplaceDisk(node));
        Ok(())
    }

    pub(super) fn undo_disk_or_clock_fault(&mut self, undo: Undo) -> Result<()> {
        match undo {
            Undo::EndDrift(node) => self.simulation.node(node).clock.drift(0),
            Undo::EndSlowDisk(node) => self.simulation.node(node).disk.set_slow(Duration::ZERO),
            Undo::EndStall(node) => self.simulation.stall_syncs(node, Duration::ZERO),
            Undo::RepairDisk(node) => {
                self.simulation.node(node).disk.heal();
                self.log(format!("disk of node {node} is repaired"));
                // The broker may still be running if it has not hit the fault, or only in part.
                if self.simulation.node(node).running().is_some() {
                    self.simulation.crash(node, CrashKind::KeepPageCache)?;
                }
                self.simulation.start(node)?;
            }
            Undo::ReplaceDisk(node) => self.replace_disk(node)?,
            _ => {}
        }
        Ok(())
    }

    /// Replaces a corrupt disk with an empty one.
    pub(super) fn replace_disk(&mut self, node: NodeId) -> Result<()> {
        self.log(format!("disk of node {node} is replaced"));
        if self.simulation.node(node).running().is_some() {
            self.simulation.crash(node, CrashKind::KeepPageCache)?;
        }
        self.simulation.wipe_disk(node)?;
        self.corrupted = None;
        self.simulation.start(node)
    }
}
