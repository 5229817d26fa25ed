//! Every trace event that is declared is also emitted.

use regex::Regex;

use crate::{assert_none, files, read};

/// The crates whose code runs in a node or in its simulated host.
const EMITTERS: [&str; 5] = ["replication", "controller", "fetcher", "broker", "testkit/sim"];

#[test]
fn every_declared_trace_event_is_built_outside_tests() {
    // A pattern has `..` where a constructor has its last field, `why`.
    let constructor = Regex::new(r"\bEvent::(\w+) \{([^{}]*\bwhy\b[^{}]*)").unwrap();
    let mut built = Vec::new();
    for (path, text) in EMITTERS.iter().flat_map(|name| files(&format!("{name}/src/"), ".rs")) {
        let is_test = path.contains("tests") || path.contains("testing");
        let code = if is_test { "" } else { text.split("\nmod tests {").next().unwrap() };
        let constructors = constructor.captures_iter(code).filter(|it| !it[2].contains(".."));
        built.extend(constructors.map(|it| it[1].to_owned()));
    }
    let table = read("replication/src/trace.rs");
    let variant = Regex::new(r"(?m)^ {8}([A-Z]\w+) \{$").unwrap();
    let mut declared: Vec<String> = variant.captures_iter(&table).map(|it| it[1].into()).collect();
    assert!(declared.len() >= 40, "the table of events was not recognized: {declared:?}");
    declared.retain(|name| !built.contains(name));
    assert_none(&declared);
}
