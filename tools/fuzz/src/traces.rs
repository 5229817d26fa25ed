//! Trace files and client histories, and the diagrams drawn from a trace.

use testkit_checker::{history, trace};

pub(crate) fn run(input: &[u8]) {
    if let Ok(lines) = trace::read_trace(input) {
        let _ = trace::mermaid(&lines, 100);
        let _ = trace::html(&lines, "fuzz");
    }
    let _ = trace::read_operations(input);
    let _ = history::read_history(input);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for name in ["released/trace.jsonl", "released/history.jsonl"] {
        let file = crate::testdata(name);
        let lines: Vec<&[u8]> = file.split_inclusive(|byte| *byte == b'\n').collect();
        seeds.extend(lines.chunks(2).map(|pair| pair.concat()));
    }
    seeds
}
