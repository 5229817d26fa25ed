//! The output of `describe` for given responses of the control API.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::render;
use super::watch::{Style, Watcher};

/// Node 1 is isolated and has not learned that node 2 replaced it. Node 3 is frozen.
fn split_brain(leaves_isr_in_ms: u64) -> Value {
    let node = |id: i32, live: bool, offset: i64, quorum: Value| {
        json!({ "id": id, "state": "running", "broker": id < 3000, "controller": id >= 3000,
            "live": live, "metadata_offset": offset, "quorum": quorum, "log_dirs": [],
            "rules": "kafka" })
    };
    json!({
        "active_controller": 3000, "stale": false, "metadata_offset": 9, "silent": {},
        "nodes": [
            node(1, false, 7, Value::Null),
            node(2, true, 9, Value::Null),
            { "id": 3, "state": "frozen", "broker": true, "controller": false, "live": true,
              "address": "127.0.0.1:9096", "pid": 7, "log_dirs": [] },
            node(3000, false, 9, json!({ "role": "leader", "epoch": 1, "leader": 3000 })),
        ],
        "faults": [{ "id": 1, "kind": "cut", "from": 1, "to": 2, "plane": "data" }],
        "topics": [{ "name": "t", "partitions": [{
            "partition": 0, "leader": 2, "leader_epoch": 1, "isr": [2, 3],
            "replicas": [
                { "node": 1, "role": "leader", "leader": 1, "leader_epoch": 0, "isr": [1, 2, 3],
                  "log_start": 0, "log_end": 12, "high_watermark": 10, "pending_isr": [1],
                  "followers": [{ "node": 2, "log_end": 10 }, { "node": 3, "log_end": 10 }],
                  "waiting_for": { "replicas": [2, 3], "below_min_isr": false } },
                { "node": 2, "role": "leader", "leader": 2, "leader_epoch": 1, "isr": [2, 3],
                  "log_start": 0, "log_end": 11, "high_watermark": 10,
                  "followers": [{ "node": 3, "leaves_isr_in_ms": leaves_isr_in_ms }],
                  "waiting_for": { "replicas": [3], "below_min_isr": false } },
                { "node": 3 },
            ],
        }] }],
    })
}

#[test]
fn own_views_are_shown_next_to_the_controllers() {
    let expected = "\
active controller: node 3000

NODE  STATE    ROLES       ADDRESS         PID  FENCED  METADATA  QUORUM-ROLE  QUORUM-EPOCH  QUORUM-LEADER  RULES
1     running  broker      -               -    yes     7         -            -             -              kafka
2     running  broker      -               -    no      9         -            -             -              kafka
3     frozen   broker      127.0.0.1:9096  7    no      -         -            -             -              -
3000  running  controller  -               -    -       9         leader       1             3000           kafka

TOPIC  PARTITION  NODE  ROLE    EPOCH  START  END  HW  ISR  OWN-LEADER  OWN-ISR  CTRL-LEADER  CTRL-EPOCH  CTRL-ISR
t      0          1     leader  0      0      12   10  out  1           1,2,3    2            1           2,3       !
t      0          2     leader  1      0      11   10  in   2           2,3      2            1           2,3
t      0          3     -       -      -      -    -   in   -           -        2            1           2,3

DISAGREEMENTS
t-0: node 1 still acts as leader in epoch 0, but the controller has leader 2 in epoch 1; its acks=1 writes may be lost

WAITING
t-0: the high watermark on node 1 is 10 of 12, waiting for node 2 (at 10) and node 3 (at 10)
t-0: node 1 is waiting for the controller to confirm ISR 1
t-0: the high watermark on node 2 is 10 of 11, waiting for node 3 (no fetch yet, leaves the ISR in 2 s)

FAULTS
1: cut, 1 to 2 (data)
";
    assert_eq!(render(&split_brain(1200)).unwrap(), expected);
}

#[test]
fn a_leaderless_partition_names_the_nodes_that_it_waits_for() {
    for (any_of, all_of, expected) in [
        (json!([1, 3]), json!([]), "node 1 or node 3 to lead\n"),
        (json!([]), json!([2, 3]), "node 2 and node 3, to compare the logs\n"),
        (json!([1]), json!([3]), "node 1 to lead, or for node 3, to compare"),
    ] {
        let mut cluster = split_brain(0);
        let partition = &mut cluster["topics"][0]["partitions"][0];
        (partition["awaits_any_of"], partition["awaits_all_of"]) = (any_of, all_of);
        let text = render(&cluster).unwrap();
        assert!(text.contains(&format!("t-0: no leader, waiting for {expected}")), "{text}");
    }
}

#[test]
fn a_tiered_topic_adds_the_local_log_start() {
    let mut cluster = split_brain(0);
    cluster["topics"][0]["partitions"][0]["replicas"][0]["local_log_start"] = 7.into();
    cluster["nodes"][1]["tier_unavailable"] = true.into();
    cluster["nodes"][1]["tier_latency_ms"] = 250.into();
    let text = render(&cluster).unwrap();
    let table = text.lines().skip_while(|line| !line.starts_with("TOPIC")).take(3);
    let offsets = table.map(|row| Vec::from_iter(row.split_whitespace().skip(5).take(3)).join(" "));
    assert_eq!(Vec::from_iter(offsets), ["START LOCAL-START END", "0 7 12", "0 - 11"]);
    let faults = "node 2: the tier is unavailable\n\
                  node 2: each access to the tier is delayed by 250 ms\n";
    assert!(text.contains(faults), "{text}");
}

#[test]
fn a_lost_quorum_failures_and_min_isr_are_explained() {
    let mut cluster = split_brain(0);
    (cluster["active_controller"], cluster["stale"]) = (Value::Null, true.into());
    cluster["silent"] = json!({ "2": "timed out" });
    cluster["nodes"][1]["log_dirs"] = json!([{ "path": "/d\x1b[2J", "taken_away": true }]);
    cluster["nodes"][1]["disk_full"] = true.into();
    cluster["nodes"][1]["disk_latency_ms"] = 250.into();
    let replica = &mut cluster["topics"][0]["partitions"][0]["replicas"][1];
    (replica["isr"], replica["min_isr"]) = (json!([2]), 2.into());
    replica["waiting_for"] = json!({ "replicas": [], "below_min_isr": true });
    let text = render(&cluster).unwrap();
    for line in [
        "active controller: no quorum (1 of 1 controllers responding)",
        "node 2: log directory /d\\u{1b}[2J has failed",
        "node 2: the disk is full",
        "node 2: each sync is delayed by 250 ms",
        "node 2 is not responding: timed out",
        "quorum: node 3000 acts as leader in epoch 1, but no majority has confirmed it",
        "t-0: node 2 has ISR 2, but the controller has 2,3",
        "t-0: the high watermark on node 2 is 10 of 11, waiting for the ISR to grow from 1 to \
         min.insync.replicas=2",
    ] {
        assert!(text.lines().any(|printed| printed == line), "{line}\n{text}");
    }
}

#[test]
fn a_dead_broker_that_is_not_fenced_yet_is_pointed_out() {
    let mut cluster = split_brain(0);
    (cluster["nodes"][0]["state"], cluster["nodes"][1]["state"]) = ("down".into(), "down".into());
    let text = render(&cluster).unwrap();
    assert!(text.contains("node 2 is not running, but has not been fenced yet"), "{text}");
    assert!(!text.contains("node 1 is not running"), "{text}");
}

#[test]
fn a_controller_that_is_behind_its_brokers_is_pointed_out() {
    let mut cluster = split_brain(0);
    cluster["metadata_offset"] = 2.into();
    cluster["topics"][0]["partitions"][0]["leader"] = 1.into();
    cluster["topics"][0]["partitions"][0]["leader_epoch"] = 0.into();
    let text = render(&cluster).unwrap();
    assert!(text.contains("node 1 has applied offset 7, but the controller's log ends at 2"));
    assert!(text.contains("node 2 has leader 2 in epoch 1, but the controller has leader 1 in"));
    assert!(!text.contains("still acts") && !text.contains("node 2 has applied"), "{text}");
}

#[test]
fn a_response_of_the_released_control_api_claims_nothing_about_the_quorum() {
    let cluster = json!({
        "nodes": [{ "id": 1, "state": "running", "broker": true, "controller": true,
                    "address": "127.0.0.1:9092", "pid": null, "log_dirs": [] }],
        "faults": [], "silent": {},
        "topics": [{ "name": "t", "partitions": [{
            "partition": 0, "leader": 1, "leader_epoch": 4, "isr": [1],
            "replicas": [{ "node": 1, "log_start": 0, "log_end": 12, "high_watermark": 12 }],
        }] }],
    });
    let text = render(&cluster).unwrap();
    assert!(text.starts_with("NODE") && !text.contains("yes") && !text.contains('!'), "{text}");
}

#[test]
fn watch_prints_changes_and_counts_down_only_on_a_terminal() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(90_061_005);
    let outputs = |style| {
        let mut watcher = Watcher::new(style);
        let states = [3000, 3000, 2000].map(|ms| Ok(split_brain(ms)));
        let errors = [(); 2].map(|()| Err("gone".to_owned()));
        let responses = states.into_iter().chain(errors).chain([Ok(split_brain(2000))]);
        responses.filter_map(|response| watcher.next(&response, now).unwrap()).collect::<Vec<_>>()
    };
    let redrawn = outputs(Style::Redraw);
    assert_eq!(redrawn.len(), 4);
    assert!(redrawn.iter().all(|frame| frame.starts_with("\x1b[H")));

    let appended = outputs(Style::Append);
    assert_eq!(appended.len(), 3);
    assert_eq!(appended[1], "--- 01:01:01.005 UTC\ngone; retrying\n\n");
    assert!(appended[0].contains("leaves the ISR in 3 s") && !appended[0].contains('\x1b'));

    let lines = outputs(Style::JsonLines).concat();
    let values: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(values, [split_brain(3000), json!({ "error": "gone" }), split_brain(2000)]);
}
