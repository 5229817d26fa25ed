//! The host's connection to its supervisor: handshakes, heartbeats, and the loss of a supervisor.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use broker::host::agent::PUBLISH;
use broker::host::agent::link::{Call, Connection, Link, OnResponse, Request, decode, encode};
use controller::rpc::retry_while_stalled;
use parking_lot::Mutex;
use testkit_model::snapshot::State;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::relay::Relay;
use super::{
    COMMAND, Confirmation, FaultDescriptions, HANDSHAKE_TIMEOUT, HEARTBEAT, HEARTBEAT_INTERVAL,
    Heartbeat, MAX_HANDSHAKE_BYTES, MAX_SILENT_INTERVALS, SupervisorId,
};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);
/// A node that has run for this long may be in use, even if it has never had a supervisor.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(5);
/// The time for which link faults outlast a supervisor that does not respond. Under load it may
/// stall for seconds, which must not end a network partition.
const LINK_FAULT_TIMEOUT: Duration = Duration::from_secs(30);
const ABSENCE_REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// What the host's main thread acts on.
pub(super) enum Event {
    /// The supervisor's faults are in place, or it is absent.
    MayStart,
    /// The supervisor has rejected a node that is not established, with this error.
    Rejected(String),
    Command(Request),
}

/// Sends the node's state to the current supervisor.
#[derive(Clone)]
pub(super) struct Reporter {
    relay: Arc<Relay>,
    /// Locked while a heartbeat is queued, which keeps them in order.
    state: Arc<Mutex<State>>,
}

impl Reporter {
    pub(super) fn new(relay: Arc<Relay>) -> Reporter {
        Reporter { relay, state: Arc::new(Mutex::new(State::Running)) }
    }

    pub(super) fn set_state(&self, state: State) {
        *self.state.lock() = state;
        // The next heartbeat repeats one that could not be queued.
        drop(self.send_heartbeat(false, Box::new(drop)));
    }

    fn send_heartbeat(&self, is_overdue: bool, on_response: OnResponse) -> Option<Call> {
        let state = self.state.lock();
        let counts = self.relay.faults.take_counts();
        let body = encode(&Heartbeat { state: *state, counts, is_overdue }).ok()?;
        self.relay.supervisor()?.request(HEARTBEAT, &body, on_response).ok()
    }

    /// Sends heartbeats until the supervisor stops responding.
    async fn send_heartbeats(&self) {
        let (has_responded, mut in_flight) = (Arc::new(AtomicBool::new(false)), Vec::new());
        while in_flight.len() < MAX_SILENT_INTERVALS as usize {
            let (relay, flag) = (self.relay.clone(), has_responded.clone());
            let on_response: OnResponse = Box::new(move |response| {
                flag.store(true, Ordering::Relaxed);
                if let Ok(Ok(ids)) = response.map(|body| decode::<Vec<u64>>(&body)) {
                    relay.forget_exhausted(&ids);
                }
            });
            in_flight.push(self.send_heartbeat(!in_flight.is_empty(), on_response));
            sleep(HEARTBEAT_INTERVAL).await;
            if has_responded.swap(false, Ordering::Relaxed) {
                in_flight.clear();
            }
        }
    }
}

/// Connects to one supervisor after another.
pub(super) struct Sessions {
    address: String,
    hello: String,
    reporter: Reporter,
    events: mpsc::Sender<Event>,
    started: Instant,
    /// The last supervisor.
    previous: Option<SupervisorId>,
    /// Its faults that have been cleared since it was lost.
    cleared: FaultDescriptions,
    /// Since when it has not responded, while its link faults are still applied.
    silent_since: Option<Instant>,
}

impl Sessions {
    pub(super) fn new(
        address: String,
        hello: String,
        reporter: Reporter,
        events: mpsc::Sender<Event>,
    ) -> Sessions {
        Sessions {
            address,
            hello,
            reporter,
            events,
            started: Instant::now(),
            previous: None,
            cleared: FaultDescriptions::new(),
            silent_since: None,
        }
    }

    /// Runs until the host ends, or a supervisor rejects a node that is not established.
    pub(super) async fn run(mut self) {
        let address = self.address.clone();
        // Whether the last reported failure was a rejection, and when it was logged.
        let mut reported: Option<(bool, Instant)> = None;
        loop {
            let attempt = timeout(HANDSHAKE_TIMEOUT, self.handshake()).await;
            // A suspended supervisor's port accepts connections, so only a timeout points to one.
            let is_gone = matches!(attempt, Ok(Err(_) | Ok(Err(_))));
            let is_overdue =
                |since: Instant| attempt.is_err() && since.elapsed() >= LINK_FAULT_TIMEOUT;
            if self.silent_since.is_some_and(|since| is_gone || is_overdue(since)) {
                self.clear_link_faults();
            }
            let (is_rejection, problem) = match attempt.unwrap_or_else(|it| Err(it.into())) {
                Ok(Ok((connection, id))) => {
                    self.follow(connection, id).await;
                    reported = Some((false, Instant::now()));
                    sleep(RECONNECT_INTERVAL).await;
                    continue;
                }
                Ok(Err(cause)) => {
                    (true, format!("the supervisor at {address} rejected this node: {cause}"))
                }
                Err(error) => (false, format!("no supervisor at {address} ({error})")),
            };
            if is_rejection && !self.is_established() {
                return drop(self.events.send(Event::Rejected(problem)));
            }
            drop(self.events.send(Event::MayStart));
            let is_due = |(was_rejection, at): (bool, Instant)| {
                was_rejection != is_rejection || at.elapsed() >= ABSENCE_REPORT_INTERVAL
            };
            if reported.is_none_or(is_due) {
                reported = Some((is_rejection, Instant::now()));
                tracing::warn!(
                    "{problem}; running without fault injection until `highwater up --remote` \
                     adopts the node"
                );
            }
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    fn is_established(&self) -> bool {
        self.previous.is_some() || self.started.elapsed() >= ESTABLISHED_AFTER
    }

    /// The inner error is the supervisor's reason for rejecting the node.
    async fn handshake(&mut self) -> io::Result<Result<(Connection, SupervisorId), String>> {
        let stream = retry_while_stalled(|| TcpStream::connect(&self.address)).await?;
        let mut connection = Connection::new(stream)?;
        connection.write_line(&self.hello).await?;
        let response = connection.read_line(MAX_HANDSHAKE_BYTES).await?;
        let id = match decode::<Result<SupervisorId, String>>(&response).and_then(|it| it) {
            Ok(id) => id,
            Err(cause) => return Ok(Err(cause)),
        };
        let is_same_supervisor = self.previous == Some(id);
        if !is_same_supervisor {
            self.clear_link_faults();
        }
        let confirmation = encode(&Confirmation {
            state: *self.reporter.state.lock(),
            is_established: self.is_established(),
            cleared: self.cleared.clone(),
            is_same_supervisor,
        });
        connection.write_line(&confirmation.map_err(io::Error::other)?).await?;
        Ok(Ok((connection, id)))
    }

    /// Serves a supervisor until it is lost, and then clears its faults.
    async fn follow(&mut self, connection: Connection, id: SupervisorId) {
        let (address, relay) = (&self.address, self.reporter.relay.clone());
        let is_new = self.previous.replace(id) != Some(id);
        (self.cleared, self.silent_since) = (FaultDescriptions::new(), None);
        if is_new {
            tracing::info!("adopted by the supervisor at {address}");
        } else {
            tracing::info!("the supervisor at {address} is back, and applies its faults again");
        }
        let (link, driver) = Link::open();
        relay.attach(link, is_new);
        let (receiver, events) = (relay.clone(), self.events.clone());
        let on_request = move |request: Request| {
            if request.name == COMMAND {
                return drop(events.send(Event::Command(request)));
            }
            let has_state = request.name == PUBLISH;
            receiver.on_supervisor_request(request);
            if has_state {
                drop(events.send(Event::MayStart));
            }
        };
        let cause = tokio::select! {
            error = driver.run(connection, Box::new(on_request)) => error.to_string(),
            () = self.reporter.send_heartbeats() => {
                self.silent_since = Some(Instant::now());
                format!("it is not responding; link faults stay for {LINK_FAULT_TIMEOUT:?}")
            }
        };
        let client_faults = relay.detach();
        let state = match *self.reporter.state.lock() {
            State::Running => "keeps running",
            State::Frozen => "stays frozen until a supervisor thaws it or this process restarts",
            _ => "stays down until a supervisor starts it or this process restarts",
        };
        tracing::warn!("lost the supervisor at {address} ({cause}); the node {state}");
        self.record_cleared(client_faults);
        if self.silent_since.is_none() {
            self.clear_link_faults();
        }
    }

    fn clear_link_faults(&mut self) {
        self.silent_since = None;
        self.record_cleared(self.reporter.relay.clear_link_faults());
    }

    fn record_cleared(&mut self, faults: Result<FaultDescriptions, String>) {
        let faults =
            faults.inspect_err(|it| tracing::error!("cannot clear the supervisor's faults: {it}"));
        for (id, fault) in faults.unwrap_or_default() {
            tracing::warn!(?fault, "cleared a fault of the lost supervisor");
            self.cleared.insert(id, fault);
        }
    }
}
