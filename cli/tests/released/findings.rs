//! The files of `highwater explore`, and saved client journals. `tools/released-data/finding.py`
//! and `record.py` wrote them.

use std::fs;
use std::path::Path;

use explore::explain::{Cause, Recording};
use serde_json::{Value, json};
use testkit::model::journal::Page;

use crate::interface::ensure_same_keys;
use crate::{
    RELEASE_56E54265, RELEASE_98C5AD4C, RELEASES_WITH_EXPLORE, assert_includes, fixture, run_in,
    unpack,
};

struct Finding {
    release: &'static str,
    archive: &'static str,
    cause: Cause,
    /// The options of a replay. The last names the faulty program.
    options: &'static [&'static str],
}

const COPIER: &[&str] = &["--", "python3", "commit_before_flush.py"];
const FINDINGS: [Finding; 4] = [
    Finding {
        release: RELEASE_98C5AD4C,
        archive: "finding.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: COPIER,
    },
    Finding {
        release: RELEASE_56E54265,
        archive: "finding.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: COPIER,
    },
    Finding {
        release: RELEASE_56E54265,
        archive: "finding-workload.tar.gz",
        cause: Cause::DoneBeforeAcknowledged,
        options: &["--workload=python3 post_orders.py", "--service=api=python3 order_api.py"],
    },
    Finding {
        release: RELEASE_56E54265,
        archive: "finding-data.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: &["--service=pay=python3 pay.py", "--service=ship=python3 ship.py"],
    },
];

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Runs the binary in `directory`, and returns its exit code and all that it printed.
fn printed_in(directory: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let output = run_in(directory, arguments);
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&printed).into_owned())
}

#[test]
fn saved_journal_is_read_whole() {
    for release in RELEASES_WITH_EXPLORE {
        let released = read_json(&fixture(release, "journal.json"));
        let page: Page = serde_json::from_value(released.clone()).unwrap();
        assert_includes(&json!(page), &released, release);
        let requests: Vec<_> = page.entries.iter().filter_map(|entry| entry.request()).collect();
        for api in ["Produce", "Fetch", "JoinGroup", "OffsetCommit", "EndTxn", "ShareAcknowledge"] {
            assert!(requests.iter().any(|request| request.api == api), "{release}: {api}");
        }
    }
}

#[test]
fn journal_of_a_finding_is_read_whole_and_shows_its_cause() {
    for Finding { release, archive, cause, .. } in FINDINGS {
        let files = unpack(release, archive);
        let released = read_json(&files.path().join("findings/finding-1.json"));
        let recording: Recording = serde_json::from_value(released.clone()).unwrap();
        assert_includes(&json!(recording), &released, &format!("{release}/{archive}"));
        assert_eq!(recording.explain().unwrap().cause, cause, "{release}/{archive}");
    }
}

/// Without this, the replay could pass without reading the data file.
#[test]
fn large_finding_takes_its_input_and_output_from_the_data_file() {
    let files = unpack(RELEASE_56E54265, "finding-data.tar.gz");
    let scenario = fs::read_to_string(files.path().join("findings/finding-1.yaml")).unwrap();
    assert!(scenario.contains("- stored-input: ") && scenario.contains("stored: true"));
}

/// A search refuses a directory with files of these names that it does not recognize.
#[test]
fn search_accepts_a_directory_with_released_findings() {
    for Finding { release, archive, .. } in FINDINGS {
        let files = unpack(release, archive);
        let (_, printed) = printed_in(files.path(), &["explore", "--jobs=1", "--", "true"]);
        assert!(printed.contains("never connected"), "{release}/{archive}: {printed}");
    }
}

#[test]
#[ignore = "needs confluent-kafka"]
fn finding_fails_until_the_program_is_repaired() {
    // A replay mostly waits for its services to be idle.
    std::thread::scope(|scope| {
        for finding in FINDINGS {
            scope.spawn(move || assert_fails_until_repaired(&finding));
        }
    });
}

fn assert_fails_until_repaired(finding: &Finding) {
    let files = unpack(finding.release, finding.archive);
    let name = format!("{}/{}", finding.release, finding.archive);
    let mut replay =
        [&["scenario", "run", "findings/finding-1.yaml", "--real"], finding.options].concat();
    let (code, printed) = printed_in(files.path(), &replay);
    assert!(code == Some(1) && printed.contains(" lost from "), "{name}: {printed}");

    let service = replay.pop_if(|last| last.starts_with("--service"));
    let repair = service.map_or("--repaired".to_owned(), |option| format!("{option} --repaired"));
    replay.push(&repair);
    let (code, printed) = printed_in(files.path(), &replay);
    assert!(code == Some(0) && printed.contains("result: PASSED"), "{name}: {printed}");
}

#[test]
#[ignore = "needs confluent-kafka"]
fn result_of_a_search_keeps_its_keys() {
    let files = unpack(RELEASE_56E54265, "finding.tar.gz");
    let released = read_json(&files.path().join("search.json"));
    let result = ensure_same_keys(&released, files.path(), &[]).unwrap();
    for key in ["file", "kind", "cause"] {
        assert_eq!(result["findings"][0][key], released["output"]["findings"][0][key]);
    }
}
