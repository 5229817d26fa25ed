//! Scenario files, lesson files and lab links that users got from a release.

use std::collections::BTreeSet;

use lab::Lab;
use serde_json::{Value, json};

use crate::{RELEASES_WITH_LAB, highwater, lines, unpack, with_interface};

/// Runs each file of a directory in `files.tar.gz`, which fails if an expectation does not hold.
/// Returns each release's number of files. One that an earlier release also has runs once.
fn run_each(directory: &str, command: &[&str]) -> [usize; 5] {
    let mut seen = BTreeSet::new();
    RELEASES_WITH_LAB.map(|release| {
        let files = unpack(release, "files.tar.gz");
        let mut count = 0;
        for entry in std::fs::read_dir(files.path().join(directory)).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "yaml") {
                if seen.insert(std::fs::read(&path).unwrap()) {
                    highwater(&[command, &[path.to_str().unwrap()]].concat());
                }
                count += 1;
            }
        }
        count
    })
}

#[test]
fn released_scenario_files_pass() {
    assert_eq!(run_each("scenarios", &["scenario", "run"]), [39, 62, 64, 93, 94]);
}

#[test]
fn released_lesson_files_keep_their_answers() {
    assert_eq!(run_each("lessons", &["lesson", "run", "--no-input"]), [12, 18, 21, 22, 23]);
}

fn call(lab: &mut Lab, request: &Value) -> Value {
    let response: Value = serde_json::from_str(&lab.handle(&request.to_string())).unwrap();
    assert!(response["error"].is_null(), "{request}: {response}");
    response
}

#[test]
fn released_lab_links_show_the_same_run() {
    let lab = &mut Lab::new();
    let links = RELEASES_WITH_LAB.iter().flat_map(|release| lines(release, "lab-links.jsonl"));
    for line in BTreeSet::from_iter(links) {
        let shared: Value = serde_json::from_str(&line).unwrap();
        let mut shown = call(lab, &json!({ "op": "open", "link": shared["link"] }));
        while let Some(at_us) = shown["busy"]["target_us"].as_u64() {
            shown = call(lab, &json!({ "op": "frame", "run": shown["run"]["id"], "at_us": at_us }));
        }
        for (pointer, expected) in shared["shows"].as_object().unwrap() {
            assert_eq!(shown.pointer(pointer), Some(expected), "{pointer} of {line}");
        }
    }
}

/// Links name lessons and comparisons, and files and `--bug` name historical bugs.
#[test]
fn released_lesson_comparison_and_bug_names_exist() {
    let hello = call(&mut Lab::new(), &json!({ "op": "hello" }));
    for release in with_interface(RELEASES_WITH_LAB) {
        let names = lines(release, "lab-names.json").concat();
        let names: Value = serde_json::from_str(&names).unwrap();
        for (list, key) in [("lessons", "id"), ("comparisons", "id"), ("bugs", "name")] {
            let current = hello[list].as_array().unwrap();
            for name in names[list].as_array().unwrap() {
                assert!(current.iter().any(|each| each[key] == *name), "{list} lacks {name}");
            }
        }
    }
}
