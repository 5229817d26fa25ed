//! Output that the next instance overtakes.

use super::*;

fn by(instance: &str) -> Value {
    json!({"instance": instance})
}

/// The first instance has committed `a`, and not written it.
fn frozen() -> Run {
    Run::new().fetch(0).with(by("main")).commit(1).with(by("main")).program(json!("frozen"))
}

/// An instance reads the committed offset, fetches from `from`, and writes `bcd` before `a` arrives.
fn overtake(run: Run, instance: &str, committed: i64, from: i64) -> Run {
    let run = run.input("OffsetFetch", Some(committed)).with(by(instance));
    let run = run.fetch(from).with(by(instance)).produce("bcd", 0).with(by(instance));
    run.produce("a", 3).with(by("main"))
}

#[test]
fn a_premature_commit_is_the_cause() {
    assert_explains(
        &overtake(frozen(), "second", 1, 1).gives("bcda"),
        "commit-before-output",
        "Group billing committed offset 1 of orders-0 before the output for offset 0 was \
         acknowledged. Another instance resumed at offset 1, and wrote `b` to invoices-0 before `a`.",
    );
}

#[test]
fn its_released_id_and_title_accept_it() {
    let recording = overtake(frozen(), "second", 1, 1).gives("bcda");
    for entry in ["commit-before-output", "unexplained-reordered", "Records are reordered"] {
        let accepted = Accepted::new(&[entry.to_owned()], 0);
        let failure = Verdict::of(&recording, &accepted, Duration::ZERO).failure.unwrap();
        assert_eq!(accepted.naming(&failure), [entry]);
    }
}

#[test]
fn a_commit_is_not_blamed_for_an_order_that_it_did_not_cause() {
    let truncated = Run::new().fetch(0).produce("a", 0).with(json!({"acks": 1})).commit(1);
    for (case, run) in [
        ("the same instance", overtake(frozen(), "main", 1, 1)),
        ("an older committed offset", overtake(frozen(), "second", 0, 1)),
        ("fetched the record", overtake(frozen(), "second", 1, 0)),
        ("acknowledged before the commit", overtake(truncated, "second", 1, 1)),
    ] {
        let cause = run.gives("bcda").explain().unwrap().cause;
        assert_eq!(cause, Cause::Unexplained(ViolationKind::Reordered), "{case}");
    }
}

#[test]
fn a_graver_violation_comes_first() {
    let recording = overtake(frozen(), "second", 1, 1).gives("bcdaa");
    assert_eq!(recording.explain().unwrap().kind, ViolationKind::Duplicated);
}
