//! Runs every scenario in the simulator and compares it with its expected transcript.
//!
//! `HIGHWATER_UPDATE_TRANSCRIPTS=1` rewrites the transcripts. `HIGHWATER_SCENARIOS=T01,H05` selects
//! scenarios by id, name or subject.

use std::fs;
use std::path::Path;

use scenarios::{Failure, Scenario, TRANSCRIPT_SEED, find, list, run, run_simulated, select};
use testkit::backend::SimBackend;

/// The scenarios named in `HIGHWATER_SCENARIOS`, or all of them. An unknown name fails the test.
fn selected() -> Vec<&'static Scenario> {
    let Some(names) = std::env::var_os("HIGHWATER_SCENARIOS") else {
        return list().iter().collect();
    };
    let names = names.to_string_lossy();
    names.split(',').flat_map(|name| select(name).expect("invalid HIGHWATER_SCENARIOS")).collect()
}

fn transcript(name: &str, seed: u64) -> Result<String, String> {
    run_simulated(name, seed, &mut |_| {})
        .map(|transcript| transcript.text)
        .map_err(|error| format!("{name} with seed {seed}: {error:?}"))
}

#[test]
fn transcripts_match() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("transcripts");
    let update = std::env::var_os("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1");
    let mut failures = Vec::new();
    for scenario in selected() {
        let text = match transcript(scenario.name, TRANSCRIPT_SEED) {
            Ok(text) => text,
            Err(error) => {
                failures.push(error);
                continue;
            }
        };
        let path = dir.join(format!("{}.txt", scenario.full_name()));
        if update {
            fs::write(&path, &text).expect("write the transcript");
        }
        let expected = fs::read_to_string(&path).unwrap_or_default();
        if expected != text {
            failures.push(format!(
                "the transcript of {} changed (HIGHWATER_UPDATE_TRANSCRIPTS=1 accepts it):\n{text}",
                scenario.name
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn scenarios_pass_with_other_seeds() {
    let runs =
        selected().into_iter().flat_map(|scenario| (100..110).map(|seed| (scenario.name, seed)));
    let failures: Vec<String> =
        runs.filter_map(|(name, seed)| transcript(name, seed).err()).collect();
    assert!(failures.is_empty(), "{} runs failed:\n{}", failures.len(), failures.join("\n"));
}

/// The files in the subject directories of `dir`, as `subject/stem`.
fn names_in(dir: &str) -> Vec<String> {
    let entries = |dir: &Path| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir);
    let files = entries(&root).flat_map(|subject| entries(&subject).collect::<Vec<_>>());
    let names = files.map(|file| file.strip_prefix(&root).unwrap().with_extension(""));
    names.map(|name| name.display().to_string()).collect()
}

#[test]
fn no_transcript_is_orphaned() {
    for name in names_in("transcripts") {
        assert!(find(&name).is_ok(), "transcript {name} has no scenario");
    }
}

#[test]
fn failed_assertion_ends_the_transcript() {
    let scenario = Scenario {
        script: |runner| {
            runner.until_leader(1)?;
            runner.produce(-1, &["m0"])?;
            let end = runner.replica(1)?.log_end;
            runner.assert_eq("the log is empty", &end, &0)
        },
        ..*find("H01").expect("H01 exists")
    };
    let mut backend = SimBackend::start(scenario.needs, 1).expect("start the simulator");
    let mut printed = String::new();
    let result = run(&scenario, &mut backend, &mut |line| printed.push_str(&format!("{line}\n")));
    let error = result.expect_err("the assertion is false");
    let end = "   FAILED: the log is empty: got 1, expected 0\n\
               result: FAILED: assertion failed: the log is empty: got 1, expected 0\n";
    assert!(printed.ends_with(end), "{printed}");
    assert_eq!(
        error.downcast_ref::<Failure>().expect("the error carries the transcript").text,
        printed
    );
}
