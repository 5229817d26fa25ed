//! Links, exports, scenario files, lessons and bad input.

use scenarios::file::{RunOptions, ScenarioFile};
use serde_json::{Value, json};
use testkit::harness::Harness;

use super::{Page, column, items, lose_a_write};
use crate::{Lab, MAX_REQUEST_BYTES};

/// A run with a loss, a rejected write, sub-millisecond timing and two writes that are stuck.
fn eventful_run() -> Page {
    let mut page = Page::default_run();
    lose_a_write(&mut page, "1");
    page.produce("<b>\"\u{2028}\n: #", "all").step(1).step(1).act(json!([{ "freeze": 3 }]));
    let to_follower = json!({ "produce": { "topic": "orders", "values": ["no"], "node": 1 } });
    page.act(json!([to_follower])).pass_ms(50).produce("p", "all").pass_ms(1).produce("q", "all");
    page.pass_ms(700).explains("waiting for broker 3");
    page
}

fn state(page: &Page) -> [Value; 5] {
    ["at_us", "explanation", "counters", "partition", "arrows"].map(|key| page.frame()[key].clone())
}

#[test]
fn a_link_restores_the_run_and_its_future() {
    let mut page = eventful_run();
    let link = page.call("share", json!({}))["link"].as_str().unwrap().to_owned();
    assert!(
        link.len() < 1200 && link.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)),
        "{link}"
    );
    let mut other = Page::open(json!({ "link": link }));
    assert_eq!(state(&other), state(&page));
    assert_eq!(state(other.pass_ms(9000)), state(page.pass_ms(9000)));
}

#[test]
fn an_export_passes_and_ends_in_the_same_state() {
    let mut page = eventful_run();
    for bug in [None, Some("watermark-from-proposed-isr")] {
        if let Some(bug) = bug {
            page.go("vary", json!({ "change": { "bug": bug, "on": true } }));
        }
        let exported = page.call("export", json!({}));
        let text = exported["text"].as_str().unwrap_or_else(|| panic!("{exported}"));
        assert_eq!(exported["file_name"], "a-cluster-to-break.yaml");
        assert!(text.contains("lost: [x]") && text.contains("after_us"), "{text}");
        let file = ScenarioFile::parse("export.yaml", text.as_bytes()).unwrap();
        let mut backend = Harness::new(file.simulation(file.seed.unwrap()).unwrap());
        file.run_on(&mut backend, &RunOptions::default(), &mut |_| {})
            .unwrap_or_else(|error| panic!("{error:#}\n{text}"));
        assert_eq!(backend.host().now().0.as_micros(), u128::from(page.at_us()));
        assert_eq!(state(Page::open(json!({ "text": text })).seek(page.at_us())), state(&page));
    }
}

#[test]
fn a_named_result_is_exported_as_its_value() {
    let text = "{version: 1, title: t, topics: {t: {replicas: [[2, 3]]}}, \
                steps: [{kill: 'leader:t', as: old}, sleep: 100, start: $old]}";
    let mut page = Page::open(json!({ "text": text }));
    page.pass_ms(500);
    let exported = page.call("export", json!({}));
    assert!(
        exported["text"].as_str().is_some_and(|text| text.contains("- start: 2\n")),
        "{exported}"
    );
}

#[test]
fn an_export_expects_the_errors_and_violations_of_its_run() {
    let mut page = Page::default_run();
    page.go("vary", json!({ "change": { "bug": "watermark-under-min-isr", "on": true } }));
    page.act(json!([{ "stop": 2 }, { "stop": 3 }])).pass_ms(5000);
    page.produce("a", "all").produce("b", "1").pass_ms(100);
    let text = page.call("export", json!({}))["text"].as_str().unwrap().to_owned();
    assert!(
        text.contains("error: NOT_ENOUGH_REPLICAS") && text.contains("expect_violation: true"),
        "{text}"
    );
    let file = ScenarioFile::parse("export.yaml", text.as_bytes()).unwrap();
    let mut backend = Harness::new(file.simulation(1).unwrap());
    file.run_on(&mut backend, &RunOptions::default(), &mut |_| {}).unwrap();
}

#[test]
fn a_failed_step_halts_the_run_where_it_can_be_inspected_and_forked() {
    let text = "version: 1\ntitle: t\ntopics: {orders: {}}\nsteps:\n  - sleep: 500\n  - expect: {topic: orders, log_end: 5}\n";
    let mut page = Page::open(json!({ "text": text, "name": "mine.yaml" }));
    page.explains("The log is empty").finish();
    let run = page.shown["run"].clone();
    assert!(
        run["halted"].as_str().unwrap().starts_with("mine.yaml:6: ") && run["open_ended"] == false,
        "{run}"
    );
    assert_eq!(page.produce("a", "all").pass_ms(100).counters(), [1, 1, 0, 0]);
    assert!(page.shown["run"]["halted"].is_null());
}

#[test]
fn a_run_names_the_keys_that_the_simulator_ignores() {
    let text = "{version: 1, title: t, cluster: {config: {max.connections: 5}}, steps: [heal]}";
    let page = Page::open(json!({ "text": text }));
    assert_eq!(page.shown["run"]["ignored"], "ignored by the simulated backend: max.connections");
}

#[test]
fn a_long_wait_takes_several_requests() {
    let mut page = Page::open(json!({ "text": "{version: 1, title: t, steps: [sleep: 600000]}" }));
    let shown = page.call("frame", json!({ "at_us": 600_000_000 }));
    assert_eq!(shown["busy"], json!({ "target_us": 600_000_000 }));
    assert!(shown["frame"]["at_us"].as_u64() > Some(page.at_us()));
}

#[test]
fn every_lesson_can_be_completed() {
    for lesson in scenarios::lesson::list().iter().filter(|it| !it.is_challenge()) {
        let mut page = Page::open(json!({ "lesson": lesson.name }));
        let (mut questions, mut restarts) = (0, 0);
        while page.shown["lesson"]["done"] == false {
            let shown = page.pass_ms(3_000_000).shown.clone();
            assert!(shown["lesson"]["ready"] == true && shown["run"]["open_ended"] == false);
            assert!(shown["frame"]["partition"].is_object(), "{}", lesson.name);
            if shown["lesson"]["page"]["kind"] == "question" {
                assert_eq!(
                    page.call("answer", json!({ "choice": 99 }))["error"]["kind"],
                    "invalid"
                );
                assert_eq!(page.go("answer", json!({ "choice": 0 })).shown["lesson"]["chosen"], 0);
                questions += 1;
            }
            if page.go("continue", json!({})).shown["run"]["id"] != shown["run"]["id"] {
                assert_eq!(page.shown["lesson"]["previous_run"], shown["run"]["id"]);
                restarts += 1;
            }
        }
        assert!(page.shown["run"]["halted"].is_null(), "{}", page.shown["run"]);
        assert!(questions > 0 && page.shown["lesson"]["score"]["asked"] == questions);
        assert_eq!(restarts > 0, lesson.source.contains("\nvariants:"), "{}", lesson.name);
    }
}

#[test]
fn acting_in_a_lesson_leaves_the_lesson_intact() {
    let mut page = Page::open(json!({ "lesson": "leader-failover" }));
    let lesson = page.shown.clone();
    assert!(page.act(json!([{ "kill": 2 }])).shown["lesson"].is_null());
    page.shown = lesson.clone();
    assert_eq!(page.go("frame", json!({})).shown, lesson);
}

#[test]
fn partitions_and_events_come_in_pages() {
    let text = "{version: 1, title: t, topics: {a: {}, wide: {partitions: 12}}, steps: [kill: 3]}";
    let mut page = Page::open(json!({ "text": text }));
    page.pass_ms(3000);
    let listed = page.call("partitions", json!({ "query": "WIDE-1", "from": 1, "count": 5 }));
    assert_eq!(
        (&listed["total"], column(&listed["partitions"], "name")),
        (&json!(3), json!(["wide-10", "wide-11"]))
    );
    assert_eq!(listed["partitions"][0]["health"], "under-replicated");
    let view = json!({ "partition": "wide-11" });
    assert_eq!(page.go("frame", json!({ "view": view })).frame()["partition"]["name"], "wide-11");
    let all = page.call("events", json!({ "view": view }));
    assert!(
        items(&all["events"])
            .iter()
            .all(|it| it["partition"].is_null() || it["partition"] == "wide-11")
    );
    let last = page.call("events", json!({ "view": view, "count": 2 }));
    assert_eq!(
        items(&last["events"]),
        &items(&all["events"])[last["from"].as_u64().unwrap() as usize..]
    );
}

#[test]
fn bad_input_gets_a_clear_message() {
    let mut lab = Lab::new();
    lab.handle(r#"{"op": "open"}"#);
    let real = "{version: 1, title: t, only: [real], steps: [heal]}";
    for (request, message) in [
        (json!("open"), "invalid request"),
        (json!({ "op": "fly" }), "unknown variant `fly`"),
        (json!({ "op": "frame" }), "needs `run`"),
        (json!({ "op": "frame", "run": 1, "view": { "columns": "all" } }), "view.columns"),
        (json!({ "op": "act", "run": 1, "at_us": 0, "actions": ["heel"] }), "did you mean heal?"),
        (
            json!({ "op": "vary", "run": 1, "at_us": 0, "change": { "bug": "x", "on": true } }),
            "no bug",
        ),
        (json!({ "op": "continue", "run": 1, "at_us": 0 }), "not a lesson"),
        (json!({ "op": "event", "run": 1, "id": 0 }), "not in the recording"),
        (json!({ "op": "rule", "id": "Z99" }), "no rule"),
        (json!({ "op": "open", "lesson": "kip-102" }), "did you mean kip-101?"),
        (json!({ "op": "open", "link": "https://example.com" }), "not a lab link"),
        (json!({ "op": "open", "link": "1.AAAA" }), "incomplete or damaged"),
        (
            json!({ "op": "open", "text": "version: 1\ntitle: t\nsteps: [kil: 1]", "name": "a.yaml" }),
            "a.yaml:3",
        ),
        (json!({ "op": "open", "text": real }), "does not run on the simulated backend"),
        (json!({ "op": "open", "text": " ".repeat(MAX_REQUEST_BYTES) }), "the limit is"),
    ] {
        let response: Value = serde_json::from_str(&lab.handle(&request.to_string())).unwrap();
        assert!(
            response["error"]["message"].to_string().contains(message),
            "{message} in {response}"
        );
    }
    let extreme = json!({ "op": "play", "run": 1, "at_us": -1.5, "elapsed_ms": 1, "view": { "from_offset": i64::MAX, "columns": i64::MIN } });
    assert!(lab.handle(&extreme.to_string()).starts_with(r#"{"run":"#));
}
