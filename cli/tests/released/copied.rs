//! The copies that `scenario new --from` made of a running cluster and of its description.
//! `tools/released-data/copied.py` wrote them.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::{RELEASE_7D73327E, run_in, unpack};

/// What each failure stops, without the wording.
fn outages(report: &Value) -> BTreeSet<String> {
    let failures = report["failures"].as_array().unwrap().iter();
    let sections = failures.map(|failure| (&failure["failure"], &failure["rows"]));
    let mut outages = BTreeSet::new();
    for (failure, rows) in sections.chain([(&Value::Null, &report["before"])]) {
        for row in rows.as_array().unwrap() {
            let [effect, partitions, ids] = ["effect", "partitions", "ids"].map(|key| &row[key]);
            outages.insert(format!("{failure}: {effect} on {partitions} for {ids}"));
        }
    }
    outages
}

#[test]
fn copies_of_a_cluster_keep_their_nodes_topics_and_outages() {
    let files = unpack(RELEASE_7D73327E, "copied.tar.gz");
    for copy in ["live", "described"] {
        let released = fs::read(files.path().join(format!("{copy}.json"))).unwrap();
        let released = &serde_json::from_slice::<Value>(&released).unwrap()["output"];
        let output = run_in(files.path(), &["what-if", &format!("{copy}.yaml"), "--json"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        for key in ["kafka_version", "elr", "partitions"] {
            assert_eq!(report[key], released[key], "{key} of {copy}");
        }
        assert!(outages(released).len() > 5);
        assert_eq!(outages(&report), outages(released), "{copy}");
    }
}

#[test]
fn copies_and_the_scenario_of_a_row_still_run() {
    let files = unpack(RELEASE_7D73327E, "copied.tar.gz");
    for file in ["live.yaml", "described.yaml", "row.yaml"] {
        let output = run_in(files.path(), &["scenario", "run", file]);
        assert!(output.status.success(), "{file}: {output:?}");
    }
}
