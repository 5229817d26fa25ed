//! Performs the model's actions on a simulation.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use protocol::{NodeId, RequestBody, ResponseBody, Uuid};
use storage::DynDisk;
use testkit_client::{CLIENT_ID, INTERNAL_CLIENT_ID};
use testkit_model::action::{Deliver, Plane, RunTask};
use testkit_model::driver::{
    Expiry, LinkEffect, LinkFault, NodeFiles, NodeOperation, Pending, Process, Request, TraceEvent,
};
use testkit_model::journal::Journal;
use testkit_model::snapshot::State;
use testkit_model::{
    Action, BackendKind, ClientFault, Driver, Engine, Error, ErrorKind, MessageType, Outcome,
    Snapshot,
};

use super::disk::CrashKind;
use super::network::{HoldId, MessageClass, MessageKind, Pattern, RpcOutcome};
use super::node::log_dir;
use super::settle::Woken;
use super::world::Simulation;

/// How far a wait advances when no event is due, as when all nodes are down.
const IDLE_STEP: Duration = Duration::from_millis(50);

/// A simulation's state between actions.
#[derive(Debug, Default)]
pub(super) struct ActionState {
    engine: Engine,
    /// The active network faults, with the holds or delays that implement them.
    pub(super) links: BTreeMap<u64, (LinkFault, Vec<HoldId>)>,
}

impl Simulation {
    /// Performs an action, running the simulation for as long as that takes.
    ///
    /// ```
    /// use testkit_model::action::CreateTopic;
    /// use testkit_model::{Action, Condition};
    /// use testkit_sim::SimSetup;
    ///
    /// let mut cluster = SimSetup::new(7).start()?;
    /// cluster.wait_until_all_live()?;
    /// cluster.perform(&CreateTopic::new("orders").into())?;
    /// cluster.perform(&Action::produce("orders", &["a", "b"]))?;
    /// cluster.perform(&Action::lose_records("orders", 0, 1))?;
    /// cluster.perform(&Action::Expect(Condition::on("orders", 0).lost(&["b"])))?;
    /// # anyhow::Ok(())
    /// ```
    ///
    /// # Errors
    /// See [`ErrorKind`]. An invariant violation is [`ErrorKind::Failed`].
    pub fn perform(&mut self, action: &Action) -> Result<Outcome, Error> {
        self.engine().clone().perform(&mut self.driver(), action)
    }

    /// The engine that [`Simulation::perform`] uses.
    pub fn engine(&self) -> &Engine {
        &self.actions.engine
    }

    /// The primitives for [`Simulation::engine`].
    pub fn driver(&mut self) -> impl Driver + '_ {
        SimDriver(self)
    }

    /// [`Driver::hits`], through a shared reference.
    #[doc(hidden)]
    pub fn fault_hits(&self, id: u64) -> Option<u64> {
        let Some((_, handles)) = self.actions.links.get(&id) else {
            return self.client_fault(id).map(|fault| fault.hits);
        };
        Some(handles.iter().map(|hold| self.network.held(*hold) as u64).sum())
    }

    /// Like the `hold` action, but `None` also matches clients. Returns the fault's id.
    #[doc(hidden)]
    pub fn hold_with_clients(
        &mut self,
        message: MessageType,
        from: Option<i32>,
        to: Option<i32>,
    ) -> u64 {
        self.add_hold(kind_of(message), message, from, to)
    }

    fn add_hold(
        &mut self,
        kind: MessageKind,
        message: MessageType,
        from: Option<i32>,
        to: Option<i32>,
    ) -> u64 {
        let fault = LinkFault { effect: LinkEffect::Hold(message), from, to, plane: None };
        let hold = self.hold(kind, from.map(NodeId), to.map(NodeId));
        let id = self.next_fault_id();
        self.actions.links.insert(id, (fault, vec![hold]));
        id
    }
}

struct SimDriver<'a>(&'a mut Simulation);

/// The state of a request in a [`Pending`].
struct InFlight {
    rpc: u64,
    timeout: Duration,
}

impl SimDriver<'_> {
    /// The links that a fault covers. They are listed so that no fault matches a client.
    fn links(&self, fault: &LinkFault) -> Vec<(NodeId, NodeId)> {
        let matching = |wanted: Option<i32>| {
            self.0.node_ids.iter().copied().filter(move |id| wanted.is_none_or(|it| it == id.get()))
        };
        matching(fault.from).flat_map(|from| matching(fault.to).map(move |to| (from, to))).collect()
    }

    fn block(&mut self, fault: &LinkFault) {
        for (from, to) in self.links(fault).into_iter().filter(|(from, to)| from != to) {
            self.0.block_one_way(from, to, fault.plane);
        }
    }

    /// Removes a partition, except on the links that another fault also blocks.
    fn unblock(&mut self, fault: &LinkFault) {
        let others = self.0.actions.links.values().map(|(other, _)| other);
        let others = others.filter(|it| it.effect == LinkEffect::Cut && it.plane == fault.plane);
        let blocked: Vec<_> = others.flat_map(|other| self.links(other)).collect();
        for (from, to) in self.links(fault) {
            if from != to && !blocked.contains(&(from, to)) {
                self.0.network.unblock(from, to, fault.plane);
                let up = |why| replication::trace::Event::LinkChanged { from, to, up: true, why };
                self.0.emit_fault(from, up);
            }
        }
    }
}

fn kind_of(message: MessageType) -> MessageKind {
    let is_data = message.plane() == Some(Plane::Data);
    match message {
        MessageType::Request(key) if is_data => MessageKind::Request(key),
        MessageType::Request(key) => MessageKind::Call(key),
        MessageType::Response(key) if is_data => MessageKind::Response(key),
        MessageType::Response(key) => MessageKind::CallResponse(key),
        MessageType::MetadataStream => MessageKind::MetadataResponse,
        MessageType::Raft => MessageKind::Raft,
    }
}

impl Driver for SimDriver<'_> {
    fn kind(&self) -> BackendKind {
        BackendKind::Simulated
    }

    fn now(&self) -> Duration {
        self.0.now().0
    }

    fn wall_clock_ms(&self) -> i64 {
        self.0.nodes.values().next().map_or(0, |node| node.clock.read().wall_clock_ms)
    }

    fn sleep(&mut self, duration: Duration) -> Result<()> {
        self.0.fail_on_violation()?;
        if duration.is_zero() { Ok(()) } else { self.0.run_for(duration) }
    }

    /// Takes a single step, so that a wait sees states that last for only one message.
    fn advance(&mut self, _waited: Duration) -> Result<()> {
        self.0.run_to(self.0.after(IDLE_STEP), |_| true).map(drop)
    }

    fn processes(&mut self) -> Vec<Process> {
        let processes = self.0.nodes.values().map(|node| Process {
            id: node.id.get(),
            state: match node.running() {
                None => State::Down,
                Some(_) if node.frozen => State::Frozen,
                Some(_) => State::Running,
            },
            broker: node.is_broker(),
            controller: node.is_controller(),
        });
        processes.collect()
    }

    fn snapshot(&mut self, internal: bool) -> Result<Snapshot> {
        self.0.fail_on_violation()?;
        Ok(self.0.snapshot(internal))
    }

    fn send(&mut self, request: Request) -> Result<Pending> {
        let client_id = if request.is_client { CLIENT_ID } else { INTERNAL_CLIENT_ID };
        self.send_as(client_id, request)
    }

    fn send_as(&mut self, client_id: &str, request: Request) -> Result<Pending> {
        let Request { node, version, body, timeout, .. } = request;
        let rpc = self.0.as_client(client_id, |simulation| {
            simulation.send_with_timeout(NodeId(node), (version, body), timeout)
        });
        Ok(Box::new(InFlight { rpc, timeout }))
    }

    fn receive(&mut self, pending: Pending) -> Result<Option<ResponseBody>> {
        let InFlight { rpc, timeout } =
            *pending.downcast().ok().context("not a simulated request")?;
        let has_arrived = |simulation: &Simulation| simulation.raw_responses.contains_key(&rpc);
        if !has_arrived(self.0) {
            self.0.run_to(self.0.after(timeout), has_arrived)?;
        }
        match self.0.take_response(rpc) {
            Some(RpcOutcome::Kafka(body)) => Ok(Some(body)),
            Some(RpcOutcome::Silent) => Ok(None),
            Some(_) => bail!("the connection closed"),
            None => {
                self.0.hang_up(rpc);
                bail!("no response within {timeout:?}")
            }
        }
    }

    fn has_response(&mut self, pending: &Pending) -> bool {
        let sent = pending.downcast_ref::<InFlight>();
        sent.is_some_and(|sent| self.0.raw_responses.contains_key(&sent.rpc))
    }

    fn peek(&mut self, pending: &Pending) -> Option<ResponseBody> {
        match self.0.raw_responses.get(&pending.downcast_ref::<InFlight>()?.rpc)? {
            RpcOutcome::Kafka(body) => Some(body.clone()),
            _ => None,
        }
    }

    fn disconnect(&mut self, pending: Pending) -> Result<()> {
        self.0.hang_up(pending.downcast_ref::<InFlight>().context("not a simulated request")?.rpc);
        Ok(())
    }

    fn call_controller(&mut self, version: i16, body: RequestBody) -> Result<ResponseBody> {
        self.0.call_controller(version, body)
    }

    fn delayed_fetches(&mut self, node: i32) -> Option<usize> {
        self.0.waiting_fetches(NodeId(node))
    }

    fn broker_epoch(&mut self, node: i32) -> Option<i64> {
        self.0.cluster().broker(NodeId(node)).map(|broker| broker.epoch.get())
    }

    fn partition_epoch(&mut self, topic: &str, partition: i32) -> Option<i32> {
        self.0.partition_image(topic, partition).map(|image| image.partition_epoch.get())
    }

    fn directory_id(&mut self, node: i32) -> Option<Uuid> {
        self.0.nodes.get(&NodeId(node)).map(|node| node.directory_id())
    }

    fn trace_events(&mut self, from: usize) -> Vec<TraceEvent> {
        let entries = self.0.events_since(from).into_iter();
        entries.map(|it| TraceEvent::new(it.at.monotonic.0, it.node.get(), it.event)).collect()
    }

    fn check_invariants(&mut self) -> Result<()> {
        self.0.check_everything()
    }

    fn files(&mut self, node: i32) -> Result<NodeFiles> {
        let log_dirs = (0..self.0.setup().cluster.log_dirs).map(log_dir).collect();
        Ok(NodeFiles { disk: DynDisk::new(self.0.node(NodeId(node)).disk.clone()), log_dirs })
    }

    fn operate(&mut self, node: i32, operation: NodeOperation) -> Result<()> {
        let (simulation, id) = (&mut *self.0, NodeId(node));
        match operation {
            NodeOperation::Kill => simulation.crash(id, CrashKind::KeepPageCache),
            NodeOperation::Stop => simulation.stop_and_wait(id),
            NodeOperation::Start => simulation.start(id),
            NodeOperation::Freeze => {
                simulation.freeze(id);
                Ok(())
            }
            NodeOperation::Thaw => simulation.thaw(id),
            NodeOperation::PowerLoss => simulation.power_loss(id),
            NodeOperation::Wipe => simulation.wipe(id),
            NodeOperation::FailDisk(index) => {
                let count = simulation.setup().cluster.log_dirs;
                if index >= count {
                    let message = format!(
                        "index {index} is out of range: node {node} has {count} log directories"
                    );
                    bail!(Error::new(ErrorKind::NotFound, message));
                }
                simulation.node(id).disk.fail_dir(&log_dir(index));
                Ok(())
            }
            NodeOperation::SlowDisk(latency) => simulation.slow_disk(id, latency),
            NodeOperation::FullDisk => simulation.full_disk(id),
            NodeOperation::RepairDisk => simulation.repair_disk(id),
        }
    }

    fn operate_all(&mut self, nodes: &[i32], operation: NodeOperation) -> Result<()> {
        if operation != NodeOperation::Stop || nodes.is_empty() {
            return nodes.iter().try_for_each(|node| self.operate(*node, operation));
        }
        let nodes = Vec::from_iter(nodes.iter().copied().map(NodeId));
        self.0.stop_all_and_wait(&nodes)
    }

    fn set_tier_fault(
        &mut self,
        brokers: &[i32],
        latency: Option<Duration>,
        is_unavailable: Option<bool>,
    ) -> Result<()> {
        for node in brokers.iter().copied().map(NodeId) {
            let mut fault = self.0.remote_storage_fault(node);
            fault.latency = latency.unwrap_or(fault.latency);
            fault.is_unavailable = is_unavailable.unwrap_or(fault.is_unavailable);
            self.0.set_remote_storage_fault(node, fault);
        }
        Ok(())
    }

    fn expire(&mut self, node: i32, expiry: &Expiry) -> Result<Vec<String>> {
        let _bugs = replication::bugs::SimulationScope::enter();
        let coordinator = self.0.node(NodeId(node));
        let process = coordinator.running().filter(|_| coordinator.is_responsive());
        let expired = process.context("it is not running")?.broker.expire(expiry);
        self.0.settle(NodeId(node), Woken { controller: false, broker: true })?;
        expired.map_err(anyhow::Error::msg)
    }

    fn deliver(&mut self, message: MessageType, deliver: &Deliver) -> Result<()> {
        self.0.deliver_held(kind_of(message), deliver)
    }

    fn run_task(&mut self, task: &RunTask) -> Result<()> {
        self.0.run_task(task)
    }

    /// Only Metadata responses show the address, since messages are routed by node id.
    fn change_address(&mut self, node: i32, restore: bool) -> Result<String> {
        let original = self.0.setup().resolve_node(node)?.listeners.advertised;
        let config = &mut self.0.nodes.get_mut(&NodeId(node)).context("no such node")?.config;
        let endpoint = config.listeners.advertised.first_mut().context("not a broker")?;
        match original.into_iter().next().filter(|_| restore) {
            Some(original) => *endpoint = original,
            // The port after a broker's is its controller's.
            None => endpoint.port = endpoint.port.checked_add(2).context("no port is left")?,
        }
        Ok(format!("{}:{}", endpoint.host, endpoint.port))
    }

    fn add_link_fault(&mut self, fault: LinkFault) -> Result<u64> {
        let mut handles = Vec::new();
        for (from, to) in self.links(&fault) {
            let (from, to) = (Some(from), Some(to));
            match fault.effect {
                LinkEffect::Cut => {}
                LinkEffect::Slow { latency, .. } => {
                    let pattern = Pattern { class: MessageClass::On(fault.plane), from, to };
                    handles.push(self.0.network.add_latency(pattern, latency));
                }
                // Dropped messages are held, and discarded when the fault is removed.
                LinkEffect::Hold(message) | LinkEffect::Drop(message) => {
                    handles.push(self.0.hold(kind_of(message), from, to));
                }
            }
        }
        if fault.effect == LinkEffect::Cut {
            self.block(&fault);
        }
        let id = self.0.next_fault_id();
        self.0.actions.links.insert(id, (fault, handles));
        Ok(id)
    }

    fn hold_votes(&mut self, from: Option<i32>, to: Option<i32>) -> Result<u64> {
        Ok(self.0.add_hold(MessageKind::Vote, MessageType::Raft, from, to))
    }

    fn add_client_fault(&mut self, fault: &ClientFault) -> Result<u64> {
        self.0.inject_client_fault(fault)
    }

    fn start_journal(&mut self) -> Result<Journal> {
        Ok(self.0.start_journal())
    }

    fn journal(&mut self) -> Option<Journal> {
        self.0.journal.clone()
    }

    fn hits(&mut self, id: u64) -> Option<u64> {
        self.0.fault_hits(id)
    }

    fn remove_fault(&mut self, id: u64, lost: bool) -> Result<()> {
        let Some((fault, handles)) = self.0.actions.links.remove(&id) else {
            return self.0.release_client_fault(id, lost).map(drop);
        };
        if fault.effect == LinkEffect::Cut {
            self.unblock(&fault);
        }
        for handle in handles {
            match fault.effect {
                LinkEffect::Hold(_) if !lost => self.0.release(handle),
                LinkEffect::Slow { .. } => self.0.network.speed_up(handle),
                _ => self.0.network.discard(handle),
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<usize> {
        let mut faults: Vec<(bool, u64)> = Vec::new();
        for (id, (fault, _)) in &self.0.actions.links {
            faults.push((matches!(fault.effect, LinkEffect::Hold(_)), *id));
        }
        // Holds go last, so that their messages do not run into a partition.
        faults.sort_unstable();
        for (_, id) in &faults {
            self.remove_fault(*id, false)?;
        }
        self.0.heal_network();
        Ok(faults.len() + self.0.clear_client_faults()?)
    }

    fn expect_data_loss(&mut self) {
        self.0.checker.allow_unclean_elections();
    }

    fn expect_destroyed_records(&mut self) {
        let crate::SimSetup { cluster, bugs, .. } = &self.0.setup;
        let has_elr = self.0.cluster.features().contains_key("eligible.leader.replicas.version");
        if has_elr && cluster.rules == replication::Rules::HIGHWATER && bugs.is_empty() {
            self.0.checker.allow_destroyed_records();
        } else {
            self.expect_data_loss();
        }
    }

    fn expect_shortened_batch(&mut self, topic: &str, partition: i32, base_offset: i64) {
        if let Ok(partition) = self.0.partition_id(topic, partition) {
            self.0.checker.on_shortened_batch(&partition, protocol::Offset(base_offset));
        }
    }
}
