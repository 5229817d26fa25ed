//! Tests of the share coordinator on a broker: its shards, the persister and the offset lookup.

mod describe_offsets;
mod persister;
mod shards;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use coordinator::share_state::{SharePartitionKey, StateError, StateSummary, StateWrite};
use protocol::{ErrorCode, LeaderEpoch, Offset, RequestBody, ResponseBody, Uuid};

use crate::core::internal_topics::SHARE_STATE_TOPIC;
use crate::core::reply::Outcome;
use crate::handlers::testing::{Call, Placement, TestBroker, topic_id};

/// The last byte of the id of the topic `t`.
const TOPIC: u8 = 2;
const PARTITIONS: i32 = 20;

/// The result of a call to the persister, once there is one.
struct Pending<T>(Receiver<Result<T, StateError>>);

impl<T: Send + 'static> Pending<T> {
    fn new() -> (Self, impl FnOnce(Result<T, StateError>) + Send + 'static) {
        let (sender, receiver) = channel();
        (Self(receiver), move |result| drop(sender.send(result)))
    }

    fn take(&self) -> Option<Result<T, ErrorCode>> {
        self.0.try_recv().ok().map(|result| result.map_err(|error| error.code))
    }
}

/// A broker that leads all of `t`. Returns it with the id of the state topic.
fn broker_with(configs: &[(&str, &str)], state_topic: Placement<'_>) -> (TestBroker, Uuid) {
    let broker = TestBroker::with_configs(configs);
    broker.add_topic("t", TOPIC, &[(1, &[1][..]); PARTITIONS as usize]);
    let id = broker.add_share_state_topic(1, state_topic);
    load(&broker);
    (broker, id)
}

fn load(broker: &TestBroker) {
    (0..8).for_each(|_| _ = broker.core.share_state.on_tick());
}

/// Advances the clock and runs the coordinator's timers and the persister's retries.
fn advance(broker: &TestBroker, by_ms: u64) {
    broker.clock.advance(by_ms);
    broker.core.share_state.on_tick();
    broker.core.scheduler.on_tick();
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group: Arc::from("g"), topic_id: topic_id(TOPIC), partition }
}

fn initialize(broker: &TestBroker, partition: i32, start_offset: i64) -> Pending<()> {
    let (pending, reply) = Pending::new();
    broker.core.persister.initialize(key(partition), 1, Offset(start_offset), reply);
    pending
}

fn write(broker: &TestBroker, partition: i32, start_offset: i64, complete: i32) -> Pending<()> {
    let (pending, reply) = Pending::new();
    let write = StateWrite {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(5),
        start_offset: Offset(start_offset),
        delivery_complete_count: complete,
        batches: Vec::new(),
    };
    broker.core.persister.write(key(partition), write, reply);
    pending
}

fn delete(broker: &TestBroker, partition: i32, state_epoch: i32) -> Pending<()> {
    let (pending, reply) = Pending::new();
    broker.core.persister.delete(key(partition), state_epoch, reply);
    pending
}

fn summary(broker: &TestBroker, partition: i32) -> Pending<StateSummary> {
    let (pending, reply) = Pending::new();
    broker.core.persister.read_summary(key(partition), reply);
    pending
}

/// The partition and the committed start offset of each share partition.
fn committed(broker: &TestBroker) -> Vec<(i32, i64)> {
    let states = broker.core.share_states().into_iter();
    states.map(|(key, state)| (key.partition, state.start_offset.get())).collect()
}

/// Lets `peer` handle a request to another broker. Both messages pass through their encoding.
fn relay(call: Call, peer: &TestBroker) {
    let (api, version) = (call.request.api_key(), call.version);
    let request = RequestBody::from_bytes(api, version, call.request.to_bytes(version).unwrap());
    let Some(Outcome::Response(response)) = peer.send(version, request.unwrap()).take() else {
        panic!("no response to {api}");
    };
    let response = ResponseBody::from_bytes(api, version, response.to_bytes(version).unwrap());
    call.respond(response.unwrap());
}

/// Relays requests until there are none left, and returns their number.
fn relay_all(broker: &TestBroker, peer: &TestBroker) -> usize {
    let calls = broker.peer_calls();
    let count = calls.len();
    calls.into_iter().for_each(|(_, call)| relay(call, peer));
    if count == 0 { 0 } else { count + relay_all(broker, peer) }
}
