//! One interface to a simulated, real or Apache Kafka cluster, so that a test runs on all three.
//!
//! A [`Harness`] pairs the [`Engine`] with a cluster's [`Driver`]. It adds what a test needs around
//! the actions: raw requests, a client history, trace events and the invariant check.
//! It is in the facade crate because it starts both simulated and real clusters.
//!
//! ```
//! use testkit::harness::{Harness, Host};
//! use testkit::model::action::CreateTopic;
//! use testkit::model::{Action, Condition, Target};
//! use testkit::sim::SimSetup;
//!
//! fn survives_a_crash(cluster: &mut Harness<impl Host>) -> anyhow::Result<()> {
//!     cluster.perform(&CreateTopic::new("orders").replicas(&[&[1, 2, 3]]).into())?;
//!     cluster.perform(&Action::produce("orders", &["a"]))?;
//!     cluster.perform(&Action::kill(Target::leader("orders", 0)))?;
//!     cluster.perform(&Action::Wait(Condition::on("orders", 0).not_leader(1).values(&["a"])))?;
//!     cluster.check()
//! }
//!
//! // `Harness::real` and `Harness::kafka` start the other backends.
//! survives_a_crash(&mut Harness::simulated(SimSetup::new(7))?)?;
//! # anyhow::Ok(())
//! ```

mod consumers;
mod control;
mod events;
mod fetch;
mod host;
mod journal;
mod program_history;
#[cfg(feature = "host")]
mod real;
pub(crate) mod recording;
#[cfg(feature = "host")]
mod trace_tail;

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use protocol::{RequestBody, ResponseBody};

use crate::history::Recorder;
use crate::model::driver::{Pending, Request};
use crate::model::{self, Action, BackendKind, Driver, Engine, NodeId, Outcome, Snapshot, Tally};
use crate::sim::Simulation;

pub(crate) use control::quorum_of;
pub use control::{
    Proposal, QuorumMembers, add_voter_request, remove_voter_request, voter_change_error,
};
#[doc(hidden)]
pub use events::EventFormatter;
pub use events::EventSummary;
pub use fetch::{
    CONSUMER, FetchParams, FetchResult, SessionFetchParams, SessionFetchResult, broker_ids,
    one_fetch, topic_id_in,
};
pub(crate) use fetch::{as_text, leader_hint};
#[cfg(feature = "host")]
pub(crate) use host::Delegate;
pub use host::Host;
pub use protocol::{ErrorCode, Uuid};
use recording::HistoryWriter;

const NOT_PENDING: &str = "the request is not pending";

/// A handle to a request whose response has not been read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PendingRequest(u64);

#[derive(Debug)]
struct InFlight {
    /// The client's name in the history.
    client: String,
    node: NodeId,
    pending: Pending,
}

/// A running cluster under test. `&mut Harness<dyn Host>` refers to any backend.
#[derive(Debug)]
pub struct Harness<H: ?Sized> {
    kind: BackendKind,
    engine: Engine,
    pub(crate) history: HistoryWriter,
    in_flight: BTreeMap<u64, InFlight>,
    requests_sent: u64,
    pub(crate) formatter: EventFormatter,
    /// The number of the driver's trace events that were returned or skipped.
    events_read: usize,
    /// The events of real Highwater nodes, which arrive through a file.
    #[cfg(feature = "host")]
    trace: Option<trace_tail::TraceTail>,
    #[cfg(feature = "host")]
    watcher: crate::online::Watcher,
    continues_after_violations: bool,
    host: H,
}

impl<H: Host> Harness<H> {
    /// Wraps a running cluster. Its earlier events are skipped.
    pub fn new(mut host: H) -> Self {
        let kind = host::drive(&mut host, |driver| driver.kind());
        Self {
            kind,
            engine: host.shared_engine().cloned().unwrap_or_default(),
            history: HistoryWriter::new(kind == BackendKind::Simulated),
            in_flight: BTreeMap::new(),
            requests_sent: 0,
            formatter: EventFormatter::default(),
            events_read: host.simulation().map_or(0, Simulation::event_count),
            #[cfg(feature = "host")]
            trace: None,
            #[cfg(feature = "host")]
            watcher: crate::online::Watcher::new("", []),
            continues_after_violations: false,
            host,
        }
    }
}

impl<H: Host + ?Sized> Harness<H> {
    /// The kind of cluster.
    pub fn kind(&self) -> BackendKind {
        self.kind
    }

    /// The backend's name in a transcript.
    pub fn name(&self) -> &'static str {
        self.host.delegate().map_or(self.kind.name(), host::Delegate::name)
    }

    /// The cluster.
    pub fn host(&self) -> &H {
        &self.host
    }

    /// The cluster, for what only its backend offers.
    pub fn host_mut(&mut self) -> &mut H {
        &mut self.host
    }

    /// The engine behind [`Harness::perform`].
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Calls the cluster's primitives, without the engine's checks and outside the history.
    pub fn drive<T>(&mut self, call: impl FnOnce(&mut dyn Driver) -> T) -> T {
        host::drive(&mut self.host, call)
    }

    /// Records subsequent client operations in `recorder`. Those of a program need the client
    /// journal, and [`Harness::finish_history`] at the end.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.history.attach(recorder);
    }

    /// Performs an action.
    ///
    /// # Errors
    /// See [`model::ErrorKind`].
    pub fn perform(&mut self, action: &Action) -> Result<Outcome, model::Error> {
        if let Some(delegate) = self.host.delegate_mut() {
            return delegate.perform(&self.engine, action);
        }
        if let Action::CreateTopic(create) = action {
            self.formatter.on_topic(&create.topic);
        }
        let Self { host, engine, history, .. } = self;
        host::drive(host, |driver| engine.perform_observed(driver, history, action))
    }

    /// Counts the acknowledged, lost and duplicated records in the engine's ledger.
    ///
    /// # Errors
    /// The cluster's state cannot be read.
    pub fn tally(&mut self) -> Result<Tally, model::Error> {
        match self.host.delegate_mut() {
            Some(delegate) => delegate.tally(&self.engine),
            None => host::drive(&mut self.host, |driver| self.engine.tally(driver)),
        }
    }

    /// Returns the cluster's state, with or without internal topics.
    ///
    /// # Errors
    /// The cluster is shutting down.
    pub fn snapshot(&mut self, internal: bool) -> Result<Snapshot> {
        match self.host.simulation() {
            // The driver would fail after an invariant violation, whose state is worth showing.
            Some(simulation) => Ok(simulation.snapshot(internal)),
            None => self.drive(|driver| driver.snapshot(internal)),
        }
    }

    /// Lets the cluster run until `reached` returns true.
    ///
    /// # Errors
    /// An invariant is violated, or the wait times out. `what` describes the condition.
    pub fn wait_until(
        &mut self,
        what: &str,
        mut reached: impl FnMut(&mut Self) -> bool,
    ) -> Result<()> {
        let (start, timeout) = self.drive(|driver| (driver.running_time(), driver.timeout()));
        while !reached(self) {
            let waited = self.drive(|driver| driver.running_time()).saturating_sub(start);
            if waited > timeout {
                let state = self.host.simulation().map(|it| format!("; {}", it.describe()));
                bail!(
                    "timed out after {timeout:?} waiting until {what}{}",
                    state.unwrap_or_default()
                );
            }
            self.drive(|driver| driver.advance(waited))?;
        }
        Ok(())
    }

    /// Sends a request on a new connection, without waiting for the response.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub fn send(
        &mut self,
        node: NodeId,
        version: i16,
        body: impl Into<RequestBody>,
    ) -> Result<PendingRequest> {
        self.send_as(None, None, node, version, body.into())
    }

    /// Pipelines a request on the connection of `first`.
    ///
    /// # Errors
    /// `first` is not pending, or the cluster is simulated and so has no connections.
    pub fn send_behind(
        &mut self,
        first: PendingRequest,
        version: i16,
        body: impl Into<RequestBody>,
    ) -> Result<PendingRequest> {
        let node = self.in_flight.get(&first.0).context(NOT_PENDING)?.node;
        self.send_as(None, Some(first), node, version, body.into())
    }

    /// Without a `client`, the request counts as a client of its own in the history.
    pub(crate) fn send_as(
        &mut self,
        client: Option<&str>,
        behind: Option<PendingRequest>,
        node: NodeId,
        version: i16,
        body: RequestBody,
    ) -> Result<PendingRequest> {
        self.requests_sent += 1;
        let client = client.map_or_else(|| recording::requester(self.requests_sent), String::from);
        let first = behind.and_then(|first| self.in_flight.get(&first.0));
        let pending = host::drive(&mut self.host, |driver| {
            self.history.begin_request(driver.now(), &client, &body);
            let request =
                Request { node, is_client: true, version, body, timeout: driver.timeout() };
            let pending = match first {
                Some(first) => driver.send_behind(&first.pending, request),
                None => driver.send(request),
            };
            pending.inspect_err(|error| self.history.end_unknown(driver.now(), &client, error))
        })?;
        self.in_flight.insert(self.requests_sent, InFlight { client, node, pending });
        Ok(PendingRequest(self.requests_sent))
    }

    /// Waits for the response to a pending request.
    ///
    /// # Errors
    /// No response arrives. A Kafka error is part of the response.
    pub fn receive(&mut self, sent: PendingRequest) -> Result<ResponseBody> {
        let InFlight { client, pending, .. } =
            self.in_flight.remove(&sent.0).context(NOT_PENDING)?;
        host::drive(&mut self.host, |driver| {
            let response = driver.receive(pending);
            let response = response.and_then(|body| body.context("the broker sent no response"));
            self.history.end_request(driver.now(), &client, &response);
            response
        })
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    /// As [`Harness::send`] and [`Harness::receive`].
    pub fn call<R: protocol::Request>(
        &mut self,
        node: NodeId,
        version: i16,
        request: R,
    ) -> Result<R::Response> {
        let sent = self.send(node, version, request)?;
        Ok(self.receive(sent)?.try_into()?)
    }

    /// Closes a pending request's connection and abandons the response.
    ///
    /// # Errors
    /// The request is not pending.
    pub fn disconnect(&mut self, sent: PendingRequest) -> Result<()> {
        let sent = self.in_flight.remove(&sent.0).context(NOT_PENDING)?;
        self.drive(|driver| driver.disconnect(sent.pending))
    }

    /// Adds a partition to [`Harness::events`], which otherwise cover only the first topic's first.
    pub fn watch(&mut self, topic: &str, partition: i32) {
        match self.host.delegate_mut() {
            Some(delegate) => delegate.watch(topic, partition),
            None => self.formatter.watch(topic, partition),
        }
    }

    /// Returns the events since the last call. Those of real nodes arrive with a delay, and Apache
    /// Kafka has none.
    pub fn events(&mut self) -> Vec<EventSummary> {
        if let Some(delegate) = self.host.delegate_mut() {
            return delegate.events();
        }
        self.record_program(false);
        let events = host::drive(&mut self.host, |driver| driver.trace_events(self.events_read));
        self.events_read += events.len();
        let events = events.into_iter();
        #[cfg(feature = "host")]
        let events = events.chain(self.trace.iter_mut().flat_map(|trace| trace.new_events()));
        events.filter_map(|it| self.formatter.format(it.at, it.node, &it.event)).collect()
    }

    /// Whether the run continues after an invariant is violated. The simulator records violations, and
    /// cannot switch back. Other backends check no invariants meanwhile.
    #[doc(hidden)]
    pub fn continue_after_violations(&mut self, continues: bool) {
        self.continues_after_violations = continues;
        let host = self.host.as_any_mut().filter(|_| continues);
        if let Some(simulation) = host.and_then(|host| host.downcast_mut::<Simulation>()) {
            simulation.continue_after_violations();
        }
    }

    /// Checks the invariants over the Kafka protocol, on the brokers that report a replica in
    /// `snapshot`. The simulator needs no such call, because it checks after every step.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn check_replicas(&mut self, snapshot: &Snapshot) -> Result<()> {
        if self.continues_after_violations {
            return Ok(());
        }
        let partitions = snapshot.topics.iter().flat_map(|topic| &topic.partitions);
        let reporting = partitions.flat_map(|it| &it.replicas).filter(|it| it.role.is_some());
        let brokers: BTreeMap<NodeId, Option<String>> = reporting
            .filter_map(|it| Some((it.node, snapshot.node(it.node)?.address.clone())))
            .collect();
        match self.host.delegate_mut() {
            Some(delegate) => delegate.check_replicas(&Vec::from_iter(brokers.into_keys())),
            None => self.check_brokers(
                brokers.into_iter().filter_map(|(id, at)| Some((id, at?))).collect(),
            ),
        }
    }

    #[cfg(feature = "host")]
    pub(crate) fn check_brokers(&mut self, addresses: BTreeMap<NodeId, String>) -> Result<()> {
        if self.history.loses_data {
            self.watcher.allow_data_loss();
        }
        self.watcher.allow_injected_corruption();
        // There is nothing to check while no replica responds.
        let report = self.watcher.poll_brokers(addresses).unwrap_or_default();
        report.violations.into_iter().next().map_or(Ok(()), |violation| Err(violation.into()))
    }

    #[cfg(not(feature = "host"))]
    pub(crate) fn check_brokers(&mut self, _addresses: BTreeMap<NodeId, String>) -> Result<()> {
        Ok(())
    }

    /// Runs the final invariant check, which rereads the log of every running replica.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn check(&mut self) -> Result<()> {
        self.drive(|driver| driver.check_invariants())?;
        #[cfg(feature = "host")]
        self.watcher.reset_cursors();
        let snapshot = self.snapshot(false)?;
        self.check_replicas(&snapshot)
    }
}
