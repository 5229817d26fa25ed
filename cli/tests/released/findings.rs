//! The files of `highwater explore`, and saved client journals. `tools/released-data/finding.py`
//! and `record.py` wrote them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use explore::Category;
use explore::explain::{Cause, Recording};
use serde_json::{Value, json};
use testkit::model::journal::Page;

use crate::interface::{ensure_keys, ensure_same_keys};
use crate::{
    RELEASE_4F2D64C7, RELEASE_7D73327E, RELEASE_56E54265, RELEASE_98C5AD4C, RELEASES_WITH_EXPLORE,
    assert_includes, fixture, run_in, unpack,
};

struct Finding {
    release: &'static str,
    archive: &'static str,
    cause: Cause,
    /// The options of a replay. The last names the faulty program.
    options: &'static [&'static str],
}

const COPIER: &[&str] = &["--", "python3", "commit_before_flush.py"];
const PIPELINE: &[&str] = &["--service=pay=python3 pay.py", "--service=ship=python3 ship.py"];
const WORKLOAD: &[&str] =
    &["--workload=python3 post_orders.py", "--service=api=python3 order_api.py"];
const FINDINGS: [Finding; 9] = [
    Finding {
        release: RELEASE_98C5AD4C,
        archive: "finding.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: COPIER,
    },
    Finding {
        release: RELEASE_56E54265,
        archive: "finding.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: COPIER,
    },
    Finding {
        release: RELEASE_56E54265,
        archive: "finding-workload.tar.gz",
        cause: Cause::DoneBeforeAcknowledged,
        options: WORKLOAD,
    },
    Finding {
        release: RELEASE_56E54265,
        archive: "finding-data.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: PIPELINE,
    },
    Finding {
        release: RELEASE_4F2D64C7,
        archive: "finding.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: COPIER,
    },
    Finding {
        release: RELEASE_4F2D64C7,
        archive: "finding-data.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: PIPELINE,
    },
    Finding {
        release: RELEASE_7D73327E,
        archive: "finding.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: COPIER,
    },
    Finding {
        release: RELEASE_7D73327E,
        archive: "finding-workload.tar.gz",
        cause: Cause::DoneBeforeAcknowledged,
        options: WORKLOAD,
    },
    Finding {
        release: RELEASE_7D73327E,
        archive: "finding-data.tar.gz",
        cause: Cause::CommitBeforeOutput,
        options: PIPELINE,
    },
];
/// The finding of a random run. Its program uses no transactions, and has no repaired form.
const RANDOM: Finding = Finding {
    release: RELEASE_7D73327E,
    archive: "finding-random.tar.gz",
    cause: Cause::Reprocessing,
    options: &["--", "python3", "pay.py"],
};

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Runs the binary in `directory`, and returns its exit code and all that it printed.
fn printed_in(directory: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let output = run_in(directory, arguments);
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&printed).into_owned())
}

#[test]
fn saved_journal_is_read_whole() {
    for release in RELEASES_WITH_EXPLORE {
        let released = read_json(&fixture(release, "journal.json"));
        let page: Page = serde_json::from_value(released.clone()).unwrap();
        assert_includes(&json!(page), &released, release);
        let requests: Vec<_> = page.entries.iter().filter_map(|entry| entry.request()).collect();
        for api in ["Produce", "Fetch", "JoinGroup", "OffsetCommit", "EndTxn", "ShareAcknowledge"] {
            assert!(requests.iter().any(|request| request.api == api), "{release}: {api}");
        }
    }
}

#[test]
fn journal_of_a_finding_is_read_whole_and_shows_its_cause() {
    for Finding { release, archive, cause, .. } in FINDINGS.into_iter().chain([RANDOM]) {
        let files = unpack(release, archive);
        let released = read_json(&files.path().join("findings/finding-1.json"));
        let recording: Recording = serde_json::from_value(released.clone()).unwrap();
        assert_includes(&json!(recording), &released, &format!("{release}/{archive}"));
        assert_eq!(recording.explain().unwrap().cause, cause, "{release}/{archive}");
    }
}

/// Without this, the replay could pass without reading the data file.
#[test]
fn large_finding_takes_its_input_and_output_from_the_data_file() {
    for release in [RELEASE_56E54265, RELEASE_4F2D64C7, RELEASE_7D73327E] {
        let files = unpack(release, "finding-data.tar.gz");
        let scenario = fs::read_to_string(files.path().join("findings/finding-1.yaml")).unwrap();
        assert!(scenario.contains("- stored-input: "), "{release}");
        // The later finding ignores fields, and its shorter ids are in the scenario itself.
        assert_eq!(scenario.contains("stored: true"), release == RELEASE_56E54265);
    }
}

/// The steps before the fault need no program, so they run in the simulator.
#[test]
fn finding_places_its_partitions_and_its_coordinator() {
    let files = unpack(RELEASE_4F2D64C7, "finding.tar.gz");
    let scenario = fs::read_to_string(files.path().join("findings/finding-1.yaml")).unwrap();
    let (setup, _) = scenario.split_once("  - client-fault:").unwrap();
    // The simulator's own placement would be the same, unless another topic comes first.
    let setup = setup.replace("\ntopics:\n", "\ntopics:\n  first: {partitions: 1}\n");
    let checks = [
        "expect: {topic: orders, partition: 1, leader: 2}",
        "expect: {topic: invoices, partition: 0, leader: 3}",
        "kill: coordinator:billing",
        "wait: {live: [1, 3]}",
    ];
    let checks = checks.map(|step| format!("  - {step}\n")).concat();
    fs::write(files.path().join("placed.yaml"), format!("{setup}{checks}")).unwrap();
    let (code, printed) = printed_in(files.path(), &["scenario", "run", "placed.yaml"]);
    assert!(code == Some(0) && printed.contains("ran under: Kafka 4.4.0's rules"), "{printed}");
}

/// A search refuses a directory with files of these names that it does not recognize.
#[test]
fn search_accepts_a_directory_with_released_findings() {
    for Finding { release, archive, .. } in FINDINGS.into_iter().chain([RANDOM]) {
        let files = unpack(release, archive);
        let (_, printed) = printed_in(files.path(), &["explore", "--jobs=1", "--", "true"]);
        assert!(printed.contains("never connected"), "{release}/{archive}: {printed}");
    }
}

#[test]
#[ignore = "needs confluent-kafka"]
fn finding_fails_until_the_program_is_repaired() {
    // A replay mostly waits for its services to be idle, but too many clusters miss their heartbeats.
    for findings in FINDINGS.chunks(5) {
        std::thread::scope(|scope| {
            for finding in findings {
                scope.spawn(move || assert_fails_until_repaired(finding));
            }
        });
    }
}

fn assert_fails_until_repaired(finding: &Finding) {
    let files = unpack(finding.release, finding.archive);
    let name = format!("{}/{}", finding.release, finding.archive);
    let mut replay =
        [&["scenario", "run", "findings/finding-1.yaml", "--real"], finding.options].concat();
    // A finding with an id is accepted instead, which shows that it still fails with that id.
    let scenario = fs::read_to_string(files.path().join(replay[2])).unwrap();
    let id = scenario.lines().find_map(|line| line.strip_prefix("# Id: "));
    assert_eq!(
        id.is_some(),
        [RELEASE_4F2D64C7, RELEASE_7D73327E].contains(&finding.release),
        "{name}"
    );
    let accept = Vec::from_iter(id.into_iter().flat_map(|id| ["--accept", id]));
    let (code, printed) = printed_in(files.path(), &[&replay[..4], &accept, &replay[4..]].concat());
    let is_reported = match id {
        Some(_) => code == Some(0) && printed.contains("accepted: "),
        None => code == Some(1),
    };
    assert!(is_reported && printed.contains(" lost from "), "{name}: {printed}");

    let service = replay.pop_if(|last| last.starts_with("--service"));
    let repair = service.map_or("--repaired".to_owned(), |option| format!("{option} --repaired"));
    replay.push(&repair);
    let (code, printed) = printed_in(files.path(), &replay);
    assert!(code == Some(0) && printed.contains("result: PASSED"), "{name}: {printed}");
}

/// The search kept the shortened plan and the original one, which both stream their input.
#[test]
#[ignore = "needs confluent-kafka"]
fn plans_of_a_random_run_still_fail_with_their_id() {
    let files = unpack(RANDOM.release, RANDOM.archive);
    let directory = files.path();
    std::thread::scope(|scope| {
        for plan in ["findings/finding-1.yaml", "findings/finding-1.plans/1.yaml"] {
            scope.spawn(move || {
                // The faults race with the program, so a run can pass.
                let run = ["scenario", "run", plan, "--real", "--repeat=3"];
                let (code, printed) = printed_in(directory, &[&run, RANDOM.options].concat());
                assert!(code == Some(1) && printed.contains(" in payments ("), "{plan}: {printed}");
            });
        }
    });
}

#[test]
#[ignore = "needs confluent-kafka"]
fn search_keeps_its_keys_its_finding_and_its_shard() {
    let files = unpack(RELEASE_4F2D64C7, "finding.tar.gz");
    let released = read_json(&files.path().join("search.json"));
    let result = ensure_same_keys(&released, files.path(), &[]).unwrap();
    for key in ["file", "kind", "cause", "id", "rules"] {
        assert_eq!(result["findings"][0][key], released["output"]["findings"][0][key]);
    }
    // Other requests, and the combinations of faults, differ between searches.
    let faults = |result: &Value| {
        let plans = result["coverage"]["plans"].as_array().unwrap().iter();
        let single = plans.filter(|plan| plan["category"] != Category::Combination.to_string());
        let faults = single.map(|plan| plan["description"].as_str().unwrap().to_owned());
        BTreeSet::from_iter(faults.filter(|fault| fault.contains("the first Produce to invoices")))
    };
    let (own, current) = (faults(&released["output"]), faults(&result));
    assert!(own.len() > 5 && own.is_subset(&current), "left the shard: {:?}", &own - &current);
    assert_eq!(result["coverage"]["shard"], "2/2");

    let earlier = read_json(&unpack(RELEASE_56E54265, "finding.tar.gz").path().join("search.json"));
    ensure_keys(&earlier["output"], &result.to_string()).unwrap();
}

/// Users keep these in `--accept`. The tests of `explore/src/accept.rs` pin the rest of an id.
#[test]
fn causes_keep_their_ids() {
    use Cause::*;
    use scenarios::output::ViolationKind as Kind;
    for (cause, id) in [
        (CommitBeforeOutput, "commit-before-output"),
        (CommitBehind, "commit-behind"),
        (FailedSendIgnored, "failed-send-ignored"),
        (WeakAcks, "weak-acks"),
        (AcknowledgedWriteLost, "acknowledged-write-lost"),
        (SequenceReused, "sequence-reused"),
        (RetryWithoutIdempotence, "retry-without-idempotence"),
        (Resend, "resend"),
        (Reprocessing, "reprocessing"),
        (OffsetsOutsideTransaction, "offsets-outside-transaction"),
        (AbortWithoutRedo, "abort-without-redo"),
        (RedoAfterCommit, "redo-after-commit"),
        (UnfencedZombie, "unfenced-zombie"),
        (ResetToLatest, "reset-to-latest"),
        (AcceptBeforeOutput, "accept-before-output"),
        (RecordRejected, "record-rejected"),
        (DeliveryLimit, "delivery-limit"),
        (ShareRedelivery, "share-redelivery"),
        (OpenTransaction, "open-transaction"),
        (Stall, "stall"),
        (CrashLoop, "crash-loop"),
        (CheckFailed, "check-failed"),
        (OutputOutsideTransaction, "output-outside-transaction"),
        (DoneBeforeAcknowledged, "done-before-acknowledged"),
        (WorkloadFailed, "workload-failed"),
        (Unexplained(Kind::OpenTransaction), "unexplained-open-transaction"),
        (Unexplained(Kind::Lost), "unexplained-lost"),
        (Unexplained(Kind::Duplicated), "unexplained-duplicated"),
        (Unexplained(Kind::Reordered), "unexplained-reordered"),
        (Unexplained(Kind::Unexpected), "unexplained-unexpected"),
        (Unexplained(Kind::NoProgress), "unexplained-no-progress"),
        (Unexplained(Kind::CheckFailed), "unexplained-check-failed"),
        (Unexplained(Kind::WorkloadFailed), "unexplained-workload-failed"),
    ] {
        assert_eq!(cause.to_string(), id);
    }
}
