//! The direction of dependencies between crates and between the broker's layers.

use regex::Regex;

use crate::{assert_none, files, read};

/// Crate directories by layer. A crate may depend only on crates of earlier layers.
const CRATE_LAYERS: &[&[&str]] = &[
    &["protocol"],
    &["replication", "security"],
    &["storage", "controller", "fetcher", "coordinator"],
    &["broker"],
    &["testkit/client"],
    &["testkit/checker", "testkit/model"],
    &["testkit/sim", "testkit/cluster", "kafka-tools"],
    &["testkit"],
    &["scenarios"],
    &["lab"],
    &["explore", "model-check"],
    &["cli", "bench"],
];

/// The crate that enables the features of tests. Only tests may depend on it.
const DEV_FEATURES: &str = "tools/dev-features/Cargo.toml";

/// Broker modules. A module may use only earlier ones.
const BROKER_LAYERS: &[&str] = &["core", "handlers", "network", "metrics", "host"];
const CORE_LAYERS: &[&str] = &["partition", "log_manager", "replica_manager", "coordinators"];

#[test]
fn crates_depend_only_on_earlier_layers() {
    let mut problems = Vec::new();
    for (index, layer) in CRATE_LAYERS.iter().enumerate() {
        for directory in *layer {
            let manifest = read(&format!("{directory}/Cargo.toml"));
            let mut forbidden = CRATE_LAYERS[index..].concat();
            if *directory == "scenarios" {
                // Scenarios show that the facade is enough to write a test.
                forbidden = CRATE_LAYERS.concat();
                forbidden.retain(|other| *other != "testkit");
            }
            for other in forbidden.iter().filter(|other| *other != directory) {
                let package = other.replace('/', "-");
                if manifest.lines().any(|line| line.split(['.', ' ']).next() == Some(&package)) {
                    problems.push(format!("{directory} must not depend on {package}"));
                }
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn broker_modules_use_only_earlier_layers() {
    let mut problems = Vec::new();
    for (parent, layers) in [("", BROKER_LAYERS), ("core/", CORE_LAYERS)] {
        for (index, layer) in layers.iter().enumerate() {
            let sources = files(&format!("broker/src/{parent}{layer}/"), ".rs");
            for later in &layers[index + 1..] {
                let module = format!("crate::{}{later}", parent.replace('/', "::"));
                let pattern = Regex::new(&format!(r"(?m)^[^/\n]*{module}\b")).unwrap();
                for (path, text) in sources.iter().filter(|(path, _)| !path.contains("test")) {
                    if pattern.is_match(text.split("\nmod tests {").next().unwrap()) {
                        problems.push(format!("{path} must not use {module}"));
                    }
                }
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn only_tests_enable_historical_bugs() {
    let mut problems = Vec::new();
    for (path, manifest) in files("", "Cargo.toml") {
        let mut section = "";
        for line in manifest.lines() {
            if line.starts_with('[') {
                section = line;
            }
            let is_for_tests = section == "[dev-dependencies]" || path == DEV_FEATURES;
            let declares = section == "[workspace.dependencies]"
                && line.starts_with("dev-features")
                || section == "[features]" && !line.starts_with("default");
            let enables = line.contains("historical-bugs") || line.starts_with("dev-features");
            if enables && !is_for_tests && !declares {
                problems.push(format!("{path}: {section} {line}"));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn pure_crates_use_no_clock_thread_socket_or_file() {
    let forbidden = ["std::net", "std::thread", "tokio", "SystemTime", "thread_rng", "std::fs"];
    let mut problems = Vec::new();
    for (path, text) in [files("replication/src", ".rs"), files("coordinator/src", ".rs")].concat()
    {
        let used = forbidden.iter().filter(|word| text.contains(**word));
        problems.extend(used.map(|word| format!("{path} uses {word}")));
    }
    assert_none(&problems);
}

/// The released `bugs::is_on` is always false in a default build, but not in a test build.
#[test]
fn rules_test_for_bugs_with_is_active() {
    let released = concat!("bugs::", "is_on(");
    let mut callers = files("", ".rs");
    callers.retain(|(path, text)| !path.contains("compat") && text.contains(released));
    assert_none(&callers.into_iter().map(|(path, _)| path).collect::<Vec<_>>());
}
