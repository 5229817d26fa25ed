//! The scenario files and the JSON of `highwater model-check`. `tools/released-data/model_check.py`
//! wrote them.

use std::fs;

use crate::interface::ensure_same_keys;
use crate::{RELEASES_WITH_TIER, lines, run_in, unpack};

/// Each file must fail at its last step, with the same actual value. Failing earlier would mean
/// that its messages and tasks no longer lead there.
#[test]
fn counterexamples_keep_their_verdicts() {
    assert_eq!(RELEASES_WITH_TIER.map(replay_counterexamples), [17, 25]);
}

/// Returns the number of files.
fn replay_counterexamples(release: &str) -> usize {
    let files = unpack(release, "counterexamples.tar.gz");
    let mut count = 0;
    for entry in fs::read_dir(files.path()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let Some(stem) = name.strip_suffix(".yaml") else { continue };
        let released = fs::read_to_string(files.path().join(format!("{stem}.txt"))).unwrap();
        assert!(released.starts_with(&format!("result: FAILED: {name}:")), "{released}");
        let output = run_in(files.path(), &["scenario", "run", &name]);
        let transcript = String::from_utf8(output.stdout).unwrap();
        let result = transcript.lines().find(|line| line.starts_with("result: "));
        let verdict = result.and_then(|line| line.split(" (").next());
        assert_eq!((output.status.code(), verdict), (Some(1), Some(&*released)), "{transcript}");
        count += 1;
    }
    count
}

#[test]
fn reports_keep_their_keys_and_verdicts() {
    let directory = tempfile::tempdir().unwrap();
    for line in RELEASES_WITH_TIER.iter().flat_map(|release| lines(release, "model-check.jsonl")) {
        let released = serde_json::from_str(&line).unwrap();
        let report = ensure_same_keys(&released, directory.path(), &[]).unwrap();
        for pointer in ["/verdict", "/limit", "/counterexample/property", "/counterexample/faults"]
        {
            assert_eq!(report.pointer(pointer), released["output"].pointer(pointer), "{line}");
        }
    }
}
