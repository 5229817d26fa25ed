//! What a frame shows of a simulated run.

use serde_json::{Value, json};

use super::{Page, column, find, items, lose_a_write};

#[test]
fn the_first_screen_is_a_healthy_cluster_without_boot_events() {
    let mut page = Page::default_run();
    page.explains("High watermark is 3: all 3 replicas have every record");
    assert_eq!(page.counters(), [3, 3, 0, 0]);
    assert_eq!(page.at_us(), page.shown["run"]["start_us"]);
    assert_eq!(page.call("events", json!({ "level": "all" }))["total"], 0);
    for node in 1..=3 {
        let replica = page.replica(node);
        assert_eq!(column(&replica["cells"], "value"), json!(["m0", "m1", "m2"]));
        let expected = json!({
            "offset": 2, "epoch": 0, "value": "m2", "committed": true, "acknowledged": true,
            "lost": false, "transaction": null,
        });
        assert_eq!(replica["cells"][2], expected);
        assert_eq!(replica["parked"].is_null(), node == 1, "{replica}");
    }
    assert_eq!(page.frame()["partition"]["min_isr"], 2);
    assert_eq!(page.frame()["quorum"]["tone"], "ok");
}

#[test]
fn the_first_suggestion_shows_why_the_high_watermark_is_stuck() {
    let mut page = Page::default_run();
    let actions = page.frame()["suggestions"][0]["actions"].clone();
    page.act(actions).pass_ms(2000);
    page.explains("High watermark is 3: waiting for broker 3, which leaves the ISR in");
    assert_eq!(page.frame()["explanation"]["nodes"], json!([3]));
    assert_eq!(page.frame()["faults"][0]["both_ways"], true);
    assert_eq!(page.frame()["faults"][0]["plane"], "data");
    let cell = &page.replica(1)["cells"][3];
    assert_eq!((&cell["committed"], &cell["acknowledged"]), (&json!(false), &json!(false)));
    assert_eq!(find(&page.frame()["arrows"], "api", "Produce")["state"], "parked");
    assert_eq!(find(&page.frame()["clients"], "kind", "producer")["tone"], "waiting");
    assert!(page.rows("purgatory").iter().any(|row| row[3] == "high watermark 4"));
    assert!(page.replica(2)["lag"].is_null());

    // Another write does not have to wait for the first, and the countdown is exact.
    page.produce("more", "all").pass_ms(10);
    let producer = find(&page.frame()["clients"], "kind", "producer");
    assert_eq!(producer["text"], "Waiting for 2 writes to be committed (acks=all)");
    let left_ms = page.replica(3)["lag"]["remaining_ms"].as_u64().unwrap();
    assert_eq!(page.pass_ms(left_ms - 20).counters(), [3, 3, 0, 0]);
    assert_eq!(page.pass_ms(100).counters(), [5, 5, 0, 0]);
    assert_eq!(page.replica(3)["in_isr"], false);
    let remove = page.frame()["faults"][0]["remove"].clone();
    page.act(remove).pass_ms(4000).explains("all 3 replicas have every record");
}

#[test]
fn a_lost_acknowledged_write_remains_as_a_ghost() {
    let mut page = Page::default_run();
    lose_a_write(&mut page, "1");
    page.explains("1 acknowledged record is lost");
    assert_eq!(page.counters(), [5, 4, 1, 0]);
    let expected = json!([{
        "offset": 3, "epoch": 0, "value": "x", "committed": false, "acknowledged": true,
        "lost": true, "transaction": null,
    }]);
    assert_eq!(page.replica(1)["ghosts"], expected);
    assert_eq!(column(&page.replica(1)["cells"], "epoch"), json!([0, 0, 0, 1]));
    assert_eq!(
        page.rows("epochs")[..2],
        [json!(["1", "0", "0", "3"]), json!(["1", "1", "3", "4"])]
    );

    let events = page.call("events", json!({ "count": 500 }));
    let truncated = find(&events["events"], "kind", "Truncated");
    assert_eq!(truncated["text"], "Broker 1 truncates offset 3 from its log");
    let detail = page.call("event", json!({ "id": truncated["id"] }));
    assert_eq!(detail["rule"]["id"], "T04");
    assert_eq!(detail["caused_by"]["kind"], "FetchDiverged");
}

#[test]
fn a_retry_after_a_lost_response_is_a_duplicate() {
    let mut page = Page::default_run();
    page.act(
        json!([{ "client-fault": { "action": "drop-response", "api": "Produce", "count": 1 } }]),
    );
    assert_eq!(page.produce("again", "all").pass_ms(100).counters(), [3, 4, 0, 0]);
    assert_eq!(page.produce("again", "all").pass_ms(100).counters(), [4, 5, 0, 1]);
    page.explains("1 record is duplicated");
    page.produce("twice", "0").pass_ms(10).produce("twice", "1").pass_ms(100);
    assert_eq!(page.counters(), [5, 7, 0, 1]);
}

#[test]
fn transactions_show_their_state_and_markers() {
    let mut page = Page::default_run();
    let write =
        |id: &str| json!({ "produce": { "topic": "orders", "values": [id], "transaction": id } });
    page.act(json!([write("a")])).pass_ms(1000).act(json!([write("b")])).pass_ms(1000);
    page.explains("Last stable offset is 3");
    page.act(json!([{ "abort": { "transaction": "a" } }])).pass_ms(1000);
    let states =
        |page: &Page| items(&column(&page.replica(2)["cells"], "transaction"))[3..].to_vec();
    assert_eq!(states(&page), ["aborted", "open", "abort"]);
    assert_eq!(page.replica(1)["last_stable"], 4);
    page.act(json!([{ "commit": { "transaction": "b" } }])).pass_ms(1000);
    assert_eq!(states(&page), ["aborted", "committed", "abort", "commit"]);
    assert_eq!(page.counters(), [5, 5, 0, 0]);
}

#[test]
fn a_consumer_continues_from_its_position() {
    let mut page = Page::default_run();
    let mut consume = |value: &str| {
        page.produce(value, "all").pass_ms(10);
        page.act(json!([{ "consume": { "topic": "orders" } }])).pass_ms(10);
        let consumer = find(&page.frame()["clients"], "kind", "consumer");
        (consumer["position"].clone(), consumer["text"].clone())
    };
    assert_eq!(consume("a"), (json!(4), json!("Read offsets 0 to 3")));
    assert_eq!(consume("b"), (json!(5), json!("Read offset 4")));
}

#[test]
fn panels_decode_messages_and_list_sessions() {
    let mut page = Page::default_run();
    page.produce("a", "all").pass_ms(600);
    let fields: Vec<String> = page.rows("messages").iter().map(|row| row[4].to_string()).collect();
    for expected in [
        "completed because: the maximum wait elapsed",
        "completed because: enough bytes",
        "fetch offset: 4",
    ] {
        assert!(fields.iter().any(|row| row.contains(expected)), "{expected} in {fields:#?}");
    }
    let readers: Vec<&Value> = page.rows("sessions").iter().map(|row| &row[2]).collect();
    assert!(readers.len() == 2 && readers.contains(&&json!("Broker 3")), "{readers:?}");
}

#[test]
fn held_and_dropped_messages_are_visible() {
    let mut page = Page::default_run();
    page.act(json!([{ "hold": { "message": "Fetch", "from": 2 } }, { "cut": { "from": 3, "to": 1, "both_ways": false } }]));
    page.pass_ms(700);
    let state = |page: &Page, from: i32| {
        let mut requests = items(&page.frame()["arrows"]).iter();
        requests.rfind(|it| it["from"] == from && it["api"] == "Fetch").unwrap()["state"].clone()
    };
    assert_eq!((state(&page, 2), state(&page, 3)), (json!("held"), json!("dropped")));
    assert_eq!(state(page.act(json!(["heal"])), 2), "flying");
}

#[test]
fn the_window_follows_the_log_end_unless_it_is_set() {
    let mut page = Page::default_run();
    let values: Vec<String> = (3..100).map(|offset| offset.to_string().repeat(50)).collect();
    page.act(json!([{ "produce": { "topic": "orders", "values": values } }])).pass_ms(10);
    let window = &page.frame()["partition"]["window"];
    assert_eq!(*window, json!({ "from": 85, "to": 101, "first": 0, "last": 100 }));
    assert_eq!(page.replica(1)["cells"][0]["value"].as_str().unwrap().chars().count(), 64);
    page.go("frame", json!({ "view": { "from_offset": 1, "columns": 2 } }));
    assert_eq!(column(&page.replica(1)["cells"], "value"), json!(["m1", "m2"]));
}

/// The names of an interface's own fields in the contract.
fn declared(interface: &str) -> Vec<&'static str> {
    let (_, rest) = include_str!("../../web/api.d.ts")
        .split_once(&format!("interface {interface} {{\n"))
        .unwrap();
    let lines =
        rest.lines().take_while(|line| *line != "}").filter_map(|line| line.strip_prefix("  "));
    let fields = lines.filter(|line| line.starts_with(char::is_alphabetic));
    fields.filter_map(|line| line.split(':').next()).filter(|it| !it.ends_with('?')).collect()
}

#[test]
fn responses_have_exactly_the_fields_of_the_contract() {
    let mut page = Page::default_run();
    page.go("vary", json!({ "change": { "bug": "acked-by-append-alone", "on": true } }));
    page.act(json!([{ "isolate": 3 }])).produce("a", "all").pass_ms(1000);
    let (hello, events) = (page.call("hello", json!({})), page.call("events", json!({})));
    let detail = page
        .call("event", json!({ "id": find(&events["events"], "kind", "AppendedAsLeader")["id"] }));
    let clients = page.call("clients", json!({}));
    let (marks, partitions) = (page.call("marks", json!({})), page.call("partitions", json!({})));
    let (frame, lesson) =
        (page.frame(), Page::open(json!({ "lesson": "kip-101" })).shown["lesson"].clone());
    for (interface, value) in [
        ("Hello", &hello),
        ("ClientTimelines", &clients),
        ("ClientTimeline", &clients["clients"][0]),
        ("ClientItem", &clients["clients"][0]["items"][0]),
        ("ClusterMark", &clients["marks"][0]),
        ("Limits", &hello["limits"]),
        ("Shown", &page.shown),
        ("RunInfo", &page.shown["run"]),
        ("LessonView", &lesson),
        ("LessonPage", &lesson["page"]),
        ("Frame", frame),
        ("Explanation", &frame["explanation"]),
        ("PartitionView", &frame["partition"]),
        ("ReplicaView", page.replica(3)),
        ("Countdown", &page.replica(3)["lag"]),
        ("Cell", &page.replica(3)["cells"][0]),
        ("NodeView", &frame["nodes"][0]),
        ("Choice", &frame["suggestions"][0]),
        ("ClientView", &frame["clients"][0]),
        ("Arrow", &frame["arrows"][0]),
        ("FaultView", &frame["faults"][0]),
        ("Panel", &frame["panels"][0]),
        ("EventPage", &events),
        ("EventView", &frame["recent"][0]),
        ("EventDetail", &detail),
        ("Rule", &detail["rule"]),
        ("Mark", &marks["marks"][0]),
        ("PartitionSummary", &partitions["partitions"][0]),
    ] {
        let actual: Vec<&String> = value.as_object().expect(interface).keys().collect();
        assert_eq!(actual, declared(interface), "{interface}");
    }
}
