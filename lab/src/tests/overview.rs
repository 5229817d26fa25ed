//! The overview of partitions and groups, and the contents of a record.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use broker::core::details::{CoordinatorView, RecordContents};
use parking_lot::Mutex;
use protocol::TopicPartition;
use replication::trace::{Event, Why};
use serde_json::{Value, json};
use testkit::model::Action;
use testkit::model::journal::Entry;

use super::{Page, column, find, items, lose_a_write};
use crate::{Lab, LiveCluster, Recording, journal_overview};

fn fields(row: &Value, keys: &str) -> Value {
    keys.split(' ').map(|key| row[key].clone()).collect()
}

fn partition(page: &mut Page, name: &str) -> Value {
    find(&page.call("overview", json!({}))["partitions"], "name", name).clone()
}

fn record(page: &mut Page, offset: i64, epoch: i32) -> Value {
    page.call("record", json!({ "offset": offset, "epoch": epoch }))
}

fn parsed<T: serde::de::DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

/// A cluster whose replicas have these records.
struct Replicas(Vec<RecordContents>);

impl LiveCluster for Replicas {
    fn perform(&mut self, _: Vec<Action>) -> Result<(), String> {
        Err("it only has records".into())
    }

    fn focus(&mut self, _: &TopicPartition, _: Range<i64>) {}

    fn read_record(&mut self, _: &TopicPartition, _: i64) -> Vec<RecordContents> {
        self.0.clone()
    }
}

fn live(recording: Recording, records: Vec<RecordContents>) -> Page {
    let lab = Lab::live("Live", Arc::new(Mutex::new(recording)), Box::new(Replicas(records)));
    let mut page = Page { lab, shown: Value::Null };
    page.go("open", json!({}));
    page
}

fn append(recording: &mut Recording, at_us: u64, partition: &str, offsets: Range<i64>) {
    let event = json!({ "event": "AppendedAsLeader", "partition": partition, "leader_epoch": 0,
        "base_offset": offsets.start, "log_end": offsets.end, "why": "AppendedByLeader" });
    recording.event(at_us, 1, &parsed::<Event>(event), None);
}

#[test]
fn a_partition_shows_follower_lag_and_each_stage_of_an_outage() {
    let mut page = Page::default_run();
    page.act(json!([{ "kill": 3 }])).produce("a", "1").produce("b", "1").pass_ms(100);
    let (stalled_us, stalled) = (page.at_us(), partition(&mut page, "orders-0"));
    assert_eq!(fields(&stalled, "leader isr high_watermark"), json!([1, [1, 2, 3], 3]));
    assert_eq!(column(&stalled["followers"], "lag"), json!([0, 2]));
    assert_eq!(column(&stalled["followers"], "outage"), json!([null, "down"]));

    let state = |page: &mut Page| fields(&partition(page, "orders-0"), "health high_watermark");
    assert_eq!(state(page.pass_ms(10_000)), json!(["under-replicated", 5]));
    assert_eq!(state(page.act(json!([{ "kill": 1 }, { "kill": 2 }]))), json!(["leader down", 5]));
    assert_eq!(state(page.pass_ms(10_000)), json!(["offline", null]));
    assert_eq!(partition(page.seek(stalled_us), "orders-0"), stalled);
}

#[test]
fn a_partition_is_not_healthy_while_an_isr_member_has_a_fault() {
    for (fault, health) in [
        (json!({ "kill": 3 }), "follower down"),
        (json!({ "freeze": 3 }), "follower frozen"),
        (json!({ "cut": { "from": 3, "plane": "data" } }), "degraded"),
        (json!({ "kill": 1 }), "leader down"),
    ] {
        let mut page = Page::default_run();
        let row = partition(page.act(json!([fault])).pass_ms(100), "orders-0");
        assert_eq!(fields(&row, "isr health"), json!([[1, 2, 3], health]));
        let listed = page.call("partitions", json!({}));
        assert_eq!(find(&listed["partitions"], "name", "orders-0")["health"], health);
    }
}

#[test]
fn a_trace_that_starts_late_claims_nothing_that_it_has_not_seen() {
    let mut recording = Recording::default();
    append(&mut recording, 1, "t-0", 40..41);
    let overview = live(recording, Vec::new()).call("overview", json!({}));
    let row = fields(&overview["partitions"][0], "leader isr high_watermark health");
    assert_eq!((row, &overview["groups"]), (json!([1, null, null, null]), &Value::Null));
}

#[test]
fn too_many_partitions_are_cut_off_with_a_note() {
    let mut recording = Recording::default();
    (0..5001).for_each(|index| append(&mut recording, 1, &format!("t-{index}"), 0..1));
    let overview = live(recording, Vec::new()).call("overview", json!({}));
    assert_eq!(items(&overview["partitions"]).len(), 5000);
    assert!(overview["notes"][0].as_str().unwrap().contains("5000 of 5001"));
}

#[test]
fn a_simulated_group_has_its_members_and_lag_at_the_cursor() {
    let mut page = Page::default_run();
    let join = |id| json!({ "join-group": { "topic": "orders", "group": "g", "consumer": id } });
    let before_us = page.at_us();
    page.pass_ms(1).act(json!([
        join("A"),
        { "poll": { "topic": "orders", "consumer": "A" } },
        { "commit-offsets": { "topic": "orders", "consumer": "A" } },
        join("B"),
    ]));
    page.go("frame", json!({ "at_us": null })).produce("a", "all").pass_ms(300);
    let group = &page.call("overview", json!({}))["groups"][0];
    assert_eq!(fields(group, "id state generation lag"), json!(["g", "Stable", 2, 1]));
    assert_eq!(column(&group["members"], "assignment"), json!(["orders [0]", ""]));
    assert_eq!(fields(&group["partitions"][0], "member committed lag"), json!(["A", 3, 1]));
    assert_eq!(page.seek(before_us).call("overview", json!({}))["groups"], json!([]));
}

fn coordinator(leader_epoch: i32, groups: Value) -> CoordinatorView {
    let shard = json!({ "partition": 0, "leader_epoch": leader_epoch, "groups": groups });
    parsed(json!({ "partition_count": 1, "shards": [shard] }))
}

fn group(id: &str, offset: i64, members: &[&str]) -> Value {
    let members = members.iter().zip(0..).map(|(id, index)| {
        json!({ "id": id, "client_id": "app", "assignment": [["t", index], ["t", index + 2]] })
    });
    json!({ "id": id, "state": "Stable", "generation": 1, "offsets": { "t": { "0": offset } },
        "members": members.collect::<Vec<_>>() })
}

#[test]
fn a_group_follows_its_newest_coordinator_and_outlasts_an_outage() {
    let mut recording = Recording::default();
    append(&mut recording, 1, "t-0", 0..9);
    let moved = json!({ "event": "HighWatermarkMoved", "partition": "t-0", "from": 0, "to": 9,
        "why": "Retention" });
    recording.event(1, 1, &parsed(moved), None);
    let view = |epoch, offset| coordinator(epoch, json!([group("g", offset, &["m-1", "m-2"])]));
    recording.coordinators(10, &[(1, view(0, 2)), (2, view(1, 4)), (3, view(0, 2))].into());
    recording.coordinators(20, &BTreeMap::new());
    recording.coordinators(30, &[(1, coordinator(2, json!([])))].into());
    let mut page = live(recording, Vec::new());
    let mut at = |at_us: u64| page.call("overview", json!({ "at_us": at_us }));

    let served = &at(10)["groups"][0];
    assert_eq!(fields(served, "coordinator stale lag lag_incomplete"), json!([2, false, 5, true]));
    assert_eq!(column(&served["members"], "label"), json!(["app…m-1", "app…m-2"]));
    assert_eq!(served["members"][1]["assignment"], "t [1, 3]");
    assert_eq!(column(&served["partitions"], "lag"), json!([5, null, null, null]));
    assert_eq!(fields(&at(20)["groups"][0], "coordinator stale lag"), json!([null, true, 5]));
    assert_eq!(items(&at(20)["notes"]).len(), 1);
    assert_eq!(fields(&at(30), "groups notes"), json!([[], []]));
}

#[test]
fn a_share_group_lists_its_members_without_offsets() {
    let mut shared = group("g", 0, &["m-1", "m-2"]);
    (shared["is_share"], shared["offsets"]) = (json!(true), json!({}));
    let mut recording = Recording::default();
    recording.coordinators(10, &[(1, coordinator(0, json!([shared])))].into());
    let overview = live(recording, Vec::new()).call("overview", json!({ "at_us": 10 }));
    let row = &overview["groups"][0];
    assert_eq!(fields(row, "share member_count partitions"), json!([true, 2, []]));
}

#[test]
fn groups_with_members_come_first_and_are_the_last_to_be_cut_off() {
    let empty = (0..1000).map(|index| group(&format!("a{index}"), 0, &[]));
    let groups: Value = empty.chain([group("z", 0, &["m"])]).collect();
    let mut recording = Recording::default();
    recording.coordinators(1, &[(1, coordinator(0, groups))].into());
    let overview = live(recording, Vec::new()).call("overview", json!({}));
    let groups = items(&overview["groups"]);
    assert_eq!((groups.len(), &groups[0]["id"]), (1000, &json!("z")));
    assert!(overview["notes"][0].as_str().unwrap().contains("left out"));
}

#[test]
fn a_journal_counts_only_committed_transactions_and_current_members() {
    let request = |node: i32, client: &str, mut request: Value| -> Entry {
        let entry = json!({ "event": "request", "node": node, "client_id": client,
            "applied": "yes" });
        request.as_object_mut().unwrap().extend(entry.as_object().unwrap().clone());
        parsed(request)
    };
    let member = |api: &str, id: &str, generation: i32| {
        let assignment = (api == "SyncGroup").then(|| json!([{ "topic": "t", "partitions": [0] }]));
        let fields = json!({ "api": api, "group": "g", "member": id, "generation": generation,
            "assignment": assignment });
        request(3, id, fields)
    };
    let transaction = |offset: i64, commit: bool| {
        let partitions = json!([{ "topic": "t", "offset": offset, "applied": true }]);
        let offsets = json!({ "api": "TxnOffsetCommit", "group": "g", "transactional_id": "x",
            "partitions": partitions });
        let end = json!({ "api": "EndTxn", "transactional_id": "x", "commit": commit });
        [request(3, "b", offsets), request(1, "b", end)]
    };
    let fetch = json!({ "api": "Fetch", "partitions": [{ "topic": "t", "high_watermark": 9 }] });
    let mut entries = vec![member("JoinGroup", "a", 1), member("SyncGroup", "a", 1)];
    entries.extend([member("JoinGroup", "b", 2), member("SyncGroup", "b", 2)]);
    entries.push(request(2, "b", fetch));
    entries.extend([transaction(4, true), transaction(8, false)].concat());

    let overview = journal_overview(&entries);
    let (row, group) = (&overview["partitions"][0], &overview["groups"][0]);
    assert_eq!(fields(row, "leader high_watermark isr followers"), json!([2, 9, null, null]));
    assert_eq!(fields(group, "state generation coordinator member_count"), json!([null, 2, 3, 1]));
    assert_eq!(fields(&group["partitions"][0], "member committed lag"), json!(["b", 4, 5]));
}

#[test]
fn a_record_has_its_key_headers_and_value() {
    let mut page = Page::default_run();
    let headers = json!([{ "key": "h", "value": "" }, { "key": "h", "value": null }]);
    let records = json!([
        { "key": { "hex": "ff00" }, "value": null, "headers": headers },
        { "key": "a\u{0}", "value": "€".repeat(6000) },
    ]);
    page.act(json!([{ "produce": { "topic": "orders", "records": records } }])).pass_ms(100);
    let shape = |bytes: &Value| fields(bytes, "encoding shown_bytes size_bytes");

    let first = &record(&mut page, 3, 0)["contents"];
    assert_eq!((&first["key"]["data"], &first["value"]), (&json!("ff 00"), &Value::Null));
    assert_eq!(first["headers"][0][0]["data"], "h");
    assert_eq!(shape(&first["headers"][0][1]), json!(["text", 0, 0]));
    assert_eq!((&first["headers"][1][1], &first["header_count"]), (&Value::Null, &json!(2)));
    let second = &record(&mut page, 4, 0)["contents"];
    assert_eq!(second["key"]["data"], "61 00");
    assert_eq!(shape(&second["value"]), json!(["text", 16_383, 18_000]));
    assert!(record(&mut page, 5, 0)["unavailable"].is_string());

    let elsewhere = json!({ "offset": 3, "epoch": 0, "view": { "partition": "other-0" } });
    assert_eq!(page.call("record", elsewhere)["error"]["kind"], "invalid");
}

#[test]
fn a_truncated_record_and_its_replacement_keep_their_own_bytes() {
    let mut page = Page::default_run();
    lose_a_write(&mut page, "1");
    let current = find(&page.replica(1)["cells"], "offset", 3)["epoch"].as_i64().unwrap();
    let mut value = |epoch| record(&mut page, 3, epoch)["contents"]["value"]["data"].clone();
    assert_eq!([value(0), value(current as i32)], ["x", "y"]);
}

#[test]
fn a_live_cluster_never_returns_another_record_in_place_of_a_missing_one() {
    let stored = |offset, epoch| {
        let mut record = RecordContents::default();
        (record.offset, record.epoch) = (offset, epoch);
        record
    };
    let mut recording = Recording::default();
    append(&mut recording, 1, "t-0", 0..3);
    let deleted = Event::TopicDeleted {
        topic: "t".into(),
        topic_id: Default::default(),
        why: Why::OperatorRequest,
    };
    recording.event(2, 1, &deleted, None);
    append(&mut recording, 3, "t-0", 0..3);
    let mut page = live(recording, vec![stored(0, 1), stored(2, 0)]);

    let has_contents = |page: &mut Page, offset| record(page, offset, 0)["contents"].is_object();
    assert_eq!([0, 1, 2].map(|offset| has_contents(&mut page, offset)), [false, false, true]);
    assert!(record(page.seek(1), 2, 0)["unavailable"].as_str().unwrap().contains("deleted, and"));
}
