//! Tests for repository conventions that the compiler does not check.

#![cfg(test)]

mod dependencies;
mod glossary;
mod import_cycles;
mod links;
mod profiles;
mod published_ports;
mod text;
mod trace_events;

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_path_buf()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The relative path of every file, except generated ones and this crate's own.
fn paths() -> Vec<String> {
    let (mut found, mut directories) = (Vec::new(), vec![root()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let name = path.strip_prefix(root()).unwrap().to_string_lossy().into_owned();
            let is_generated = path.ends_with("target") || path.ends_with("node_modules");
            let is_ci = name.starts_with(".ci") || name.starts_with(".github");
            if (name.starts_with('.') && !is_ci) || is_generated || name == "tools/tidy" {
                continue;
            } else if path.is_dir() {
                directories.push(path);
            } else if path.is_file() {
                found.push(name);
            }
        }
    }
    found
}

/// Relative path and contents of every file whose path starts and ends as given. There must be at
/// least one.
fn files(prefix: &str, suffix: &str) -> Vec<(String, String)> {
    let found: Vec<_> = paths()
        .into_iter()
        .filter(|name| name.starts_with(prefix) && name.ends_with(suffix))
        .map(|name| (name.clone(), read(&name)))
        .collect();
    assert!(!found.is_empty(), "no file matches {prefix}*{suffix}");
    found
}

#[track_caller]
fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}
