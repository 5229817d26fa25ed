//! Model-based tests of KIP-848 groups under failed appends and failovers that may lose uncommitted
//! records. The model tracks the responses each client received.
//!
//! Checked: active clients never share a partition, a member epoch never decreases except on
//! rejoin, an acknowledged commit comes from the sole owner, offsets satisfy [`GroupModel`],
//! replaying the log reproduces the shard's state, and every request gets a response.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::{Shard, ShardConfig};
use proptest::prelude::*;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    OffsetCommitRequest, OffsetFetchRequest,
};
use protocol::{ErrorCode, ResponseBody, Uuid};

use super::model::{GroupModel, Outcome};
use super::{cases, outcome, query};
use crate::common::{Harness, replayed};

const GROUP: &str = "g";
const TOPIC: Uuid = Uuid([1; 16]);
const PARTITIONS: i32 = 4;
const SESSION: Duration = Duration::from_secs(6);
const REBALANCE: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
struct Client {
    instance: Option<String>,
    member: String,
    /// Zero until the client has joined.
    epoch: i32,
    assigned: BTreeSet<i32>,
    owned: BTreeSet<i32>,
    send_full_request: bool,
    /// The client may consume until this time without another heartbeat response.
    lease_end: Duration,
    /// The in-flight heartbeat's send time, and whether it is a join.
    pending: Option<(Duration, bool)>,
}

impl Client {
    fn reset(&mut self) {
        self.epoch = 0;
        self.assigned.clear();
        self.owned.clear();
    }
}

#[derive(Debug)]
enum Pending {
    /// The client index and the member id it sent.
    Heartbeat(usize, String),
    Commit(usize, i32, String),
    Read,
    Leave,
}

#[derive(Clone, Debug)]
enum Step {
    Heartbeat { client: usize, revokes: bool },
    Leave { client: usize, temporarily: bool },
    Restart { client: usize },
    Commit { client: usize, partition: i32 },
    Read,
    Pass { ms: u64 },
    FailWrite,
    HoldWatermark,
    ReleaseWatermark,
    FailOver,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = 0..4usize;
    let heartbeat = (client.clone(), prop::bool::weighted(0.8));
    let step = prop_oneof![
        14 => heartbeat.prop_map(|(client, revokes)| Step::Heartbeat { client, revokes }),
        1 => (client.clone(), any::<bool>())
            .prop_map(|(client, temporarily)| Step::Leave { client, temporarily }),
        1 => client.clone().prop_map(|client| Step::Restart { client }),
        5 => (client, 0..PARTITIONS)
            .prop_map(|(client, partition)| Step::Commit { client, partition }),
        2 => Just(Step::Read),
        6 => (0..900u64).prop_map(|ms| Step::Pass { ms }),
        1 => (900..9000u64).prop_map(|ms| Step::Pass { ms }),
        1 => Just(Step::FailWrite),
        1 => Just(Step::HoldWatermark),
        2 => Just(Step::ReleaseWatermark),
        1 => Just(Step::FailOver),
    ];
    prop::collection::vec(step, 1..200)
}

struct History {
    harness: Harness,
    clients: Vec<Client>,
    pending: BTreeMap<u64, Pending>,
    offsets: GroupModel,
    counter: i64,
    members_created: u32,
}

impl History {
    fn new() -> History {
        let mut harness = Harness::new(ShardConfig {
            consumer_session_timeout: SESSION,
            consumer_min_session_timeout: SESSION,
            consumer_assignment_interval: Duration::ZERO,
            offsets_retention_check_interval: Duration::from_secs(1 << 30),
            ..ShardConfig::default()
        });
        harness.topics.create("t1", 1, PARTITIONS);
        let instance = |at: usize| (at == 3).then(|| format!("i{at}"));
        let clients = (0..4).map(|at| Client { instance: instance(at), ..Client::default() });
        let clients = clients.collect();
        let (pending, offsets) = (BTreeMap::new(), GroupModel::default());
        let mut history =
            History { harness, clients, pending, offsets, counter: 0, members_created: 0 };
        for client in 0..4 {
            history.restart(client);
        }
        history
    }

    fn restart(&mut self, client: usize) {
        self.members_created += 1;
        let instance = self.clients[client].instance.take();
        let member = format!("m{}", self.members_created);
        self.clients[client] = Client { instance, member, ..Client::default() };
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Heartbeat { client, revokes } => self.heartbeat(client, revokes),
            Step::Leave { client, temporarily } => self.leave(client, temporarily),
            Step::Restart { client } => self.restart(client),
            Step::Commit { client, partition } => self.commit(client, partition),
            Step::Read => self.read(),
            Step::Pass { ms } => self.harness.advance_ms(ms),
            Step::FailWrite => self.harness.failures.push_back(Some(ErrorCode::NotEnoughReplicas)),
            Step::HoldWatermark if self.harness.high_watermark.is_none() => {
                let end =
                    i64::try_from(self.harness.log.len()).expect("a log length that fits in i64");
                self.harness.set_high_watermark(Some(end));
            }
            Step::HoldWatermark => {}
            Step::ReleaseWatermark => self.harness.set_high_watermark(None),
            Step::FailOver => {
                self.harness.fail_over();
                self.harness.set_high_watermark(None);
            }
        }
        self.process_responses();
        self.check_owners();
        self.compare_with_log();
    }

    fn heartbeat(&mut self, client: usize, revokes: bool) {
        let now = self.harness.clock;
        let own = &mut self.clients[client];
        if own.pending.is_some() {
            return;
        }
        if revokes {
            own.owned = own.owned.intersection(&own.assigned).copied().collect();
        }
        let joins = own.epoch == 0;
        let all = joins || own.send_full_request;
        own.pending = Some((now, joins));
        let reported = TopicPartitions {
            topic_id: TOPIC,
            partitions: own.owned.iter().copied().collect(),
            ..Default::default()
        };
        let reported = if own.owned.is_empty() { Vec::new() } else { vec![reported] };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: own.member.clone(),
            member_epoch: own.epoch,
            instance_id: own.instance.clone(),
            rebalance_timeout_ms: if all { REBALANCE.as_millis() as i32 } else { -1 },
            subscribed_topic_names: all.then(|| vec!["t1".to_owned()]),
            topic_partitions: (all || revokes).then_some(reported),
            ..Default::default()
        };
        let pending = Pending::Heartbeat(client, own.member.clone());
        let token = self.harness.send(1, request);
        self.pending.insert(token, pending);
    }

    fn leave(&mut self, client: usize, temporarily: bool) {
        let own = &mut self.clients[client];
        if own.epoch > 0 && own.pending.is_none() {
            let is_static = temporarily && own.instance.is_some();
            let request = ConsumerGroupHeartbeatRequest {
                group_id: GROUP.into(),
                member_id: own.member.clone(),
                member_epoch: if is_static { -2 } else { -1 },
                instance_id: own.instance.clone(),
                ..Default::default()
            };
            let token = self.harness.send(1, request);
            self.pending.insert(token, Pending::Leave);
        }
        self.restart(client);
    }

    fn commit(&mut self, client: usize, partition: i32) {
        let own = &self.clients[client];
        if !own.owned.contains(&partition) {
            return;
        }
        self.counter += 1;
        let topic = OffsetCommitRequestTopic {
            name: "t1".into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: partition,
                committed_offset: self.counter,
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: own.epoch,
            member_id: own.member.clone(),
            group_instance_id: own.instance.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let pending = Pending::Commit(client, partition, own.member.clone());
        let token = self.harness.send(9, request);
        self.offsets.record_commit(token, partition, self.counter);
        self.pending.insert(token, pending);
    }

    fn read(&mut self) {
        let requested = OffsetFetchRequestGroup { group_id: GROUP.into(), ..Default::default() };
        let groups = vec![OffsetFetchRequestGroup { topics: None, ..requested }];
        let request = OffsetFetchRequest { groups, ..Default::default() };
        let token = self.harness.send(9, request);
        self.pending.insert(token, Pending::Read);
    }

    fn process_responses(&mut self) {
        for (token, response) in std::mem::take(&mut self.harness.responses) {
            match (self.pending.remove(&token).expect("a request"), response) {
                (
                    Pending::Heartbeat(client, member),
                    ResponseBody::ConsumerGroupHeartbeat(body),
                ) => {
                    if self.clients[client].member == member {
                        self.on_heartbeat(client, body);
                    }
                }
                (Pending::Commit(client, partition, member), ResponseBody::OffsetCommit(body)) => {
                    let outcome = outcome(body.topics[0].partitions[0].error_code);
                    self.offsets.record_outcome(token, outcome);
                    if outcome == Outcome::Acknowledged && self.clients[client].member == member {
                        self.assert_sole_owner(client, partition);
                    }
                }
                (Pending::Read, ResponseBody::OffsetFetch(body)) => {
                    let fetched = &body.groups[0];
                    for partition in (0..PARTITIONS).filter(|_| fetched.error_code == 0) {
                        let mut all = fetched.topics.iter().flat_map(|topic| &topic.partitions);
                        let found = all.find(|found| found.partition_index == partition);
                        self.offsets
                            .check_read(partition, found.map_or(-1, |f| f.committed_offset));
                    }
                }
                (Pending::Leave, ResponseBody::ConsumerGroupHeartbeat(_)) => {}
                (pending, response) => panic!("unexpected response to {pending:?}: {response:?}"),
            }
        }
    }

    fn on_heartbeat(&mut self, client: usize, body: ConsumerGroupHeartbeatResponse) {
        let own = &mut self.clients[client];
        let (sent_at, joins) = own.pending.take().expect("an in-flight heartbeat");
        match ErrorCode::from_code(body.error_code) {
            ErrorCode::None => {
                assert!(joins || body.member_epoch >= own.epoch, "{own:?}: {body:?}");
                own.epoch = body.member_epoch;
                own.send_full_request = false;
                // Heartbeats do not extend the revocation deadline.
                if own.owned.is_subset(&own.assigned) {
                    own.lease_end = sent_at + SESSION.min(REBALANCE);
                }
                if let Some(assignment) = body.assignment {
                    let topics = assignment.topic_partitions.into_iter();
                    own.assigned = topics.flat_map(|topic| topic.partitions).collect();
                }
                if own.owned.is_subset(&own.assigned) {
                    own.owned.clone_from(&own.assigned);
                }
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => own.reset(),
            ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::UnreleasedInstanceId => own.send_full_request = true,
            // Another process has its instance id.
            ErrorCode::FencedInstanceId => self.restart(client),
            other => panic!("{other:?}: {:?}", body.error_message),
        }
    }

    fn assert_sole_owner(&self, client: usize, partition: i32) {
        let now = self.harness.clock;
        for (other, theirs) in self.clients.iter().enumerate() {
            let reads = theirs.lease_end > now && theirs.owned.contains(&partition);
            assert!(other == client || !reads, "{partition} is read by {other} and {client}");
        }
    }

    fn check_owners(&self) {
        for (at, client) in self.clients.iter().enumerate() {
            if client.lease_end > self.harness.clock {
                client.owned.iter().for_each(|partition| self.assert_sole_owner(at, *partition));
            }
        }
    }

    /// Asserts that replaying the log reproduces the shard's state.
    fn compare_with_log(&mut self) {
        let (topics, now) = (&self.harness.topics, self.harness.now());
        let mut other = replayed(&self.harness.log, self.harness.config.clone(), 0);
        let _ = other.handle_loaded(topics, now);
        let describe = |shard: &mut Shard| {
            let group_ids = vec![GROUP.to_owned()];
            let group = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
            let requested =
                OffsetFetchRequestGroup { group_id: GROUP.into(), ..Default::default() };
            let groups = vec![OffsetFetchRequestGroup { topics: None, ..requested }];
            let offsets = OffsetFetchRequest { groups, ..Default::default() };
            let described = query(shard, topics, now, 1, group.into());
            (described, query(shard, topics, now, 9, offsets.into()))
        };
        assert_eq!(describe(&mut self.harness.shard), describe(&mut other));
    }

    /// Runs without faults and asserts that every partition ends up with an owner.
    fn end(mut self) {
        self.harness.failures.clear();
        self.harness.set_high_watermark(None);
        self.process_responses();
        for _ in 0..40 {
            for client in 0..self.clients.len() {
                self.take(&Step::Heartbeat { client, revokes: true });
            }
            self.harness.advance_ms(500);
        }
        self.take(&Step::Read);
        assert!(self.pending.is_empty(), "requests without a response: {:?}", self.pending);
        let read: Vec<i32> = self.clients.iter().flat_map(|c| c.owned.clone()).collect();
        assert_eq!(read.len(), PARTITIONS as usize, "{:?}", self.clients);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(50), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn consumer_protocol_histories_satisfy_the_model(steps in steps()) {
        let mut history = History::new();
        for step in &steps {
            history.take(step);
        }
        history.end();
    }
}

#[test]
fn harness_reaches_delayed_responses_and_log_truncation() {
    let mut history = History::new();
    for _ in 0..4 {
        for client in 0..4 {
            history.take(&Step::Heartbeat { client, revokes: true });
        }
    }
    assert!(history.clients.iter().all(|client| client.owned.len() == 1));
    let partition = *history.clients[0].owned.first().expect("a partition");
    history.take(&Step::HoldWatermark);
    history.take(&Step::Commit { client: 0, partition });
    history.take(&Step::Leave { client: 1, temporarily: false });
    history.take(&Step::Heartbeat { client: 2, revokes: true });
    assert_eq!(history.pending.len(), 3, "{:?}", history.pending);
    let before = history.harness.log.len();
    history.take(&Step::FailOver);
    assert!(history.harness.log.len() < before, "failover must truncate the log");
    assert!(history.clients[2].send_full_request, "the client must receive a retriable error");
    history.end();
}
