//! Compares the crate with Kafka's verdicts, which `tools/tls-fixtures/record` wrote.

#![cfg(feature = "host")]

mod chains;
mod rules;

use serde_json::Value;

fn lines(text: &str) -> impl Iterator<Item = Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap())
}

/// Asserts that the cases that differ from Kafka are exactly the known ones.
fn assert_differences(found: &[String], known: &[&str]) {
    let new: Vec<_> = found.iter().filter(|case| !known.contains(&case.as_str())).collect();
    let gone: Vec<_> = known.iter().filter(|case| !found.iter().any(|own| own == *case)).collect();
    assert!(new.is_empty() && gone.is_empty(), "new differences: {new:#?}\nnow equal: {gone:#?}");
}
