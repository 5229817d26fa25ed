//! Executes a run's events and repairs each fault when it expires.
//!
//! The invariants tolerate data loss on one node at a time (`FaultModel::lossy_crashes`). After
//! such a loss, no other process crashes until the cluster is fully replicated again. With
//! `min.insync.replicas=1`, no other fault is injected either.

use std::time::Duration;

use anyhow::Result;
use protocol::{BrokerEpoch, NodeId, TopicPartition};
use replication::time::Instant;
use testkit_client::{delete_records_request, elect_leaders_request, reassignment_request};
use testkit_model::action::Plane;

use super::disk_loss::DiskLoss;
use super::event::{Action, MessageFilter, Target, plane_name};
use super::operations::Risk;
use super::{Run, TOPIC};
use crate::disk::CrashKind;
use crate::network::{HoldId, Pattern};

/// A scheduled repair.
#[derive(Debug)]
pub(super) enum Undo {
    Start(NodeId),
    Thaw(NodeId),
    Unblock(Vec<(NodeId, NodeId)>, Option<Plane>),
    EndLoss,
    EndHold(HoldId, bool),
    SpeedUp(HoldId),
    EndDrift(NodeId),
    EndSlowDisk(NodeId),
    EndStall(NodeId),
    RepairDisk(NodeId),
    ReplaceDisk(NodeId),
    EndCallFault(NodeId),
    EndTierFault(NodeId),
    RepairSegments,
}

/// An action waiting for its trigger message.
#[derive(Debug)]
pub(super) struct Armed {
    watch: HoldId,
    then: Action,
}

impl Run<'_> {
    /// Runs until `to`, performing due repairs and triggered actions along the way.
    pub(super) fn advance(&mut self, to: Instant) -> Result<()> {
        loop {
            let due = self.undos.first_key_value().map(|((at, _), _)| *at);
            let stop = due.map_or(to, |at| at.min(to));
            let watches: Vec<HoldId> = self.armed.iter().map(|armed| armed.watch).collect();
            let seen = self.simulation.run_to(stop, |simulation| {
                watches.iter().any(|watch| simulation.network.has_seen(*watch))
            })?;
            if seen {
                self.fire()?;
            } else if due.is_some_and(|at| at <= to) {
                if let Some((_, undo)) = self.undos.pop_first() {
                    self.undo(undo)?;
                }
            } else {
                return Ok(());
            }
        }
    }

    fn fire(&mut self) -> Result<()> {
        let network = &mut self.simulation.network;
        let Some(at) = self.armed.iter().position(|armed| network.has_seen(armed.watch)) else {
            return Ok(());
        };
        let armed = self.armed.remove(at);
        network.unwatch(armed.watch);
        self.perform(&armed.then)
    }

    pub(super) fn schedule_undo(&mut self, after: Duration, undo: Undo) {
        self.next_undo += 1;
        self.undos.insert((self.simulation.now() + after, self.next_undo), undo);
    }

    pub(super) fn undo(&mut self, undo: Undo) -> Result<()> {
        match undo {
            // A node cannot start until its disk is repaired.
            Undo::Start(node) if self.simulation.node(node).disk.is_broken() => {
                self.schedule_undo(Duration::from_millis(200), Undo::Start(node));
            }
            Undo::Start(node) if self.simulation.node(node).running().is_none() => {
                self.log(format!("start {node}"));
                // Log recovery trusts what it reads, so disarm any read corruption.
                self.simulation.node(node).disk.end_call_fault();
                self.simulation.start(node)?;
            }
            Undo::Start(node) => {
                // The controlled shutdown may still be in progress.
                if self.simulation.node(node).running().is_some_and(|process| process.stopping) {
                    self.schedule_undo(Duration::from_millis(200), Undo::Start(node));
                }
            }
            Undo::Thaw(node) => self.simulation.thaw(node)?,
            Undo::Unblock(links, plane) => {
                for (from, to) in links {
                    self.simulation.network.unblock(from, to, plane);
                }
            }
            Undo::EndLoss => self.simulation.network.set_loss(0),
            Undo::EndHold(hold, true) => self.simulation.release(hold),
            Undo::EndHold(hold, false) => self.simulation.network.discard(hold),
            Undo::SpeedUp(slow) => self.simulation.network.speed_up(slow),
            Undo::EndCallFault(node) => self.end_call_fault(node)?,
            Undo::RepairSegments => {
                let cluster = &self.simulation.cluster;
                self.simulation
                    .tier
                    .iter_mut()
                    .try_for_each(|tier| tier.repair_segments(cluster))?
            }
            Undo::EndTierFault(node) => {
                self.simulation.set_remote_storage_fault(node, <_>::default())
            }
            Undo::EndDrift(_)
            | Undo::EndSlowDisk(_)
            | Undo::EndStall(_)
            | Undo::RepairDisk(_)
            | Undo::ReplaceDisk(_) => {
                self.undo_disk_or_clock_fault(undo)?;
            }
        }
        Ok(())
    }

    /// Drops scheduled repairs and triggers before all faults are cleared.
    pub(super) fn cancel_scheduled(&mut self) {
        self.undos.clear();
        for armed in self.armed.drain(..) {
            self.simulation.network.unwatch(armed.watch);
        }
    }

    pub(super) fn node(&self, target: Target) -> Option<NodeId> {
        let image = |partition| self.simulation.partition_image(TOPIC, partition);
        let found = match target {
            Target::Node(id) => Some(NodeId(id)),
            Target::Leader(partition) => image(partition).map(|image| image.leader),
            Target::Follower(partition, at) => image(partition).and_then(|image| {
                let others: Vec<NodeId> =
                    image.replicas.iter().copied().filter(|id| *id != image.leader).collect();
                others.get(at % others.len().max(1)).copied()
            }),
            Target::Controller => self.simulation.active_controller().map(|(id, _)| id),
            Target::Coordinator => self.coordinator(),
            Target::Share(role) => self.partition_with(role).and_then(|(topic, index)| {
                self.simulation.partition_image(topic, index).map(|image| image.leader)
            }),
        };
        found.filter(|id| self.simulation.node_ids().contains(id))
    }

    /// Resolves roles to nodes. Returns `None` if a role is currently vacant.
    fn pattern(&self, messages: MessageFilter) -> Option<Pattern> {
        let find = |target: Option<Target>| match target {
            Some(target) => self.node(target).map(Some),
            None => Some(None),
        };
        Some(Pattern { class: messages.class, from: find(messages.from)?, to: find(messages.to)? })
    }

    /// Performs an action, or skips it if it is impossible or outside the fault model at this
    /// point.
    pub(super) fn perform(&mut self, action: &Action) -> Result<()> {
        let is_replicated = self.simulation.is_replicated_everywhere();
        self.is_crash_free |= is_replicated;
        self.has_wiped &= !(is_replicated && self.are_voters_intact());
        let ends_uncleanly = self.ends_uncleanly(action);
        if action.breaks() && self.is_recovering() {
            let may_go_on = self.min_isr > 1 && self.corrupted.is_none() && !self.is_restored;
            if !may_go_on || ends_uncleanly {
                return Ok(());
            }
        }
        // Count the exit even if the action ends up skipped, which errs on the safe side.
        let was_crash_free = self.is_crash_free;
        self.is_crash_free &= !ends_uncleanly;
        match action {
            Action::Crash { target, .. }
            | Action::PowerLoss { target, .. }
            | Action::CrashInCleaning { target, .. }
            | Action::Stop { target, .. }
            | Action::Freeze { target, .. }
            | Action::Isolate { target, .. }
            | Action::JumpClock { target, .. }
            | Action::DriftClock { target, .. }
            | Action::SlowDisk { target, .. }
            | Action::StallSyncs { target, .. }
            | Action::LoseDisk(DiskLoss { target, .. })
            | Action::BreakDisk { target, .. }
            | Action::FailIo { target, .. }
            | Action::FlipBit { target, .. } => match self.node(*target) {
                Some(node) => self.perform_at(node, action, was_crash_free),
                None => Ok(()),
            },
            Action::BlockLink { .. }
            | Action::Lose { .. }
            | Action::Hold { .. }
            | Action::Slow { .. } => {
                self.inject_network_fault(action);
                Ok(())
            }
            Action::When { messages, then } => {
                if let Some(pattern) = self.pattern(*messages) {
                    let watch = self.simulation.network.watch_for(pattern);
                    self.armed.push(Armed { watch, then: (**then).clone() });
                }
                Ok(())
            }
            Action::BackUp => {
                self.back_up();
                Ok(())
            }
            Action::Reassign { partition, replicas } => {
                self.reassign(TOPIC, *partition, replicas);
                Ok(())
            }
            Action::Elect { partition } => {
                self.elect(TOPIC, *partition);
                Ok(())
            }
            Action::Produce { partition, settings } => {
                let partition = self.simulation.partition_id(TOPIC, *partition)?;
                self.simulation.start_producer(partition, *settings);
                Ok(())
            }
            Action::Consume { partition, settings } => {
                let id = self.simulation.partition_id(TOPIC, *partition)?;
                let consumer = self.simulation.add_consumer(id, *settings);
                let readers = match settings.committed {
                    true => &mut self.committed_consumers,
                    false => &mut self.consumers,
                };
                readers.push((*partition, consumer));
                Ok(())
            }
            Action::JoinClassic => {
                self.add_classic();
                Ok(())
            }
            Action::JoinKip848 { is_static, revocation } => {
                self.add_kip848_member(*is_static, *revocation);
                Ok(())
            }
            Action::Churn { which, hangs, returns, classic, revocation } => {
                self.change_group(*which, (*hangs, *returns), *classic, *revocation);
                Ok(())
            }
            Action::Transact { partitions, settings } => self.transact(partitions, settings),
            Action::Renew { which, hangs, replaced } => self.renew(*which, *hangs, *replaced),
            Action::Operate(operation) => {
                self.operate(operation);
                Ok(())
            }
            Action::Share(action) => self.perform_share_action(action),
            Action::Tier(action) => self.perform_tier_action(action),
            Action::Rebalance(action) => {
                self.perform_rebalance_action(*action);
                Ok(())
            }
        }
    }

    /// Whether the action counts as an unclean exit. A broker proves a clean shutdown with its
    /// broker epoch, which it may not have while still registering.
    fn ends_uncleanly(&self, action: &Action) -> bool {
        let Action::Stop { target, .. } = action else {
            return action.ends_a_process();
        };
        let process = self.node(*target).and_then(|node| self.simulation.node(node).running());
        process.is_some_and(|process| process.broker.lifecycle.epoch() == BrokerEpoch::NONE)
    }

    fn perform_at(&mut self, node: NodeId, action: &Action, was_crash_free: bool) -> Result<()> {
        let runs = self.simulation.node(node).running().is_some();
        match action {
            Action::Crash { down, .. } if runs => {
                self.log(format!("kill {node}"));
                self.simulation.crash(node, CrashKind::KeepPageCache)?;
                self.schedule_undo(*down, Undo::Start(node));
            }
            // With `min.insync.replicas` of 2 or more, another ISR member or eligible leader
            // replica still has every committed record (C06).
            Action::PowerLoss { down, .. }
                if runs && (self.may_lose(node) || self.min_isr > 1 && was_crash_free) =>
            {
                self.log(format!("power loss on {node}"));
                self.recovering = Some(node);
                self.simulation.crash(node, CrashKind::LoseUnsynced)?;
                self.schedule_undo(*down, Undo::Start(node));
            }
            Action::CrashInCleaning { loses, changes, down, .. } => {
                self.crash_in_cleaning(node, *loses, *changes, *down)?;
            }
            Action::Stop { down, .. } if self.simulation.node(node).is_responsive() => {
                self.log(format!("stop {node}"));
                self.simulation.stop(node)?;
                self.schedule_undo(*down, Undo::Start(node));
            }
            Action::Freeze { lasts, .. } if runs => {
                self.log(format!("freeze {node} for {lasts:?}"));
                self.simulation.freeze(node);
                self.schedule_undo(*lasts, Undo::Thaw(node));
            }
            Action::Isolate { plane, lasts, .. } => {
                self.log(format!("isolate {node}, {}, for {lasts:?}", plane_name(*plane)));
                self.simulation.isolate(node, *plane);
                let others = self.simulation.node_ids().iter().filter(|other| **other != node);
                let links = others.flat_map(|other| [(node, *other), (*other, node)]).collect();
                self.schedule_undo(*lasts, Undo::Unblock(links, *plane));
            }
            Action::JumpClock { by_ms, .. } => {
                self.log(format!("clock of {node} jumps by {by_ms} ms"));
                self.simulation.jump_clock(node, *by_ms);
            }
            Action::LoseDisk(fault) => self.lose_disk(node, fault)?,
            Action::DriftClock { .. }
            | Action::SlowDisk { .. }
            | Action::StallSyncs { .. }
            | Action::BreakDisk { .. }
            | Action::FailIo { .. }
            | Action::FlipBit { .. } => self.inject_disk_or_clock_fault(node, action)?,
            _ => {}
        }
        Ok(())
    }

    /// Waits for the log cleaner to run and crashes the node partway through.
    fn crash_in_cleaning(
        &mut self,
        node: NodeId,
        loses: bool,
        changes: u64,
        down: Duration,
    ) -> Result<()> {
        if !self.simulation.node(node).is_responsive() {
            return Ok(());
        }
        let loses = loses && self.simulation.network.is_fault_free() && self.may_lose(node);
        let kind = if loses { CrashKind::LoseUnsynced } else { CrashKind::KeepPageCache };
        // No other event fires until the node has crashed.
        self.recovering = loses.then_some(node);
        self.simulation.crash_in_cleaning(node, kind, changes);
        let end = self.simulation.now() + Duration::from_millis(1500);
        let died =
            self.simulation.run_to(end, |simulation| simulation.node(node).running().is_none())?;
        if died {
            self.log(format!("{node} crashed {changes} writes into compaction ({kind:?})"));
            self.schedule_undo(down, Undo::Start(node));
        } else {
            self.recovering = None;
            self.simulation.cancel_crash_in_cleaning(node);
        }
        Ok(())
    }

    /// Whether the node can lose data within the fault model: the control plane is healthy, every
    /// ISR is full, and another replica has everything this node might lose.
    pub(super) fn may_lose(&self, node: NodeId) -> bool {
        let simulation = &self.simulation;
        if self.risk == Risk::OneReplica
            || !simulation.is_replicated_everywhere()
            || !simulation.network.is_control_plane_fault_free()
        {
            return false;
        }
        // An earlier lost heartbeat may still get another broker fenced. With
        // `min.insync.replicas=1`, that broker leaves the ISR without becoming an eligible leader.
        let others = simulation.node_ids().iter().filter(|other| **other != node);
        let mut others = others.filter_map(|other| simulation.node(*other).running());
        if self.min_isr == 1 && others.any(|process| !process.calls.is_empty()) {
            return false;
        }
        simulation.cluster().partitions().all(|(topic, index, image)| {
            let partition = TopicPartition::new(topic.name.clone(), index);
            let in_change = simulation
                .replica(image.leader, &partition.topic, index)
                .is_none_or(|facts| facts.alter_in_flight);
            image.isr.len() > 1
                && !image.is_reassigning()
                && !in_change
                && (image.leader != node || simulation.network.is_fault_free())
        })
    }

    /// Whether the cluster has yet to become fully replicated after a node lost data.
    fn is_recovering(&mut self) -> bool {
        if let Some(node) = self.recovering
            && self.corrupted.is_none()
            && self.scrubbed_at.is_none_or(|at| at <= self.simulation.now())
            && self.simulation.node(node).running().is_some()
            && self.simulation.is_replicated_everywhere()
        {
            self.recovering = None;
            self.is_restored = false;
        }
        self.recovering.is_some()
    }

    fn inject_network_fault(&mut self, action: &Action) {
        match action {
            Action::BlockLink { from, to, both_ways, plane, lasts } => {
                let (Some(from), Some(to)) = (self.node(*from), self.node(*to)) else {
                    return;
                };
                if from == to {
                    return;
                }
                let mut links = vec![(from, to)];
                if *both_ways {
                    links.push((to, from));
                }
                self.log(format!("block links {links:?}, {}, for {lasts:?}", plane_name(*plane)));
                for (from, to) in &links {
                    self.simulation.block_one_way(*from, *to, *plane);
                }
                self.schedule_undo(*lasts, Undo::Unblock(links, *plane));
            }
            Action::Lose { per_mille, lasts } => {
                self.log(format!("drop {per_mille} in 1000 messages for {lasts:?}"));
                self.simulation.network.set_loss(*per_mille);
                self.schedule_undo(*lasts, Undo::EndLoss);
            }
            Action::Hold { messages, limit, arrives, lasts } => {
                if let Some(pattern) = self.pattern(*messages) {
                    self.log(format!("{action}: {} to {}", name(pattern.from), name(pattern.to)));
                    let hold = self.simulation.network.hold_matching(pattern, *limit);
                    self.schedule_undo(*lasts, Undo::EndHold(hold, *arrives));
                }
            }
            Action::Slow { messages, by, lasts } => {
                if let Some(pattern) = self.pattern(*messages) {
                    self.log(format!("{action}: {} to {}", name(pattern.from), name(pattern.to)));
                    let slow = self.simulation.network.add_jitter(pattern, *by);
                    self.schedule_undo(*lasts, Undo::SpeedUp(slow));
                }
            }
            _ => {}
        }
    }

    pub(super) fn reassign(&mut self, topic: &str, partition: i32, replicas: &[i32]) {
        self.log(format!("reassign {topic}-{partition} to {replicas:?}"));
        let request = reassignment_request(topic, partition, replicas);
        self.simulation.send_to_controller(0, request);
    }

    /// Deletes all but the last `keeps` committed records.
    pub(super) fn delete_records(&mut self, topic: &str, index: i32, keeps: i64) {
        let Some(leader) = self.simulation.leads(topic, index) else { return };
        let Some(facts) = self.simulation.replica(leader, topic, index) else { return };
        let offset = facts.high_watermark.get() - keeps;
        if offset > facts.log_start.get() {
            self.log(format!("delete the records of {topic}-{index} below {offset}"));
            self.simulation.send(leader, 2, delete_records_request(topic, index, offset));
        }
    }

    pub(super) fn elect(&mut self, topic: &str, partition: i32) {
        self.log(format!("elect the preferred leader of {topic}-{partition}"));
        let request = elect_leaders_request(topic, partition, 0);
        self.simulation.send_to_controller(2, request);
    }
}

fn name(node: Option<NodeId>) -> String {
    node.map_or_else(|| "any".to_owned(), |id| format!("b{id}"))
}
