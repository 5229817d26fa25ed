//! Tests that group requests are validated before the coordinator check, as in Kafka 4.4.0.

use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest, TxnOffsetCommitRequest,
};
use protocol::{ErrorCode, RequestBody};

use crate::core::reply::Outcome;
use crate::handlers::testing::TestBroker;

/// A broker with topic `t`, and `__consumer_offsets` led by `coordinator` if there is one. A local
/// shard stays loading, because the broker is never ticked.
fn broker(coordinator: Option<i32>) -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1])]);
    if let Some(leader) = coordinator {
        broker.add_topic("__consumer_offsets", 2, &[(leader, &[leader])]);
    }
    broker
}

fn errors(broker: &TestBroker, version: i16, request: RequestBody) -> Vec<ErrorCode> {
    let Some(Outcome::Response(response)) = broker.send(version, request).take() else {
        panic!("no response");
    };
    let mut errors = Vec::new();
    response.visit_errors(&mut |code| errors.push(ErrorCode::from_code(code)));
    errors.retain(|error| *error != ErrorCode::None);
    errors
}

#[test]
fn invalid_requests_get_the_same_error_from_every_broker() {
    use ErrorCode::*;
    let partitions = vec![TxnOffsetCommitRequestPartition::default()];
    let topics =
        vec![TxnOffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let group_ids = vec![String::new()];
    let cases: [(i16, RequestBody, ErrorCode); 10] = [
        (5, JoinGroupRequest::default().into(), InvalidGroupId),
        (4, SyncGroupRequest::default().into(), InvalidGroupId),
        (4, HeartbeatRequest::default().into(), InvalidGroupId),
        (4, LeaveGroupRequest::default().into(), InvalidGroupId),
        (0, OffsetDeleteRequest::default().into(), InvalidGroupId),
        (5, TxnOffsetCommitRequest { topics, ..Default::default() }.into(), InvalidGroupId),
        (
            1,
            ConsumerGroupDescribeRequest { group_ids, ..Default::default() }.into(),
            InvalidGroupId,
        ),
        (1, ConsumerGroupHeartbeatRequest::default().into(), InvalidRequest),
        (5, SyncGroupRequest::default().into(), InconsistentGroupProtocol),
        (
            5,
            JoinGroupRequest { group_id: "g".into(), ..Default::default() }.into(),
            InvalidSessionTimeout,
        ),
    ];
    for coordinator in [Option::None, Some(1), Some(2)] {
        let broker = broker(coordinator);
        for (version, request, error) in cases.clone() {
            let api = request.api_key();
            assert_eq!(
                errors(&broker, version, request),
                [error],
                "{api} v{version}, {coordinator:?}"
            );
        }
    }
}

#[test]
fn apis_that_accept_an_empty_group_id_need_the_coordinator() {
    let broker = broker(Some(2));
    let requests: [RequestBody; 3] = [
        OffsetFetchRequest::default().into(),
        DescribeGroupsRequest { groups: vec![String::new()], ..Default::default() }.into(),
        DeleteGroupsRequest { groups_names: vec![String::new()], ..Default::default() }.into(),
    ];
    for request in requests {
        assert_eq!(errors(&broker, 2, request), [ErrorCode::NotCoordinator]);
    }
}
