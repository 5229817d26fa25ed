//! Feeds a recording from a simulation, and limits the work that the simulation may do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Result, ensure};
use broker::core::details::{PartitionDetails, RecordKind, RecordView};
use controller::node::CallOutcome;
use parking_lot::Mutex;
use protocol::{ApiKey, ErrorCode, NodeId, Offset, TopicPartition};
use replication::time::Instant;
use replication::trace::{Event, FetchCompletion};
use testkit::invariants::TxnPart;
use testkit::model::driver::{LinkEffect, LinkFault};
use testkit::model::snapshot::LogDir;
use testkit::model::{MessageType, Snapshot};
use testkit::sim::{MessageBody, RpcOutcome, SimMessage, SimProbe, Simulation};

use super::wire::{Decoder, failed};
use super::{MAX_RUN_US, inspect, micros};
use crate::recording::Recording;
use crate::recording::messages::{Api, Message, Part};

/// A snapshot is taken at least this often, for the changes that have no trace event.
const SNAPSHOT_INTERVAL_US: u64 = 250_000;
/// With more partitions than this, snapshots are not taken after every change.
const FEW_PARTITIONS: usize = 64;
/// The most partitions whose purgatories and fetch sessions are recorded.
const MAX_DETAILED: usize = 8;
/// The simulator keeps its whole trace.
const MAX_TRACE_EVENTS: usize = 1_000_000;
/// A step costs one unit of work, and another for this many partitions.
const PARTITIONS_PER_UNIT: usize = 8;
/// The most pending or held messages that are remembered.
const MAX_OPEN: usize = 10_000;

/// An RPC id, and whether the message is its response.
type MessageKey = (u64, bool);

#[derive(Debug, Default)]
pub(super) struct Tap {
    pub(super) recording: Arc<Mutex<Recording>>,
    /// The work so far, and the amount at which a step fails.
    pub(super) work: u64,
    pub(super) work_limit: u64,
    events_read: usize,
    violations_read: usize,
    /// The pending requests by RPC id, and whether each is in the recording.
    requests: BTreeMap<u64, (Message, bool)>,
    /// The recorded id of the message that is being sent.
    sending: Option<(MessageKey, u64)>,
    /// The recorded id of each held message, and the id of the fault that holds it.
    held: BTreeMap<MessageKey, (u64, u64)>,
    /// The link faults as of the last action, oldest first.
    link_faults: Vec<(u64, LinkFault)>,
    /// Why a broker completed a reader's fetch, until it sends the response.
    completions: BTreeMap<(i32, i32), FetchCompletion>,
    /// The offsets of a broker's last write with `acks=0`, which has no response to carry them.
    pending_writes: BTreeMap<i32, (i64, i64)>,
    /// The appends whose record values have yet to be read.
    appends: Vec<(NodeId, TopicPartition, Offset, Offset)>,
    /// When each broker's purgatory or sessions may have changed.
    details_due: BTreeSet<(u64, i32)>,
    /// Least recently used first.
    detailed: Vec<TopicPartition>,
    has_changed: bool,
    snapshot_us: u64,
}

/// A tap that both a simulation and its run can reach.
#[derive(Clone, Debug)]
pub(super) struct SharedTap(pub(super) Arc<Mutex<Tap>>);

impl SimProbe for SharedTap {
    fn on_send(&mut self, simulation: &Simulation, message: &SimMessage) {
        self.0.lock().on_send(simulation, message);
    }

    fn on_held(&mut self) {
        let tap = &mut *self.0.lock();
        let Some((key, id)) = tap.sending.take() else { return };
        let mut recording = tap.recording.lock();
        let Some(message) = recording.message_mut(id) else { return };
        // The simulator drops a message by holding it forever.
        let Some(holder) = holder_of(message, &tap.link_faults) else { return };
        message.is_held = true;
        tap.held.insert(key, (id, holder));
        if tap.held.len() > MAX_OPEN {
            tap.held.pop_first();
        }
    }

    fn on_arrival_known(&mut self, message: &SimMessage, at: Instant) {
        self.0.lock().on_arrival_known(message, micros(at));
    }

    fn after_step(&mut self, simulation: &Simulation) -> Result<()> {
        let mut tap = self.0.lock();
        tap.record(simulation, false);
        let partitions = tap.recording.lock().partitions.len();
        tap.work += 1 + (partitions / PARTITIONS_PER_UNIT) as u64;
        ensure!(
            tap.work <= tap.work_limit && simulation.event_count() <= MAX_TRACE_EVENTS,
            "this is more than the lab can simulate; use fewer partitions or shorter waits, or run \
             the file with `highwater scenario run`"
        );
        ensure!(micros(simulation.now()) <= MAX_RUN_US, "a run in the lab lasts at most one hour");
        Ok(())
    }
}

/// A simulator's snapshot lists no log directories, so this adds one for each failed disk.
fn snapshot(simulation: &Simulation) -> Snapshot {
    let mut snapshot = simulation.snapshot(true);
    for node in snapshot.nodes.iter_mut().filter(|node| !node.disk_full) {
        let mut directory = LogDir::default();
        directory.failed = simulation.node(NodeId(node.id)).disk.is_broken();
        node.log_dirs.extend(directory.failed.then_some(directory));
    }
    snapshot
}

fn key_of(message: &SimMessage) -> Option<MessageKey> {
    match message.payload {
        MessageBody::Request(rpc, _) => Some((rpc, false)),
        MessageBody::Response(rpc, _) => Some((rpc, true)),
        _ => None,
    }
}

/// The id of the fault that takes a message, which is the oldest match, unless that one drops it.
fn holder_of(message: &Message, faults: &[(u64, LinkFault)]) -> Option<u64> {
    let of = if message.is_response { MessageType::Response } else { MessageType::Request };
    let kind = match message.api {
        Api::Produce => of(ApiKey::Produce),
        Api::Fetch => of(ApiKey::Fetch),
        Api::AlterPartition => of(ApiKey::AlterPartition),
        Api::BrokerHeartbeat => of(ApiKey::BrokerHeartbeat),
        Api::EndTxn => of(ApiKey::EndTxn),
        Api::WriteTxnMarkers => of(ApiKey::WriteTxnMarkers),
        Api::JoinGroup => of(ApiKey::JoinGroup),
        Api::OffsetCommit => of(ApiKey::OffsetCommit),
        Api::Metadata => MessageType::MetadataStream,
    };
    let (id, fault) = faults.iter().find(|(_, fault)| {
        [LinkEffect::Hold(kind), LinkEffect::Drop(kind)].contains(&fault.effect)
            && fault.from.is_none_or(|node| message.from.node() == Some(node))
            && fault.to.is_none_or(|node| message.to.node() == Some(node))
    })?;
    (fault.effect == LinkEffect::Hold(kind)).then_some(*id)
}

impl Tap {
    pub(super) fn new(recording: Arc<Mutex<Recording>>) -> Self {
        Self { recording, has_changed: true, ..Self::default() }
    }

    /// Brings the recording up to date. After an action, anything may have changed.
    pub(super) fn record(&mut self, simulation: &Simulation, after_action: bool) {
        let now_us = micros(simulation.now());
        self.read_events(simulation);
        self.read_values(simulation);
        let recording = self.recording.clone();
        let mut recording = recording.lock();
        let is_small = recording.partitions.len() <= FEW_PARTITIONS;
        let interval_us = SNAPSHOT_INTERVAL_US * if is_small || self.has_changed { 1 } else { 8 };
        if after_action
            || (self.has_changed && is_small)
            || now_us >= self.snapshot_us + interval_us
        {
            recording.snapshot(now_us, &snapshot(simulation));
            recording.coordinators(now_us, &inspect::coordinators(simulation));
            for name in &self.detailed {
                for (node, gaps) in inspect::gaps(simulation, name) {
                    recording.gaps(now_us, node, name, gaps);
                }
            }
            (self.has_changed, self.snapshot_us) = (false, now_us);
        }
        if after_action {
            let clients = simulation.client_faults().into_iter().filter(|it| !it.is_exhausted());
            let clients: Vec<_> = clients.map(|it| (it.id, it.fault.to_string())).collect();
            self.link_faults = simulation.link_faults();
            recording.faults(now_us, &self.link_faults, &clients);
            self.discard_orphans(&mut recording, now_us);
            self.details_due.extend(simulation.node_ids().iter().map(|node| (now_us, node.get())));
        }
        while let Some((_, node)) =
            self.details_due.first().copied().filter(|(at, _)| *at <= now_us)
        {
            self.details_due.pop_first();
            let host = simulation.node(NodeId(node));
            let Some(process) = host.running().filter(|_| host.is_responsive()) else { continue };
            for name in &self.detailed {
                let details = PartitionDetails::of(&process.broker, name);
                if details.replica.is_some() {
                    recording.details(now_us, node, name, &details);
                }
            }
        }
        let violations = simulation.violations();
        for violation in &violations[self.violations_read..] {
            recording.violation(now_us, violation.invariant, &violation.what);
        }
        self.violations_read = violations.len();
        recording.advance(now_us);
    }

    /// A message that outlasts the fault that held it was discarded, or released into a cut link.
    fn discard_orphans(&mut self, recording: &mut Recording, now_us: u64) {
        self.held.retain(|_, (id, holder)| {
            let is_held = self.link_faults.iter().any(|(fault, _)| fault == holder);
            if !is_held && let Some(message) = recording.message_mut(*id) {
                message.discarded_us = Some(now_us);
            }
            is_held
        });
    }

    /// Records a partition's details from now on. Returns whether that is a change.
    pub(super) fn watch(&mut self, name: &TopicPartition) -> bool {
        let was_watched = self.detailed.extract_if(.., |known| known == name).count() > 0;
        self.detailed.push(name.clone());
        self.detailed.drain(..self.detailed.len().saturating_sub(MAX_DETAILED));
        !was_watched
    }

    fn read_events(&mut self, simulation: &Simulation) {
        if simulation.event_count() == self.events_read {
            return;
        }
        for entry in simulation.events_since(self.events_read) {
            let (at_us, node) = (micros(entry.at.monotonic), entry.node.get());
            let request = simulation.request_of_event(self.events_read);
            self.events_read += 1;
            self.recording.lock().event(at_us, node, &entry.event, request.as_ref());
            self.has_changed |=
                !entry.event.is_request() && !matches!(entry.event, Event::FetcherBackedOff { .. });
            self.details_due.insert((at_us, node));
            match entry.event {
                Event::FetchServed { reader, .. }
                | Event::RequestRefused { requester: reader, .. } => {
                    let completion = request.and_then(|request| request.fetch?.completion);
                    self.completions.extend(completion.map(|it| ((node, reader.get()), it)));
                }
                Event::ProduceAnswered { acks: 0, error_code: 0, base_offset, .. } => {
                    let end = request.and_then(|request| request.end_offset);
                    self.pending_writes.extend(end.map(|end| (node, (base_offset.get(), end))));
                }
                Event::LeaderElected { partition, .. }
                    if self.detailed.len() < MAX_DETAILED / 2
                        && !partition.topic.starts_with("__") =>
                {
                    self.watch(&partition);
                }
                Event::AppendedAsLeader { partition, base_offset, log_end, .. }
                    if !partition.topic.starts_with("__") =>
                {
                    self.watch(&partition);
                    self.appends.push((entry.node, partition, base_offset, log_end));
                }
                _ => {}
            }
        }
    }

    /// Takes values from the invariant checker's copy of the log, because a read of the simulated
    /// disk could change the run.
    fn read_values(&mut self, simulation: &Simulation) {
        for (node, name, from, end) in std::mem::take(&mut self.appends) {
            let Ok(id) = simulation.partition_id(&name.topic, name.partition) else { continue };
            let batches = simulation.checker().batches(node, &id);
            let appended = batches[batches.partition_point(|batch| batch.next <= from)..].iter();
            for batch in appended.take_while(|batch| batch.base < end) {
                let kind = match batch.part {
                    TxnPart::None => RecordKind::Plain,
                    TxnPart::Records => RecordKind::Transactional,
                    TxnPart::Marker { commits: true } => RecordKind::Commit,
                    TxnPart::Marker { commits: false } => RecordKind::Abort,
                };
                let is_data = !matches!(batch.part, TxnPart::Marker { .. });
                let text = |bytes: Option<&[u8]>| {
                    bytes.filter(|_| is_data).map(testkit::model::action::Payload::text_of)
                };
                let records = batch.records.iter().map(|record| RecordView {
                    offset: record.offset.get(),
                    epoch: batch.epoch.get(),
                    key: text(record.key.as_deref()),
                    value: text(record.value.as_deref()),
                    producer_id: batch.producer.0.get(),
                    producer_epoch: batch.producer.1.get(),
                    sequence: -1,
                    kind,
                });
                self.recording.lock().records(&name, &records.collect::<Vec<_>>());
            }
            let contents = inspect::appended(simulation, node, &name, from.get()..end.get());
            self.recording.lock().contents(&name, contents);
        }
    }

    fn on_send(&mut self, simulation: &Simulation, envelope: &SimMessage) {
        self.sending = None;
        if matches!(envelope.payload, MessageBody::Raft(_)) {
            return;
        }
        // A response acknowledges an append of the same step, which must be recorded first.
        self.read_events(simulation);
        let (recording, now_us) = (self.recording.clone(), micros(simulation.now()));
        let mut recording = recording.lock();
        match &envelope.payload {
            MessageBody::Request(rpc, request) => {
                let decoder = Decoder { simulation, recording: &recording, now_us };
                let Some(mut message) = decoder.request(envelope.from, envelope.to, request) else {
                    return;
                };
                // A broker always has a metadata read outstanding, so only responses are of interest.
                let is_recorded = message.api != Api::Metadata;
                if is_recorded {
                    message.id = recording.message(message.clone());
                    self.sending = Some(((*rpc, false), message.id));
                }
                self.requests.insert(*rpc, (message, is_recorded));
                if self.requests.len() > MAX_OPEN {
                    self.requests.pop_first();
                }
            }
            MessageBody::Response(rpc, response) => {
                let Some(request) = self.end_request(&mut recording, *rpc, now_us) else { return };
                let id = self.on_response(simulation, &mut recording, &request, response);
                self.sending = id.map(|id| ((*rpc, true), id));
            }
            MessageBody::Close(rpc) => {
                let request = self.end_request(&mut recording, *rpc, now_us);
                if let Some(request) = request.filter(|request| request.api == Api::Produce) {
                    recording.message(failed(&request, ErrorCode::RequestTimedOut, now_us));
                }
            }
            _ => {}
        }
    }

    fn end_request(&mut self, recording: &mut Recording, rpc: u64, now_us: u64) -> Option<Message> {
        let (request, is_recorded) = self.requests.remove(&rpc)?;
        if is_recorded && let Some(recorded) = recording.message_mut(request.id) {
            recorded.ended_us = Some(now_us);
        }
        Some(request)
    }

    /// Returns the id of the response, if the lab shows it.
    fn on_response(
        &mut self,
        simulation: &Simulation,
        recording: &mut Recording,
        request: &Message,
        response: &RpcOutcome,
    ) -> Option<u64> {
        let (now_us, server) = (micros(simulation.now()), request.to.node()?);
        let sender = request.from.node().unwrap_or(-1);
        match (request.api, response) {
            (Api::BrokerHeartbeat, RpcOutcome::Call(CallOutcome::Response(_))) => {
                let timeout_us = simulation.config().liveness.session_timeout.as_micros() as u64;
                recording.heartbeat(now_us, sender, now_us.saturating_add(timeout_us));
            }
            (Api::Produce, RpcOutcome::Silent) => {
                let written = self.pending_writes.remove(&server);
                let part = Part::ProduceResponse { error: 0, acks: Some(0), written };
                for (index, ..) in &request.parts {
                    recording.apply_to_client(now_us, *index, &request.response(now_us), &part);
                }
            }
            _ => {}
        }
        let mut message = Decoder { simulation, recording, now_us }.response(request, response)?;
        if let Some(fetch) = &mut message.fetch {
            fetch.completion = self.completions.remove(&(server, sender));
        }
        Some(recording.message(message))
    }

    fn on_arrival_known(&mut self, envelope: &SimMessage, at_us: u64) {
        let Some(key) = key_of(envelope) else { return };
        let sending = self.sending.take_if(|(sending, _)| *sending == key).map(|(_, id)| id);
        let released = || self.held.remove(&key).map(|(id, _)| id);
        let Some(id) = sending.or_else(released) else { return };
        let mut recording = self.recording.lock();
        let now_us = recording.end_us;
        let Some(message) = recording.message_mut(id) else { return };
        message.arrives_us = Some(at_us);
        message.released_us = message.is_held.then_some(now_us);
        if message.max_wait_ms.is_some() {
            self.details_due.extend(message.to.node().map(|node| (at_us, node)));
        }
    }
}
