//! The comparison and the derivation, on small outputs and journals.

use serde_json::{Value, json};
use testkit::model::journal::Entry;

use super::*;

/// Parses `key=value` words, with an optional `PARTITION:` prefix, into records of `out`.
fn output(text: &str) -> Observation {
    let records = text.split_whitespace().zip(0..).map(|(word, offset)| {
        let numbered = word.split_once(':').and_then(|(it, rest)| Some((it.parse().ok()?, rest)));
        let (partition, word) = numbered.unwrap_or((0, word));
        let (key, value) = word.split_once('=').map_or((None, word), |(key, it)| (Some(key), it));
        let (key, value) = (key.map(Vec::from), Some(value.into()));
        Record { topic: "out".into(), partition, offset, key, value, ..Record::default() }
    });
    Observation { records: records.collect(), ..Observation::default() }
}

fn ended(text: &str, end: End) -> Observation {
    Observation { end, ..output(text) }
}

fn request(client_id: &str, api: &str, partition: Value) -> Entry {
    let errors: Vec<&Value> = partition.get("error").into_iter().collect();
    let entry = json!({"event": "request", "node": 1, "client_id": client_id, "api": api,
        "delivery": "delivered", "errors": errors, "partitions": [partition]});
    serde_json::from_value(entry).unwrap()
}

fn produce(client_id: &str, topic: &str, partition: i32, key: &str, value: &str) -> Entry {
    let batch = json!({"topic": topic, "partition": partition, "applied": true, "offset": 0,
        "record_count": 1, "records": [{"key": key, "value": value}]});
    request(client_id, "Produce", batch)
}

fn program(change: Value) -> Entry {
    serde_json::from_value(json!({"event": "program", "name": "main", "change": change})).unwrap()
}

fn derived(id: &str, runs: &[Observation], journal: &[Entry]) -> Result<Baseline, String> {
    let runs: Vec<_> = runs.iter().map(|run| (run, journal)).collect();
    derive(Guarantee::ExactlyOnce, &id.parse().unwrap(), &runs).map_err(|error| error.to_string())
}

fn expecting(text: &str) -> Expectation {
    derived("value", &[output(text), output(text)], &[]).unwrap().expectation
}

fn violations(expectation: &Expectation, run: &Observation, journal: &[Entry]) -> String {
    let comparison = expectation.compare(run, journal).unwrap();
    comparison.violations.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn outputs_are_compared_as_multisets_in_the_order_of_each_key() {
    for (expected, found, verdict) in [
        ("k=a k=b j=c", "j=c k=a k=b", ""),
        ("k=a k=b j=c", "k=b", "2 records lost from out (c and a)"),
        ("k=a k=a", "k=a", "1 record lost from out (a)"),
        ("k=1 j=1", "k=1 k=1", "1 record lost from out (1); 1 duplicate in out (1)"),
        ("k=a k=b", "k=a k=b k=a", "1 duplicate in out (a)"),
        ("k=a k=b", "k=b k=a", "1 key reordered in out (b before a)"),
        ("k=a k=b", "1:k=a 0:k=b", ""),
        ("k=a k=b k=a", "k=b k=a", "1 record lost from out (a)"),
        ("a b", "b a", ""),
        ("k=a", "k=a k=z", "1 unexpected record in out (z)"),
    ] {
        let expectation = expecting(expected);
        assert_eq!(violations(&expectation, &output(found), &[]), verdict, "{found}");
        assert_eq!(expectation.is_complete(&output(found).records), !verdict.contains("lost"));
    }
}

#[test]
fn the_verdict_names_the_keys_whose_order_was_not_compared() {
    for (expected, found, reason) in [
        ("k=a k=b", "k=a k=b", None),
        ("k=a k=b", "1:k=a 0:k=b", Some("that the program spread over several partitions")),
        ("k=a k=b k=a", "k=b k=a k=a", Some("whose ids are not unique")),
    ] {
        let phrases = expecting(expected).compare(&output(found), &[]).unwrap().not_checked;
        let phrase = phrases.into_iter().find(|it| it.contains("order"));
        assert_eq!(phrase, reason.map(|it| format!("the order of records {it}")), "{found}");
    }
}

#[test]
fn at_least_once_checks_the_order_of_first_copies_and_names_what_it_allows() {
    let expectation = Expectation { guarantee: Guarantee::AtLeastOnce, ..expecting("k=a k=b") };
    let comparison = expectation.compare(&output("k=a k=b k=a k=b"), &[]).unwrap();
    assert_eq!(comparison.to_string(), "read 4 records, expected 2 (at-least-once)");
    assert_eq!(comparison.not_checked[0], "duplicates, which at-least-once allows");
    assert!(violations(&expectation, &output("k=b k=a k=b"), &[]).contains("reordered"));
}

#[test]
fn the_end_of_a_run_decides_what_missing_records_and_a_failed_check_mean() {
    let expectation = expecting("a b");
    let check = Some(CheckResult { passed: false, output: "checking\n3 rows\n".into() });
    let checked = |end| Observation { check: check.clone(), ..ended("a b", end) };
    let silent = Observation { check: Some(CheckResult::default()), ..output("a b") };
    let open = Observation { open_transactions: vec!["tx".into()], ..output("a") };
    let stalled = "no progress, with 1 record missing from out (b)";
    for (run, verdict) in [
        (ended("a", End::Failed), ""),
        (ended("a a", End::Failed), "1 duplicate in out (a)"),
        (ended("a", End::Stalled), stalled),
        (ended("a", End::KeptFailing), stalled),
        (ended("a b", End::Stalled), ""),
        (checked(End::Finished), "the check failed (3 rows)"),
        (checked(End::Failed), ""),
        (checked(End::Stalled), "no progress, and the check failed"),
        (silent, "the check failed"),
        (open, "transaction tx left open"),
        (Observation { is_truncated: true, ..output("a") }, ""),
    ] {
        assert_eq!(violations(&expectation, &run, &[]), verdict, "{run:?}");
    }
}

#[test]
fn order_is_not_checked_after_a_failure_that_the_program_knew_of() {
    let error = |name: &str| request("app", "Produce", json!({"topic": "out", "error": name}));
    let exited = program(json!({"exited": {"status": 143}}));
    for (journal, is_checked) in [
        (vec![error("NOT_ENOUGH_REPLICAS")], true),
        (vec![error("MESSAGE_TOO_LARGE")], false),
        (vec![exited.clone()], false),
        (vec![program(json!("stopped")), exited], true),
    ] {
        let comparison = expecting("k=a k=b").compare(&output("k=b k=a"), &journal).unwrap();
        assert_eq!(comparison.violations.len(), usize::from(is_checked), "{journal:?}");
        assert_eq!(comparison.not_checked.iter().any(|it| it.starts_with("order")), !is_checked);
    }
}

#[test]
fn a_dead_letter_is_not_lost() {
    let journal =
        [produce("app", "dead", 0, "k", "failed: b"), produce("app", "s-changelog", 0, "k", "c")];
    let comparison = expecting("k=x k=b k=c").compare(&output("k=x"), &journal).unwrap();
    assert_eq!(comparison.violations[0].to_string(), "1 record lost from out (c)");
    assert_eq!(comparison.not_checked[0], "what the program wrote to dead and s-changelog");
    assert_eq!(Vec::from_iter(written_topics(&journal)), ["dead"]);
}

#[test]
fn order_is_expected_only_where_the_input_determines_it() {
    let own = testkit::client::CLIENT_ID;
    let fetch = |index| {
        request("app", "Fetch", json!({"topic": "in", "partition": index, "end_offset": 2}))
    };
    let input = [(0, "k", "v1"), (0, "k", "v2"), (1, "j", "v10")];
    let mut journal =
        input.map(|(index, key, value)| produce(own, "in", index, key, value)).to_vec();
    journal.extend([fetch(0), fetch(1)]);
    for (one, other, is_ordered) in [
        ("k=x k=y", "k=x k=y", true),
        ("k=x k=y", "k=y k=x", false),
        ("0:k=x 1:k=y", "0:k=x 1:k=y", false),
        ("new=x new=y", "new=x new=y", false),
        ("new=(v1) new=(v2)", "new=(v1) new=(v2)", true),
        ("k=(v1) k=(v10)", "k=(v1) k=(v10)", false),
    ] {
        let baseline = derived("value", &[output(one), output(other)], &journal).unwrap();
        assert_eq!(baseline.expectation.records["out"][0].ordered, is_ordered, "{one}, {other}");
        assert_eq!(baseline.not_checked[0].starts_with("the order of 1 key"), !is_ordered);
    }
}

#[test]
fn runs_that_disagree_suggest_an_id_and_random_keys_are_ignored() {
    let run = |at: u8| {
        output(&format!(
            r#"{at}={{"at":{at},"v":1,"o":{{"id":7}}}} x={{"at":{at},"v":1,"o":{{"id":8}}}}"#
        ))
    };
    let runs = [run(1), run(2)];
    let error = derived("value", &runs, &[]).unwrap_err();
    assert!(error.contains("also agree with `--id /o/id`"), "{error}");
    let expectation = derived("/o/id", &runs, &[]).unwrap().expectation;
    assert_eq!(json!(expectation.records), json!({"out": [{"ids": ["7", "8"], "ordered": false}]}));
    assert_eq!(violations(&expectation, &run(3), &[]), "");
}

#[test]
fn unusable_runs_are_explained() {
    let many = Observation { is_truncated: true, ..output("a") };
    let open = Observation { open_transactions: vec!["tx".into()], ..output("a") };
    let check = Observation { check: Some(CheckResult::default()), ..output("a") };
    for (id, runs, message) in [
        ("value", [output(""), output("")], "nothing was observed"),
        ("value", [output(""), output("a")], "they wrote 0 and 1 records to out"),
        ("value", [output("a"), output("b")], "timestamps"),
        ("value", [output("a"), ended("a", End::Failed)], "exits with an error even without"),
        ("value", [output("a"), open], "leaves transaction tx open"),
        ("value", [output("a"), check], "--check fails"),
        ("value", [many.clone(), many], "more than 100000 records"),
        ("key", [output("a"), output("a")], "offset 0 of out-0 has no key"),
        ("header:id", [output("a"), output("a")], "has no header `id`"),
        ("/id", [output("a"), output("a")], "is not JSON"),
        ("/id", [output("{}"), output("{}")], "has no field `/id`"),
    ] {
        let error = derived(id, &runs, &[]).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    assert!("header:".parse::<Identity>().is_err() && "id".parse::<Identity>().is_err());
}

#[test]
fn ids_are_short_printable_distinct_and_stable() {
    let long = |last: &str| ("é".repeat(200) + last).into_bytes();
    let values =
        [long("a"), long("b"), vec![0xff], vec![0xfe], b"a\n".into(), b"a\\n".into(), vec![]];
    let labels = values.map(|value| identity::label(&value));
    for (index, label) in labels.iter().enumerate() {
        assert!(label.len() <= 100 && !label.contains(char::is_control), "{label}");
        assert!(!labels[..index].contains(label), "{label}");
        assert_eq!(identity::label(label.as_bytes()), *label);
    }
    // Findings that users have stored contain these hashes.
    assert_eq!(labels[2], "0xff...#d6bcec3c6b29d72e");
    assert_eq!([&labels[2], &labels[0]].map(|it| identity::shown(it)), ["0xff", &labels[0]]);
}

#[test]
fn binary_ids_and_keys_match_those_that_earlier_releases_have_stored() {
    let stored = "\\xff...#d6bcec3c6b29d72e";
    let records = json!({"records": {"out": [{"key": stored, "ids": [stored]}]}});
    let expectation: Expectation = serde_json::from_value(records).unwrap();
    let mut run = output("k=a");
    (run.records[0].key, run.records[0].value) = (Some(vec![0xff]), Some(vec![0xff]));
    assert_eq!(violations(&expectation, &run, &[]), "");
    run.records[0].value = Some(b"\x0a\x02o1".into());
    assert!(
        violations(&expectation, &run, &[]).ends_with("1 unexpected record in out (0x0a026f31)")
    );
}

#[test]
fn ignored_fields_are_left_out_of_both_sides_and_nothing_else_is() {
    let expected = r#"{"total": 5, "at": 1, "a/b": 1, "items": [{"n": 1, "at": 1}]}"#;
    let file = json!({"ignore": ["/at", "/a~1b", "/items/*/at"], "records": {"out": [{"ids": [expected, "text"]}]}});
    let expectation: Expectation = serde_json::from_value(file).unwrap();
    for (found, is_same) in [
        (r#"{"items":[{"at":2,"n":1}],"a/b":2,"at":2,"total":5} text"#, true),
        (r#"{"items":[{"n":1}],"total":5} text"#, true),
        (r#"{"items":[{"n":1}],"total":6} text"#, false),
        (r#"{"items":[{"n":2}],"total":5} text"#, false),
        (r#"{"items":[{"n":1}],"total":5} other"#, false),
    ] {
        let mut run = output(found);
        assert_eq!(violations(&expectation, &run, &[]).is_empty(), is_same, "{found}");
        run.records.iter_mut().for_each(|record| _ = record.shorten(&expectation, 8));
        assert_eq!(violations(&expectation, &run, &[]).is_empty(), is_same, "{found}");
    }
}

#[test]
fn the_fields_that_differ_between_runs_are_suggested_unless_all_do() {
    let remedy = |text: &str| {
        let runs = ["1", "2"].map(|run| output(&text.replace('?', run)));
        derived("value", &runs, &[]).unwrap_err()
    };
    let error = remedy(r#"{"id":7,"at":?,"items":[{"at":?}]}"#);
    assert!(
        error.contains("`--ignore /at --ignore '/items/*/at'`. They also agree with `--id /id`"),
        "{error}"
    );
    assert!(remedy(r#"{"id":1?,"v":1} {"id":2?,"v":1}"#).contains("a duplicate can hide a loss"));
    assert!(!remedy(r#"{"at":?}"#).contains("They agree"));
}

#[test]
fn input_is_needed_to_recognize_its_dead_letter_and_an_early_end() {
    let input = json!({"topic": "in", "applied": true, "offset": 0,
        "records": [{"value": "x1"}, {"value": "x2"}, {"value": "x3"}]});
    let fetch = request("app", "Fetch", json!({"topic": "in", "end_offset": 3}));
    let start = [request(testkit::client::CLIENT_ID, "Produce", input), fetch];
    let then = |entry| [&start[..], &[entry]].concat();

    let journal = then(produce("app", "dead", 0, "k", "x2"));
    assert_eq!(violations(&expecting("a b c"), &output("a c"), &journal), "");
    assert!(violations(&expecting("a b c"), &output("a"), &journal).starts_with("1 record lost"));

    let retried = [&journal[..], &journal[2..]].concat();
    assert!(violations(&expecting("a b c"), &output("a"), &retried).starts_with("1 record lost"));

    let with_copy = |text| {
        let mut run = output(text);
        run.records.extend(
            output(text).records.into_iter().map(|it| Record { topic: "copy".into(), ..it }),
        );
        run
    };
    let both = derived("value", &[with_copy("a b"), with_copy("a b")], &[]).unwrap().expectation;
    assert_eq!(violations(&both, &with_copy("a"), &journal), "");

    for (offset, text, is_usable) in
        [(1, "a", false), (3, "a", true), (2, "x1 x2 x3", true), (2, "x1 x2", false)]
    {
        let commit = json!({"topic": "in", "applied": true, "offset": offset});
        let journal = then(request("app", "OffsetCommit", commit));
        assert_eq!(derived("value", &[output(text), output(text)], &journal).is_ok(), is_usable);
    }
}

/// Adds `text` to a run as the records of another topic.
fn with_topic(mut run: Observation, topic: &str, text: &str) -> Observation {
    let records = output(text).records.into_iter();
    run.records.extend(records.map(|it| Record { topic: topic.into(), ..it }));
    run
}

fn derived_like(
    template: Value,
    runs: [Observation; 2],
    journal: &[Entry],
) -> Result<Expectation, String> {
    let template = serde_json::from_value(template).unwrap();
    let baseline = baseline::derive_like(&template, &[(&runs[0], journal), (&runs[1], journal)]);
    baseline.map(|it| it.expectation).map_err(|error| error.to_string())
}

#[test]
fn exactly_the_acknowledged_records_are_promised() {
    let run = |acked: &str, text| {
        let acked = acked.split_whitespace().map(String::from).collect();
        with_topic(Observation { acked, ..output(text) }, "audit", "x")
    };
    let template = json!({"guarantee": "exactly-once"});
    let expectation =
        derived_like(template.clone(), [run("a", "a"), run("b", "b c")], &[]).unwrap();
    assert_eq!(expectation.topics, ["out"]);
    for (acked, found, verdict) in [
        ("p q", "q p r r", ""),
        ("p q", "p r", "1 record lost from out (q)"),
        ("p", "p p", "1 duplicate in out (p)"),
        ("", "", ""),
    ] {
        assert_eq!(violations(&expectation, &run(acked, found), &[]), verdict);
    }
    let unpromised = expectation.compare(&run("", ""), &[]).unwrap().not_checked;
    assert_eq!(unpromised[0], "loss, since the workload acknowledged no record");
    let error = derived_like(template, [run("7", "7=a"), run("7", "7=a")], &[]).unwrap_err();
    assert!(error.contains("$HIGHWATER_ACKED"), "{error}");
}

#[test]
fn a_failed_workload_may_not_have_sent_the_missing_records() {
    let workload = Some(CheckResult { passed: false, output: "503".into() });
    let run = Observation { workload, ..output("a") };
    assert_eq!(violations(&expecting("a b"), &run, &[]), "the workload failed (503)");
}

#[test]
fn a_poison_record_is_expected_as_a_dead_letter_and_excuses_no_other() {
    let run = |text, letters| with_topic(output(text), "dead", letters);
    let runs = [run("o1 o12", "poison"), run("o1 o12", "poison")];
    let expectation = derived_like(json!({"dead_letters": ["dead"]}), runs, &[]).unwrap();
    for (text, letters, verdict) in [
        ("o1", "poison failed:o12", ""),
        ("o1", "poison poison opaque", ""),
        ("", "poison failed:o12", "1 record lost from out (o1)"),
        ("o1", "poison", "1 record lost from out (o12)"),
        ("o1", "poison o1", "1 record lost from out (o12)"),
        ("o1 o12", "o1", "1 record lost from dead (poison)"),
    ] {
        assert_eq!(
            violations(&expectation, &run(text, letters), &[]),
            verdict,
            "{text}, {letters}"
        );
    }
}

#[test]
fn a_dead_letter_that_differs_between_runs_excuses_no_other_record() {
    let run = |text, letters| with_topic(output(text), "dead", letters);
    let template = json!({"dead_letters": ["dead"]});
    let dated =
        derived_like(template.clone(), [run("7 8", "at17"), run("7 8", "at27")], &[]).unwrap();
    assert_eq!(violations(&dated, &run("8", "at37"), &[]), "1 record lost from out (7)");
    assert_eq!(violations(&dated, &run("8", "at37 at47"), &[]), "");
    let lost = "1 record lost from dead (a letter that differs between runs)";
    assert_eq!(violations(&dated, &output("7 8"), &[]), lost);
    assert!(!dated.is_complete(&output("7 8").records));
    assert!(dated.is_complete(&run("7 8", "at57").records));
    let counted = derived_like(template, [run("7", "try1"), run("7", "try1")], &[]).unwrap();
    assert_eq!(violations(&counted, &run("7", "try2"), &[]), "");
}

#[test]
fn a_topic_that_is_not_selected_neither_counts_nor_excuses() {
    let run = |beat| with_topic(output("a b"), "heartbeats", beat);
    let error = derived_like(json!({}), [run("1"), run("2")], &[]).unwrap_err();
    assert!(error.ends_with("pass `--output-topic out`"), "{error}");
    let selected =
        |topic| derived_like(json!({"topics": [topic]}), [output("a b"), output("a b")], &[]);
    assert!(selected("uot").unwrap_err().contains("wrote nothing to --output-topic uot"));
    let unread = derived_like(json!({"topics": ["uot"]}), Default::default(), &[]);
    assert!(unread.unwrap_err().contains("wrote nothing to --output-topic uot"));
    let journal = [produce("app", "payments", 0, "k", "b")];
    assert_eq!(
        violations(&selected("out").unwrap(), &output("a"), &journal),
        "1 record lost from out (b)"
    );
}

#[test]
fn the_check_alone_decides_about_an_aggregate() {
    let run = |text, passed| Observation {
        check: Some(CheckResult { passed, output: String::new() }),
        ..output(text)
    };
    let expectation =
        derived_like(json!({"check_only": true}), [run("1", true), run("2", true)], &[]).unwrap();
    assert_eq!(violations(&expectation, &run("9", true), &[]), "");
    assert_eq!(violations(&expectation, &run("1", false), &[]), "the check failed");
}

#[test]
fn a_key_that_an_earlier_stage_spreads_over_partitions_has_no_order() {
    let fetch = |topic, index| {
        request("app", "Fetch", json!({"topic": topic, "partition": index, "end_offset": 1}))
    };
    for (second, is_ordered) in [(0, true), (1, false)] {
        let input = produce(testkit::client::CLIENT_ID, "in", 0, "k", "1");
        let between = [produce("app", "mid", 0, "k", "x"), produce("app", "mid", second, "k", "y")];
        let journal =
            [&[input, fetch("in", 0), fetch("mid", 0), fetch("mid", 1)][..], &between].concat();
        let baseline = derived("value", &[output("k=x k=y"), output("k=x k=y")], &journal).unwrap();
        assert_eq!(baseline.expectation.records["out"][0].ordered, is_ordered);
    }
}

#[test]
#[cfg(feature = "host")]
fn a_large_record_is_shortened_and_keeps_its_id() {
    for id in ["value", "/id"].map(|id| id.parse::<Identity>().unwrap()) {
        let whole =
            output(&format!(r#"{{"text":"{}","id":7}}"#, "x".repeat(100_000))).records.remove(0);
        let mut short = whole.clone();
        assert!(
            short.shorten(&Expectation { id: id.clone(), ..Expectation::default() }, 1000) <= 100
        );
        assert_eq!(id.of(&short), id.of(&whole));
    }
    let truncated = Observation { is_truncated: true, ..output("a b") };
    let verdict = expecting("a b").compare(&truncated, &[]).unwrap().to_string();
    assert!(verdict.starts_with("read 2 of more than 2 records"), "{verdict}");
}

#[test]
fn a_corrupt_batch_excuses_the_order_only_if_the_client_gave_it_up() {
    let batch = json!({"topic": "out", "partition": 0, "error": "CORRUPT_MESSAGE",
        "records": [{"key": "k", "value": "a"}]});
    let journal = [request("app", "Produce", batch), produce("app", "out", 0, "k", "a")];
    let verdict = |journal| violations(&expecting("k=a k=b"), &output("k=b k=a"), journal);
    assert_eq!(verdict(&journal[..1]), "");
    assert!(verdict(&journal).contains("reordered"));
}

#[test]
fn an_error_exit_excuses_only_records_that_were_never_acknowledged() {
    let (expectation, acknowledged) =
        (expecting("k=a k=b k=c"), produce("app", "out", 0, "k", "b"));
    let failed_workload = Observation { workload: Some(CheckResult::default()), ..output("k=a") };
    for run in [ended("k=a", End::Failed), failed_workload] {
        let found = violations(&expectation, &run, std::slice::from_ref(&acknowledged));
        assert!(found.starts_with("1 record lost from out (b)"), "{found}");
    }
    let mut in_transaction = json!(acknowledged);
    in_transaction["transactional_id"] = json!("tx");
    let journal = [serde_json::from_value(in_transaction).unwrap()];
    assert_eq!(violations(&expectation, &ended("k=a", End::Failed), &journal), "");
}

#[test]
fn a_verdict_by_id_reports_that_the_rest_was_not_compared() {
    let runs = [output(r#"{"order":1,"total":5}"#), output(r#"{"order":1,"total":5}"#)];
    let phrase = "wrong values, since only the ids (/order) were compared".to_owned();
    let baseline = derived("/order", &runs, &[]).unwrap();
    let wrong = baseline.expectation.compare(&output(r#"{"order":1,"total":6}"#), &[]).unwrap();
    assert!(baseline.not_checked.contains(&phrase) && wrong.not_checked.contains(&phrase));
    assert!(derived("value", &runs, &[]).unwrap().not_checked.iter().all(|it| !it.contains("ids")));
}

#[test]
fn an_error_exit_excuses_no_acknowledged_record_that_is_too_large_for_the_journal() {
    let [a, b] = ["a", "b"].map(|letter| letter.repeat(20_000));
    let acknowledged = |value: &str, offset: i64| {
        let value = testkit::model::journal::Data::from(value.as_bytes());
        let batch = json!({"topic": "out", "applied": true, "offset": offset, "record_count": 1,
            "records": [{"value": value}]});
        request("app", "Produce", batch)
    };
    let (expectation, run) = (expecting(&format!("{a} {b}")), ended(&a, End::Failed));
    // The second batch was taken for a duplicate of the first, or was truncated.
    for offset in [0, 1] {
        let journal = [acknowledged(&a, 0), acknowledged(&b, offset)];
        let found = violations(&expectation, &run, &journal);
        assert!(found.starts_with("1 record lost from out (bbb"), "{found}");
    }
    // A small record that is not at its offset says nothing about the large ones.
    assert_eq!(violations(&expectation, &run, &[acknowledged(&a, 0), acknowledged("c", 1)]), "");
    let error = expectation.compare(&run, &[acknowledged(&a, 0), acknowledged(&a, 0)]).unwrap_err();
    assert!(error.to_string().contains("acknowledged twice"), "{error}");
}
