//! Blame in pipelines, and the causes of services.

use super::*;

/// `pay` copies orders to payments in the group billing, and `ship` those to invoices.
impl Run {
    fn by(self, service: &str) -> Self {
        self.with(json!({"service": service, "instance": service}))
    }

    fn in_topic(self, topic: &str) -> Self {
        self.with_partition(json!({"topic": topic}))
    }

    fn pay(self, service: &str, values: &str) -> Self {
        let run = self
            .request("SyncGroup", json!({"group": "billing", "assignment": [{"topic": "orders"}]}));
        let run = run.by(service).fetch(0).by(service).produce(values, 0).in_topic("payments");
        run.by(service).commit(4).by(service)
    }

    fn ship(self, service: &str, read: usize, values: &str) -> Self {
        let group = || json!({"group": "shipping"});
        let run =
            self.request("SyncGroup", json!({"assignment": [{"topic": "payments"}]})).with(group());
        let run = run.by(service).fetch(0).in_topic("payments").with(json!({"group": null}));
        let run = run.with_partition(json!({"end_offset": read})).by(service).produce(values, 0);
        run.by(service).commit(read as i64).in_topic("payments").with(group()).by(service)
    }

    fn kill(self, service: &str) -> Self {
        self.program(json!("killed")).by(service)
    }
}

#[test]
fn blame_follows_the_record_to_the_stage_that_lost_it() {
    for [pay, ship] in [["pay", "ship"], ["main", "main"]] {
        // Both stages crash, so the fault does not give the answer away.
        let run = |paid: &str, shipped| {
            Run::new()
                .pay(pay, paid)
                .ship(ship, paid.len(), shipped)
                .kill(pay)
                .kill(ship)
                .gives(shipped)
        };
        for (recording, service, start) in [
            (run("abcd", "ab"), ship, "Group shipping committed offset 4 of payments-0"),
            (run("ab", "ab"), pay, "Group billing committed offset 4 of orders-0"),
        ] {
            let explanation = recording.explain().unwrap();
            assert!(explanation.text.starts_with(start), "{explanation:?}");
            assert_eq!(explanation.service.as_deref(), Some(service).filter(|it| *it != "main"));
        }
    }
}

#[test]
fn an_accepted_finding_hides_neither_another_stage_nor_a_graver_violation() {
    let unaccepted = |recording: &Recording, entry: &str| {
        let accepted = crate::accept::Accepted::new(&[entry.to_owned()], 2);
        Verdict::of(recording, &accepted, Duration::ZERO).failure.unwrap().signature.id(None)
    };
    let both =
        Run::new().pay("pay", "abc").ship("ship", 3, "ab").kill("pay").kill("ship").gives("ab");
    assert_eq!(unaccepted(&both, "commit-before-output@pay"), "commit-before-output@ship");
    let checked = half_done().recording("ab", |run| run.check = Some(CheckResult::default()));
    assert_eq!(unaccepted(&checked, "other"), "check-failed");
    assert_eq!(unaccepted(&checked, "check-failed"), "unexplained-lost");
}

#[test]
fn a_record_that_was_never_sent_is_blamed_on_the_service_that_crashed() {
    let explanation =
        Run::new().produce("abc", 0).by("relay").kill("api").gives("abc").explain().unwrap();
    assert_eq!(
        (explanation.cause, explanation.service.as_deref()),
        (Cause::DoneBeforeAcknowledged, Some("api"))
    );
}

#[test]
fn a_writer_with_acks_0_has_one_cause() {
    let unconfirmed = || json!({"acks": 0, "delivery": "not-expected"});
    let sent = |values| Run::new().fetch(0).produce(values, 0).with(unconfirmed());
    let closed =
        sent("ab").produce("cd", 2).with(json!({"acks": 0, "delivery": "closed", "applied": "no"}));
    for recording in [
        sent("abcd").gives("abc"),
        sent("ab").commit(4).crash().gives("ab"),
        closed.with_partition(json!({"applied": false})).commit(4).gives("ab"),
        sent("cd").produce("ab", 2).with(unconfirmed()).gives("cdab"),
    ] {
        assert_eq!(recording.explain().unwrap().cause, Cause::WeakAcks);
    }
}

#[test]
fn output_outside_the_transaction_of_its_offsets_is_named_as_such() {
    let run = half_done().input("TxnOffsetCommit", Some(2)).with(transactional("tx")).crash();
    let text = "After the crash, the consumer fetched offsets 0 to 3 of orders-0 again. The program commits its \
                offsets in a transaction, but writes its output outside it, so `a` is at offsets 0 and 2 of invoices-0.";
    assert_explains(
        &run.fetch(0).produce("abcd", 2).gives("ababcd"),
        "output-outside-transaction",
        text,
    );
}

#[test]
fn a_commit_with_an_unknown_outcome_is_not_taken_for_committed() {
    let run = Run::new().fetch(0).transaction("tx", ("abcd", 0), Some(4), true);
    let run = run.with(json!({"applied": "unknown", "errors": ["NOT_COORDINATOR"]}));
    let text = run.gives("").explain().unwrap().text;
    assert!(text.contains("did not commit: its EndTxn failed with NOT_COORDINATOR"), "{text}");
}
