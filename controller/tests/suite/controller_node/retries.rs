//! A retry gets the response to the attempt that took effect, from any later leader.

use controller::internal::{RequestId, on_attempt};
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterUserScramCredentialsRequest, BrokerHeartbeatRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, UnregisterBrokerRequest,
};

use super::*;

/// A request and its version.
type Versioned = (i16, RequestBody);

impl Controllers {
    fn attempt(&mut self, id: u128, (version, body): &Versioned) -> u64 {
        let leader = self.become_active();
        self.tokens += 1;
        let (token, now, context) =
            (ReplyToken(self.tokens), self.clocks(), RequestContext::default());
        let node = self.nodes.get_mut(&leader).expect("runs");
        on_attempt(node, Some(RequestId(id)), &context, *version, body, token, now);
        self.drain(leader);
        self.tokens
    }

    /// The response to one attempt, as the client receives it.
    fn encoded_response(&mut self, id: u128, request: &Versioned) -> Bytes {
        let token = self.attempt(id, request);
        self.response(token).to_bytes(request.0).expect("encodes")
    }

    fn join(&mut self, broker_id: i32) {
        let leader = self.become_active();
        let token = self.send(leader, 4, registration(broker_id));
        let ResponseBody::BrokerRegistration(registered) = self.response(token) else {
            panic!("wrong api")
        };
        let broker_epoch = registered.broker_epoch;
        let heartbeat = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            current_metadata_offset: broker_epoch,
            ..Default::default()
        };
        let token = self.send(leader, 1, heartbeat);
        self.response(token);
    }

    /// Isolates the active controller until another has replaced it.
    fn fail_over(&mut self) {
        let old = self.become_active();
        self.partitioned.push(old);
        assert!(self.run_until(|all| !all.nodes[&old].is_active() && all.active().is_some()));
        self.partitioned.clear();
    }

    /// Checks that `request` is not idempotent, and that its retries get the first response anyway.
    fn assert_replayed(&mut self, id: u128, request: &Versioned) {
        let api = request.1.api_key();
        let first = self.encoded_response(id, request);
        assert_eq!(self.encoded_response(id, request), first, "{api:?}");
        self.fail_over();
        assert_eq!(self.encoded_response(id, request), first, "{api:?} after a failover");
        assert_ne!(self.encoded_response(!id, request), first, "{api:?} as a new request");
    }
}

fn create_topic() -> Versioned {
    let assignments =
        vec![CreatableReplicaAssignment { broker_ids: vec![7], ..Default::default() }];
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    (7, CreateTopicsRequest { topics: vec![topic], ..Default::default() }.into())
}

fn reassign(replicas: Option<Vec<i32>>) -> Versioned {
    let partitions = vec![ReassignablePartition { replicas, ..Default::default() }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions, ..Default::default() }];
    (0, AlterPartitionReassignmentsRequest { topics, ..Default::default() }.into())
}

fn has_topic(all: &Controllers) -> bool {
    all.nodes[&all.active().expect("a leader")].image().topic_by_name("t").is_some()
}

#[test]
fn a_retry_gets_the_first_response_also_after_a_failover() {
    let mut all = Controllers::start(3);
    all.join(7);
    all.join(8);
    all.assert_replayed(1, &create_topic());
    let topics = vec![CreatePartitionsTopic {
        name: "t".into(),
        count: 2,
        assignments: None,
        ..Default::default()
    }];
    all.assert_replayed(2, &(3, CreatePartitionsRequest { topics, ..Default::default() }.into()));
    all.encoded_response(3, &reassign(Some(vec![8])));
    all.assert_replayed(4, &reassign(None));
    let topic_names = vec!["t".into()];
    all.assert_replayed(5, &(5, DeleteTopicsRequest { topic_names, ..Default::default() }.into()));
    all.assert_replayed(
        6,
        &(0, UnregisterBrokerRequest { broker_id: 8, ..Default::default() }.into()),
    );

    let upsertions = vec![ScramCredentialUpsertion {
        name: "u".into(),
        mechanism: 1,
        iterations: 4096,
        salt: vec![1; 16].into(),
        salted_password: vec![2; 32].into(),
        ..Default::default()
    }];
    all.encoded_response(
        7,
        &(0, AlterUserScramCredentialsRequest { upsertions, ..Default::default() }.into()),
    );
    let deletions =
        vec![ScramCredentialDeletion { name: "u".into(), mechanism: 1, ..Default::default() }];
    all.assert_replayed(
        8,
        &(0, AlterUserScramCredentialsRequest { deletions, ..Default::default() }.into()),
    );

    all.encoded_response(1, &create_topic());
    assert!(!has_topic(&all), "a late attempt must not create the deleted topic again");
}

#[test]
fn a_retry_waits_for_the_commit_of_the_first_attempt() {
    let mut all = Controllers::start(3);
    all.join(7);
    let tokens = [all.attempt(1, &create_topic()), all.attempt(1, &create_topic())];
    assert!(all.replies.is_empty());
    let [first, retry] = tokens.map(|token| all.response(token).to_bytes(7).expect("encodes"));
    assert_eq!(first, retry);
}

#[test]
fn a_retry_takes_effect_if_the_first_attempt_was_lost() {
    let mut all = Controllers::start(3);
    all.join(7);
    let old = all.become_active();
    all.attempt(1, &create_topic());
    // The controller that made the lost proposal must not remember it when it leads again.
    let leads_again = (0..50).any(|_| {
        all.fail_over();
        (0..20).for_each(|_| all.step());
        all.active() == Some(old)
    });
    assert!(leads_again);
    assert!(!has_topic(&all));
    all.encoded_response(1, &create_topic());
    assert!(has_topic(&all));
}

#[test]
fn receipts_survive_a_restart_from_a_snapshot() {
    let mut all = Controllers::start(1);
    let restart = |all: &mut Controllers| {
        let storage = all.nodes.remove(&NodeId(1)).expect("runs").into_storage();
        let config = NodeConfig { snapshot_batches: 1, kept_batches: 0, ..config(1, 1) };
        let node = ControllerNode::new(config, storage, all.clocks()).expect("starts");
        all.nodes.insert(NodeId(1), node);
    };
    restart(&mut all);
    all.join(7);
    let first = all.encoded_response(1, &create_topic());
    restart(&mut all);
    assert!(all.nodes[&NodeId(1)].image().topic_by_name("t").is_some(), "in the snapshot");
    assert_eq!(all.encoded_response(1, &create_topic()), first);
}

#[test]
fn voter_changes_are_replayed_unless_the_addition_failed() {
    let mut all = Controllers::start_as(3, true);
    let leader = all.become_active();
    assert!(all.run_until(|all| !all.nodes[&leader].image().voters().is_empty()));
    let addition = (0, add(CLUSTER, 4, 4, Some("CONTROLLER")));
    for _ in 0..2 {
        let token = all.attempt(1, &addition);
        let ResponseBody::AddRaftVoter(response) = all.response(token) else { panic!("wrong api") };
        assert_eq!(response.error_code, ErrorCode::RequestTimedOut.code(), "node 4 is not running");
    }
    let mut joining = dynamic(config(4, 3), 4);
    joining.quorum.voters.clear();
    let node = ControllerNode::new(joining, MemoryQuorumStorage::default(), all.clocks());
    all.nodes.insert(NodeId(4), node.expect("starts"));
    all.assert_replayed(1, &addition);
    let removed = if all.become_active() == NodeId(4) { 3 } else { 4 };
    all.assert_replayed(2, &(0, remove(CLUSTER, removed, removed as u8)));
    let unregister = UnregisterControllerRequest { controller_id: removed, ..Default::default() };
    all.assert_replayed(3, &(0, unregister.into()));
}
