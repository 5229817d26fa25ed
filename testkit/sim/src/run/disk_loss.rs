//! Wiped, restored and stalled disks in random runs. These events use a separate RNG and are
//! numbered last, so enabling them leaves the other events unchanged.
//!
//! One node loses its data, alone or during an outage of the whole cluster, after a crash or a
//! clean shutdown. The loss happens only if another replica has every committed record, and the
//! cluster must then keep them all (C09).
//!
//! The controller can tell that a disk was wiped, so the nodes restart in any order and any fault
//! that loses no data may follow. A restored copy can look like a crash. It is detected only by
//! comparing logs, so the other nodes must be reachable when it starts.

use std::time::Duration;

use anyhow::Result;
use protocol::{NodeId, Offset};

use super::event::{Action, Event, Target};
use super::operations::Risk;
use super::perform::Undo;
use super::{FaultPattern, Run, SimPlan, TOPIC};
use crate::disk::CrashKind;
use crate::file_damage::FileDamage;
use crate::node::log_dir;
use crate::random::SimRandom;

/// A controlled shutdown that takes longer than this ends in a kill.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);

/// What a node loses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// Its log directories.
    Wipe,
    /// Its log directories and its metadata log (Q08).
    WipeNode,
    /// The directory of this partition. The directory id and the clean shutdown marker remain.
    DeleteLog(i32),
    /// Everything written since the last backup.
    Restore,
    /// Some files of a tiered partition, or their ends. They cost the replica records only `with_records`.
    Files { partition: i32, with_records: bool, seed: u64 },
    /// One file of any kind is damaged. If the node `is_running`, no process ends.
    OneFile { damage: FileDamage, is_running: bool, seed: u64 },
    /// The last entry of its metadata log is damaged, which looks like a torn write (Q08).
    LastMetadataEntry,
}

/// A node's loss of data, and the downtime around it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskLoss {
    pub(crate) target: Target,
    pub(crate) loss: Loss,
    /// Whether nodes shut down cleanly instead of being killed.
    pub(crate) is_clean: bool,
    pub(crate) down: Duration,
    /// The downtimes of the other two nodes, if the whole cluster goes down.
    pub(crate) outage: Option<[Duration; 2]>,
}

impl std::fmt::Display for DiskLoss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let DiskLoss { target, down, .. } = self;
        if let Loss::OneFile { damage, is_running: true, .. } = self.loss {
            return write!(f, "a file of {target} is {damage}");
        }
        f.write_str(if self.is_clean { "stop " } else { "kill " })?;
        match self.outage {
            Some(others) => write!(f, "{target} for {down:?} and the others for {others:?}")?,
            None => write!(f, "{target} for {down:?}")?,
        }
        match self.loss {
            Loss::Wipe => f.write_str(", and wipe its disk"),
            Loss::WipeNode => f.write_str(", and wipe its disk and metadata log"),
            Loss::DeleteLog(index) => write!(f, ", and delete its log of partition {index}"),
            Loss::Files { partition, with_records, .. } => {
                let kind = if with_records { "files of any kind" } else { "rebuildable files" };
                write!(f, ", and damage {kind} of partition {partition}")
            }
            Loss::OneFile { damage, .. } => write!(f, ", and one of its files is {damage}"),
            Loss::LastMetadataEntry => f.write_str(", and damage its last metadata entry"),
            Loss::Restore => f.write_str(", and restore its disk from the last backup"),
        }
    }
}

fn millis(random: &mut SimRandom, from: u64, to: u64) -> Duration {
    Duration::from_millis(random.between(from, to))
}

impl SimPlan {
    /// Adds wiped, restored and stalled disks to a run's events. Each occurs in one run out of four,
    /// or in every run if no other fault is enabled.
    pub(super) fn add_disk_losses(
        &self,
        seed: u64,
        events: &mut Vec<Event>,
        properties: &mut Vec<(String, String)>,
    ) {
        let rarity = if self.faults.names().is_empty() { 1 } else { 4 };
        let mut actions = Vec::new();
        for (pattern, salt) in [(FaultPattern::WipedDisk, 1), (FaultPattern::RestoredDisk, 2)] {
            let random = &mut SimRandom::new(seed ^ 0xd15c_1055 ^ (salt << 40));
            if self.patterns.contains(&pattern) && random.one_in(rarity) {
                self.draw_losses(pattern, random, &mut actions);
            }
        }
        let random = &mut SimRandom::new(seed ^ 0xd15c_57a1);
        if self.faults.slow_disks && random.one_in(4) {
            let at = millis(random, 0, self.duration.as_millis() as u64 + 1);
            let (each, lasts) = (millis(random, 200, 1500), millis(random, 500, 6000));
            actions.push((at, Action::StallSyncs { target: self.victim(random), each, lasts }));
            if random.one_in(2) {
                // Acknowledgements then wait for the slow syncs.
                let messages = random.between(1, 5).to_string();
                properties.push(("log.flush.interval.messages".into(), messages));
            }
        }
        Event::merge(events, actions.into_iter().filter(|(at, _)| *at < self.duration));
    }

    pub(super) fn victim(&self, random: &mut SimRandom) -> Target {
        match random.below(3) {
            0 => Target::Leader(random.below(self.busy_partitions() as u64) as i32),
            _ => Target::Node(random.between(1, 4) as i32),
        }
    }

    fn draw_losses(
        &self,
        pattern: FaultPattern,
        random: &mut SimRandom,
        actions: &mut Vec<(Duration, Action)>,
    ) {
        let mut at = Duration::ZERO;
        while at < self.duration {
            let target = self.victim(random);
            let loss = if pattern == FaultPattern::RestoredDisk {
                at += millis(random, 0, 1500);
                if random.one_in(3) {
                    // A copy of a stopped node includes its clean shutdown marker.
                    actions.push((at, Action::Stop { target, down: Duration::from_millis(300) }));
                    at += Duration::from_millis(250);
                }
                actions.push((at, Action::BackUp));
                Loss::Restore
            } else if random.one_in(4) {
                Loss::DeleteLog(random.below(self.busy_partitions() as u64) as i32)
            } else if random.one_in(2) {
                Loss::WipeNode
            } else {
                Loss::Wipe
            };
            at += millis(random, 100, 3000);
            let is_clean = random.one_in(3);
            let has_outage = !random.one_in(3);
            let mut downtime = || {
                let longest = if random.one_in(2) { 100 } else { 6000 };
                millis(random, 0, longest)
            };
            let (down, outage) = (downtime(), has_outage.then(|| [downtime(), downtime()]));
            actions.push((at, Action::LoseDisk(DiskLoss { target, loss, is_clean, down, outage })));
            at += millis(random, 1000, 6000);
        }
    }
}

impl Run<'_> {
    /// Copies every disk that is free of corruption.
    pub(super) fn back_up(&mut self) {
        self.log("back up the disks".into());
        for node in self.simulation.node_ids() {
            if self.corrupted != Some(*node) {
                self.backups.insert(*node, self.simulation.back_up(*node));
            }
        }
    }

    /// Takes a node or the cluster down, destroys the node's data and schedules the restarts.
    pub(super) fn lose_disk(&mut self, node: NodeId, fault: &DiskLoss) -> Result<()> {
        if !self.may_lose_disk(node, fault) {
            return Ok(());
        } else if let Loss::OneFile { damage, is_running: true, seed } = fault.loss {
            return self.damage_file(node, damage, seed);
        }
        let mut downtimes = vec![(node, fault.down)];
        let others = self.simulation.node_ids().iter().copied().filter(|other| *other != node);
        downtimes.extend(others.zip(fault.outage.into_iter().flatten()));
        if matches!(fault.loss, Loss::Restore | Loss::OneFile { .. }) {
            downtimes.iter_mut().for_each(|(_, down)| *down = fault.down.min(*down));
        }
        let committed = self.committed_offsets();
        self.take_down(&downtimes, fault.is_clean)?;
        // With `min.insync.replicas=1`, the node may have committed alone while the others stopped.
        if self.min_isr > 1 || fault.outage.is_none() || committed == self.committed_offsets() {
            self.destroy(node, fault.loss)?;
        }
        for (node, down) in downtimes.into_iter().rev() {
            self.schedule_undo(down, Undo::Start(node));
        }
        Ok(())
    }

    fn may_lose_disk(&self, node: NodeId, fault: &DiskLoss) -> bool {
        let simulation = &self.simulation;
        let mut nodes = simulation.node_ids().iter().map(|id| simulation.node(*id));
        let has_spare_copy =
            self.recovering.is_none() && !self.has_wiped && self.risk < Risk::OneReplica;
        if !has_spare_copy || nodes.any(|node| node.disk.is_broken()) {
            return false;
        }
        let is_compared = self.risk < Risk::NoElr || fault.outage.is_none();
        let may_lose_undetected =
            is_compared && self.may_lose(node) && simulation.network.is_fault_free();
        match fault.loss {
            Loss::Restore => return self.backups.contains_key(&node) && may_lose_undetected,
            Loss::OneFile { .. } => return may_lose_undetected,
            Loss::LastMetadataEntry => return self.are_voters_intact(),
            Loss::Files { with_records, .. } => {
                return self.is_tiered && (may_lose_undetected || !with_records);
            }
            _ => {}
        }
        // Either every commit needed a second replica, or a running one is in sync (INV-I3).
        self.min_isr > 1
            || simulation.cluster().partitions().all(|(_, _, image)| {
                let is_witness = |id: &NodeId| {
                    let process = simulation.node(*id).running();
                    let epoch = process.map(|process| process.broker.lifecycle.epoch());
                    *id != node && epoch == simulation.cluster().broker(*id).map(|it| it.epoch)
                };
                image.isr.iter().any(is_witness)
            }) && (fault.outage.is_some() || !fault.is_clean || self.may_lose(node))
    }

    /// Whether every voter is running and has a metadata log that it can vouch for (Q08).
    pub(super) fn are_voters_intact(&self) -> bool {
        self.simulation.node_ids().iter().all(|id| {
            self.simulation.node(*id).running().is_some_and(|process| {
                let controller = &process.controller;
                controller.image().offset() > Offset::ZERO && !controller.quorum().is_recovering()
            })
        })
    }

    fn committed_offsets(&self) -> Vec<Offset> {
        let simulation = &self.simulation;
        let partitions = simulation.cluster().partitions();
        let ids =
            partitions.filter_map(|(topic, at, _)| simulation.partition_id(&topic.name, at).ok());
        ids.map(|id| simulation.checker().true_high_watermark(&id)).collect()
    }

    /// Ends the processes in reverse order, so that the node that loses its data is the last leader.
    pub(super) fn take_down(&mut self, nodes: &[(NodeId, Duration)], is_clean: bool) -> Result<()> {
        for &(node, _) in nodes.iter().rev() {
            if is_clean && self.simulation.node(node).is_responsive() {
                self.log(format!("stop {node}"));
                self.simulation.stop(node)?;
                let end = self.simulation.after(STOP_TIMEOUT);
                self.simulation
                    .run_to(end, |simulation| simulation.node(node).running().is_none())?;
            }
            if self.simulation.node(node).running().is_some() {
                self.log(format!("kill {node}"));
                self.simulation.crash(node, CrashKind::KeepPageCache)?;
            }
        }
        Ok(())
    }

    fn destroy(&mut self, node: NodeId, loss: Loss) -> Result<()> {
        match loss {
            Loss::Wipe => {
                self.log(format!("disk of node {node} is wiped"));
                self.has_wiped = true;
                self.simulation.wipe_disk(node)
            }
            Loss::WipeNode => {
                self.log(format!("disk of node {node} is wiped, with its metadata log"));
                self.has_wiped = true;
                self.simulation.wipe_node(node)
            }
            Loss::DeleteLog(index) => {
                let dir = log_dir(0).join(format!("{TOPIC}-{index}"));
                if self.simulation.node(node).disk.files(&dir, ".log").is_empty() {
                    return Ok(());
                }
                self.log(format!("{} of node {node} is deleted", dir.display()));
                self.recovering = Some(node);
                self.simulation.delete_dir(node, &dir)
            }
            Loss::Files { partition, with_records, seed } => {
                self.lose_files(node, partition, with_records, seed)
            }
            Loss::OneFile { damage, seed, .. } => self.damage_file(node, damage, seed),
            Loss::LastMetadataEntry => {
                self.log(format!("the last metadata entry of node {node} is damaged"));
                self.has_wiped = true;
                Ok(self.simulation.node(node).quorum_storage.lose_last_entry()?)
            }
            Loss::Restore => {
                let Some(backup) = self.backups.get(&node).cloned() else { return Ok(()) };
                self.log(format!("disk of node {node} is restored"));
                self.recovering = Some(node);
                self.is_restored = true;
                self.simulation.restore(node, &backup)
            }
        }
    }
}
