//! Tests each history rule, its exemptions, and the JSON Lines format.

mod settings;
mod transactions;

use std::time::Duration;

use super::*;

/// Builds a history in which every step takes one millisecond.
#[derive(Default)]
struct HistoryBuilder {
    recorder: Recorder,
    now: Duration,
}

impl HistoryBuilder {
    fn tick(&mut self) -> Duration {
        self.now += Duration::from_millis(1);
        self.now
    }

    fn begin(&mut self, client: &str, act: Action) {
        let at = self.tick();
        self.recorder.begin(at, client, "t-0", act);
    }

    fn end(&mut self, client: &str, phase: Phase, done: Action) {
        let at = self.tick();
        let error = (phase != Phase::Ok).then(|| "REQUEST_TIMED_OUT".to_owned());
        self.recorder.end(at, client, phase, done, error);
    }

    /// Records a send acknowledged at `base`.
    fn sent(&mut self, client: &str, acks: i16, values: &[&str], base: i64) {
        let act = Action::send(acks, values);
        self.begin(client, act.clone());
        self.end(client, Phase::Ok, act.sent_at(base));
    }

    /// Records a send that failed or has an unknown outcome.
    fn not_sent(&mut self, client: &str, phase: Phase, value: &str) {
        let act = Action::send(-1, &[value]);
        self.begin(client, act.clone());
        self.end(client, phase, act);
    }

    fn assigned(&mut self, client: &str, from: i64) {
        let at = self.tick();
        self.recorder.assign(at, client, "t-0", from);
    }

    fn polled(&mut self, client: &str, from: i64, records: &[(i64, &str)]) {
        self.complete_poll(client, Action::poll(from), records);
    }

    fn final_read(&mut self, client: &str, from: i64, records: &[(i64, &str)]) {
        self.complete_poll(
            client,
            Action::Poll { from, records: Vec::new(), is_final: true, read_committed: false },
            records,
        );
    }

    fn complete_poll(&mut self, client: &str, act: Action, records: &[(i64, &str)]) {
        let named = records.iter().map(|(offset, value)| (*offset, Some((*value).to_owned())));
        self.begin(client, act.clone());
        self.end(client, Phase::Ok, act.read(named.collect()));
    }

    fn report(&self) -> Report {
        check(&self.recorder.operations())
    }

    /// Returns the rule and lines of each anomaly.
    fn broken(&self) -> Vec<(Rule, Vec<u64>)> {
        self.report().broken.into_iter().map(|broken| (broken.rule, broken.lines)).collect()
    }
}

/// A valid history with two producers and a consumer. One send has an unknown outcome.
fn baseline() -> HistoryBuilder {
    let mut history = HistoryBuilder::default();
    history.sent("producer 1", -1, &["a", "b"], 0);
    history.not_sent("producer 2", Phase::Info, "c");
    history.not_sent("producer 1", Phase::Fail, "d");
    history.sent("producer 2", -1, &["e"], 3);
    history.assigned("consumer", 0);
    history.polled("consumer", 0, &[(0, "a"), (1, "b")]);
    history.polled("consumer", 2, &[(2, "c"), (3, "e")]);
    history
}

#[test]
fn valid_history_is_counted() {
    let mut history = baseline();
    history.sent("producer 1", -1, &["f"], 4);
    let report = history.report();
    assert_eq!(report.broken, []);
    assert_eq!(
        (report.sent, report.acknowledged, report.unseen),
        (6, 4, 1),
        "f is unread, not lost"
    );
    assert_eq!((report.polls, report.read), (2, 4));
}

#[test]
fn lines_match_documented_format() {
    let mut history = baseline();
    history.final_read("reader", 3, &[(3, "e")]);
    let mut text = Vec::new();
    write_history(&history.recorder.operations(), &mut text).expect("write to memory");
    let text = String::from_utf8(text).expect("text");
    let lines: Vec<&str> = text.lines().collect();
    for (at, line) in [
        (
            0,
            r#"{"index":0,"time":1000000,"process":0,"client":"producer 1","type":"invoke","f":"send","partition":"t-0","acks":-1,"value":[["send","t-0","a"],["send","t-0","b"]]}"#,
        ),
        (
            1,
            r#"{"index":1,"time":2000000,"process":0,"client":"producer 1","type":"ok","f":"send","partition":"t-0","acks":-1,"value":[["send","t-0",[0,"a"]],["send","t-0",[1,"b"]]]}"#,
        ),
        (
            3,
            r#"{"index":3,"time":4000000,"process":1,"client":"producer 2","type":"info","f":"send","partition":"t-0","acks":-1,"value":[["send","t-0","c"]],"error":"REQUEST_TIMED_OUT"}"#,
        ),
        (
            6,
            r#"{"index":6,"time":7000000,"process":2,"client":"producer 2","type":"invoke","f":"send","partition":"t-0","acks":-1,"value":[["send","t-0","e"]]}"#,
        ),
        (
            8,
            r#"{"index":8,"time":9000000,"process":3,"client":"consumer","type":"invoke","f":"assign","partition":"t-0","from":0,"value":["t-0"]}"#,
        ),
        (
            10,
            r#"{"index":10,"time":10000000,"process":3,"client":"consumer","type":"invoke","f":"poll","partition":"t-0","from":0,"value":[["poll"]]}"#,
        ),
        (
            11,
            r#"{"index":11,"time":11000000,"process":3,"client":"consumer","type":"ok","f":"poll","partition":"t-0","from":0,"value":[["poll",{"t-0":[[0,"a"],[1,"b"]]}]]}"#,
        ),
        (
            15,
            r#"{"index":15,"time":15000000,"process":4,"client":"reader","type":"ok","f":"poll","partition":"t-0","from":3,"final":true,"value":[["poll",{"t-0":[[3,"e"]]}]]}"#,
        ),
    ] {
        assert_eq!(lines[at], line);
    }
}

#[test]
fn arbitrary_values_round_trip() {
    let mut history = baseline();
    history.sent("producer 1", 1, &["ü\"\n"], -1);
    let binary = Action::send(-1, &[&b"\xff\x00"[..]]);
    history.begin("producer 1", binary.clone());
    let Action::Send { acks, records, .. } = binary.sent_at(5) else { panic!("expected a send") };
    history.end(
        "producer 1",
        Phase::Ok,
        Action::Send { acks, records, may_repeat: true, transaction: None },
    );
    history.begin("consumer", Action::poll(4));
    history.end(
        "consumer",
        Phase::Ok,
        Action::poll(4).read(vec![(4, None), (5, name_of(Some(b"\xff\0")))]),
    );
    history.begin("consumer", Action::poll(6));
    let operations = history.recorder.operations();
    let mut text = Vec::new();
    write_history(&operations, &mut text).expect("write to memory");
    assert!(String::from_utf8_lossy(&text).contains(r#"[5,"0xff00"]"#));
    assert_eq!(read_history(&text[..]).expect("valid history"), operations);
}

#[test]
fn invalid_history_is_rejected_with_line_number() {
    let history = baseline();
    let lines: Vec<String> = history.recorder.operations().iter().map(line).collect();
    let rejected = |lines: &[&str]| {
        let error = read_history(lines.join("\n").as_bytes()).expect_err("invalid history");
        format!("{error:#}")
    };
    assert!(
        rejected(&[&lines[0], "{}"]).starts_with("line 2: invalid history entry: missing field")
    );
    assert_eq!(rejected(&[&lines[1]]), "line 1: process 0 has no matching invocation");
    assert_eq!(
        rejected(&[&lines[0], &lines[4]]),
        "line 2: process 0 already has a pending operation"
    );
    let after_info = lines[6].replace(r#""process":2"#, r#""process":1"#);
    assert_eq!(
        rejected(&[&lines[2], &lines[3], &after_info]),
        "line 3: process 1 is reused after an info result"
    );
    let again = lines[1].replace(r#""index":1"#, r#""index":0"#);
    assert_eq!(rejected(&[&lines[0], &again]), "line 2: index 0 does not increase");
    let elsewhere = lines[0].replace(r#"["send","t-0","b"]"#, r#"["send","t-1","b"]"#);
    assert!(rejected(&[&elsewhere]).contains("expected a send to t-0"));
    let unknown = r#"{"index":9,"time":1,"process":7,"type":"invoke","f":"crash","partition":"t-0","value":null}"#;
    assert_eq!(read_history(unknown.as_bytes()).expect("unknown operations are skipped"), []);
}

#[test]
fn acked_record_missing_from_final_read_is_lost() {
    let mut history = baseline();
    history.sent("producer 1", -1, &["f"], 4);
    history.final_read("reader", 0, &[(0, "a"), (1, "b"), (2, "c"), (3, "e")]);
    assert_eq!(history.broken(), [(Rule::Lost, vec![15, 17])]);
    let mut without_an_offset = baseline();
    without_an_offset.sent("producer 1", -1, &["f"], -1);
    without_an_offset.final_read("reader", 0, &[(0, "a"), (1, "b"), (2, "c"), (3, "e")]);
    assert_eq!(without_an_offset.broken(), [(Rule::Lost, vec![15, 17])]);
}

#[test]
fn final_read_may_omit_acks_1_concurrent_and_earlier_offsets() {
    let mut history = baseline();
    history.sent("producer 1", 1, &["f"], 4);
    history.begin(
        "reader",
        Action::Poll { from: 3, records: Vec::new(), is_final: true, read_committed: false },
    );
    history.sent("producer 1", -1, &["g"], 4);
    let read = Action::Poll {
        from: 3,
        records: vec![(3, Some("e".into()))],
        is_final: true,
        read_committed: false,
    };
    history.end("reader", Phase::Ok, read);
    assert_eq!(history.broken(), []);
    let mut failing = baseline();
    let last = Action::Poll { from: 0, records: Vec::new(), is_final: true, read_committed: false };
    failing.begin("reader", last.clone());
    failing.end("reader", Phase::Fail, last);
    assert_eq!(failing.broken(), [], "a failed final read is ignored");
}

#[test]
fn acked_record_skipped_by_all_consumers_is_lost() {
    let mut history = baseline();
    history.sent("producer 1", -1, &["f", "g"], 4);
    history.polled("consumer", 4, &[(5, "g")]);
    assert_eq!(history.broken(), [(Rule::Lost, vec![13, 15, 17])]);
}

#[test]
fn skipping_a_record_that_another_consumer_read_is_a_gap() {
    let mut history = baseline();
    history.assigned("second", 0);
    history.polled("second", 0, &[(0, "a"), (1, "b"), (3, "e")]);
    assert_eq!(history.broken(), [(Rule::Gap, vec![13, 17])], "c was read, though never acked");
    let mut later = baseline();
    later.assigned("second", 1);
    later.polled("second", 1, &[(1, "b")]);
    later.assigned("second", 3);
    later.polled("second", 3, &[(3, "e")]);
    assert_eq!(later.broken(), [], "a seek is not a gap");
}

#[test]
fn detects_two_records_at_one_offset() {
    let mut history = baseline();
    history.sent("producer 1", -1, &["f"], 3);
    assert_eq!(history.broken(), [(Rule::OneRecordPerOffset, vec![7, 15])]);
    let mut leader_only = baseline();
    leader_only.sent("producer 1", 1, &["f"], 3);
    assert_eq!(leader_only.broken(), [], "an acks=1 record may be truncated");
}

#[test]
fn detects_duplicate_unless_sent_twice() {
    let twice = |prepare: fn(&mut HistoryBuilder)| {
        let mut history = baseline();
        prepare(&mut history);
        history.polled("consumer", 4, &[(4, "a")]);
        history.broken()
    };
    let broken = twice(|_| {}).into_iter().map(|(rule, _)| rule).collect::<Vec<_>>();
    assert_eq!(broken, [Rule::OneOffsetPerRecord]);
    assert_eq!(twice(|history| history.not_sent("producer 1", Phase::Info, "a")), []);
    let mut repeated = HistoryBuilder::default();
    let act = Action::send(-1, &["a"]);
    repeated.begin("producer", act.clone());
    let records = vec![(Some(1), Some("a".into()))];
    repeated.end(
        "producer",
        Phase::Ok,
        Action::Send { acks: -1, records, may_repeat: true, transaction: None },
    );
    repeated.polled("consumer", 0, &[(0, "a"), (1, "a")]);
    assert_eq!(repeated.broken(), []);
}

#[test]
fn rewinding_without_a_seek_is_out_of_order() {
    let mut history = baseline();
    history.polled("consumer", 2, &[(2, "c")]);
    assert_eq!(history.broken(), [(Rule::Order, vec![13, 14, 15])]);
    let mut within = HistoryBuilder::default();
    within.sent("producer", -1, &["a", "b"], 0);
    within.polled("consumer", 0, &[(1, "b"), (0, "a")]);
    assert_eq!(within.broken(), [(Rule::Order, vec![2, 3])]);
}

#[test]
fn detects_read_without_preceding_send() {
    let mut history = baseline();
    history.polled("consumer", 4, &[(4, "ghost")]);
    assert_eq!(history.broken(), [(Rule::Unsent, vec![15])]);
    let mut early = baseline();
    early.polled("consumer", 4, &[(4, "f")]);
    early.sent("producer 1", -1, &["f"], 4);
    assert_eq!(early.broken(), [(Rule::Unsent, vec![15, 16])]);
    let mut failed = baseline();
    failed.polled("consumer", 4, &[(4, "d")]);
    assert_eq!(failed.broken(), [], "a failed send may still be read");
}

#[test]
fn unacked_record_that_was_read_must_be_in_final_read() {
    let mut history = HistoryBuilder::default();
    history.not_sent("producer", Phase::Info, "a");
    history.polled("consumer", 0, &[(0, "a")]);
    history.final_read("last", 0, &[]);
    assert_eq!(history.broken(), [(Rule::Lost, vec![3, 5])]);
}
