//! Opens removal checkpoints. `tools/released-data/compacted.py` wrote them.
//!
//! The leader removed the tombstone of the record `stale` while broker 3 was down. Only the
//! checkpoints show that this follower cannot continue from its log end.

use std::path::Path;

use serde_json::json;

use crate::{RELEASE_98C5AD4C, RELEASES_WITH_EXPLORE, Upgraded, unpack};

const CHECKPOINT: &str = "removal-offset-checkpoint";

/// The contents of the files in `directory` whose names end with `suffix`.
fn files(directory: &Path, suffix: &str) -> String {
    let entries = std::fs::read_dir(directory).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| path.to_string_lossy().ends_with(suffix));
    paths.map(|path| String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned()).collect()
}

fn assert_replicas_converge(release: &str, archive: &str) {
    let cluster = Upgraded::start(release, archive, true);
    cluster.perform("wait", json!({ "topic": "table", "isr": [1, 2, 3] }));
    let expected: Vec<_> = (0..20).map(|number| format!("kept-{number}")).collect();
    // The recording does not wait for broker 2's cleaner, so that one may have both records.
    for node in [1, 3] {
        let outcome = cluster.perform("read-replica", json!({ "topic": "table", "node": node }));
        let records = outcome["records"].as_array().unwrap().iter();
        let records = records.filter(|record| record["key"] != "filler");
        let values: Vec<_> = records.filter_map(|record| record["value"].as_str()).collect();
        assert_eq!(values, expected, "broker {node}");
    }
}

#[test]
fn follower_that_missed_a_tombstone_loses_the_deleted_key() {
    for release in RELEASES_WITH_EXPLORE {
        let data = unpack(release, "removal-missed.tar.gz");
        assert_eq!(files(&data.path().join("node1/data/table-0"), CHECKPOINT), "0\n1\n0 22\n");
        assert!(files(&data.path().join("node3/data/table-0"), ".log").contains("stale"));
        assert_replicas_converge(release, "removal-missed.tar.gz");
    }
}

#[test]
fn follower_that_crashed_while_copying_completes_its_log() {
    for release in RELEASES_WITH_EXPLORE {
        // That release copied in place of the old log, and the later ones beside it.
        let directory = if release == RELEASE_98C5AD4C { "." } else { "copy" };
        let data = unpack(release, "removal-copying.tar.gz");
        let copy = data.path().join("node3/data/table-0").join(directory);
        assert_eq!(files(&copy, CHECKPOINT), "0\n1\n0 22\n");
        let log = files(&copy, ".log");
        assert!(log.contains("kept-0") && !log.contains("kept-19"));
        assert_replicas_converge(release, "removal-copying.tar.gz");
    }
}
