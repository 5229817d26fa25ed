//! Replication, loading, pruning and topic deletion, and a user's topic of the same name.

use controller::records::RemoveTopic;
use protocol::TopicPartition;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::initialize_share_group_state_request::{
    InitializeStateData, PartitionData,
};
use protocol::messages::{FetchRequest, FindCoordinatorRequest, InitializeShareGroupStateRequest};

use super::*;
use crate::core::internal_topics::{SHARE_STATE_CONFIGS, partition_of};
use crate::core::partition::Partition;
use crate::handlers::testing::{keyed_batch, log_end, produce, share_version};

const PRUNE_INTERVAL_MS: u64 = 300_000;
/// Every write is a snapshot, and a load reads one record per tick.
const SMALL_STEPS: [(&str, &str); 2] = [
    ("share.coordinator.snapshot.update.records.per.snapshot", "0"),
    ("share.coordinator.load.buffer.size", "1"),
];

/// Sends a fetch from broker 2, which has all records below `offset`.
fn follower_at(broker: &TestBroker, offset: i64) {
    let partition =
        FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = SHARE_STATE_TOPIC.to_owned();
    let topics = vec![FetchTopic { topic, partitions: vec![partition], ..Default::default() }];
    broker.send(12, FetchRequest { replica_id: 2, topics, ..Default::default() });
}

fn state_log(broker: &TestBroker) -> Arc<Partition> {
    broker.core.replicas.partition(&TopicPartition::new(SHARE_STATE_TOPIC, 0), Uuid::ZERO).unwrap()
}

/// Runs two pruning passes, and returns the log start offset.
fn prune(broker: &TestBroker) -> i64 {
    (0..2).for_each(|_| advance(broker, PRUNE_INTERVAL_MS));
    state_log(broker).lock().log.log_start_offset().get()
}

fn reelect(broker: &TestBroker, id: Uuid) {
    broker.elect(id, 0, 2);
    broker.elect(id, 0, 1);
}

fn initialize_request(group: &str, partitions: &[i32]) -> InitializeShareGroupStateRequest {
    let partitions =
        partitions.iter().map(|&partition| PartitionData { partition, ..Default::default() });
    let (topic_id, partitions) = (topic_id(TOPIC), partitions.collect());
    let topics = vec![InitializeStateData { topic_id, partitions, ..Default::default() }];
    InitializeShareGroupStateRequest { group_id: group.into(), topics, ..Default::default() }
}

#[test]
fn each_partition_goes_to_the_coordinator_that_find_coordinator_names() {
    let (broker, _) = broker_with(&[], &[(1, &[1]), (2, &[2])]);
    let results = broker.call(0, initialize_request("g", &[0, 1, 1])).results;
    assert_eq!(results[0].partitions.len(), 2);
    let mut coordinators = Vec::new();
    for result in &results[0].partitions {
        let key = key(result.partition).to_string();
        let coordinator_keys = vec![key.clone(), format!("{key}:")];
        let request =
            FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() };
        let expected = partition_of(&key, 2).unwrap() + 1;
        assert!(
            broker.call(6, request.clone()).coordinators.iter().all(|it| it.node_id == expected)
        );
        let too_old = broker.call(5, request).coordinators[0].error_code;
        assert_eq!(too_old, ErrorCode::InvalidRequest.code());
        coordinators.push((expected, ErrorCode::from_code(result.error_code)));
    }
    coordinators.sort_by_key(|(node, _)| *node);
    assert_eq!(coordinators, [(1, ErrorCode::None), (2, ErrorCode::NotCoordinator)]);
    assert!(broker.call(0, initialize_request("", &[0])).results.is_empty());
}

#[test]
fn no_response_shows_state_before_it_is_replicated() {
    let (broker, _) = broker_with(&[], &[(1, &[1, 2])]);
    let (initialized, summarized) = (initialize(&broker, 0, 7), summary(&broker, 0));
    assert_eq!((initialized.take(), summarized.take(), committed(&broker)), (None, None, vec![]));
    follower_at(&broker, 1);
    assert_eq!(initialized.take(), Some(Ok(())));
    assert_eq!(summarized.take().unwrap().unwrap().start_offset, Offset(7));
    assert_eq!(committed(&broker), [(0, 7)]);
}

#[test]
fn pending_requests_fail_on_a_timeout_and_on_leadership_loss() {
    let (broker, id) = broker_with(&[], &[(1, &[1, 2])]);
    let error_after = |event: &dyn Fn()| {
        let inbox = broker.send(0, initialize_request("g", &[0]));
        assert!(inbox.is_empty());
        event();
        let response =
            crate::handlers::testing::response_of::<InitializeShareGroupStateRequest>(&inbox, 0);
        ErrorCode::from_code(response.results[0].partitions[0].error_code)
    };
    assert_eq!(error_after(&|| advance(&broker, 5000)), ErrorCode::CoordinatorNotAvailable);
    // The retry writes nothing, but still waits for the first attempt's record.
    assert_eq!(error_after(&|| broker.elect(id, 0, 2)), ErrorCode::NotCoordinator);
}

#[test]
fn the_log_is_pruned_below_committed_snapshots_and_loads_from_there() {
    let (broker, id) = broker_with(&SMALL_STEPS, &[(1, &[1, 2])]);
    let _ = (initialize(&broker, 0, 0), write(&broker, 0, 5, 0), write(&broker, 0, 9, 0));
    follower_at(&broker, 2);
    assert_eq!(prune(&broker), 1, "the last snapshot is not committed");
    follower_at(&broker, 3);
    assert_eq!(prune(&broker), 2);
    let stats = broker.core.share_state.stats();
    assert_eq!((stats.share_partitions, stats.records_written, stats.records_pruned), (1, 3, 2));
    reelect(&broker, id);
    assert_eq!(broker.core.share_state.stats().loading_partitions, 1);
    load(&broker);
    assert_eq!(committed(&broker), [(0, 9)]);
}

#[test]
fn a_load_restarts_if_the_log_start_passes_it() {
    let (broker, id) = broker_with(&SMALL_STEPS, &[(1, &[1])]);
    let _ = (initialize(&broker, 0, 0), delete(&broker, 0, 1), initialize(&broker, 1, 4));
    reelect(&broker, id);
    // This replays the first snapshot, but not its tombstone.
    broker.core.share_state.on_tick();
    state_log(&broker).lock().log.increment_log_start(Offset(2)).unwrap();
    load(&broker);
    assert_eq!(committed(&broker), [(1, 4)]);
}

#[test]
fn deleting_a_topic_deletes_its_state_even_without_a_loaded_coordinator() {
    for is_loaded in [true, false] {
        let (broker, id) = broker_with(&[], &[(1, &[1])]);
        let _ = (initialize(&broker, 0, 0), initialize(&broker, 1, 0));
        if !is_loaded {
            reelect(&broker, id);
        }
        broker.apply(&[RemoveTopic { topic_id: Some(topic_id(TOPIC).into()) }.into()]);
        load(&broker);
        assert_eq!((committed(&broker), log_end(&broker, SHARE_STATE_TOPIC, 0)), (vec![], 4));
        assert_eq!(prune(&broker), 4);
        assert_eq!(delete(&broker, 0, 1).take(), Some(Ok(())));
        assert_eq!(write(&broker, 0, 1, 0).take(), Some(Err(ErrorCode::UnknownTopicOrPartition)));
    }
}

#[test]
fn a_users_topic_of_the_same_name_is_left_alone() {
    let broker = TestBroker::new();
    broker.apply(&[share_version(0)]);
    broker.add_topic("t", TOPIC, &[(1, &[1])]);
    broker.add_topic(SHARE_STATE_TOPIC, 1, &[(1, &[1])]);
    let produce_error = || {
        let batch = keyed_batch(&[(b"key", Some(b"value"))]);
        let response = broker.call(9, produce(1, SHARE_STATE_TOPIC, &[(0, batch)]));
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
    };
    let assert_no_coordinator = || {
        load(&broker);
        let results = broker.call(0, initialize_request("g", &[0])).results;
        assert_eq!(results[0].partitions[0].error_code, ErrorCode::NotCoordinator.code());
    };
    assert_no_coordinator();
    assert_eq!(produce_error(), ErrorCode::None);

    broker.apply(&[share_version(1)]);
    assert_eq!(produce_error(), ErrorCode::InvalidTopicException);
    assert_no_coordinator();
    // With the coordinator's configs, its records give the topic away.
    for (key, value) in SHARE_STATE_CONFIGS {
        broker.set_config(2, SHARE_STATE_TOPIC, key, value);
    }
    assert_no_coordinator();
    assert_eq!((prune(&broker), log_end(&broker, SHARE_STATE_TOPIC, 0)), (0, 1));
}
