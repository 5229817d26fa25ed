//! The `challenge` step, and the conditions that count lost and duplicated records.

use anyhow::Result;
use scenarios::lesson::PageKind;
use testkit::model::BackendKind;

use super::lessons::{parse, read};
use super::{run, sample};

#[test]
fn both_runners_check_the_condition_before_and_after_the_solution() -> Result<()> {
    let text = sample("challenge.yaml")?;
    assert!(run(&text, 1)?.contains("ok: the solution solves the challenge"));
    let last = read(&parse(&text)?, 1)?.remove(2);
    assert_eq!(
        (last.kind, last.text.as_str()),
        (PageKind::Challenge, "Lose an acknowledged record.")
    );
    let both = "[{topic: t, min_lost: 1}, {topic: t, leader: 1}]";
    for (from, to, expected) in [
        ("min_lost: 1", "min_lost: 2", "solve the challenge: min_lost: expected 2, actual 1"),
        ("min_lost: 1", "leader: 1", "condition already holds at its start"),
        ("{topic: t, min_lost: 1}", both, "solve the challenge: leader: expected 1"),
    ] {
        let text = text.replace(from, to);
        for error in [read(&parse(&text)?, 1).map(drop), run(&text, 1).map(drop)] {
            let error = format!("{:#}", error.expect_err(expected));
            assert!(error.contains("test.yaml:18: ") && error.contains(expected), "{error}");
        }
    }
    Ok(())
}

#[test]
fn mistakes_in_a_challenge_are_found_before_it_runs() -> Result<()> {
    let text = sample("challenge.yaml")?;
    for (from, to, expected) in [
        ("cut, kill,", "cut,", "test.yaml:28:11: error: the solution uses `kill`, which is not a"),
        ("cut, kill,", "cut, kil,", "did you mean `kill`?"),
        ("- heal", "- explain: text", "a solution can only contain actions"),
        ("      success: Only the old leader had it.\n", "", "`challenge` has no `success`"),
        ("{topic: t, min_lost", "{topic: u, min_lost", "unknown topic `u`"),
        ("{topic: t, min_lost", "{min_lost", "a condition on a partition needs `topic`"),
        ("min_lost: 1", "group: g, lag: 0", "a challenge's condition cannot use `group`"),
        ("not_leader: 1}\n", "not_leader: 1}\n  - heal\n", "a challenge must be the last step"),
        ("topics:", "variants: [{name: a}, {name: b}]\ntopics:", "add `variants: [b]`"),
    ] {
        let error = parse(&text.replace(from, to)).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    let error = parse(&text)?.check_backend(BackendKind::Real, false).expect_err("simulator only");
    assert!(error.to_string().contains("a challenge runs only in the simulator"), "{error}");
    Ok(())
}

#[test]
fn a_copy_is_surplus_only_once_its_produce_has_failed() -> Result<()> {
    let result = |first: &str, least: usize| {
        let text = format!(
            "
version: 1
title: t
topics: {{t: {{replicas: [[1, 2, 3]]}}}}
steps:
  - hold: {{message: Fetch, from: 3}}
  - produce: {{topic: t, values: [a], pending: true{first}}}
  - produce: {{topic: t, values: [a], pending: true{first}}}
  - produce: {{topic: t, values: [a], acks: 1}}
  - sleep: 200
  - expect: {{topic: t, min_duplicated: {least}, timeout_ms: 0}}
"
        );
        run(&text, 1).map_err(|error| format!("{error:#}"))
    };
    let timed_out = ", timeout_ms: 50";
    result(timed_out, 2).map_err(anyhow::Error::msg)?;
    assert!(result(timed_out, 3).is_err_and(|error| error.contains("expected 3, actual 2")));
    assert!(result("", 1).is_err_and(|error| error.contains("expected 1, actual 0")));
    assert!(result(", acks: 1", 1).is_err_and(|error| error.contains("expected 1, actual 0")));
    Ok(())
}
