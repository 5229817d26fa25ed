//! The page keeps user text as text, and its timeline folds and stays bounded.

use std::time::Duration;

use scenarios::output::Guarantee;
use serde_json::{Value, json};
use testkit::model::journal::Entry;

use super::*;
use crate::{Category, End};

const MARKUP: &str = "<img src=\"x\">";

fn request(api: &str, errors: &[&str]) -> Value {
    json!({"event": "request", "node": 1, "client_id": MARKUP, "api": api, "delivery": "delivered",
        "errors": errors, "group": MARKUP})
}

fn timeline_of(entries: Vec<Value>, evidence: &[usize]) -> String {
    let journal: Vec<Entry> = serde_json::from_value(entries.into()).unwrap();
    timeline::render(&journal, evidence, 0).into_string()
}

#[test]
fn a_page_without_findings_reports_what_was_tried_and_escapes_it() {
    let plan = PlanResult {
        description: MARKUP.into(),
        category: Category::Crash,
        outcome: Outcome::Inconclusive,
        finding: None,
        reason: MARKUP.into(),
        time: Duration::ZERO,
    };
    let not_checked = vec![MARKUP.into()];
    let page = render(&Summary {
        command: MARKUP.into(),
        file: Some(MARKUP.into()),
        guarantee: Guarantee::AtLeastOnce,
        seed: 1,
        elapsed: Duration::ZERO,
        observed: MARKUP.into(),
        findings: Vec::new(),
        coverage: Coverage {
            runs: 1,
            has_unverified_failure: false,
            plans: vec![plan],
            end: End::Complete,
            not_checked,
        },
    });
    assert!(page.contains("<h1 class=\"waiting\">no verdict"), "{page}");
    assert_eq!(page.matches("&lt;img src=&quot;x&quot;&gt;").count(), 6);
    assert!(!page.contains("<img") && !page.contains("<script") && !page.contains("url("));
}

#[test]
fn routine_requests_are_folded_unless_they_are_evidence() {
    let routine = || request("Heartbeat", &[]);
    let entries = vec![
        request("ApiVersions", &["UNSUPPORTED_VERSION"]),
        routine(),
        request("Heartbeat", &["REBALANCE_IN_PROGRESS"]),
        routine(),
        json!({"event": "step", "text": MARKUP}),
    ];
    let page = timeline_of(entries, &[3]);
    let classes = page.split("class=\"row ").skip(1).map(|rest| rest.split('"').next().unwrap());
    assert_eq!(Vec::from_iter(classes), ["folded", "folded", "failure", "evidence", "fault"]);
    assert!(page.contains("Show 2 routine events"), "{page}");
    assert!(!page.contains("<img"));
}

#[test]
fn a_long_timeline_is_bounded_but_keeps_its_evidence() {
    let page = timeline_of(vec![request("Produce", &["NOT_ENOUGH_REPLICAS"]); 2000], &[1999]);
    assert_eq!(page.matches("class=\"row").count(), 401);
    assert!(page.contains("Of 2000 entries, 1599 later ones") && page.contains(">evidence</span>"));
}
