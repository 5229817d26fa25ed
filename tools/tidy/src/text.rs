//! Conventions for source files and documentation.

use regex::Regex;

use crate::{assert_none, files, read};

#[test]
fn source_files_are_documented() {
    let mut problems = Vec::new();
    for (path, text) in files("", ".rs") {
        if !text.starts_with("//!") {
            problems.push(format!("{path} does not start with a `//!` comment"));
        }
    }
    assert_none(&problems);
}

#[test]
fn the_changelog_starts_with_the_workspace_version() {
    let changelog = read("CHANGELOG.md");
    let mut headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    let first = headings.find(|heading| *heading != "Unreleased");
    assert_eq!(first, Some(env!("CARGO_PKG_VERSION")), "Cargo.toml and CHANGELOG.md disagree");
}

#[test]
fn tests_do_not_skip_silently() {
    let mut problems = Vec::new();
    for (path, text) in files("", ".rs") {
        if text.contains("SKIPPED") || text.contains("#[ignore]") {
            problems.push(format!("{path}: use #[ignore = \"reason\"]"));
        }
    }
    assert_none(&problems);
}

#[test]
fn cited_rules_and_invariants_are_defined() {
    let rules = read("docs/reference/replication-rules.md");
    let id = Regex::new(r"(?-u)\b(INV-[A-Z]\d+|[A-Z][01]\d)\b").unwrap();
    let mut problems = Vec::new();
    for (path, text) in [files("", ".rs"), files("", ".md")].concat() {
        let is_prose = |line: &&str| path.ends_with(".md") || line.trim_start().starts_with("//");
        for cited in text.lines().filter(is_prose).flat_map(|line| id.find_iter(line)) {
            if !rules.contains(&format!("\n### {}:", cited.as_str())) {
                problems.push(format!("{path} cites {}, which is not defined", cited.as_str()));
            }
        }
    }
    assert_none(&problems);
}
