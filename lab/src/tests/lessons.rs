//! Opening a lesson at a page, sharing it, and working on a challenge.

use scenarios::file::{Playback, StepAction};
use scenarios::lesson;
use serde_json::{Value, json};
use testkit::model::Action;

use super::{Page, column, find, items};

const LESSON: &str = include_str!("../../../testdata/scenarios/lesson.yaml");
const CHALLENGE: &str = include_str!("../../../testdata/scenarios/challenge.yaml");

impl Page {
    fn challenge(&self) -> &Value {
        &self.shown["lesson"]["challenge"]
    }

    fn share(&mut self) -> Value {
        let shared = self.call("share", json!({}));
        assert!(shared["link"].is_string(), "{shared}");
        shared
    }

    fn error(&mut self, op: &str, arguments: Value) -> String {
        let error = &self.call(op, arguments)["error"];
        format!("{}: {}", error["kind"].as_str().unwrap(), error["message"].as_str().unwrap())
    }

    fn lose_a_record(&mut self) -> &mut Self {
        let produce = json!({ "produce": { "topic": "t", "values": ["x"], "acks": "1" } });
        self.act(json!([{ "cut": { "from": 1, "plane": "data" } }, produce])).pass_ms(30);
        self.act(json!([{ "kill": 1 }, "heal"])).pass_ms(3000)
    }
}

fn open_challenge() -> Page {
    Page::open(json!({ "text": CHALLENGE, "page": 3 }))
}

#[test]
fn a_power_loss_shows_at_once_what_the_disk_has_lost() {
    let log_ends = |number: usize| {
        let page = Page::open(json!({ "lesson": "kafka-and-highwater", "page": number }));
        column(&page.frame()["partition"]["replicas"], "log_end")
    };
    assert_eq!([log_ends(3), log_ends(4)], [json!([1, 1, 1]), json!([0, 1, 1])]);
}

#[test]
fn opening_at_a_page_equals_reading_up_to_it() {
    let text = LESSON.replace("terms:", "variants: [{name: a}, {name: b}]\nterms:");
    let mut page = Page::open(json!({ "text": text }));
    for number in 1..=7 {
        page.go("frame", json!({ "at_us": null }));
        if number == 5 {
            page.go("answer", json!({ "choice": 1 }));
        }
        let opened = Page::open(json!({ "text": text, "page": number, "choices": [null, 1] }));
        assert_eq!(opened.shown["lesson"], page.shown["lesson"]);
        assert_eq!(opened.frame(), page.frame());
        page.go("continue", json!({}));
    }
    let lesson = &page.shown["lesson"];
    assert_eq!((&lesson["choices"], &lesson["score"]["right"]), (&json!([null, 1]), &json!(1)));
    for (arguments, expected) in [
        (json!({ "text": text, "page": 8 }), "no page 8. Its last page is 6"),
        (json!({ "text": text, "page": 0 }), "no page 0"),
        (json!({ "text": text, "page": 3, "choices": [2] }), "there is no choice 2"),
        (json!({ "page": 2 }), "not a lesson"),
    ] {
        let error = page.error("open", arguments);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_link_carries_a_lesson_with_its_seed_and_page_but_no_predictions() {
    let mut page = Page::open(json!({ "text": LESSON, "seed": 5, "page": 2, "choices": [1] }));
    let mut other = Page::open(page.share());
    assert_eq!(other.shown["lesson"]["page"], page.shown["lesson"]["page"]);
    assert_eq!((other.frame(), &other.shown["run"]["seed"]), (page.frame(), &json!(5)));
    assert!(other.shown["lesson"]["chosen"].is_null());
    let text = &other.go("continue", json!({})).shown["lesson"]["page"]["text"];
    assert_eq!(text, "A controlled shutdown needs no timeout.");
    let first = Page::open(page.call("share", json!({ "page": 1 })));
    assert_eq!(first.shown["lesson"]["page"]["number"], 1);

    other.go("continue", json!({})).go("frame", json!({ "at_us": null }));
    let experiment = Page::open(other.act(json!([{ "kill": 2 }])).share());
    assert!(experiment.shown["lesson"].is_null());
    assert_eq!(find(&experiment.frame()["nodes"], "id", 2)["state"], "down");
}

#[test]
fn a_lesson_or_link_that_is_too_large_is_rejected() {
    let noise =
        (0..12_000_u64).map(|it| format!("{:x}", it.pow(3).wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let text = format!("{LESSON}# {}\n", noise.collect::<String>());
    let mut page = Page::open(json!({ "text": text }));
    let error = page.error("share", json!({}));
    assert!(error.starts_with("limit: This lesson is too large for a link"), "{error}");
    let error = page.error("open", json!({ "link": format!("2.{}", "A".repeat(64 << 10)) }));
    assert!(error.starts_with("limit: This link is too large"), "{error}");
}

#[test]
fn a_line_break_reaches_the_page_as_a_paragraph_break() {
    let page = Page::open(json!({ "text": CHALLENGE }));
    let text = &page.shown["lesson"]["page"]["text"];
    assert_eq!(text, "One broker has one record.\n\nThis is a second paragraph.");
    let text = LESSON.replace("It leaves before it stops.", r#""One.\nTwo.""#);
    let page = Page::open(json!({ "text": text, "page": 3, "choices": [0] }));
    assert_eq!(page.shown["lesson"]["page"]["reveal"]["feedback"], "One.\n\nTwo.");
}

#[test]
fn a_challenge_offers_and_accepts_only_its_controls() {
    let mut page = open_challenge();
    assert_eq!(page.shown["run"]["open_ended"], true);
    let error = page.error("act", json!({ "actions": [{ "kill": 2 }, { "wipe": 1 }] }));
    assert!(error.starts_with("rejected: This challenge does not allow wipe."), "{error}");
    page.act(json!([{ "cut": { "from": 1, "to": 3 } }]));
    assert_eq!(column(&find(&page.frame()["nodes"], "id", 2)["menu"], "label"), json!(["Crash"]));
    assert_eq!(page.frame()["faults"][0]["remove"], json!([]));
    find(&page.frame()["suggestions"], "label", "Heal the network");
    assert!(page.go("fork", json!({})).shown["lesson"].is_null());
    page.act(json!([{ "wipe": 1 }]));
}

#[test]
fn a_challenge_can_be_solved_rewound_restarted_and_handed_in() {
    let mut page = open_challenge();
    let start_us = page.at_us();
    assert_eq!(page.pass_ms(250).challenge()["success"], Value::Null);
    assert_eq!(page.lose_a_record().challenge()["success"], "Only the old leader had it.");
    let (solved, link) = (page.shown.clone(), page.share());

    let mut teacher = Page::open(link.clone());
    assert_eq!((teacher.frame(), teacher.challenge()), (page.frame(), page.challenge()));
    assert_eq!(teacher.call("events", json!({})), page.call("events", json!({})));
    let summary = Page::open(json!({ "link": link["link"], "page": 4 }));
    assert!(summary.shown["lesson"]["done"] == true && summary.challenge()["solved"] == true);

    assert_eq!(page.seek(start_us + 1000).challenge()["solved"], false);
    page.seek(0).act(json!([{ "kill": 3 }]));
    assert!(page.shown["run"]["id"] != solved["run"]["id"] && page.at_us() == start_us);
    assert_eq!(page.pass_ms(4000).challenge()["solved"], false);
    assert_eq!(page.lose_a_record().challenge()["solved"], true);

    page.go("continue", json!({})).go("restart", json!({}));
    assert!(page.at_us() == start_us && page.shown["lesson"]["done"] == false);
    assert!(items(&page.frame()["nodes"]).iter().all(|node| node["state"] == "running"));
    assert_eq!(page.lose_a_record().challenge()["solved"], true);
}

#[test]
fn actions_after_a_challenge_has_ended_do_not_solve_it() {
    let mut page = open_challenge();
    page.go("continue", json!({})).act(json!([{ "isolate": 3 }])).lose_a_record();
    assert_eq!((page.counters()[2], &page.challenge()["solved"]), (1, &json!(false)));
}

/// The lab's produces do not wait, and it reads no responses, so a solution could pass only as a file.
#[test]
fn every_challenge_is_solved_by_its_solution_and_not_by_waiting() {
    let built_in = lesson::list().iter().filter(|it| it.is_challenge()).map(|it| it.source);
    for text in built_in.chain([CHALLENGE]) {
        let mut page = Page::open(json!({ "text": text }));
        while page.challenge().is_null() {
            page.go("continue", json!({}));
        }
        let title = page.shown["run"]["title"].clone();
        assert_eq!(page.pass_ms(30_000).challenge()["solved"], false, "{title}");
        page.go("restart", json!({}));
        for (action, duration_ms) in solution(text) {
            let end_us = page.at_us() + duration_ms * 1000;
            if !matches!(action.name(), "wait" | "expect" | "sleep" | "await-produce") {
                page.act(json!([action])).go("frame", json!({ "at_us": null }));
            }
            // A user is not as exact as a `wait`.
            page.seek(page.at_us().max(end_us)).pass_ms(20);
        }
        assert_eq!(page.pass_ms(200).challenge()["solved"], true, "{title}");
    }
}

/// The actions of a challenge's solution, each with the milliseconds that it takes in a file's run.
fn solution(text: &str) -> Vec<(Action, u64)> {
    let file = scenarios::file::ScenarioFile::parse("challenge.yaml", text.as_bytes()).unwrap();
    let file = file.runs().pop().unwrap();
    let mut cluster = file.simulation(file.seed.unwrap_or(1)).unwrap();
    let (mut playback, mut actions, mut before) = (Playback::new(&file), Vec::new(), cluster.now());
    while let Some(played) = playback.step(&mut cluster).unwrap() {
        match played.action {
            StepAction::Cluster(action) => {
                actions.push((action, cluster.now().since(before).as_millis() as u64))
            }
            _ => actions.clear(),
        }
        before = cluster.now();
    }
    actions
}
