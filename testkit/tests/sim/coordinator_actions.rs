//! Actions on group and transaction coordinators, and conditions on a group's offsets.

use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, OffsetCommitRequest, SyncGroupRequest,
};
use serde_json::json;
use testkit::model::{ErrorKind, Target};

use crate::actions::Sim;

const UNKNOWN_MEMBER: i16 = ErrorCode::UnknownMemberId.code();
/// No session or rebalance ends by itself during a test.
const LONG_MS: i32 = 600_000;

fn with_group() -> Sim {
    let mut sim = Sim::new();
    sim.ok(json!({ "move-coordinator": { "group": "g" } }));
    sim
}

fn join_request(member_id: &str, instance: Option<&str>) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: LONG_MS,
        rebalance_timeout_ms: LONG_MS,
        member_id: member_id.into(),
        group_instance_id: instance.map(Into::into),
        protocol_type: "test".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "p".into(), ..Default::default() }],
        ..Default::default()
    }
}

impl Sim {
    fn holder(&mut self, role: &str) -> i32 {
        let role: Target = role.parse().unwrap();
        self.0.engine().clone().resolve(&mut self.0.driver(), &role).unwrap()
    }

    fn send<R: protocol::Request>(&mut self, client_id: &str, version: i16, request: R) -> u64 {
        let coordinator = self.holder("coordinator:g");
        self.0.send_as(client_id, coordinator.into(), version, request)
    }

    fn call<R: protocol::Request>(&mut self, version: i16, request: R) -> R::Response {
        let sent = self.send("app", version, request);
        self.0.wait_for_response(sent).unwrap().try_into().unwrap()
    }

    fn joined(&mut self, sent: u64) -> JoinGroupResponse {
        self.0.wait_for_response(sent).unwrap().try_into().unwrap()
    }

    fn sync(&mut self, joined: &JoinGroupResponse) {
        let (generation_id, member_id) = (joined.generation_id, joined.member_id.clone());
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id,
            member_id,
            ..Default::default()
        };
        assert_eq!(self.call(3, request).error_code, 0);
    }

    fn heartbeat(&mut self, joined: &JoinGroupResponse) -> i16 {
        let (generation_id, member_id) = (joined.generation_id, joined.member_id.clone());
        let request = HeartbeatRequest {
            group_id: "g".into(),
            generation_id,
            member_id,
            ..Default::default()
        };
        self.call(3, request).error_code
    }

    /// Sends the heartbeat of a KIP-848 member of topic `t`, and returns the error and new epoch.
    fn consumer_heartbeat(
        &mut self,
        member: &str,
        instance: Option<&str>,
        epoch: i32,
    ) -> (i16, i32) {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch: epoch,
            instance_id: instance.map(Into::into),
            rebalance_timeout_ms: LONG_MS,
            subscribed_topic_names: Some(vec!["t".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let response = self.call(1, request);
        (response.error_code, response.member_epoch)
    }

    fn commit(&mut self, topic: &str, partition_index: i32, committed_offset: i64) {
        let partitions = vec![OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        }];
        let topics =
            vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
        assert_eq!(self.call(8, request).topics[0].partitions[0].error_code, 0);
    }

    fn group_state(&mut self) -> String {
        let request = DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() };
        self.call(5, request).groups.remove(0).group_state
    }

    fn open_transactions(&mut self) -> Vec<String> {
        let open = self.0.engine().clone().open_transactions(&mut self.0.driver()).unwrap();
        open.into_iter().map(|transaction| transaction.id).collect()
    }
}

#[test]
fn expiring_a_classic_member_rebalances_the_rest_and_covers_pending_and_waiting_ones() {
    let mut sim = with_group();
    let first = sim.call(5, join_request("", Some("one")));
    sim.sync(&first);
    let pending = sim.send("slow-app", 5, join_request("", None));
    let pending = sim.joined(pending);
    assert_eq!(pending.error_code, ErrorCode::MemberIdRequired.code());
    let selected = sim.ok(json!({ "expire-member": { "group": "g", "client_id": "slow-app" } }));
    assert_eq!(selected.expired, [pending.member_id.as_str()]);
    assert_eq!(sim.call(5, join_request(&pending.member_id, None)).error_code, UNKNOWN_MEMBER);
    assert_eq!(sim.heartbeat(&first), 0);

    // The second member waits for the first to rejoin, until that one expires.
    let second = sim.send("app", 5, join_request("", Some("two")));
    sim.ok(json!({ "sleep": 50 }));
    sim.ok(json!({ "expire-member": { "group": "g", "member": "one" } }));
    let second = sim.joined(second);
    assert_eq!((second.error_code, second.members.len()), (0, 1));
    assert_eq!(sim.heartbeat(&first), UNKNOWN_MEMBER);
    sim.sync(&second);

    // A session timer spares a member whose JoinGroup is waiting, but the action does not.
    sim.send("slow-app", 5, join_request("", None));
    sim.ok(json!({ "sleep": 50 }));
    let waiting = sim.send("app", 5, join_request(&second.member_id, Some("two")));
    sim.ok(json!({ "sleep": 50 }));
    assert_eq!(sim.ok(json!({ "expire-member": { "group": "g" } })).expired.len(), 2);
    assert_eq!(sim.joined(waiting).error_code, UNKNOWN_MEMBER);
    sim.ok(json!({ "kill": "coordinator:g" }));
    assert!(sim.ok(json!({ "expire-member": { "group": "g" } })).expired.is_empty());
    assert_eq!(sim.group_state(), "Empty");
}

#[test]
fn expiring_kip848_members_waits_for_the_next_coordinator() {
    let mut sim = with_group();
    let members = [("a", None), ("b", Some("static")), ("c", None)];
    let epochs = members.map(|(id, instance)| sim.consumer_heartbeat(id, instance, 0).1);
    let selected = sim.ok(json!({ "expire-member": { "group": "g", "member": "static" } }));
    assert_eq!(selected.expired, ["b"]);
    assert_eq!(sim.consumer_heartbeat("b", Some("static"), epochs[1]).0, UNKNOWN_MEMBER);
    assert_eq!(sim.consumer_heartbeat("c", None, epochs[2]).0, 0);
    let old = sim.ok(json!({ "kill": "coordinator:g" })).node;
    let rest = sim.ok(json!({ "expire-member": { "group": "g" } }));
    assert!(rest.expired == ["a", "c"] && rest.node != old, "{rest:?}");
    assert_eq!(sim.consumer_heartbeat("a", None, epochs[0]).0, UNKNOWN_MEMBER);
}

#[test]
fn an_expired_transaction_is_aborted_and_its_producer_fenced_also_after_a_move() {
    let mut sim = Sim::new();
    let expire = json!({ "expire-transaction": { "transaction": "tx" } });
    assert!(sim.ok(expire.clone()).expired.is_empty());
    for id in ["tx", "other"] {
        sim.ok(json!({ "produce": { "topic": "t", "transaction": id, "values": [id] } }));
    }
    let old = sim.holder("transaction-coordinator:tx");
    let new = sim.ok(json!({ "move-coordinator": { "transaction": "tx" } })).node;
    assert!(new != Some(old) && new == Some(sim.holder("transaction-coordinator:tx")));
    assert_eq!(sim.open_transactions(), ["other", "tx"]);

    let expired = sim.ok(expire.clone());
    assert_eq!((expired.expired, expired.warning), (vec!["tx".to_owned()], None));
    assert_eq!(sim.open_transactions(), ["other"]);
    assert!(sim.ok(expire).expired.is_empty());
    sim.fails(
        json!({ "commit": { "transaction": "tx" } }),
        ErrorKind::WrongState,
        "PRODUCER_FENCED",
    );
    sim.ok(json!({ "commit": { "transaction": "other" } }));
    sim.ok(json!({ "wait": { "topic": "t", "read_committed": true, "values": ["other"] } }));
}

#[test]
fn offsets_expire_unless_a_member_subscribes_to_their_topic() {
    let mut sim = with_group();
    sim.ok(json!({ "create-topic": { "topic": "u" } }));
    sim.commit("t", 0, 1);
    sim.commit("u", 0, 2);
    sim.consumer_heartbeat("a", None, 0);
    let expire = json!({ "expire-offsets": { "group": "g" } });
    let partial = sim.ok(expire.clone());
    assert!(partial.expired == ["u-0"] && partial.warning.unwrap().contains("[t-0]"));
    sim.fails(expire.clone(), ErrorKind::WrongState, "use expire-member");
    sim.ok(json!({ "expect": { "topic": "t", "group": "g", "committed": 1 } }));
    sim.ok(json!({ "expire-member": { "group": "g" } }));
    assert_eq!(sim.ok(expire.clone()).expired, ["t-0"]);
    assert_eq!(sim.group_state(), "Dead");
    sim.ok(json!({ "move-coordinator": { "group": "g" } }));
    sim.ok(json!({ "expect": { "topic": "t", "group": "g", "committed": -1 } }));
    assert!(sim.ok(expire).expired.is_empty());
}

#[test]
fn lag_covers_every_partition_and_read_committed_ignores_markers() {
    let mut sim = with_group();
    let failed = ErrorKind::ExpectationFailed;
    sim.ok(json!({ "create-topic": { "topic": "u", "partitions": 2 } }));
    sim.ok(json!({ "produce": { "topic": "u", "partition": 1, "values": ["a", "b"] } }));
    sim.ok(json!({ "produce": { "topic": "t", "transaction": "tx", "values": ["c"] } }));
    sim.ok(json!({ "commit": { "transaction": "tx" } }));
    sim.ok(json!({ "wait": { "topic": "t", "min_high_watermark": 2 } }));
    sim.ok(json!({ "expect": { "topic": "t", "min_high_watermark": 1 } }));
    sim.fails(json!({ "expect": { "topic": "t", "min_high_watermark": 3 } }), failed, "actual 2");
    sim.fails(json!({ "expect": { "group": "g", "lag": 0 } }), failed, "has committed no offset");
    sim.commit("u", 0, 0);
    sim.commit("t", 0, 1);
    sim.ok(json!({ "expect": { "group": "g", "lag": 3 } }));
    sim.ok(json!({ "expect": { "group": "g", "topic": "t", "lag": 0, "read_committed": true } }));
    sim.fails(
        json!({ "expect": { "group": "g", "lag": 0, "read_committed": true } }),
        failed,
        "at least 1",
    );
    sim.commit("u", 1, 1);
    sim.ok(json!({ "expect": { "group": "g", "topic": "u", "partition": 1, "committed": 1, "lag": 1 } }));
    let wrong = json!({ "expect": { "group": "g", "topic": "t", "committed": 0 } });
    sim.fails(wrong, failed, "committed of group g: expected 0, actual 1");
}
