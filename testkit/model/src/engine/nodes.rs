//! Actions on processes and disks, and the two that restart several nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::core::internal_topics::is_internal;
use protocol::{ErrorCode, ResponseBody};
use testkit_client::{delete_topics_request, metadata_request};

use super::state::{recovered, state_name};
use super::targets::{applied_to, subject};
use super::{Injected, Run, outcome};
use crate::action::RunTask;
use crate::driver::{NodeOperation, Process};
use crate::error::{Error, Result};
use crate::snapshot::{Node, State};
use crate::text::{count, list, quote};
use crate::{BackendKind, NodeId, Outcome, Role, Snapshot, Target};

/// The states in which an operation is possible. An empty list allows all.
fn required_states(operation: NodeOperation) -> &'static [State] {
    match operation {
        NodeOperation::Kill => &[State::Running, State::Frozen],
        NodeOperation::Stop | NodeOperation::Freeze => &[State::Running],
        NodeOperation::Start => &[State::Down, State::Failed],
        NodeOperation::Thaw => &[State::Frozen],
        _ => &[],
    }
}

fn summary(nodes: &[NodeId], operation: NodeOperation, backend: BackendKind) -> String {
    let (subject, is) = subject(nodes);
    let (its, has) = if nodes.len() == 1 { ("its", "has") } else { ("their", "have") };
    match operation {
        NodeOperation::Kill | NodeOperation::Stop => format!("{subject} {is} down"),
        // Kafka opens its ports only after it has reached the controllers.
        NodeOperation::Start if backend == BackendKind::Kafka => format!("{subject} {is} starting"),
        NodeOperation::Start | NodeOperation::Thaw => format!("{subject} {is} running"),
        NodeOperation::Freeze => format!("{subject} {is} frozen"),
        NodeOperation::PowerLoss => format!("{subject} {is} down and lost {its} unsynced writes"),
        NodeOperation::Wipe => format!("{subject} {is} down and {has} no data"),
        NodeOperation::FailDisk(dir) => format!("{subject}: log directory {dir} has failed"),
        NodeOperation::SlowDisk(latency) => format!("{subject}: each sync takes {latency:?}"),
        NodeOperation::FullDisk => format!("{subject}: the disk is full"),
        NodeOperation::RepairDisk => format!("{subject}: the disk is repaired"),
    }
}

impl Run<'_> {
    pub(super) fn operate(
        &mut self,
        name: &str,
        target: &Target,
        operation: NodeOperation,
    ) -> Result<Outcome> {
        let (mut nodes, required) = (self.resolve_all(target)?, required_states(operation));
        let (node, processes) = (nodes[0], self.driver.processes());
        // A rack can fail although one of its nodes is down already.
        let is_possible =
            |process: &&Process| required.is_empty() || required.contains(&process.state);
        nodes.retain(|id| processes.iter().filter(is_possible).any(|process| process.id == *id));
        if nodes.is_empty() {
            let state = self.process(node)?.state;
            let required: Vec<&str> = required.iter().copied().map(state_name).collect();
            let (state, required) = (state_name(state), required.join(" or "));
            let mut message =
                format!("cannot {name}: node {node} is {state}, but must be {required}");
            let role = quote(&target.to_string());
            if matches!(target, Target::Rack(_) | Target::Nodes(_)) {
                message += &format!(", and no other node of {role} is");
            } else if operation == NodeOperation::Start && !matches!(target, Target::Node(_)) {
                message += &format!(
                    "; {role} is the role's current holder. Use the node's id, or in a scenario \
                     file add `as: NAME` to the step that stopped it and write `start: $NAME`"
                );
            } else if !matches!(target, Target::Node(_) | Target::Controller) {
                message += &format!("; it is {role} until the controller elects another broker");
            }
            return Err(Error::wrong_state(message));
        }
        if matches!(operation, NodeOperation::PowerLoss | NodeOperation::Wipe) {
            self.before_damage(&nodes)?;
        }
        if operation == NodeOperation::Stop {
            self.waiting_for(format!("{} to stop", subject(&nodes).0));
        }
        // A controlled shutdown needs the controllers.
        let is_last = |id: &NodeId| {
            operation == NodeOperation::Stop
                && processes.iter().any(|process| process.id == *id && !process.broker)
        };
        let (last, first): (Vec<NodeId>, Vec<NodeId>) = nodes.iter().copied().partition(is_last);
        [first, last].iter().try_for_each(|nodes| self.driver.operate_all(nodes, operation))?;
        if matches!(operation, NodeOperation::FailDisk(_) | NodeOperation::FullDisk) {
            self.engine.injected().bad_disks.extend(&nodes);
        }
        if operation == NodeOperation::Wipe {
            self.engine.injected().wiped.extend(&nodes);
        }
        let summary = summary(&nodes, operation, self.driver.kind());
        Ok(applied_to(target, nodes, outcome(summary)))
    }

    /// Replication tolerates a node's loss of data only while another ISR or ELR member is intact.
    /// Beyond that, the loss of a record that no other replica has is the action's doing.
    fn before_damage(&mut self, nodes: &[NodeId]) -> Result<()> {
        let snapshot = self.driver.snapshot(true)?;
        let mut injected = self.engine.injected();
        let damaged = &mut injected.damaged;
        damaged.retain(|id| {
            !snapshot.node(*id).is_some_and(|it| it.live && it.state == State::Running)
        });
        damaged.extend(nodes);
        let is_last_copy = snapshot.topics.iter().flat_map(|topic| &topic.partitions).any(|it| {
            nodes.iter().any(|node| it.replica(*node).is_some())
                && it.isr.iter().chain(&it.elr).all(|id| damaged.contains(id))
        });
        drop(injected);
        if is_last_copy {
            self.expect_destroyed_records();
        }
        Ok(())
    }

    pub(super) fn run_task(&mut self, task: &RunTask) -> Result<Outcome> {
        let mut brokers = task.node.iter().chain(task.followers.iter().flatten());
        brokers.try_for_each(|node| self.broker(*node).map(drop))?;
        if let Some(topic) = &task.topic {
            self.existing(topic, task.partition)?;
            self.require_running("run-task", task.node.as_slice())?;
        }
        self.driver.run_task(task)?;
        Ok(Outcome { node: task.node, ..outcome("the task has run".to_owned()) })
    }

    /// Fails unless these nodes are all running.
    pub(super) fn require_running(&mut self, name: &str, nodes: &[NodeId]) -> Result<()> {
        for node in nodes {
            let state = self.process(*node)?.state;
            if state != State::Running {
                let remedy = if state == State::Frozen { "thaw" } else { "start" };
                let state = state_name(state);
                let message = format!("cannot {name}: node {node} is {state}; {remedy} it first");
                return Err(Error::wrong_state(message));
            }
        }
        Ok(())
    }

    pub(super) fn rolling_restart(&mut self) -> Result<Outcome> {
        let brokers = self.brokers();
        self.require_running("rolling-restart", &brokers)?;
        let before = self.wait_for("all brokers to be live", &all_live)?;
        for node in &brokers {
            self.waiting_for(format!("node {node} to stop"));
            self.driver.operate(*node, NodeOperation::Stop)?;
            self.driver.operate(*node, NodeOperation::Start)?;
            self.wait_until_serving(*node)?;
            let what = format!("node {node} to rejoin its ISRs");
            self.wait_for(&what, &|now| recovered(&before, now))?;
        }
        Ok(outcome(format!("restarted brokers {}", list(&brokers))))
    }

    pub(super) fn change_address(&mut self, target: &Target) -> Result<Outcome> {
        let node = self.resolve(target)?;
        if self.broker(node)?.state == State::Frozen {
            self.require_running("change-address", &[node])?;
        }
        let address = self.restart_at_other_address(node, false)?;
        Ok(Outcome { node: Some(node), ..outcome(format!("node {node} is running at {address}")) })
    }

    /// Returns the broker's address, once the other brokers report it to their clients too.
    fn restart_at_other_address(&mut self, node: NodeId, restore: bool) -> Result<String> {
        if self.process(node)?.state == State::Running {
            self.waiting_for(format!("node {node} to stop"));
            self.driver.operate(node, NodeOperation::Stop)?;
        }
        let address = self.driver.change_address(node, restore)?;
        self.engine.injected().moved.insert(node);
        self.driver.operate(node, NodeOperation::Start)?;
        self.wait_until_serving(node)?;
        let port_in = |body: &ResponseBody| {
            let ResponseBody::Metadata(metadata) = body else { return None };
            metadata.brokers.iter().find(|it| it.node_id == node).map(|it| it.port)
        };
        let request = || metadata_request(Some(&[])).into();
        let port = port_in(&self.call(node, 12, request())?);
        self.await_brokers(12, request(), &|body| port_in(body) == port)?;
        Ok(address)
    }

    /// Waits until a broker that was just started handles requests. Until it has registered, the
    /// controller may still show its previous incarnation as live.
    pub(super) fn wait_until_serving(&mut self, node: NodeId) -> Result<()> {
        self.wait_until(&format!("node {node} to serve requests"), self.driver.timeout(), |run| {
            let state = run.process(node)?.state;
            if state != State::Running {
                let state = state_name(state);
                return Err(Error::wrong_state(format!("node {node} is {state} after its start")));
            }
            Ok(match run.call(node, 12, metadata_request(Some(&[])).into()) {
                Ok(ResponseBody::Metadata(it)) if it.brokers.iter().any(|b| b.node_id == node) => {
                    Ok(())
                }
                Ok(_) => Err("it is fenced".to_owned()),
                Err(error) => Err(format!("{error:#}")),
            })
        })
    }

    pub(super) fn reset(&mut self) -> Result<Outcome> {
        self.driver.heal()?;
        self.wipe_all_if_metadata_lost()?;
        self.restore_nodes()?;
        let moved = self.engine.injected().moved.clone();
        for node in moved {
            self.restart_at_other_address(node, true)?;
        }
        let snapshot = self.wait_for("all brokers to be live", &all_live)?;
        self.remove_group_configs()?;
        // Groups and transactions go with their internal topics, even if they still have members.
        let topics: Vec<&str> = snapshot.topics.iter().map(|topic| topic.name.as_str()).collect();
        if !topics.is_empty() {
            let unknown = ErrorCode::UnknownTopicOrPartition.code();
            self.admin("delete the topics", 5, delete_topics_request(&topics).into(), &|body| {
                let ResponseBody::DeleteTopics(response) = body else { return None };
                let mut results = response.responses.iter();
                let failed = results.find(|it| it.error_code != 0 && it.error_code != unknown);
                Some(failed.map_or((0, None), |it| (it.error_code, it.error_message.clone())))
            })?;
            self.await_brokers(12, metadata_request(Some(&topics)).into(), &|body| {
                matches!(body, ResponseBody::Metadata(it)
                    if it.topics.iter().all(|topic| topic.error_code != 0))
            })?;
        }
        *self.engine.injected() = Injected::default();
        self.engine.follow_journal(self.driver);
        self.engine.ledger().clear();
        let deleted = topics.iter().filter(|topic| !is_internal(topic)).count();
        Ok(outcome(format!("all nodes are running; deleted {}", count(deleted, "topic"))))
    }

    /// A wiped majority of the controllers may have lost metadata that the brokers have applied. The
    /// cluster then recovers only by starting over.
    fn wipe_all_if_metadata_lost(&mut self) -> Result<()> {
        let (processes, wiped) = (self.driver.processes(), self.engine.injected().wiped.clone());
        let controllers = processes.iter().filter(|process| process.controller);
        let lost = controllers.clone().filter(|process| wiped.contains(&process.id)).count();
        if lost > 0 && lost * 2 >= controllers.count() {
            for process in &processes {
                self.driver.operate(process.id, NodeOperation::Wipe)?;
            }
        }
        Ok(())
    }

    /// Repairs all disks and the remote tier, and leaves every node running.
    fn restore_nodes(&mut self) -> Result<()> {
        for process in self.driver.processes().iter().filter(|it| it.state == State::Frozen) {
            self.driver.operate(process.id, NodeOperation::Thaw)?;
        }
        // A log directory that went offline returns only with a restart.
        let mut restart: BTreeSet<NodeId> = self.engine.injected().bad_disks.clone();
        let snapshot = self.driver.snapshot(true)?;
        if snapshot.nodes.iter().any(|it| it.tier_unavailable || it.tier_latency_ms.is_some()) {
            let brokers = self.brokers();
            self.driver.set_tier_fault(&brokers, Some(Duration::ZERO), Some(false))?;
        }
        let partitions = snapshot.topics.iter().flat_map(|topic| &topic.partitions);
        let replicas = partitions.flat_map(|partition| &partition.replicas);
        restart.extend(replicas.filter(|it| it.role == Some(Role::Offline)).map(|it| it.node));
        let has_failed_dir = |node: &&Node| node.log_dirs.iter().any(|dir| dir.failed);
        restart.extend(snapshot.nodes.iter().filter(has_failed_dir).map(|node| node.id));
        let mut started = Vec::new();
        for process in self.driver.processes() {
            let node = process.id;
            if self.driver.kind() != BackendKind::Kafka {
                self.driver.operate(node, NodeOperation::RepairDisk)?;
            }
            if restart.contains(&node) && self.process(node)?.state == State::Running {
                self.driver.operate(node, NodeOperation::Kill)?;
            }
            if self.process(node)?.state != State::Running {
                self.driver.operate(node, NodeOperation::Start)?;
                started.extend(process.broker.then_some(node));
            }
        }
        started.into_iter().try_for_each(|node| self.wait_until_serving(node))
    }
}

fn all_live(snapshot: &Snapshot) -> Result<(), String> {
    snapshot.active_controller.ok_or("there is no active controller")?;
    match snapshot.nodes.iter().find(|node| node.broker && !node.live) {
        Some(node) => Err(format!("node {} is {} and not live", node.id, state_name(node.state))),
        None => Ok(()),
    }
}
