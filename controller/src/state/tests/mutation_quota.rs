//! `controller_mutation_rate` (KIP-599), with a burst of 22 partitions and a rate of 2 per second.

use protocol::ErrorCode;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
};
use protocol::types::NodeId;

use super::{Cluster, manual_topic};
use crate::records::{ClientQuota, QuotaName};
use crate::state::RequestContext;

const THROTTLED: i16 = 89;

impl Cluster {
    fn limited() -> Cluster {
        let mut cluster = Cluster::of(&[1]);
        cluster.state.emit(ClientQuota {
            user: Some(QuotaName { name: None }),
            key: "controller_mutation_rate".into(),
            value: Some(2.0),
            ..ClientQuota::default()
        });
        let records = cluster.state.take_batch();
        cluster.follow(&records);
        cluster
    }

    /// Creates a topic and returns the error code and throttle time.
    fn create_as(&mut self, user: &str, version: i16, name: &str, partitions: usize) -> (i16, i32) {
        let topics = vec![manual_topic(name, &vec![&[1][..]; partitions], &[])];
        let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
        let response: CreateTopicsResponse = self.send_as(&user_context(user), version, request);
        (response.topics[0].error_code, response.throttle_time_ms)
    }
}

fn user_context(user: &str) -> RequestContext {
    RequestContext { principal: format!("User:{user}"), broker_id: NodeId(1), ..Default::default() }
}

#[test]
fn client_over_quota_is_rejected_with_throttle_time() {
    let mut cluster = Cluster::limited();
    assert_eq!(cluster.create_as("u", 7, "a", 21), (0, 0));
    assert_eq!(cluster.create_as("u", 7, "b", 10), (0, 0), "one token was left");
    assert_eq!(cluster.create_as("u", 7, "c", 1), (THROTTLED, 4500));
    assert_eq!(cluster.create_as("other", 7, "c", 1), (0, 0), "buckets are per user");
    cluster.advance_ms(4500);
    assert_eq!(cluster.create_as("u", 7, "d", 1), (0, 0));
    let own = CreateTopicsRequest {
        topics: vec![manual_topic("own", &[&[1][..]; 100], &[])],
        ..CreateTopicsRequest::default()
    };
    let response = cluster.send(7, own);
    assert_eq!(response.topics[0].error_code, 0, "broker requests are exempt");
}

#[test]
fn old_clients_are_served_then_throttled() {
    let mut cluster = Cluster::limited();
    assert_eq!(cluster.create_as("u", 5, "a", 32), (0, 5000));
    assert_eq!(cluster.create_as("u", 5, "b", 2), (0, 6000));
    assert_eq!(cluster.create_as("u", 6, "c", 1), (THROTTLED, 6000));
}

#[test]
fn added_and_deleted_partitions_are_charged() {
    let mut cluster = Cluster::limited();
    assert_eq!(cluster.create_as("u", 7, "a", 22), (0, 0));
    let more = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: "a".into(),
            count: 23,
            assignments: None,
            ..CreatePartitionsTopic::default()
        }],
        ..CreatePartitionsRequest::default()
    };
    assert_eq!(cluster.send_as(&user_context("u"), 3, more.clone()).results[0].error_code, 0);
    let rejected = cluster.send_as(&user_context("u"), 3, more);
    assert_eq!(
        rejected.results[0].error_code,
        ErrorCode::InvalidPartitions.code(),
        "invalid requests are not charged"
    );
    let delete = DeleteTopicsRequest { topic_names: vec!["a".into()], ..Default::default() };
    let rejected = cluster.send_as(&user_context("u"), 5, delete.clone());
    assert_eq!((rejected.responses[0].error_code, rejected.throttle_time_ms), (THROTTLED, 500));
    let gone = cluster.send_as(&user_context("u"), 4, delete);
    assert_eq!((gone.responses[0].error_code, gone.throttle_time_ms), (0, 12_000));
}
