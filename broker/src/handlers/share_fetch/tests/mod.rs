//! Test fixture: members of group `g` that read topic `t`. Broker 2 is the share coordinator, so the
//! test decides when a load or a state write completes.

mod faults;
mod long_poll;
mod quotas;
mod reads;
mod sessions;

use std::cell::Cell;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::messages::{
    ReadShareGroupStateResponse, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse,
    WriteShareGroupStateResponse, read_share_group_state_response as read,
    share_acknowledge_request, share_fetch_request, write_share_group_state_response as write,
};
use protocol::records::{BatchViews, ProducerStamp};
use protocol::{ErrorCode, Records, RequestBody, ResponseBody, Uuid};

use crate::core::internal_topics::SHARE_STATE_TOPIC;
use crate::core::reply::Outcome;
use crate::core::{CallContext, ClientGone};
use crate::handlers::testing::{LISTENER, NOW_MS, TestBroker, batch, produce};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RENEW: i8 = 4;
const GROUP_RESOURCE: i32 = 32;
/// Longer than any test advances the clock by accident, and shorter than an acquisition lock.
const LONG_WAIT_MS: i32 = 10_000;

struct Fixture {
    broker: TestBroker,
    topic: Uuid,
    partitions: i32,
    connections: Cell<u64>,
}

impl Fixture {
    fn new(partitions: i32) -> Self {
        Self::on(TestBroker::new(), partitions)
    }

    fn on(broker: TestBroker, partitions: i32) -> Self {
        broker.add_topic(SHARE_STATE_TOPIC, 9, &[(2, &[2])]);
        let topic = broker.add_topic("t", 1, &vec![(1, &[1][..]); partitions as usize]);
        Self { broker, topic, partitions, connections: Cell::new(0) }
    }

    fn configure(&self, key: &str, value: &str) {
        self.broker.set_config(GROUP_RESOURCE, "g", key, value);
    }

    /// Appends and commits one batch of each size.
    fn produce(&self, partition: i32, sizes: &[usize]) {
        for size in sizes {
            let batch = batch(&vec![NOW_MS; *size], ProducerStamp::NONE);
            let response = self.broker.call(9, produce(1, "t", &[(partition, batch)]));
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    }

    /// Completes every call to the share coordinator. A share partition starts at offset 0.
    fn settle(&self) {
        loop {
            self.broker.core.on_tick();
            let calls = self.broker.peer_calls();
            if calls.is_empty() {
                return;
            }
            for (_, call) in calls {
                let response = coordinator_response(&call.request);
                call.respond(response);
            }
        }
    }

    fn advance(&self, by_ms: i32) {
        self.broker.clock.advance(by_ms as u64);
        self.settle();
    }

    /// A member without a session.
    fn connect(&self, name: &'static str) -> Member<'_> {
        self.connections.set(self.connections.get() + 1);
        let connection = Connection { id: self.connections.get(), state: Arc::default() };
        Member { fixture: self, name, connection, epoch: 0 }
    }

    /// A member whose session has all partitions, loaded, and who has acquired nothing.
    fn member(&self, name: &'static str) -> Member<'_> {
        let mut member = self.connect(name);
        let all: Vec<i32> = (0..self.partitions).collect();
        let topics = vec![listing(self.topic, &all)];
        let request = ShareFetchRequest { topics, max_wait_ms: 0, ..member.request() };
        member.send(request);
        assert_eq!(acquired(&member.response()), "");
        self.settle();
        member
    }
}

fn coordinator_response(request: &RequestBody) -> ResponseBody {
    match request {
        RequestBody::ReadShareGroupState(request) => {
            let results = request.topics.iter().map(|topic| read::ReadStateResult {
                topic_id: topic.topic_id,
                partitions: (topic.partitions.iter())
                    .map(|it| read::PartitionResult {
                        partition: it.partition,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            });
            ReadShareGroupStateResponse { results: results.collect(), ..Default::default() }.into()
        }
        RequestBody::WriteShareGroupState(request) => {
            let results = request.topics.iter().map(|topic| write::WriteStateResult {
                topic_id: topic.topic_id,
                partitions: (topic.partitions.iter())
                    .map(|it| write::PartitionResult {
                        partition: it.partition,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            });
            WriteShareGroupStateResponse { results: results.collect(), ..Default::default() }.into()
        }
        other => panic!("unexpected call {other:?}"),
    }
}

#[derive(Default)]
struct ConnectionState {
    outcome: Option<Outcome>,
    /// The callbacks of the request in flight.
    callbacks: Vec<Box<dyn FnOnce() + Send>>,
    is_gone: bool,
}

#[derive(Clone)]
struct Connection {
    id: u64,
    state: Arc<Mutex<ConnectionState>>,
}

impl ClientGone for Connection {
    fn on_gone(&self, callback: Box<dyn FnOnce() + Send>) {
        self.state.lock().callbacks.push(callback);
    }

    fn connection(&self) -> Option<u64> {
        Some(self.id)
    }

    fn is_gone(&self) -> bool {
        self.state.lock().is_gone
    }
}

struct Member<'a> {
    fixture: &'a Fixture,
    name: &'static str,
    connection: Connection,
    /// The epoch of the next request.
    epoch: i32,
}

impl Member<'_> {
    /// The session's next fetch, which changes no partition and waits for one byte.
    fn request(&mut self) -> ShareFetchRequest {
        self.epoch += 1;
        ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.name.into()),
            share_session_epoch: self.epoch - 1,
            max_wait_ms: LONG_WAIT_MS,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            ..Default::default()
        }
    }

    fn send(&self, request: impl Into<RequestBody>) {
        self.connection.state.lock().callbacks.clear();
        let context = CallContext {
            api_version: 2,
            client_id: None,
            listener: LISTENER.into(),
            peer: "127.0.0.1".into(),
            request_bytes: 0,
            meter: None,
            gone: Box::new(self.connection.clone()),
        };
        let state = self.connection.state.clone();
        let reply = Box::new(move |outcome| {
            assert!(state.lock().outcome.replace(outcome).is_none(), "two responses");
        });
        crate::handlers::handle_request(&self.fixture.broker.core, context, request.into(), reply);
    }

    /// Sends the next fetch, after `change`.
    fn poll(&mut self, change: impl FnOnce(&mut ShareFetchRequest)) {
        let mut request = self.request();
        change(&mut request);
        self.send(request);
    }

    /// Like [`Self::poll`], for a fetch that does not wait.
    #[track_caller]
    fn fetch(&mut self, change: impl FnOnce(&mut ShareFetchRequest)) -> ShareFetchResponse {
        self.poll(|request| {
            request.max_wait_ms = 0;
            change(request);
        });
        self.response()
    }

    fn is_waiting(&self) -> bool {
        self.connection.state.lock().outcome.is_none()
    }

    #[track_caller]
    fn body(&self) -> ResponseBody {
        match self.connection.state.lock().outcome.take() {
            Some(Outcome::Response(body)) => body,
            other => panic!("{} expected a response, got {other:?}", self.name),
        }
    }

    #[track_caller]
    fn response(&self) -> ShareFetchResponse {
        self.body().try_into().unwrap()
    }

    /// The session's next ShareAcknowledge, for partition 0.
    fn acknowledgement(&mut self, batches: &[(i64, i64, &[i8])]) -> ShareAcknowledgeRequest {
        use share_acknowledge_request::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
        };
        let batches = batches.iter().map(|&(first_offset, last_offset, types)| {
            let acknowledge_types = types.to_vec();
            AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types,
                ..Default::default()
            }
        });
        let partition = AcknowledgePartition {
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        };
        let (topic_id, partitions) = (self.fixture.topic, vec![partition]);
        let ShareFetchRequest { group_id, member_id, share_session_epoch, .. } = self.request();
        let topics = vec![AcknowledgeTopic { topic_id, partitions, ..Default::default() }];
        ShareAcknowledgeRequest {
            group_id,
            member_id,
            share_session_epoch,
            topics,
            ..Default::default()
        }
    }

    /// Completes a ShareAcknowledge, and returns its top-level error or else its first partition's.
    fn complete(&self, request: ShareAcknowledgeRequest) -> ErrorCode {
        self.send(request);
        self.fixture.settle();
        let ResponseBody::ShareAcknowledge(response) = self.body() else { panic!("another API") };
        let first = response.responses.first().map(|topic| topic.partitions[0].error_code);
        ErrorCode::from_code(first.unwrap_or(response.error_code))
    }

    fn acknowledge(&mut self, batches: &[(i64, i64, &[i8])]) -> ErrorCode {
        let request = self.acknowledgement(batches);
        self.complete(request)
    }

    /// Closes the connection, as the host reports it.
    fn disconnect(&self) {
        let mut state = self.connection.state.lock();
        state.is_gone = true;
        let callbacks = std::mem::take(&mut state.callbacks);
        drop(state);
        callbacks.into_iter().for_each(|callback| callback());
        self.fixture.broker.core.on_connection_closed(self.connection.id);
    }
}

fn listing(topic_id: Uuid, partitions: &[i32]) -> share_fetch_request::FetchTopic {
    let partitions = partitions.iter().map(|&partition_index| {
        share_fetch_request::FetchPartition { partition_index, ..Default::default() }
    });
    let partitions = partitions.collect();
    share_fetch_request::FetchTopic { topic_id, partitions, ..Default::default() }
}

/// Lists partition 0 with one acknowledgement batch.
fn piggybacked(topic: Uuid, first: i64, last: i64, kind: i8) -> share_fetch_request::FetchTopic {
    let mut listed = listing(topic, &[0]);
    listed.partitions[0].acknowledgement_batches.push(share_fetch_request::AcknowledgementBatch {
        first_offset: first,
        last_offset: last,
        acknowledge_types: vec![kind],
        ..Default::default()
    });
    listed
}

/// The acquired ranges, such as `0:3-5x2` for offsets 3 to 5 of partition 0 in their second delivery.
fn acquired(response: &ShareFetchResponse) -> String {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let ranges = partitions.flat_map(|partition| {
        partition.acquired_records.iter().map(|it| {
            let index = partition.partition_index;
            format!("{index}:{}-{}x{}", it.first_offset, it.last_offset, it.delivery_count)
        })
    });
    ranges.collect::<Vec<_>>().join(" ")
}

/// The partitions in a response, with their fetch errors.
fn errors(response: &ShareFetchResponse) -> Vec<(i32, ErrorCode)> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| (it.partition_index, ErrorCode::from_code(it.error_code))).collect()
}

/// The base offsets of the first partition's batches, which must be a file region of whole batches.
fn batches(response: &ShareFetchResponse) -> Vec<i64> {
    let Records::File(region) = &response.responses[0].partitions[0].records else {
        panic!("the records were copied: {response:?}");
    };
    let bytes = region.read().unwrap();
    assert_eq!(protocol::records::valid_bytes(&bytes), bytes.len());
    BatchViews::new(&bytes).map(|batch| batch.unwrap().header().base_offset().get()).collect()
}
