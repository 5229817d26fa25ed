//! `highwater model-check`: its exit codes, its JSON and the scenario that it writes.

use serde_json::Value;

use crate::support::process::{highwater, text};

fn model_check(arguments: &str) -> (Option<i32>, String) {
    let output =
        highwater(&Vec::from_iter(["model-check"].into_iter().chain(arguments.split(' '))));
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn a_counterexample_exits_with_1_and_its_scenario_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("loss.yaml");
    let path = path.to_str().expect("a path");
    let (code, shown) =
        model_check(&format!("--replicas 2 --min-isr 1 --faults 2 --unclean --out {path}"));
    assert_eq!(code, Some(1), "{shown}");
    assert!(shown.contains("0 power losses") && shown.contains("  3. Fault: broker 1"), "{shown}");
    let run = highwater(&["scenario", "run", path]);
    let shown = text(&run.stdout) + &text(&run.stderr);
    assert_eq!(run.status.code(), Some(1), "{shown}");
    assert!(shown.contains("1 acknowledged, 1 lost"), "{shown}");
    let shown = text(&highwater(&["scenario", "run", path, "--real"]).stderr);
    assert!(
        shown.matches("error:").count() == 1 && shown.contains("only in the simulator"),
        "{shown}"
    );
}

#[test]
fn a_search_that_holds_exits_with_0_and_one_without_a_verdict_with_2() {
    let (code, shown) = model_check("--faults 1 --json");
    let report: Value = serde_json::from_str(&shown).expect("JSON");
    assert_eq!((code, report["verdict"].as_str()), (Some(0), Some("holds")));
    assert!(report["counts"]["after_election"].as_u64() > Some(0), "{shown}");
    assert!(report["left_out"][0].to_string().contains("power losses"), "{shown}");
    for (arguments, cause) in [
        ("--brokers 2", "--brokers must be at least --replicas"),
        ("--brokers 4", "add --operations"),
        ("--seconds 0", "the limit of --seconds"),
        ("--replicas 2 --min-isr 3", "--min-isr must be from 1 to 2, but is 3"),
        ("--faults 8 --wipes 1", "add up to 9"),
        ("--acks 0", "acks=0 acknowledges nothing"),
        ("--jobs 0", "--jobs must be at least 1"),
        ("--bug none", "unknown bug none"),
        ("--out missing/loss.yaml", "an existing directory"),
    ] {
        let (code, shown) = model_check(arguments);
        assert!(code == Some(2) && shown.contains(cause), "{arguments}: {code:?} {shown}");
    }
}
