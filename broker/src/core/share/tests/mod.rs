//! Test fixture: the leader of partition `t-0`, and a second broker as its share coordinator. The
//! test relays the calls between them, so it decides when a read or a write completes.

mod lifecycle;
mod log_changes;

use std::collections::BTreeMap;

use protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request as acknowledge,
    share_fetch_request as fetch,
};
use protocol::records::ProducerStamp;
use protocol::{ErrorCode, Offset, TopicPartition, Uuid};

use super::SharePartitionKey;
use crate::core::partition::Replica;
use crate::core::reply::Outcome;
use crate::handlers::testing::{Call, Inbox, NOW_MS, TestBroker, batch, produce, response_of};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const TOPIC_RESOURCE: i32 = 2;
const GROUP_RESOURCE: i32 = 32;
const MAX_WAIT_MS: u64 = 100;

struct Fixture {
    leader: TestBroker,
    coordinator: TestBroker,
    topic: Uuid,
    /// The next epoch of each member's session.
    sessions: BTreeMap<&'static str, i32>,
}

impl Fixture {
    /// Group `g` has state epoch 1 and this start offset.
    fn new(start_offset: i64) -> Self {
        let (leader, coordinator) = (TestBroker::unverified(), TestBroker::new());
        leader.add_share_state_topic(9, &[(2, &[2])]);
        coordinator.add_share_state_topic(9, &[(1, &[1])]);
        coordinator.add_topic("t", 1, &[(2, &[2])]);
        for _ in 0..3 {
            coordinator.core.on_tick();
        }
        let topic = leader.add_topic("t", 1, &[(1, &[1])]);
        let fixture = Self { leader, coordinator, topic, sessions: BTreeMap::new() };
        fixture.initialize(1, start_offset);
        fixture
    }

    fn key(&self) -> SharePartitionKey {
        SharePartitionKey { group: "g".into(), topic_id: self.topic, partition: 0 }
    }

    /// Replaces the state, as AlterShareGroupOffsets does.
    fn initialize(&self, state_epoch: i32, start_offset: i64) {
        let persister = &self.leader.core.persister;
        persister.initialize(self.key(), state_epoch, Offset(start_offset), Result::unwrap);
        self.settle();
    }

    fn configure(&self, key: &str, value: &str) {
        self.leader.set_config(GROUP_RESOURCE, "g", key, value);
    }

    fn append(&self, batch: bytes::Bytes) {
        let response = self.leader.call(9, produce(1, "t", &[(0, batch)]));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    fn produce(&self, records: usize) {
        self.append(batch(&vec![NOW_MS; records], ProducerStamp::NONE));
    }

    fn with_replica<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        let name = TopicPartition::new("t", 0);
        change(&mut self.leader.core.replicas.partition(&name, self.topic).unwrap().lock())
    }

    /// Gives the leader a new epoch, after a period in which another broker led.
    fn change_leader(&self, meanwhile: impl FnOnce(&mut Replica)) {
        self.leader.elect(self.topic, 0, -1);
        self.with_replica(meanwhile);
        self.leader.elect(self.topic, 0, 1);
    }

    fn relay(&self, call: Call) {
        let inbox = self.coordinator.send(call.version, call.request.clone());
        self.coordinator.core.on_tick();
        let Some(Outcome::Response(response)) = inbox.take() else { panic!("no response") };
        call.respond(response);
    }

    fn one_call(&self) -> Call {
        let mut calls = self.leader.peer_calls();
        assert_eq!(calls.len(), 1, "calls to the share coordinator");
        calls.remove(0).1
    }

    /// Relays calls until there are none.
    fn settle(&self) {
        self.leader.core.on_tick();
        let calls = self.leader.peer_calls();
        if !calls.is_empty() {
            calls.into_iter().for_each(|(_, call)| self.relay(call));
            self.settle();
        }
    }

    fn advance(&self, by_ms: u64) {
        self.leader.clock.advance(by_ms);
        self.settle();
    }

    fn next_epoch(&mut self, member: &'static str) -> i32 {
        let epoch = self.sessions.entry(member).or_default();
        std::mem::replace(epoch, *epoch + 1)
    }

    fn send_fetch(&mut self, member: &'static str) -> Inbox {
        let share_session_epoch = self.next_epoch(member);
        let partitions = vec![fetch::FetchPartition::default()];
        let topic = fetch::FetchTopic { topic_id: self.topic, partitions, ..Default::default() };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(member.into()),
            share_session_epoch,
            max_wait_ms: MAX_WAIT_MS as i32,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: Vec::from_iter((share_session_epoch == 0).then_some(topic)),
            ..Default::default()
        };
        self.leader.send(2, request)
    }

    /// The acquired ranges, such as `3-5x2` for a second delivery, or the partition's error.
    fn fetch(&mut self, member: &'static str) -> String {
        let inbox = self.send_fetch(member);
        self.settle();
        if inbox.is_empty() {
            self.advance(MAX_WAIT_MS);
        }
        fetched(&inbox)
    }

    fn send_acknowledgement(
        &mut self,
        member: &'static str,
        first: i64,
        last: i64,
        kind: i8,
    ) -> Inbox {
        let acknowledgement_batches = vec![acknowledge::AcknowledgementBatch {
            first_offset: first,
            last_offset: last,
            acknowledge_types: vec![kind],
            ..Default::default()
        }];
        let partitions = vec![acknowledge::AcknowledgePartition {
            acknowledgement_batches,
            ..Default::default()
        }];
        let topic_id = self.topic;
        let request = ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(member.into()),
            share_session_epoch: self.next_epoch(member),
            topics: vec![acknowledge::AcknowledgeTopic {
                topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        self.leader.send(2, request)
    }

    #[track_caller]
    fn acknowledge(&mut self, member: &'static str, first: i64, last: i64, kind: i8) {
        let inbox = self.send_acknowledgement(member, first, last, kind);
        self.settle();
        assert_eq!(acknowledged(&inbox), ErrorCode::None);
    }

    /// The leader's start offset, if the share partition is loaded.
    fn start_offset(&self) -> Option<i64> {
        self.leader.core.shares.views().first().map(|view| view.start_offset.get())
    }

    /// The number of offsets that the share coordinator counts as finished.
    fn stored_progress(&self) -> i64 {
        let (_, summary) = self.coordinator.core.share_states().remove(0);
        summary.start_offset.get() + i64::from(summary.delivery_complete_count.max(0))
    }
}

#[track_caller]
fn fetched(inbox: &Inbox) -> String {
    let response = response_of::<ShareFetchRequest>(inbox, 2);
    assert_eq!(response.error_code, 0);
    let Some(topic) = response.responses.first() else { return String::new() };
    let partition = &topic.partitions[0];
    if partition.error_code != 0 {
        return format!("{:?}", ErrorCode::from_code(partition.error_code));
    }
    let ranges = partition.acquired_records.iter();
    let ranges =
        ranges.map(|it| format!("{}-{}x{}", it.first_offset, it.last_offset, it.delivery_count));
    ranges.collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn acknowledged(inbox: &Inbox) -> ErrorCode {
    let response = response_of::<ShareAcknowledgeRequest>(inbox, 2);
    assert_eq!(response.error_code, 0);
    ErrorCode::from_code(response.responses[0].partitions[0].error_code)
}
