//! Requests, sessions, stale responses (T10) and errors.

use super::fake::{
    Leader, Log, Replicas, TOPIC, assignment, at, core, error_data, poll, poll_fetch, requested,
    round, tip,
};
use super::truncating::respond;
use fetcher::{FetcherResponse, Phase, ReplicaError};
use protocol::messages::FetchResponse;

#[test]
fn a_request_carries_the_replica_state_limits_and_position() {
    let replicas = Replicas::with(vec![Log { start: 2, ..Log::of(&[(3, 7)]) }]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 4)], at(0));
    let request = poll_fetch(&mut core, &replicas, at(0));
    assert_eq!((request.replica_state.replica_id, request.replica_state.replica_epoch), (2, 5));
    assert_eq!((request.max_wait_ms, request.min_bytes), (500, 1));
    assert_eq!(request.max_bytes, 10 * 1024 * 1024);
    assert_eq!((request.session_id, request.session_epoch), (0, 0));
    let topic = &request.topics[0];
    assert_eq!(topic.topic_id, TOPIC);
    let partition = &topic.partitions[0];
    assert_eq!((partition.fetch_offset, partition.log_start_offset), (7, 2));
    assert_eq!((partition.current_leader_epoch, partition.last_fetched_epoch), (4, 3));
    assert_eq!(partition.partition_max_bytes, 1024 * 1024);
    assert_eq!(poll(&mut core, &replicas, at(9999)), None, "one request at a time");
}

#[test]
fn an_idle_session_sends_empty_requests_and_then_only_changes() {
    let replicas = Replicas::with(vec![Log::default(), Log::default()]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0), assignment(1, 0)], at(0));
    let mut leader = Leader::new(0, vec![Log::default(), Log::default()]);
    let first = poll_fetch(&mut core, &replicas, at(0));
    let opened = FetchResponse { session_id: 33, ..leader.fetch(&first) };
    core.on_response(&replicas, FetcherResponse::Fetch(opened), at(0));
    let idle = poll_fetch(&mut core, &replicas, at(0));
    assert_eq!((idle.session_id, idle.session_epoch, idle.topics.len()), (33, 1, 0));

    leader.logs[1] = Log { high_watermark: 2, ..Log::of(&[(0, 2)]) };
    let mut update = leader.fetch(&first);
    update.session_id = 33;
    update.responses[0].partitions.retain(|data| data.partition_index == 1);
    core.on_response(&replicas, FetcherResponse::Fetch(update), at(0));
    assert_eq!(replicas.log_of(1).end, 2);
    let next = poll_fetch(&mut core, &replicas, at(0));
    assert_eq!((next.session_epoch, requested(&next)), (2, vec![(1, 2, 0)]));
    let empty = FetchResponse { session_id: 33, ..Default::default() };
    core.on_response(&replicas, FetcherResponse::Fetch(empty), at(0));
    core.remove_partitions([&tip(0)]);
    let last = poll_fetch(&mut core, &replicas, at(0));
    assert_eq!(last.forgotten_topics_data[0].partitions, [0]);
}

#[test]
fn a_log_start_moved_by_retention_is_reported_to_the_leader() {
    let replicas = Replicas::with(vec![Log::of(&[(0, 5)])]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    let leader = Leader::new(0, vec![Log::of(&[(0, 5)])]);
    let first = poll_fetch(&mut core, &replicas, at(0));
    let opened = FetchResponse { session_id: 33, ..leader.fetch(&first) };
    core.on_response(&replicas, FetcherResponse::Fetch(opened), at(0));
    replicas.logs.lock().unwrap()[0].start = 3;
    let reported = (0..3).any(|_| {
        let request = poll_fetch(&mut core, &replicas, at(0));
        let empty = FetchResponse { session_id: 33, ..Default::default() };
        core.on_response(&replicas, FetcherResponse::Fetch(empty), at(0));
        request.topics.iter().any(|topic| topic.partitions[0].log_start_offset == 3)
    });
    assert!(reported);
}

#[test]
fn t10_a_response_for_a_removed_or_moved_partition_is_discarded() {
    let leader = Leader::new(0, vec![Log::of(&[(0, 5)])]);
    let replicas = Replicas::with(vec![Log::default()]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    let request = poll(&mut core, &replicas, at(0)).unwrap();
    core.remove_partitions([&tip(0)]);
    core.on_response(&replicas, leader.respond(&request), at(0));
    assert_eq!(replicas.log_of(0).end, 0);
    assert!(core.is_empty());

    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    let request = poll(&mut core, &replicas, at(0)).unwrap();
    // Another fetcher owned the partition in the meantime and appended two records.
    core.remove_partitions([&tip(0)]);
    replicas.logs.lock().unwrap()[0] = Log::of(&[(0, 2)]);
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    core.on_response(&replicas, leader.respond(&request), at(0));
    assert_eq!(replicas.log_of(0).end, 2, "no gap and no duplicate");
    let reported = replicas.take_events();
    assert!(
        matches!(&reported[..], [one] if one.contains("stale response for offset 0, fetching at 2")),
        "{reported:?}"
    );
    round(&mut core, &replicas, &leader, at(0));
    assert_eq!(replicas.log_of(0).batches, leader.logs[0].batches);
}

#[test]
fn t10_an_offset_mismatch_rereads_the_log_end() {
    let leader = Leader::new(0, vec![Log::of(&[(0, 5)])]);
    let replicas = Replicas::with(vec![Log::default()]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    let moved = ReplicaError::UnexpectedOffset { log_end_offset: protocol::Offset(2) };
    *replicas.next_error.lock().unwrap() = Some(moved);
    replicas.logs.lock().unwrap()[0] = Log::of(&[(0, 2)]);
    round(&mut core, &replicas, &leader, at(0));
    assert_eq!(core.partition(&tip(0)).unwrap().phase, Phase::Starting);
    round(&mut core, &replicas, &leader, at(1000));
    assert_eq!(replicas.log_of(0).end, 5);
}

#[test]
fn retriable_errors_delay_only_the_affected_partition() {
    for error in [2, 3, 6, 56, 75, 78, 100, 103, -1] {
        let replicas = Replicas::with(vec![Log::default(), Log::default()]);
        let leader = Leader::new(0, vec![Log::of(&[(0, 1)]), Log::of(&[(0, 1)])]);
        let mut core = core();
        core.add_partitions(&replicas, [assignment(0, 0), assignment(1, 0)], at(0));
        let request = poll_fetch(&mut core, &replicas, at(0));
        let mut response = leader.fetch(&request);
        response.responses[0].partitions[0] = error_data(0, error);
        core.on_response(&replicas, FetcherResponse::Fetch(response), at(0));
        assert_eq!(replicas.log_of(1).end, 1, "error {error}");
        let next = poll_fetch(&mut core, &replicas, at(1));
        assert_eq!(requested(&next), [(1, 1, 0)], "error {error}");
        core.on_response(&replicas, FetcherResponse::Fetch(leader.fetch(&next)), at(1));
        let later = poll_fetch(&mut core, &replicas, at(1000));
        assert!(requested(&later).contains(&(0, 0, -1)), "error {error}");
    }
}

#[test]
fn stale_leader_metadata_causes_exponential_backoff() {
    for error in [3, 6, 75, 100] {
        let replicas = Replicas::with(vec![Log::default()]);
        let leader = Leader::new(0, vec![Log::of(&[(0, 1)])]);
        let mut core = core();
        core.add_partitions(&replicas, [assignment(0, 0)], at(0));
        let mut now = 0;
        for pause in [20, 40, 80, 160, 320, 640, 1000, 1000] {
            let request = poll_fetch(&mut core, &replicas, at(now));
            let mut response = leader.fetch(&request);
            response.responses[0].partitions[0] = error_data(0, error);
            core.on_response(&replicas, FetcherResponse::Fetch(response), at(now));
            assert_eq!(core.next_wakeup(at(now)), Some(at(now + pause)), "error {error}");
            now += pause;
        }
        round(&mut core, &replicas, &leader, at(now));
        assert_eq!(replicas.log_of(0).end, 1, "error {error}");
        let request = poll_fetch(&mut core, &replicas, at(now));
        let mut response = leader.fetch(&request);
        response.responses[0].partitions = vec![error_data(0, error)];
        core.on_response(&replicas, FetcherResponse::Fetch(response), at(now));
        assert_eq!(core.next_wakeup(at(now)), Some(at(now + 20)), "success resets the backoff");
    }
}

#[test]
fn a_storage_error_fails_the_partition_and_corrupt_records_are_refetched() {
    let replicas = Replicas::with(vec![Log::default()]);
    let leader = Leader::new(0, vec![Log::of(&[(0, 1)])]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    *replicas.next_error.lock().unwrap() = Some(ReplicaError::Corrupt("crc".into()));
    round(&mut core, &replicas, &leader, at(0));
    assert_eq!(poll(&mut core, &replicas, at(0)), None);
    *replicas.next_error.lock().unwrap() = Some(ReplicaError::Storage("gone".into()));
    round(&mut core, &replicas, &leader, at(1000));
    assert_eq!(core.failed_count(), 1);
    assert_eq!(core.next_wakeup(at(1000)), None);
    core.add_partitions(&replicas, [assignment(0, 0)], at(2000));
    round(&mut core, &replicas, &leader, at(2000));
    assert_eq!(replicas.log_of(0).end, 1, "reassigned at the same epoch");
}

#[test]
fn a_lost_session_is_recreated_immediately_and_other_errors_back_off() {
    let replicas = Replicas::with(vec![Log::default()]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    let top = |error_code: i16| {
        FetcherResponse::Fetch(FetchResponse { error_code, ..Default::default() })
    };
    poll_fetch(&mut core, &replicas, at(0));
    core.on_response(&replicas, top(70), at(0));
    assert_eq!(poll_fetch(&mut core, &replicas, at(0)).session_epoch, 0);
    core.on_response(&replicas, top(71), at(0));
    assert_eq!(poll(&mut core, &replicas, at(0)), None, "a second consecutive reset backs off");
    assert_eq!(core.next_wakeup(at(0)), Some(at(1000)));
    poll_fetch(&mut core, &replicas, at(1000));
    core.on_response(&replicas, respond(error_data(0, 6)), at(1000));
    poll_fetch(&mut core, &replicas, at(2000));
    core.on_response(&replicas, top(106), at(2000));
    assert_eq!(poll(&mut core, &replicas, at(2999)), None);
    assert!(poll(&mut core, &replicas, at(3000)).is_some());
}

#[test]
fn a_failed_request_backs_off_and_the_next_one_is_full() {
    let replicas = Replicas::with(vec![Log::default()]);
    let leader = Leader::new(0, vec![Log::default()]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0)], at(0));
    let first = poll_fetch(&mut core, &replicas, at(0));
    let opened = FetchResponse { session_id: 33, ..leader.fetch(&first) };
    core.on_response(&replicas, FetcherResponse::Fetch(opened), at(0));
    poll_fetch(&mut core, &replicas, at(0));
    core.on_request_failed(&replicas, at(0));
    assert_eq!(replicas.take_events().len(), 1, "one back-off of the whole fetcher");
    assert_eq!(poll(&mut core, &replicas, at(999)), None);
    let again = poll_fetch(&mut core, &replicas, at(1000));
    assert_eq!((again.session_id, again.session_epoch), (33, 0));
    assert_eq!(requested(&again), [(0, 0, -1)]);
}

#[test]
fn records_are_not_acknowledged_until_flushed_while_other_partitions_continue() {
    let replicas = Replicas::with(vec![Log::default(), Log::default()]);
    let mut core = core();
    core.add_partitions(&replicas, [assignment(0, 0), assignment(1, 0)], at(0));
    let leader = Leader::new(0, vec![Log::of(&[(0, 2)]), Log::of(&[(0, 3)])]);
    let first = poll_fetch(&mut core, &replicas, at(0));
    *replicas.flushing.lock().unwrap() = Some(0);
    core.on_response(&replicas, FetcherResponse::Fetch(leader.fetch(&first)), at(0));
    let during = poll_fetch(&mut core, &replicas, at(40));
    assert_eq!((requested(&during), during.max_wait_ms), (vec![(1, 3, 0)], 20));
    core.on_response(&replicas, FetcherResponse::Fetch(leader.fetch(&during)), at(60));
    *replicas.flushing.lock().unwrap() = None;
    let after = poll_fetch(&mut core, &replicas, at(60));
    assert!(requested(&after).contains(&(0, 2, 0)), "{after:?}");
    assert_eq!(after.max_wait_ms, 500);
}

#[test]
fn lag_is_the_distance_to_the_high_watermark_and_only_a_lagging_partition_is_throttled() {
    for (high_watermark, lag, delayed_until) in [(2, 0, None), (3, 0, None), (10, 7, Some(at(70)))]
    {
        let throttle = std::time::Duration::from_millis(70);
        let replicas = Replicas { throttle, ..Replicas::with(vec![Log::default()]) };
        let mut core = core();
        core.add_partitions(&replicas, [assignment(0, 0)], at(0));
        let leader = Leader::new(0, vec![Log { high_watermark, ..Log::of(&[(0, 3)]) }]);
        round(&mut core, &replicas, &leader, at(0));
        let state = core.partition(&tip(0)).unwrap();
        assert_eq!((state.lag, state.delayed_until), (Some(lag), delayed_until));
    }
}
