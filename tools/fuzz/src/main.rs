//! Coverage-guided fuzzing of everything that parses untrusted bytes. `FUZZ_TARGET` selects the
//! parser, and the arguments go to libFuzzer. If `FUZZ_CORPUS` names a directory, the target's seed
//! inputs are written to it first.

#![no_main]

mod batches;
mod checkpoints;
mod messages;
mod metadata;
mod properties;
mod scenario_files;
mod tokens;
mod traces;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use serde_json::Value;

/// A function that panics if an input is mishandled, and valid inputs to start from.
type Target = (fn(&[u8]), fn() -> Vec<Vec<u8>>);

static TARGET: LazyLock<Target> = LazyLock::new(target);

fn target() -> Target {
    match std::env::var("FUZZ_TARGET").unwrap_or_default().as_str() {
        "requests" => (messages::request, messages::request_seeds),
        "responses" => (messages::response, messages::response_seeds),
        "batches" => (batches::run, batches::seeds),
        "metadata" => (metadata::run, metadata::seeds),
        "properties" => (properties::run, properties::seeds),
        "checkpoints" => (checkpoints::run, checkpoints::seeds),
        "scenarios" => (scenario_files::run, scenario_files::seeds),
        "tokens" => (tokens::run, tokens::seeds),
        "traces" => (traces::run, traces::seeds),
        other => panic!("FUZZ_TARGET is {other:?}; tools/fuzz/src/main.rs lists the targets"),
    }
}

fn write_seeds() {
    let Some(corpus) = std::env::var_os("FUZZ_CORPUS").map(PathBuf::from) else { return };
    let seeds = (TARGET.1)();
    assert!(!seeds.is_empty(), "the target has no seed");
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("a writable corpus");
    }
}

/// Reads a file below `testdata`.
fn testdata(name: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata").join(name);
    std::fs::read(path).expect(name)
}

/// The lines of a golden file, each with its decoded `hex` field.
fn golden(name: &str) -> Vec<(Value, Vec<u8>)> {
    let text = String::from_utf8(testdata(&format!("golden/{name}"))).expect("text");
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let with_bytes = |line: Value| {
        let bytes = hex::decode(line["hex"].as_str().expect("a hex field")).expect("hex");
        (line, bytes)
    };
    lines.map(with_bytes).collect()
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| (TARGET.0)(input));
