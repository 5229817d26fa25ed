//! Lets a [`Harness`] run on any [`Backend`], which may be a user's own, and the reverse.

mod faults;
mod observe;

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result};
use protocol::{RequestBody, ResponseBody, Uuid};

use self::faults::Faults;
use self::observe::Wanted;
use super::{
    Backend, Capability, Message, Node, PendingRequest, Process, TIMESTAMP_MS, no_actions,
};
use crate::harness::{Delegate, EventSummary, Harness, Host};
use crate::metrics::MetricsPage;
use crate::model::action::Acks;
use crate::model::driver::{self, LinkFault, NodeFiles, NodeOperation, Pending, Request};
use crate::model::snapshot::State;
use crate::model::{
    Action, BackendKind, Condition, Driver, Engine, Error, ErrorKind, Outcome, Snapshot, Tally,
};
use crate::sim::Simulation;

/// Long enough for a broker to give up on a lost heartbeat and send another.
const HEARTBEAT_RECOVERY: Duration = Duration::from_secs(3);

/// Wraps a backend. If it has no actions, the harness's engine performs them through the backend's
/// other methods, and snapshots start out with its replicas of `topic`.
pub fn harness_over<'a>(backend: &'a mut dyn Backend, topic: &'a str) -> Harness<impl Host + 'a> {
    Harness::new(OwnBackend {
        backend,
        topics: BTreeSet::from([topic.to_owned()]),
        start: Instant::now(),
        passed: Duration::ZERO,
        faults: Faults::default(),
        disturbed: Vec::new(),
        wanted: None,
        has_used_engine: false,
    })
}

/// The backend that [`harness_over`] wrapped, or else the adapter.
pub fn backend_of<'a>(harness: &'a mut &mut Harness<dyn Host + '_>) -> &'a mut dyn Backend {
    if harness.host().delegate().is_none() {
        return harness;
    }
    harness.host_mut().delegate_mut().expect("the host has a delegate").backend_mut()
}

/// Like [`backend_of`], through a shared reference.
pub fn backend_ref<'a>(harness: &'a &mut Harness<dyn Host + '_>) -> &'a dyn Backend {
    match harness.host().delegate() {
        Some(delegate) => delegate.backend(),
        None => harness,
    }
}

struct OwnBackend<'a> {
    backend: &'a mut dyn Backend,
    /// The topics that the cluster has or had.
    topics: BTreeSet<String>,
    start: Instant,
    /// The total of [`Backend::pass`], which is the clock of a simulation without `exact_time`.
    passed: Duration,
    faults: Faults,
    /// The nodes that the engine operated on, in order.
    disturbed: Vec<Node>,
    /// Set while the engine is at work.
    wanted: Option<Wanted>,
    has_used_engine: bool,
}

impl Delegate for OwnBackend<'_> {
    fn name(&self) -> &'static str {
        self.backend.name()
    }

    fn perform(&mut self, engine: &Engine, action: &Action) -> Result<Outcome, Error> {
        match self.backend.perform(action) {
            Err(error) if error == no_actions(self.backend.name()) => match action {
                Action::Campaign(_) => self.campaign(engine, action),
                _ => self.emulate(engine, action),
            },
            result => result,
        }
    }

    fn tally(&mut self, engine: &Engine) -> Result<Tally, Error> {
        if !self.has_used_engine {
            return self.backend.tally();
        }
        self.with_engine(Wanted::by_tally(), |driver| engine.tally(driver))
    }

    fn watch(&mut self, topic: &str, partition: i32) {
        self.backend.watch(topic, partition);
    }

    fn events(&mut self) -> Vec<EventSummary> {
        self.backend.events()
    }

    fn check_replicas(&mut self, brokers: &[Node]) -> Result<()> {
        self.backend.check_snapshot(brokers)
    }

    fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    fn backend_mut(&mut self) -> &mut dyn Backend {
        &mut *self.backend
    }
}

impl Host for OwnBackend<'_> {
    fn delegate(&self) -> Option<&dyn Delegate> {
        Some(self)
    }

    fn delegate_mut(&mut self) -> Option<&mut dyn Delegate> {
        Some(self)
    }

    fn lend(&mut self, call: &mut dyn FnMut(&mut dyn Driver)) {
        call(self);
    }

    fn shared_engine(&self) -> Option<&Engine> {
        self.backend.engine()
    }

    fn simulation(&self) -> Option<&Simulation> {
        self.backend.as_simulation()
    }

    fn scrape(&self, node: Node) -> Option<MetricsPage> {
        self.backend.metrics(node)
    }
}

fn request_of(pending: &Pending) -> Result<PendingRequest> {
    pending.downcast_ref().copied().context("not a request of this backend")
}

fn unsupported(backend: &dyn Backend, what: &str) -> Error {
    let message = format!(
        "the {} backend does not support {what}; implement `Backend::perform`",
        backend.name()
    );
    Error::new(ErrorKind::Unsupported, message)
}

impl OwnBackend<'_> {
    fn emulate(&mut self, engine: &Engine, action: &Action) -> Result<Outcome, Error> {
        self.with_engine(Wanted::by(action), |driver| engine.perform(driver, action))
    }

    /// The network partitions that force the election also block heartbeats, so a broker may be
    /// fenced. Afterwards this restores the ISRs and leaders, unless other faults explain a change.
    fn campaign(&mut self, engine: &Engine, action: &Action) -> Result<Outcome, Error> {
        let topics = self.topics.clone().into_iter();
        let before = topics.filter_map(|it| Some((self.backend.partition(&it).ok()?, it)));
        let before: Vec<_> = before.filter(|(view, _)| view.leader >= 0).collect();
        let outcome = self.emulate(engine, action)?;
        if self.faults.is_empty() && self.processes().iter().all(|it| it.state == State::Running) {
            self.sleep(HEARTBEAT_RECOVERY)?;
            for (view, topic) in before {
                self.emulate(engine, &Action::Wait(Condition::on(&topic, 0).isr(&view.isr)))?;
                self.emulate(engine, &Action::move_leader(&topic, 0, Some(view.leader)))?;
            }
        }
        Ok(outcome)
    }

    fn with_engine<T>(&mut self, wanted: Wanted, call: impl FnOnce(&mut dyn Driver) -> T) -> T {
        (self.wanted, self.has_used_engine) = (Some(wanted), true);
        let result = call(self);
        self.wanted = None;
        result
    }
}

impl Driver for OwnBackend<'_> {
    /// A backend with a name of its own counts as the kind that its capabilities resemble.
    fn kind(&self) -> BackendKind {
        use Capability::{Cut, ExactMoments, FailDisk, Hold, LosePower};
        let can = |capability| self.backend.can(capability);
        match self.backend.name().parse() {
            Ok(kind) => kind,
            Err(_) if can(ExactMoments) => BackendKind::Simulated,
            Err(_) if [Cut, Hold, FailDisk, LosePower].into_iter().any(can) => BackendKind::Real,
            Err(_) => BackendKind::Kafka,
        }
    }

    fn check(&mut self, action: &Action) -> Result<(), Error> {
        let what = match action {
            Action::Cut(cut) if cut.both_ways == Some(false) => "one-way network partitions",
            Action::Produce(produce) if produce.acks == Acks::None => "produce with acks 0",
            Action::LoseRecords(_) => "lose-records",
            Action::Wait(it) | Action::Expect(it) if it.elr.is_some() => "conditions on the ELR",
            _ => return Ok(()),
        };
        Err(unsupported(self.backend, what))
    }

    fn now(&self) -> Duration {
        let is_simulated = self.kind() == BackendKind::Simulated;
        let estimate = if is_simulated { self.passed } else { self.start.elapsed() };
        self.backend.exact_time().unwrap_or(estimate)
    }

    fn wall_clock_ms(&self) -> i64 {
        match self.kind() {
            BackendKind::Simulated => TIMESTAMP_MS + self.now().as_millis() as i64,
            _ => UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64,
        }
    }

    fn sleep(&mut self, duration: Duration) -> Result<()> {
        self.passed += duration;
        self.backend.pass(duration)
    }

    fn advance(&mut self, waited: Duration) -> Result<()> {
        if self.backend.exact_time().is_none() {
            let (least, most) = (Duration::from_millis(2), Duration::from_millis(50));
            return self.sleep((waited / 16).clamp(least, most));
        }
        let mut has_advanced = false;
        self.backend.wait("the next event", &mut |_| std::mem::replace(&mut has_advanced, true))
    }

    fn processes(&mut self) -> Vec<driver::Process> {
        let process = |id| {
            let state = match self.backend.process(id) {
                Process::Runs => State::Running,
                Process::IsFrozen => State::Frozen,
                Process::IsDown => State::Down,
            };
            driver::Process { id, state, broker: true, controller: true }
        };
        self.backend.nodes().into_iter().map(process).collect()
    }

    fn snapshot(&mut self, internal: bool) -> Result<Snapshot> {
        Ok(self.backend.snapshot(internal).unwrap_or_else(|_| self.assemble_snapshot()))
    }

    fn send(&mut self, request: Request) -> Result<Pending> {
        Ok(Box::new(self.backend.send(request.node, request.version, request.body)?))
    }

    fn send_behind(&mut self, first: &Pending, request: Request) -> Result<Pending> {
        Ok(Box::new(self.backend.send_behind(request_of(first)?, request.version, request.body)?))
    }

    fn receive(&mut self, pending: Pending) -> Result<Option<ResponseBody>> {
        self.backend.answer(request_of(&pending)?).map(Some)
    }

    fn disconnect(&mut self, pending: Pending) -> Result<()> {
        self.backend.hang_up(request_of(&pending)?)
    }

    fn call_controller(&mut self, version: i16, body: RequestBody) -> Result<ResponseBody> {
        self.backend.ask_controller(version, body)
    }

    fn delayed_fetches(&mut self, node: Node) -> Option<usize> {
        self.backend.waiting_fetches(node)
    }

    fn broker_epoch(&mut self, node: Node) -> Option<i64> {
        self.backend.broker_epoch(node)
    }

    fn partition_epoch(&mut self, topic: &str, partition: i32) -> Option<i32> {
        self.backend.partition_epoch(topic).filter(|_| partition == 0)
    }

    fn directory_id(&mut self, node: Node) -> Option<Uuid> {
        self.backend.directory_id(node)
    }

    fn check_invariants(&mut self) -> Result<()> {
        self.backend.check()
    }

    fn files(&mut self, node: Node) -> Result<NodeFiles> {
        self.copy_logs(node)
    }

    fn operate(&mut self, node: Node, operation: NodeOperation) -> Result<()> {
        self.disturbed.push(node);
        match operation {
            NodeOperation::Kill => self.backend.kill(node),
            NodeOperation::Stop => self.backend.stop(node),
            NodeOperation::Start => self.backend.start(node),
            NodeOperation::Freeze => self.backend.freeze(node),
            NodeOperation::Thaw => self.backend.thaw(node),
            NodeOperation::PowerLoss => self.backend.lose_power(node),
            NodeOperation::RepairDisk => self.backend.mend_disk(node),
            _ => Err(unsupported(self.backend, "this disk fault").into()),
        }
    }

    fn add_link_fault(&mut self, fault: LinkFault) -> Result<u64> {
        self.faults.add(self.backend, fault)
    }

    fn hold_votes(&mut self, from: Option<Node>, to: Option<Node>) -> Result<u64> {
        Ok(self.faults.add_hold(self.backend.hold(Message::Vote, from, to)?))
    }

    fn hits(&mut self, id: u64) -> Option<u64> {
        self.faults.hits(self.backend, id)
    }

    fn remove_fault(&mut self, id: u64, lost: bool) -> Result<()> {
        self.faults.remove(self.backend, id, lost)
    }

    fn heal(&mut self) -> Result<usize> {
        self.faults.heal(self.backend)
    }
}
