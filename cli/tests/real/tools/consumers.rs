//! Console consumers in groups, and the tools during a failover.

use anyhow::ensure;
use rustix::process::Signal;

use testkit::model::Action;

use super::{expect, one_broker, run, tool};
use crate::support::process::Process;
use crate::support::{Presets, cluster, permit, retry, wait_for};

/// Waits until the group's members have exactly these assignments.
pub fn wait_for_shares(server: &str, group: &str, expected: &[&str]) {
    retry("the assignment", || {
        let members = run(&format!(
            "kafka-consumer-groups {server} --describe --group {group} --members --verbose"
        ));
        let shares = members.lines().skip(2).filter_map(|row| row.split_whitespace().nth(6));
        let mut shares: Vec<&str> = shares.collect();
        shares.sort_unstable();
        ensure!(shares == expected, "{members}");
        Ok(())
    });
}

fn keyed_lines(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{number}\t{number}\n")).collect()
}

fn sorted_numbers(output: &str) -> Vec<usize> {
    let mut numbers: Vec<usize> = output.lines().map(|line| line.parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn members_share_partitions_and_hand_over_without_loss_or_repeats() {
    let _permit = permit::shared();
    let builder = one_broker().set("group.consumer.min.heartbeat.interval.ms", 100);
    let cluster = builder.set("group.consumer.heartbeat.interval.ms", 100).start().unwrap();
    let server = format!("--bootstrap-server {}", cluster.bootstrap());
    for name in ["classic", "consumer"] {
        let topic = format!("{server} --topic {name}");
        run(&format!("highwater topics {topic} --create --partitions 2"));
        let consume = format!(
            "highwater consume {topic} --group {name} --from-beginning \
             --command-property group.protocol={name} --command-property heartbeat.interval.ms=100"
        );
        let [mut first, mut second] = [(); 2].map(|()| Process::spawn(&mut tool(&consume)));
        wait_for_shares(&server, name, &[&format!("{name}:0"), &format!("{name}:1")]);
        let produce = format!("highwater produce {topic} --property parse.key=true");
        expect(0, &produce, &keyed_lines(0..20));
        wait_for("20 records", || (first.stdout() + &second.stdout()).lines().count() >= 20);
        assert!(!first.stdout().is_empty() && !second.stdout().is_empty());
        let reset =
            format!("highwater groups {topic} --group {name} --reset-offsets --to-earliest");
        assert!(expect(1, &format!("{reset} --execute"), "").0.contains("is inactive"));

        assert_eq!(first.stop(Signal::TERM).code(), Some(143));
        expect(0, &produce, &keyed_lines(20..40));
        wait_for("40 records", || (first.stdout() + &second.stdout()).lines().count() >= 40);
        assert_eq!(second.stop(Signal::INT).code(), Some(130));
        assert_eq!(sorted_numbers(&(first.stdout() + &second.stdout())), Vec::from_iter(0..40));
        assert!(second.stderr().contains("Processed a total of"), "{}", second.stderr());

        // The group is empty now, and a limit commits only what was printed.
        run(&format!("{reset} --execute"));
        let parts = [7, 33].map(|count| run(&format!("{consume} --max-messages {count}")));
        assert_eq!(sorted_numbers(&parts.concat()), Vec::from_iter(0..40));
    }
}

#[test]
fn the_tools_continue_when_a_leader_is_killed() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().unwrap();
    let topic = format!("--bootstrap-server {} --topic t", cluster.bootstrap());
    run(&format!("highwater topics {topic} --create --replica-assignment 1:2:3"));
    let mut consumer = Process::spawn(&mut tool(&format!(
        "highwater consume {topic} --from-beginning --max-messages 2"
    )));
    expect(0, &format!("highwater produce {topic}"), "before\n");
    consumer.wait_for_output("before");
    cluster.perform(&Action::kill(1)).unwrap();
    expect(0, &format!("highwater produce {topic}"), "after\n");
    assert!(consumer.wait().success());
    assert_eq!(consumer.stdout(), "before\nafter\n");
    retry("the ISR to shrink", || {
        let line =
            run(&format!("highwater topics {topic} --describe --under-replicated-partitions"));
        ensure!(line.contains("Replicas: 1,2,3\tIsr: 2,3"), "{line}");
        Ok(())
    });
}
