//! What `--kafka` and `--confirm kafka` refuse before they start Apache Kafka.

use super::scenario_files::{Project, assert_contains};
use crate::support::process::text;

const FILE: &str = "version: 1\ntitle: t\ntopics: {t: }\nsteps:\n";

/// Runs with a `KAFKA_HOME` that has one empty file `jar`, and without Java.
#[track_caller]
fn assert_refused(words: &str, step: &str, jar: &str, status: i32, expected: &[&str]) {
    let (file, jar) = (format!("{FILE}  - {step}\n"), format!("libs/{jar}"));
    let project = Project::new(&[("a.yaml", &file), (&jar, "")]);
    let mut command = project.command(words, Some("true"));
    command.env("KAFKA_HOME", ".").env("JAVA_HOME", "no-java").env_remove("REFKAFKA");
    let output = command.output().expect("highwater runs");
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{printed}");
    assert_contains(&printed, expected);
    assert!(!printed.contains("without faults"), "{printed}");
}

#[test]
fn a_missing_or_unusable_installation_is_reported_with_what_to_get() {
    for (words, status) in [("scenario run a.yaml --kafka", 1), ("explore --confirm kafka", 2)] {
        let refused =
            |jar, expected: &[&str]| assert_refused(words, "sleep: 1", jar, status, expected);
        refused("kafka-clients-4.4.0.jar", &["has no jar", "kafka.apache.org/downloads"]);
        refused("kafka_2.13-4.4.0.jar", &["needs Java", "JAVA_HOME"]);
        refused("kafka_2.13-3.0.0.jar", &["3.0.0 is too old", "use 3.1 or later"]);
    }
}

#[test]
fn what_kafka_cannot_stage_is_refused_by_name() {
    for (options, step, name) in [
        ("", "client-fault: {action: stale-metadata}", "stale-metadata"),
        ("", "lose-records: {topic: t, count: 1}", "lose-records"),
        ("", "trigger: {api: Produce, steps: [{full-disk: 1}]}", "full-disk"),
        (" --set sasl.enabled.mechanisms=PLAIN", "sleep: 1", "sasl.enabled.mechanisms"),
    ] {
        let words = format!("scenario run a.yaml --kafka{options}");
        assert_refused(&words, step, "other.jar", 1, &["the kafka backend", name]);
    }
}
