//! The scenario files and the JSON of `highwater model-check`. `tools/released-data/model_check.py`
//! wrote them.

use std::fs;

use crate::interface::ensure_same_keys;
use crate::{RELEASES_WITH_TIER, lines, run_in, unpack, with_interface};

/// Each file must fail at its last step, with the same actual value. Failing earlier would mean
/// that its messages and tasks no longer lead there.
#[test]
fn counterexamples_keep_their_verdicts() {
    assert_eq!(RELEASES_WITH_TIER.map(replay_counterexamples), [17, 25, 25]);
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
        if stem == "power-loss" {
            // It needs a timer that elects an incomplete log. There is none (C09), so no election follows.
            assert!(transcript.contains("no further message was held"), "{transcript}");
            assert!(!transcript.contains("leader b2 e3"), "{transcript}");
        } else {
            assert_eq!(
                (output.status.code(), verdict),
                (Some(1), Some(&*released)),
                "{transcript}"
            );
        }
        count += 1;
    }
    count
}

#[test]
fn reports_keep_their_keys_and_verdicts() {
    let directory = tempfile::tempdir().unwrap();
    for line in
        with_interface(RELEASES_WITH_TIER).flat_map(|release| lines(release, "model-check.jsonl"))
    {
        let mut released: serde_json::Value = serde_json::from_str(&line).unwrap();
        // Every search has these timeouts, so they are not a setting.
        released["output"]["settings"].as_object_mut().unwrap().remove("recovery_timeouts");
        let report = ensure_same_keys(&released, directory.path(), &[]).unwrap();
        for pointer in ["/verdict", "/limit", "/counterexample/property", "/counterexample/faults"]
        {
            assert_eq!(report.pointer(pointer), released["output"].pointer(pointer), "{line}");
        }
    }
}
