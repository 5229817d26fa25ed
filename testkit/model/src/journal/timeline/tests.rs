//! Tests of the timelines on entries written as JSON.

use serde_json::{Value, json};

use super::lane::MAX_FACTS;
use super::*;

/// An entry of client `app` on broker 1, unless `fields` says otherwise.
fn entry(at_ms: u64, base: Value, fields: &Value) -> Entry {
    let mut all = json!({"at_us": at_ms * 1000, "node": 1, "connection": 1, "client_id": "app"});
    for more in [&base, fields] {
        all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    }
    serde_json::from_value(all).unwrap()
}

fn request(at_ms: u64, api: &str, fields: Value) -> Entry {
    entry(at_ms, json!({"event": "request", "api": api, "applied": "yes"}), &fields)
}

fn closed(at_ms: u64, reason: &str) -> Entry {
    entry(at_ms, json!({"event": "disconnected", "reason": reason}), &json!({}))
}

/// Writes "a" at `offset`. A null `offset` means that the broker did not report an append.
fn produce(at_ms: u64, offset: Option<i64>, retry: bool, mut fields: Value) -> Entry {
    fields["acks"] = json!(-1);
    fields["partitions"] = json!([{"topic": "t", "offset": offset, "applied": offset.is_some(),
        "retry": retry, "record_count": 1, "records": [{"value": "a"}], "sequence": fields["sequence"]}]);
    request(at_ms, "Produce", fields)
}

fn fetch(at_ms: u64, from: i64, end: i64) -> Entry {
    request(
        at_ms,
        "Fetch",
        json!({"partitions": [{"topic": "t", "offset": from, "end_offset": end}]}),
    )
}

fn timelines(entries: &[Entry]) -> Timelines {
    let mut timelines = Timelines::default();
    entries.iter().for_each(|entry| timelines.add(entry));
    timelines
}

fn client(timelines: &Timelines, at_ms: u64) -> Client {
    timelines.view(0, at_ms * 1000, Vec::new()).clients.remove(0)
}

fn texts(client: &Client) -> Vec<&str> {
    client.items.iter().map(|item| item.text.as_str()).collect()
}

fn totals(client: &Client) -> Vec<&str> {
    client.totals.iter().map(|(.., text)| text.as_str()).collect()
}

#[test]
fn a_retry_is_a_duplicate_only_if_the_log_has_both_copies() {
    let lost = json!({"delivery": "closed", "faults": [{"id": 1, "action": "drop-response"}]});
    let entries = [produce(0, Some(0), false, lost), produce(100, Some(1), true, json!({}))];
    let expected = [
        "Produce to t-0 got no response: broker 1 closed the connection (injected fault: \
         drop-response). The broker had appended the records",
        "Sent \"a\" to t-0 again, on broker 1",
        "Wrote \"a\" to t-0 at offset 1",
        "Duplicate: t-0 has the batch at offsets 0 and 1",
    ];
    assert_eq!(texts(&client(&timelines(&entries), 100)), expected);
    assert_eq!(totals(&client(&timelines(&entries), 99)), ["1 error"]);

    let twice = timelines(&[entries.clone(), entries].concat());
    assert_eq!(texts(&client(&twice, 100)).iter().filter(|it| **it == expected[0]).count(), 2);

    let outcome = |first: Option<i64>, second: i64, sequence: Option<i32>| {
        let stopped =
            json!({"delivery": "broker-stopped", "applied": "unknown", "sequence": sequence});
        let retry = produce(100, Some(second), true, json!({"node": 2, "sequence": sequence}));
        let client = client(&timelines(&[produce(0, first, false, stopped), retry]), 100);
        totals(&client)[2..].concat()
    };
    assert_eq!(outcome(None, 1, None), "1 possible duplicate");
    assert_eq!(outcome(Some(0), 1, None), "1 possible duplicate");
    assert_eq!(outcome(Some(1), 1, None), "", "the first copy was truncated");
    assert_eq!(outcome(None, 1, Some(0)) + &outcome(Some(1), 1, Some(0)), "");
}

#[test]
fn equal_writes_in_flight_together_are_no_retries_if_all_are_acknowledged() {
    let write = |offset| produce(500, Some(offset), offset > 0, json!({"latency_us": 400_000}));
    let client = client(&timelines(&[write(0), write(1), write(2)]), 500);
    assert_eq!(totals(&client), [""; 0], "{client:?}");
}

#[test]
fn an_abandoned_request_that_ends_late_is_no_stall() {
    let gone = json!({"delivery": "client-gone", "latency_us": 3_000_000});
    let mut overtaken = timelines(&[entry(0, json!({"event": "connected"}), &json!({}))]);
    let pending = [produce(0, None, false, json!({"delivery": "pending", "faults": [{}]}))];
    overtaken.set_pending(&pending);
    overtaken.add(&produce(1500, Some(0), true, json!({})));
    overtaken.set_pending(&pending);
    assert_eq!(client(&overtaken, 2900).status.state, State::Active);
    overtaken.add(&produce(3000, Some(1), false, gone.clone()));
    let overtaken = client(&overtaken, 9000);
    assert_eq!(totals(&overtaken), ["1 error", "1 retry", "1 stall", "1 duplicate"]);
    assert!(texts(&overtaken)[0].starts_with("Stalled for 1.5 s"), "{overtaken:?}");
    assert_eq!(overtaken.status.state, State::Idle);

    let write = produce(0, Some(0), false, json!({}));
    let entries = [write, closed(10, "closed by the client"), produce(3000, None, false, gone)];
    let killed = client(&timelines(&entries), 9000);
    assert_eq!((killed.status.state, totals(&killed)), (State::Exited, vec!["1 error"]));
}

#[test]
fn a_producer_is_stalled_from_an_outage_until_its_next_write() {
    let write = |at_ms, node: i32| produce(at_ms, Some(0), false, json!({"node": node}));
    let mut timelines = timelines(&[write(0, 1), closed(100, "the broker stopped")]);
    let stalled = "Stalled for 3.0 s: broker 1 stopped (affects t-0)";
    assert_eq!(client(&timelines, 3100).status.text, stalled);
    timelines.add(&write(4100, 2));
    assert_eq!(client(&timelines, 3100).status.text, stalled, "the past does not change");
    let recovered = client(&timelines, 4200);
    assert_eq!((recovered.status.tone, totals(&recovered)), (Tone::Ok, vec!["1 stall"]));
    assert_eq!(texts(&recovered)[2], "Stalled for 4.0 s: broker 1 stopped (affects t-0)");

    timelines.add_outage(60_000_000, 2, "is frozen");
    assert_eq!(client(&timelines, 64_100).status.text, "Idle for 60 s");
}

/// A successful request for partition `index` of `t`, on broker `node`.
fn on_partition(api: &str, at_ms: u64, index: i32, node: i32) -> Entry {
    let partitions = json!([{"topic": "t", "partition": index, "offset": at_ms}]);
    request(at_ms, api, json!({"node": node, "connection": node, "partitions": partitions}))
}

/// A client of t-0 on broker 3, which stops at 0.1 s, and of t-1 on broker 1.
fn with_one_leader_down(api: &str) -> Timelines {
    let mut timelines = timelines(&[on_partition(api, 0, 0, 3), on_partition(api, 0, 1, 1)]);
    timelines.add_outage(100_000, 3, "stopped");
    timelines.add(&on_partition(api, 200, 1, 1));
    timelines
}

#[test]
fn work_on_another_partition_does_not_end_a_stall() {
    for api in ["Fetch", "Produce"] {
        let mut timelines = with_one_leader_down(api);
        let stalled = "Stalled for 3.0 s: broker 3 stopped (affects t-0)";
        assert_eq!(client(&timelines, 3100).status.text, stalled, "{api}");
        timelines.add(&on_partition(api, 4100, 0, 1));
        assert_eq!(client(&timelines, 3100).status.text, stalled, "{api}");
        let recovered = client(&timelines, 4200);
        assert_eq!((recovered.status.state, totals(&recovered)), (State::Active, vec!["1 stall"]));
    }
}

#[test]
fn a_stall_names_the_partitions_whose_writes_wait_for_the_stopped_follower() {
    let write = |at_ms: u64, index: i32, mut fields: Value| {
        fields["partitions"] = json!([{"topic": "t", "partition": index}]);
        request(at_ms, "Produce", fields)
    };
    let pending = |at_ms, index| write(at_ms, index, json!({"delivery": "pending"}));
    let mut timelines = with_one_leader_down("Produce");
    timelines.set_pending(&[pending(300, 1), pending(400, 2), pending(3090, 3)]);
    let stalled = "Stalled for 3.0 s: broker 3 stopped (affects t-0, t-1, t-2)";
    assert_eq!(client(&timelines, 3100).status.text, stalled);

    timelines.set_pending(&Vec::from_iter((1..9).map(|index| pending(300, index))));
    let text = client(&timelines, 3100).status.text;
    assert!(text.ends_with("t-4, t-5 and more)"), "{text}");

    timelines.set_pending(&[]);
    timelines.add(&write(4100, 1, json!({"latency_us": 3_800_000})));
    timelines.add(&on_partition("Produce", 4100, 0, 1));
    let ended = client(&timelines, 5000);
    let stalled = "Stalled for 4.0 s: broker 3 stopped (affects t-0, t-1)";
    assert!(texts(&ended).contains(&stalled), "{ended:?}");
}

#[test]
fn a_partition_error_is_a_stall_while_the_client_can_retry() {
    for (api, error, state) in [
        ("Fetch", "NOT_LEADER_OR_FOLLOWER", State::Stalled),
        ("Produce", "NOT_ENOUGH_REPLICAS", State::Stalled),
        // The partition stays in the fetch session, and the next response need not list it.
        ("Fetch", "UNKNOWN_LEADER_EPOCH", State::Idle),
        ("Produce", "MESSAGE_TOO_LARGE", State::Idle),
    ] {
        let failed = json!({"errors": [error], "partitions": [{"topic": "t", "error": error}]});
        let timelines = timelines(&[request(0, api, failed), on_partition(api, 200, 1, 1)]);
        assert_eq!(client(&timelines, 9000).status.state, state, "{api} {error}");
    }
}

#[test]
fn a_producer_that_retries_a_partition_stays_stalled_and_keeps_the_stall_when_it_exits() {
    let error = "NOT_ENOUGH_REPLICAS";
    let failed = json!({"errors": [error], "partitions": [{"topic": "t", "error": error}]});
    let mut timelines = Timelines::default();
    for at_ms in (0..=130_000).step_by(10_000) {
        timelines.add(&request(at_ms, "Produce", failed.clone()));
        timelines.add(&on_partition("Produce", at_ms + 1, 1, 1));
    }
    let stalled = "Stalled for 2 min: Produce to t-0 failed with NOT_ENOUGH_REPLICAS";
    assert_eq!(client(&timelines, 130_500).status.text, stalled);
    timelines.add(&closed(131_000, "closed by the client"));
    assert_eq!(totals(&client(&timelines, 140_000)), ["14 errors", "1 stall"]);
}

#[test]
fn a_late_error_from_the_previous_leader_is_no_stall() {
    let error = "NOT_LEADER_OR_FOLLOWER";
    let late = json!({"latency_us": 400_000, "errors": [error], "partitions": [{"topic": "t", "error": error}]});
    let entries = [
        on_partition("Fetch", 300, 0, 2),
        request(500, "Fetch", late),
        on_partition("Fetch", 600, 1, 2),
    ];
    assert_eq!(client(&timelines(&entries), 9000).status.state, State::Idle);
}

#[test]
fn a_client_does_not_wait_for_a_partition_that_it_no_longer_needs() {
    let assigned = json!({"group": "g", "assignment": [{"topic": "t", "partitions": [1]}]});
    for last in
        [request(500, "SyncGroup", assigned), request(500, "LeaveGroup", json!({"group": "g"}))]
    {
        let mut consumer = with_one_leader_down("Fetch");
        consumer.add(&last);
        assert_eq!(client(&consumer, 9000).status.state, State::Idle);
    }
    // A producer that never writes to it again may have had nothing to send.
    for last in [on_partition("Produce", 121_000, 1, 1), closed(121_000, "closed by the client")] {
        let mut producer = with_one_leader_down("Produce");
        producer.add(&entry(
            300,
            json!({"event": "disconnected", "reason": "the broker stopped"}),
            &json!({"node": 3, "connection": 3}),
        ));
        producer.add(&last);
        assert_eq!(totals(&client(&producer, 122_000)), [""; 0]);
    }
}

#[test]
fn a_thaw_ends_the_stall_of_a_consumer_whose_empty_polls_are_folded() {
    let mut timelines = timelines(&[on_partition("Fetch", 0, 0, 1)]);
    timelines.add_outage(100_000, 1, "froze");
    timelines.add_thaw(3_100_000, 1);
    let thawed = client(&timelines, 9000);
    assert_eq!((thawed.status.state, totals(&thawed)), (State::Active, vec!["1 stall"]));
}

#[test]
fn overlapping_stalls_keep_the_first_cause() {
    // Broker 1 is healthy, but its write waits for follower 3, which stops at 2 s.
    for (sent_ms, cause) in [
        (2100, "broker 3 stopped (affects t-0)"),
        (1990, "broker 3 stopped (affects t-0)"),
        (500, "waiting for broker 1 to respond to Produce to t-0"),
    ] {
        let mut timelines = timelines(&[produce(0, Some(0), false, json!({"node": 3}))]);
        timelines.add_outage(2_000_000, 3, "stopped");
        timelines.set_pending(&[produce(sent_ms, None, false, json!({"delivery": "pending"}))]);
        let during = client(&timelines, 5000).status.text;
        assert!(during.ends_with(cause), "{during}");
        timelines.set_pending(&[]);
        timelines.add(&produce(
            9000,
            Some(1),
            false,
            json!({"latency_us": (9000 - sent_ms) * 1000}),
        ));
        assert_eq!(client(&timelines, 5000).status.text, during);
        let after = client(&timelines, 9000);
        assert_eq!(totals(&after), ["1 stall"]);
        assert!(texts(&after).iter().any(|text| text.ends_with(cause)), "{after:?}");
        assert!(texts(&after).contains(&"Cannot reach broker 3, which stopped"), "{after:?}");
    }
}

#[test]
fn quotes_in_a_value_are_not_escaped() {
    for (value, shown) in
        [(r#"{"a":1}"#, r#"'{"a":1}'"#), ("\"\n\\", r#"'"\n\\'"#), ("\\", r#""\\""#)]
    {
        let batch = json!({"topic": "t", "record_count": 1, "records": [{"value": value}]});
        assert_eq!(sentences::records(&serde_json::from_value(batch).unwrap()), shown);
    }
}

#[test]
fn a_pending_request_and_a_silent_open_transaction_are_stalls() {
    let mut timelines =
        timelines(&[produce(0, Some(0), false, json!({"transactional_id": "pay"}))]);
    assert!(client(&timelines, 5000).status.text.starts_with("Its transaction is open"));
    let commit = json!({"transactional_id": "pay", "commit": true, "delivery": "pending"});
    timelines.set_pending(&[request(100, "EndTxn", commit)]);
    let status = timelines.status("app", Role::Producer, 2_100_000).unwrap();
    assert_eq!(
        status.text,
        "Stalled for 2.0 s: waiting for broker 1 to respond to EndTxn (commit)"
    );
}

#[test]
fn a_consumer_rebalances_commits_and_goes_back() {
    let assigned = json!({"group": "g", "generation": 2, "assignment": [{"topic": "t", "partitions": [0, 1]}]});
    let entries = [
        fetch(0, 0, 2),
        fetch(10, 2, 4),
        request(
            20,
            "OffsetCommit",
            json!({"group": "g", "partitions": [{"topic": "t", "offset": 2}]}),
        ),
        request(30, "Heartbeat", json!({"group": "g", "errors": ["REBALANCE_IN_PROGRESS"]})),
        request(40, "SyncGroup", assigned),
        fetch(50, 2, 4),
    ];
    let client = client(&timelines(&entries), 50);
    let expected = [
        "Fetched 2 times from t",
        "Committed offset 2 of t-0 for group g",
        "Learned that group g is rebalancing",
        "Was assigned t-0 and t-1 in group g (generation 2)",
        "Went back to offset 2 of t-0, which it had fetched before",
        "Fetched offsets 2 to 3 of t-0",
    ];
    assert_eq!((texts(&client), &*client.description), (expected.to_vec(), "consumer in group g"));
    assert_eq!(totals(&client), ["1 rewind", "1 rebalance", "1 commit"]);
}

#[test]
fn exited_clients_come_last_and_make_room() {
    let write = |name: &str, id: u64| {
        produce(id, Some(0), false, json!({"client_id": name, "connection": id}))
    };
    let mut timelines =
        timelines(&[write("app", 1), write("b", 2), closed(3, "closed by the client")]);
    let names = |view: &View| Vec::from_iter(view.clients.iter().map(|it| it.name.clone()));
    assert_eq!(names(&timelines.view(0, 2000, Vec::new())), ["app", "b"]);
    assert_eq!(names(&timelines.view(0, 3000, Vec::new())), ["b", "app"]);
    (0..MAX_LANES as u64 - 1)
        .for_each(|index| timelines.add(&write(&index.to_string(), 4 + index)));
    let view = timelines.view(0, 1_000_000, Vec::new());
    assert_eq!((view.clients.len(), &*view.clients[0].name), (MAX_LANES, "b"));
    assert_eq!(view.omissions, ["Left out: 1 client that had been silent longest."]);
}

#[test]
fn a_long_run_keeps_its_totals_and_evidence_within_bounds() {
    let failure = |at_ms, error: &str| request(at_ms, "Produce", json!({"errors": [error]}));
    let mut timelines = timelines(&[failure(0, "FIRST")]);
    let mut write = produce(0, Some(0), false, json!({}));
    for index in 0..3 * MAX_FACTS as u64 {
        write.at_us = index * 1000;
        timelines.add(&write);
    }
    let steady = client(&timelines, 6000);
    assert_eq!(
        texts(&steady),
        ["Produce failed with FIRST on broker 1", "Wrote 6000 records to t"]
    );

    timelines.add_evidence(&failure(6000, "EVIDENCE"));
    (0..2 * MAX_FACTS).for_each(|index| timelines.add(&failure(6001, &format!("E{index}"))));
    let view = timelines.view(0, 6_001_000, Vec::new());
    assert!(timelines.lanes[0].facts.len() <= MAX_FACTS && view.clients[0].items.len() <= 201);
    assert_eq!(totals(&view.clients[0]), ["4002 errors"]);
    assert!(view.clients[0].items[0].evidence);
    assert_eq!(view.omissions, ["The oldest events of app (producer) are left out."]);
}

/// A ShareFetch for t-0 that acknowledges and then acquires offsets.
fn share_fetch(at_ms: u64, mut partition: Value, errors: &[&str]) -> Entry {
    partition["topic"] = json!("t");
    let fields = json!({"group": "g", "session_epoch": 1, "errors": errors,
        "share_config": {"delivery_count_limit": 2}, "partitions": [partition]});
    request(at_ms, "ShareFetch", fields)
}

fn acquired(first_offset: i64, delivery_count: i16) -> Value {
    json!({"acquired": [{"first_offset": first_offset, "last_offset": 3, "delivery_count": delivery_count}]})
}

#[test]
fn a_share_consumer_is_not_idle_while_it_holds_records() {
    let mut timelines = timelines(&[share_fetch(0, acquired(0, 1), &[])]);
    let waiting = "It has not acknowledged 4 records, and has been silent for 5.0 s";
    assert_eq!(client(&timelines, 5000).status.text, waiting);
    let ranges = json!([{"last_offset": 2, "type": "accept"},
        {"first_offset": 3, "last_offset": 3, "type": "release"}]);
    let mut long_poll =
        share_fetch(6000, json!({"acknowledgements": ranges, "applied": true}), &[]);
    long_poll.request_mut().unwrap().latency_us = 2_000_000;
    timelines.add(&long_poll);
    assert_eq!(client(&timelines, 10_000).status.text, "Idle for 4.0 s");
    timelines.add(&share_fetch(11_000, acquired(3, 2), &[]));
    let client = client(&timelines, 11_000);
    let expected = [
        "Acquired offsets 0 to 3 of t-0",
        "Accepted offsets 0 to 2 of t-0",
        "Released offset 3 of t-0",
        "Acquired offset 3 of t-0 as a redelivery (delivery count 2, the limit)",
    ];
    assert_eq!(texts(&client), expected);
    assert_eq!(totals(&client), ["1 redelivery", "3 accepted", "1 released"]);
    assert_eq!(client.description, "consumer in share group g");
}

#[test]
fn a_failed_acknowledgement_accepts_nothing_and_a_new_leader_redelivers() {
    let error = "INVALID_RECORD_STATE";
    let failed = json!({"acknowledgements": [{"last_offset": 3, "type": "accept"}], "acknowledge_error": error});
    let first = |at_ms| share_fetch(at_ms, acquired(0, 1), &[]);
    let client = client(&timelines(&[first(0), share_fetch(10, failed, &[error]), first(20)]), 20);
    let text = "Acknowledging records of t-0 in a ShareFetch failed with INVALID_RECORD_STATE on \
                broker 1: the client no longer holds these records";
    assert_eq!((texts(&client)[1], totals(&client)), (text, vec!["1 error", "4 redeliveries"]));
}

#[test]
fn each_service_has_its_own_lanes_and_a_worker_is_no_consumer() {
    let of = |name: &str| json!({"service": name, "instance": name});
    let killed = json!({"event": "program", "name": "api", "change": "killed", "client_id": null});
    let entries = [
        produce(0, Some(0), false, of("ship")),
        produce(0, Some(1), false, of("pay")),
        entry(0, killed, &of("api")),
        request(0, "JoinGroup", json!({"group": "workers", "protocol_type": "connect"})),
    ];
    let clients = timelines(&entries).view(0, 0, Vec::new()).clients;
    let lanes = clients.iter().map(|it| format!("{}, {}", it.name, it.description));
    let expected = [
        "app, worker in group workers",
        "api, service",
        "pay: app, producer",
        "ship: app, producer",
    ];
    assert_eq!(Vec::from_iter(lanes), expected);
}

#[test]
fn the_lane_of_a_service_shows_its_crash_and_its_freeze() {
    let changes = [
        (0, json!("started")),
        (3_000, json!("killed")),
        (3_010, json!({"exited": {"status": null}})),
        (6_000, json!("started")),
        (9_000, json!("frozen")),
        (14_000, json!("thawed")),
    ];
    let entries = changes.map(|(at_ms, change)| {
        let event = json!({"event": "program", "name": "api", "change": change, "client_id": null});
        entry(at_ms, event, &json!({"service": "api", "instance": "api"}))
    });
    let view = timelines(&entries).view(0, 14_000_000, Vec::new());
    let items = view.clients[0].items.iter().filter(|it| it.kind != Kind::Note);
    let expected = [
        (Kind::Exit, "The process was killed"),
        (Kind::Stall, "Stalled for 5.0 s: the process is frozen"),
    ];
    assert_eq!(Vec::from_iter(items.map(|it| (it.kind, it.text.as_str()))), expected);
}

#[test]
fn a_process_that_was_killed_waits_no_longer() {
    let killed = json!({"event": "program", "name": "main", "change": "killed", "node": null});
    let held = json!({"instance": "main", "delivery": "client-gone", "latency_us": 5_300_000});
    let entries = [
        entry(1700, killed, &json!({})),
        produce(3000, Some(0), false, json!({"instance": "main", "connection": 2})),
        produce(5300, None, false, held),
    ];
    let view = timelines(&entries).view(0, 6_000_000, Vec::new());
    let stalls = texts(&view.clients[0]).into_iter().filter(|text| text.starts_with("Stalled"));
    let expected = "Stalled for 1.7 s: waiting for broker 1 to respond to Produce to t-0";
    assert_eq!(Vec::from_iter(stalls), [expected]);
    assert_eq!(json!(view.marks)[0]["change"], "killed");
}
