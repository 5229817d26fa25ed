//! Checks that each core replication rule has a simulator test or a scenario named after it.

use std::fs;
use std::path::Path;

const TESTS: [&str; 3] =
    [include_str!("controllers.rs"), include_str!("truncation.rs"), include_str!("watermarks.rs")];
const COVERED_BY_SCENARIOS: [&str; 5] = ["T01", "T03", "H01", "C01", "C06"];
const EXEMPT: [&str; 2] = ["T06", "H08"];

fn any_file_contains(path: &Path, text: &str) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).expect("list the directory");
        return entries.any(|entry| any_file_contains(&entry.expect("an entry").path(), text));
    }
    path.extension().is_some_and(|extension| extension == "yaml")
        && fs::read_to_string(path).expect("read the file").contains(text)
}

#[test]
fn every_core_rule_is_covered() {
    let scenarios = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/library");
    for (letter, count) in [("T", 12), ("H", 13), ("E", 2), ("C", 7)] {
        for rule in (1..=count).map(|number| format!("{letter}{number:02}")) {
            if COVERED_BY_SCENARIOS.contains(&rule.as_str()) {
                let alias = format!("aliases: [{rule}]");
                assert!(any_file_contains(&scenarios, &alias), "no scenario for {rule}");
            } else if !EXEMPT.contains(&rule.as_str()) {
                let id = format!("{}_", rule.to_lowercase());
                let mut lines = TESTS.iter().flat_map(|source| source.lines());
                let is_tested = lines.any(|line| line.starts_with("fn ") && line.contains(&id));
                assert!(is_tested, "no test for {rule}");
            }
        }
    }
}
