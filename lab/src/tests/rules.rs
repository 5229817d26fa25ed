//! `highwater lab --rules`.

use serde_json::{Value, json};
use testkit::model::Rules;

use crate::Course;

#[test]
fn a_courses_rules_apply_to_clusters_and_their_links_but_not_to_lessons() {
    let course = Course::new(None, Vec::new()).unwrap().with_rules(Some(Rules::KAFKA));
    let mut course = Course::from_json(&course.to_json()).unwrap();
    let mut call = |request: Value| -> Value {
        serde_json::from_str(&course.handle(&request.to_string())).unwrap()
    };
    assert_eq!(call(json!({"op": "open", "lesson": "isr"}))["run"]["rules"], "highwater");
    let run = call(json!({"op": "open"}))["run"].clone();
    assert_eq!(run["rules"], "kafka");
    let shared = call(json!({"op": "share", "run": run["id"], "at_us": run["end_us"]}));
    let request = json!({"op": "open", "link": shared["link"]});
    let opened = crate::Lab::new().handle(&request.to_string());
    assert!(opened.contains(r#""rules":"kafka""#), "{shared} {opened}");
}
