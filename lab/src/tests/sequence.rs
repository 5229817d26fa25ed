//! The sequence diagram lists what matters around the cursor.

use serde_json::{Value, json};

use super::{Page, column, find, items, lose_a_write};

impl Page {
    fn sequence(&mut self) -> Value {
        let sequence = self.call("sequence", json!({}));
        assert!(sequence["error"].is_null(), "{sequence}");
        sequence
    }

    /// The rows after `from_us`.
    fn rows_after(&mut self, from_us: u64) -> Vec<Value> {
        let mut rows = items(&self.sequence()["rows"]).to_vec();
        rows.retain(|row| row["at_us"].as_u64() >= Some(from_us));
        rows
    }
}

/// Such as `2 1: Fetch request` or `controller: Elects broker 2`.
fn summary(row: &Value) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let name = |id: &Value| text(id).split(':').next().unwrap().to_owned();
    let ends: Vec<String> = items(&row["lifelines"]).iter().map(name).collect();
    let what = match (&row["message"], &row["label"]) {
        (Value::Null, Value::Null) => text(&row["event"]["text"]),
        (Value::Null, label) => text(label),
        (message, _) => format!("{} {}", text(&message["api"]), text(&message["kind"])),
    };
    format!("{}: {what}", ends.join(" "))
}

#[track_caller]
fn assert_in_order(rows: &[Value], expected: &[&str]) {
    let summaries: Vec<String> = rows.iter().map(summary).collect();
    let mut rest = summaries.iter();
    for line in expected {
        assert!(rest.any(|it| it == line), "no {line:?} at its position in {summaries:#?}");
    }
}

#[test]
fn a_write_is_requested_copied_committed_and_acknowledged() {
    let mut page = Page::default_run();
    let from_us = page.pass_ms(2000).at_us();
    let rows = page.produce("x", "all").pass_ms(100).rows_after(from_us - 500_000);
    // The first request is an idle one, which is listed because its response has the record.
    let expected = [
        "2 1: Fetch request",
        "producer 1: Produce request",
        "1 2: Fetch response",
        "2 1: Fetch request",
        "1: High watermark 4",
        "1 producer: Produce response",
    ];
    assert_in_order(&rows, &expected);
    let copy = rows.iter().find(|row| summary(row) == expected[2]).unwrap();
    assert_eq!(column(&copy["message"]["records"], "value"), json!(["x"]));
    assert_eq!(copy["message"]["label"], "Offset 3, HW 3");
    let lifelines = &page.sequence()["lifelines"];
    let labels = column(lifelines, "label");
    assert_eq!(items(&labels)[..4], ["Producer", "Broker 1", "Broker 2", "Broker 3"]);
    assert_eq!(find(lifelines, "leader", true)["id"], 1);
}

#[test]
fn a_minute_of_idle_fetches_leaves_one_parked_request_for_each_follower() {
    let mut page = Page::default_run();
    let from_us = page.produce("x", "all").pass_ms(2000).at_us();
    let rows = page.pass_ms(60_000).rows_after(from_us);
    let mut summaries: Vec<String> = rows.iter().map(summary).collect();
    summaries.sort();
    assert_eq!(summaries, ["2 1: Fetch request", "3 1: Fetch request"]);
    assert!(rows.iter().all(|row| row["message"]["state"] == "parked"), "{rows:#?}");
    assert_in_order(&page.rows_after(0), &["1 producer: Produce response"]);
}

#[test]
fn a_failover_shows_the_crash_the_election_and_the_truncation() {
    let mut page = Page::default_run();
    lose_a_write(&mut page, "1");
    let rows = page.rows_after(0);
    let expected = [
        "1: Crashes",
        "controller: Fences broker 1",
        "2: Becomes leader",
        "producer 2: Produce request",
        "1: Starts",
        "1: Truncates offset 3",
    ];
    assert_in_order(&rows, &expected);
    assert_in_order(&rows, &["controller: Elects broker 2", "2: Becomes leader"]);
    let actions = rows.iter().filter(|row| row["event"]["kind"] == "Action").map(summary);
    assert_eq!(
        actions.collect::<Vec<_>>(),
        [": Cut the link from broker 1 to all nodes", ": Heal the network"]
    );
    let election = rows.iter().find(|row| row["label"] == "Elects broker 2").unwrap();
    assert_eq!((&election["down"], &election["elements"]), (&json!([1]), &json!(["roles"])));
}

#[test]
fn lost_retries_share_a_row_and_a_parked_write_notes_its_wait() {
    let mut page = Page::default_run();
    let from_us = page.pass_ms(1000).at_us();
    page.act(json!([{ "isolate": 3 }])).produce("x", "all").pass_ms(1000);
    let write = |page: &mut Page| {
        let rows = page.rows_after(from_us);
        rows.into_iter().find(|row| summary(row) == "producer 1: Produce request").unwrap()
    };
    assert_eq!(write(&mut page)["message"]["state"], "parked");

    let rows = page.pass_ms(60_000).rows_after(from_us);
    assert!(write(&mut page)["waited_ms"].as_u64() > Some(1000));
    let lost: Vec<_> = rows.iter().filter(|row| row["message"]["state"] == "dropped").collect();
    let sent: u64 = lost.iter().map(|row| row["count"].as_u64().unwrap()).sum();
    assert!(!lost.is_empty() && sent > lost.len() as u64, "{sent} in {lost:#?}");
}

#[test]
fn an_error_is_listed_with_its_request() {
    let mut page = Page::default_run();
    page.act(json!([{ "produce": { "topic": "orders", "node": 2, "values": ["x"] } }]));
    let rows = page.pass_ms(100).rows_after(0);
    assert_in_order(&rows, &["producer 2: Produce request", "2 producer: Produce response"]);
    let error = rows.iter().find(|row| row["message"]["tone"] == "danger").unwrap();
    assert_eq!(error["message"]["label"], "NOT_LEADER_OR_FOLLOWER");
}

#[test]
fn the_rows_are_a_bounded_window_around_the_cursor() {
    let mut page = Page::default_run();
    let mut times = Vec::new();
    for index in 0..20 {
        times.push(page.produce(&format!("v{index}"), "all").pass_ms(50).at_us());
    }
    let sequence = page.seek(times[14]).sequence();
    let times_us = column(&sequence["rows"], "at_us");
    let times_us: Vec<u64> = items(&times_us).iter().map(|it| it.as_u64().unwrap()).collect();
    assert!(times_us.is_sorted());
    let reached = times_us.partition_point(|at_us| *at_us <= times[14]);
    assert_eq!((reached, times_us.len(), &sequence["earlier"]), (80, 100, &json!(true)));
    assert_eq!(page.seek(times[0]).sequence()["earlier"], false);
}

#[test]
fn a_fetch_from_before_the_timeline_starts_is_listed_with_its_response() {
    let mut page = Page::open(json!({ "lesson": "follower-high-watermark", "page": 7 }));
    let summaries = Vec::from_iter(page.rows_after(0).iter().map(summary));
    let first = summaries.iter().find(|it| it.starts_with("2 1:") || it.starts_with("1 2:"));
    assert_eq!(first.unwrap(), "2 1: Fetch request");
}
