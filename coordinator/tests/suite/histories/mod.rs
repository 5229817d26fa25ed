//! Model-based tests of classic groups under random client requests, timeouts, failed appends and
//! failovers that may lose uncommitted records.
//!
//! Checked after every step: a generation has one assignment with exclusive ownership, generations
//! never decrease, a fetch returns the last acknowledged offset or a later one, and replaying the
//! log reproduces the shard's state. By the end, every request must have a response.

mod consumer_protocol;
mod model;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::{Harness, TestTopics, replayed};
use crate::error_codes::{FENCED_INSTANCE_ID, UNKNOWN_MEMBER_ID};
use bytes::Bytes;
use coordinator::{Caller, Shard, ShardConfig, Token};
use model::{GroupModel, Outcome};
use proptest::prelude::*;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use protocol::{ErrorCode, RequestBody, ResponseBody};
use replication::time::Now;

const GROUPS: [&str; 2] = ["a", "b"];
/// `group.max.size`, lower than the client count. As in Kafka, static members that miss a rebalance
/// can exceed it until the group is reloaded.
const MAX_SIZE: usize = 3;

/// A consumer client that sends its requests in arbitrary order.
#[derive(Default, Debug)]
struct Client {
    group: usize,
    instance: Option<String>,
    member: String,
    generation: i32,
    /// The members to assign if this client is the leader.
    to_assign: Vec<String>,
}

/// A request awaiting its response.
#[derive(Debug)]
enum Pending {
    /// Joins and syncs record the group incarnation that they were sent to.
    Join {
        client: usize,
        incarnation: u32,
    },
    Sync {
        client: usize,
        generation: i32,
        member: String,
        incarnation: u32,
    },
    Heartbeat {
        client: usize,
    },
    Commit {
        group: usize,
    },
    Delete {
        group: usize,
    },
    Read {
        group: usize,
    },
    Leave,
}

#[derive(Clone, Debug)]
enum Step {
    Join { client: usize, offer: u8 },
    Sync { client: usize },
    Heartbeat { client: usize },
    Leave { client: usize },
    Restart { client: usize },
    Commit { client: usize },
    CommitOutside { group: usize },
    Read { group: usize },
    Delete { group: usize },
    Pass { ms: u64 },
    FailWrite,
    HoldWatermark,
    ReleaseWatermark,
    FailOver,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = 0..5usize;
    let group = 0..2usize;
    let step = prop_oneof![
        8 => (client.clone(), 0..3u8).prop_map(|(client, offer)| Step::Join { client, offer }),
        8 => client.clone().prop_map(|client| Step::Sync { client }),
        3 => client.clone().prop_map(|client| Step::Heartbeat { client }),
        1 => client.clone().prop_map(|client| Step::Leave { client }),
        1 => client.clone().prop_map(|client| Step::Restart { client }),
        4 => client.prop_map(|client| Step::Commit { client }),
        1 => group.clone().prop_map(|group| Step::CommitOutside { group }),
        3 => group.clone().prop_map(|group| Step::Read { group }),
        1 => group.prop_map(|group| Step::Delete { group }),
        6 => (0..400u64).prop_map(|ms| Step::Pass { ms }),
        1 => (400..8000u64).prop_map(|ms| Step::Pass { ms }),
        1 => Just(Step::FailWrite),
        1 => Just(Step::HoldWatermark),
        2 => Just(Step::ReleaseWatermark),
        1 => Just(Step::FailOver),
    ];
    proptest::collection::vec(step, 1..150)
}

struct History {
    harness: Harness,
    clients: Vec<Client>,
    pending: BTreeMap<u64, Pending>,
    groups: [GroupModel; 2],
    counter: i64,
}

impl History {
    fn new() -> History {
        let config = ShardConfig {
            initial_rebalance_delay: Duration::from_millis(100),
            new_member_timeout: Duration::from_secs(20),
            offsets_retention_check_interval: Duration::from_secs(1 << 30),
            max_size: MAX_SIZE,
            ..ShardConfig::default()
        };
        let clients = (0..5).map(|at| Client {
            group: usize::from(at == 4),
            instance: (at % 2 == 1).then(|| format!("i{at}")),
            ..Client::default()
        });
        History {
            harness: Harness::new(config),
            clients: clients.collect(),
            pending: BTreeMap::new(),
            groups: Default::default(),
            counter: 0,
        }
    }

    fn send(&mut self, version: i16, request: impl Into<RequestBody>, pending: Pending) -> u64 {
        // Even an immediate response stays queued until `process_responses` runs.
        let token = self.harness.send(version, request);
        self.pending.insert(token, pending);
        token
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Join { client, offer } => self.join(client, offer),
            Step::Sync { client } => self.sync(client),
            Step::Heartbeat { client } => self.heartbeat(client),
            Step::Leave { client } => self.leave(client),
            Step::Restart { client } => {
                let own = &mut self.clients[client];
                (own.member, own.generation) = (String::new(), -1);
                own.to_assign.clear();
            }
            Step::Commit { client } => {
                let own = &self.clients[client];
                let (group, member, generation) = (own.group, own.member.clone(), own.generation);
                let instance = own.instance.clone();
                if !member.is_empty() {
                    self.commit(group, generation, member, instance);
                }
            }
            Step::CommitOutside { group } => self.commit(group, -1, String::new(), None),
            Step::Read { group } => {
                let requested = OffsetFetchRequestGroup {
                    group_id: GROUPS[group].into(),
                    topics: None,
                    ..Default::default()
                };
                let request = OffsetFetchRequest { groups: vec![requested], ..Default::default() };
                self.send(9, request, Pending::Read { group });
            }
            Step::Delete { group } => {
                let names = vec![GROUPS[group].to_owned()];
                let request = DeleteGroupsRequest { groups_names: names, ..Default::default() };
                let token = self.send(2, request, Pending::Delete { group });
                let rejected = matches!(self.harness.responses.get(&token),
                    Some(ResponseBody::DeleteGroups(body)) if body.results[0].error_code != 0);
                if !rejected {
                    self.groups[group].record_delete(token);
                }
            }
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
        self.compare_with_log();
    }

    fn join(&mut self, client: usize, offer: u8) {
        let own = &self.clients[client];
        let metadata =
            Bytes::from(vec![0, 0, 0, 0, 0, 1, 0, 2, b't', b'1', 255, 255, 255, 255, offer]);
        let names: &[&str] = if offer == 2 { &["range", "sticky"] } else { &["sticky"] };
        let protocols = names.iter().map(|name| JoinGroupRequestProtocol {
            name: (*name).to_owned(),
            metadata: metadata.clone(),
            ..Default::default()
        });
        let request = JoinGroupRequest {
            group_id: GROUPS[own.group].into(),
            session_timeout_ms: 6000,
            rebalance_timeout_ms: 3000,
            member_id: own.member.clone(),
            group_instance_id: own.instance.clone(),
            protocol_type: "consumer".into(),
            protocols: protocols.collect(),
            ..Default::default()
        };
        let incarnation = self.groups[self.clients[client].group].incarnation;
        self.send(9, request, Pending::Join { client, incarnation });
    }

    fn sync(&mut self, client: usize) {
        self.counter += 1;
        let own = &self.clients[client];
        if own.member.is_empty() {
            return;
        }
        let round = self.counter;
        let assigned =
            own.to_assign.iter().enumerate().map(|(at, member)| SyncGroupRequestAssignment {
                member_id: member.clone(),
                assignment: Bytes::from(format!("{round}:{at}")),
                ..Default::default()
            });
        let request = SyncGroupRequest {
            group_id: GROUPS[own.group].into(),
            generation_id: own.generation,
            member_id: own.member.clone(),
            group_instance_id: own.instance.clone(),
            assignments: assigned.collect(),
            ..Default::default()
        };
        let (generation, member) = (own.generation, own.member.clone());
        let incarnation = self.groups[own.group].incarnation;
        self.send(4, request, Pending::Sync { client, generation, member, incarnation });
    }

    fn heartbeat(&mut self, client: usize) {
        let own = &self.clients[client];
        let request = HeartbeatRequest {
            group_id: GROUPS[own.group].into(),
            generation_id: own.generation,
            member_id: own.member.clone(),
            group_instance_id: own.instance.clone(),
            ..Default::default()
        };
        self.send(4, request, Pending::Heartbeat { client });
    }

    fn leave(&mut self, client: usize) {
        let own = &self.clients[client];
        let member = MemberIdentity {
            member_id: own.member.clone(),
            group_instance_id: own.instance.clone(),
            ..Default::default()
        };
        let request = LeaveGroupRequest {
            group_id: GROUPS[own.group].into(),
            members: vec![member],
            ..Default::default()
        };
        self.send(5, request, Pending::Leave);
    }

    fn commit(&mut self, group: usize, generation: i32, member: String, instance: Option<String>) {
        self.counter += 1;
        let (partition, offset) = ((self.counter % 2) as i32, self.counter);
        let topic = OffsetCommitRequestTopic {
            name: "t1".into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: partition,
                committed_offset: offset,
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: GROUPS[group].into(),
            generation_id_or_member_epoch: generation,
            member_id: member,
            group_instance_id: instance,
            topics: vec![topic],
            ..Default::default()
        };
        let token = self.send(9, request, Pending::Commit { group });
        self.groups[group].record_commit(token, partition, offset);
    }

    /// Feeds all available responses to the clients and the model.
    fn process_responses(&mut self) {
        for (token, response) in std::mem::take(&mut self.harness.responses) {
            let pending = self.pending.remove(&token).expect("a pending request");
            match (pending, response) {
                (Pending::Join { client, incarnation }, ResponseBody::JoinGroup(body)) => {
                    let own = &mut self.clients[client];
                    match ErrorCode::from_code(body.error_code) {
                        ErrorCode::None => {
                            if incarnation == self.groups[own.group].incarnation {
                                self.groups[own.group].check_generation(body.generation_id);
                            }
                            own.member = body.member_id;
                            own.generation = body.generation_id;
                            let listed = body.members.into_iter().map(|m| m.member_id);
                            own.to_assign =
                                if body.skip_assignment { Vec::new() } else { listed.collect() };
                        }
                        ErrorCode::MemberIdRequired => own.member = body.member_id,
                        ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                            own.member = String::new();
                        }
                        _ => {}
                    }
                }
                (
                    Pending::Sync { client, generation, member, incarnation },
                    ResponseBody::SyncGroup(body),
                ) => {
                    let own = &self.clients[client];
                    if body.error_code == 0 && incarnation == self.groups[own.group].incarnation {
                        let text = String::from_utf8_lossy(&body.assignment).into_owned();
                        let owner = own.instance.clone().unwrap_or(member);
                        self.groups[own.group].record_assignment(generation, &owner, &text);
                    }
                }
                (Pending::Heartbeat { client }, ResponseBody::Heartbeat(body)) => {
                    if matches!(body.error_code, UNKNOWN_MEMBER_ID | FENCED_INSTANCE_ID) {
                        self.clients[client].member = String::new();
                    }
                }
                (Pending::Commit { group }, ResponseBody::OffsetCommit(body)) => {
                    let outcome = outcome(body.topics[0].partitions[0].error_code);
                    self.groups[group].record_outcome(token, outcome);
                }
                (Pending::Delete { group }, ResponseBody::DeleteGroups(body)) => {
                    self.groups[group].record_outcome(token, outcome(body.results[0].error_code));
                }
                (Pending::Read { group }, ResponseBody::OffsetFetch(body)) => {
                    let fetched = &body.groups[0];
                    if fetched.error_code == 0 {
                        for partition in 0..2 {
                            let found = fetched
                                .topics
                                .iter()
                                .flat_map(|topic| &topic.partitions)
                                .find(|found| found.partition_index == partition);
                            let offset = found.map_or(-1, |found| found.committed_offset);
                            self.groups[group].check_read(partition, offset);
                        }
                    }
                }
                (Pending::Leave, ResponseBody::LeaveGroup(_)) => {}
                (pending, response) => panic!("unexpected response to {pending:?}: {response:?}"),
            }
        }
    }

    /// Asserts that replaying the log reproduces all offsets and every group that is not
    /// rebalancing.
    fn compare_with_log(&mut self) {
        let mut other = replayed(&self.harness.log, self.harness.config.clone(), 0);
        let _ = other.handle_loaded(&self.harness.topics, self.harness.now());
        for group in GROUPS {
            let (topics, now) = (&self.harness.topics, self.harness.now());
            let describe = |shard: &mut Shard| {
                let request =
                    DescribeGroupsRequest { groups: vec![group.to_owned()], ..Default::default() };
                let requested = OffsetFetchRequestGroup {
                    group_id: group.to_owned(),
                    topics: None,
                    ..Default::default()
                };
                let offsets = OffsetFetchRequest { groups: vec![requested], ..Default::default() };
                let described = query(shard, topics, now, 6, request.into());
                (described, query(shard, topics, now, 9, offsets.into()))
            };
            let live = describe(&mut self.harness.shard);
            let read = describe(&mut other);
            assert_eq!(live.1, read.1, "offsets of {group}");
            let ResponseBody::DescribeGroups(described) = &live.0 else {
                panic!("unexpected response type")
            };
            let is_settled =
                matches!(described.groups[0].group_state.as_str(), "Stable" | "Empty" | "Dead");
            // An oversized group starts rebalancing as soon as it is loaded.
            let fits = described.groups[0].members.len() <= MAX_SIZE;
            if is_settled && fits && !self.harness.unwritten.contains(group) {
                assert_eq!(live.0, read.0, "group {group}");
            }
        }
    }

    fn end(mut self) {
        self.harness.failures.clear();
        self.harness.set_high_watermark(None);
        for _ in 0..60 {
            self.harness.advance_ms(1000);
            self.process_responses();
        }
        assert!(self.pending.is_empty(), "requests without a response: {:?}", self.pending);
        for group in 0..2 {
            self.take(Step::Read { group });
        }
    }
}

/// Classifies a result. After `NOT_COORDINATOR` the write may exist; after other errors it cannot.
fn outcome(error: i16) -> Outcome {
    match ErrorCode::from_code(error) {
        ErrorCode::None => Outcome::Acknowledged,
        ErrorCode::NotCoordinator => Outcome::Unknown,
        _ => Outcome::Rejected,
    }
}

fn query(
    shard: &mut Shard,
    topics: &TestTopics,
    now: Now,
    version: i16,
    request: RequestBody,
) -> ResponseBody {
    let caller = Caller { client_id: "model".into(), client_host: "/127.0.0.1".into() };
    let output = shard.handle_request(Token(u64::MAX), &caller, version, request, topics, now);
    assert!(output.writes.is_empty());
    output.responses.into_iter().next().expect("a response").response
}

fn run(steps: Vec<Step>) {
    let mut history = History::new();
    for step in steps {
        history.take(step);
    }
    history.end();
}

/// The number of property test cases: `PROPTEST_CASES` if set, otherwise `default`.
fn cases(default: u32) -> u32 {
    let Some(text) = std::env::var_os("PROPTEST_CASES") else { return default };
    let count = text.to_str().and_then(|text| text.parse().ok()).filter(|count| *count > 0);
    count.unwrap_or_else(|| panic!("PROPTEST_CASES must be a positive integer, got {text:?}"))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(300), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn classic_histories_satisfy_the_model(steps in steps()) {
        run(steps);
    }
}

/// A delayed SyncGroup response arrives after the group was deleted and recreated.
#[test]
fn assignment_of_a_deleted_group_does_not_apply_to_its_successor() {
    run(vec![
        Step::Join { client: 3, offer: 0 },
        Step::Pass { ms: 100 },
        Step::HoldWatermark,
        Step::Join { client: 3, offer: 1 },
        Step::Sync { client: 3 },
        Step::Pass { ms: 6000 },
        Step::Delete { group: 0 },
        Step::Join { client: 1, offer: 0 },
    ]);
}

#[test]
fn harness_reaches_delayed_responses_and_failover() {
    let mut history = History::new();
    for _ in 0..3 {
        for client in 0..3 {
            history.take(Step::Join { client, offer: 2 });
        }
        history.take(Step::Pass { ms: 300 });
    }
    for client in 0..3 {
        history.take(Step::Sync { client });
    }
    history.take(Step::Commit { client: 0 });
    history.take(Step::HoldWatermark);
    history.take(Step::Commit { client: 0 });
    history.take(Step::Read { group: 0 });
    assert_eq!(history.pending.len(), 2, "{:?}", history.pending);
    history.take(Step::FailOver);
    history.take(Step::Read { group: 0 });
    assert!(history.clients[..3].iter().all(|client| client.generation >= 1));
    history.end();
}
