//! What the supervision concludes from small journals.

use serde_json::{Value, json};

use super::*;

/// Observes one entry per second, starting at 1.
fn observed(entries: &[Value]) -> Activity {
    let mut activity = Activity::default();
    for (index, entry) in entries.iter().enumerate() {
        let entry: Entry = serde_json::from_value(entry.clone()).expect("a valid entry");
        activity.observe(&entry, Duration::from_secs(index as u64 + 1));
    }
    activity
}

fn on(connection: u64, mut entry: Value) -> Value {
    let common = json!({
        "index": 0, "at_us": 0, "node": 1, "connection": connection, "client_id": "app",
        "event": "request", "applied": "yes", "delivery": "delivered",
    });
    for (key, value) in common.as_object().into_iter().flatten() {
        entry.as_object_mut().expect("a map").entry(key).or_insert(value.clone());
    }
    entry
}

fn program(change: Value) -> Value {
    json!({ "index": 0, "at_us": 0, "event": "program", "name": "main", "change": change })
}

fn at(offset: i64) -> Value {
    json!([{ "topic": "t", "partition": 0, "offset": offset, "applied": true }])
}

#[test]
fn repeated_commits_and_lookups_are_not_activity() {
    let commit = on(1, json!({ "api": "OffsetCommit", "group": "g", "partitions": at(4) }));
    let fetch = on(1, json!({ "api": "Fetch", "partitions": at(4) }));
    let lookup = on(1, json!({ "api": "Metadata", "errors": ["UNKNOWN_TOPIC_OR_PARTITION"] }));
    let activity = observed(&[fetch.clone(), commit.clone(), commit, fetch, lookup]);
    assert_eq!(activity.last_active, Duration::from_secs(2));
}

#[test]
fn records_in_a_lost_response_were_not_read() {
    let partitions = json!([{ "topic": "t", "partition": 0, "offset": 1, "end_offset": 4 }]);
    for (delivery, position) in [("delivered", 4), ("closed", 1)] {
        let fetch = json!({ "api": "Fetch", "delivery": delivery, "partitions": partitions });
        assert_eq!(observed(&[on(1, fetch)]).positions[&("t".to_owned(), 0)], position);
    }
}

#[test]
fn a_client_backs_off_until_it_has_written_to_the_partition_that_failed() {
    let produce = |partition: i32, error: Option<&str>| {
        let partitions = json!([{ "topic": "t", "partition": partition, "error": error }]);
        on(1, json!({ "api": "Produce", "partitions": partitions }))
    };
    let failed = produce(0, Some("NOT_ENOUGH_REPLICAS"));
    assert!(observed(&[failed.clone(), produce(1, None)]).is_backing_off());
    assert!(!observed(&[failed, produce(0, None)]).expects_retry());
    let rejected = observed(&[produce(0, Some("TOPIC_AUTHORIZATION_FAILED"))]);
    assert!(rejected.expects_retry() && !rejected.is_backing_off());
}

#[test]
fn a_transaction_commits_its_offsets_only_when_it_commits() {
    let send = json!({
        "api": "TxnOffsetCommit", "transactional_id": "x", "group": "g", "partitions": at(4),
    });
    assert!(observed(&[on(1, send.clone())]).has_open_transaction());
    for commit in [false, true] {
        let end = json!({ "api": "EndTxn", "transactional_id": "x", "commit": commit });
        let activity = observed(&[on(1, send.clone()), on(1, end)]);
        assert!(!activity.has_open_transaction());
        assert_eq!(activity.committed.len(), usize::from(commit));
    }
}

#[test]
fn writes_are_no_progress_while_every_transaction_aborts() {
    let write = on(1, json!({ "api": "Produce", "transactional_id": "x", "partitions": at(0) }));
    let end = |commit| on(1, json!({ "api": "EndTxn", "transactional_id": "x", "commit": commit }));
    let mut entries = Vec::new();
    (0..10).for_each(|_| entries.extend([write.clone(), end(false)]));
    assert_eq!(observed(&entries).last_progress, Duration::from_secs(5));
    entries.extend([write.clone(), end(true)]);
    assert_eq!(observed(&entries).last_progress, Duration::from_secs(22));
    entries.push(write);
    assert_eq!(observed(&entries).last_progress, Duration::from_secs(23));
}

#[test]
fn a_program_that_keeps_rejoining_is_excused_for_one_rebalance() {
    let mut activity = observed(&[program(json!("started"))]);
    let join = on(1, json!({ "api": "JoinGroup", "group": "g", "member": "a" }));
    let join: Entry = serde_json::from_value(join).expect("valid");
    for second in 1..60 {
        let pending = Call::of(&join).filter(|_| second % 10 <= 4);
        activity.observe_pending(pending.into_iter(), Duration::from_secs(second));
    }
    assert_eq!(activity.rebalance_time(), Duration::from_secs(4));
    activity.disturb(Duration::from_secs(60));
    assert_eq!(activity.rebalance_time(), Duration::ZERO);
}

#[test]
fn a_survivor_that_loses_its_connection_is_no_orphan() {
    let change = |name: &str, change| json!({ "event": "program", "name": name, "change": change });
    for owner in [json!("main"), Value::Null] {
        let work = [
            json!({ "event": "connected", "instance": owner }),
            json!({ "api": "JoinGroup", "group": "g", "member": "a" }),
            json!({ "api": "Produce", "transactional_id": "a", "partitions": at(0) }),
        ];
        let mut entries = vec![change("main", json!("started"))];
        entries.extend(work.map(|entry| on(1, entry)));
        entries.extend([json!("started"), json!("killed")].map(|it| change("second", it)));
        entries.push(on(1, json!({ "event": "disconnected", "reason": "" })));
        let activity = observed(&entries);
        assert_eq!(activity.orphaned_members(), []);
        assert!(activity.has_live_producer("a"));
        entries.push(change("main", json!("killed")));
        assert_eq!(observed(&entries).orphaned_members().len(), 1);
    }
}

#[test]
fn a_transaction_that_cannot_be_aborted_is_an_orphan() {
    for (error, is_orphan) in
        [("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", true), ("NOT_COORDINATOR", false)]
    {
        let end =
            json!({ "api": "EndTxn", "transactional_id": "x", "applied": "no", "errors": [error] });
        let activity = observed(&[program(json!("started")), on(1, end)]);
        assert_eq!(activity.is_orphaned_transaction("x"), Some(is_orphan));
        assert!(activity.has_live_producer("x"));
    }
}

#[test]
fn only_a_dead_instance_leaves_orphans() {
    let work = |connection, name: &str| {
        [
            json!({ "event": "connected", "instance": if name == "a" { "main" } else { name } }),
            json!({ "api": "JoinGroup", "group": "g", "member": name }),
            json!({ "api": "Produce", "transactional_id": name, "partitions": at(0) }),
        ]
        .map(|entry| on(connection, entry))
    };
    let (started, closed) =
        (program(json!("started")), on(1, json!({ "event": "disconnected", "reason": "" })));
    let first = [std::slice::from_ref(&started), &work(1, "a")].concat();
    let exited = program(json!({ "exited": { "status": 0 } }));
    let activity = observed(&[&first[..], &[exited, closed.clone()]].concat());
    assert_eq!(activity.is_orphaned_transaction("a"), Some(false));
    let killed = [program(json!("killed")), closed];
    let activity = observed(&[&first[..], &[started], &work(2, "b"), &killed].concat());
    let orphaned = ["a", "b", "c"].map(|id| activity.is_orphaned_transaction(id));
    assert_eq!(orphaned, [Some(true), Some(false), None]);
    assert_eq!(activity.orphaned_members(), [("g".to_owned(), "a".to_owned())]);
}

#[test]
fn traffic_in_an_ignored_topic_is_neither_activity_nor_progress() {
    for (ignored, seconds) in [("t", 0), ("other", 1)] {
        for api in ["Produce", "Fetch", "OffsetCommit"] {
            let mut activity = Activity { ignored: [ignored.into()].into(), ..Activity::default() };
            let entry = on(1, json!({ "api": api, "group": "g", "partitions": at(4) }));
            activity
                .observe(&serde_json::from_value(entry).expect("valid"), Duration::from_secs(1));
            let times = [activity.last_active, activity.last_progress];
            assert_eq!(times, [Duration::from_secs(seconds); 2], "{api}");
        }
    }
}

#[test]
fn only_an_instance_that_is_replaced_may_exit_with_an_open_transaction() {
    let entries = [
        program(json!("started")),
        on(1, json!({ "event": "connected" })),
        on(1, json!({ "api": "Produce", "transactional_id": "a", "partitions": at(0) })),
        program(json!("stopped")),
        on(1, json!({ "event": "disconnected", "reason": "" })),
        program(json!({ "exited": { "status": 0 } })),
    ];
    for is_replaced in [false, true] {
        let mut activity = Activity { is_replaced, ..observed(&entries) };
        let started = serde_json::from_value(program(json!("started"))).expect("valid");
        activity.observe(&started, Duration::ZERO);
        assert_eq!(activity.is_orphaned_transaction("a"), Some(is_replaced));
    }
}
