//! The rules, on journals that are written here and on recorded ones.

mod applications;
mod overtaken;
mod rewind;
mod share;
mod warnings;

use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use scenarios::output::{CheckResult, End, Expectation, Observation, Record};
use serde_json::{Value, json};

use super::*;
use crate::accept::Accepted;
use crate::verdict::Verdict;

/// A run that copies `a` to `d` from orders-0 to invoices-0. Entries are 10 ms apart.
struct Run(Vec<Value>);

fn merged(mut base: Value, more: Value) -> Value {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}

fn records(values: &str) -> Vec<Value> {
    values.chars().map(|value| json!({"key": "k", "value": value})).collect()
}

fn transactional(id: &str) -> Value {
    json!({"transactional_id": id, "producer_id": 1, "producer_epoch": 0})
}

impl Run {
    fn new() -> Self {
        let batch = json!({"topic": "orders", "applied": true, "offset": 0, "end_offset": 4,
            "records": records("abcd")});
        let input = json!({"client_id": testkit::client::CLIENT_ID, "partitions": [batch]});
        Self(Vec::new()).request("Produce", input).program(json!("started"))
    }

    fn entry(mut self, entry: Value) -> Self {
        self.0.push(merged(entry, json!({"at_us": self.0.len() * 10_000})));
        self
    }

    fn program(self, change: Value) -> Self {
        self.entry(json!({"event": "program", "name": "main", "change": change}))
    }

    fn crash(self) -> Self {
        self.program(json!("killed"))
            .program(json!({"exited": {"status": null}}))
            .program(json!("started"))
    }

    fn request(self, api: &str, fields: Value) -> Self {
        let base = json!({"event": "request", "node": 1, "client_id": "app", "api": api,
            "applied": "yes", "delivery": "delivered"});
        self.entry(merged(base, fields))
    }

    /// Changes the last request.
    fn with(mut self, fields: Value) -> Self {
        let last = self.0.pop().unwrap();
        self.0.push(merged(last, fields));
        self
    }

    /// Changes the partition of the last request.
    fn with_partition(mut self, fields: Value) -> Self {
        let partition = &mut self.0.last_mut().unwrap()["partitions"][0];
        *partition = merged(partition.take(), fields);
        self
    }

    fn failing(self, error: &str) -> Self {
        let partition = json!({"error": error, "applied": false, "end_offset": null});
        self.with(json!({"errors": [error], "applied": "no"})).with_partition(partition)
    }

    fn without_response(self) -> Self {
        self.with(json!({"delivery": "closed"}))
    }

    fn input(self, api: &str, offset: Option<i64>) -> Self {
        let partition =
            json!({"topic": "orders", "offset": offset, "applied": api.ends_with("Commit")});
        self.request(api, json!({"group": "billing", "partitions": [partition]}))
    }

    fn fetch(self, from: i64) -> Self {
        self.input("Fetch", Some(from))
            .with_partition(json!({"end_offset": (from < 4).then_some(4)}))
    }

    fn commit(self, offset: i64) -> Self {
        self.input("OffsetCommit", Some(offset))
    }

    fn produce(self, values: &str, offset: usize) -> Self {
        let batch = json!({"topic": "invoices", "applied": true, "offset": offset,
            "end_offset": offset + values.len(), "records": records(values)});
        self.request("Produce", json!({"acks": -1, "partitions": [batch]}))
    }

    /// A whole transaction, with or without the input offset.
    fn transaction(
        self,
        id: &str,
        batch: (&str, usize),
        offset: Option<i64>,
        commit: bool,
    ) -> Self {
        let run = self.produce(batch.0, batch.1).with(transactional(id));
        let run = match offset {
            Some(_) => run.input("TxnOffsetCommit", offset).with(transactional(id)),
            None => run,
        };
        run.request("EndTxn", json!({"commit": commit})).with(transactional(id))
    }

    /// Compares `output`, in which `_` is an offset without a visible record, and explains it.
    fn recording(self, output: &str, change: impl FnOnce(&mut Observation)) -> Recording {
        let journal: Vec<Entry> = serde_json::from_value(self.0.into()).unwrap();
        let expectation = json!({"guarantee": "exactly-once", "topics": ["invoices"],
            "records": {"invoices": [{"key": "k", "ids": ["a", "b", "c", "d"]}]}});
        let expectation: Expectation = serde_json::from_value(expectation).unwrap();
        let mut observation = Observation::default();
        for (value, offset) in output.bytes().zip(0..).filter(|(value, _)| *value != b'_') {
            let mut record = Record::default();
            (record.topic, record.offset) = ("invoices".into(), offset);
            (record.key, record.value) = (Some(b"k".into()), Some(vec![value]));
            observation.records.push(record);
        }
        change(&mut observation);
        let comparison = expectation.compare(&observation, &journal).unwrap();
        Recording {
            comparison,
            dropped_entries: 0,
            journal,
            lifetimes: Vec::new(),
            long_faults: Vec::new(),
            was_reachable: false,
        }
    }

    fn gives(self, output: &str) -> Recording {
        self.recording(output, |_| {})
    }
}

#[track_caller]
fn assert_explains(recording: &Recording, cause: &str, text: &str) {
    let explanation = recording.explain().unwrap();
    assert_eq!((explanation.cause.to_string().as_str(), explanation.text.as_str()), (cause, text));
    assert!(!explanation.evidence.is_empty());
    let upstream = &explanation.text_without_records;
    assert!(!upstream.contains('`') && !upstream.contains("(a"), "{upstream}");
}

fn half_done() -> Run {
    Run::new().fetch(0).produce("ab", 0)
}

#[test]
fn a_run_that_passed_has_no_explanation() {
    assert_eq!(half_done().produce("cd", 2).commit(4).gives("abcd").explain(), None);
}

#[test]
fn an_accepted_cause_gives_way_to_another_in_the_same_run() {
    let retried = half_done().without_response().produce("ab", 2);
    let recording = retried.commit(4).crash().input("OffsetFetch", Some(4)).gives("abab");
    let (lost, duplicated) = ("commit-before-output", "retry-without-idempotence");
    for (entries, cause, others) in [
        (&[][..], lost, &[][..]),
        (&[lost], duplicated, &[lost]),
        (&[lost, duplicated], lost, &[duplicated]),
    ] {
        let entries = Vec::from_iter(entries.iter().map(|it| it.to_string()));
        let verdict = Verdict::of(&recording, &Accepted::new(&entries, 0), Duration::ZERO);
        let failure = verdict.failure.unwrap();
        assert_eq!(failure.signature.id(None), cause);
        assert_eq!(failure.also_accepted, others);
    }
}

#[test]
fn a_commit_before_the_output_is_found_however_the_output_fails() {
    let cause = "commit-before-output";
    let recording = half_done().commit(4).crash().input("OffsetFetch", Some(4)).gives("ab");
    let start = "Group billing committed offset 4 of orders-0 before the output for offsets 2 and 3 was acknowledged.";
    assert_explains(
        &recording,
        cause,
        &format!("{start} After the crash, they were never written."),
    );
    assert_eq!(recording.explain().unwrap().evidence, [4, 5, 8]);

    let failed = half_done().commit(4).produce("cd", 2).failing("INVALID_RECORD");
    let text = format!(
        "{start} The Produce to invoices-0 failed with INVALID_RECORD. After the program exited \
         with status 1, they were never written."
    );
    assert_explains(&failed.program(json!({"exited": {"status": 1}})).gives("ab"), cause, &text);

    let beyond = Run::new().fetch(0).with_partition(json!({"end_offset": 3})).produce("abc", 0);
    let text = "Group billing committed offset 4 of orders-0, although it had never fetched offset 3. \
                After the crash, it was never written.";
    assert_explains(&beyond.commit(4).crash().gives("abc"), cause, text);
}

#[test]
fn ignored_errors_and_exhausted_retries_have_one_cause() {
    let end = "Group billing still committed offset 4 of orders-0. In all, 2 records are missing from the output.";
    let run = half_done().produce("cd", 2).failing("INVALID_RECORD").commit(4);
    let text = format!(
        "The Produce of `c` to invoices-0 failed with INVALID_RECORD, which clients do not retry. {end}"
    );
    assert_explains(&run.gives("ab"), "failed-send-ignored", &text);

    let run =
        (0..3).fold(half_done(), |run, _| run.produce("cd", 2).failing("NOT_ENOUGH_REPLICAS"));
    let text = format!(
        "The producer gave up on `c` for invoices-0 after 3 attempts, the last of which failed with \
         NOT_ENOUGH_REPLICAS. {end}"
    );
    assert_explains(&run.commit(4).gives("ab"), "failed-send-ignored", &text);
}

#[test]
fn the_loss_of_an_acknowledged_record_is_blamed_on_its_acks() {
    let sent = |fields| Run::new().produce("abc", 0).produce("d", 3).with(fields).gives("abc");
    for (fields, cause, start) in [
        (json!({"acks": 1}), Cause::WeakAcks, "With acks=1, broker 1 acknowledged `d` at offset 3"),
        (json!({"acks": 0, "delivery": "not-expected"}), Cause::WeakAcks, "The producer sent `d`"),
        (json!({}), Cause::AcknowledgedWriteLost, "With acks=all, broker 1 acknowledged `d`"),
    ] {
        let explanation = sent(fields).explain().unwrap();
        assert!(
            explanation.cause == cause && explanation.text.starts_with(start),
            "{explanation:?}"
        );
    }
}

#[test]
fn a_retry_is_distinguished_from_a_resend() {
    let start = "The Produce of `d` was appended at offset 3 of invoices-0, but got no response.";
    let end = "so it was appended again at offset 4 of invoices-0.";
    let sent = || Run::new().produce("abc", 0).produce("d", 3).without_response();
    let text = format!("{start} The producer sent it again without idempotence, {end}");
    assert_explains(&sent().produce("d", 4).gives("abcdd"), "retry-without-idempotence", &text);

    let run = sent()
        .with_partition(json!({"sequence": 3}))
        .produce("d", 4)
        .with_partition(json!({"sequence": 4}));
    let text =
        format!("{start} It was sent again as a new record with a new sequence number, {end}");
    assert_explains(&run.gives("abcdd"), "resend", &text);

    let run = Run::new()
        .produce("ab", 0)
        .failing("NOT_ENOUGH_REPLICAS")
        .produce("cd", 0)
        .produce("ab", 2);
    let text = "The Produce of `b` to invoices-0 failed with NOT_ENOUGH_REPLICAS, while `c`, a later \
                record of key k, was appended at offset 0. The producer sent it again without \
                idempotence, so `b` follows at offset 3.";
    assert_explains(&run.gives("cdab"), "retry-without-idempotence", text);
}

#[test]
fn reprocessing_names_what_preceded_it() {
    let rejoined = half_done().request("SyncGroup", json!({"assignment": []}));
    for (run, event) in [(half_done().crash(), "the crash"), (rejoined, "a rebalance")] {
        let text = format!(
            "After {event}, the consumer fetched offsets 0 to 3 of orders-0 again. The program writes \
             without transactions, so `a` is at offsets 0 and 2 of invoices-0."
        );
        assert_explains(&run.fetch(0).produce("abcd", 2).gives("ababcd"), "reprocessing", &text);
    }
}

#[test]
fn offsets_outside_the_transaction_can_duplicate_or_lose() {
    let cause = "offsets-outside-transaction";
    let run = Run::new().fetch(0).transaction("tx", ("abcd", 0), None, true).crash();
    let run = run.fetch(0).transaction("tx", ("abcd", 5), None, true).commit(4);
    let text = "Transaction tx committed its output without the input offsets. After the crash, the \
                program fetched offsets 0 to 3 of orders-0 again, so `a` is at offsets 0 and 5 of invoices-0.";
    assert_explains(&run.gives("abcd_abcd"), cause, text);

    let run = Run::new().fetch(0).produce("abcd", 0).with(transactional("tx")).commit(4).crash();
    let text = "Group billing committed offset 4 of orders-0 with OffsetCommit, outside the transaction. \
                Transaction tx, which held `a`, never committed, but the offset stayed. In all, 4 \
                records are missing from the output.";
    assert_explains(&run.gives(""), cause, text);
}

#[test]
fn an_abort_without_a_rewind_explains_a_loss_and_a_stall() {
    let aborted = || Run::new().fetch(0).transaction("tx", ("ab", 0), Some(2), false);
    let start = "Transaction tx, which held `a`, was aborted. The consumer did not fetch offset 0 of orders-0 again";
    let run = aborted().transaction("tx", ("cd", 3), Some(4), true);
    let text = format!(
        "{start}, and group billing went on to commit offset 4. In all, 2 records are missing from the output."
    );
    assert_explains(&run.gives("___cd"), "abort-without-redo", &text);

    let stalled = |run: Run| run.recording("", |it| it.end = End::Stalled);
    let text = format!("{start}. In all, 4 records are missing from the output.");
    assert_explains(&stalled(aborted()), "abort-without-redo", &text);
    assert_eq!(stalled(aborted().fetch(0)).explain().unwrap().cause, Cause::Stall);

    let again = |run: Run, _| run.fetch(0).transaction("tx", ("ab", 0), Some(2), false);
    let explanation = stalled((0..3).fold(aborted(), again).fetch(0)).explain().unwrap();
    assert!(explanation.to_string().contains("Its last 4 transactions were all aborted."));
}

#[test]
fn a_batch_with_the_sequence_of_another_is_explained_as_the_client_s_bug() {
    let send = |run: Run, values, offset| {
        let producer = json!({"producer_id": 1, "producer_epoch": 0});
        run.produce(values, offset).with(producer).with_partition(json!({"sequence": offset}))
    };
    let run = send(send(send(Run::new(), "a", 0).without_response(), "b", 0), "cd", 1);
    let text = "The producer sent `b` to invoices-0 with sequence 0, which it had used for other records \
                in a Produce that got no response. The broker acknowledged the batch as a duplicate, and \
                did not append it. The record is missing from the output.";
    let recording = run.gives("acd");
    assert_explains(&recording, "sequence-reused", text);
    assert!(!recording.explain().unwrap().to_string().contains("a key"));
}

#[test]
fn duplicates_in_transactions_have_three_further_causes() {
    let first = |offset| Run::new().fetch(0).transaction("tx", ("abcd", 0), Some(offset), true);
    let run = first(4).without_response().transaction("tx", ("abcd", 5), Some(4), true);
    let text = "The EndTxn of transaction tx got no response, but the transaction committed. The program \
                did the work again in a new transaction, so `a` is at offsets 0 and 5 of invoices-0.";
    assert_explains(&run.gives("abcd_abcd"), "redo-after-commit", text);

    let run = first(3).crash().fetch(3).transaction("tx", ("d", 5), Some(3), true);
    let text = "Transaction tx wrote the output for offset 3 of orders-0, but committed offset 3. The \
                program fetched offset 3 of orders-0 again, so `d` is at offsets 3 and 5 of invoices-0.";
    assert_explains(&run.gives("abcd_d"), "commit-behind", text);

    let run = Run::new().fetch(0).program(json!("frozen")).fetch(0);
    let run = run.transaction("new", ("abcd", 0), Some(4), true).program(json!("thawed"));
    let text = "While one instance was frozen, another took over and also fetched offsets 0 to 3 of \
                orders-0. They use different transactional ids, new and old, and neither was fenced. \
                Both committed, so `a` is at offsets 0 and 5 of invoices-0.";
    let run = run.transaction("old", ("abcd", 5), Some(4), true);
    assert_explains(&run.gives("abcd_abcd"), "unfenced-zombie", text);
}

#[test]
fn a_reset_to_the_end_is_not_blamed_on_the_commit_after_it() {
    let run = half_done().crash().input("OffsetFetch", None).input("ListOffsets", Some(4)).fetch(4);
    let text = "Group billing had no committed offset for orders-0, so the consumer reset its position \
                to offset 4. The output for offsets 2 and 3 was never written.";
    assert_explains(&run.commit(4).gives("ab"), "reset-to-latest", text);
}

#[test]
fn a_failed_lookup_does_not_hide_a_request_that_a_stalled_client_abandoned() {
    let lookup =
        json!({"errors": ["COORDINATOR_NOT_AVAILABLE"], "faults": [{"id": 1, "action": "error"}]});
    let failed = || {
        half_done().commit(2).failing("NOT_COORDINATOR").request("FindCoordinator", lookup.clone())
    };
    for (run, is_named) in [(failed(), true), (failed().commit(2), false)] {
        let recording = run.recording("ab", |it| it.end = End::Stalled);
        let verdict = Verdict::of(&recording, &Accepted::default(), Duration::ZERO);
        let text = verdict.failure.expect("a stall").explanation.text;
        let sentence =
            "OffsetCommit to broker 1 failed with NOT_COORDINATOR, and was not sent again.";
        assert_eq!(text.contains(sentence), is_named, "{text}");
    }
}

#[test]
fn unfinished_runs_say_what_the_client_did_last() {
    let run = half_done().with(transactional("tx")).produce("cd", 2).with(transactional("tx"));
    let open =
        run.failing("INVALID_RECORD").recording("", |it| it.open_transactions.push("tx".into()));
    let text = "Transaction tx was neither committed nor aborted after its Produce to broker 1 failed with \
                INVALID_RECORD. Until it times out, read_committed consumers of invoices-0 stop at offset 0.";
    assert_explains(&open, "open-transaction", text);

    let failed = || half_done().commit(2).failing("NOT_COORDINATOR");
    let start = "No progress, with 2 records missing from invoices (c and d). The last failed request: \
                 OffsetCommit to broker 1 failed with NOT_COORDINATOR.";
    let run = failed().request("Heartbeat", json!({})).program(json!("stopped")).commit(2);
    let text = format!(
        "{start} Apart from routine polling, its last request was OffsetCommit, 0 s before the run ended."
    );
    assert_explains(&run.recording("ab", |it| it.end = End::Stalled), "stall", &text);

    let run = failed().program(json!({"exited": {"status": 1}}));
    let text =
        format!("{start} The program exited with an error 1 time, and was not restarted again.");
    assert_explains(&run.recording("ab", |it| it.end = End::KeptFailing), "crash-loop", &text);

    let mut check = CheckResult::default();
    check.output = "3 rows\u{1b}".into();
    let run = half_done().produce("cd", 2).commit(4).crash();
    let text = "The check failed (3 rows\\u{1b}). Before the crash, group billing last committed offset 4 of orders-0.";
    assert_explains(&run.recording("abcd", |it| it.check = Some(check)), "check-failed", text);
}

#[test]
fn no_cause_is_claimed_without_evidence() {
    let explanation = half_done().gives("ab").explain().unwrap();
    let text = "2 records lost from invoices (c and d). The requests do not show the cause.";
    assert_eq!((explanation.to_string().as_str(), explanation.cause.is_known()), (text, false));

    let incomplete = Recording { dropped_entries: 7, ..half_done().commit(4).crash().gives("ab") };
    let explanation = incomplete.explain().unwrap();
    assert_eq!(explanation.cause.to_string(), "unexplained-lost");
    assert!(explanation.text.ends_with("The journal lacks 7 entries, so no cause was derived."));
}

/// Each file in `recorded/` is a `finding-N.json` or `warning-N.json` of a real client, without its routine entries.
/// `HIGHWATER_UPDATE_TRANSCRIPTS=1` rewrites the explanations.
#[test]
fn recorded_findings_are_explained() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/explain/recorded");
    let mut paths = Vec::from_iter(fs::read_dir(&directory).unwrap().map(|it| it.unwrap().path()));
    paths.retain(|path| path.extension().is_some_and(|it| it == "json"));
    paths.sort();
    let mut text = String::new();
    for path in paths {
        let recording: Recording = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        let verdict = Verdict::of(&recording, &Accepted::default(), Duration::ZERO);
        let name = path.file_stem().unwrap().display();
        let problems = Vec::from_iter(verdict.failure.into_iter().chain(verdict.warnings));
        assert!(!problems.is_empty(), "{name} has passed");
        for explanation in problems.into_iter().map(|problem| problem.explanation) {
            assert!(explanation.cause.is_known(), "{name}: {explanation}");
            text += &format!("{name}: {}\n  {}\n", explanation.cause, explanation.text);
            if explanation.text_without_records != explanation.text {
                text += &format!("  Upstream: {}\n", explanation.text_without_records);
            }
            for position in explanation.evidence {
                text += &format!("  > {}\n", recording.journal[position].event);
                let line = recording.journal[position].without_records().event.to_string();
                assert!(!line.contains("[\""), "{name}: {line}");
            }
        }
    }
    let expected = directory.join("explanations.txt");
    if env::var_os("HIGHWATER_UPDATE_TRANSCRIPTS").is_some() {
        fs::write(&expected, &text).unwrap();
    }
    assert!(fs::read_to_string(expected).unwrap() == text, "the explanations are now:\n{text}");
}

#[test]
fn a_remedy_names_the_client_library_where_that_may_be_at_fault() {
    let sent = |run: Run, values, offset, (epoch, sequence): (i16, i32)| {
        let producer = json!({"producer_id": 1, "producer_epoch": epoch});
        run.produce(values, offset).with(producer).with_partition(json!({"sequence": sequence}))
    };
    let names_library =
        |it: Recording| it.explain().unwrap().remedy.unwrap().contains("the client library");
    for (error, expected) in [("NOT_LEADER_OR_FOLLOWER", true), ("INVALID_RECORD", false)] {
        let failed = sent(Run::new().fetch(0), "ab", 0, (0, 0)).failing(error);
        assert_eq!(names_library(sent(failed, "cd", 0, (0, 2)).commit(4).gives("cd")), expected);
    }
    for (again, expected) in [((1, 0), true), ((0, 4), false)] {
        let lost = sent(Run::new().fetch(0), "abcd", 0, (0, 0)).without_response();
        assert_eq!(names_library(sent(lost, "abcd", 4, again).gives("abcdabcd")), expected);
    }
}

#[test]
fn a_stall_reports_what_followed_the_last_error_and_advises_no_retry_that_was_made() {
    let failing = |run: Run, _| run.commit(2).failing("NOT_COORDINATOR");
    let explain = |run: Run| run.recording("ab", |it| it.end = End::Stalled).explain().unwrap();
    let advises_retry = |run| explain(run).remedy.unwrap().contains("Retry");
    assert!(advises_retry(failing(half_done(), 0)));
    assert!(!advises_retry((0..9).fold(half_done(), failing)));
    assert!(!advises_retry(failing(half_done(), 0).commit(2)));
    assert!(!advises_retry(failing(half_done(), 0).crash()));

    let assigned = json!({"assignment": [{"topic": "orders", "partitions": [0]}]});
    let rejoined = || {
        failing(half_done(), 0)
            .request("JoinGroup", json!({}))
            .request("SyncGroup", assigned.clone())
    };
    let sequel =
        "Its last requests: JoinGroup, SyncGroup. It joined its group, but never fetched a record";
    assert!(explain(rejoined()).text.contains(sequel));
    assert!(!explain(rejoined().fetch(2)).text.contains("never fetched"));
}

#[test]
fn a_remedy_assumes_no_setting_or_feature_against_the_journal() {
    let remedy = |recording: Recording| recording.explain().unwrap().remedy.unwrap();
    let reset =
        half_done().crash().input("OffsetFetch", None).input("ListOffsets", Some(4)).fetch(4);
    assert!(!remedy(reset.gives("ab")).contains("auto.offset.reset=earliest"));
    let sent = || Run::new().produce("abcd", 0);
    assert!(!remedy(sent().produce("d", 4).gives("abcdd")).contains("dempotence"));
    let retried = sent().without_response().produce("abcd", 4).gives("abcdabcd");
    assert!(remedy(retried).starts_with("If the client library supports idempotence"));
}

#[test]
fn other_output_after_a_second_fetch_is_not_blamed_on_processing_input_twice() {
    let run = Run::new().fetch(0).produce("ab", 0).crash().fetch(0).produce("cdx", 2);
    let explanation = run.gives("abcdx").explain().unwrap();
    assert_eq!(explanation.cause, Cause::Reprocessing);
    assert_eq!(explanation.title, "The output changes after input is fetched again");
}

#[test]
fn a_stall_is_not_blamed_on_an_error_that_runs_without_faults_have() {
    let stalled = |run: Run| run.recording("ab", |it| it.end = End::Stalled);
    let probe = |run: Run| run.request("ApiVersions", json!({"errors": ["INVALID_REQUEST"]}));
    let mut recording = stalled(
        probe(half_done())
            .input("Fetch", Some(2))
            .with_partition(json!({"high_watermark": 4}))
            .with(json!({"repeats": 2399})),
    );
    let healthy = probe(half_done()).produce("cd", 2).gives("abcd");
    crate::verdict::learn(&mut recording.comparison.expectation, &healthy);
    let text = "No progress, with 2 records missing from invoices (c and d). Its last requests: Fetch, \
                Produce. It fetched offset 2 of orders-0 2400 times, although it could read up to offset \
                4. Apart from routine polling, its last request was Produce, 0 s before the run ended.";
    assert_explains(&recording, "stall", text);
    let failure = Verdict::of(&recording, &Accepted::default(), Duration::ZERO).failure.unwrap();
    assert_eq!(failure.signature.ids(None), ["stall", "stall:invalid-request"]);
}
