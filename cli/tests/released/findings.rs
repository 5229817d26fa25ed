//! The files of `highwater explore`, and saved client journals. `tools/released-data/finding.py`
//! and `record.py` wrote them.

use std::fs;
use std::path::Path;
use std::process::Command;

use explore::explain::{Cause, Recording};
use serde_json::{Value, json};
use testkit::model::journal::Page;

use crate::{BINARY, RELEASE_98C5AD4C, fixture, unpack};

/// Checks that `current` has every value of `released`. It may have more keys.
fn assert_includes(current: &Value, released: &Value, path: &str) {
    match (current, released) {
        (Value::Object(_), Value::Object(map)) => {
            // `text` is derived from a journal entry's other fields.
            for (key, value) in map.iter().filter(|(key, _)| *key != "text") {
                assert_includes(&current[key], value, &format!("{path}.{key}"));
            }
        }
        (Value::Array(items), Value::Array(expected)) if items.len() == expected.len() => {
            for (index, (item, value)) in items.iter().zip(expected).enumerate() {
                assert_includes(item, value, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Runs the binary in `directory`, and returns its exit code and all that it printed.
fn run_in(directory: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(BINARY).args(arguments).current_dir(directory).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&printed).into_owned())
}

#[test]
fn saved_journal_is_read_whole() {
    let released = read_json(&fixture(RELEASE_98C5AD4C, "journal.json"));
    let page: Page = serde_json::from_value(released.clone()).unwrap();
    assert_includes(&json!(page), &released, "");
    let requests: Vec<_> = page.entries.iter().filter_map(|entry| entry.request()).collect();
    for api in ["Produce", "Fetch", "JoinGroup", "OffsetCommit", "EndTxn", "ShareAcknowledge"] {
        assert!(requests.iter().any(|request| request.api == api), "{api}");
    }
}

#[test]
fn journal_of_a_finding_is_read_whole_and_shows_its_cause() {
    let files = unpack(RELEASE_98C5AD4C, "finding.tar.gz");
    let released = read_json(&files.path().join("findings/finding-1.json"));
    let recording: Recording = serde_json::from_value(released.clone()).unwrap();
    assert_includes(&json!(recording), &released, "");
    assert_eq!(recording.explain().unwrap().cause, Cause::CommitBeforeOutput);
}

/// A search refuses a directory with files of these names that it does not recognize.
#[test]
fn search_accepts_a_directory_with_released_findings() {
    let files = unpack(RELEASE_98C5AD4C, "finding.tar.gz");
    let (_, printed) = run_in(files.path(), &["explore", "--jobs=1", "--", "true"]);
    assert!(printed.contains("never connected"), "{printed}");
}

#[test]
#[ignore = "needs confluent-kafka"]
fn finding_fails_until_the_program_is_repaired() {
    let files = unpack(RELEASE_98C5AD4C, "finding.tar.gz");
    let installed =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/python-clients/bin/python");
    let python = if installed.exists() { installed.to_str().unwrap() } else { "python3" };
    let replay = ["scenario", "run", "findings/finding-1.yaml", "--real", "--", python];
    let faulty = [&replay[..], &["commit_before_flush.py"]].concat();
    let (code, printed) = run_in(files.path(), &faulty);
    assert!(code == Some(1) && printed.contains("lost"), "{printed}");
    let (code, printed) = run_in(files.path(), &[&faulty[..], &["--repaired"]].concat());
    assert!(code == Some(0) && printed.contains("result: PASSED"), "{printed}");
}
