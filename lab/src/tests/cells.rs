//! What the lessons on idempotence, groups and compaction show on the board.

use serde_json::{Value, json};

use super::{Page, column, find, items};

fn last_page(lesson: &str) -> Page {
    let mut page = Page::open(json!({ "lesson": lesson }));
    while page.shown["lesson"]["done"] == false {
        page.go("continue", json!({})).go("frame", json!({ "at_us": null }));
    }
    page
}

/// A replica's records as `key=value`, with `-` for a gap.
fn table(page: &Page, node: i32) -> String {
    let text = |cell: &Value| match (&cell["compacted"], &cell["tombstone"]) {
        (Value::Bool(true), _) => "-".to_owned(),
        (_, Value::Bool(true)) => format!("{}=deleted", cell["key"]),
        _ => format!("{}={}", cell["key"], cell["value"]),
    };
    let cells: Vec<String> = items(&page.replica(node)["cells"]).iter().map(text).collect();
    cells.join(" ").replace('"', "")
}

#[test]
fn only_an_idempotent_producers_records_have_sequence_numbers() {
    let page = last_page("idempotence");
    let cells = &page.replica(2)["cells"];
    assert_eq!(column(cells, "value"), json!(["a", "b", "b", "c", "d", "e", "e"]));
    assert_eq!(column(cells, "sequence"), json!([null, null, null, 0, 1, 2, 0]));
}

#[test]
fn each_member_has_its_own_position_beside_the_committed_offset() {
    let page = last_page("offset-commits");
    let client = |label: &str| find(&page.frame()["clients"], "label", label);
    let positions = ["A (removed)", "B", "Group billing"].map(|label| &client(label)["position"]);
    assert_eq!(json!(positions), json!([4, 5, 5]));
    let rejection = find(&page.frame()["arrows"], "label", "UNKNOWN_MEMBER_ID");
    assert_eq!(rejection["to"], client("A (removed)")["id"]);
    assert_eq!(rejection["api"], "OffsetCommit");
    find(&page.frame()["arrows"], "label", "Commit offset 4, generation 2");
}

fn lesson_page(lesson: &str, number: usize) -> Page {
    let mut page = Page::open(json!({ "lesson": lesson, "page": number }));
    page.go("frame", json!({ "at_us": null }));
    page
}

#[test]
fn an_expired_member_looks_dead_in_its_row_and_sends_no_heartbeat() {
    let consumers = |page: &Page, key| {
        let all = items(&page.frame()["clients"]).iter();
        Value::from_iter(all.filter(|it| it["kind"] == "consumer").map(|it| it[key].clone()))
    };
    let alive = lesson_page("offset-commits", 6);
    assert_eq!(consumers(&alive, "label"), json!(["A", "B", "Group billing"]));
    let mut page = lesson_page("offset-commits", 7);
    assert_eq!(consumers(&page, "label"), json!(["A (removed)", "B", "Group billing"]));
    assert_eq!(consumers(&page, "exited"), json!([true, false, false]));
    let timelines = page.call("clients", json!({})).to_string();
    assert!(timelines.contains("generation 3") && !timelines.contains("Heartbeat"), "{timelines}");

    let join = json!({ "join-group": { "topic": "orders", "group": "billing", "consumer": "A" } });
    page.act(json!([join])).pass_ms(1000);
    assert_eq!(consumers(&page, "exited"), json!([false, false, false]));
}

#[test]
fn a_label_has_the_field_that_its_lesson_is_about() {
    for (lesson, number, label) in [
        ("fetch-sessions", 3, "Response lists 6 partitions"),
        ("fetch-sessions", 6, "Fetch lists 0 partitions"),
        ("diverging-epochs", 9, "Fetch from offset 5, last epoch 0"),
        ("idempotence", 8, "Produce #1, acks=all"),
    ] {
        find(&lesson_page(lesson, number).frame()["arrows"], "label", label);
    }
    let page = lesson_page("compaction-race", 9);
    let consumer = find(&page.frame()["clients"], "kind", "consumer");
    let response = find(&page.frame()["arrows"], "to", consumer["id"].clone());
    assert_eq!(column(&response["records"], "value"), json!(["x=a", "y=b"]));
    assert_eq!(response["record_count"], 2);
}

#[test]
fn the_compaction_comparison_shows_each_replicas_own_gaps() {
    let mut page = Page::default_run();
    let runs = page.call("compare", json!({ "id": "compaction" }));
    for (side, returned) in [("left", "x=a - y=b z=c"), ("right", "- - y=b z=c")] {
        page.shown = runs[side].clone();
        while page.replica(1)["log_end"].as_i64() < Some(2) {
            page.pass_ms(100);
        }
        assert_eq!(table(&page, 1), "x=a x=deleted", "{side}");
        page.finish();
        assert_eq!([table(&page, 1), table(&page, 3)], ["- - y=b z=c", returned], "{side}");
        let counters = &page.frame()["counters"];
        assert!(counters["duplicated"] == 0 && counters["unchecked"].is_null(), "{counters}");
    }
}

#[test]
fn a_follower_that_starts_from_the_tier_shows_its_records_as_tiered() {
    let text = scenarios::source("tiered-storage/follower-starts-from-tier").unwrap();
    let mut page = Page::open(json!({ "text": text }));
    let events = page.finish().call("events", json!({ "count": 500 }));
    let text = "Broker 3 starts from the remote tier, with an empty local log at offset 3";
    page.seek(find(&events["events"], "text", text)["at_us"].as_u64().unwrap());
    let replica = page.replica(3);
    assert_eq!((&replica["log_start"], &replica["local_log_start"]), (&json!(0), &json!(3)));
    assert_eq!(column(&replica["cells"], "value"), json!(["a", "b", "c"]));
    assert_eq!(column(&replica["cells"], "tiered"), json!([true, true, true]));
    assert_eq!(page.counters(), [3, 3, 0, 0]);
}

#[test]
fn diverged_remote_segments_count_as_lost() {
    let text = scenarios::source("tiered-storage/diverged-segments").unwrap();
    let mut page = Page::open(json!({ "text": text }));
    let cells = &page.finish().replica(4)["cells"];
    assert_eq!(column(cells, "value"), json!(["shared", "new1", "new2"]));
    assert_eq!(page.counters(), [6, 3, 3, 0]);
    assert!(page.call("export", json!({}))["text"].is_string());
}
