//! A new user's first consumer group: two `kcat -G` processes, one of which is killed.

use std::collections::BTreeSet;

use testkit::group::GroupClient;
use testkit::model::Action;

use crate::support::clients::kcat;
use crate::support::process::Process;
use crate::support::{Presets, TIMEOUT, cluster, permit, wait_for};

/// A `kcat -G` process.
struct Consumer(Process);

impl Consumer {
    fn start(bootstrap: &str, group: &str, topic: &str) -> Consumer {
        let mut command = kcat(bootstrap, &[]);
        command
            .args(["-G", group, topic, "-u", "-f", "%p %s\n"])
            .args(["-X", "auto.offset.reset=earliest", "-X", "session.timeout.ms=6000"])
            .args(["-X", "heartbeat.interval.ms=500"]);
        Consumer(Process::spawn(&mut command))
    }

    /// The number of partitions in its current assignment.
    fn partitions(&self) -> usize {
        let log = self.0.stderr();
        let last = log.lines().rfind(|line| line.contains("rebalanced"));
        let assigned = last.and_then(|line| line.split_once("assigned: "));
        assigned.map_or(0, |(_, list)| list.matches('[').count())
    }

    fn records(&self) -> Vec<String> {
        self.0.stdout().lines().map(str::to_owned).collect()
    }
}

/// Produces `count` lines and returns them.
fn write(bootstrap: &str, topic: &str, what: &str, count: usize) -> BTreeSet<String> {
    let lines: Vec<String> = (0..count).map(|number| format!("{what} {number}")).collect();
    let mut command = kcat(bootstrap, &[]);
    command.args(["-t", topic, "-P", "-X", "acks=all", "-X", "sticky.partitioning.linger.ms=0"]);
    Process::spawn(&mut command).finish_with_input(&(lines.join("\n") + "\n"));
    lines.into_iter().collect()
}

/// The lines without their partitions.
fn values(records: &[String]) -> BTreeSet<String> {
    let value = |line: &String| line.split_once(' ').map(|(_, value)| value.to_owned());
    records.iter().filter_map(value).collect()
}

#[test]
#[ignore = "needs kcat"]
fn a_kcat_consumer_takes_over_from_a_killed_one() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_groups().start().expect("a cluster");
    cluster
        .perform(&Action::create_topic(
            "greetings",
            &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 2, 3]],
            &[],
        ))
        .expect("a topic");
    let bootstrap = cluster.bootstrap();
    let first = Consumer::start(&bootstrap, "readers", "greetings");
    let second = Consumer::start(&bootstrap, "readers", "greetings");
    wait_for("two partitions for each", || first.partitions() == 2 && second.partitions() == 2);
    let early = write(&bootstrap, "greetings", "early", 200);
    wait_for("the early records", || {
        let (first, second) = (first.records(), second.records());
        first.len() + second.len() >= early.len()
    });
    let (of_first, of_second) = (values(&first.records()), values(&second.records()));
    assert!(of_first.is_disjoint(&of_second), "a record went to both");
    assert!(!of_first.is_empty() && !of_second.is_empty());
    assert_eq!(of_first.union(&of_second).cloned().collect::<BTreeSet<_>>(), early);
    // kcat commits every five seconds, regardless of its configuration.
    let mut group = GroupClient::new(&bootstrap, "readers");
    wait_for("the early records to be committed", || {
        let offsets = (0..4).map(|partition| group.committed("greetings", partition, TIMEOUT));
        offsets.map(|offset| offset.expect("a response").max(0)).sum::<i64>() == early.len() as i64
    });
    drop(first);
    let late = write(&bootstrap, "greetings", "late", 200);
    wait_for("four partitions for the second", || second.partitions() == 4);
    wait_for("the late records", || values(&second.records()).is_superset(&late));
    assert_eq!(
        second.records().len(),
        of_second.len() + late.len(),
        "committed records were consumed again"
    );
}
