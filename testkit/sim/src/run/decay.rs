//! What runs do to disks and clocks, and how it ends.
//!
//! A disk that is full or fails loses nothing that it had: the broker ends when it has no log directory left,
//! as the real host does, and is started again when the disk is mended. A flipped bit lies within what a
//! batch's checksum covers, so that whoever reads the batch can tell; the broker itself does not look before
//! it serves (Kafka does not either): followers and consumers must not take such bytes. Nobody repairs
//! them: the disk is replaced by an empty one, which is claimed under the condition of a machine that
//! loses data (`Run::may_lose`).

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;

use super::super::disk::{CrashKind, checked_bytes};
use super::super::node::log_dir;
use super::event::Act;
use super::perform::Undo;
use super::{Run, TOPIC};

impl Run<'_> {
    pub(super) fn harm_disk(&mut self, node: NodeId, act: &Act) -> Result<()> {
        let at = self.simulation.node(node);
        match act {
            Act::DriftClock { millionths, lasts, .. } => {
                at.clock.drift(*millionths);
                self.tell(format!("clock of {node} drifts by {millionths} of a million"));
                self.later(*lasts, Undo::EndDrift(node));
            }
            Act::SlowDisk { each, lasts, .. } => {
                at.disk.set_slow(*each);
                self.tell(format!("disk of {node} takes {each:?} per change"));
                self.later(*lasts, Undo::EndSlowDisk(node));
            }
            Act::BreakDisk { full, lasts, .. } if at.running().is_some() => {
                if *full {
                    at.disk.set_full(true);
                } else {
                    at.disk.fail_folder(&log_dir(0));
                }
                self.tell(format!("disk of {node} {}", if *full { "is full" } else { "fails" }));
                self.later(*lasts, Undo::MendDisk(node));
            }
            Act::FailCall { fault, lasts, .. } => self.fail_call(node, fault, *lasts),
            Act::FlipBit { place, lasts, .. }
                if self.may_lose(node) && !self.could_go_on_alone(node) =>
            {
                self.flip_bit(node, *place, *lasts)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// A leader's batch that followers lack cannot be copied once a bit of it has flipped. Under
    /// min.insync.replicas of 1 the leader goes on alone then, and all that it commits goes with its disk.
    fn could_go_on_alone(&self, node: NodeId) -> bool {
        let mut replicas =
            (0..self.partitions()).filter_map(|index| self.simulation.replica(node, TOPIC, index));
        self.min_isr == 1
            && replicas.any(|facts| facts.is_leader && facts.high_watermark < facts.log_end)
    }

    fn flip_bit(&mut self, node: NodeId, place: u64, lasts: Duration) -> Result<()> {
        let disk = self.simulation.node(node).disk.clone();
        let mut places = Vec::new();
        for (path, bytes) in disk.files(Path::new(&log_dir(0)), ".log") {
            if path.to_string_lossy().contains(&format!("/{TOPIC}-")) {
                places.extend(checked_bytes(&bytes).map(|at| (path.clone(), at)));
            }
        }
        if places.is_empty() {
            return Ok(());
        }
        let (path, byte) = &places[place as usize % places.len()];
        disk.flip_bit(path, *byte, (place >> 32) as u8)?;
        self.tell(format!("a bit flips at {node}: byte {byte} of {}", path.display()));
        self.recovering = Some(node);
        self.decayed = Some(node);
        self.later(lasts, Undo::ReplaceDisk(node));
        Ok(())
    }

    pub(super) fn undo_at_disk(&mut self, undo: Undo) -> Result<()> {
        match undo {
            Undo::EndDrift(node) => self.simulation.node(node).clock.drift(0),
            Undo::EndSlowDisk(node) => self.simulation.node(node).disk.set_slow(Duration::ZERO),
            Undo::MendDisk(node) => {
                self.simulation.node(node).disk.heal();
                self.tell(format!("disk of {node} is mended"));
                // It may have failed unnoticed so far, or in part.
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

    /// Puts an empty disk in the place of one that decayed.
    pub(super) fn replace_disk(&mut self, node: NodeId) -> Result<()> {
        self.tell(format!("disk of {node} is replaced"));
        if self.simulation.node(node).running().is_some() {
            self.simulation.crash(node, CrashKind::KeepPageCache)?;
        }
        self.simulation.node(node).disk.replace();
        self.decayed = None;
        self.simulation.start(node)
    }
}
