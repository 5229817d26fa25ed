//! Tests of the journal on reports written as JSON.

use serde_json::{Value, json};

use super::store::{MAX_BYTES, MAX_ENTRIES, MAX_PENDING_BYTES};
use super::*;

fn journal() -> Journal {
    Journal::new(|| Duration::ZERO)
}

fn receive(journal: &Journal, node: NodeId, request: &Value) {
    let mut request: Request = serde_json::from_value(request.clone()).unwrap();
    request.delivery = Delivery::Pending;
    let (connection, client_id) = (Some(7), Some("app".to_owned()));
    journal.on_report(node, Report::Received { id: 1, connection, client_id, request }, 0);
}

fn exchange(journal: &Journal, node: NodeId, request: &Value) {
    receive(journal, node, request);
    let request = serde_json::from_value(request.clone()).unwrap();
    journal.on_report(node, Report::Updated { id: 1, request }, 0);
}

fn lines(journal: &Journal) -> Vec<String> {
    journal.read(0).entries.iter().map(ToString::to_string).collect()
}

fn produce(value: &str, delivery: &str) -> Value {
    let batch = json!({"topic": "t", "record_count": 1, "records": [{"value": value}]});
    json!({"api": "Produce", "acks": 1, "delivery": delivery, "partitions": [batch]})
}

#[test]
fn the_oldest_entries_are_evicted_and_counted() {
    let journal = journal();
    (0..MAX_ENTRIES + 5).for_each(|_| journal.add(Event::Connected));
    let page = journal.read_at_most(0, 2);
    assert_eq!((page.entries[0].index, page.next, page.dropped), (5, 7, 5));
    assert_eq!(journal.read(u64::MAX).next, MAX_ENTRIES as u64 + 5);

    let large = Event::Step { text: "x".repeat(MAX_BYTES / 4) };
    (0..5).for_each(|_| journal.add(large.clone()));
    assert_eq!(journal.read_at_most(0, 0).dropped, MAX_ENTRIES as u64 + 7, "three are left");
}

#[test]
fn pending_requests_keep_a_bounded_amount_of_records() {
    let journal = journal();
    let request = produce(&"x".repeat(MAX_PENDING_BYTES * 2 / 3), "pending");
    let kept = || -> Vec<usize> {
        let pending = journal.read(u64::MAX).pending;
        pending.iter().map(|it| it.request().unwrap().partitions[0].records.len()).collect()
    };
    (1..=2).for_each(|node| receive(&journal, node, &request));
    assert_eq!(kept(), [1, 0]);
    journal.on_node_stopped(1);
    receive(&journal, 3, &request);
    assert_eq!(kept(), [0, 1]);
}

#[test]
fn idle_requests_are_folded_until_something_changes() {
    let journal = journal();
    let fetch = |offset: i64, end: Option<i64>| {
        let partition = json!({"topic": "t", "offset": offset, "end_offset": end});
        json!({"api": "Fetch", "partitions": [partition]})
    };
    let heartbeat =
        |generation: i32| json!({"api": "Heartbeat", "group": "g", "generation": generation});
    for _ in 0..3 {
        exchange(&journal, 1, &fetch(0, None));
        exchange(&journal, 1, &heartbeat(1));
    }
    for request in [fetch(0, Some(2)), fetch(2, None), json!({"api": "Fetch"}), heartbeat(2)] {
        exchange(&journal, 1, &request);
    }
    let expected = [
        "app -> b1: connected",
        "app -> b1: Fetch t-0 at 0: ok (3 times)",
        "app -> b1: Heartbeat group g generation 1: ok (3 times)",
        "app -> b1: Fetch t-0 [0,2): ok",
        "app -> b1: Fetch t-0 at 2: ok (2 times)",
        "app -> b1: Heartbeat group g generation 2: ok",
    ];
    assert_eq!(lines(&journal), expected);
}

#[test]
fn a_repeated_assignment_is_an_idle_heartbeat() {
    let journal = journal();
    for partition in [0, 0, 0, 1, 0] {
        let assignment = json!([{"topic": "t", "partitions": [partition]}]);
        let api = "ConsumerGroupHeartbeat";
        exchange(&journal, 1, &json!({"api": api, "generation": 2, "assignment": assignment}));
    }
    let entries = journal.read(0).entries;
    let requests = entries.iter().filter_map(Entry::request);
    let seen = Vec::from_iter(requests.map(|it| (it.is_idle(), it.repeats)));
    assert_eq!(seen, [(false, 0), (true, 1), (false, 0), (false, 0)]);
}

#[test]
fn without_idempotence_only_an_unacknowledged_batch_is_retried() {
    let journal = journal();
    for (node, delivery) in [(1, "closed"), (2, "delivered"), (2, "delivered")] {
        exchange(&journal, node, &produce("a", delivery));
    }
    let entries = journal.read(0).entries;
    let retries = entries.iter().filter_map(|it| Some(it.request()?.partitions[0].retry));
    assert_eq!(Vec::from_iter(retries), [false, true, false]);
}

#[test]
fn a_stopped_node_ends_only_its_own_requests_and_connections() {
    let journal = journal();
    [1, 2]
        .into_iter()
        .for_each(|node| receive(&journal, node, &produce(&node.to_string(), "pending")));
    journal.on_node_stopped(1);
    let expected = [
        "app -> b1: Produce acks=1 t-0 [\"1\"]: no response, broker stopped",
        "app -> b1: disconnected (the broker stopped)",
    ];
    assert_eq!(lines(&journal)[2..], expected);
    assert_eq!(Vec::from_iter(journal.read(0).pending.iter().map(|it| it.node)), [Some(2)]);
}

#[test]
fn another_coordinator_is_a_move() {
    let journal = journal();
    for node in [Some(1), None, Some(1), Some(3)] {
        let found = json!({"kind": "group", "key": "g", "node": node});
        exchange(&journal, 1, &json!({"api": "FindCoordinator", "coordinators": [found]}));
    }
    let moves = Vec::from_iter(lines(&journal).into_iter().filter(|it| it.contains("moved")));
    assert_eq!(moves, ["app -> b1: the coordinator of group g moved from b1 to b3"]);
}

#[test]
fn any_text_stays_on_one_line_and_survives_json() {
    let (journal, text) = (journal(), "a\n\u{1b}[2J");
    let mut request = produce(text, "delivered");
    (request["group"], request["topics"]) = (json!(text), json!([text]));
    request["partitions"][0]["topic"] = json!(text);
    exchange(&journal, 1, &request);
    journal.on_report(1, Report::Closed { connection: 7, reason: text.into() }, 0);
    journal.add(Event::Step { text: text.into() });
    journal
        .add(Event::Program { name: text.into(), change: ProgramChange::Exited { status: None } });
    assert!(!lines(&journal).concat().contains(char::is_control), "{:?}", lines(&journal));
    let page = journal.read(0);
    assert_eq!(serde_json::from_value::<Page>(json!(page)).unwrap(), page);
}
