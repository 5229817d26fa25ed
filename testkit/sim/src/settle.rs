//! Runs a node until it is idle: drains the controller, fires due timers, applies the broker's
//! outputs and polls the fetchers.
//!
//! A node's controller and broker communicate only over the network, so a component with no input
//! and no due timer cannot have changed. It is neither run nor observed, which matters because most
//! steps are quorum heartbeats.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::core::host::CallError;
use broker::core::reply::Outcome;
use controller::internal::{RequestId, needs_request_id};
use controller::node::MetadataRead;
use fetcher::FetcherRequest;
use fetcher::request::{FETCH_VERSION, LIST_OFFSETS_VERSION};
use protocol::{NodeId, Offset, RequestBody};
use replication::time::Instant;

use super::deliver::READ_WAIT;
use super::links::Action;
use super::network::{Address, MessageBody, RpcOutcome, RpcRequest};
use super::node::{ControllerEffects, PendingCall, raft_envelope};
use super::sending::as_sent;
use super::world::{Purpose, SPIN_LIMIT, Simulation};

/// Maximum size of a metadata response.
const READ_BYTES: u64 = 1 << 20;
const NEVER: Instant = Instant(Duration::MAX);

/// The components of a node that received input.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Woken {
    pub(super) controller: bool,
    pub(super) broker: bool,
}

impl Woken {
    pub(super) const BOTH: Woken = Woken { controller: true, broker: true };

    pub(super) fn by(payload: &MessageBody) -> Woken {
        match payload {
            MessageBody::Request(_, RpcRequest::Kafka { .. }) | MessageBody::Response(..) => {
                Woken { controller: false, broker: true }
            }
            MessageBody::Request(..) | MessageBody::Raft(_) => {
                Woken { controller: true, broker: false }
            }
            MessageBody::Close(_) => Woken::BOTH,
        }
    }
}

impl Simulation {
    /// Runs all work that is due on a node or caused by its latest input.
    pub(super) fn settle(&mut self, id: NodeId, woken: Woken) -> Result<()> {
        let _bugs = replication::bugs::SimulationScope::enter();
        let node = &self.nodes[&id];
        let (now, roles) = (node.clock.read(), node.config.roles);
        let Some(process) = self.process(id) else {
            return Ok(());
        };
        let ticks = roles.controller && process.controller.next_wakeup() <= now.monotonic;
        if ticks {
            process.controller.on_tick(now);
        }
        let controller = roles.controller && (woken.controller || ticks || process.stopping);
        let broker = roles.broker
            && process.closed_by.is_none()
            && (woken.broker || process.broker_wake <= now.monotonic);
        let reads =
            controller || process.parked_reads.iter().any(|read| read.until <= now.monotonic);
        if controller {
            self.drain_controller(id)?;
        }
        if broker {
            self.run_broker(id)?;
        }
        if reads {
            self.complete_reads(id)?;
        }
        if broker {
            self.wait_for_disk(id)?;
            self.observe(id)?;
            self.observe_share_groups(id);
        }
        self.maybe_end_process(id, now)?;
        self.arm_timer(id);
        Ok(())
    }

    fn run_broker(&mut self, id: NodeId) -> Result<()> {
        let now = self.now();
        for round in 1.. {
            let mut busy = self.serve_early_requests(id);
            busy |= self.run_core(id)?;
            busy |= self.apply(id);
            busy |= self.poll_fetchers(id);
            busy |= self.send_calls(id);
            busy |= self.read_metadata(id);
            if !busy {
                break;
            }
            ensure!(round < SPIN_LIMIT, "node {id} is in a busy loop at {now:?}");
        }
        if let Some(process) = self.process(id) {
            process.broker_wake = process.next_broker_wakeup(now);
        }
        Ok(())
    }

    fn drain_controller(&mut self, id: NodeId) -> Result<()> {
        let now = self.nodes[&id].clock.read();
        let Some(process) = self.process(id) else {
            return Ok(());
        };
        let mut effects = ControllerEffects::default();
        let drained = process.controller.drain_into(now, &mut effects);
        if drained.is_err() && self.nodes[&id].quorum_storage.is_full() {
            // Like the real host, exit if the metadata log cannot be written.
            return self.crash(id, crate::disk::CrashKind::KeepPageCache);
        }
        drained.with_context(|| format!("the controller of node {id} failed"))?;
        self.wait_for_metadata_log(id);
        let Some(process) = self.process(id) else {
            return Ok(());
        };
        let mut replies = Vec::new();
        for (token, reply) in effects.replies {
            if let Some((_, rpc)) = process.serving.remove(&token.0) {
                replies.push((rpc, reply));
            }
        }
        let status = process.controller.status();
        for (offset, epoch, records) in effects.committed {
            let events = effects.events.remove(&Some(offset)).unwrap_or_default();
            self.on_committed(id, offset, epoch, &records, events)?;
        }
        for event in effects.events.into_values().flatten() {
            self.emit(id, event);
        }
        if status.is_active {
            self.on_active_controller(id, status.epoch);
        }
        for (to, message) in effects.messages {
            self.transmit(raft_envelope(id, to, message));
        }
        for (rpc, reply) in replies {
            self.respond(rpc, RpcOutcome::Call(reply));
        }
        Ok(())
    }

    /// Handles the requests that arrived before the broker caught up with the metadata.
    fn serve_early_requests(&mut self, id: NodeId) -> bool {
        let Some(process) = self.process(id) else {
            return false;
        };
        if process.unserved.is_empty() || !process.broker.lifecycle.has_caught_up() {
            return false;
        }
        for (from, rpc, version, body) in std::mem::take(&mut process.unserved) {
            if self.rpcs.contains_key(&rpc) {
                self.on_request(id, from, rpc, RpcRequest::Kafka { version, body });
            }
        }
        true
    }

    fn run_core(&mut self, id: NodeId) -> Result<bool> {
        let now = self.now();
        let Some(process) = self.process(id) else {
            return Ok(false);
        };
        if process.core_wake > now {
            return Ok(false);
        }
        process.core_wake = NEVER;
        let core = process.broker.clone();
        // Retention can delete records that were appended in this step.
        self.observe(id)?;
        let next = self.run_disk_jobs(id).min(core.on_tick());
        // The compaction invariants need the log's state from just before the cleaner runs.
        self.observe(id)?;
        let next = next.min(self.clean(id, &core)?);
        if let Some(process) = self.process(id) {
            process.core_wake = process.core_wake.min(next);
        }
        Ok(true)
    }

    fn apply(&mut self, id: NodeId) -> bool {
        let now = self.now();
        let Some(process) = self.process(id) else {
            return false;
        };
        let mut busy = false;
        for action in process.outbox.pop_each() {
            busy = true;
            match action {
                Action::WakeBy(at) => {
                    if let Some(process) = self.process(id) {
                        process.core_wake = process.core_wake.min(at);
                    }
                }
                Action::Call { client, version, request, timeout, reply } => {
                    let call = self.next_rpc;
                    self.next_rpc += 1;
                    if let Some(process) = self.process(id) {
                        let deadline = now + timeout;
                        let pending = PendingCall { client, version, request, deadline, reply };
                        process.calls.insert(call, pending);
                        process.call_queue.push((now, call));
                    }
                }
                Action::CallPeer { peer, version, request, timeout, reply } => {
                    let request = RpcRequest::Kafka { version, body: request };
                    let rpc =
                        self.send_rpc(Address::Node(id), peer, request, Purpose::Peer, timeout);
                    if let Some(process) = self.process(id) {
                        process.peer_calls.insert(rpc, reply);
                    }
                }
                Action::Respond(rpc, _) if self.client_faults.reset.remove(&rpc) => {}
                Action::Respond(rpc, outcome) => {
                    if let Outcome::Throttled(_, throttle) = &outcome {
                        self.mute(rpc, *throttle);
                    }
                    let Some(process) = self.process(id) else {
                        continue;
                    };
                    process.connections.completed(rpc);
                    let response = match outcome {
                        Outcome::Response(body) => as_sent(body, &process.broker.replicas),
                        Outcome::Throttled(Some(body), _) => {
                            as_sent(body, &process.broker.replicas)
                        }
                        Outcome::Throttled(None, _) | Outcome::NoResponse => RpcOutcome::Silent,
                        _ => RpcOutcome::Broken,
                    };
                    self.observe_share_response(rpc, &response);
                    self.observe_fetch_response(id, &response);
                    self.respond(rpc, response);
                }
                Action::Abandon(rpc) => self.abandon(rpc),
            }
        }
        busy
    }

    fn poll_fetchers(&mut self, id: NodeId) -> bool {
        let now = self.now();
        let config = self.config();
        let timeout = config.replication.socket_timeout + config.replication.fetch_wait_max;
        let Some(process) = self.process(id) else {
            return false;
        };
        let fetchers = process.fetchers.clone();
        let Some(access) = fetchers.access() else {
            return false;
        };
        let epoch = process.broker.lifecycle.epoch();
        let requests = fetchers.with_slots(|slots| {
            let mut requests = Vec::new();
            for (key, slot) in slots.iter_mut() {
                if slot.core.next_wakeup(now).is_some_and(|at| at <= now)
                    && let Some(request) = slot.core.poll(&*access, epoch, now)
                {
                    requests.push((*key, request));
                }
            }
            requests
        });
        let busy = !requests.is_empty();
        for (key, request) in requests {
            let (version, body) = match request {
                FetcherRequest::Fetch(fetch) => (FETCH_VERSION, RequestBody::Fetch(fetch)),
                FetcherRequest::ListOffsets(list) => {
                    (LIST_OFFSETS_VERSION, RequestBody::ListOffsets(list))
                }
            };
            let request = RpcRequest::Kafka { version, body };
            let purpose = Purpose::Fetcher(key);
            let rpc = self.send_rpc(Address::Node(id), key.leader, request, purpose, timeout);
            fetchers.with_slots(|slots| {
                if let Some(slot) = slots.get_mut(&key) {
                    slot.request = Some(rpc);
                }
            });
        }
        busy
    }

    fn send_calls(&mut self, id: NodeId) -> bool {
        let now = self.now();
        let timeout = self.config().quorum.request_timeout;
        let Some(process) = self.process(id).filter(|process| !process.call_queue.is_empty())
        else {
            return false;
        };
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut process.call_queue).into_iter().partition(|(at, _)| *at <= now);
        process.call_queue = later;
        let busy = !due.is_empty();
        let mut sent = Vec::new();
        for (_, call) in due {
            let Some(pending) = process.calls.get(&call) else {
                continue;
            };
            if now >= pending.deadline {
                if let Some(pending) = process.calls.remove(&call) {
                    (pending.reply)(Err(CallError::TimedOut));
                }
                continue;
            }
            let request = RpcRequest::Call {
                client: pending.client.clone(),
                version: pending.version,
                body: pending.request.clone(),
            };
            let needs_id = needs_request_id(pending.request.api_key());
            sent.push((call, process.route.target(), request, needs_id));
        }
        let process_id = (id.get() as u128) << 32 | u128::from(self.nodes[&id].incarnation);
        for (call, target, request, needs_id) in sent {
            let rpc =
                self.send_rpc(Address::Node(id), target, request, Purpose::Call(call), timeout);
            if needs_id {
                self.request_ids.insert(rpc, RequestId(process_id << 64 | u128::from(call)));
            }
        }
        busy
    }

    fn read_metadata(&mut self, id: NodeId) -> bool {
        let now = self.now();
        // The read is a long poll, which a short request timeout must not interrupt.
        let timeout = self.config().quorum.request_timeout.max(2 * READ_WAIT);
        let Some(process) = self.process(id) else {
            return false;
        };
        if process.reading.is_some() || process.read_again_at > now {
            return false;
        }
        let target = process.route.target();
        let from = process.image.offset().next();
        let rpc = self.send_rpc(
            Address::Node(id),
            target,
            RpcRequest::Read { from },
            Purpose::Read,
            timeout,
        );
        if let Some(process) = self.process(id) {
            process.reading = Some(rpc);
        }
        true
    }

    fn complete_reads(&mut self, id: NodeId) -> Result<()> {
        let now = self.now();
        let Some(process) = self.process(id).filter(|process| !process.parked_reads.is_empty())
        else {
            return Ok(());
        };
        let status = process.controller.status();
        if !status.is_voter {
            // As on the real host, a non-voter rejects readers so that they try another controller.
            for read in std::mem::take(&mut process.parked_reads) {
                self.respond(read.rpc, RpcOutcome::Broken);
            }
            return Ok(());
        }
        let high_watermark = status.high_watermark;
        let has_records = |from: Offset| high_watermark >= from.max(Offset(1));
        let ready =
            process.parked_reads.extract_if(.., |read| has_records(read.from) || read.until <= now);
        let mut responses = Vec::new();
        for read in ready {
            let found = if has_records(read.from) {
                process.controller.read_metadata(read.from, READ_BYTES)?
            } else {
                MetadataRead::Batches(Vec::new())
            };
            responses.push((read.rpc, RpcOutcome::Read { read: found, high_watermark }));
        }
        for (rpc, response) in responses {
            self.respond(rpc, response);
        }
        Ok(())
    }
}
