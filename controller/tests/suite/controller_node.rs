//! Three controllers on one thread. Replies wait for commit (Q07), and a new leader starts from the
//! committed image (Q01).

mod retries;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use controller::node::{
    CallOutcome, ControllerEndpoint, ControllerNode, MetadataRead, NodeConfig, ReplyToken,
};
use controller::quorum::{MemoryQuorumStorage, QuorumConfig, QuorumStorage};
use controller::records::MetadataSnapshot;
use controller::state::{ControllerConfig, RequestContext};
use controller::voters::VoterEndpoint;
use controller::{ClusterImage, ImageDelta};
use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{
    AddRaftVoterRequest, BrokerRegistrationRequest, DescribeQuorumRequest, RemoveRaftVoterRequest,
    RequestBody, ResponseBody, UnregisterControllerRequest,
};
use protocol::{ErrorCode, NodeId, Offset, Uuid};
use replication::time::{Instant, Now};

use crate::effects::RecordedEffects;

const CLUSTER: &str = "node-test";

struct Controllers {
    nodes: BTreeMap<NodeId, ControllerNode<MemoryQuorumStorage>>,
    in_transit: VecDeque<(NodeId, NodeId, Bytes)>,
    replies: BTreeMap<u64, CallOutcome>,
    partitioned: Vec<NodeId>,
    now: Instant,
    tokens: u64,
}

impl Controllers {
    fn start(count: i32) -> Self {
        Self::start_as(count, false)
    }

    /// Starts a dynamic or static quorum.
    fn start_as(count: i32, is_dynamic: bool) -> Self {
        let mut controllers = Self {
            nodes: BTreeMap::new(),
            in_transit: VecDeque::new(),
            replies: BTreeMap::new(),
            partitioned: Vec::new(),
            now: Instant::ZERO,
            tokens: 0,
        };
        for id in 1..=count {
            let storage = MemoryQuorumStorage::default();
            let mut config = config(id, count);
            if is_dynamic {
                config.quorum.is_dynamic = true;
                config.quorum.directory_id = Uuid([id as u8; 16]);
            }
            let node = ControllerNode::new(config, storage, controllers.clocks());
            controllers.nodes.insert(NodeId(id), node.expect("starts"));
        }
        controllers
    }

    fn clocks(&self) -> Now {
        Now { monotonic: self.now, wall_clock_ms: 5_000_000 + self.now.0.as_millis() as i64 }
    }

    fn drain(&mut self, id: NodeId) {
        let now = self.clocks();
        let mut effects = RecordedEffects::default();
        self.nodes.get_mut(&id).expect("runs").drain_into(now, &mut effects).expect("no failure");
        self.in_transit.extend(effects.messages.into_iter().map(|(to, message)| (id, to, message)));
        for (token, reply) in effects.replies {
            assert!(self.replies.insert(token.0, reply).is_none(), "one reply per request");
        }
    }

    fn step(&mut self) {
        self.now = self.now + Duration::from_millis(10);
        let now = self.clocks();
        for (from, to, message) in std::mem::take(&mut self.in_transit) {
            if self.partitioned.contains(&from) || self.partitioned.contains(&to) {
                continue;
            }
            // A newly added voter may not be running.
            let Some(node) = self.nodes.get_mut(&to) else { continue };
            node.on_raft_message(message, now).expect("correct");
            self.drain(to);
        }
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.nodes.get_mut(&id).expect("runs").on_tick(now);
            self.drain(id);
        }
    }

    fn run_until(&mut self, done: impl Fn(&Self) -> bool) -> bool {
        for _ in 0..1000 {
            if done(self) {
                return true;
            }
            self.step();
        }
        false
    }

    fn active(&self) -> Option<NodeId> {
        self.nodes.iter().find(|(_, node)| node.is_active()).map(|(id, _)| *id)
    }

    fn become_active(&mut self) -> NodeId {
        assert!(self.run_until(|all| {
            all.active().is_some_and(|id| all.nodes[&id].image().cluster_id() == CLUSTER)
        }));
        self.active().expect("one is active")
    }

    fn send(&mut self, id: NodeId, version: i16, body: impl Into<RequestBody>) -> u64 {
        self.tokens += 1;
        let now = self.clocks();
        let token = ReplyToken(self.tokens);
        let context = RequestContext::default();
        let node = self.nodes.get_mut(&id).expect("runs");
        node.on_request(&context, version, &body.into(), token, now);
        self.drain(id);
        self.tokens
    }

    fn response(&mut self, token: u64) -> ResponseBody {
        assert!(self.run_until(|all| all.replies.contains_key(&token)), "a reply");
        match self.replies.remove(&token) {
            Some(CallOutcome::Response(body)) => body,
            other => panic!("expected a response: {other:?}"),
        }
    }
}

fn config(id: i32, count: i32) -> NodeConfig {
    let mut quorum = QuorumConfig::new(NodeId(id), (1..=count).map(NodeId).collect());
    quorum.election_timeout = Duration::from_millis(200);
    quorum.fetch_timeout = Duration::from_millis(400);
    quorum.seed = 9;
    let endpoints = (1..=count).map(|id| ControllerEndpoint {
        node_id: NodeId(id),
        endpoint: VoterEndpoint {
            listener: "CONTROLLER".into(),
            host: format!("host{id}"),
            port: 9093,
        },
    });
    NodeConfig {
        endpoints: endpoints.collect(),
        ..NodeConfig::new(quorum, ControllerConfig::new(CLUSTER, NodeId(id), 9))
    }
}

fn registration(broker: i32) -> BrokerRegistrationRequest {
    BrokerRegistrationRequest {
        broker_id: broker,
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid([broker as u8; 16]),
        ..Default::default()
    }
}

#[test]
fn reply_waits_for_majority() {
    let mut all = Controllers::start(3);
    let leader = all.become_active();
    let token = all.send(leader, 4, registration(7));
    assert!(!all.replies.contains_key(&token), "only the leader has the record");
    assert!(all.nodes[&leader].image().broker(NodeId(7)).is_none());
    let ResponseBody::BrokerRegistration(response) = all.response(token) else {
        panic!("wrong api")
    };
    assert_eq!(response.error_code, 0);
    let registered = all.nodes[&leader].image().broker(NodeId(7)).expect("committed");
    assert_eq!(registered.epoch.get(), response.broker_epoch);
    assert_eq!(all.nodes[&leader].image().offset(), Offset(response.broker_epoch), "C02");
}

#[test]
fn read_waits_for_observed_records_to_commit() {
    let mut all = Controllers::start(3);
    let leader = all.become_active();
    let first = all.send(leader, 4, registration(7));
    // A retry writes nothing but returns the epoch from the first request.
    let second = all.send(leader, 4, registration(7));
    assert!(all.replies.is_empty());
    let (first, second) = (all.response(first), all.response(second));
    assert_eq!(first, second);
    let third = all.send(leader, 4, registration(7));
    assert!(all.replies.contains_key(&third), "nothing to wait for");
}

#[test]
fn partitioned_leader_returns_not_controller() {
    let mut all = Controllers::start(3);
    let old = all.become_active();
    all.partitioned.push(old);
    let decided = all.send(old, 4, registration(7));
    for _ in 0..41 {
        all.step();
    }
    // The lease has expired, even if the leader has not resigned yet (Q03).
    let read = all.send(old, 4, registration(7));
    assert!(matches!(all.replies.get(&read), Some(CallOutcome::NotController { .. })));
    assert!(all.run_until(|all| all.replies.contains_key(&decided)));
    assert!(matches!(all.replies.get(&decided), Some(CallOutcome::NotController { .. })));
    // The new leader starts from committed state, which lacks the lost registration.
    let follows =
        |all: &Controllers| all.nodes.iter().any(|(id, node)| *id != old && node.is_active());
    assert!(all.run_until(follows));
    let new = *all.nodes.iter().find(|(id, node)| **id != old && node.is_active()).expect("one").0;
    assert!(all.nodes[&new].image().broker(NodeId(7)).is_none());
    // The broker retries on the new leader (Q07), and the old leader catches up.
    let again = all.send(new, 4, registration(7));
    all.response(again);
    all.partitioned.clear();
    assert!(all.run_until(|all| all.nodes[&old].image() == all.nodes[&new].image()));
    assert!(all.nodes[&old].image().broker(NodeId(7)).is_some());
}

#[test]
fn follower_redirects_to_leader() {
    let mut all = Controllers::start(3);
    let leader = all.become_active();
    let follower = *all.nodes.keys().find(|id| **id != leader).expect("another");
    let token = all.send(follower, 4, registration(7));
    let Some(CallOutcome::NotController { leader: named, .. }) = all.replies.get(&token) else {
        panic!("{:?}", all.replies)
    };
    assert_eq!(*named, Some(leader));
}

#[test]
fn every_controller_reaches_the_same_image_and_readers_can_follow_any_of_them() {
    let mut all = Controllers::start(3);
    let leader = all.become_active();
    for broker in 10..30 {
        let token = all.send(leader, 4, registration(broker));
        all.response(token);
    }
    let reached = |all: &Controllers| {
        all.nodes.values().all(|node| node.image() == all.nodes[&leader].image())
    };
    assert!(all.run_until(reached));
    for node in all.nodes.values() {
        let mut image = match node.read_metadata(Offset(0), 100).expect("readable") {
            MetadataRead::Snapshot { data, .. } => {
                let snapshot = MetadataSnapshot::from_bytes(&data).expect("a snapshot");
                ClusterImage::from_snapshot(&snapshot).expect("valid")
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(&image, node.image());
        // Also rebuild the image from batches alone.
        image = ClusterImage::default();
        while image.offset() < node.image().offset() {
            let from = image.offset().next().max(Offset(1));
            let read = node.read_metadata(from, 100).expect("readable");
            let MetadataRead::Batches(batches) = read else { panic!("the log is not compacted") };
            assert!(!batches.is_empty());
            for batch in batches {
                let records = controller::records::decode_batch(&batch.data).expect("records");
                let (offset, epoch) = (Offset(batch.index as i64), (batch.term as i32).into());
                image
                    .apply_batch(offset, epoch, &records, &mut ImageDelta::default())
                    .expect("applies");
            }
        }
        assert_eq!(&image, node.image());
    }
}

#[test]
fn a_controller_restarts_from_its_snapshot_and_log() {
    let mut config = config(1, 1);
    config.snapshot_batches = 10;
    config.kept_batches = 2;
    let now = |ms| Now { monotonic: Instant(Duration::from_millis(ms)), wall_clock_ms: 0 };
    let storage = MemoryQuorumStorage::default();
    let mut node = ControllerNode::new(config.clone(), storage, now(0)).expect("starts");
    let mut effects = RecordedEffects::default();
    node.on_tick(now(1));
    node.drain_into(now(1), &mut effects).expect("works");
    assert!(node.is_active(), "a single controller is active at once");
    for broker in 0..35 {
        let body = registration(broker).into();
        node.on_request(&RequestContext::default(), 4, &body, ReplyToken(broker as u64), now(2));
        node.drain_into(now(2), &mut effects).expect("works");
    }
    assert_eq!(effects.replies.len(), 35);
    let image = node.image().clone();
    let storage = node.into_storage();
    assert!(storage.snapshot_position().0 >= 30 && storage.first_index() > 20);
    let mut node = ControllerNode::new(config, storage, now(0)).expect("starts again");
    node.on_tick(now(1));
    node.drain_into(now(1), &mut RecordedEffects::default()).expect("works");
    assert!(node.image().brokers().eq(image.brokers()), "nothing is lost");
    assert!(node.is_active());
    let old = node.read_metadata(Offset(3), 100).expect("readable");
    assert!(matches!(old, MetadataRead::Snapshot { .. }), "the log is compacted");
}

/// Configures a dynamic quorum member with the given directory id.
fn dynamic(mut config: NodeConfig, directory: u8) -> NodeConfig {
    config.quorum.is_dynamic = true;
    config.quorum.directory_id = Uuid([directory; 16]);
    config
}

/// KIP-853 upgrade: existing snapshots have no voters and the log is compacted.
#[test]
fn formerly_static_quorum_accepts_new_controller() {
    let mut all = Controllers::start(1);
    let mut config = config(1, 1);
    (config.snapshot_batches, config.kept_batches) = (10, 2);
    let restart = |all: &mut Controllers, config: NodeConfig| {
        let storage = all.nodes.remove(&NodeId(1)).expect("runs").into_storage();
        let node = ControllerNode::new(config, storage, all.clocks()).expect("starts");
        all.nodes.insert(NodeId(1), node);
        all.become_active()
    };
    let leader = restart(&mut all, config.clone());
    for broker in 0..35 {
        let token = all.send(leader, 4, registration(broker));
        all.response(token);
    }
    config.snapshot_batches = 1000;
    restart(&mut all, dynamic(config.clone(), 1));
    assert!(all.run_until(|all| !all.nodes[&leader].image().voters().is_empty()));
    config.quorum = QuorumConfig { voters: Vec::new(), node_id: NodeId(2), ..config.quorum };
    let storage = MemoryQuorumStorage::default();
    let learner = ControllerNode::new(dynamic(config, 2), storage, all.clocks());
    all.nodes.insert(NodeId(2), learner.expect("starts"));
    let token = all.send(leader, 0, add(CLUSTER, 2, 2, Some("CONTROLLER")));
    let ResponseBody::AddRaftVoter(response) = all.response(token) else { panic!("wrong api") };
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    assert!(all.run_until(|all| all.nodes[&NodeId(2)].status().is_voter));
}

/// Losing voter status makes brokers read from another controller.
#[test]
fn controller_with_replaced_disk_is_not_a_voter() {
    let mut all = Controllers::start_as(3, true);
    let leader = all.become_active();
    let know_all = |all: &Controllers| all.nodes.values().all(|n| !n.image().voters().is_empty());
    assert!(all.run_until(know_all));
    let replaced = NodeId(if leader == NodeId(1) { 2 } else { 1 });
    assert!(all.nodes[&replaced].status().is_voter);
    let config = dynamic(config(replaced.get(), 3), 9);
    let node = ControllerNode::new(config, MemoryQuorumStorage::default(), all.clocks());
    all.nodes.insert(replaced, node.expect("starts"));
    assert!(all.run_until(|all| !all.nodes[&replaced].status().is_voter));
}

#[test]
fn describe_quorum_lists_voters_and_observers() {
    let mut all = Controllers::start(3);
    let leader = all.become_active();
    all.run_until(|_| false);
    let now = all.clocks();
    let end = all.nodes[&leader].image().offset().next();
    let node = all.nodes.get_mut(&leader).expect("runs");
    node.on_observer(NodeId(55), end, now);
    node.on_observer(NodeId(1), end, now);
    let topic = |name: &str| TopicData {
        topic_name: name.into(),
        partitions: vec![PartitionData::default()],
        ..Default::default()
    };
    let mut send = |topics: Vec<TopicData>| {
        let token = all.send(leader, 2, DescribeQuorumRequest { topics, ..Default::default() });
        let ResponseBody::DescribeQuorum(response) = all.response(token) else {
            panic!("wrong api")
        };
        response
    };
    let response = send(vec![topic("__cluster_metadata")]);
    assert_eq!(response.nodes.len(), 3);
    let quorum = &response.topics[0].partitions[0];
    assert_eq!((quorum.error_code, quorum.leader_id), (0, leader.get()));
    assert_eq!(quorum.high_watermark, end.get());
    assert_eq!(quorum.current_voters.len(), 3);
    for voter in &quorum.current_voters {
        assert_eq!(voter.log_end_offset, end.get(), "voter {}", voter.replica_id);
        assert!(voter.last_caught_up_timestamp > 5_000_000);
    }
    let observers: Vec<_> =
        quorum.observers.iter().map(|o| (o.replica_id, o.log_end_offset)).collect();
    assert_eq!(observers, [(55, end.get())], "voters are not listed as observers");
    // As in Kafka, requesting anything besides the metadata partition fails every partition.
    let mut two = topic("__cluster_metadata");
    two.partitions.push(PartitionData { partition_index: 1, ..Default::default() });
    for topics in [vec![topic("__cluster_metadata"), topic("other")], vec![two], vec![]] {
        let response = send(topics);
        let mut reported = response.topics.iter().flat_map(|topic| &topic.partitions);
        assert!(
            reported
                .all(|reported| reported.error_code == ErrorCode::UnknownTopicOrPartition.code())
        );
        assert!(response.nodes.is_empty());
    }
}

fn add(cluster: &str, voter_id: i32, directory: u8, listener: Option<&str>) -> RequestBody {
    let named = |name: &str| Listener {
        name: name.into(),
        host: "127.0.0.1".into(),
        port: 39193,
        ..Default::default()
    };
    let request = AddRaftVoterRequest {
        cluster_id: Some(cluster.into()),
        timeout_ms: 3000,
        voter_id,
        voter_directory_id: Uuid([directory; 16]),
        listeners: listener.map(named).into_iter().collect(),
        ..Default::default()
    };
    request.into()
}

fn remove(cluster: &str, voter_id: i32, directory: u8) -> RequestBody {
    let request = RemoveRaftVoterRequest {
        cluster_id: Some(cluster.into()),
        voter_id,
        voter_directory_id: Uuid([directory; 16]),
        ..Default::default()
    };
    request.into()
}

/// KIP-853 error codes, recorded from Kafka 4.4.0 with single-voter dynamic and static quorums.
#[test]
fn removed_controller_stays_registered_until_it_is_unregistered() {
    let mut all = Controllers::start_as(3, true);
    let active = all.become_active();
    assert!(all.run_until(|all| !all.nodes[&active].image().voters().is_empty()));
    let unregister = |all: &mut Controllers, controller_id| {
        let request = UnregisterControllerRequest { controller_id, ..Default::default() };
        let token = all.send(active, 0, request);
        let ResponseBody::UnregisterController(response) = all.response(token) else { panic!() };
        ErrorCode::from_code(response.error_code)
    };
    let other = active.get() % 3 + 1;
    assert_eq!(unregister(&mut all, active.get()), ErrorCode::InvalidRequest);
    for unknown in [9, -1, -2] {
        assert_eq!(unregister(&mut all, unknown), ErrorCode::ControllerIdNotRegistered);
    }
    assert_eq!(unregister(&mut all, other), ErrorCode::None);
    let token = all.send(active, 0, remove(CLUSTER, other, other as u8));
    all.response(token);
    let image = all.nodes[&active].image();
    assert_eq!(ClusterImage::from_snapshot(&image.to_snapshot()).expect("restores"), *image);
    assert_eq!(unregister(&mut all, other), ErrorCode::None);
    assert_eq!(unregister(&mut all, other), ErrorCode::ControllerIdNotRegistered);
}

#[test]
fn invalid_voter_changes_return_kafka_errors() {
    let listener = Some("CONTROLLER");
    let cases = [
        ("another cluster", add("other", 4, 9, listener), 104, 104),
        ("no directory", add(CLUSTER, 4, 0, listener), 42, 42),
        ("no id", add(CLUSTER, -1, 9, listener), 42, 42),
        ("no listener", add(CLUSTER, 4, 9, None), 42, 42),
        ("a listener that the others do not have", add(CLUSTER, 4, 9, Some("X")), 42, 42),
        ("existing voter", add(CLUSTER, 1, 1, listener), 126, 35),
        ("a voter with another directory", add(CLUSTER, 1, 9, listener), 126, 35),
        ("unreachable node", add(CLUSTER, 4, 9, listener), 7, 35),
        ("removal in another cluster", remove("other", 1, 1), 104, 104),
        ("removal without a directory", remove(CLUSTER, 1, 0), 42, 42),
        ("removal without an id", remove(CLUSTER, -1, 9), 42, 42),
        ("removal of an unknown node", remove(CLUSTER, 5, 9), 127, 35),
        ("removal of another directory", remove(CLUSTER, 1, 9), 127, 35),
        ("removal of the last voter", remove(CLUSTER, 1, 1), 127, 35),
    ];
    for is_dynamic in [true, false] {
        let mut all = Controllers::start_as(1, is_dynamic);
        let leader = all.become_active();
        all.run_until(|_| false);
        for (what, request, dynamic_code, static_code) in &cases {
            let token = all.send(leader, 0, request.clone());
            let code = match all.response(token) {
                ResponseBody::AddRaftVoter(response) => response.error_code,
                ResponseBody::RemoveRaftVoter(response) => response.error_code,
                other => panic!("{other:?}"),
            };
            let expected = if is_dynamic { *dynamic_code } else { *static_code };
            assert_eq!(code, expected, "{what}, dynamic: {is_dynamic}");
        }
        let members = all.nodes[&leader].image().voters().members().count();
        assert_eq!(members, usize::from(is_dynamic), "the timed-out learner is removed");
    }
}
