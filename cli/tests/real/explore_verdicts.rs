//! What a search concludes from failures that are hard to attribute or to repeat, and its time limit.

use super::scenario_applications::{RUN, project, run};
use super::scenario_files::{Project, assert_contains};
use crate::support::{load, permit, workspace_root};

const INPUT: &str = "steps: [produce: {topic: in, values: [a, b]}]";

#[test]
#[cfg(target_os = "linux")]
fn a_service_that_closes_a_connection_before_its_response_gets_a_verdict() {
    let _permit = permit::heavy();
    // A ListGroups request.
    let impatient = r#"b=bash -c 'for _ in {1..20}; do
        printf "\0\0\0\x0d\0\x10\0\0\0\0\0\1\0\3raw" > /dev/tcp/${KAFKA_BOOTSTRAP_SERVERS/://}; done'; sleep 600"#;
    let services = [("--service", "a=@echo a | put out"), ("--service", impatient)];
    assert_contains(&run(&project(""), "explore a.yaml --runs 1", &services, 0), &["No finding"]);
}

#[test]
fn a_time_limit_ends_the_runs_without_faults_too() {
    let _permit = permit::heavy();
    let printed =
        run(&project(""), "explore a.yaml --seconds 2", &[("--service", "a=sleep 600")], 2);
    assert_contains(&printed, &["--seconds 2 ran out during the runs without faults"]);
}

#[test]
fn a_crash_loop_that_does_not_recur_keeps_its_files_and_the_search_from_passing() {
    let _permit = permit::heavy();
    let project = project(INPUT);
    // Only the first run in which it is restarted is broken.
    let copier = "a=@here=$PWD; cd $HIGHWATER_INSTANCE_DIR
        if [ -e started ] && mkdir $here/broken; then touch broken; fi
        if [ -e broken ]; then echo no state for $((6 * 7)); exit 1; fi
        touch started; get in g$$ | put out";
    let printed = run(&project, "explore a.yaml --runs 1 --json", &[("--service", copier)], 2);
    assert_contains(&printed, &["and 1 unconfirmed failure", "no state for 42"]);
    let scenario = project.read("findings/unconfirmed-1.yaml");
    assert_contains(&scenario, &["in 0 of 3 reruns", "in: {replicas: [[1]]"]);
    assert!(!scenario.contains("no state for"), "{scenario}");
    assert_contains(&project.read("findings/unconfirmed-1.json"), &["Produce"]);
    assert_contains(&project.read("findings/report.html"), &["Unconfirmed", "unconfirmed-1.yaml"]);
}

#[test]
fn a_broker_is_left_down_only_if_every_partition_can_do_without_it() {
    let _permit = permit::heavy();
    for (min_isr, is_repaired) in [(2, false), (3, true)] {
        let file = format!(
            "version: 1\ntitle: t\ncluster: {}\n\
             topics: {{out: {{replicas: [[1, 2, 3]], config: {{min.insync.replicas: {min_isr}}}}}}}\n\
             steps:\n\
             - trigger: {{api: Produce, when: after, steps: [kill: 3]}}\n\
             - expect-output: {{leave_down: true, restart: true, check: true}}",
            load::fast_yaml(3)
        );
        let project = Project::new(&[("a.yaml", &file)]);
        let write = r#"a=echo a | "$HIGHWATER" produce --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic out"#;
        let printed = run(&project, RUN, &[("--service", write), ("--check", "true")], 0);
        assert_eq!(printed.contains("repair: start"), is_repaired, "{printed}");
    }
}

/// Copies two records. Its output has their offsets, or has a wrong value after a gap.
const GAP_COPIER: &str = r#"
import os, sys
from confluent_kafka import Consumer, Producer, TopicPartition, OFFSET_BEGINNING
brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer, producer = Consumer(brokers | {"group.id": "g", "enable.auto.commit": False}), Producer(brokers)
position, _ = consumer.get_watermark_offsets(TopicPartition("in", 0))
consumer.assign([TopicPartition("in", 0, OFFSET_BEGINNING)])
for record in (consumer.poll(), consumer.poll()):
    suffix = record.offset() if sys.argv[1] == "offsets" else record.offset() == position
    errors, position = [], record.offset() + 1
    producer.produce("out", f"{record.value()} {suffix}", on_delivery=lambda e, _: errors.append(e))
    producer.flush()
    assert errors == [None]
"#;

#[test]
#[ignore = "needs confluent-kafka"]
fn other_values_after_a_gap_are_a_finding_unless_the_output_holds_offsets() {
    let _permit = permit::heavy();
    let python = workspace_root().join("target/python-clients/bin/python");
    for (mode, status, expected) in
        [("gap", 1, "among aborted and open ones"), ("offsets", 0, "if they held its offsets")]
    {
        let input = project(INPUT).read("a.yaml");
        let project = Project::new(&[("a.yaml", &input), ("copier.py", GAP_COPIER)]);
        let script = format!("exec '{}' copier.py {mode}", python.display());
        let printed = project.run("explore a.yaml --runs 12 --jobs 4", Some(&script), status);
        assert_contains(&printed, &[expected]);
    }
}
