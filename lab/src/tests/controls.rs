//! Playing, stepping, forking and comparing.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Page, column, find, items, lose_a_write};
use crate::sim::MAX_RUNS;

/// The parts of a frame that must not depend on what was recorded after it.
fn state(page: &Page) -> [Value; 5] {
    ["at_us", "explanation", "counters", "partition", "recent"].map(|key| page.frame()[key].clone())
}

#[test]
fn stepping_back_shows_the_same_frames_again() {
    let mut page = Page::default_run();
    let mut frames = vec![state(page.pass_ms(1).produce("a", "all"))];
    while page.step(1).shown["notice"].is_null() {
        frames.push(state(&page));
    }
    assert!(frames.len() >= 6, "{}", frames.len());
    for frame in frames.iter().rev() {
        assert_eq!(state(page.step(-1)), *frame);
    }
    assert_eq!(page.step(-1).at_us(), page.shown["run"]["start_us"]);
}

#[test]
fn playing_slows_down_for_major_messages_only() {
    let mut page = Page::default_run();
    let idle_us = page.at_us();
    assert_eq!(
        page.go("play", json!({ "elapsed_ms": 1000, "speed": 2 })).at_us(),
        idle_us + 2_000_000
    );
    page.produce("a", "all");
    let mut ticks: BTreeMap<String, usize> = BTreeMap::new();
    for _ in 0..100 {
        page.go("play", json!({ "elapsed_ms": 50 }));
        for arrow in items(&page.frame()["arrows"]).iter().filter(|it| it["state"] == "flying") {
            *ticks.entry(arrow["label"].as_str().unwrap().to_owned()).or_default() += 1;
        }
    }
    for label in ["Produce, acks=all", "Offset 3", "Fetch from offset 4", "Ack offset 3"] {
        assert!(ticks.get(label).is_some_and(|ticks| *ticks >= 6), "{label} in {ticks:?}");
    }
    let before_us = page.produce("b", "all").at_us();
    page.go("play", json!({ "elapsed_ms": 50, "slow_motion": false }));
    assert_eq!((page.at_us(), page.counters()[0]), (before_us + 50_000, 5));
}

#[test]
fn acting_in_the_past_forks_at_the_exact_moment() {
    let mut page = Page::default_run();
    let appended = page.produce("a", "1").step(1).shown.clone();
    let before = state(&page);
    assert_eq!(page.pass_ms(1000).counters(), [4, 4, 0, 0]);
    let original = page.shown.clone();

    page.shown = appended.clone();
    assert_eq!(state(page.go("fork", json!({}))), before);
    page.shown = appended;
    page.act(json!([{ "kill": 1 }]));
    assert_ne!(page.shown["run"]["id"], original["run"]["id"]);
    assert_eq!(page.replica(2)["log_end"], 3);

    page.shown = original.clone();
    assert_eq!(*page.go("frame", json!({})).frame(), original["frame"]);
}

#[test]
fn a_rejected_action_changes_nothing() {
    let mut page = Page::default_run();
    page.act(json!([{ "kill": 3000 }, { "kill": 3001 }, { "kill": 1 }])).pass_ms(100);
    let before = (state(&page), page.shown["run"].clone(), page.call("share", json!({})));
    for (actions, message) in [
        (json!([{ "start": 2 }]), "node 2 is running"),
        (json!([{ "produce": { "topic": "orders", "values": ["a"] } }]), "broker 1, is down"),
        (json!([{ "produce": { "topic": "other", "values": ["a"] } }]), "other-0 does not exist"),
        (json!([{ "freeze": 2 }, { "kill": 9 }]), "9"),
        (json!([{ "wait": { "topic": "orders", "leader": 2, "timeout_ms": 500 } }]), "timed out"),
        (json!([{ "create-topic": { "topic": "big", "partitions": 1000 } }]), "1001 partitions"),
        (json!([{ "produce": { "topic": "orders", "values": ["x".repeat(200_000)] } }]), "128 KiB"),
    ] {
        let error = page.call("act", json!({ "actions": actions }))["error"]["message"].to_string();
        assert!(error.contains(message), "{error}");
        page.go("frame", json!({ "at_us": null }));
        assert_eq!(
            (state(&page), page.shown["run"].clone(), page.call("share", json!({}))),
            before
        );
    }
    page.act(json!([{ "start": 3000 }]))
        .pass_ms(15_000)
        .explains("Broker 1 is down and is out of the ISR");
}

#[test]
fn a_variant_repeats_the_actions_with_other_acks() {
    let mut page = Page::default_run();
    lose_a_write(&mut page, "1");
    let (at_us, start_us) = (page.at_us(), page.shown["run"]["start_us"].clone());
    page.go("vary", json!({ "change": { "acks": "all" } }));
    assert_eq!((page.at_us(), page.counters()), (at_us, [4, 4, 0, 0]));
    assert_eq!(
        (&page.shown["run"]["variant"], &page.shown["run"]["start_us"]),
        (&json!("acks=all"), &start_us)
    );
    assert_eq!(column(&page.replica(1)["ghosts"], "acknowledged"), json!([false]));
    let producer =
        find(&page.produce("z", "1").pass_ms(10).frame()["clients"], "kind", "producer").clone();
    assert_eq!(producer["text"], "Offset 4 acknowledged (acks=all)");
}

#[test]
fn a_bug_affects_only_its_own_run() {
    let mut page = Page::default_run();
    page.act(json!([{ "stop": 2 }, { "stop": 3 }])).pass_ms(5000).produce("a", "1").pass_ms(100);
    let correct = page.shown.clone();
    page.go("vary", json!({ "change": { "bug": "watermark-under-min-isr", "on": true } }));
    assert_eq!(page.counters(), [4, 4, 0, 0]);
    assert_eq!(
        find(&page.frame()["violations"], "id", "INV-I16")["title"],
        "No commits below the minimum ISR"
    );
    let buggy = std::mem::replace(&mut page.shown, correct);
    assert_eq!(page.produce("b", "1").pass_ms(100).counters(), [5, 3, 0, 0]);
    page.shown = buggy;
    assert_eq!(page.produce("b", "1").pass_ms(100).counters(), [5, 5, 0, 0]);
    assert!(items(&page.seek(0).frame()["violations"]).is_empty());
}

#[test]
fn each_comparison_does_damage_on_the_left_only() {
    let mut page = Page::default_run();
    for comparison in items(&page.call("hello", json!({}))["comparisons"]) {
        let pair = page.call("compare", json!({ "id": comparison["id"] }));
        for (side, is_damaged) in [("left", true), ("right", false)] {
            page.shown = pair[side].clone();
            // The compaction race restores a deleted key, and acks=1 violates no invariant.
            let loses_record = is_damaged && comparison["id"] != "compaction";
            assert_eq!(page.finish().counters()[2], i64::from(loses_record), "{comparison} {side}");
            let is_violated = !items(&page.frame()["violations"]).is_empty();
            assert_eq!(
                is_violated,
                is_damaged && comparison["id"] != "acks",
                "{comparison} {side}"
            );
            assert!(page.shown["run"]["halted"].is_null(), "{}", page.shown["run"]);
        }
    }
}

#[test]
fn a_truncation_to_the_high_watermark_is_explained_by_the_old_rule() {
    let mut page = Page::default_run();
    page.shown = page.call("compare", json!({ "id": "kip-101" }))["left"].clone();
    page.finish();
    let events = page.call("events", json!({ "count": 500 }));
    let truncated = find(&events["events"], "kind", "Truncated");
    let detail = page.call("event", json!({ "id": truncated["id"] }));
    assert!(detail.to_string().contains("Truncation to the high watermark"), "{detail}");
    assert_eq!(detail["rule"]["id"], "T01");
    assert_eq!(detail["caused_by"]["kind"], "BecameFollower");
}

#[test]
fn only_the_most_recently_used_runs_are_kept() {
    let text = "{version: 1, title: t, cluster: {brokers: 1}, steps: [heal]}";
    let mut page = Page::open(json!({ "text": text }));
    page.explains("The cluster has no topic yet");
    for _ in 0..MAX_RUNS {
        page.call("open", json!({ "text": text }));
        page.go("frame", json!({}));
    }
    assert_eq!(page.call("frame", json!({ "run": 2 }))["error"]["kind"], "gone");
    page.call("close", json!({}));
    assert_eq!(page.call("frame", json!({}))["error"]["kind"], "gone");
}

#[test]
fn a_digest_depends_only_on_its_seed() {
    let mut page = Page::default_run();
    let [first, again, other] = [5, 5, 6].map(|seed| page.call("digest", json!({ "seed": seed })));
    assert!(
        first == again
            && first["digest"] != other["digest"]
            && first["events"].as_u64() > Some(100)
    );
}

#[test]
fn a_crashed_broker_is_named_by_its_role_and_is_the_first_to_repair() {
    let mut page = Page::default_run();
    page.act(json!([{ "cut": { "from": 1, "to": 3 } }, { "kill": 3001 }, { "kill": 1 }]));
    let texts = column(&page.frame()["recent"], "text");
    for text in ["Controller 3001 crashes", "Crash broker 1", "Broker 1 crashes"] {
        assert!(items(&texts).contains(&json!(text)), "{text} in {texts}");
    }
    assert_eq!(
        column(&page.frame()["suggestions"], "label"),
        json!(["Start broker 1", "Start controller 3001", "Heal the network"])
    );
}

#[test]
fn a_write_with_acks_0_to_a_frozen_leader_is_rejected_with_the_reason() {
    let mut page = Page::default_run();
    page.act(json!([{ "freeze": 1 }]));
    let write = json!([{ "produce": { "topic": "orders", "values": ["a"], "acks": "0" } }]);
    let error = page.call("act", json!({ "actions": write }))["error"]["message"].to_string();
    assert!(error.contains("Broker 1 is frozen") && error.contains("Resume it"), "{error}");
    page.act(json!([{ "thaw": 1 }])).act(write).pass_ms(100);
    assert_eq!(page.replica(1)["log_end"], 4);
}
