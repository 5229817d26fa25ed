//! Lets a [`Harness`] run on any [`Backend`], which may be a user's own, and the reverse.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use protocol::{RequestBody, ResponseBody, Uuid};

use super::{Backend, Hold, Message, Node, PendingRequest, Process, TIMESTAMP_MS};
use crate::compat::Released;
use crate::harness::{Harness, Host};
use crate::metrics::MetricsPage;
use crate::model::driver::{self, NodeOperation, Pending, Request};
use crate::model::snapshot::{self, Partition, Replica, State, Topic};
use crate::model::{BackendKind, Driver, Engine, Role, Snapshot};
use crate::sim::Simulation;

/// Wraps a backend. If it takes no snapshots, they are made up of its replicas of `topic`.
pub fn harness_over<'a>(backend: &'a mut dyn Backend, topic: &'a str) -> Harness<impl Host + 'a> {
    Harness::new(OwnBackend { backend, topic, start: Instant::now() })
}

/// The backend that [`harness_over`] wrapped, or else the adapter.
pub fn backend_of<'a>(harness: &'a mut &mut Harness<impl Host + ?Sized>) -> &'a mut dyn Backend {
    if harness.host().own_backend_ref().is_none() {
        return harness;
    }
    harness.host_mut().own_backend().expect("the host has a backend")
}

/// Like [`backend_of`], through a shared reference.
pub fn backend_ref<'a>(harness: &'a &mut Harness<impl Host + ?Sized>) -> &'a dyn Backend {
    match harness.host().own_backend_ref() {
        Some(backend) => backend,
        None => harness,
    }
}

struct OwnBackend<'a> {
    backend: &'a mut dyn Backend,
    topic: &'a str,
    start: Instant,
}

impl Released for OwnBackend<'_> {
    fn released_name(&self) -> Option<&'static str> {
        Some(self.backend.name())
    }

    fn own_backend(&mut self) -> Option<&mut dyn Backend> {
        Some(&mut *self.backend)
    }

    fn own_backend_ref(&self) -> Option<&dyn Backend> {
        Some(&*self.backend)
    }
}

impl Host for OwnBackend<'_> {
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

impl OwnBackend<'_> {
    fn snapshot_of_replicas(&mut self) -> Snapshot {
        let (mut snapshot, mut topic, mut partition) =
            (Snapshot::default(), Topic::default(), Partition::default());
        for process in self.processes() {
            let (mut node, mut replica) = (snapshot::Node::default(), Replica::default());
            (node.id, node.state, replica.node) = (process.id, process.state, process.id);
            snapshot.nodes.push(node);
            if process.state == State::Running
                && let Ok(view) = self.backend.replica(process.id, self.topic)
            {
                replica.role = Some(if view.leads { Role::Leader } else { Role::Follower });
                (replica.leader_epoch, replica.isr) = (Some(view.leader_epoch), Some(view.isr));
                (replica.high_watermark, replica.log_end) =
                    (Some(view.high_watermark), Some(view.log_end));
                partition.replicas.push(replica);
            }
        }
        (topic.name, topic.partitions) = (self.topic.to_owned(), vec![partition]);
        snapshot.topics.push(topic);
        snapshot
    }
}

/// The primitives that a script calls itself. The backend performs the actions.
impl Driver for OwnBackend<'_> {
    fn kind(&self) -> BackendKind {
        self.backend.name().parse().unwrap_or(BackendKind::Real)
    }

    fn now(&self) -> Duration {
        self.backend.exact_time().unwrap_or_else(|| self.start.elapsed())
    }

    fn wall_clock_ms(&self) -> i64 {
        TIMESTAMP_MS
    }

    fn sleep(&mut self, duration: Duration) -> Result<()> {
        self.backend.pass(duration)
    }

    fn advance(&mut self, _waited: Duration) -> Result<()> {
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
        Ok(self.backend.snapshot(internal).unwrap_or_else(|_| self.snapshot_of_replicas()))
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

    fn operate(&mut self, node: Node, operation: NodeOperation) -> Result<()> {
        bail!("cannot apply {operation:?} to b{node} through a Backend; perform the action instead")
    }

    fn hold_votes(&mut self, from: Option<Node>, to: Option<Node>) -> Result<u64> {
        Ok(self.backend.hold(Message::Vote, from, to)?.0)
    }

    fn hits(&mut self, id: u64) -> Option<u64> {
        Some(self.backend.held(Hold(id)) as u64)
    }
}
