//! Tests of each effect on one broker. `every_api` covers the error fields, and the other
//! modules one effect each.

mod every_api;
mod pause;
mod versions;

use std::collections::BTreeMap;

use parking_lot::Mutex;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{
    DescribeTopicPartitionsRequest, FetchRequest, FetchResponse, MetadataRequest, ProduceRequest,
};
use protocol::{ApiKey, Uuid};

use super::*;
use crate::core::client_faults::rule::{Rule, RuleSet};
use crate::core::client_faults::{Arbiter, Verdict, is_internal_client};
use crate::handlers::testing::{TestBroker, keyed_batch, log_end, produce, response_of};

const ERROR: i16 = ErrorCode::PolicyViolation.code();
const SECOND: Duration = Duration::from_secs(1);

/// Lets each fault hit `limit` times.
pub(in crate::handlers) struct Counter {
    limit: u64,
    hits: Mutex<BTreeMap<u64, u64>>,
}

impl Arbiter for Counter {
    fn claim(&self, id: u64, reply: Box<dyn FnOnce(Verdict) + Send>) {
        let hits = *self.hits.lock().entry(id).and_modify(|hits| *hits += 1).or_insert(1);
        reply(Verdict { is_hit: hits <= self.limit, is_exhausted: hits >= self.limit });
    }
}

impl Counter {
    pub(in crate::handlers) fn total(&self) -> u64 {
        self.hits.lock().values().sum()
    }
}

/// Replaces the broker's faults.
pub(in crate::handlers) fn inject(
    broker: &TestBroker,
    limit: u64,
    faults: &[(Filter, Effect)],
) -> Arc<Counter> {
    let counter = Arc::new(Counter { limit, hits: Mutex::default() });
    let arbiter: Arc<dyn Arbiter> = counter.clone();
    let rule = |((filter, effect), id)| Rule { id, filter, effect };
    let rules = faults.iter().cloned().zip(1..).map(rule).collect();
    broker.core.client_faults.set_rules(RuleSet::default(), &arbiter);
    broker.core.client_faults.set_rules(RuleSet::new(rules, Vec::new()), &arbiter);
    counter
}

fn heal(broker: &TestBroker) {
    inject(broker, 0, &[]);
}

fn any() -> Filter {
    Filter::default()
}

fn partition(index: i32) -> Filter {
    Filter { topic: Some("t".into()), partition: Some(index), ..any() }
}

/// A broker that is the only replica of both partitions of `t`.
fn leader() -> (TestBroker, Uuid) {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(1, &[1]), (1, &[1])]);
    (broker, id)
}

fn write(acks: i16) -> ProduceRequest {
    let batch = keyed_batch(&[(b"key", Some(b"value"))]);
    produce(acks, "t", &[(0, batch.clone()), (1, batch)])
}

/// The error of each partition, in partition order.
fn write_errors(broker: &TestBroker) -> Vec<i16> {
    let mut results = broker.call(12, write(1)).responses.remove(0).partition_responses;
    results.sort_by_key(|result| result.index);
    results.iter().map(|result| result.error_code).collect()
}

fn log_ends(broker: &TestBroker) -> [i64; 2] {
    [0, 1].map(|index| log_end(broker, "t", index))
}

fn pass(broker: &TestBroker, time_ms: u64) {
    broker.clock.advance(time_ms);
    broker.core.on_tick();
}

#[test]
fn only_an_error_after_the_request_changes_the_log() {
    let (broker, _) = leader();
    inject(&broker, 1, &[(partition(1), Effect::ErrorBefore(ERROR))]);
    assert_eq!((write_errors(&broker), log_ends(&broker)), (vec![0, ERROR], [1, 0]));
    assert!(!broker.core.client_faults.is_active(), "an exhausted fault costs nothing");
    inject(&broker, 1, &[(partition(1), Effect::ErrorAfter(ERROR))]);
    assert_eq!((write_errors(&broker), log_ends(&broker)), (vec![0, ERROR], [2, 1]));
}

#[test]
fn an_error_with_acks_0_closes_the_connection() {
    let (broker, _) = leader();
    for (filter, effect, ends) in [
        (any(), Effect::ErrorBefore(ERROR), [0, 0]),
        (partition(0), Effect::ErrorBefore(ERROR), [0, 1]),
        (any(), Effect::ErrorAfter(ERROR), [1, 2]),
    ] {
        inject(&broker, 1, &[(filter, effect)]);
        assert!(matches!(broker.send(12, write(0)).take(), Some(Outcome::Close)));
        assert_eq!(log_ends(&broker), ends);
    }
    inject(&broker, 1, &[(any(), Effect::Throttle(SECOND))]);
    assert!(matches!(broker.send(12, write(0)).take(), Some(Outcome::Throttled(None, SECOND))));
}

#[test]
fn errors_for_the_same_entry_take_turns_and_others_combine() {
    let (broker, _) = leader();
    let errors = [Effect::ErrorAfter(7), Effect::ErrorBefore(19)];
    inject(&broker, 1, &errors.clone().map(|effect| (any(), effect)));
    assert_eq!([(); 3].map(|()| write_errors(&broker)), [[7, 7], [19, 19], [0, 0]]);
    assert_eq!(log_ends(&broker), [2, 2]);
    let [after, before] = errors;
    inject(&broker, 1, &[(partition(0), after), (any(), before)]);
    assert_eq!((write_errors(&broker), log_ends(&broker)), (vec![7, 19], [3, 2]));
}

#[test]
fn only_a_dropped_response_applies_the_request() {
    let (broker, _) = leader();
    for (effect, end) in [(Effect::Disconnect, 0), (Effect::DropResponse, 1)] {
        inject(&broker, 1, &[(partition(1), effect)]);
        assert!(matches!(broker.send(12, write(1)).take(), Some(Outcome::Close)));
        assert_eq!(log_ends(&broker), [end, end]);
    }
}

#[test]
fn a_delay_ends_on_time_or_when_the_fault_is_removed() {
    let (broker, _) = leader();
    inject(&broker, 9, &[(any(), Effect::DelayBefore(SECOND))]);
    let inbox = broker.send(12, write(1));
    pass(&broker, 999);
    assert!(inbox.is_empty() && log_ends(&broker) == [0, 0]);
    pass(&broker, 1);
    assert!(!inbox.is_empty() && log_ends(&broker) == [1, 1]);
    inject(&broker, 9, &[(any(), Effect::DelayAfter(SECOND))]);
    let inbox = broker.send(12, write(1));
    assert!(inbox.is_empty() && log_ends(&broker) == [2, 2]);
    heal(&broker);
    response_of::<ProduceRequest>(&inbox, 12);
    pass(&broker, 1000);
    assert!(inbox.is_empty());
}

#[test]
fn a_black_hole_ends_with_the_client_the_fault_or_the_broker() {
    let (broker, _) = leader();
    let references = Arc::strong_count(&broker.core);
    inject(&broker, 2, &[(any(), Effect::BlackHole)]);
    let [gone, held] = [(); 2].map(|()| broker.send(12, write(1)));
    gone.disconnect();
    pass(&broker, 600_000);
    assert!(matches!(gone.take(), Some(Outcome::Close)) && held.is_empty());
    heal(&broker);
    assert!(matches!(held.take(), Some(Outcome::Close)));
    assert_eq!(log_ends(&broker), [0, 0]);
    inject(&broker, 1, &[(any(), Effect::DelayBefore(SECOND))]);
    broker.send(12, write(1));
    broker.core.shut_down();
    assert_eq!(Arc::strong_count(&broker.core), references);
}

fn fetch(id: Uuid, session: (i32, i32), partitions: &[i32]) -> FetchRequest {
    let partition = |index: &i32| FetchPartition {
        partition: *index,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let partitions: Vec<_> = partitions.iter().map(partition).collect();
    let topic = FetchTopic { topic_id: id, partitions, ..Default::default() };
    FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        session_id: session.0,
        session_epoch: session.1,
        topics: Some(topic).into_iter().filter(|topic| !topic.partitions.is_empty()).collect(),
        ..Default::default()
    }
}

/// Each partition's index, error, high watermark and whether it has records.
fn fetched(response: &FetchResponse) -> Vec<(i32, i16, i64, bool)> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let mut fetched: Vec<_> = partitions
        .map(|one| {
            let has_records = one.records.as_ref().is_some_and(|records| !records.is_empty());
            (one.partition_index, one.error_code, one.high_watermark, has_records)
        })
        .collect();
    fetched.sort_unstable();
    fetched
}

#[test]
fn an_incremental_fetch_matches_by_its_session_which_stays_consistent() {
    let (broker, id) = leader();
    let poll = |request| {
        let inbox = broker.send(17, request);
        pass(&broker, 500);
        response_of::<FetchRequest>(&inbox, 17)
    };
    let session = poll(fetch(id, (0, 0), &[0, 1])).session_id;
    let next = |epoch| fetch(id, (session, epoch), &[]);
    assert!(fetched(&poll(next(1))).is_empty());
    let counter = inject(&broker, 1, &[(partition(0), Effect::ErrorBefore(ERROR))]);
    assert_eq!(broker.call(17, next(9)).error_code, ErrorCode::InvalidFetchSessionEpoch.code());
    assert_eq!(counter.total(), 0, "the client could not have seen that hit");
    assert_eq!(fetched(&broker.call(17, next(2))), [(0, ERROR, -1, false)]);
    assert_eq!(fetched(&poll(next(3))), [(0, 0, 0, false)], "offsets are resent after an error");

    let lost = ErrorCode::FetchSessionIdNotFound.code();
    inject(&broker, 1, &[(partition(1), Effect::ErrorBefore(lost))]);
    let response = broker.call(17, next(4));
    assert_eq!((response.error_code, response.responses.len()), (lost, 0));
    inject(&broker, 1, &[(partition(1), Effect::Disconnect)]);
    assert!(matches!(broker.send(17, next(4)).take(), Some(Outcome::Close)));

    // Only the first partition that is read may exceed its size limit.
    write_errors(&broker);
    inject(&broker, 1, &[(partition(0), Effect::ErrorBefore(ERROR))]);
    assert_eq!(fetched(&broker.call(17, next(4))), [(0, ERROR, -1, false), (1, 0, 1, true)]);
}

#[test]
fn followers_and_internal_clients_are_never_hit() {
    let (broker, id) = leader();
    let counter = inject(&broker, 9, &[(any(), Effect::Disconnect)]);
    let mut request = FetchRequest { max_wait_ms: 0, ..fetch(id, (0, -1), &[0]) };
    request.replica_state.replica_id = 2;
    broker.call(17, request);
    assert_eq!(counter.total(), 0);
    for own in ["highwater-internal", "broker-1-fetcher-0", "broker-12-transactions"] {
        assert!(is_internal_client(own), "{own}");
    }
    for other in ["", "testkit", "broker-1-monitor", "broker-a-fetcher-0", "broker-1-fetcher-"] {
        assert!(!is_internal_client(other), "{other}");
    }
}

#[test]
fn api_client_and_node_filters_must_all_match() {
    let (broker, _) = leader();
    let (api, client_id) = (Some(ApiKey::Produce.to_i16()), Some("tests".to_owned()));
    let all = Filter { api, client_id, node: Some(1), ..any() };
    for (filter, error) in [
        (Filter { api: Some(ApiKey::Fetch.to_i16()), ..all.clone() }, 0),
        (Filter { client_id: Some("other".into()), ..all.clone() }, 0),
        (Filter { node: Some(2), ..all.clone() }, 0),
        (all, ERROR),
    ] {
        inject(&broker, 1, &[(filter, Effect::ErrorBefore(ERROR))]);
        assert_eq!(write_errors(&broker), [error, error]);
    }
}

#[test]
fn stale_metadata_has_the_old_leaders_of_the_matching_partitions() {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(2, &[2, 1]), (2, &[2, 1])]);
    let old = Effect::StaleMetadata(broker.core.metadata().image.to_snapshot().to_bytes().to_vec());
    broker.elect(id, 0, 1);
    broker.elect(id, 1, 1);
    broker.add_topic("u", 2, &[(2, &[2])]);
    for (filter, leaders) in [
        (any(), vec![2, 2]),
        (Filter { topic: Some("t".into()), ..any() }, vec![2, 2, 2]),
        (partition(1), vec![1, 2, 2]),
        (Filter { topic: Some("u".into()), ..any() }, vec![1, 1]),
    ] {
        inject(&broker, 2, &[(filter, old.clone())]);
        let response = broker.call(12, MetadataRequest { topics: None, ..Default::default() });
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(partitions.map(|one| one.leader_id).collect::<Vec<_>>(), leaders);
        let response = broker.call(0, DescribeTopicPartitionsRequest::default());
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(partitions.map(|one| one.leader_id).collect::<Vec<_>>(), leaders);
    }
}

#[test]
fn stale_metadata_can_come_from_a_response_for_all_topics() {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(2, &[2, 1])]);
    let all = MetadataRequest { topics: None, ..Default::default() };
    let old = crate::core::client_faults::Snapshot::encode_response(broker.call(12, all.clone()));
    broker.elect(id, 0, 1);
    let new_id = broker.add_topic("u", 2, &[(2, &[2])]);
    inject(&broker, 4, &[(any(), Effect::StaleMetadata(old.unwrap()))]);
    let named = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let by_id = |topic_id| MetadataRequestTopic { topic_id, name: None, ..Default::default() };
    for (topics, expected) in [
        (None, vec![(ErrorCode::None, Some(2))]),
        (Some(vec![]), vec![]),
        (
            Some(vec![named("u"), named("t")]),
            vec![(ErrorCode::UnknownTopicOrPartition, None), (ErrorCode::None, Some(2))],
        ),
        (
            Some(vec![by_id(id), by_id(new_id)]),
            vec![(ErrorCode::None, Some(2)), (ErrorCode::UnknownTopicId, None)],
        ),
    ] {
        let response = broker.call(12, MetadataRequest { topics, ..Default::default() });
        let leaders = response.topics.iter().map(|topic| {
            (
                ErrorCode::from_code(topic.error_code),
                topic.partitions.first().map(|it| it.leader_id),
            )
        });
        assert_eq!(leaders.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_failed_metadata_topic_is_not_created() {
    let (broker, _) = leader();
    let named = |names: &[&str]| {
        let topic = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned()),
            ..Default::default()
        };
        MetadataRequest { topics: Some(names.iter().map(topic).collect()), ..Default::default() }
    };
    let filter = Filter { topic: Some("new".into()), ..any() };
    inject(&broker, 9, &[(filter, Effect::ErrorBefore(ERROR))]);
    for (version, names) in [(0, &["new"][..]), (12, &["new"][..]), (12, &["t", "new"][..])] {
        let response = broker.call(version, named(names));
        assert_eq!((response.brokers.len(), response.topics.len()), (2, names.len()));
        assert_eq!(response.topics.last().map(|topic| topic.error_code), Some(ERROR));
    }
    assert!(broker.calls().is_empty());
    let rebootstrap = ErrorCode::RebootstrapRequired.code();
    let counter = inject(&broker, 9, &[(any(), Effect::ErrorBefore(rebootstrap))]);
    assert_eq!(broker.call(12, named(&["t"])).topics[0].error_code, 0);
    assert_eq!((broker.call(13, named(&[])).error_code, counter.total()), (rebootstrap, 1));
}

#[test]
fn a_hidden_broker_is_not_listed_and_leads_nothing() {
    let (broker, _) = leader();
    inject(&broker, 1, &[(any(), Effect::HideBroker(1))]);
    let view = || {
        let response = broker.call(12, MetadataRequest { topics: None, ..Default::default() });
        let partition = &response.topics[0].partitions[0];
        let is_listed = response.brokers.iter().any(|listed| listed.node_id == 1);
        (is_listed, partition.leader_id, ErrorCode::from_code(partition.error_code))
    };
    assert_eq!(
        [view(), view()],
        [(false, -1, ErrorCode::LeaderNotAvailable), (true, 1, ErrorCode::None)]
    );
}

#[test]
fn a_limited_fetch_returns_one_whole_batch_and_can_end_in_a_part_of_another() {
    let (broker, id) = leader();
    assert_eq!([write_errors(&broker), write_errors(&broker)], [[0, 0], [0, 0]]);
    let size = |max_bytes: i32| {
        inject(&broker, 1, &[(any(), Effect::LimitFetch(max_bytes))]);
        let mut request = fetch(id, (0, -1), &[0]);
        request.topics[0].partitions[0].partition_max_bytes = 1 << 20;
        let response = broker.call(13, request);
        response.responses[0].partitions[0]
            .records
            .as_ref()
            .map_or(0, |records| records.len() as i32)
    };
    let batch = size(1);
    assert_eq!([size(batch + 20), size(1 << 20)], [batch + 20, 2 * batch]);
}
