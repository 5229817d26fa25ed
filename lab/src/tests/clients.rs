//! What the clients experienced: their timelines, their status on the board, and duplicates.

use broker::core::journal::Report;
use protocol::NodeId;
use replication::trace::{Event, RequestInfo, Why};
use serde_json::{Value, json};
use testkit::model::Snapshot;
use testkit::model::journal::{Journal, Request};
use testkit::model::snapshot::State;

use super::sources::{Calls, lossy_simulation, record_trace, show, simulate};
use super::{Page, column, find, items};
use crate::Recording;

fn totals(client: &Value) -> Vec<&str> {
    items(&client["totals"]).iter().map(|total| total[2].as_str().unwrap()).collect()
}

#[test]
fn the_timeline_of_a_lost_acknowledgement_follows_the_cursor() {
    let mut page = Page::default_run();
    page.act(
        json!([{ "client-fault": { "action": "drop-response", "api": "Produce", "count": 1 } }]),
    );
    let failed_us = page.produce("x", "all").pass_ms(100).at_us();
    page.pass_ms(10).produce("x", "all").pass_ms(100);
    let view = page.call("clients", json!({}));
    assert_eq!(totals(&view["clients"][0]), ["1 error", "1 retry", "1 duplicate"]);
    assert_eq!((&view["omissions"], items(&view["marks"]).len()), (&json!([]), 1));
    assert!(view["marks"][0]["text"].as_str().unwrap().contains("drop-response"), "{view}");
    assert_eq!(page.frame()["counters"]["unchecked"], Value::Null);
    let earlier = page.call("clients", json!({ "at_us": failed_us }));
    assert_eq!(totals(&earlier["clients"][0]), ["1 error"]);
}

#[test]
fn a_trace_names_what_it_cannot_count() {
    let simulation = lossy_simulation();
    let unchecked = |page: &Page| -> Vec<String> {
        page.frame()["counters"]["unchecked"].as_object().unwrap().keys().cloned().collect()
    };
    let mut page = show(record_trace(&simulation, true), &Calls::default());
    assert_eq!(unchecked(&page), ["duplicated"]);
    let view = page.call("clients", json!({}));
    assert!(view["omissions"][0].as_str().unwrap().contains("duplicates, rebalances"), "{view}");
    find(&view["clients"][0]["items"], "kind", "write");
    find(&view["marks"], "text", "Broker 2 becomes the leader of orders-0");
    assert!(view["marks"].to_string().contains("Fault begins: "), "{}", view["marks"]);

    let mut old = unchecked(&show(record_trace(&simulation, false), &Calls::default()));
    old.sort();
    assert_eq!(old, ["acknowledged", "duplicated", "lost"]);
}

fn event(mut fields: Value) -> Event {
    (fields["partition"], fields["why"]) = (json!("t-0"), json!(Why::OperatorRequest));
    serde_json::from_value(fields).unwrap()
}

/// Broker 1 appends a record, and responds to `client`.
fn write(recording: &mut Recording, at_us: u64, client: &str, offset: i64) {
    let appended = json!({ "event": "AppendedAsLeader", "base_offset": offset,
        "log_end": offset + 1, "leader_epoch": 0 });
    let responded =
        json!({ "event": "ProduceAnswered", "base_offset": offset, "acks": -1, "error_code": 0 });
    recording.event(at_us, 1, &event(appended), None);
    recording.event(at_us, 1, &event(responded), Some(&RequestInfo::from_client(Some(client))));
}

/// Adds an entry of `client` on broker 1 to the timelines.
fn report(recording: &mut Recording, at_us: u64, client: &str, mut entry: Value) {
    (entry["at_us"], entry["client_id"]) = (json!(at_us), json!(client));
    (entry["node"], entry["connection"]) = (json!(1), json!(client.len()));
    recording.clients.timelines.add(&serde_json::from_value(entry).unwrap());
}

#[test]
fn a_stalled_or_idle_producer_is_not_green_and_an_exited_one_comes_last() {
    let mut recording = Recording::default();
    recording.follow_journal(Journal::new(Default::default));
    for (offset, client) in [(0, "a"), (1, "idle"), (2, "stalled")] {
        write(&mut recording, 0, client, offset);
        report(
            &mut recording,
            0,
            client,
            json!({ "event": "request", "api": "Produce",
            "partitions": [{ "topic": "t" }] }),
        );
    }
    report(
        &mut recording,
        1,
        "a",
        json!({ "event": "disconnected", "reason": "closed by the client" }),
    );
    report(
        &mut recording,
        1,
        "stalled",
        json!({ "event": "request", "api": "EndTxn", "commit": true,
        "transactional_id": "pay", "delivery": "broker-stopped" }),
    );
    recording.advance(5_000_001);
    let mut page = show(recording, &Calls::default());
    let expected = json!([
        "Idle. Offset 1 acknowledged (acks=all)",
        "Stalled for 5.0 s: EndTxn (commit) got no response",
        "Disconnected. Offset 0 acknowledged (acks=all)",
    ]);
    assert_eq!(column(&page.frame()["clients"], "text"), expected);
    assert_eq!(column(&page.frame()["clients"], "tone"), json!(["info", "waiting", "info"]));
    assert_eq!(column(&page.seek(0).frame()["clients"], "tone"), json!(["ok", "ok", "ok"]));
}

#[test]
fn a_producer_in_a_trace_stalls_when_its_broker_crashes() {
    let mut recording = Recording::default();
    write(&mut recording, 0, "app", 0);
    recording.event(
        10,
        1,
        &Event::NodeCrashed { crashed: NodeId(1), loses_unsynced: false, why: Why::FaultInjected },
        None,
    );
    recording.advance(2_000_010);
    let page = show(recording, &Calls::default());
    assert_eq!(
        page.frame()["clients"][0]["text"],
        "Stalled for 2.0 s: broker 1 stopped (affects t-0)"
    );
}

/// The timeline at `at_us` of a consumer that fetches each broker, partition and offset in `fetched`.
/// Broker 3 leads t-0 and follows t-1, whose high watermark is 5. It stops at once, and `change`
/// happens 3 seconds later. At 6 seconds, the high watermark has advanced.
fn with_broker_3_down(fetched: &[(i32, i32, i64)], change: fn(&mut Snapshot), at_us: u64) -> Value {
    let text =
        "{version: 1, title: t, topics: {t: {replicas: [[3, 1], [1, 3], [1, 2]]}}, steps: [heal]}";
    let (mut snapshot, mut recording) = (simulate(text).snapshot(false), Recording::default());
    recording.follow_journal(Journal::new(Default::default));
    set_log(&mut snapshot, 5, 5);
    recording.snapshot(0, &snapshot);
    for (node, partition, offset) in fetched {
        let partitions = json!([{ "topic": "t", "partition": partition, "offset": offset }]);
        let entry = json!({ "event": "request", "api": "Fetch", "at_us": 0, "client_id": "app",
            "node": node, "connection": node, "partitions": partitions });
        recording.clients.timelines.add(&serde_json::from_value(entry).unwrap());
    }
    let stop = |snapshot: &mut Snapshot| snapshot.nodes[2].state = State::Down;
    let advance = |snapshot: &mut Snapshot| set_log(snapshot, 6, 6);
    for (at_us, change) in [(10, stop as fn(&mut _)), (3_000_010, change), (6_000_010, advance)] {
        change(&mut snapshot);
        recording.snapshot(at_us, &snapshot);
        recording.read_journal();
    }
    recording.advance(9_000_000);
    show(recording, &Calls::default()).call("clients", json!({ "at_us": at_us }))["clients"][0]
        .take()
}

/// Sets the offsets of the leader of t-1.
fn set_log(snapshot: &mut Snapshot, high_watermark: i64, log_end: i64) {
    let leader = &mut snapshot.topics[0].partitions[1].replicas[0];
    (leader.high_watermark, leader.log_end) = (Some(high_watermark), Some(log_end));
}

#[test]
fn a_stopped_follower_stalls_the_consumers_at_the_high_watermark() {
    for (fetched, status) in [
        (&[(3, 0, 0), (1, 1, 5), (1, 2, 0)][..], "broker 3 stopped (affects t-0, t-1)"),
        (&[(1, 1, 5), (1, 2, 0)], "broker 3 stopped (affects t-1)"),
    ] {
        let client = with_broker_3_down(fetched, |_| {}, 2_000_010);
        assert_eq!(client["status"]["text"], format!("Stalled for 2.0 s: {status}"));
    }
    for unaffected in [(1, 2, 0), (1, 1, 4)] {
        let client = with_broker_3_down(&[unaffected], |_| {}, 2_000_010);
        assert_eq!(client["status"]["state"], "idle", "{unaffected:?}");
    }
}

#[test]
fn a_consumers_stall_outlasts_a_followers_outage_while_records_are_uncommitted() {
    fn shrink(snapshot: &mut Snapshot) {
        snapshot.topics[0].partitions[1].isr = vec![1];
    }
    fn shrink_below_min_isr(snapshot: &mut Snapshot) {
        shrink(snapshot);
        set_log(snapshot, 5, 6);
    }
    fn restart(snapshot: &mut Snapshot) {
        snapshot.nodes[2].state = State::Running;
        set_log(snapshot, 5, 6);
    }
    for (change, seconds) in [(shrink as fn(&mut _), 3), (shrink_below_min_isr, 6), (restart, 6)] {
        let client = with_broker_3_down(&[(1, 1, 5)], change, 9_000_000);
        let stall = format!("Stalled for {seconds}.0 s: broker 3 stopped (affects t-1)");
        assert_eq!(column(&client["items"], "text"), json!([stall]));
        assert_eq!(client["status"]["text"], "Working again");
    }
}

#[test]
fn a_response_to_a_client_that_has_left_is_no_acknowledgement() {
    let (mut recording, journal) = (Recording::default(), Journal::new(Default::default));
    recording.follow_journal(journal.clone());
    let partitions = json!([{ "topic": "t", "offset": 0, "applied": true }]);
    let request = json!({ "api": "Produce", "delivery": "client-gone", "partitions": partitions });
    let request: Request = serde_json::from_value(request).unwrap();
    let received =
        Report::Received { id: 1, connection: None, client_id: None, request: request.clone() };
    journal.on_report(1, received, 0);
    journal.on_report(1, Report::Updated { id: 1, request }, 0);
    recording.read_journal();
    (0..2).for_each(|offset| write(&mut recording, 0, "app", offset));
    assert_eq!(show(recording, &Calls::default()).counters()[0], 1);
}

#[test]
fn an_exited_client_makes_room_for_an_active_one() {
    let mut recording = Recording::default();
    recording.follow_journal(Journal::new(Default::default));
    let names: Vec<String> = (1..=32).map(|length| "c".repeat(length)).collect();
    let request = json!({ "event": "request", "api": "Produce", "partitions": [{ "topic": "t" }] });
    for (name, offset) in names.iter().zip(0..) {
        write(&mut recording, offset as u64, name, offset);
        report(&mut recording, offset as u64, name, request.clone());
    }
    let exit = json!({ "event": "disconnected", "reason": "closed by the client" });
    report(&mut recording, 40, &names[5], exit);
    write(&mut recording, 50, "new", 32);
    let labels = column(&show(recording, &Calls::default()).frame()["clients"], "label");
    let is_listed = |name: &str| items(&labels).contains(&json!(name));
    assert_eq!(["new", &names[0], &names[5]].map(is_listed), [true, true, false]);
}

#[test]
#[cfg(feature = "host")]
fn nothing_is_inferred_while_the_journal_is_off() {
    let mut recording = Recording::default();
    recording.follow_journal(Journal::new(Default::default));
    write(&mut recording, 0, "app", 0);
    let open = json!({ "event": "request", "api": "Produce", "transactional_id": "pay",
        "partitions": [{ "topic": "t" }] });
    report(&mut recording, 0, "app", open);
    recording.pause_journal();
    write(&mut recording, 9_000_000, "app", 1);
    let mut page = show(recording, &Calls::default());
    assert_eq!(page.frame()["clients"][0]["tone"], "ok");
    let view = page.call("clients", json!({}));
    assert_eq!(view["clients"][0]["status"]["text"], "Unknown while the client journal is off");
    assert!(view["omissions"][0].as_str().unwrap().contains("between 0 s and now"), "{view}");
}
