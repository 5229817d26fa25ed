//! Each warning, beside the runs that come closest to it without deserving it.

use scenarios::internal::Fate;

use super::*;
use crate::verdict::learn;

const RETRIABLE: &str = "NOT_ENOUGH_REPLICAS";

impl Run {
    /// Lets time pass before the last entry.
    fn later(mut self, seconds: u64) -> Self {
        let at_us = self.0.last().unwrap()["at_us"].as_u64().unwrap() + seconds * 1_000_000;
        self.0.last_mut().unwrap()["at_us"] = at_us.into();
        self
    }

    /// A request of the member `member`, in the instance of that name.
    fn of(self, member: &str) -> Self {
        self.with(json!({"group": "billing", "member": member, "instance": member}))
    }

    fn assigned(self, member: &str, generation: i32, partitions: &[i32]) -> Self {
        let assignment = json!([{"topic": "orders", "partitions": partitions}]);
        let joined = self.request("JoinGroup", json!({"generation": generation})).of(member);
        joined
            .request("SyncGroup", json!({"generation": generation, "assignment": assignment}))
            .of(member)
    }

    /// The output is complete, and `main` ends in this way after the last entry.
    fn ending(self, fate: Fate) -> Recording {
        let mut recording = self.gives("abcd");
        let until =
            recording.journal.iter().map(Entry::at).max().unwrap() + Duration::from_millis(1);
        let (name, service) = ("main".to_owned(), "main".to_owned());
        recording.lifetimes = vec![Lifetime { name, service, until, fate, ..Lifetime::default() }];
        recording
    }

    fn passing(self) -> Recording {
        self.ending(Fate::Expected)
    }
}

fn warnings(recording: &Recording) -> Vec<String> {
    let warnings = Verdict::of(recording, &Accepted::default(), Duration::ZERO).warnings;
    warnings
        .iter()
        .map(|it| format!("{}: {}", it.signature.id(None), it.explanation.text))
        .collect()
}

#[track_caller]
fn assert_warns(recording: &Recording, start: &str) {
    let warnings = warnings(recording);
    assert!(matches!(&warnings[..], [only] if only.starts_with(start)), "{warnings:?}");
}

#[track_caller]
fn assert_silent(recording: &Recording) {
    assert_eq!(warnings(recording), [""; 0]);
}

#[test]
fn a_crash_or_a_hang_is_a_warning_after_a_fault_unless_it_is_usual() {
    for (fate, start) in [
        (Fate::Signal(11), "crashed: The program died of signal 11"),
        (Fate::Panic, "crashed: The program died of a panic"),
        (Fate::Hung, "shutdown-hangs: The program needed SIGKILL"),
    ] {
        let mut recording = half_done().ending(fate);
        assert_warns(&recording, start);
        assert!(
            Verdict::of(&recording, &Accepted::default(), Duration::from_secs(9))
                .warnings
                .is_empty()
        );
        learn(&mut recording.comparison.expectation, &half_done().ending(fate));
        assert_silent(&recording);
    }
}

#[test]
fn an_exit_is_a_warning_only_if_every_fault_was_brief_and_retriable() {
    let failed = |error| half_done().commit(2).failing(error);
    let exits = |run: Run| run.ending(Fate::Error(1));
    assert_warns(&exits(failed("NOT_COORDINATOR")), "gave-up: The program exited with status 1");
    assert_silent(&exits(half_done()));
    // Another broker's response does not show that the failure has ended.
    assert_silent(&exits(failed("NOT_COORDINATOR").fetch(4).fetch(4).later(9)));
    assert_silent(&exits(failed("UNKNOWN_MEMBER_ID")));
    assert_silent(&exits(failed("UNKNOWN_MEMBER_ID").commit(2).failing("NOT_COORDINATOR")));
    assert_silent(&exits(failed("NOT_COORDINATOR").commit(2).failing("NOT_COORDINATOR").later(6)));
    assert_silent(&exits(failed("NOT_COORDINATOR").program(json!("frozen"))));
    assert_warns(&exits(failed("ILLEGAL_GENERATION")), "gave-up");
    let injected =
        json!({"errors": ["UNKNOWN_SERVER_ERROR"], "faults": [{"id": 1, "action": "error"}]});
    assert_silent(&exits(half_done().request("Metadata", injected)));
    let long = || failed("NOT_COORDINATOR").with(json!({"faults": [{"id": 7, "action": "error"}]}));
    assert_silent(&Recording { long_faults: vec![7], ..exits(long()) });
    // It had recovered from that fault long before.
    let again = long().commit(2).produce("cd", 2).commit(4).failing("NOT_COORDINATOR").later(9);
    assert_warns(&Recording { long_faults: vec![7], ..exits(again) }, "gave-up");
}

#[test]
fn a_slow_exit_does_not_make_a_failure_long_unless_connections_were_refused() {
    let failed = || half_done().commit(2).failing("NOT_COORDINATOR");
    let exits = |run: Run| Recording { was_reachable: true, ..run.ending(Fate::Error(1)) };
    assert_warns(&exits(failed().fetch(4).later(9)), "gave-up");
    assert_silent(&Recording { was_reachable: false, ..exits(failed().fetch(4).later(9)) });
    assert_silent(&exits(failed().commit(2).failing("NOT_COORDINATOR").later(6)));
    let delayed = json!({"faults": [{"id": 1, "action": "delay"}]});
    assert_silent(&exits(failed().request("FindCoordinator", delayed).later(6)));
    assert_silent(&exits(failed().request("JoinGroup", json!({})).later(6)));
}

#[test]
fn a_failure_to_leave_the_group_explains_no_exit_that_another_failure_began() {
    let failed = || half_done().commit(2).failing("NOT_COORDINATOR");
    for (run, fate, api) in [
        (failed(), Fate::Error(1), "OffsetCommit"),
        (half_done(), Fate::Error(1), "LeaveGroup"),
        (failed().commit(2).produce("cd", 2), Fate::Error(1), "LeaveGroup"),
        (failed().program(json!("stopped")), Fate::Hung, "LeaveGroup"),
    ] {
        let run = run.request("LeaveGroup", json!({"errors": ["COORDINATOR_NOT_AVAILABLE"]}));
        let (warnings, cause) = (warnings(&run.ending(fate)), format!("failed request: {api}"));
        assert!(matches!(&warnings[..], [only] if only.contains(&cause)), "{api}: {warnings:?}");
    }
}

#[test]
fn a_failure_that_was_overcome_does_not_make_a_later_one_long() {
    let first = || half_done().commit(2).failing("NOT_COORDINATOR");
    let exits = |run: Run| {
        let run = run.produce("cd", 2).commit(4).failing("NOT_COORDINATOR").later(4);
        run.fetch(4).later(7).ending(Fate::Error(1))
    };
    assert_warns(&exits(first().commit(2)), "gave-up");
    assert_silent(&exits(first()));
    let other = json!({"partitions": [{"topic": "orders", "partition": 1, "offset": 2}]});
    assert_silent(&exits(first().commit(2).with(other)));
}

#[test]
fn a_write_is_abandoned_unless_it_is_sent_again_or_its_instance_is_killed() {
    let failed = |error| half_done().produce("cd", 2).failing(error);
    let incomplete = |run: Run| {
        let mut recording = run.passing();
        recording.comparison.missing = 2;
        recording
    };
    let replaced = || failed(RETRIABLE).produce("x", 2);
    assert_warns(&incomplete(replaced()), "gave-up: The program never sent");
    assert_silent(&replaced().passing());
    assert_silent(&incomplete(failed(RETRIABLE).produce("cd", 2)));
    let elsewhere = failed(RETRIABLE).produce("c", 0).with_partition(json!({"partition": 1}));
    assert_silent(&incomplete(elsewhere));
    assert_silent(&incomplete(failed(RETRIABLE).crash()));
    assert_silent(&incomplete(failed("INVALID_RECORD")));
}

#[test]
fn a_storm_is_many_requests_in_a_short_time_without_progress() {
    let polls = |repeats: u64, seconds: u64| {
        let folded = json!({"repeats": repeats, "last_repeat_us": seconds * 1_000_000});
        half_done().fetch(4).with(folded).passing()
    };
    assert_warns(&polls(3000, 10), "busy-loop: The program made 1000 requests in 3.3 s");
    assert_silent(&polls(3000, 35));
    assert_silent(&polls(900, 1));
    let mut usual = polls(3000, 10);
    learn(&mut usual.comparison.expectation, &polls(400, 3));
    assert_silent(&usual);

    let connect = |run: Run, _| run.entry(json!({"event": "connected", "node": 1}));
    assert_warns(
        &(0..250).fold(half_done(), connect).passing(),
        "busy-loop: The program made 250 connections",
    );
    assert_silent(
        &(0..125).fold((0..125).fold(half_done(), connect).produce("cd", 2), connect).passing(),
    );
}

#[test]
fn a_core_is_busy_by_its_cpu_time_between_two_writes() {
    let spinning = |run: Run, cpu_ms_per_second: u64| {
        let mut recording = run.passing();
        let sample = |second| (Duration::from_secs(second), second * cpu_ms_per_second);
        recording.lifetimes[0].busy_periods = vec![(1..=5).map(sample).collect()];
        recording
    };
    assert_warns(&spinning(half_done(), 1000), "busy-loop: The program used 4.0 s of CPU time");
    // It only waited for a processor.
    assert_silent(&spinning(half_done(), 100));
    let mut starved = half_done().passing();
    starved.lifetimes[0].busy_periods =
        vec![vec![(Duration::from_secs(1), 0), (Duration::from_secs(31), 3600)]];
    assert_silent(&starved);
    assert_silent(&spinning(half_done().produce("cd", 2).later(3), 1000));
    let first_write_fails = Run::new().produce("ab", 0).failing(RETRIABLE);
    assert_warns(&spinning(first_write_fails, 1000), "busy-loop: The program used 4.0 s");
    // It was starting up.
    assert_silent(&spinning(Run::new().fetch(0).later(6), 1000));
}

#[test]
fn a_partition_is_given_up_once_another_member_has_it() {
    let revoking = || Run::new().assigned("main", 1, &[0, 1]).fetch(0).assigned("main", 2, &[1]);
    let revoked = || revoking().assigned("second", 2, &[0]);
    let fetch = |run: Run| run.fetch(2).with(json!({"instance": "main", "group": null}));
    assert_warns(
        &revoked().commit(2).of("main").passing(),
        "protocol: The program committed an offset of orders-0",
    );
    assert_silent(&revoking().commit(2).of("main").passing());
    assert_warns(
        &fetch(fetch(revoked())).passing(),
        "protocol: The program went on fetching orders-0",
    );
    assert_silent(&fetch(revoked()).passing());
    let zombie = Run::new().assigned("main", 1, &[0]).assigned("second", 2, &[0]);
    assert_silent(&fetch(fetch(zombie)).passing());
}

#[test]
fn a_commit_must_not_pass_what_was_delivered() {
    assert_warns(&half_done().commit(5).passing(), "protocol: The program committed offset 5");
    assert_silent(&half_done().commit(4).passing());
    assert_warns(&Run::new().fetch(0).without_response().commit(4).passing(), "protocol:");
    assert_silent(&Recording { dropped_entries: 1, ..half_done().commit(5).passing() });
}

#[test]
fn one_breach_of_the_protocol_does_not_hide_another() {
    let send = |run: Run, values| {
        let sent = run.produce(values, 0).with(json!({"producer_id": 1}));
        sent.with_partition(json!({"sequence": 0}))
    };
    let run = send(send(Run::new().fetch(0).commit(5), "a").without_response(), "b");
    let warnings = Verdict::of(&run.passing(), &Accepted::default(), Duration::ZERO).warnings;
    let [commit, sequence] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(!commit.signature.matches(&sequence.signature));
    assert_eq!([commit, sequence].map(|it| it.signature.id(None)), ["protocol"; 2]);
}

#[test]
fn a_reset_is_a_jump_from_a_valid_offset_after_a_failure() {
    let committed = || Run::new().assigned("main", 1, &[0]).fetch(0).commit(4).fetch(4);
    let reset = |run: Run, offset, end: i64| {
        let own = json!({"instance": "main"});
        let found = run.input("ListOffsets", Some(offset)).with(own.clone());
        found.fetch(offset).with(own).with_partition(json!({"high_watermark": end})).passing()
    };
    let out_of_range = || committed().fetch(4).failing("OFFSET_OUT_OF_RANGE");
    assert_warns(
        &reset(out_of_range(), 0, 4),
        "protocol: The program reset its position in orders-0 to offset 0",
    );
    assert_silent(&reset(out_of_range(), 0, 3));
    assert_silent(&reset(committed().fetch(7).failing("OFFSET_OUT_OF_RANGE"), 0, 5));
    assert_silent(&reset(out_of_range(), 9, 9));
    assert_warns(&reset(committed().fetch(4).failing("FENCED_LEADER_EPOCH"), 9, 9), "protocol:");
    assert_silent(&reset(committed().fetch(4).failing("FENCED_LEADER_EPOCH"), 4, 4));
    assert_silent(&reset(committed(), 0, 4));
}

#[test]
fn only_the_sequence_of_a_batch_that_was_appended_is_taken() {
    let send = |run: Run, values| {
        run.produce(values, 0)
            .with(json!({"producer_id": 1}))
            .with_partition(json!({"sequence": 0}))
    };
    let first = || send(Run::new(), "a");
    assert_warns(
        &send(first().without_response(), "b").passing(),
        "protocol: The program sent other records",
    );
    assert_silent(&send(first().without_response(), "a").passing());
    assert_silent(&send(first().failing("INVALID_RECORD"), "b").passing());
}

#[test]
fn a_member_that_goes_on_fetching_must_send_heartbeats() {
    let until =
        |seconds: u64, repeats| json!({"repeats": repeats, "last_repeat_us": seconds * 1_000_000});
    let idle = |heartbeats_until: u64, fetches: u64| {
        let member =
            Run::new().assigned("main", 1, &[0]).request("Heartbeat", until(heartbeats_until, 3));
        member.of("main").fetch(4).with(until(30, fetches)).with(json!({"group": null}))
    };
    assert_warns(
        &idle(5, 60).passing(),
        "protocol: The program went on fetching for more than 15 s",
    );
    assert_silent(&idle(28, 60).passing());
    let slow = Run::new().assigned("main", 1, &[0]).request("Heartbeat", until(20, 1)).of("main");
    assert_silent(&slow.fetch(4).with(until(50, 100)).with(json!({"group": null})).passing());
    // Neither a rebalance nor a retry shows the interval.
    let after = |first: Value, run: fn(Run) -> Run| {
        let member =
            run(Run::new().assigned("main", 1, &[0]).request("Heartbeat", first).of("main"));
        member.of("main").fetch(4).with(until(50, 100)).with(json!({"group": null})).passing()
    };
    let rejoined = |run: Run| {
        let repeated = json!({"generation": 2, "repeats": 1, "last_repeat_us": 23_000_000});
        run.request("Heartbeat", repeated).later(20)
    };
    assert_warns(&after(json!({"generation": 1}), rejoined), "protocol");
    let retried = |run: Run| run.request("Heartbeat", json!({})).later(1);
    assert_silent(&after(json!({"errors": ["NOT_COORDINATOR"]}), retried));
    // If every heartbeat fails, the wait for the first shows the interval.
    let failing = |wait: u64, until_seconds: u64| {
        let failure = json!({"errors": ["COORDINATOR_NOT_AVAILABLE"]});
        let run = Run::new().assigned("main", 1, &[0]).request("Heartbeat", failure).later(wait);
        let run = run.of("main").fetch(4).later(wait);
        run.with(until(until_seconds, 100)).with(json!({"group": null})).passing()
    };
    assert_warns(&failing(3, 30), "protocol: The program went on fetching for more than 15 s");
    assert_silent(&failing(10, 39));
    // A starved process does little of either.
    assert_silent(&idle(5, 12).passing());
    assert_silent(&idle(5, 60).request("LeaveGroup", json!({})).of("main").passing());
    assert_silent(&idle(5, 60).request("FindCoordinator", json!({})).later(25).passing());
    // A failed commit excuses the time in which it recovers, but not that between good commits.
    let failed = |run: Run| run.commit(4).failing("NOT_COORDINATOR").later(22).passing();
    assert_warns(&failed(idle(5, 60).commit(2).later(6).commit(3).later(21)), "protocol");
    assert_silent(&failed(idle(5, 60).commit(2).later(20).commit(3).later(21)));
    let disturbed = idle(5, 60).commit(2).failing("NOT_COORDINATOR").later(6);
    assert_silent(&failed(disturbed.commit(3).later(21)));
    let frozen = idle(5, 60).commit(2).later(6).program(json!("frozen")).later(7);
    assert_silent(&failed(frozen.commit(3).later(21)));
    // A producer's connection says nothing about the consumer's.
    let in_transaction = |run: Run| run.request("TxnOffsetCommit", json!({"group": "billing"}));
    assert_silent(&failed(in_transaction(in_transaction(idle(5, 60)).later(6)).later(21)));
}

#[test]
fn output_from_a_topic_that_no_run_without_faults_reads_is_not_unexpected() {
    let mut expectation = half_done().passing().comparison.expectation;
    learn(&mut expectation, &half_done().passing());
    assert!(expectation.unread_topics.is_empty());
    learn(&mut expectation, &Run::new().passing());
    assert_eq!(Vec::from_iter(&expectation.unread_topics), ["orders"]);

    let compare = |run: Run| {
        let mut observation = Observation::default();
        let mut record = Record::default();
        (record.topic, record.value) = ("invoices".into(), Some(b"x".into()));
        observation.records.push(record);
        let comparison = expectation.compare(&observation, &run.passing().journal).unwrap();
        comparison.violations.iter().any(|violation| violation.kind == ViolationKind::Unexpected)
    };
    assert_eq!([compare(Run::new()), compare(half_done())], [true, false]);
}
