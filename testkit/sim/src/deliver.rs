//! Delivers events to a node: requests go to the broker or controller, responses to the component
//! waiting for them. `settle.rs` runs the resulting work.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use broker::core::CallContext;
use broker::core::client_faults::INTERNAL_CLIENT_ID;
use broker::core::host::CallError;
use controller::internal::KAFKA_VERSION_KEY;
use controller::internal::on_attempt;
use controller::node::{CallOutcome, MetadataRead, ReplyToken};
use controller::records::{MetadataSnapshot, decode_batch};
use controller::state::RequestContext;
use controller::{ClusterImage, ImageDelta};
use fetcher::FetcherResponse;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, RequestBody, ResponseBody};

use super::links::{Action, Connection};
use super::network::{Address, MessageBody, RpcOutcome, RpcRequest, SimMessage};
use super::node::{LISTENER, ParkedRead, RunningNode};
use super::settle::Woken;
use super::world::{NodeEvent, Purpose, Rpc, Simulation, WorldEvent};

/// Maximum time a controller delays a metadata read that has no new records.
pub(super) const READ_WAIT: Duration = Duration::from_millis(300);

thread_local! {
    /// One for each thread, so that parallel runs share no reference count.
    static LISTENER_NAME: Arc<str> = LISTENER.into();
}

impl Simulation {
    /// A node's process, if it is running.
    pub(super) fn process(&mut self, id: NodeId) -> Option<&mut RunningNode> {
        self.nodes.get_mut(&id).and_then(|node| node.running.as_mut())
    }

    pub(super) fn on_node_event(&mut self, id: NodeId, life: u32, event: NodeEvent) -> Result<()> {
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let is_current = node.incarnation == life && node.running.is_some();
        if is_current && node.frozen {
            node.backlog.push(event);
            return Ok(());
        }
        if is_current && node.busy_until > self.time.now() {
            let until = node.busy_until;
            let later = match event {
                NodeEvent::Message(envelope) => WorldEvent::Node { node: id, life, envelope },
                NodeEvent::Timer => WorldEvent::NodeTimer { node: id, life },
            };
            self.schedule(until, later);
            return Ok(());
        }
        let woken = match event {
            NodeEvent::Timer if is_current => {
                // A superseded timer must not arm another one, or timers would accumulate.
                let now = self.now();
                if self
                    .process(id)
                    .and_then(|process| process.timer.take_if(|at| *at <= now))
                    .is_none()
                {
                    return Ok(());
                }
                Woken::default()
            }
            NodeEvent::Timer => return Ok(()),
            NodeEvent::Message(envelope) => {
                let is_running = self.nodes[&id].running.is_some();
                let any_incarnation = matches!(envelope.payload, MessageBody::Raft(_));
                if !is_running || (!is_current && !any_incarnation) {
                    self.refuse(&envelope);
                    return Ok(());
                }
                let woken = Woken::by(&envelope.payload);
                self.on_message(id, envelope)?;
                woken
            }
        };
        self.settle(id, woken)
    }

    /// Resets the connection of a request whose target process is gone.
    fn refuse(&mut self, envelope: &SimMessage) {
        if let MessageBody::Request(rpc, _) = envelope.payload {
            self.respond(rpc, RpcOutcome::Broken);
        }
    }

    fn on_message(&mut self, id: NodeId, envelope: Box<SimMessage>) -> Result<()> {
        match envelope.payload {
            MessageBody::Raft(bytes) => {
                let now = self.nodes[&id].clock.read();
                if let Some(process) = self.process(id) {
                    process.controller.on_raft_message(bytes, now)?;
                }
            }
            MessageBody::Request(rpc, request)
                if self.is_too_late(envelope.from, rpc, &request) => {}
            MessageBody::Request(rpc, _) if self.muted_until(rpc).is_some() => {
                self.deliver_after_mute(rpc, envelope);
            }
            MessageBody::Request(rpc, request) => self.on_request(id, envelope.from, rpc, request),
            MessageBody::Response(rpc, response) => {
                let in_flight = self.rpcs.get(&rpc).copied();
                let incarnation = self.nodes[&id].incarnation;
                if let Some(in_flight) = in_flight
                    && in_flight.from == Address::Node(id)
                    && in_flight.from_incarnation == incarnation
                {
                    self.rpcs.remove(&rpc);
                    self.on_response(id, rpc, in_flight, response)?;
                }
            }
            MessageBody::Close(rpc) => {
                if let Some(process) = self.process(id) {
                    process.connections.gone(rpc);
                    process.parked_reads.retain(|read| read.rpc != rpc);
                }
                self.on_share_connection_closed(id, rpc);
            }
        }
        Ok(())
    }

    /// Whether a delayed request is dropped because Kafka's protocol cannot survive it.
    fn is_too_late(&self, from: Address, rpc: u64, request: &RpcRequest) -> bool {
        let (Address::Client(id), RpcRequest::Kafka { body, .. }) = (from, request) else {
            return false;
        };
        match body {
            // See `SimSetup::late_ends`.
            RequestBody::EndTxn(end) => {
                let producer = self.transactional_producer(id);
                !self.setup.late_ends && producer.is_some_and(|it| it.would_be_torn_by(end))
            }
            // Stale owned partitions look like the acknowledgement of a later revocation.
            RequestBody::ConsumerGroupHeartbeat(heartbeat) => {
                heartbeat.topic_partitions.is_some()
                    && !self.rpcs.contains_key(&rpc)
                    && self.kip848_member(id).is_some_and(|member| member.retries_heartbeats())
            }
            _ => false,
        }
    }

    pub(super) fn on_request(&mut self, id: NodeId, from: Address, rpc: u64, request: RpcRequest) {
        let now = self.nodes[&id].clock.read();
        let is_broker = self.nodes[&id].is_broker();
        let imitates = self.nodes[&id].config.properties.contains_key(KAFKA_VERSION_KEY);
        let client_id = matches!(request, RpcRequest::Kafka { .. }).then(|| match from {
            Address::Node(_) if self.journal.is_some() || imitates => INTERNAL_CLIENT_ID.to_owned(),
            _ => self.client_faults.client_id(from, rpc),
        });
        let connection = self.share_connections.id(rpc);
        let request_id = self.request_ids.remove(&rpc);
        if let RpcRequest::Kafka { body, .. } = &request {
            self.observe_delete_records(body);
            self.observe_deletion_request(id, rpc, body);
        }
        let Some(process) = self.process(id) else {
            return;
        };
        match request {
            RpcRequest::Kafka { .. } if process.closed_by.is_some() || !is_broker => {
                self.respond(rpc, RpcOutcome::Broken);
            }
            RpcRequest::Kafka { version, body } => {
                process.connections.opened(rpc);
                if !process.broker.lifecycle.has_caught_up() {
                    // Queue the request until the broker's metadata includes its own registration.
                    process.unserved.push((from, rpc, version, body));
                    return;
                }
                let context = CallContext {
                    api_version: version,
                    client_id,
                    listener: LISTENER_NAME.with(Arc::clone),
                    peer: "127.0.0.1".into(),
                    request_bytes: 0,
                    meter: None,
                    gone: Box::new(Connection {
                        request: rpc,
                        id: connection,
                        connections: process.connections.clone(),
                    }),
                };
                let outbox = process.outbox.clone();
                let reply = Box::new(move |outcome| outbox.push(Action::Respond(rpc, outcome)));
                let broker = process.broker.clone();
                self.observe_share_request(id, rpc, &body);
                broker::handlers::handle_request(&broker, context, body, reply);
                // A real broker reads a connection's last request before it sees the close.
                if self.share_connections.is_closed(rpc) {
                    self.on_share_connection_closed(id, rpc);
                }
            }
            RpcRequest::Call { client, version, body } => {
                let broker_id = match from {
                    Address::Node(node) => node,
                    Address::Client(_) => NodeId::NONE,
                };
                let mut context = RequestContext { broker_id, ..RequestContext::default() };
                if let Some(client) = client {
                    context.principal = format!("User:{}", client.user);
                    context.client_id = client.client_id;
                }
                process.serving.insert(rpc, (from, rpc));
                let (controller, token) = (&mut process.controller, ReplyToken(rpc));
                on_attempt(controller, request_id, &context, version, &body, token, now);
            }
            RpcRequest::Read { from: offset } => {
                let read = ParkedRead { rpc, from: offset, until: now.monotonic + READ_WAIT };
                process.parked_reads.push(read);
            }
        }
    }

    fn on_response(
        &mut self,
        id: NodeId,
        rpc: u64,
        in_flight: Rpc,
        response: RpcOutcome,
    ) -> Result<()> {
        match in_flight.purpose {
            Purpose::Fetcher(key) => {
                self.on_fetch_response(id, rpc, key, response);
                Ok(())
            }
            Purpose::Call(call) => {
                self.on_controller_response(id, call, in_flight.to, response);
                Ok(())
            }
            Purpose::Peer => {
                let reply = self.process(id).and_then(|process| process.peer_calls.remove(&rpc));
                if let Some(reply) = reply {
                    reply(match response {
                        RpcOutcome::Kafka(body) => Ok(body),
                        _ => Err(CallError::TimedOut),
                    });
                }
                Ok(())
            }
            Purpose::Read => self.on_metadata_response(id, in_flight.to, response),
            Purpose::Client => Ok(()),
        }
    }

    fn on_fetch_response(
        &mut self,
        id: NodeId,
        rpc: u64,
        key: fetcher::FetcherKey,
        response: RpcOutcome,
    ) {
        let now = self.now();
        let Some(process) = self.process(id) else {
            return;
        };
        let fetchers = process.fetchers.clone();
        let Some(access) = fetchers.access() else {
            return;
        };
        fetchers.with_slots(|slots| {
            let Some(slot) = slots.get_mut(&key).filter(|slot| slot.request == Some(rpc)) else {
                return;
            };
            slot.request = None;
            let response = match response {
                RpcOutcome::Kafka(ResponseBody::Fetch(fetch)) => FetcherResponse::Fetch(fetch),
                RpcOutcome::Kafka(ResponseBody::ListOffsets(list)) => {
                    FetcherResponse::ListOffsets(list)
                }
                _ => return slot.core.on_request_failed(&*access, now),
            };
            slot.core.on_response(&*access, response, now);
        });
    }

    fn on_controller_response(
        &mut self,
        id: NodeId,
        call: u64,
        target: NodeId,
        response: RpcOutcome,
    ) {
        let again = self.after(self.config().quorum.retry_backoff);
        let Some(process) = self.process(id) else {
            return;
        };
        match response {
            RpcOutcome::Call(CallOutcome::Response(body)) => {
                if let Some(pending) = process.calls.remove(&call) {
                    (pending.reply)(Ok(body));
                }
                return;
            }
            RpcOutcome::Call(CallOutcome::Failed(code)) if code != ErrorCode::RequestTimedOut => {
                if let Some(pending) = process.calls.remove(&call) {
                    (pending.reply)(Err(CallError::Failed(code.kafka_name().to_owned())));
                }
                return;
            }
            RpcOutcome::Call(CallOutcome::NotController { leader, epoch }) => {
                process.route.move_on(target);
                if let Some(leader) = leader {
                    process.route.learn(leader, epoch);
                }
            }
            RpcOutcome::Call(_) => {}
            _ => process.route.move_on(target),
        }
        process.call_queue.push((again, call));
    }

    fn on_metadata_response(
        &mut self,
        id: NodeId,
        target: NodeId,
        response: RpcOutcome,
    ) -> Result<()> {
        let (now, backoff) = (self.now(), self.config().quorum.retry_backoff);
        let Some(process) = self.process(id) else {
            return Ok(());
        };
        process.reading = None;
        let RpcOutcome::Read { read, high_watermark } = response else {
            process.route.move_on(target);
            process.read_again_at = now + backoff;
            return Ok(());
        };
        process.read_again_at = now;
        match read {
            MetadataRead::Snapshot { data, .. } => {
                let image = ClusterImage::from_snapshot(&MetadataSnapshot::from_bytes(&data)?)?;
                if image.offset() > process.image.offset() {
                    let delta = ImageDelta::between(&process.image, &image);
                    process.image = image.clone();
                    let caught_up = image.offset() >= high_watermark;
                    process.broker.clone().on_metadata(image, &delta, caught_up);
                }
            }
            MetadataRead::Batches(entries) => {
                for entry in entries {
                    let Some(process) = self.process(id) else {
                        return Ok(());
                    };
                    let at = Offset(entry.index as i64);
                    if at <= process.image.offset() {
                        continue;
                    }
                    let records = decode_batch(&entry.data)?;
                    let mut delta = ImageDelta::default();
                    let epoch = LeaderEpoch(entry.term as i32);
                    process.image.apply_batch(at, epoch, &records, &mut delta)?;
                    let caught_up = at >= high_watermark;
                    process.broker.clone().on_metadata(process.image.clone(), &delta, caught_up);
                    // One response can both grant and revoke a role, so observe after every batch.
                    self.observe(id)?;
                }
            }
        }
        Ok(())
    }
}
